//! The one writer of the segment files.
//!
//! Invariants: `synced_bytes <= written_bytes` of the active segment; `synced_bytes` is zero until all of the segment before
//! is durable; the segment before that one is durable, and the name of the active one as well. So a change of segments
//! syncs nothing, except where a whole segment was filled before the last change was durable.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::Arc;

use alluvium_storage::encryption::{SEAL_BYTES, Series};
use alluvium_storage::{BranchId, Epoch, Lsn};
use raft::eraftpb::{Entry, EntryType, HardState};

use super::checkpoint::Checkpoint;
use super::format::{RECORD_HEADER_BYTES, RecordKind, RecordPosition, put_encrypted_record, put_record, record_bytes};
use super::set::{Head, Mark, Segment, SegmentSet};
use super::spare::Spare;
use super::{StoreError, end_marks, file_name};
use crate::disk::{Disk, DiskFile};
use crate::state_machine::StateMachine;

/// The space reserved after a segment's entries for its seal record.
const RESERVED_BYTES: u64 = 4 * RECORD_HEADER_BYTES as u64;
/// The approximate distance between the appends of a branch whose file positions are remembered.
const MARK_EVERY_BYTES: u64 = 256 << 10;
/// Header flag: nothing before this segment belongs to the log.
pub(super) const FLAG_RESTARTED: u8 = 1;

/// Where an entry that is not yet applied was written.
#[derive(Clone, Copy, Debug)]
pub struct Location {
    /// Raft index.
    pub index: u64,
    /// The sequence number of the segment.
    pub sequence: u64,
    /// Offset of the record.
    pub offset: u64,
}

/// A complete segment whose end is not known to be durable.
pub(super) struct Before {
    segment: Arc<Segment>,
    unsynced_bytes: u64,
}

/// The size settings of the segment files, and the node that owns them.
#[derive(Clone, Copy, Debug)]
pub struct SegmentConfig {
    /// The size of new segment files, unless a write needs more. Existing files keep their size.
    pub segment_bytes: u64,
    /// A checkpoint is written this often, which bounds what is read again at a start.
    pub checkpoint_every_bytes: u64,
    /// The node's Raft id, used when a new log is created. An existing log has its id in every segment header, and only
    /// the node number must match.
    pub raft_id: u64,
}

/// The single writer of the segment files.
pub struct SegmentLog {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) set: Arc<SegmentSet>,
    pub(super) spare: Arc<Spare>,
    pub(super) config: SegmentConfig,
    pub(super) active: Arc<Segment>,
    /// Bytes of the active segment that were written (without what is still in `buffer`).
    pub(super) written_bytes: u64,
    pub(super) synced_bytes: u64,
    /// The segment before, until its end is known to be durable.
    pub(super) before: Option<Before>,
    pub(super) buffer: Vec<u8>,
    /// Encrypts the records of a log that has keys.
    pub(super) series: Option<Series>,
    pub(super) hard_state: HardState,
    pub(super) last_index: u64,
    pub(super) since_checkpoint_bytes: u64,
    pub(super) head_bytes: u64,
    pub(super) locations: VecDeque<Location>,
    pub(super) marks: BTreeMap<BranchId, (u64, Lsn)>,
    /// The durable length of the active segment, as recorded by the last durable-end marker.
    pub(super) marked_bytes: u64,
    /// The durable length of the active segment, according to the last end mark that is itself durable.
    pub(super) end_marked_bytes: u64,
    /// The number of durable-end markers written so far.
    pub(super) marks_written: u64,
}

/// A pending sync: the active segment up to its length at this point, and the previous segment.
pub struct Unsynced {
    before: Option<Arc<dyn DiskFile>>,
    file: Arc<dyn DiskFile>,
    sequence: u64,
    written_bytes: u64,
    marked_bytes: u64,
}

impl Unsynced {
    /// Makes the pending writes durable. May be called on any thread. A failure must stop the node, as
    /// [`DiskFile::sync`] explains.
    pub fn sync(&self) -> std::io::Result<()> {
        if let Some(before) = &self.before {
            before.sync()?;
        }
        self.file.sync()
    }
}

impl SegmentLog {
    /// The files, for readers.
    pub fn set(&self) -> &Arc<SegmentSet> {
        &self.set
    }

    fn remaining_bytes(&self) -> u64 {
        let used = self.written_bytes + self.buffer.len() as u64 + RESERVED_BYTES;
        end_marks::room(self.active.length_bytes()).saturating_sub(used)
    }

