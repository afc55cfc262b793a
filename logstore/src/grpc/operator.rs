//! Administrative requests to a log cluster: status, adding and removing nodes.

use std::time::Duration;

use alluvium_logstore_api::client::LogError;
use alluvium_logstore_api::nodes::{ClusterStatus, NodeStatus};
use alluvium_proto::logstore as wire;
use alluvium_transport::secret::Secret;

use super::from_failure;
use crate::cluster::{ask_view, peer_client};
use crate::stream::Credentials;

/// The number of attempts to remove a node that must first transfer its leadership.
const HAND_OVER_ATTEMPTS: usize = 100;
const HAND_OVER_PAUSE: Duration = Duration::from_millis(50);
/// The number of retries of a refused removal. A healthy node occasionally appears unresponsive for an instant.
const REFUSALS_REPEATED: u32 = 8;

/// A client for administrative requests to a log cluster.
pub struct Operator {
    credentials: Credentials,
    addresses: Vec<String>,
}

impl Operator {
    /// Creates a client that reaches the cluster through the nodes at `addresses`. A subset of the nodes is enough.
    pub fn new(cluster: String, token: Secret, addresses: Vec<String>) -> Operator {
        Operator { credentials: Credentials { cluster, token, node_id: 0, keys: None }, addresses }
    }

    /// Returns the cluster's status according to its leader.
    pub async fn status(&self) -> Result<ClusterStatus, LogError> {
        let (_, view) = self.leader().await?;
        let status = |member: wire::Member| {
            let role = match member.role() {
                _ if member.raft_id != 0 && member.raft_id == view.leader_raft_id => "leader",
                wire::member::Role::Voter => "voter",
                wire::member::Role::Learner => "learner",
                wire::member::Role::None => "absent",
            };
            NodeStatus {
                node_id: member.node_id,
                address: member.address,
                role,
                incarnation: member.raft_id >> 16,
                lag_entries: view.last_index.saturating_sub(member.matched_index),
                is_active: member.active,
            }
        };
        Ok(ClusterStatus {
            term: view.term,
            leader: crate::cluster::identity::node_id(view.leader_raft_id),
            last_index: view.last_index,
            committed_index: view.committed_index,
            nodes: view.members.iter().cloned().map(status).collect(),
        })
    }

    /// Whether the node at `address` knows of a leader. An error if it does not answer, or rejects the caller.
    pub async fn knows_leader(&self, address: &str) -> Result<bool, LogError> {
        Ok(ask_view(address, &self.credentials).await?.leader_raft_id != 0)
    }

    /// Makes a node a member. It gets its vote once it runs and has caught up.
    pub async fn add(&self, node_id: u64, address: &str) -> Result<(), LogError> {
        let (leader, _) = self.leader().await?;
        let introduction = Some(self.credentials.introduction());
        let request = wire::AddMemberRequest { introduction, node_id, address: address.to_owned() };
        finished(peer_client(&leader, &self.credentials.token)?.add_member(request).await)
    }

    /// Removes a node. The node first gives up its leadership and then its vote. The request is refused unless the
    /// other nodes form a live majority.
    pub async fn remove(&self, node_id: u64) -> Result<(), LogError> {
        let mut hands_over = false;
        let mut refusals = 0;
        for _ in 0..HAND_OVER_ATTEMPTS {
            match self.remove_at_leader(node_id).await {
                // Nothing was done: another node is about to lead.
                Err(LogError::NotLeader { .. }) => hands_over = true,
                Err(LogError::Unavailable { .. }) if hands_over => {}
                Err(LogError::Invalid { .. }) if refusals < REFUSALS_REPEATED => refusals += 1,
                outcome => return outcome,
            }
            tokio::time::sleep(HAND_OVER_PAUSE).await;
        }
        Err(LogError::Unavailable { reason: format!("log node {node_id} did not transfer its leadership") })
    }

    async fn remove_at_leader(&self, node_id: u64) -> Result<(), LogError> {
        let (leader, _) = self.leader().await?;
        let request = wire::RemoveMemberRequest { introduction: Some(self.credentials.introduction()), node_id };
        finished(peer_client(&leader, &self.credentials.token)?.remove_member(request).await)
    }

    async fn leader(&self) -> Result<(String, wire::ViewResponse), LogError> {
        let mut addresses = self.addresses.clone();
        let mut last = LogError::Unavailable { reason: "no address of a log node was given".to_owned() };
        let mut position = 0;
        while position < addresses.len() && position < 64 {
            match ask_view(&addresses[position], &self.credentials).await {
                Ok(view) if view.is_leader => return Ok((addresses.swap_remove(position), view)),
                Ok(view) => {
                    let others = view.members.into_iter().map(|member| member.address);
                    let new: Vec<String> = others.filter(|address| !addresses.contains(address)).collect();
                    addresses.extend(new);
                    last = LogError::Unavailable { reason: "the log cluster has no leader".to_owned() };
                }
                Err(error) => last = error,
            }
            position += 1;
        }
        Err(last)
    }
}

fn finished(answer: Result<tonic::Response<wire::MembershipResponse>, tonic::Status>) -> Result<(), LogError> {
    match answer {
        Ok(answer) => answer.into_inner().failure.map_or(Ok(()), |failure| Err(from_failure(failure))),
        Err(status) => Err(super::convert::unavailable(&status)),
    }
}
