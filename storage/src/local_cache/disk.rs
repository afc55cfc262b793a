//! The disk of a cache: one file, or a directory with a file for each entry. The simulator supplies its own.

use std::fs::File;
use std::io::{self, IoSliceMut, Read, Write};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, Ordering};

use crate::system::{read_ahead, read_cached, start_writeback};

pub(super) const CHECKSUM_BYTES: usize = 4;
/// The file counts as cold until so many reads in a row have not waited for the device.
const COLD_READS: u32 = 4096;

/// Storage for entries, which it finds either by name or by offset.
pub trait Disk: std::fmt::Debug + Send + Sync {
    /// Fills `bytes`. A disk that survives restarts returns the checksum that was written with them.
    fn read(&self, name: &str, offset: u64, bytes: &mut [u8]) -> io::Result<Option<u32>>;
    /// Writes all of `bytes`.
    fn write(&self, name: &str, offset: u64, bytes: &[u8], checksum: u32) -> io::Result<()>;
    /// Frees the space of the named entry.
    fn remove(&self, _name: &str) {}
    /// Frees the space from an offset on.
    fn truncate(&self, _length: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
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
    fn read(&self, _: &str, offset: u64, bytes: &mut [u8]) -> io::Result<Option<u32>> {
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
        Ok(None)
    }

    fn write(&self, _: &str, offset: u64, bytes: &[u8], _: u32) -> io::Result<()> {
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

/// A file for each entry: its bytes and its checksum. The directory may be deleted at any time.
#[derive(Debug)]
pub(super) struct Directory(pub PathBuf);

impl Disk for Directory {
    fn read(&self, name: &str, _: u64, bytes: &mut [u8]) -> io::Result<Option<u32>> {
        let mut file = File::open(self.0.join(name))?;
        let mut checksum = [0; CHECKSUM_BYTES];
        let length = file.read_vectored(&mut [IoSliceMut::new(bytes), IoSliceMut::new(&mut checksum)])?;
        let is_whole = length == bytes.len() + CHECKSUM_BYTES;
        if is_whole { Ok(Some(u32::from_le_bytes(checksum))) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
    }

    fn write(&self, name: &str, _: u64, bytes: &[u8], checksum: u32) -> io::Result<()> {
        static COUNTER: AtomicU32 = AtomicU32::new(0);
        let staged = format!("{}-{}.staged", std::process::id(), COUNTER.fetch_add(1, Ordering::Relaxed));
        let moved = File::create(self.0.join(&staged)).and_then(|mut file| {
            file.write_all(&[bytes, &checksum.to_le_bytes()].concat())?;
            start_writeback(&file);
            std::fs::rename(self.0.join(&staged), self.0.join(name))
        });
        moved.inspect_err(|_| self.remove(&staged))
    }

    fn remove(&self, name: &str) {
        let _ = std::fs::remove_file(self.0.join(name));
    }
}