    /// Returns the space that a segment needs in addition to its entries. A new segment's checkpoint may be larger than
    /// that of the active segment.
    fn beside_entries_bytes(&self) -> u64 {
        RESERVED_BYTES + 2 * self.head_bytes + 4096
    }

    /// Ensures that entries of `bytes` in total, including framing, can be written. It uses an oversized segment if
    /// necessary, because the leader's segments may be larger. After [`StoreError::NoSpace`] nothing has changed, and
    /// the call may be retried.
    pub fn ensure_room(&self, bytes: u64) -> Result<(), StoreError> {
        if bytes <= self.remaining_bytes() {
            return Ok(());
        }
        self.ensure_next_segment(bytes)
    }

    /// Whether the disk is full; the files that exist may still have room. Asks again for a next segment that found no space.
    pub fn probe_disk(&self) -> bool {
        let is_full = self.spare.disk_is_full();
        self.spare.request(self.active.sequence() + 1);
        is_full
    }

    /// Makes sure that the next segment's file exists, with room for `bytes`.
    pub fn ensure_next_segment(&self, bytes: u64) -> Result<(), StoreError> {
        self.spare.ensure(self.active.sequence() + 1, bytes + self.beside_entries_bytes()).map(drop)
    }

    /// Entries of this many bytes fit into an empty segment of the usual size, framing included.
    pub fn segment_capacity_bytes(&self) -> u64 {
        end_marks::room(self.config.segment_bytes).saturating_sub(self.beside_entries_bytes())
    }

    /// The size of an entry in a segment.
    pub fn entry_bytes(&self, context_bytes: usize, data_bytes: usize) -> u64 {
        self.data_record_bytes(2 + context_bytes + data_bytes)
    }

    /// The size of an entry's or a checkpoint's record.
    fn data_record_bytes(&self, payload_bytes: usize) -> u64 {
        record_bytes(payload_bytes + self.active.keys().map_or(0, |_| SEAL_BYTES)) as u64
    }

    /// The hard state that was written last.
    pub fn hard_state(&self) -> &HardState {
        &self.hard_state
    }

    /// Takes a hard state and entries, to be written in one piece by [`SegmentLog::flush`] or [`SegmentLog::sync`], which has to
    /// follow. `checkpoint` gives the state machine as of its applied index. Any error but a full disk (which `ensure_room`
    /// rules out) ends the node.
    pub fn append(
        &mut self,
        hard_state: Option<&HardState>,
        entries: &[Entry],
        checkpoint: &dyn Fn() -> Checkpoint,
    ) -> Result<(), StoreError> {
        if let Some(hard_state) = hard_state {
            // The term, the vote or the commit index has changed. A second vote in one term could elect two leaders.
            let before = &self.hard_state;
            assert!(before.term <= hard_state.term, "the term falls: {before:?} becomes {hard_state:?}");
            let has_voted = before.term == hard_state.term && before.vote != raft::INVALID_ID;
            assert!(!has_voted || before.vote == hard_state.vote, "a second vote: {before:?} becomes {hard_state:?}");
            self.hard_state = hard_state.clone();
            self.make_room(record_bytes(8) as u64, checkpoint)?;
            self.put_hard_state();
        }
        for entry in entries {
            let bytes = self.entry_bytes(entry.context.len(), entry.data.len());
            self.make_room(bytes, checkpoint)?;
            self.put_entry(entry);
            self.since_checkpoint_bytes += bytes;
        }
        if self.since_checkpoint_bytes >= self.config.checkpoint_every_bytes {
            let state = checkpoint();
            let payload = state.encode();
            // A checkpoint that does not fit is left out, because the next segment begins with one.
            if self.data_record_bytes(payload.len()) <= self.remaining_bytes() {
                self.put(RecordKind::Checkpoint, RecordPosition { index: state.index, term: state.term }, &[&payload]);
                self.since_checkpoint_bytes = 0;
            }
        }
        Ok(())
    }

    /// Writes that are not known to be durable.
    pub fn unsynced(&self) -> Unsynced {
        assert!(self.buffer.is_empty(), "{} bytes were not written", self.buffer.len());
        let sequence = self.active.sequence();
        let written_bytes = self.written_bytes;
        let before = self.before.as_ref().map(|before| before.segment.file().clone());
        let file = self.active.file().clone();
        let marked_bytes = self.marked_bytes;
        Unsynced { before, file, sequence, written_bytes, marked_bytes }
    }

