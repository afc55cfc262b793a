//! The status of a log node.

use std::sync::Arc;

use alluvium_control::status::{ClusterStatus, StatusSource};
use alluvium_logstore::LogStore;
use async_trait::async_trait;

/// The status source of a log node. It reports no branch.
pub struct LogNode {
    /// The node's log.
    pub store: Arc<LogStore>,
}

#[async_trait]
impl StatusSource for LogNode {
    async fn status(&self) -> ClusterStatus {
        let reasons = match self.store.view().await {
            Ok(view) if view.disk_is_full => vec!["the disk of this log node is full".to_owned()],
            Ok(view) if view.leader.is_none() => vec!["no leader of the log cluster is known".to_owned()],
            Ok(_) => Vec::new(),
            Err(error) => vec![error.to_string()],
        };
        ClusterStatus {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            healthy: reasons.is_empty(),
            reasons,
            ..ClusterStatus::default()
        }
    }
}
