//! [`PageClient`]: page servers as compute sees them, in process or over gRPC.

pub mod breaker;

use std::ops::Range;

use alluvium_storage::commit::{Commit, Moment};
use alluvium_storage::{BranchId, Lsn, PageNo, ShardId};
use async_trait::async_trait;
use bytes::Bytes;

use crate::damage::Damage;
use crate::damage::scrub::ScrubReport;
use crate::shard::usage::ShardUsage;

/// How urgent a request is. A page server that has much to do answers the urgent first, and turns the others away sooner.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Priority {
    /// A statement waits for it.
    #[default]
    Foreground,
    /// A statement will probably want it soon.
    Prefetch,
    /// Background work: checks and copies.
    Background,
}

impl Priority {
    /// All, most urgent first.
    pub const ALL: [Priority; 3] = [Priority::Foreground, Priority::Prefetch, Priority::Background];

    /// Its place in [`Priority::ALL`].
    pub fn index(self) -> usize {
        match self {
            Priority::Foreground => 0,
            Priority::Prefetch => 1,
            Priority::Background => 2,
        }
    }

    /// As metrics and messages name it.
    pub fn name(self) -> &'static str {
        match self {
            Priority::Foreground => "foreground",
            Priority::Prefetch => "prefetch",
            Priority::Background => "background",
        }
    }
}

/// Asks for a page as of an LSN.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GetPage {
    pub page: PageNo,
    /// The page as of this LSN: every record with a batch end at or below it, none above.
    pub at: Lsn,
    /// The page is known to have no record in `(not_modified_since, at]`: the server need not wait for that
    /// log. Equal to `at` when nothing is known.
    pub not_modified_since: Lsn,
    /// How urgent it is.
    pub priority: Priority,
}

/// A page's bytes and the interval for which they hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PageImage {
    /// The page, CRC filled in and checked by the receiver.
    pub bytes: Bytes,
    /// LSN of its last record.
    pub page_lsn: Lsn,
}

/// Why a page was not given.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PageError {
    /// Never written as of that LSN.
    #[error("page {page} does not exist as of LSN {at}")]
    NotFound { page: PageNo, at: Lsn },
    /// History below `horizon` has been dropped.
    #[error("cannot read page {page} as of LSN {at}: history before {horizon} is no longer kept")]
    BelowHorizon { page: PageNo, at: Lsn, horizon: Lsn },
    /// The log has not reached the server in time. Retry.
    #[error("cannot read page {page} as of LSN {at}: the page server has only replayed WAL up to {reached}")]
    Behind { page: PageNo, at: Lsn, reached: Lsn },
    /// XX001. Stored bytes fail their checksum or cannot be replayed.
    #[error("page {page} is damaged: {reason}")]
    Damaged { page: PageNo, reason: String },
    /// Look up the shard's server, and ask there.
    #[error("storage shard {shard} of branch {branch} is not served by this page server")]
    NotServed { branch: BranchId, shard: ShardId },
    /// Retry, here or elsewhere.
    #[error("page server unavailable: {reason}")]
    Unavailable { reason: String },
    /// Retry after a pause: the server has more requests than it takes on. Elsewhere is no better, the shard is served here.
    #[error("page server overloaded: {reason}")]
    Overloaded { reason: String },
}

impl PageError {
    /// Whether asking again, after a pause, may be answered.
    pub fn is_transient(&self) -> bool {
        match self {
            PageError::Behind { .. }
            | PageError::NotServed { .. }
            | PageError::Unavailable { .. }
            | PageError::Overloaded { .. } => true,
            PageError::NotFound { .. } | PageError::BelowHorizon { .. } | PageError::Damaged { .. } => false,
        }
    }
}