    /// Records the outcome of a sync. After an error the node must stop.
    pub fn synced(&mut self, unsynced: &Unsynced, outcome: std::io::Result<()>) -> Result<(), StoreError> {
        outcome.map_err(StoreError::io(&*self.disk, "syncing a segment"))?;
        // What was asked for before the active segment began says nothing of the end of the one before.
        if unsynced.sequence == self.active.sequence() {
            assert!(
                unsynced.written_bytes <= self.written_bytes,
                "{} bytes are synced, but only {} are written",
                unsynced.written_bytes,
                self.written_bytes
            );
            self.synced_bytes = self.synced_bytes.max(unsynced.written_bytes);
            self.end_marked_bytes = self.end_marked_bytes.max(unsynced.marked_bytes);
            self.before = None;
        }
        Ok(())
    }

    /// Bytes that were written and are not known to be durable.
    pub fn unsynced_bytes(&self) -> u64 {
        let before_bytes = self.before.as_ref().map_or(0, |before| before.unsynced_bytes);
        before_bytes + self.written_bytes - self.synced_bytes
    }

    /// Returns whether the head of a new segment is not yet durable. Until it is, recovery needs the preceding
    /// segments.
    pub fn is_changing(&self) -> bool {
        self.synced_bytes < self.head_bytes
    }

    /// Writes an end mark for the data that is now durable. Returns true if the mark has advanced. The mark is not
    /// synced (see `end_marks.rs`).
    pub fn mark(&mut self) -> Result<bool, StoreError> {
        if self.synced_bytes <= self.marked_bytes {
            return Ok(false);
        }
        self.put_mark(self.synced_bytes)?;
        Ok(true)
    }

    /// Returns whether the marker of the log's durable end has not itself been synced yet.
    pub fn has_unsynced_mark(&self) -> bool {
        self.end_marked_bytes < self.marked_bytes
    }

    fn put_mark(&mut self, durable_bytes: u64) -> Result<(), StoreError> {
        let mut record = Vec::with_capacity(RECORD_HEADER_BYTES);
        let position = RecordPosition { index: self.last_index, term: 0 };
        put_record(&mut record, self.active.sequence(), RecordKind::Mark, position, durable_bytes, &[]);
        let place = end_marks::place(self.active.length_bytes(), self.marks_written);
        self.active.file().write_at(place, &record).map_err(StoreError::io(&*self.disk, "writing a segment"))?;
        self.marks_written += 1;
        self.marked_bytes = durable_bytes;
        Ok(())
    }

    /// Handles the loss of entry `index`, which other nodes know this node has acknowledged. Returns the error that
    /// stops the node. The node also refuses to restart with these files, because until it heard from a leader it would
    /// vote as if it had never had the entry.
    pub fn condemn(&mut self, index: u64) -> StoreError {
        let end = self.written_bytes;
        let condemned = self.put_mark(end + 1).and_then(|()| self.sync());
        let reason = format!("acknowledged entry {index} is missing");
        condemned.err().unwrap_or_else(|| StoreError::corrupt(&*self.disk, self.active.sequence(), end, reason))
    }

    /// Marks the end and makes everything durable.
    pub fn close(&mut self) -> Result<(), StoreError> {
        if self.synced_bytes != self.written_bytes {
            self.sync()?;
        }
        self.mark()?;
        self.sync()
    }

    /// Forgets the log and begins again after `checkpoint`, which a leader sent.
    pub fn restart_at(&mut self, checkpoint: &Checkpoint, hard_state: HardState) -> Result<(), StoreError> {
        let old = self.set.all();
        self.hard_state = hard_state;
        self.put(RecordKind::Seal, RecordPosition { index: self.last_index, term: 0 }, &[]);
        self.flush()?;
        self.sync()?;
        self.last_index = checkpoint.index;
        self.locations.clear();
        self.set.update_terms(|terms| *terms = checkpoint.terms.clone());
        self.create_segment(checkpoint, FLAG_RESTARTED, 0)?;
        self.sync()?;
        for segment in old {
            self.remove_segment(segment.sequence())?;
        }
        Ok(())
    }

    /// Removes the segments before `sequence`, oldest first.
    pub fn trim_before(&mut self, sequence: u64) -> Result<u64, StoreError> {
        let active = self.active.sequence();
        assert!(sequence <= active, "trimming before segment {sequence} would remove the active segment {active}");
        let mut removed_bytes = 0;
        for segment in self.set.all() {
            if segment.sequence() < sequence {
                removed_bytes += segment.length_bytes();
                self.remove_segment(segment.sequence())?;
            }
        }
        Ok(removed_bytes)
    }

