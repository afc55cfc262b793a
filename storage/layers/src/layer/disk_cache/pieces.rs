//! [`Pieces`]: copies of objects in the slots of one file, and a table from which the next process learns what the slots hold.
//!
//! ```text
//!  pieces.data    slot*    the frames of one piece
//!  pieces.table   entry*   object u64 · piece u32 · crc32 over the slot's number, the frames in a slot and the 12 bytes before
//! ```
//!
//! An entry is cleared before its slot is overwritten, and is written after it. The table is therefore right after the crash of a
//! process. After a loss of power it may name pieces that the file lacks. Their frames then fail verification, as damaged ones do.

use std::fs::File;
use std::io::{self, BufReader, ErrorKind, Read};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;

use parking_lot::Mutex;

use super::file::{FrameFile, Runs, open_or_create, push_run};
use super::frames::{FRAME_BYTES, ObjectId, STORED_FRAME_BYTES};
use super::slots::{Eviction, Piece, Reserved, Slots};

pub(super) const DATA_FILE: &str = "pieces.data";
pub(super) const TABLE_FILE: &str = "pieces.table";
const ENTRY_BYTES: usize = 16;
/// The frames in a slot of a small cache, 64 KiB. Every object takes at least one slot.
const SMALL_SLOT_FRAMES: u64 = 16;
/// The frames in a slot of a large cache, 1 MiB. Every slot takes memory, and time at the start.
const LARGE_SLOT_FRAMES: u64 = 256;
/// The largest cache with small slots.
const SMALL_CACHE_BYTES: u64 = 32 << 30;
/// The most slots whose space one system call frees. Reads that miss the kernel's cache wait for that call.
const PUNCHED_TOGETHER: usize = 16;

/// The cached pieces of objects. No lock is held during I/O.
#[derive(Debug)]
pub(super) struct Pieces {
    pub data: FrameFile,
    table: File,
    /// The number of frames in a slot, and so in a piece.
    pub slot_frames: u64,
    pub capacity: u32,
    pub slots: Mutex<Slots>,
}

/// Returns the table's entry for a piece in a slot. The entries of a cache with another size of slots fail their checksums.
pub(super) fn entry(slot: u32, slot_frames: u64, piece: Piece) -> [u8; ENTRY_BYTES] {
    let mut entry = [0; ENTRY_BYTES];
    entry[..8].copy_from_slice(&piece.object.to_le_bytes());
    entry[8..12].copy_from_slice(&piece.number.to_le_bytes());
    let mut covered = [0; 24];
    covered[..4].copy_from_slice(&slot.to_le_bytes());
    covered[4..12].copy_from_slice(&slot_frames.to_le_bytes());
    covered[12..].copy_from_slice(&entry[..12]);
    entry[12..].copy_from_slice(&crc32fast::hash(&covered).to_le_bytes());
    entry
}

/// Returns the piece that an entry names, or `None` if the entry is cleared or damaged.
fn piece_of(slot: u32, slot_frames: u64, stored: &[u8; ENTRY_BYTES]) -> Option<Piece> {
    let object = u64::from_le_bytes(*stored.first_chunk()?);
    let piece = Piece { object, number: u32::from_le_bytes(*stored[8..].first_chunk()?) };
    (*stored == entry(slot, slot_frames, piece)).then_some(piece)
}

/// Chooses the size of slots. Near [`SMALL_CACHE_BYTES`] the table keeps the size that it has, because a limit that follows the disk
/// varies from start to start, and another size empties the cache.
fn slot_frames(table: &File, limit_bytes: u64) -> io::Result<u64> {
    let mut first_entries = vec![0; 1 << 20];
    let length = table.read_at(&mut first_entries, 0)?;
    let entries = first_entries[..length].as_chunks().0;
    let is_in_use = |frames: &u64| (0..).zip(entries).any(|(slot, stored)| piece_of(slot, *frames, stored).is_some());
    let is_near = (SMALL_CACHE_BYTES / 2..SMALL_CACHE_BYTES * 2).contains(&limit_bytes);
    let kept = [SMALL_SLOT_FRAMES, LARGE_SLOT_FRAMES].into_iter().filter(|_| is_near).find(is_in_use);
    Ok(kept.unwrap_or(if limit_bytes <= SMALL_CACHE_BYTES { SMALL_SLOT_FRAMES } else { LARGE_SLOT_FRAMES }))
}

impl Pieces {
    /// Opens the files in a directory, and drops the pieces beyond `limit_bytes`. It reads the table, and none of the pieces.
    pub fn open(directory: &Path, limit_bytes: u64) -> io::Result<Pieces> {
        let table = open_or_create(&directory.join(TABLE_FILE))?;
        let slot_frames = slot_frames(&table, limit_bytes)?;
        let capacity = limit_bytes / (slot_frames * STORED_FRAME_BYTES as u64 + ENTRY_BYTES as u64);
        let capacity = u32::try_from(capacity).unwrap_or(u32::MAX);
        let data = FrameFile::open(&directory.join(DATA_FILE))?;
        let written_slots = data.limit_to(u64::from(capacity) * slot_frames)?.div_ceil(slot_frames);
        let listed_slots = table.metadata()?.len() / ENTRY_BYTES as u64;
        let mut slots = Slots::new(capacity);
        let mut entries = BufReader::with_capacity(1 << 20, &table);
        for slot in 0..written_slots.min(listed_slots) as u32 {
            let mut stored = [0; ENTRY_BYTES];
            entries.read_exact(&mut stored)?;
            // Two writers of one piece leave two entries if their process ends before the slower one has cleared its own.
            if piece_of(slot, slot_frames, &stored).is_some_and(|piece| !slots.load(slot, piece)) {
                table.write_all_at(&[0; ENTRY_BYTES], u64::from(slot) * ENTRY_BYTES as u64)?;
            }
        }
        data.limit_to(u64::from(slots.extent()) * slot_frames)?;
        table.set_len(u64::from(slots.extent()) * ENTRY_BYTES as u64)?;
        Ok(Pieces { data, table, slot_frames, capacity, slots: Mutex::new(slots) })
    }

