//! A [`LogStore`] as the tasks that run beside it see it.

use std::sync::Arc;

use alluvium_logstore_api::client::{LogError, MetadataClient};
use alluvium_logstore_api::nodes::{LocalNode, LocalStatus};
use async_trait::async_trait;

use crate::LogStore;

#[async_trait]
impl LocalNode for LogStore {
    async fn local_status(&self) -> Result<LocalStatus, LogError> {
        let view = self.view().await?;
        let nodes = view.members.nodes();
        let leader = nodes.values().find(|member| Some(member.raft_id) == view.leader);
        Ok(LocalStatus {
            members: nodes.keys().copied().collect(),
            has_leader: view.leader.is_some(),
            leader_address: leader.map(|member| member.address.clone()),
            committed_index: view.committed_index,
            is_voter: view.voters.contains(&view.raft_id),
            disk_is_full: view.disk_is_full,
        })
    }

    fn local_metadata(&self) -> Arc<dyn MetadataClient> {
        self.metadata()
    }
}
