//! [`ShardProblem`]: the reason why a page server has stopped serving a shard.

use std::fmt;

use alluvium_storage::{BranchId, Lsn, ShardId};

/// A shard that this page server cannot serve.
#[derive(Clone, Copy, Debug)]
pub struct ShardProblem {
    /// The branch of the shard.
    pub branch: BranchId,
    /// The shard's number within the branch.
    pub shard: ShardId,
    /// The reason why the shard is not served.
    pub fault: ShardFault,
}

/// The reason of a [`ShardProblem`].
#[derive(Clone, Copy, Debug)]
pub enum ShardFault {
    /// Another page server owns the shard now.
    Lost,
    /// The shard needs the log from this position on, and that log is gone.
    Stranded(Lsn),
}

impl fmt::Display for ShardProblem {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shard = format!("shard {} of branch {}", self.shard, self.branch);
        match self.fault {
            ShardFault::Lost => write!(formatter, "another page server has taken {shard} over"),
            ShardFault::Stranded(lsn) => write!(formatter, "{shard}: the WAL from {lsn} on has been trimmed (removed)"),
        }
    }
}
