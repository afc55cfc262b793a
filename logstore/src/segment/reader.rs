//! Reading segments from front to back: records, live entries, and one branch's accepted appends.

use std::sync::Arc;

use alluvium_logstore_api::client::LogChunk;
use alluvium_storage::encryption::DataKeys;
use alluvium_storage::{BranchId, Epoch, Lsn};
use bytes::Bytes;
use raft::eraftpb::{Entry, EntryType};

use super::format::{self, Damage, RECORD_HEADER_BYTES, RecordKind, decode_header, record_bytes, split_entry};
use super::{ReadStop, Record, Segment, SegmentSet, StoreError};
use crate::disk::DiskFile;
use crate::state_machine::check_append;
use crate::state_machine::command::Command;

const BLOCK_BYTES: usize = 256 << 10;
/// The largest block whose memory is reused for the next one.
const MAX_REUSED_BYTES: usize = 4 << 20;
const PROBE_BYTES: usize = 16 << 10;
static ZEROS: [u8; PROBE_BYTES] = [0; PROBE_BYTES];

/// Records of one segment in order, read block by block.
pub(super) struct RecordReader {
    file: Arc<dyn DiskFile>,
    keys: Option<DataKeys>,
    sequence: u64,
    length_bytes: u64,
    offset: u64,
    /// Bytes of the file from `block_offset` on.
    block: Bytes,
    block_offset: u64,
}

impl RecordReader {
    pub(super) fn new(
        file: Arc<dyn DiskFile>,
        keys: Option<DataKeys>,
        sequence: u64,
        length_bytes: u64,
        offset: u64,
    ) -> Self {
        RecordReader { file, keys, sequence, length_bytes, offset, block: Bytes::new(), block_offset: offset }
    }

    /// Offset of the next record.
    pub(super) fn offset(&self) -> u64 {
        self.offset
    }

    /// `length` bytes at the current offset plus `skip`.
    fn bytes(&mut self, skip: usize, length: usize) -> std::io::Result<Bytes> {
        let start = self.offset + skip as u64;
        let end = start + length as u64;
        if start < self.block_offset || end > self.block_offset + self.block.len() as u64 {
            let wanted = (length.max(BLOCK_BYTES) as u64).min(self.length_bytes - start) as usize;
            // The last block is reused unless its records are still in use. A new one is not allocated as zeroed memory, for which
            // jemalloc would give its pages back to the kernel and fault them in again.
            let last = std::mem::take(&mut self.block).try_into_mut().ok();
            let mut block =
                last.filter(|last| (wanted..=MAX_REUSED_BYTES).contains(&last.capacity())).unwrap_or_default();
            block.resize(wanted, 0);
            self.file.read_at(start, &mut block)?;
            self.block = block.freeze();
            self.block_offset = start;
        }
        let from = (start - self.block_offset) as usize;
        Ok(self.block.slice(from..from + length))
    }

    /// The record at the current offset; moves past it.
    pub(super) fn next(&mut self) -> Result<Record, ReadStop> {
        let stored = self.next_stored()?;
        self.decrypt(stored)
    }

    fn decrypt(&self, Record { offset, header, payload }: Record) -> Result<Record, ReadStop> {
        match header.decrypt(self.sequence, self.keys.as_ref(), payload) {
            Ok(payload) => Ok(Record { offset, header, payload }),
            Err(mismatch) => Err(ReadStop::Damaged { offset, damage: mismatch.into() }),
        }
    }

    /// Reads the record at the current offset without decrypting it, and moves past it.
    fn next_stored(&mut self) -> Result<Record, ReadStop> {
        let offset = self.offset;
        let damaged = |damage| ReadStop::Damaged { offset, damage };
        let available = self.length_bytes.saturating_sub(offset);
        if available < RECORD_HEADER_BYTES as u64 {
            return Err(damaged(Damage::Empty));
        }
        let header = self.bytes(0, RECORD_HEADER_BYTES).map_err(ReadStop::Io)?;
        let header: &[u8; RECORD_HEADER_BYTES] = header.as_ref().try_into().expect("exactly a header was read");
        let header = decode_header(self.sequence, header, available).map_err(damaged)?;
        let payload = self.bytes(RECORD_HEADER_BYTES, header.length_bytes).map_err(ReadStop::Io)?;
        header.check_payload(&payload).map_err(damaged)?;
        self.offset += record_bytes(header.length_bytes) as u64;
        Ok(Record { offset, header, payload })
    }

    /// The next record that is valid, wherever it begins at or after the current offset; moves past it. `None` at the end.
    /// Its payload is not decrypted.
    pub(super) fn resynchronize(&mut self) -> std::io::Result<Option<Record>> {
        const STEP: usize = format::RECORD_ALIGNMENT_BYTES;
        while self.offset + (RECORD_HEADER_BYTES as u64) <= self.length_bytes {
            let length = (self.length_bytes - self.offset).min(PROBE_BYTES as u64) as usize;
            let probe = self.bytes(0, length)?;
            // Unless the file is recycled, only zeros usually follow the end.
            let candidate = if probe[..] == ZEROS[..length] {
                None
            } else {
                probe.chunks(STEP).position(format::looks_like_record)
            };
            let Some(candidate) = candidate else {
                self.offset += (length as u64).next_multiple_of(STEP as u64);
                continue;
            };
            self.offset += (candidate * STEP) as u64;
            match self.next_stored() {
                Ok(record) => return Ok(Some(record)),
                Err(ReadStop::Io(error)) => return Err(error),
                Err(ReadStop::Damaged { .. }) => self.offset += STEP as u64,
            }
        }
        Ok(None)
    }
}

