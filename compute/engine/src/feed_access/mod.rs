//! [`Feed`]: reading and trimming the change feed, for replication slots. [`crate::feed`] describes how the feed is stored.

mod cursor;

use std::pin::Pin;
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::{ChangeFeed, FeedCursor, NewChange, TransactionOptions};
use alluvium_storage::Lsn;
use alluvium_storage::page::pending_frees::PendingFree;

use crate::cache::SnapshotReader;
use crate::engine::Engine;
use crate::feed::segments::{self, Segment};
use crate::sync::striped::LocalArc;
use crate::transaction::EngineTransaction;

/// The [`ChangeFeed`] of a compute.
pub(crate) struct Feed(pub(crate) Arc<Engine>);

/// Calls `read` with the durable state and its LSN.
fn read_durable<T>(engine: &Engine, read: impl FnOnce(&SnapshotReader, Lsn) -> Result<T>) -> Result<T> {
    let at = engine.positions.durable();
    let _protected = engine.cache.protect(at);
    read(&SnapshotReader::new(engine.cache.clone(), at), at)
}

impl Feed {
    /// Drops the change feed's first segment if all its commits precede `below`. Returns the end LSN of the log batch
    /// that drops it.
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
            let end = segments::end_offset(reader)?;
            let mut bytes = 0;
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
        self.0.require_primary()?;
        let below = below.min(self.0.positions.durable());
        while let Some(lsn) = self.trim_first(below)? {
            self.0.block_durable(lsn)?;
        }
        self.floor()
    }

    fn end_segment(&self) {
        self.0.sequencer.end_segment();
    }

    fn append(&self, change: NewChange<'_>) -> Result<Lsn> {
        let engine = LocalArc::new(self.0.clone());
        let transaction = EngineTransaction::begin(engine, TransactionOptions::default(), Arc::default())?;
        transaction.commit_standalone(change)
    }
}
