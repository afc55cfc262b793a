//! The sequencer's part of the [change feed](crate::feed): appending a commit within its own batch, and beginning and dropping
//! segments.

use alluvium_base::error::Result;
use alluvium_base::store::{FeedCommit, FeedDescription};
use alluvium_storage::btree::{self, PageWriter};
use alluvium_storage::page::meta;
use alluvium_storage::page::pending_frees::PendingFree;
use alluvium_storage::record::RedoOp;
use alluvium_storage::{Lsn, TreeId};
use hashbrown::HashMap;
use smallvec::SmallVec;

use super::commit::refused;
use super::trees::pairs;
use super::writer::{BatchWriter, NewestReader};
use super::{FROM_1970_TO_2000_US, Inner, Sequencer, SequencerError};
use crate::cache::reclamation;
use crate::feed::Captured;
use crate::feed::format::{BODY, CHUNK_BYTES, DESCRIPTION, FLOOR, Header, SEGMENT, commit_key, encode_numbers, key};
use crate::feed::segments::{self, Segment};

/// The size at which a segment of the change feed stops accepting commits. It includes the segment's descriptions and
/// separately stored commit bodies.
const SEGMENT_BYTES: u64 = if cfg!(test) { 1 << 20 } else { 64 << 20 };
/// The minimum size charged for a commit's separate tree. With `LEAST_DESCRIPTION_BYTES`, it bounds the number of such
/// trees and of descriptions in a segment.
const LEAST_BODY_BYTES: u64 = 64 << 10;
const LEAST_DESCRIPTION_BYTES: u64 = 1 << 10;
/// An open segment below this size is not dropped: the next commit would begin another.
const KEPT_BYTES: u64 = SEGMENT_BYTES / 64;
/// The longest [`FeedCommit::gap_bytes`]. The padding of a batch is built in memory, inside the sequencer.
const MAX_GAP_BYTES: usize = 16 << 20;
/// The length of the message that names an origin, without the name.
const ORIGIN_MESSAGE_BYTES: usize = 10;

/// The end of the feed. It is locked only by the holder of the sequencer.
#[derive(Default)]
pub(super) struct FeedTail {
    open: Option<OpenSegment>,
    /// The end of the last commit that this primary has appended.
    end_lsn: Lsn,
    /// The header and frames of the commit that is being appended.
    buffer: Vec<u8>,
}

struct OpenSegment {
    tree: TreeId,
    /// The offset of the next commit.
    offset: u64,
    bytes: u64,
    /// The numbers of the segment's descriptions, by hash.
    descriptions: HashMap<u128, u32>,
}

impl Sequencer {
    /// Ensures that the change feed has a segment that can accept a commit. A new segment is created in a separate log
    /// batch, because the commit may also write to the tree that lists the segments.
    pub(super) fn open_segment(&self, inner: &mut Inner) -> Result<(), SequencerError> {
        let mut tail = self.feed.lock();
        if tail.open.as_ref().is_some_and(|open| open.bytes < SEGMENT_BYTES) {
            return Ok(());
        }
        let start = self.positions.applied();
        self.batch(inner, None, &mut [], |writer| {
            let guard = reclamation::pin();
            let offset = segments::end_offset(&NewestReader::new(&self.cache, &guard)).map_err(refused)?;
            let tree = TreeId(writer.latest(meta::META_PAGE)?.next_page());
            let rows = [(key(SEGMENT, start.0).to_vec(), Some(encode_numbers(&[tree.0.0, offset])))];
            let prepared = self.prepare_upkeep(writer, &rows)?;
            meta::allocate_run(writer, 1)?;
            writer.apply(tree.0, &RedoOp::Format { level: 0, flags: 0, tree, prefix: &[] })?;
            tail.open = Some(OpenSegment { tree, offset, bytes: 0, descriptions: HashMap::new() });
            btree::apply_sorted(writer, &prepared, pairs(&rows))
        })?;
        Ok(())
    }

    /// Treats the open segment as full. It stays open, because a commit may have chosen it already.
    pub(crate) fn end_segment(&self) {
        if let Some(open) = &mut self.feed.lock().open {
            open.bytes = open.bytes.max(SEGMENT_BYTES);
        }
    }