    /// The bytes of an object in one piece.
    pub fn piece_bytes(&self) -> u64 {
        self.slot_frames * FRAME_BYTES as u64
    }

    /// Returns the numbers of the pieces that hold a range of an object.
    pub fn numbers(&self, range: &Range<u64>) -> Range<u32> {
        let number = |number: u64| u32::try_from(number).unwrap_or(u32::MAX);
        number(range.start / self.piece_bytes())..number(range.end.div_ceil(self.piece_bytes()))
    }

    /// Returns the positions of some frames of an object in the file, or `None` if one of their pieces is missing.
    pub fn locate(&self, object: ObjectId, frames: &Range<u64>, counts_use: bool) -> Option<Runs> {
        let mut runs = Runs::new();
        let mut slots = self.slots.lock();
        for number in frames.start / self.slot_frames..frames.end.div_ceil(self.slot_frames) {
            let slot = slots.find(Piece { object, number: number.try_into().ok()? }, counts_use)?;
            let first = number * self.slot_frames;
            let position = |frame: u64| u64::from(slot) * self.slot_frames + frame - first;
            push_run(&mut runs, position(frames.start.max(first))..position(frames.end.min(first + self.slot_frames)));
        }
        Some(runs)
    }

    /// Writes the frames of a piece. Returns false if there is no room, or if the disk fails.
    pub fn write(&self, piece: Piece, stored: &[u8], eviction: Eviction) -> bool {
        assert!(stored.len() as u64 <= self.slot_frames * STORED_FRAME_BYTES as u64, "{} bytes", stored.len());
        // The second attempt is for a full disk, on which the slot of a victim can still be overwritten.
        for _ in 0..2 {
            let Some(reserved) = self.slots.lock().reserve(eviction) else { return false };
            let written = self.write_slot(reserved, piece, stored);
            if written.is_ok() && self.slots.lock().fill(reserved.slot, piece) {
                return true;
            }
            self.release(vec![reserved.slot]);
            match written.map_err(|error| error.kind()) {
                // Another thread has written the same piece meanwhile.
                Ok(()) => return true,
                Err(ErrorKind::StorageFull | ErrorKind::QuotaExceeded) => self.slots.lock().is_disk_full = true,
                Err(_) => return false,
            }
        }
        false
    }

    fn write_slot(&self, reserved: Reserved, piece: Piece, stored: &[u8]) -> io::Result<()> {
        let entry_at = u64::from(reserved.slot) * ENTRY_BYTES as u64;
        if reserved.was_filled {
            self.table.write_all_at(&[0; ENTRY_BYTES], entry_at)?;
        }
        self.data.write(u64::from(reserved.slot) * self.slot_frames, stored)?;
        self.table.write_all_at(&entry(reserved.slot, self.slot_frames, piece), entry_at)
    }

    /// Removes the cached pieces among the `numbers` of an object, and gives their space back to the file system.
    pub fn remove(&self, object: ObjectId, numbers: Range<u32>) {
        let mut slots = self.slots.lock();
        let pieces: Vec<Piece> = slots.cached(object, numbers).collect();
        let taken = pieces.into_iter().filter_map(|piece| slots.take(piece)).collect();
        drop(slots);
        self.release(taken);
    }

    /// Evicts at most `count` pieces from a cache whose disk is full, and gives their space back to the file system.
    pub fn shrink(&self, count: usize) {
        let mut slots = self.slots.lock();
        let victims = (0..count).map_while(|_| slots.reserve(Eviction::OfAny)).map(|victim| victim.slot).collect();
        drop(slots);
        self.release(victims);
    }

    /// Empties reserved slots on disk, and frees them only then, so that no new piece is destroyed.
    fn release(&self, mut reserved: Vec<u32>) {
        reserved.sort_unstable();
        for run in reserved.chunk_by(|slot, next| slot + 1 == *next).flat_map(|run| run.chunks(PUNCHED_TOGETHER)) {
            let first = u64::from(run[0]);
            let cleared = [0; ENTRY_BYTES * PUNCHED_TOGETHER];
            // An entry that cannot be cleared costs the next process one failed read.
            let _ = self.table.write_all_at(&cleared[..run.len() * ENTRY_BYTES], first * ENTRY_BYTES as u64);
            self.data.punch(first * self.slot_frames..(first + run.len() as u64) * self.slot_frames);
            let mut slots = self.slots.lock();
            run.iter().for_each(|slot| slots.free(*slot));
        }
    }
}
