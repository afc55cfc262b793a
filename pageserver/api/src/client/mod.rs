//! [`PageClient`]: page servers as compute sees them, in process or over gRPC.

pub mod breaker;
pub mod own_thread;

use std::ops::Range;

use alluvium_storage::commit::{Commit, Moment};
use alluvium_storage::page::Seal;
use alluvium_storage::{BranchId, Lsn, PageNo, ShardId};
use async_trait::async_trait;
use bytes::Bytes;

use crate::damage::Damage;
use crate::scrub::ScrubReport;
use crate::usage::ShardUsage;

/// The urgency of a page request. A busy page server answers urgent requests first, and rejects the others sooner.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Priority {
    /// A statement is waiting for the page.
    #[default]
    Foreground,
    /// A statement will probably need the page soon.
    Prefetch,
    /// Background work: checks and copies.
    Background,
}

impl Priority {
    /// All priorities, most urgent first.
    pub const ALL: [Priority; 3] = [Priority::Foreground, Priority::Prefetch, Priority::Background];

    /// Returns the priority's index in [`Priority::ALL`].
    pub fn index(self) -> usize {
        match self {
            Priority::Foreground => 0,
            Priority::Prefetch => 1,
            Priority::Background => 2,
        }
    }

    /// Returns the priority's name in metrics and messages.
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
    /// The urgency of the request.
    pub priority: Priority,
}

/// The number of prefetched pages of one shard from which a request belongs to a long scan. A short scan asks for fewer at a time.
const LONG_SCAN_PAGES: usize = 48;

/// Returns whether so many pages of one shard, requested together with this priority, are the read-ahead of a long scan or a
/// warm-up. Such a request needs throughput rather than a short latency, and its pages are read only once.
pub fn is_long_scan(priority: Priority, pages: usize) -> bool {
    priority != Priority::Foreground && pages >= LONG_SCAN_PAGES
}

/// A page's bytes and the interval for which they hold.
#[derive(Clone, Debug)]
pub struct PageImage {
    /// The page, CRC filled in and checked by the receiver.
    pub bytes: Bytes,
    /// The LSN of the page's last record.
    pub page_lsn: Lsn,
    /// The seal of the bytes, if the page was reconstructed in this process.
    pub seal: Option<Seal>,
}

/// Two images are equal regardless of the processes that have made them.
impl PartialEq for PageImage {
    fn eq(&self, other: &Self) -> bool {
        self.page_lsn == other.page_lsn && self.bytes == other.bytes
    }
}

impl Eq for PageImage {}

/// Why a page was not given.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PageError {
    /// The page had not been written as of the requested LSN.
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
    /// This server does not serve the shard. The caller must look up the shard's server and retry there.
    #[error("storage shard {shard} of branch {branch} is not served by this page server")]
    NotServed { branch: BranchId, shard: ShardId },
    /// The server is temporarily unavailable. The caller should retry, here or at another server.
    #[error("page server unavailable: {reason}")]
    Unavailable { reason: String },
    /// The server has more requests than it admits. Retry at the same server after a pause, because the shard is served
    /// there.
    #[error("page server overloaded: {reason}")]
    Overloaded { reason: String },
}

impl PageError {
    /// Returns whether a retry after a pause may succeed.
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

/// The progress of a branch's page servers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PageServerStatus {
    /// Log received and applied to memory.
    pub ingested_lsn: Lsn,
    /// The LSN below which all log is stored in layer files that the manifest lists.
    pub durable_lsn: Lsn,
    /// Oldest LSN that can be read.
    pub horizon_lsn: Lsn,
    /// Layers in the manifest.
    pub layers: u64,
    /// Whether writes to the object store are failing. The data is kept on local disk until they succeed.
    pub store_fails: bool,
    /// The lag of the merges, of the shard that is closest to its limit.
    pub merge_lag: MergeLag,
    /// The most bytes that one of the servers lacks in its cache on local disk for the layers of the newest state. Zero if they fit.
    pub cache_shortage_bytes: u64,
}

/// The records that wait for a merge. They make reads of their shard visit more layers, so computes slow their writers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MergeLag {
    /// The stored size of the waiting runs.
    pub bytes: u64,
    /// The size that they should not exceed. Zero if no run waits.
    pub limit_bytes: u64,
}

impl MergeLag {
    /// Returns the lag that is the larger part of its limit.
    fn worse(self, other: MergeLag) -> MergeLag {
        let scaled = |lag: MergeLag, by: MergeLag| u128::from(lag.bytes) * u128::from(by.limit_bytes.max(1));
        if scaled(self, other) >= scaled(other, self) { self } else { other }
    }
}

impl PageServerStatus {
    /// Combines the status of two sets of shards.
    #[must_use]
    pub fn beside(self, other: PageServerStatus) -> PageServerStatus {
        PageServerStatus {
            ingested_lsn: self.ingested_lsn.min(other.ingested_lsn),
            durable_lsn: self.durable_lsn.min(other.durable_lsn),
            horizon_lsn: self.horizon_lsn.max(other.horizon_lsn),
            layers: self.layers + other.layers,
            store_fails: self.store_fails || other.store_fails,
            merge_lag: self.merge_lag.worse(other.merge_lag),
            cache_shortage_bytes: self.cache_shortage_bytes.max(other.cache_shortage_bytes),
        }
    }
}

/// The commits on either side of a moment, according to one shard. The shard has read the log up to `read_lsn` without
/// a gap.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CommitAt {
    /// The commit before `next`, or the last of all; `None`: history does not reach back so far.
    pub at: Option<Commit>,
    /// The first commit in the log that lies after the moment.
    pub next: Option<Commit>,
    /// Whether other commits contradict the time of `at` or `next`, because a clock was set back.
    pub is_doubtful: bool,
    /// The latest commit time that is kept, in microseconds since 1970 UTC.
    pub latest_us: u64,
    /// How far the log had been read.
    pub read_lsn: Lsn,
}

impl CommitAt {
    /// Returns the response of the shard that has read further. Every shard has all commit times, so the failure of one
    /// shard does not matter.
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
    /// Returns the progress of a branch's page servers.
    async fn status(&self, branch: BranchId) -> Result<PageServerStatus, PageError>;
    /// Resolves when a shard is served. Only a page server in the same process can tell; with any other client the call never ends.
    /// A caller therefore polls [`PageClient::status`], and uses this method to end its pause early.
    async fn wait_for_shard(&self, _branch: BranchId, _shard: ShardId) {
        std::future::pending::<()>().await;
    }
    /// Looks up again which servers there are. Reads do so only after a failure, and would miss a new secondary.
    async fn refresh_routes(&self) {}
    /// Checks a whole shard for damage, reading at most the given number of bytes per second.
    async fn scrub(&self, branch: BranchId, shard: ShardId, _pace: u64) -> Result<ScrubReport, PageError> {
        Err(PageError::NotServed { branch, shard })
    }
    /// Makes the owner of a shard read one of its pages. Returns the LSN up to which the owner has received the log,
    /// which may lie within a batch.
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
    /// Reads a byte range of a layer's object, if a server has it on its local disk. The bytes are not verified.
    async fn read_local_copy(&self, _key: &str, _object_bytes: u64, _range: Range<u64>) -> Option<Bytes> {
        None
    }
    /// The commits around a moment. The directory's `find_commit` waits until the log has been read far enough.
    async fn commit_at(&self, branch: BranchId, moment: Moment) -> Result<CommitAt, PageError> {
        let reason = format!("this page server cannot find the commit of branch {branch} at {moment:?}");
        Err(PageError::Unavailable { reason })
    }
}