    /// Runs `change`, and appends a commit's changes in the same batch. They are prepared first, so an error before the first record
    /// still leaves no trace.
    pub(super) fn with_changes(
        &self,
        writer: &mut BatchWriter<'_>,
        captured: &Captured,
        commit_time_us: u64,
        change: impl FnOnce(&mut BatchWriter<'_>) -> Result<(), SequencerError>,
    ) -> Result<(), SequencerError> {
        let mut tail = self.feed.lock();
        let FeedTail { open, end_lsn, buffer } = &mut *tail;
        let open = open.as_mut().expect("a segment is opened before the batch");
        let (header, new) = open.header(captured, self.positions.applied(), commit_time_us);
        buffer.clear();
        header.encode(buffer);
        buffer.extend_from_slice(&captured.frames);

        let described = new.iter().map(|(number, new)| (key(DESCRIPTION, u64::from(*number)), &new.bytes[..]));
        let listed: Vec<_> = described.chain(captured.body.map(|tree| (key(BODY, tree.0.0), &b""[..]))).collect();
        let keys = (0..=u8::MAX).map(|chunk| commit_key(header.commit.start_lsn, chunk));
        let chunks: SmallVec<_, 2> = keys.zip(buffer.chunks(CHUNK_BYTES)).collect();
        let rows = listed.iter().map(|(key, value)| (&key[..], Some(*value)));
        let rows = rows.chain(chunks.iter().map(|(key, value)| (&key[..], Some(*value))));
        let prepared = btree::prepare(writer, open.tree, rows.clone()).map_err(refused)?;
        writer.feed_pages = prepared.new_pages_bound() + prepared.changed_pages_bound();
        change(writer)?;
        writer.segment = Some(open.tree);
        btree::apply_sorted(writer, &prepared, rows)?;
        *end_lsn = header.commit.end_lsn();
        // A message outside a transaction has the position of the end, so the next commit must keep that distance too.
        let trailing_bytes = if header.commit.is_transactional { 0 } else { header.commit.gap_bytes as usize };
        writer.pad(end_lsn.since(header.commit.start_lsn) as usize + trailing_bytes);

        for (number, description) in &new {
            open.descriptions.insert(description.hash, *number);
            open.bytes += LEAST_DESCRIPTION_BYTES.saturating_sub(description.bytes.len() as u64);
        }
        open.bytes += (header.end_offset() - open.offset).max(captured.body.map_or(0, |_| LEAST_BODY_BYTES));
        open.offset = header.end_offset();
        if let Some(position) = &captured.standalone {
            position.get_or_init(|| *end_lsn);
        }
        Ok(())
    }

    /// Drops the first segment with its `trees`, and sets the floor. `read_at` is the LSN at which these were read, if it was the last
    /// segment then. Returns the end of the batch, or `None` if the segment must stay or is gone.
    pub(crate) fn drop_segment(
        &self,
        segment: Segment,
        trees: &[TreeId],
        floor: Lsn,
        read_at: Option<Lsn>,
    ) -> Result<Option<Lsn>> {
        let dropped = trees.iter().map(|tree| PendingFree::Dropped { tree: *tree });
        let mut rows: Vec<_> = dropped.map(|row| (row.key().to_vec(), Some(row.value()))).collect();
        rows.sort_unstable();
        rows.push((key(SEGMENT, segment.start.0).to_vec(), None));
        rows.push((key(FLOOR, 0).to_vec(), Some(encode_numbers(&[floor.0]))));
        let (is_dropped, lsn) = self.upkeep_batch(|writer| {
            let mut tail = self.feed.lock();
            let guard = reclamation::pin();
            if read_at.is_some_and(|at| tail.end_lsn > at)
                || tail.open.as_ref().is_some_and(|open| open.tree == segment.tree && open.bytes < KEPT_BYTES)
                || Segment::around(&NewestReader::new(&self.cache, &guard), Lsn::ZERO)? != Some(segment)
            {
                return Ok(false);
            }
            let prepared = self.prepare_upkeep(writer, &rows)?;
            tail.open.take_if(|open| open.tree == segment.tree);
            btree::apply_sorted(writer, &prepared, pairs(&rows)).map(|()| true)
        })?;
        Ok(is_dropped.then_some(lsn))
    }
}

impl OpenSegment {
    /// The header of the next commit, and the descriptions that the segment lacks with their numbers.
    fn header<'c>(
        &self,
        captured: &'c Captured,
        start_lsn: Lsn,
        commit_time_us: u64,
    ) -> (Header, Vec<(u32, &'c FeedDescription)>) {
        let mut descriptions = SmallVec::new();
        let mut new = Vec::new();
        let mut bytes = captured.bytes;
        for description in &captured.descriptions {
            descriptions.push(self.descriptions.get(&description.hash).copied().unwrap_or_else(|| {
                let number = (self.descriptions.len() + new.len()) as u32;
                new.push((number, description));
                bytes += description.bytes.len() as u64;
                number
            }));
        }
        let origin_bytes = captured.origin.as_ref().map_or(0, |origin| ORIGIN_MESSAGE_BYTES + origin.name.len());
        let commit = FeedCommit {
            start_lsn,
            changes: captured.changes,
            gap_bytes: captured.message_bytes.max(origin_bytes).min(MAX_GAP_BYTES) as u32,
            database: captured.database,
            xid: captured.xid,
            time_us: commit_time_us.cast_signed() - FROM_1970_TO_2000_US,
            origin: captured.origin.clone(),
            is_transactional: captured.standalone.is_none(),
        };
        (Header { commit, offset: self.offset, bytes, body: captured.body, descriptions }, new)
    }
}