/// Turns an entry record into the Raft entry; `None` for other records.
pub(super) fn to_entry(record: &Record) -> Result<Option<Entry>, &'static str> {
    let entry_type = match record.header.kind {
        RecordKind::Entry => EntryType::EntryNormal,
        RecordKind::ConfChange => EntryType::EntryConfChange,
        RecordKind::ConfChangeV2 => EntryType::EntryConfChangeV2,
        _ => return Ok(None),
    };
    let (context, data) = split_entry(&record.payload).ok_or("entry context is longer than the entry")?;
    let index = record.header.index;
    let term = record.header.term;
    Ok(Some(Entry { entry_type, index, term, context, data, ..Entry::default() }))
}

/// Live entries from an index on, across segments.
struct EntryReader {
    set: Arc<SegmentSet>,
    segment: Arc<Segment>,
    reader: RecordReader,
    next_index: u64,
}

impl EntryReader {
    /// Reads from `next_index`, which lies at or after `offset` of `segment`.
    fn new(set: Arc<SegmentSet>, segment: Arc<Segment>, offset: u64, next_index: u64) -> Self {
        let reader = segment.reader_at(offset);
        EntryReader { set, segment, reader, next_index }
    }

    /// Returns the next live entry with its segment and offset. The caller knows that one has been written.
    fn next(&mut self) -> Result<(Entry, u64, u64), StoreError> {
        loop {
            let record =
                self.reader.next_stored().map_err(|stop| self.set.read_error(self.segment.sequence(), stop))?;
            if record.header.kind == RecordKind::Seal {
                let next = self.segment.sequence() + 1;
                self.segment = self.set.get(next).ok_or_else(|| {
                    self.set.corrupt(
                        self.segment.sequence(),
                        record.offset,
                        "the segment is complete, but the next segment is missing",
                    )
                })?;
                self.reader = self.segment.reader_at(0);
                continue;
            }
            // Copies of an index that a later leader replaced have another term.
            if record.header.index != self.next_index || self.set.term(record.header.index) != Some(record.header.term)
            {
                continue;
            }
            let sequence = self.segment.sequence();
            let record = self.reader.decrypt(record).map_err(|stop| self.set.read_error(sequence, stop))?;
            if let Some(entry) =
                to_entry(&record).map_err(|reason| self.set.corrupt(sequence, record.offset, reason))?
            {
                self.next_index += 1;
                return Ok((entry, sequence, record.offset));
            }
        }
    }
}

/// Live entries `low..high`, at least one, then as many as fit into `max_bytes`.
pub fn read_entries(set: &Arc<SegmentSet>, low: u64, high: u64, max_bytes: u64) -> Result<Vec<Entry>, StoreError> {
    let segment = set.segment_of_entry(low)?;
    let mut reader = EntryReader::new(set.clone(), segment, 0, low);
    let mut entries = Vec::new();
    let mut bytes = 0;
    while reader.next_index < high && (entries.is_empty() || bytes < max_bytes) {
        let (entry, ..) = reader.next()?;
        bytes += (entry.data.len() + entry.context.len()) as u64;
        entries.push(entry);
    }
    Ok(entries)
}

/// One branch's accepted appends, read from the files by applying the state machine's own rule.
pub struct BranchCursor {
    branch: BranchId,
    entries: EntryReader,
    epoch: Epoch,
    end_lsn: Lsn,
}

impl BranchCursor {
    /// Starts so that the first chunk given contains `from_lsn` or begins there.
    pub fn new(set: &Arc<SegmentSet>, branch: BranchId, from_lsn: Lsn) -> Result<Self, StoreError> {
        let start = set.find(branch, from_lsn)?;
        let entries = EntryReader::new(set.clone(), start.segment, start.offset, start.index);
        let mut cursor = BranchCursor { branch, entries, epoch: start.epoch, end_lsn: start.end_lsn };
        // Positioned at or before the group that holds `from_lsn`; groups before it are skipped.
        cursor.skip_until(from_lsn)?;
        Ok(cursor)
    }

    fn skip_until(&mut self, from_lsn: Lsn) -> Result<(), StoreError> {
        while self.end_lsn < from_lsn {
            let before = (self.end_lsn, self.epoch);
            let segment = self.entries.segment.clone();
            let offset = self.entries.reader.offset();
            let index = self.entries.next_index;
            let chunk = self.next_chunk()?;
            if chunk.start_lsn.advance(chunk.bytes.len() as u64) > from_lsn {
                // The group that holds `from_lsn`: give it out by reading it once more.
                self.entries = EntryReader::new(self.entries.set.clone(), segment, offset, index);
                (self.end_lsn, self.epoch) = before;
                break;
            }
        }
        Ok(())
    }

    /// End of the last chunk given.
    pub fn position(&self) -> Lsn {
        self.end_lsn
    }

    /// The next chunk. The caller knows from the published durable LSN that there is one.
    pub fn next_chunk(&mut self) -> Result<LogChunk, StoreError> {
        loop {
            let (entry, sequence, offset) = self.entries.next()?;
            if entry.get_entry_type() != EntryType::EntryNormal {
                continue;
            }
            let command = Command::decode(entry.context, entry.data)
                .map_err(|error| self.entries.set.corrupt(sequence, offset, error))?;
            match command {
                Some(Command::AcquireEpoch { branch }) if branch == self.branch => {
                    self.epoch = Epoch(self.epoch.0 + 1);
                }
                Some(Command::Append { branch, epoch, start_lsn, bytes })
                    if branch == self.branch
                        && check_append(branch, epoch, start_lsn, self.epoch, self.end_lsn).is_ok() =>
                {
                    self.end_lsn = self.end_lsn.advance(bytes.len() as u64);
                    return Ok(LogChunk { start_lsn, epoch, bytes });
                }
                _ => {}
            }
        }
    }
}
