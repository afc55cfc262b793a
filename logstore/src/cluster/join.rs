//! Decisions of a node that bootstraps or joins a cluster. Decisions only; [`crate::cluster`] asks and acts, and so
//! does the simulator.

use std::collections::BTreeMap;

use alluvium_logstore_api::client::LogError;
use alluvium_storage::encryption::Fingerprint;

use crate::cluster::identity::node_id;
use crate::cluster::members::{Member, Members};
use crate::node::ClusterView;

/// A peer's view of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerAnswer {
    /// Raft's id of the peer.
    pub raft_id: u64,
    /// Whether the peer has neither a log nor a recorded vote.
    pub is_blank: bool,
}

/// The reason why a node has no usable answer from a peer.
#[derive(Debug, thiserror::Error)]
pub enum PeerError {
    /// The peer could not be reached, or refused the request.
    #[error(transparent)]
    Request(LogError),
    /// The peer uses a master key that this node does not have.
    #[error("wrong encryption key: that node has the key {needed}; empty the directory of the node whose key is wrong")]
    WrongKey { needed: Fingerprint },
}

/// The next step of a node without a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JoinAction {
    /// Another node has a log: ask the leader to join.
    Present,
    /// All nodes have empty logs and this node has the lowest number, so it bootstraps the cluster.
    Begin(Members),
    /// Ask again later.
    Wait(String),
}

/// Decides for the blank node `raft_id`, one of `peers` (addresses by number), by what all others have answered; `Err`
/// with the reason for those that did not.
///
/// A cluster is begun only when *every* node has said that it is blank: a node whose disk was wiped can so never mistake
/// a cluster that it cannot reach for one that does not exist.
pub fn enter(
    cluster: &str,
    raft_id: u64,
    peers: &BTreeMap<u64, String>,
    answers: &BTreeMap<u64, Result<PeerAnswer, PeerError>>,
) -> JoinAction {
    let own = node_id(raft_id);
    if answers.values().flatten().any(|answer| !answer.is_blank) {
        return JoinAction::Present;
    }
    let mut members = BTreeMap::new();
    for (&node, address) in peers {
        let found = match answers.get(&node) {
            _ if node == own => raft_id,
            Some(Ok(answer)) if node_id(answer.raft_id) == node => answer.raft_id,
            Some(Ok(answer)) => {
                let other = node_id(answer.raft_id);
                return JoinAction::Wait(format!("found node {other} at the address of node {node}"));
            }
            Some(Err(reason)) => return JoinAction::Wait(format!("node {node}: {reason}")),
            None => return JoinAction::Wait(format!("node {node} has not been contacted")),
        };
        members.insert(node, Member { raft_id: found, address: address.clone() });
    }
    if members.keys().next() != Some(&own) {
        return JoinAction::Wait("the node with the lowest ID bootstraps the cluster".to_owned());
    }
    JoinAction::Begin(Members::new(cluster.to_owned(), members))
}

/// The leader's decision on a node that asks to join.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Admission {
    /// The node's incarnation and address are already recorded.
    Known,
    /// The node's incarnation and address must be recorded in place of this Raft id.
    Note(u64),
}

/// Decides whether to admit a node that presents `raft_id`. A blank node replaces the member's earlier incarnation,
/// whose disk is gone. A node that has a log but is not the member's current incarnation has been replaced, and is
/// rejected.
pub fn admit(view: &ClusterView, raft_id: u64, address: &str, is_blank: bool) -> Result<Admission, LogError> {
    let node = node_id(raft_id);
    if !view.is_leader {
        let leader = view.members.nodes().values().find(|member| Some(member.raft_id) == view.leader);
        return Err(LogError::NotLeader { leader: leader.map(|member| member.address.clone()) });
    }
    let Some(member) = view.members.nodes().get(&node) else {
        let reason = format!("node {node} is not a member of this log cluster; add it with `alluvium ctl log add`");
        return Err(LogError::Invalid { reason });
    };
    if member.raft_id == raft_id && member.address == address {
        return Ok(Admission::Known);
    }
    if member.raft_id != raft_id && !is_blank {
        let reason = format!(
            "this data directory is stale: node {node} has since rejoined with an empty one; empty this one as well"
        );
        return Err(LogError::Invalid { reason });
    }
    Ok(Admission::Note(member.raft_id))
}
