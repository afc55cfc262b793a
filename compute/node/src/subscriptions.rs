//! The services that the subscriptions of a server need: its place, and connections to their sources.

use std::sync::{Arc, OnceLock};

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::SubscriptionHome;
use alluvium_cluster::branches::effects::OuterEffect;
use alluvium_compute::blocking::block_on;
use alluvium_directory::Directory;
use alluvium_protocol::client::{ConnectionString, Network};
use alluvium_replication::SubscriptionHost;
use alluvium_storage::BranchId;
use tokio::runtime::Handle;

use crate::{JoinedTimeline, Node};

/// The services that a server's subscriptions need: the identity of its store and branch, and connections to the
/// sources.
pub struct BranchSubscriptions {
    directory: Directory,
    branch: BranchId,
    /// The server's store and branch, which are read when a subscription first needs them.
    home: OnceLock<SubscriptionHome>,
    runtime: Handle,
    timeline: JoinedTimeline,
    network: Arc<dyn Network>,
}

impl BranchSubscriptions {
    /// Creates the services that the subscriptions of `branch` need. Must be called within a tokio runtime.
    pub fn new(node: &Node, branch: BranchId, network: Arc<dyn Network>) -> Self {
        let directory = Directory::new(node.clients.metadata.clone());
        Self {
            directory,
            branch,
            home: OnceLock::new(),
            runtime: Handle::current(),
            timeline: node.timeline.clone(),
            network,
        }
    }
}

impl SubscriptionHost for BranchSubscriptions {
    fn home(&self) -> Result<SubscriptionHome> {
        if let Some(home) = self.home.get() {
            return Ok(home.clone());
        }
        let failed = |reason: &str| {
            SqlError::new(SqlState::IO_ERROR, format!("could not read the identity of the store: {reason}"))
        };
        let snapshot = block_on(&self.runtime, self.directory.load())?.map_err(|error| failed(&error.to_string()))?;
        let store = self.timeline.origin_of_store(snapshot.store.ok_or_else(|| failed("it has not been recorded"))?);
        const { assert!(OuterEffect::JobsAndSubscriptions.is_never_inherited(), "every copy has another home") };
        Ok(self.home.get_or_init(|| SubscriptionHome { store, branch: self.branch.0 }).clone())
    }

    fn check_connection(&self, connection: &str) -> Result<()> {
        ConnectionString::parse(connection)?.check()
    }

    fn network(&self) -> Arc<dyn Network> {
        self.network.clone()
    }
}
