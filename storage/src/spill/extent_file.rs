//! [`ExtentFile`]: a temporary file of values that are freed one by one.
//!
//! A value is contiguous, and its handle holds all that is needed to read it. The file therefore has no index, and can be thousands
//! of times as large as the memory that it takes.

use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use super::extents::Extents;
use super::{SpillError, create_nameless};
use crate::encryption::TAG_BYTES;
use crate::encryption::local::FileKey;
use crate::system::{punch_hole, start_writeback};

/// The unit of allocation. Values share no page of the kernel's cache, so a write needs no read.
const UNIT_BYTES: u64 = 4 << 10;
/// The unit in which free space is returned to the file system. A system call for each value would make dropping many of them slow.
const HOLE_BYTES: u64 = 16 << 20;
/// The number of writes after which writeback is started.
const WRITEBACK_EVERY: u64 = 16;

/// A file without a name, which is encrypted if the process encrypts its [local files](crate::encryption::local).
#[derive(Debug)]
pub struct ExtentFile {
    file: File,
    limit_bytes: u64,
    extents: Mutex<Extents>,
    key: Option<FileKey>,
    /// The number of writes so far. Offsets are reused, so each write is encrypted under its own number.
    writes: AtomicU64,
}

/// A value in an [`ExtentFile`]. Dropping the handle frees its space.
#[derive(Debug)]
pub struct Extent {
    file: Arc<ExtentFile>,
    offset: u64,
    /// The stored length, which includes the authentication tag of an encrypted value.
    length: u32,
    crc: u32,
    write: u64,
}

impl ExtentFile {
    /// Creates an empty file in `directory`, which may grow to `limit_bytes`.
    pub fn new(directory: &Path, limit_bytes: u64) -> Result<Arc<Self>, SpillError> {
        let file = create_nameless(directory)?;
        Ok(Arc::new(Self {
            file,
            limit_bytes,
            extents: Mutex::default(),
            key: FileKey::new(),
            writes: AtomicU64::new(0),
        }))
    }

    /// Stores a value of less than 4 GiB. Fails with [`SpillError::Limit`] if the file has no room.
    pub fn write(self: &Arc<Self>, mut bytes: Vec<u8>) -> Result<Extent, SpillError> {
        let write = self.writes.fetch_add(1, Ordering::Relaxed);
        let mut crc = 0;
        match &self.key {
            Some(key) => {
                let tag = key.cipher(write).seal(0, &[], &mut bytes);
                bytes.extend_from_slice(&tag);
            }
            None => crc = crc32fast::hash(&bytes),
        }
        let length = u32::try_from(bytes.len()).map_err(|_| SpillError::TooLong)?;
        let offset = self.extents.lock().allocate(space_of(length), self.limit_bytes);
        let offset = offset.ok_or(SpillError::Limit { limit_bytes: self.limit_bytes })?;
        let extent = Extent { file: self.clone(), offset, length, crc, write };
        self.file.write_all_at(&bytes, offset)?;
        if write.is_multiple_of(WRITEBACK_EVERY) {
            start_writeback(&self.file);
        }
        Ok(extent)
    }

    fn free(&self, range: Range<u64>) {
        let mut extents = self.extents.lock();
        let gap = extents.free(range.clone());
        // The other units of the gap were returned when their last values were freed.
        let start = gap.start.next_multiple_of(HOLE_BYTES).max(range.start / HOLE_BYTES * HOLE_BYTES);
        let end = (gap.end / HOLE_BYTES * HOLE_BYTES).min(range.end.next_multiple_of(HOLE_BYTES));
        // The lock is still held, because a new value in the gap would be erased.
        if start < end {
            punch_hole(&self.file, start..end);
        }
    }
}

impl Extent {
    /// Returns the space that the value takes in the file.
    pub fn space_bytes(&self) -> u64 {
        space_of(self.length)
    }

    /// Reads the value. Fails with [`SpillError::Damaged`] if it is not what was written.
    pub fn read(&self) -> Result<Vec<u8>, SpillError> {
        let mut bytes = vec![0; self.length as usize];
        self.file.file.read_exact_at(&mut bytes, self.offset)?;
        let is_sound = match &self.file.key {
            None => crc32fast::hash(&bytes) == self.crc,
            Some(key) => {
                let open = |(content, tag): (_, &mut _)| key.cipher(self.write).open(0, &[], content, tag);
                let is_sound = bytes.split_last_chunk_mut().is_some_and(open);
                bytes.truncate(bytes.len().saturating_sub(TAG_BYTES));
                is_sound
            }
        };
        if is_sound { Ok(bytes) } else { Err(SpillError::Damaged) }
    }

    /// Overwrites the first byte of the stored value, as a faulty disk would. Only tests call this.
    pub fn damage(&self) -> std::io::Result<()> {
        let mut byte = [0];
        self.file.file.read_exact_at(&mut byte, self.offset)?;
        self.file.file.write_all_at(&[!byte[0]], self.offset)
    }
}

impl Drop for Extent {
    fn drop(&mut self) {
        self.file.free(self.offset..self.offset + self.space_bytes());
    }
}

fn space_of(length: u32) -> u64 {
    u64::from(length).max(1).next_multiple_of(UNIT_BYTES)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::*;

    #[test]
    fn values_survive_the_holes_of_their_neighbours() {
        const VALUE_BYTES: usize = 3 << 20;
        let directory = tempfile::tempdir().unwrap();
        let mut file = ExtentFile::new(directory.path(), 4 * HOLE_BYTES).unwrap();
        for key in [None, Some(FileKey::generate(|bytes| bytes.fill(7)))] {
            Arc::get_mut(&mut file).unwrap().key = key;
            let values = (0..).map_while(|byte| Some((byte, file.write(vec![byte; VALUE_BYTES]).ok()?)));
            let mut values: Vec<(u8, Extent)> = values.collect();
            assert_eq!(values.len(), 21);
            values.retain(|(byte, _)| [5, 20].contains(byte));
            assert!(values.iter().all(|(byte, value)| value.read().unwrap() == vec![*byte; VALUE_BYTES]));
            // The first value straddles two units, and the second lies within one.
            assert!(file.file.metadata().unwrap().blocks() * 512 <= 3 * HOLE_BYTES + (1 << 20));
            values[0].1.damage().unwrap();
            assert!(matches!(values[0].1.read(), Err(SpillError::Damaged)));
            drop(values);
            assert!(file.file.metadata().unwrap().blocks() * 512 < 1 << 20);
        }
    }
}
