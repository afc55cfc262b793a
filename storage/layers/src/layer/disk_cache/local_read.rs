//! Reads that the local disk answers. They read only the frames that hold the wanted bytes.
//!
//! A short read is first tried on the caller's thread, because a change of thread costs more than a read from the kernel's cache.

use std::cell::RefCell;
use std::io::ErrorKind;
use std::ops::Range;

use alluvium_blocking::blocking;
use bytes::Bytes;

use super::file::{FrameFile, Runs, Waiting};
use super::frames::{self, Digest, FRAME_BYTES, STORED_FRAME_BYTES, frames_of};
use super::{DiskCache, is_short};

thread_local! {
    /// The buffer in which this thread verifies and decrypts the frames of short reads.
    static BUFFER: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

/// The reason why the local disk has not answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Miss {
    Absent,
    /// A piece was damaged or unreadable, and has been dropped.
    Damaged,
    /// The read must be repeated on a thread that may block.
    WouldBlock,
}

/// The failure of one read of a file.
enum Failure {
    Io(ErrorKind),
    /// The frame with this number fails verification.
    Frame(u64),
}

impl DiskCache {
    /// Reads a range of an object from local disk. With `counts_use`, the read delays the eviction of its pieces.
    pub(super) async fn read_local(&self, object: Digest, range: Range<u64>, counts_use: bool) -> Result<Bytes, Miss> {
        match self.read_here(object, &range, counts_use, Waiting::Refused) {
            Err(Miss::WouldBlock) => {
                let cache = self.clone();
                let read = move || cache.read_here(object, &range, counts_use, Waiting::Allowed);
                blocking(read).await.unwrap_or(Err(Miss::Absent))
            }
            outcome => outcome,
        }
    }

    fn read_here(&self, object: Digest, range: &Range<u64>, counts_use: bool, waiting: Waiting) -> Result<Bytes, Miss> {
        if self.lacks_keys() || range.is_empty() {
            return Err(Miss::Absent);
        }
        let frames = frames_of(range);
        let pieces = &self.files.pieces;
        let Some(runs) = pieces.locate(object.id(), &frames, counts_use) else {
            let blocks = &self.files.blocks;
            let runs = is_short(&frames).then(|| blocks.locate(object.id(), &frames)).flatten().ok_or(Miss::Absent)?;
            return self.read_frames(&blocks.file, &runs, object, range, waiting).map_err(|failure| match failure {
                Failure::Io(ErrorKind::WouldBlock) => Miss::WouldBlock,
                // In this file, a damaged frame cannot be told from the frame of another object.
                Failure::Io(_) | Failure::Frame(_) => Miss::Absent,
            });
        };
        if waiting == Waiting::Refused && !is_short(&frames) {
            return Err(Miss::WouldBlock);
        }
        let failed = match self.read_frames(&pieces.data, &runs, object, range, waiting) {
            Ok(bytes) => return Ok(bytes),
            // Dropping a piece writes to the disk.
            Err(_) if waiting == Waiting::Refused => return Err(Miss::WouldBlock),
            Err(Failure::Frame(number)) => number..number + 1,
            Err(Failure::Io(_)) => frames.clone(),
        };
        // A piece that was evicted during the read is not damaged.
        if pieces.locate(object.id(), &frames, false) != Some(runs) {
            return Err(Miss::Absent);
        }
        pieces.remove(object.id(), pieces.numbers(&frames::bytes_of(&failed, u64::MAX)));
        self.count_repair();
        Err(Miss::Damaged)
    }

    fn read_frames(
        &self,
        file: &FrameFile,
        runs: &Runs,
        object: Digest,
        range: &Range<u64>,
        waiting: Waiting,
    ) -> Result<Bytes, Failure> {
        let frames = frames_of(range);
        let stored_bytes = (frames.end - frames.start) as usize * STORED_FRAME_BYTES;
        let skipped = (range.start % FRAME_BYTES as u64) as usize;
        let wanted = skipped..skipped + (range.end - range.start) as usize;
        let read = |stored: &mut [u8]| {
            file.read(runs, stored, waiting).map_err(|error| Failure::Io(error.kind()))?;
            frames::open(self.keys.as_ref(), object, frames.start, stored).map_err(Failure::Frame)
        };
        if !is_short(&frames) {
            let mut stored = vec![0; stored_bytes];
            read(&mut stored)?;
            return Ok(Bytes::from(stored).slice(wanted));
        }
        BUFFER.with_borrow_mut(|buffer| {
            buffer.resize(buffer.len().max(stored_bytes), 0);
            read(&mut buffer[..stored_bytes])?;
            Ok(Bytes::copy_from_slice(&buffer[wanted]))
        })
    }
}
