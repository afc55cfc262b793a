//! [`TierClient`]: the requests of an operator that go to particular processes, and not to the metadata map.

use alluvium_logstore_api::nodes::ClusterStatus;
use alluvium_pageserver_api::compaction::{CompactorInfo, QueuedJobStatus};
use async_trait::async_trait;

use crate::{Refusal, RefusalKind};

/// The log nodes and page servers of a cluster, as the process that serves the admin API reaches them.
#[async_trait]
pub trait TierClient: Send + Sync {
    /// The log nodes as their leader sees them.
    async fn log_members(&self) -> Result<ClusterStatus, Refusal>;

    /// Makes the log node at an address a member, or without an address removes it.
    async fn change_log_member(&self, node: u64, address: Option<&str>) -> Result<(), Refusal>;

    /// Returns the compactors that have recently asked the page server at `address` for work, and that page server's
    /// jobs.
    async fn compaction(&self, address: &str) -> Result<(Vec<CompactorInfo>, Vec<QueuedJobStatus>), Refusal>;
}

/// Checks that a text has the form `host:port`.
pub fn check_address(text: &str) -> Result<String, Refusal> {
    match text.rsplit_once(':') {
        Some((host, port)) if !host.is_empty() && port.parse::<u16>().is_ok_and(|port| port > 0) => Ok(text.to_owned()),
        _ => Err(Refusal::new(RefusalKind::InvalidArgument, format!("{text:?} is not of the form host:port"))),
    }
}