/// Where a branch's pages have got to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PageServerStatus {
    /// Log received and applied to memory.
    pub ingested_lsn: Lsn,
    /// Everything below is in layers named by the manifest.
    pub durable_lsn: Lsn,
    /// Oldest LSN that can be read.
    pub horizon_lsn: Lsn,
    /// Layers in the manifest.
    pub layers: u64,
    /// The object store does not take what is written: it is kept on local disk until it does.
    pub store_fails: bool,
}

impl PageServerStatus {
    /// Of this one's shards and another's together.
    #[must_use]
    pub fn beside(self, other: PageServerStatus) -> PageServerStatus {
        PageServerStatus {
            ingested_lsn: self.ingested_lsn.min(other.ingested_lsn),
            durable_lsn: self.durable_lsn.min(other.durable_lsn),
            horizon_lsn: self.horizon_lsn.max(other.horizon_lsn),
            layers: self.layers + other.layers,
            store_fails: self.store_fails || other.store_fails,
        }
    }
}

/// The commits of a shard around a moment. It has read the log up to some place, without a gap.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CommitAt {
    /// The commit before `next`, or the last of all; `None`: history does not reach back so far.
    pub at: Option<Commit>,
    /// The first commit in the log that lies after the moment.
    pub next: Option<Commit>,
    /// Other commits contradict the time of one of the two: a clock was set back.
    pub is_doubtful: bool,
    /// The latest commit time that is kept, in microseconds since 1970 UTC.
    pub latest_us: u64,
    /// How far the log had been read.
    pub read_lsn: Lsn,
}

impl CommitAt {
    /// Of two answers, that of the shard which has read further. Every shard has all commit times, so a failure of one is no loss.
    pub fn better(one: Result<CommitAt, PageError>, other: Result<CommitAt, PageError>) -> Result<CommitAt, PageError> {
        match (one, other) {
            (Ok(one), Ok(other)) => Ok(if other.read_lsn > one.read_lsn { other } else { one }),
            (one, other) => one.or(other),
        }
    }
}

/// Page servers of a branch.
#[async_trait]
pub trait PageClient: Send + Sync {
    /// Answers every request, in order, each with its own status.
    async fn get_pages(&self, branch: BranchId, requests: &[GetPage]) -> Vec<Result<PageImage, PageError>>;
    /// Progress.
    async fn status(&self, branch: BranchId) -> Result<PageServerStatus, PageError>;
    /// Looks up again which servers there are. Reads do so only after a failure, and would miss a new secondary.
    async fn refresh_routes(&self) {}
    /// Checks a whole shard, reading at most so many bytes a second.
    async fn scrub(&self, branch: BranchId, shard: ShardId, _pace: u64) -> Result<ScrubReport, PageError> {
        Err(PageError::NotServed { branch, shard })
    }
    /// Has the owner of a shard read one of its pages. Returns how far it has received its log, which may be within a batch.
    async fn probe(&self, branch: BranchId, shard: ShardId) -> Result<Lsn, PageError> {
        Err(PageError::NotServed { branch, shard })
    }
    /// The space that a shard takes in the object store, according to its owner.
    async fn usage(&self, branch: BranchId, shard: ShardId) -> Result<ShardUsage, PageError> {
        Err(PageError::NotServed { branch, shard })
    }
    /// Tries to repair all known damage of a shard, and returns what is left.
    async fn repair(&self, branch: BranchId, shard: ShardId) -> Result<Vec<Damage>, PageError> {
        Err(PageError::NotServed { branch, shard })
    }
    /// A range of a layer's object of so many bytes, if one server has it on its local disk. Unchecked.
    async fn read_local_copy(&self, _key: &str, _object_bytes: u64, _range: Range<u64>) -> Option<Bytes> {
        None
    }
    /// The commits around a moment. [`crate::cluster::times::find_commit`] waits until the log has been read far enough.
    async fn commit_at(&self, branch: BranchId, moment: Moment) -> Result<CommitAt, PageError> {
        let reason = format!("this page server cannot find the commit of branch {branch} at {moment:?}");
        Err(PageError::Unavailable { reason })
    }
}
