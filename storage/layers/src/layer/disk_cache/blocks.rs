//! [`Blocks`]: single blocks of the layers that do not fit the cache, in a direct-mapped file.
//!
//! The position of a frame follows from its object and its number, and a write replaces whatever lies there. The file therefore needs
//! no index, no memory and no work at the start. A read that finds another frame at the position is a miss.

use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

use super::file::{FrameFile, Runs};
use super::frames::{ObjectId, STORED_FRAME_BYTES};

pub(super) const BLOCKS_FILE: &str = "blocks.data";

/// A direct-mapped cache of frames.
#[derive(Debug)]
pub(super) struct Blocks {
    pub file: FrameFile,
    /// The capacity in frames. It is zero or a power of two, so that a small change of the limit moves no frame.
    capacity: u64,
    /// The length of the file in frames.
    length: AtomicU64,
}

impl Blocks {
    /// Opens the file in a directory. It takes more than half of `limit_bytes`, and at most all.
    pub fn open(directory: &Path, limit_bytes: u64) -> io::Result<Blocks> {
        let capacity = (limit_bytes / STORED_FRAME_BYTES as u64).checked_ilog2().map_or(0, |bits| 1 << bits);
        let file = FrameFile::open(&directory.join(BLOCKS_FILE))?;
        let length = file.limit_to(capacity)?.into();
        Ok(Blocks { file, capacity, length })
    }

    pub fn capacity_bytes(&self) -> u64 {
        self.capacity * STORED_FRAME_BYTES as u64
    }

    /// Returns the positions of some frames of an object, or `None` if they are more than the file holds.
    fn positions(&self, object: ObjectId, frames: &Range<u64>) -> Option<Runs> {
        let count = Some(frames.end - frames.start).filter(|count| (1..=self.capacity).contains(count))?;
        let start = object.wrapping_add(frames.start) % self.capacity;
        let runs = [start..self.capacity.min(start + count), 0..(start + count).saturating_sub(self.capacity)];
        Some(runs.into_iter().filter(|run| !run.is_empty()).collect())
    }

    /// Returns the positions at which some frames of an object may lie, or `None` if nothing was ever written there.
    pub fn locate(&self, object: ObjectId, frames: &Range<u64>) -> Option<Runs> {
        let length = self.length.load(Ordering::Relaxed);
        self.positions(object, frames).filter(|runs| runs.iter().all(|run| run.end <= length))
    }

    /// Writes frames of an object, of which the first has the number `first`. A failure makes later reads miss.
    pub fn write(&self, object: ObjectId, first: u64, mut stored: &[u8]) {
        let frames = first..first + (stored.len() / STORED_FRAME_BYTES) as u64;
        for run in self.positions(object, &frames).into_iter().flatten() {
            let part = stored.split_off(..(run.end - run.start) as usize * STORED_FRAME_BYTES).expect("the runs fit");
            if self.file.write(run.start, part).is_ok() {
                self.length.fetch_max(run.end, Ordering::Relaxed);
            }
        }
    }

    /// Overwrites the positions of some frames of an object, so that reads of them miss.
    pub fn remove(&self, object: ObjectId, frames: &Range<u64>) {
        if self.locate(object, frames).is_some() {
            self.write(object, frames.start, &vec![0; (frames.end - frames.start) as usize * STORED_FRAME_BYTES]);
        }
    }
}
