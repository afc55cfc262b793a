//! The state of log nodes, for operators and for the tasks that run beside a node.

use std::collections::BTreeSet;
use std::sync::Arc;

use async_trait::async_trait;

use crate::client::{LogError, MetadataClient};

/// A node as its cluster's leader sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeStatus {
    /// The number by which operators identify the node.
    pub node_id: u64,
    /// The node's listen address.
    pub address: String,
    /// `leader`, `voter`, `learner`, or `absent` while it is not in Raft's membership.
    pub role: &'static str,
    /// The node's incarnation, which changes when the node loses its disk.
    pub incarnation: u64,
    /// The number of entries by which the node lags behind the leader.
    pub lag_entries: u64,
    /// Whether the node was heard from within the last election timeout.
    pub is_active: bool,
}

/// A cluster as its leader sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterStatus {
    /// Raft's term.
    pub term: u64,
    /// The leader's number.
    pub leader: u64,
    /// Last index in the leader's log.
    pub last_index: u64,
    /// Last committed index.
    pub committed_index: u64,
    /// The nodes by number.
    pub nodes: Vec<NodeStatus>,
}

/// The state of a node as the node itself sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalStatus {
    /// The numbers of the cluster's nodes. A node that has not joined yet knows none.
    pub members: BTreeSet<u64>,
    /// Whether the node knows of a leader.
    pub has_leader: bool,
    /// The leader's address, if the leader is among the members that the node knows.
    pub leader_address: Option<String>,
    /// The last index that the node knows to be committed.
    pub committed_index: u64,
    /// Whether the node has a vote.
    pub is_voter: bool,
    /// Whether the node's disk is full.
    pub disk_is_full: bool,
}

/// The log node that runs in this process.
#[async_trait]
pub trait LocalNode: Send + Sync {
    /// Returns the node's state. Fails when the node has stopped.
    async fn local_status(&self) -> Result<LocalStatus, LogError>;
    /// Returns a client of the metadata map that asks only this node.
    fn local_metadata(&self) -> Arc<dyn MetadataClient>;
}
