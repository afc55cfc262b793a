//! [`ChangeQueue`]: the changes that a transaction has captured, in order. It spills to local disk, and is cut back with the writes.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{FeedDescription, NewChange};
use alluvium_storage::TreeId;
use alluvium_storage::bulk::{BulkBuilder, BulkTree, Pushed};
use alluvium_storage::page::PAGE_SIZE_BYTES;
use alluvium_storage::spill::{BlockFile, BlockPlace};
use alluvium_storage::varint::put_varint;
use hashbrown::HashMap;
use smallvec::SmallVec;

use crate::feed::Captured;
use crate::feed::format::{CHUNK, CHUNK_BYTES, DESCRIPTION, INLINE_BYTES, INLINE_DESCRIPTIONS, key, put_list};
use crate::private::spilling::Spilling;
use crate::transaction::sink::PageSink;
use crate::writes::spill_failed;

/// The maximum number of captured changes in one transaction. The commit's batch is built in memory, and has one byte
/// for each change.
pub(super) const MAX_CHANGES: u64 = if cfg!(test) { 100_000 } else { 1 << 28 };
/// The maximum size of the descriptions of one transaction's changes.
pub(super) const MAX_DESCRIPTION_BYTES: usize = 128 << 20;
/// The maximum size of the encoded changes that a commit stores inline in the change feed, as a fraction (1/n) of the
/// page cache. Their descriptions may take twice as much.
const INLINE_SHARE: usize = 128;
/// The initial capacity of the buffer of encoded changes, which is enough for most transactions.
const FIRST_BYTES: usize = 512;

/// The changes that a transaction has captured, in order. The queue spills to local disk, and is rolled back together
/// with the writes.
#[derive(Default)]
pub(super) struct ChangeQueue {
    /// The changes in memory. Their frames follow the frames on disk.
    pub(super) captured: Captured,
    /// The index of each description, by hash.
    indexes: HashMap<u128, u32>,
    description_bytes: usize,
    file: Option<Arc<BlockFile>>,
    /// The blocks on disk, each with the number of its bytes that have not been undone.
    blocks: Vec<(BlockPlace, usize)>,
    /// The list of descriptions of the last frame.
    list: Vec<u8>,
}

/// The length of a [`ChangeQueue`] at some time.
#[derive(Clone, Copy, Default)]
pub(super) struct QueueMark {
    bytes: u64,
    changes: u32,
    descriptions: u32,
}

#[cold]
fn too_large(detail: String) -> SqlError {
    SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "transaction is too large")
        .with_detail(detail)
        .with_hint("Split it into several transactions.")
}

impl ChangeQueue {
    pub(super) fn push(&mut self, change: NewChange<'_>, spilling: &Spilling) -> Result<()> {
        if self.captured.changes == MAX_CHANGES {
            return Err(too_large(format!("It would capture more than {MAX_CHANGES} changes.")));
        }
        let indexes: SmallVec<u32, 1> =
            change.descriptions.iter().map(|description| self.index(description)).collect::<Result<_>>()?;
        self.captured.message_bytes = self.captured.message_bytes.max(change.message_bytes);
        self.list.clear();
        put_list(&mut self.list, &indexes);
        let Captured { database, xid, changes, bytes, frames, .. } = &mut self.captured;
        let before = frames.len();
        frames.reserve(FIRST_BYTES.saturating_sub(before));
        put_varint(frames, (self.list.len() + change.bytes.len()) as u64);
        frames.extend_from_slice(&self.list);
        frames.extend_from_slice(change.bytes);
        *database = change.database;
        *xid = change.xid;
        *changes += 1;
        *bytes += (frames.len() - before) as u64;
        if frames.len() > INLINE_BYTES { self.spill(spilling) } else { Ok(()) }
    }

    fn index(&mut self, description: &FeedDescription) -> Result<u32> {
        if let Some(index) = self.indexes.get(&description.hash) {
            return Ok(*index);
        }
        if self.description_bytes + description.bytes.len() > MAX_DESCRIPTION_BYTES {
            return Err(too_large(format!("The definitions of its tables exceed {MAX_DESCRIPTION_BYTES} bytes.")));
        }
        let index = self.indexes.len() as u32;
        self.description_bytes += description.bytes.len();
        self.indexes.insert(description.hash, index);
        self.captured.descriptions.push(description.clone());
        Ok(index)
    }