    fn remove_segment(&self, sequence: u64) -> Result<(), StoreError> {
        let segment = self.set.remove(sequence).expect("only the writer removes segments");
        let file = segment.file().clone();
        // A file system need not make removals durable in their order, and a gap between segments counts as damage.
        let removed = self.spare.recycle_or_remove(sequence, file).and_then(|()| self.disk.sync_directory());
        removed.map_err(StoreError::io(&*self.disk, "removing a segment"))
    }

    /// Records that the entries up to `index` are applied, and returns the file location of the last of them.
    pub fn take_location(&mut self, index: u64) -> Option<Location> {
        while self.locations.front().is_some_and(|location| location.index < index) {
            self.locations.pop_front();
        }
        let front = self.locations.front().copied().filter(|location| location.index == index);
        if front.is_some() {
            self.locations.pop_front();
        }
        front
    }

    /// Records the file location of an accepted append, if the previously recorded location is far enough away.
    pub fn note_append(&mut self, location: Location, branch: BranchId, epoch: Epoch, start_lsn: Lsn) {
        let near = self.marks.get(&branch).is_some_and(|&(sequence, marked)| {
            sequence == location.sequence && start_lsn.since(marked) < MARK_EVERY_BYTES
        });
        if near {
            return;
        }
        if let Some(segment) = self.set.get(location.sequence) {
            let index = location.index;
            let offset = location.offset;
            segment.add_mark(Mark { branch, start_lsn, epoch, index, offset });
            self.marks.insert(branch, (location.sequence, start_lsn));
        }
    }

    /// Discards the state kept for a branch whose log stream was dropped.
    pub fn forget_branch(&mut self, branch: BranchId) {
        self.marks.remove(&branch);
    }

    fn put(&mut self, kind: RecordKind, position: RecordPosition, parts: &[&[u8]]) {
        let buffer = &mut self.buffer;
        let sequence = self.active.sequence();
        match self.series.as_mut().filter(|_| kind.has_data()) {
            Some(series) => put_encrypted_record(buffer, sequence, series, kind, position, self.synced_bytes, parts),
            None => put_record(buffer, sequence, kind, position, self.synced_bytes, parts),
        }
    }

    fn put_hard_state(&mut self) {
        let position = RecordPosition { index: self.hard_state.commit, term: self.hard_state.term };
        let vote = self.hard_state.vote.to_le_bytes();
        self.put(RecordKind::HardState, position, &[&vote]);
    }

    fn put_entry(&mut self, entry: &Entry) {
        assert!(entry.index <= self.last_index + 1, "entry {} leaves a gap after {}", entry.index, self.last_index);
        let kind = match entry.get_entry_type() {
            EntryType::EntryNormal => RecordKind::Entry,
            EntryType::EntryConfChange => RecordKind::ConfChange,
            EntryType::EntryConfChangeV2 => RecordKind::ConfChangeV2,
        };
        let offset = self.written_bytes + self.buffer.len() as u64;
        while self.locations.back().is_some_and(|last| last.index >= entry.index) {
            // A new leader replaces entries that its predecessor had not committed.
            self.locations.pop_back();
        }
        self.locations.push_back(Location { index: entry.index, sequence: self.active.sequence(), offset });
        let context_bytes = u16::try_from(entry.context.len()).expect("contexts are at most a few hundred bytes");
        let parts: [&[u8]; 3] = [&context_bytes.to_le_bytes(), &entry.context, &entry.data];
        self.put(kind, RecordPosition { index: entry.index, term: entry.term }, &parts);
        self.last_index = entry.index;
        self.set.update_terms(|terms| terms.push(entry.index, entry.term));
    }

    fn make_room(&mut self, bytes: u64, checkpoint: &dyn Fn() -> Checkpoint) -> Result<(), StoreError> {
        if bytes <= self.remaining_bytes() {
            return Ok(());
        }
        self.rotate(&checkpoint(), bytes)?;
        assert!(bytes <= self.remaining_bytes(), "a record of {bytes} bytes does not fit into an empty segment");
        Ok(())
    }

