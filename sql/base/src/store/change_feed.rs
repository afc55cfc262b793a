//! The change feed: the changes that transactions have captured, in the order of their commits. To the store, changes and their
//! descriptions are bytes; `alluvium_catalog::changes` defines them.
//!
//! A *position* is an LSN. It divides the commits into those whose [`FeedCommit::commit_lsn`] is below it, and the others. A snapshot
//! at that LSN shows exactly the first kind.

use std::pin::Pin;

use alluvium_storage::{Lsn, TreeId};
use bytes::Bytes;

use crate::error::Result;

/// The longest name of an origin.
pub const MAX_ORIGIN_BYTES: usize = 512;

/// The transaction of another server that a commit applies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origin {
    /// The name of the replication origin, such as `pg_16400`.
    pub name: String,
    /// The end of the transaction in the log of that server.
    pub lsn: Lsn,
}

/// Data that many changes share, and that is needed to read them.
#[derive(Clone, Debug)]
pub struct FeedDescription {
    /// A cryptographic hash of the bytes.
    pub hash: u128,
    pub bytes: Bytes,
}

/// The place of a stored description. It always means the same bytes, but equal bytes may be stored in several places.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct DescriptionId {
    pub tree: TreeId,
    pub number: u32,
}

/// A change for [`ChangeCapture::capture`].
#[derive(Clone, Copy, Debug)]
pub struct NewChange<'a> {
    /// The OID of the database. It is the same in all changes of a transaction, and so is `xid`.
    pub database: u32,
    /// The low half of the transaction's number.
    pub xid: u32,
    pub descriptions: &'a [&'a FeedDescription],
    pub bytes: &'a [u8],
    /// The length that an output plugin's message for it is expected to have at most. See [`FeedCommit::gap_bytes`].
    pub message_bytes: usize,
}

/// A transaction in the feed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FeedCommit {
    /// The start of its batch in the log. Its changes have the positions that follow.
    pub start_lsn: Lsn,
    /// The number of its changes, at least 1.
    pub changes: u64,
    /// The unused positions between its last change and the commit: the length of its longest message.
    ///
    /// Many consumers confirm the position of a message plus its length. If that passed the commit, they would lose the rest of the
    /// transaction when they start again.
    pub gap_bytes: u32,
    /// The OID of its database.
    pub database: u32,
    /// The low half of its transaction number; 0 for a message outside a transaction.
    pub xid: u32,
    /// The commit time in microseconds since 2000-01-01 UTC.
    pub time_us: i64,
    pub origin: Option<Origin>,
    /// False for a message outside a transaction, which is its only change.
    pub is_transactional: bool,
}

impl FeedCommit {
    /// The position of its Begin message, which is that of its first change.
    pub fn begin_lsn(&self) -> Lsn {
        self.start_lsn.advance(1)
    }

    /// The position of the commit itself.
    pub fn commit_lsn(&self) -> Lsn {
        self.start_lsn.advance(self.changes + u64::from(self.gap_bytes) + 1)
    }

    /// The first position after it.
    pub fn end_lsn(&self) -> Lsn {
        self.commit_lsn().advance(1)
    }
}

/// A change that has been read.
#[derive(Clone, Debug)]
pub struct FeedChange {
    /// Its position. That of a message outside a transaction is [`FeedCommit::end_lsn`], so confirming it passes the message.
    pub lsn: Lsn,
    pub descriptions: Vec<DescriptionId>,
    pub bytes: Bytes,
}

/// A reader of durable commits. It holds a few megabytes and one change in memory, and no snapshot between calls.
///
/// A call may wait for pages. It fails with 55000 if the part that it needs has been trimmed. After any error, open another cursor.
pub trait FeedCursor: Send {
    /// The next commit; unread changes of the last one are skipped. `None` if there is none yet: a later call may find one.
    fn next_commit(&mut self) -> Result<Option<FeedCommit>>;
    /// The next change of that commit.
    fn next_change(&mut self) -> Result<Option<FeedChange>>;
    /// A description that a change of that commit names.
    fn description(&mut self, id: DescriptionId) -> Result<Bytes>;
    /// A position below which all commits have been returned: the end of the last one, or after `None` a recent durable LSN. It is
    /// never below the position at which the cursor began.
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
    /// The end of the last durable commit; the floor if there is none.
    fn end(&self) -> Result<Lsn>;
    /// The size of the durable commits at or above a position that have not been trimmed.
    fn bytes_after(&self, position: Lsn) -> Result<u64>;
    /// The lowest position that can be read from: the end of the last commit that has been trimmed, or 0.
    fn floor(&self) -> Result<Lsn>;
    /// Drops whole segments of commits below a position, and returns the floor. It writes nothing if there is no such segment.
    /// 25006 on a replica.
    fn trim(&self, below: Lsn) -> Result<Lsn>;
    /// Commits one change outside any transaction, and returns its position. It may not be durable yet. 25006 on a replica.
    fn append(&self, change: NewChange<'_>) -> Result<Lsn>;
}

/// The writing side of the [`ChangeFeed`]: the changes that a transaction appends at its commit.
pub trait ChangeCapture {
    /// Adds a change to those that the commit appends to the [`ChangeFeed`]. It is undone like a write.
    fn capture(&self, change: NewChange<'_>) -> Result<()>;
    /// Sets the origin that the commit has in the feed, at any time before it. Its name is cut to [`MAX_ORIGIN_BYTES`].
    fn set_origin(&self, origin: Origin);
}
