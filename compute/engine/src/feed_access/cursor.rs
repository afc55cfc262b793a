//! [`CommitCursor`]: reads the feed in batches, each at the durable LSN of its time. Rows of the feed never change, so the batches
//! fit together.

use std::collections::VecDeque;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{DescriptionId, FeedChange, FeedCommit, FeedCursor};
use alluvium_storage::Lsn;
use alluvium_storage::btree::{self, Cursor};
use alluvium_storage::varint::Input;
use bytes::Bytes;

use super::read_durable;
use crate::cache::{SnapshotReader, UncachedReader};
use crate::engine::Engine;
use crate::feed::format::{CHUNK, DESCRIPTION, key, take_list};
use crate::feed::segments::{self, StoredCommit};

/// The memory of one batch.
const BATCH_BYTES: usize = if cfg!(test) { 128 << 10 } else { 4 << 20 };
/// The distance from the end of the log within which a cursor reads through the page cache. Such a cursor returns to
/// the same pages after each commit.
const NEAR_BYTES: u64 = if cfg!(test) { 64 << 10 } else { 1 << 20 };

/// A cursor over the change feed. It reads in batches, each at the durable LSN of that moment.
pub(super) struct CommitCursor {
    engine: Arc<Engine>,
    position: Lsn,
    batch: VecDeque<StoredCommit>,
    /// The LSN at which the last batch was read, if that reached the end of the feed.
    complete_at: Option<Lsn>,
    open: Option<OpenCommit>,
}

/// The commit whose changes are being read.
struct OpenCommit {
    stored: StoredCommit,
    /// The bytes of `stored.frames` that have been returned.
    taken: usize,
    /// The changes that have been returned.
    changes: u64,
    /// The first chunk of the body that has not been read.
    next_chunk: u64,
}

#[cold]
fn damaged(reason: impl std::fmt::Display) -> SqlError {
    SqlError::new(SqlState::DATA_CORRUPTED, format!("the change feed is damaged: {reason}"))
}

/// Calls `read` with the durable state, to read the commits at or above `position`. A batch that drops the feed's trees
/// also raises its lowest readable position.
fn read_from<T>(engine: &Engine, position: Lsn, read: impl FnOnce(&SnapshotReader, Lsn) -> Result<T>) -> Result<T> {
    read_durable(engine, |reader, at| {
        let floor = segments::floor(reader)?;
        if position < floor {
            let message = format!("the changes at {position} have already been removed");
            return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                .with_detail(format!("The change feed begins at {floor}.")));
        }
        read(reader, at)
    })
}

impl CommitCursor {
    pub(super) fn new(engine: Arc<Engine>, position: Lsn) -> Self {
        Self { engine, position, batch: VecDeque::new(), complete_at: None, open: None }
    }

    fn read_batch(&mut self) -> Result<()> {
        let engine = &*self.engine;
        let position = self.position;
        let batch = &mut self.batch;
        self.complete_at = read_from(engine, position, |reader, at| {
            let mut bytes = 0;
            let mut keep = |stored: StoredCommit| {
                bytes += size_of::<StoredCommit>() + stored.frames.len();
                batch.push_back(stored);
                bytes < BATCH_BYTES
            };
            if at.0.saturating_sub(position.0) <= NEAR_BYTES {
                segments::scan(reader, reader, position, &mut keep)?;
            } else {
                segments::scan(reader, &UncachedReader::new(&engine.cache, at), position, &mut keep)?;
            }
            Ok((bytes < BATCH_BYTES).then_some(at))
        })?;
        Ok(())
    }
}

impl OpenCommit {
    /// Adds a batch of the body to the frames that have not been returned.
    fn read_body(&mut self, engine: &Engine) -> Result<()> {
        let StoredCommit { header, frames, .. } = &mut self.stored;
        let short = || damaged("a commit ends early");
        let body = header.body.ok_or_else(short)?;
        let next_chunk = &mut self.next_chunk;
        frames.drain(..std::mem::take(&mut self.taken));
        let wanted = frames.len() + BATCH_BYTES;
        read_from(engine, header.commit.commit_lsn(), |_, at| {
            let mut cursor = Cursor::new(UncachedReader::new(&engine.cache, at), body);
            if !cursor.seek_at_or_above(&key(CHUNK, *next_chunk))? {
                return Err(short());
            }
            while cursor.on_row() && frames.len() < wanted {
                frames.extend_from_slice(cursor.value());
                *next_chunk += 1;
                cursor.next_row()?;
            }
            Ok(())
        })
    }

    /// The next change, if its whole frame is in memory.
    fn take(&mut self) -> Result<Option<FeedChange>> {
        let StoredCommit { segment, header, frames } = &self.stored;
        let mut input = Input::new(&frames[self.taken..]);
        let Ok(mut frame) = input.bytes().map(Input::new) else { return Ok(None) };
        self.taken = frames.len() - input.rest().len();
        self.changes += 1;
        let place = |index: u32| match header.body {
            Some(tree) => Some(DescriptionId { tree, number: index }),
            None => Some(DescriptionId { tree: *segment, number: *header.descriptions.get(index as usize)? }),
        };
        let descriptions = take_list(&mut frame).map_err(damaged)?.into_iter().map(place).collect::<Option<Vec<_>>>();
        let descriptions = descriptions.ok_or_else(|| damaged("a change names an unknown description"))?;
        let commit = &header.commit;
        let lsn = if commit.is_transactional { commit.start_lsn.advance(self.changes) } else { commit.end_lsn() };
        Ok(Some(FeedChange { lsn, descriptions, bytes: Bytes::copy_from_slice(frame.rest()) }))
    }
}

impl FeedCursor for CommitCursor {
    fn next_commit(&mut self) -> Result<Option<FeedCommit>> {
        self.open = None;
        if self.batch.is_empty() && self.complete_at != Some(self.engine.positions.durable()) {
            self.read_batch()?;
        }
        let Some(stored) = self.batch.pop_front() else {
            self.position = self.position.max(self.complete_at.unwrap_or_default());
            return Ok(None);
        };
        let commit = stored.header.commit.clone();
        self.position = commit.end_lsn();
        self.open = Some(OpenCommit { stored, taken: 0, changes: 0, next_chunk: 0 });
        Ok(Some(commit))
    }

    fn next_change(&mut self) -> Result<Option<FeedChange>> {
        let unfinished = self.open.as_mut().filter(|open| open.changes < open.stored.header.commit.changes);
        let Some(open) = unfinished else { return Ok(None) };
        loop {
            if let Some(change) = open.take()? {
                return Ok(Some(change));
            }
            open.read_body(&self.engine)?;
        }
    }

    fn description(&mut self, id: DescriptionId) -> Result<Bytes> {
        let open = self.open.as_ref().ok_or_else(|| SqlError::internal("a description is read outside a commit"))?;
        read_from(&self.engine, open.stored.header.commit.commit_lsn(), |reader, _| {
            let found = btree::get(reader, id.tree, &key(DESCRIPTION, id.number.into()))?;
            found.map(|bytes| Bytes::copy_from_slice(&bytes)).ok_or_else(|| damaged("a description is missing"))
        })
    }

    fn position(&self) -> Lsn {
        self.position
    }
}
