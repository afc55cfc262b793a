//! [`FrameFile`]: a large, sparse file that is addressed in frames.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;

use alluvium_storage::system::{punch_hole, read_cached, start_writeback};
use smallvec::SmallVec;

use super::frames::STORED_FRAME_BYTES;

/// The positions of the frames of one read, in runs of adjacent frames.
pub(super) type Runs = SmallVec<Range<u64>, 2>;

/// Appends positions to `runs`, and joins them to the last run if they continue it.
pub(super) fn push_run(runs: &mut Runs, positions: Range<u64>) {
    match runs.last_mut() {
        Some(last) if last.end == positions.start => last.end = positions.end,
        _ => runs.push(positions),
    }
}

/// The permission of a read to block its thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Waiting {
    /// The read may wait for the device.
    Allowed,
    /// The read fails with [`ErrorKind::WouldBlock`] unless the kernel has all its bytes in memory.
    Refused,
}

/// Opens a file of the cache for reading and writing, and creates it if it is missing.
pub(super) fn open_or_create(path: &Path) -> io::Result<File> {
    File::options().read(true).write(true).create(true).truncate(false).mode(0o600).open(path)
}

/// A file of frames. It is never synced.
#[derive(Debug)]
pub(super) struct FrameFile(File);

fn offset_of(position: u64) -> u64 {
    position * STORED_FRAME_BYTES as u64
}

impl FrameFile {
    pub fn open(path: &Path) -> io::Result<FrameFile> {
        open_or_create(path).map(FrameFile)
    }

    /// Cuts the file to at most `limit` frames, and returns its length in frames.
    pub fn limit_to(&self, limit: u64) -> io::Result<u64> {
        let length = self.0.metadata()?.len();
        if length > offset_of(limit) {
            self.0.set_len(offset_of(limit))?;
        }
        Ok(limit.min(length / STORED_FRAME_BYTES as u64))
    }

    /// Fills `stored` with the frames at `runs`.
    pub fn read(&self, runs: &Runs, mut stored: &mut [u8], waiting: Waiting) -> io::Result<()> {
        for run in runs {
            let part = stored.split_off_mut(..offset_of(run.end - run.start) as usize).expect("the runs fit");
            match waiting {
                Waiting::Allowed => self.0.read_exact_at(part, offset_of(run.start))?,
                Waiting::Refused if read_cached(&self.0, part, offset_of(run.start)) == Some(true) => {}
                Waiting::Refused => return Err(ErrorKind::WouldBlock.into()),
            }
        }
        Ok(())
    }

    /// Writes whole frames from a position on.
    pub fn write(&self, position: u64, stored: &[u8]) -> io::Result<()> {
        self.0.write_all_at(stored, offset_of(position))
    }

    /// Starts to pass the written frames on to the device, so that reads do not wait behind those of many seconds.
    pub fn start_writeback(&self) {
        start_writeback(&self.0);
    }

    /// Gives the space of some frames back to the file system, if it supports holes.
    pub fn punch(&self, positions: Range<u64>) {
        punch_hole(&self.0, offset_of(positions.start)..offset_of(positions.end));
    }
}
