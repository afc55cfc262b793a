//! The file of a cache. The simulator supplies its own.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::atomic::{AtomicU32, Ordering};

use crate::system::{read_ahead, read_cached, start_writeback};

/// The file counts as cold until so many reads in a row have not waited for the device.
const COLD_READS: u32 = 4096;

/// The file of a cache.
pub trait Disk: std::fmt::Debug + Send + Sync {
    /// Fills `bytes`.
    fn read(&self, offset: u64, bytes: &mut [u8]) -> io::Result<()>;
    /// Writes all of `bytes`.
    fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()>;
    /// Announces writes of so many bytes to places that take no space yet. Fails if the file should not grow.
    fn grow(&self, _bytes: u64) -> io::Result<()> {
        Ok(())
    }
    /// Frees the space from an offset on.
    fn truncate(&self, length: u64) -> io::Result<()>;
    /// Whether recent reads have waited for the device.
    fn is_cold(&self) -> bool {
        false
    }
    /// Starts to read bytes that [`Disk::read`] will be asked for.
    fn read_ahead(&self, _bytes: Range<u64>) {}
    /// Starts to pass the written bytes on to the device. The kernel would otherwise write those of many seconds at once, and
    /// reads and syncs on the same device would wait behind them.
    fn start_writeback(&self) {}
}

/// One file, whose content has a meaning only together with an index.
#[derive(Debug)]
pub struct LocalFile {
    file: File,
    wait: fn(&mut dyn FnMut() -> io::Result<()>) -> io::Result<()>,
    /// The number of further reads for which the file counts as cold.
    cold_reads: AtomicU32,
}

impl LocalFile {
    /// Wraps a file. Reads that must wait for the device are run through `wait`.
    pub fn new(file: File, wait: fn(&mut dyn FnMut() -> io::Result<()>) -> io::Result<()>) -> LocalFile {
        LocalFile { file, wait, cold_reads: AtomicU32::new(0) }
    }
}

impl Disk for LocalFile {
    fn read(&self, offset: u64, bytes: &mut [u8]) -> io::Result<()> {
        // Handing a runtime's worker to another thread costs more than a read from the kernel's cache.
        match read_cached(&self.file, bytes, offset) {
            Some(true) => {
                let _ = self.cold_reads.try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1));
            }
            Some(false) => {
                self.cold_reads.store(COLD_READS, Ordering::Relaxed);
                (self.wait)(&mut || self.file.read_exact_at(bytes, offset))?;
            }
            None => self.file.read_exact_at(bytes, offset)?,
        }
        Ok(())
    }

    fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all_at(bytes, offset)
    }

    fn is_cold(&self) -> bool {
        self.cold_reads.load(Ordering::Relaxed) > 0
    }

    fn read_ahead(&self, bytes: Range<u64>) {
        read_ahead(&self.file, bytes);
    }

    fn start_writeback(&self) {
        start_writeback(&self.file);
    }

    fn truncate(&self, length: u64) -> io::Result<()> {
        self.file.set_len(length)
    }
}
