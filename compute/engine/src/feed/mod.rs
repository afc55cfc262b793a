//! The change feed: captured changes as rows of ordinary trees, so that failover, replicas and backups carry them.
//!
//! ```text
//!   directory   rows in the tree of pending frees: the segments by their first position, and the floor
//!   segment     a tree of commits by position, with the descriptions that they use
//!   body        a tree with the changes and descriptions of one large commit, which its segment names
//! ```
//!
//! A segment needs nothing outside itself and its bodies, so trimming only drops trees. The sequencer appends to the last segment
//! (`sequencer/feed.rs`), and each primary begins one of its own.

mod cursor;
pub(crate) mod format;
pub(crate) mod segments;

use std::pin::Pin;
use std::sync::{Arc, OnceLock};

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{ChangeFeed, FeedCursor, FeedDescription, NewChange, Origin, TransactionOptions};
use alluvium_storage::page::pending_frees::PendingFree;
use alluvium_storage::{Lsn, TreeId};

use self::segments::Segment;
use crate::cache::SnapshotReader;
use crate::engine::Engine;
use crate::transaction::EngineTransaction;

/// The changes of a commit.
#[derive(Default)]
pub(crate) struct Captured {
    pub(crate) database: u32,
    pub(crate) xid: u32,
    pub(crate) origin: Option<Origin>,
    /// Present for a change outside a transaction. It gets the position of that change.
    pub(crate) standalone: Option<Arc<OnceLock<Lsn>>>,
    pub(crate) changes: u64,
    /// The greatest [`NewChange::message_bytes`], including that of changes that were undone.
    pub(crate) message_bytes: usize,
    /// The size of all their frames, and of the descriptions in `body`.
    pub(crate) bytes: u64,
    /// The tree that has taken the next two fields, if the commit is large.
    pub(crate) body: Option<TreeId>,
    pub(crate) descriptions: Vec<FeedDescription>,
    pub(crate) frames: Vec<u8>,
}

/// The [`ChangeFeed`] of a compute.
pub(crate) struct Feed(pub(crate) Arc<Engine>);

/// 25006 on a replica.
pub(crate) fn require_primary(engine: &Engine) -> Result<()> {
    match engine.standby {
        Some(_) => Err(SqlError::new(SqlState::READ_ONLY_SQL_TRANSACTION, "cannot write during recovery")),
        None => Ok(()),
    }
}

/// Calls `read` with the durable state and its LSN.
fn read_durable<T>(engine: &Engine, read: impl FnOnce(&SnapshotReader, Lsn) -> Result<T>) -> Result<T> {
    let at = engine.positions.durable();
    let _protected = engine.cache.protect(at);
    read(&SnapshotReader::new(engine.cache.clone(), at), at)
}

impl Feed {
    /// Drops the first segment if all its commits are below a position, and returns the end of that batch.
    fn trim_first(&self, below: Lsn) -> Result<Option<Lsn>> {
        read_durable(&self.0, |reader, at| {
            let Some(segment) = Segment::around(reader, Lsn::ZERO)? else { return Ok(None) };
            let floor = match segment.last_commit(reader)? {
                Some(last) if last.commit.commit_lsn() >= below => return Ok(None),
                Some(last) => last.commit.end_lsn(),
                None => segments::floor(reader)?,
            };
            let read_at = segment.next(reader)?.is_none().then_some(at);
            let trees = segment.trees(reader)?;
            let lsn = self.0.sequencer.drop_segment(segment, &trees, floor, read_at)?;
            if lsn.is_some() {
                self.0.reclaim_later(trees.into_iter().map(|tree| PendingFree::Dropped { tree }));
            }
            Ok(lsn)
        })
    }
}

impl ChangeFeed for Feed {
    fn read(&self, from: Lsn) -> Box<dyn FeedCursor> {
        Box::new(cursor::CommitCursor::new(self.0.clone(), from))
    }

    fn wait(&self, position: Lsn) -> Pin<Box<dyn Future<Output = Result<()>> + Send>> {
        let shipper = self.0.shipper.clone();
        Box::pin(async move { shipper.passed(position).await })
    }

    fn end(&self) -> Result<Lsn> {
        read_durable(&self.0, |reader, _| {
            let mut next = Segment::below(reader, Lsn::MAX)?;
            while let Some(segment) = next {
                if let Some(last) = segment.last_commit(reader)? {
                    return Ok(last.commit.end_lsn());
                }
                next = Segment::below(reader, segment.start)?;
            }
            Ok(segments::floor(reader)?)
        })
    }

    fn bytes_after(&self, position: Lsn) -> Result<u64> {
        read_durable(&self.0, |reader, _| {
            let (end, mut bytes) = (segments::end_offset(reader)?, 0);
            segments::scan(reader, reader, position, &mut |stored| {
                bytes = end.saturating_sub(stored.header.offset);
                false
            })?;
            Ok(bytes)
        })
    }

    fn floor(&self) -> Result<Lsn> {
        read_durable(&self.0, |reader, _| Ok(segments::floor(reader)?))
    }

    fn trim(&self, below: Lsn) -> Result<Lsn> {
        require_primary(&self.0)?;
        let below = below.min(self.0.positions.durable());
        while let Some(lsn) = self.trim_first(below)? {
            self.0.block_durable(lsn)?;
        }
        self.floor()
    }

    fn append(&self, change: NewChange<'_>) -> Result<Lsn> {
        let transaction = EngineTransaction::begin(self.0.clone(), TransactionOptions::default(), Arc::default())?;
        transaction.commit_standalone(change)
    }
}
