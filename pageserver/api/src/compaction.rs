//! The state of compaction jobs and compactors, as a page server reports it to operators.

use std::fmt;

use alluvium_storage::{BranchId, LayerName, ShardId};

/// The kind of work that a compaction job does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobKind {
    /// A merge of several runs of delta layers into one run, which replaces them.
    Merge,
    /// The creation of image layers at the end LSN of the records. They replace nothing, and history stays until it is
    /// dropped.
    Image,
}

/// The unique id of a job's lease. It identifies both the shard's owner and the job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LeaseId {
    pub branch: BranchId,
    pub shard: ShardId,
    /// The first of the layer names that are reserved for the lease.
    pub first_name: LayerName,
}

impl fmt::Display for LeaseId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/{}", self.branch, self.shard, self.first_name)
    }
}

/// A compaction worker that has contacted the server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CompactorInfo {
    pub name: String,
    /// The time since the worker was last heard from, in milliseconds.
    pub silent_ms: u64,
}

/// The status of a queued or running compaction job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueuedJobStatus {
    /// The lease that identifies the job.
    pub lease: LeaseId,
    pub kind: JobKind,
    /// The size of the layers that the job reads.
    pub input_bytes: u64,
    /// The time since the job was offered, in milliseconds.
    pub age_ms: u64,
    /// The worker that has taken the job. Empty if none has yet.
    pub worker: String,
}