    #[cold]
    fn spill(&mut self, spilling: &Spilling) -> Result<()> {
        if self.file.is_none() {
            self.file = spilling.new_space().map(|space| BlockFile::new(&space)).transpose().map_err(spill_failed)?;
        }
        let frames = &mut self.captured.frames;
        let limit_bytes = spilling.limit_bytes();
        match &self.file {
            Some(file) => {
                self.blocks.push((file.append(frames).map_err(spill_failed)?, frames.len()));
                *frames = Vec::new();
                Ok(())
            }
            None if frames.len() <= limit_bytes => Ok(()),
            None => Err(too_large(format!("Its captured changes would exceed {limit_bytes} bytes."))),
        }
    }

    pub(super) fn mark(&self) -> QueueMark {
        let Captured { bytes, changes, .. } = self.captured;
        QueueMark { bytes, changes: changes as u32, descriptions: self.indexes.len() as u32 }
    }

    /// Removes the changes after a mark.
    pub(super) fn rollback_to(&mut self, mark: QueueMark) {
        let Captured { changes, bytes, frames, descriptions, .. } = &mut self.captured;
        let Some(undone) = bytes.checked_sub(mark.bytes) else { return };
        *bytes = mark.bytes;
        *changes = mark.changes.into();
        let mut on_disk = (undone as usize).saturating_sub(frames.len());
        frames.truncate(frames.len().saturating_sub(undone as usize));
        while let Some((_, length)) = self.blocks.pop_if(|(_, length)| *length <= on_disk) {
            on_disk -= length;
        }
        match self.blocks.last_mut() {
            Some((_, length)) => *length -= on_disk,
            None => self.file = None,
        }
        for description in descriptions.drain(descriptions.len().min(mark.descriptions as usize)..) {
            self.indexes.remove(&description.hash);
            self.description_bytes -= description.bytes.len();
        }
    }

    /// Whether the changes are too large to be written inside the sequencer.
    pub(super) fn needs_body(&self, cache_pages: u32) -> bool {
        let limit_bytes = INLINE_BYTES.min(cache_pages as usize * PAGE_SIZE_BYTES / INLINE_SHARE);
        !self.blocks.is_empty()
            || self.captured.frames.len() > limit_bytes
            || self.description_bytes > 2 * limit_bytes
            || self.indexes.len() > INLINE_DESCRIPTIONS
    }

    /// Moves the frames and descriptions to the pages of a new tree.
    pub(super) fn load_body(&mut self, tree: TreeId, sink: &mut PageSink) -> Result<BulkTree> {
        let mut builder = BulkBuilder::new(tree, 100);
        let mut push = |tag: u8, number: usize, value: &[u8]| -> Result<()> {
            let pushed = builder.push(&mut *sink, &key(tag, number as u64), value)?;
            assert!(matches!(pushed, Pushed::Added), "row {number} of kind {tag} is out of order");
            Ok(())
        };
        for (index, description) in std::mem::take(&mut self.captured.descriptions).iter().enumerate() {
            push(DESCRIPTION, index, &description.bytes)?;
        }
        let mut numbers = 0..;
        let mut push_chunks = |frames: &[u8]| {
            frames.chunks(CHUNK_BYTES).zip(&mut numbers).try_for_each(|(chunk, number)| push(CHUNK, number, chunk))
        };
        if let Some(file) = &self.file {
            let mut block = Vec::new();
            for (place, length) in &self.blocks {
                file.read(*place, &mut block).map_err(spill_failed)?;
                push_chunks(&block[..*length])?;
            }
        }
        push_chunks(&std::mem::take(&mut self.captured.frames))?;
        self.captured.body = Some(tree);
        self.captured.bytes += self.description_bytes as u64;
        let loaded = builder.finish(&mut *sink)?;
        sink.flush().map(|()| loaded)
    }
}
