//! Compactors: stateless workers that do a page server's rewrites.
//!
//! ```text
//! page server (owner of the shard)                      compactor
//!   plans a job, marks its layers as in use
//!   offers it, with names of layers that are            asks every server for a job
//!   its alone ───────────────────────────────────────►  reads the layers, writes new ones
//!   keeps the lease ◄───────────── still at it ───────
//!   checks the layers ◄─────────────── finished ──────
//!   changes the manifest
//! ```
//!
//! Rules:
//! 1. Only the owner changes the manifest, and only under its generation: whatever a worker writes, however late, is an object
//!    that no manifest names.
//! 2. No two leases share a layer's name, also not two for the same job: nothing is ever overwritten.
//! 3. A lease that is not renewed runs out. The job is offered once more, and then done by the server itself; it does so at once
//!    when no worker is about, and when none takes the offer.
//! 4. What lost jobs leave behind is deleted by the owner, which knows their names, or by the next one.

mod check;
mod discovery;
mod job_queue;
mod worker;

#[cfg(test)]
mod tests;

use alluvium_layers::layer::LayerDescriptor;
use alluvium_pageserver_api::compaction::{CompactorInfo, LeaseId, QueuedJobStatus};
use alluvium_storage::LayerName;
use async_trait::async_trait;
pub(crate) use check::{OutputError, check};
pub use discovery::Discovery;
pub use job_queue::{Handed, JobQueue};
pub use worker::{JobSources, Worker};

use crate::compaction::Job;

/// The job format version. A worker gets no jobs from a server with another version.
pub const VERSION: u32 = 1;
/// The maximum number of layers that one job may write.
pub const NAMES_OF_LEASE: u64 = 1 << 20;

/// A compaction job as it is sent to a worker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assignment {
    /// The job's lease, which also identifies its shard.
    pub lease: LeaseId,
    pub job: Job,
    /// The target size of a layer. A layer is closed at the first page boundary after this size.
    pub layer_target_bytes: u64,
    /// The number of layer names reserved for the job, starting at the lease's first name.
    pub names: u64,
}

impl Assignment {
    /// Returns the name of the job's output layer with the given number.
    pub fn name(&self, number: u64) -> Option<LayerName> {
        let first = self.lease.first_name;
        (number < self.names).then_some(LayerName { sequence: first.sequence + number, ..first })
    }

    /// Returns whether a layer name is reserved for this job.
    pub fn owns(&self, name: LayerName) -> bool {
        let first = self.lease.first_name;
        let numbers = first.sequence..first.sequence.saturating_add(self.names);
        name.generation == first.generation && numbers.contains(&name.sequence)
    }

    /// Returns the size of the layers that the job reads.
    pub fn input_bytes(&self) -> u64 {
        let images = self.job.base.iter().filter_map(|tile| tile.image.as_ref());
        self.job.runs.iter().flatten().chain(images).map(|layer| layer.size_bytes).sum()
    }
}

/// The server could not be asked, or its answer makes no sense: ask again later.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct SourceError(pub String);

/// The reason for the failure of a job, as the text that its worker sends to the page server.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ReportedFailure(pub String);

/// The result that a worker reports for a job: the durable layers that it wrote, or its failure.
pub type JobOutcome = Result<Vec<LayerDescriptor>, ReportedFailure>;

/// Where jobs come from: a page server, in process or over gRPC.
#[async_trait]
pub trait JobSource: Send + Sync {
    /// A job, if there is one.
    async fn take(&self, worker: &str) -> Result<Option<Assignment>, SourceError>;
    /// Renews a job's lease. Returns false if the result is no longer wanted, so the worker should abandon the job.
    async fn renew(&self, lease: LeaseId) -> Result<bool, SourceError>;
    /// Delivers a job's durable layers, or the reason for its failure. Returns false if the result is no longer
    /// awaited.
    async fn finish(&self, lease: LeaseId, outcome: JobOutcome) -> Result<bool, SourceError>;
    /// The workers, and the jobs.
    async fn list(&self) -> Result<(Vec<CompactorInfo>, Vec<QueuedJobStatus>), SourceError>;
}
