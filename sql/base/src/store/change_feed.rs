//! The change feed: the changes that transactions have captured, in the order of their commits. To the store, changes and their
//! descriptions are bytes; `alluvium_catalog::changes` defines them.
//!
//! A *position* is an LSN. It divides the commits into those whose [`FeedCommit::commit_lsn`] is below it, and the others. A snapshot
//! at that LSN shows exactly the first kind.

use std::pin::Pin;

use alluvium_storage::{Lsn, TreeId};
use bytes::Bytes;

use crate::error::Result;

/// The maximum length of the name of a replication origin.
pub const MAX_ORIGIN_BYTES: usize = 512;

/// The replication origin of a commit: the transaction of another server that the commit applies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origin {
    /// The name of the replication origin, such as `pg_16400`.
    pub name: String,
    /// The end of the transaction in the log of that server.
    pub lsn: Lsn,
}

/// Metadata that many changes in the change feed share and that is needed to decode them, such as a table's definition.
#[derive(Clone, Debug)]
pub struct FeedDescription {
    /// A cryptographic hash of the bytes.
    pub hash: u128,
    pub bytes: Bytes,
}

/// The location of a description (shared metadata of changes) in the change feed. An ID always refers to the same
/// bytes, but equal bytes may be stored in several locations.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct DescriptionId {
    pub tree: TreeId,
    pub number: u32,
}

/// A change that [`ChangeCapture::capture`] is to add to the change feed.
#[derive(Clone, Copy, Debug)]
pub struct NewChange<'a> {
    /// The OID of the database. It is the same in all changes of a transaction, and so is `xid`.
    pub database: u32,
    /// The low half of the transaction's number.
    pub xid: u32,
    pub descriptions: &'a [&'a FeedDescription],
    pub bytes: &'a [u8],
    /// The expected maximum length of an output plugin's message for this change. See [`FeedCommit::gap_bytes`].
    pub message_bytes: usize,
}

/// A committed transaction in the change feed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FeedCommit {
    /// The start of the transaction's batch in the log. The transaction's changes take the following positions.
    pub start_lsn: Lsn,
    /// The number of changes in the transaction, at least 1.
    pub changes: u64,
    /// The unused positions between its last change and the commit: the length of its longest message.
    ///
    /// Many consumers confirm the position of a message plus its length. If that passed the commit, they would lose the rest of the
    /// transaction when they start again.
    pub gap_bytes: u32,
    /// The OID of the transaction's database.
    pub database: u32,
    /// The low 32 bits of the transaction number, or 0 for a message outside a transaction.
    pub xid: u32,
    /// The commit time in microseconds since 2000-01-01 UTC.
    pub time_us: i64,
    pub origin: Option<Origin>,
    /// Whether this is a real transaction. If false, the only change is a message that was written outside a
    /// transaction.
    pub is_transactional: bool,
}

impl FeedCommit {
    /// Returns the position of the transaction's Begin message, which equals the position of its first change.
    pub fn begin_lsn(&self) -> Lsn {
        self.start_lsn.advance(1)
    }

    /// The position of the commit itself.
    pub fn commit_lsn(&self) -> Lsn {
        self.start_lsn.advance(self.changes + u64::from(self.gap_bytes) + 1)
    }

    /// Returns the first position after the commit.
    pub fn end_lsn(&self) -> Lsn {
        self.commit_lsn().advance(1)
    }
}

/// A change that has been read from the change feed.
#[derive(Clone, Debug)]
pub struct FeedChange {
    /// The position of the change. A message outside a transaction has the position [`FeedCommit::end_lsn`], so
    /// confirming that position moves past the message.
    pub lsn: Lsn,
    pub descriptions: Vec<DescriptionId>,
    pub bytes: Bytes,
}

/// A reader of durable commits. It holds a few megabytes and one change in memory, and no snapshot between calls.
///
/// A call may wait for pages. It fails with 55000 if the part that it needs has been trimmed. After any error, open another cursor.
pub trait FeedCursor: Send {
    /// Returns the next commit, skipping any unread changes of the previous commit. Returns `None` if no commit is
    /// available yet. A later call may find one.
    fn next_commit(&mut self) -> Result<Option<FeedCommit>>;
    /// Returns the next change of the current commit.
    fn next_change(&mut self) -> Result<Option<FeedChange>>;
    /// Returns a description that a change of the current commit refers to.
    fn description(&mut self, id: DescriptionId) -> Result<Bytes>;
    /// Returns a position below which all commits have been returned. This is the end of the last commit, or a recent
    /// durable LSN once `next_commit` has returned `None`. It is never below the position at which the cursor began.
    fn position(&self) -> Lsn;
}

/// The change feed of a branch, on its primary or a replica. It has the commits of all databases. Only [`ChangeFeed::read`] and
/// [`ChangeFeed::wait`] never block the thread.
pub trait ChangeFeed: Send + Sync {
    /// A cursor over the commits at or above a position.
    fn read(&self, from: Lsn) -> Box<dyn FeedCursor>;
    /// Resolves when the durable LSN is above a position, so that there may be new commits. It fails when the compute stops, and can
    /// be dropped at any time.
    fn wait(&self, position: Lsn) -> Pin<Box<dyn Future<Output = Result<()>> + Send>>;
    /// Returns the end LSN of the last durable commit in the change feed. If there is no such commit, returns the
    /// lowest readable LSN.
    fn end(&self) -> Result<Lsn>;
    /// The size of the durable commits at or above a position that have not been trimmed.
    fn bytes_after(&self, position: Lsn) -> Result<u64>;
    /// The lowest position that can be read from: the end of the last commit that has been trimmed, or 0.
    fn floor(&self) -> Result<Lsn>;
    /// Drops the change feed's segments that lie entirely below `below`, and returns the lowest LSN that is still
    /// readable. Nothing is written if there is no such segment. Fails with 25006 on a replica.
    fn trim(&self, below: Lsn) -> Result<Lsn>;
    /// Makes later commits begin a new segment. [`ChangeFeed::trim`] otherwise keeps the last segment while that is small.
    fn end_segment(&self);
    /// Commits one change outside any transaction, and returns its position. It may not be durable yet. Fails with
    /// 25006 on a replica.
    fn append(&self, change: NewChange<'_>) -> Result<Lsn>;
}

/// The writing side of the [`ChangeFeed`]: the changes that a transaction appends at its commit.
pub trait ChangeCapture {
    /// Adds a change to those that the commit appends to the [`ChangeFeed`]. It is undone like a write.
    fn capture(&self, change: NewChange<'_>) -> Result<()>;
    /// Sets the replication origin that the change feed records for this transaction. It may be called at any time
    /// before the commit. The origin's name is truncated to [`MAX_ORIGIN_BYTES`].
    fn set_origin(&self, origin: Origin);
}
