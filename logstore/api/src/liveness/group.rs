//! [`Group`]: processes that send heartbeats to the log's leader without being computes of one branch.
//!
//! A heartbeat is a status request under a branch number that no branch has. The leader answers it from memory, without the round of
//! Raft messages that makes other reads linearizable. No safety property depends on the answer.

use std::time::Duration;

use alluvium_storage::{BranchId, Lsn};

use crate::client::{BranchStatus, LogClient, LogError, ReplicaReport, StatusCaller};

/// A kind of process whose members see each other's heartbeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Group {
    /// Compute nodes and cache nodes, by name.
    Nodes,
    /// All processes, each under its description.
    Processes,
    /// The computes that hold replication slots, by number.
    SlotHolders,
    /// Page servers, by the ID of their process.
    PageServers,
}

/// The answer to a heartbeat.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Members {
    /// The name of each member that has been heard within the last ten seconds, and the time since its last heartbeat.
    pub silences: Vec<(String, Duration)>,
    /// A lower bound on the time for which this log node has been the leader. It knows no earlier heartbeat.
    pub observed_for: Duration,
}

impl Members {
    /// Returns the names of the members whose last heartbeat is younger than `limit`.
    pub fn heard_within(self, limit: Duration) -> impl Iterator<Item = String> {
        self.silences.into_iter().filter(move |(_, silence)| *silence < limit).map(|(name, _)| name)
    }
}

impl From<BranchStatus> for Members {
    fn from(status: BranchStatus) -> Members {
        let silences = status.replicas.into_iter().map(|member| (member.report.name, member.silence));
        // A group has no primary, so the silence of predecessors is that of the earlier leaders.
        Members { silences: silences.collect(), observed_for: status.predecessor_silence }
    }
}

impl Group {
    const ALL: [Group; 4] = [Group::Nodes, Group::Processes, Group::SlotHolders, Group::PageServers];

    fn number(self) -> BranchId {
        match self {
            Group::Nodes => BranchId(0),
            Group::Processes => BranchId(u64::MAX),
            Group::SlotHolders => BranchId(u64::MAX - 1),
            Group::PageServers => BranchId(u64::MAX - 2),
        }
    }

    /// Returns whether a status request with this branch number is about a group.
    pub fn has_number(branch: BranchId) -> bool {
        Group::ALL.iter().any(|group| group.number() == branch)
    }

    /// Sends a heartbeat of the member `name`, which has at most 256 bytes.
    pub async fn show(self, log: &dyn LogClient, name: &str) -> Result<Members, LogError> {
        let report = ReplicaReport { name: name.to_owned(), applied_lsn: Lsn::ZERO, lag: Duration::ZERO };
        log.status_for(self.number(), &StatusCaller::Replica(report)).await.map(Members::from)
    }

    /// Returns the members without sending a heartbeat.
    pub async fn members(self, log: &dyn LogClient) -> Result<Members, LogError> {
        log.status(self.number()).await.map(Members::from)
    }

    /// Removes the member `name` at once.
    pub async fn leave(self, log: &dyn LogClient, name: &str) -> Result<(), LogError> {
        log.status_for(self.number(), &StatusCaller::ReplicaLeaving(name.to_owned())).await.map(drop)
    }
}