    /// Goes on in a new segment, which has room for `bytes`.
    fn rotate(&mut self, checkpoint: &Checkpoint, bytes: u64) -> Result<(), StoreError> {
        if self.before.is_some() {
            // The disk is slower than what is written: it has to catch up, or recovery would have to look further back.
            self.sync()?;
        }
        self.put(RecordKind::Seal, RecordPosition { index: self.last_index, term: 0 }, &[]);
        self.flush()?;
        let before = Before { segment: self.active.clone(), unsynced_bytes: self.written_bytes - self.synced_bytes };
        self.create_segment(checkpoint, 0, bytes)?;
        self.before = Some(before);
        Ok(())
    }

    /// Begins the segment after the active one, which must be complete, with room for entries of `bytes`.
    pub(super) fn create_segment(&mut self, checkpoint: &Checkpoint, flags: u8, bytes: u64) -> Result<(), StoreError> {
        let sequence = self.active.sequence() + 1;
        let first_index = self.last_index + 1;
        let payload = checkpoint.encode();
        // The head's other two records are small.
        let needed_bytes =
            bytes + RESERVED_BYTES + self.data_record_bytes(payload.len()) + 4 * RECORD_HEADER_BYTES as u64;
        self.active = new_segment(&self.disk, &self.spare, needed_bytes, sequence, first_index, checkpoint)?;
        self.start_segment(checkpoint, &payload, flags)
    }

    /// Writes the head of the segment that `active` has become.
    pub(super) fn start_segment(
        &mut self,
        checkpoint: &Checkpoint,
        encoded: &[u8],
        flags: u8,
    ) -> Result<(), StoreError> {
        self.buffer.clear();
        self.written_bytes = 0;
        self.synced_bytes = 0;
        self.marked_bytes = 0;
        self.end_marked_bytes = 0;
        let mut payload = vec![flags];
        payload.extend_from_slice(&self.config.raft_id.to_le_bytes());
        self.put(RecordKind::Header, RecordPosition { index: self.last_index + 1, term: 0 }, &[&payload]);
        self.put(RecordKind::Checkpoint, RecordPosition { index: checkpoint.index, term: checkpoint.term }, &[encoded]);
        self.put_hard_state();
        self.head_bytes = self.buffer.len() as u64;
        self.since_checkpoint_bytes = 0;
        self.flush()?;
        self.set.insert(self.active.clone());
        self.spare.request(self.active.sequence() + 1);
        Ok(())
    }

    /// Writes what was appended; [`Unsynced::sync`] makes it durable, on any thread.
    pub fn flush(&mut self) -> Result<(), StoreError> {
        self.write(|file, offset, bytes| file.write_at(offset, bytes))
    }

    /// Writes what was appended, and makes everything durable.
    pub fn sync(&mut self) -> Result<(), StoreError> {
        if self.before.is_none() && !self.buffer.is_empty() {
            // This is the usual commit: only the active segment has changed, so one call writes and syncs it.
            self.write(|file, offset, bytes| file.write_through(offset, bytes))?;
            let unsynced = self.unsynced();
            return self.synced(&unsynced, Ok(()));
        }
        self.flush()?;
        let unsynced = self.unsynced();
        self.synced(&unsynced, unsynced.sync())
    }

    fn write(&mut self, write: impl FnOnce(&dyn DiskFile, u64, &[u8]) -> io::Result<()>) -> Result<(), StoreError> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        let end_bytes = self.written_bytes + self.buffer.len() as u64;
        assert!(end_bytes <= self.active.length_bytes(), "a segment is written up to {end_bytes} bytes, past its end");
        write(&**self.active.file(), self.written_bytes, &self.buffer)
            .map_err(StoreError::io(&*self.disk, "writing a segment"))?;
        self.written_bytes = end_bytes;
        self.buffer.clear();
        // One huge group must not pin its memory for ever. The writes of a load fit into what is kept.
        self.buffer.shrink_to(8 << 20);
        Ok(())
    }
}

pub(super) fn new_segment(
    disk: &Arc<dyn Disk>,
    spare: &Spare,
    needed_bytes: u64,
    sequence: u64,
    first_index: u64,
    checkpoint: &Checkpoint,
) -> Result<Arc<Segment>, StoreError> {
    let length_bytes = spare.take(sequence, needed_bytes)?;
    let file = disk.open(&file_name(sequence)).map_err(StoreError::io(&**disk, "opening a segment"))?;
    let machine = StateMachine::decode(checkpoint.machine.clone())
        .map_err(|error| StoreError::corrupt(&**disk, sequence, 0, error))?;
    let head = Head::new(first_index, checkpoint.index, &machine);
    Ok(Segment::new(&**disk, sequence, length_bytes, file, Some(head)))
}
