//! The file of a compute's disk cache.

use std::ffi::CString;
use std::fs::File;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};

use pagecache::disk::{CacheDisk, CacheFile};

/// The file counts as cold until so many reads in a row have not waited for the device.
const COLD_READS: u32 = 4096;

/// The path of the file.
#[derive(Debug)]
pub struct LocalDisk(PathBuf);

impl LocalDisk {
    /// The place in a directory. The file of an earlier process is removed.
    pub fn new(directory: &Path) -> LocalDisk {
        let disk = LocalDisk(directory.join("page-cache"));
        // `create` reports what stands in the way.
        let _ = std::fs::remove_file(&disk.0);
        disk
    }
}

impl CacheDisk for LocalDisk {
    fn create(&self) -> io::Result<Box<dyn CacheFile>> {
        // The previous compute of this process may still have the old file open.
        let _ = std::fs::remove_file(&self.0);
        let file = File::options().read(true).write(true).create_new(true).mode(0o600).open(&self.0)?;
        Ok(Box::new(LocalFile { file, cold_reads: AtomicU32::new(0) }))
    }
}

struct LocalFile {
    file: File,
    /// Reads for which it still counts as cold.
    cold_reads: AtomicU32,
}

impl LocalFile {
    /// Reads without waiting for the device; `None` where the system cannot tell whether that is possible.
    #[cfg(target_os = "linux")]
    fn read_cached(&self, bytes: &mut [u8], offset: u64) -> Option<bool> {
        use std::os::fd::AsRawFd;
        let part = libc::iovec { iov_base: bytes.as_mut_ptr().cast(), iov_len: bytes.len() };
        // SAFETY: the descriptor is open, and the one buffer is `bytes`, which is borrowed for the call.
        let read = unsafe { libc::preadv2(self.file.as_raw_fd(), &part, 1, offset.try_into().ok()?, libc::RWF_NOWAIT) };
        match usize::try_from(read) {
            Ok(length) => Some(length == bytes.len()),
            Err(_) => (io::Error::last_os_error().kind() == io::ErrorKind::WouldBlock).then_some(false),
        }
    }

    #[cfg(not(target_os = "linux"))]
    fn read_cached(&self, _: &mut [u8], _: u64) -> Option<bool> {
        None
    }
}

impl CacheFile for LocalFile {
    fn read_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<()> {
        // Handing a runtime's worker to another thread costs more than a read from the kernel's cache.
        match self.read_cached(bytes, offset) {
            Some(true) => {
                let _ = self.cold_reads.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1));
                Ok(())
            }
            Some(false) => {
                self.cold_reads.store(COLD_READS, Ordering::Relaxed);
                compute::blocking::blocking(|| self.file.read_exact_at(bytes, offset))
            }
            None => self.file.read_exact_at(bytes, offset),
        }
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.file.write_all_at(bytes, offset)
    }

    fn is_cold(&self) -> bool {
        self.cold_reads.load(Ordering::Relaxed) > 0
    }

    #[cfg(target_os = "linux")]
    fn read_ahead(&self, bytes: std::ops::Range<u64>) {
        use std::os::fd::AsRawFd;
        let (offset, length) = (bytes.start.cast_signed(), (bytes.end - bytes.start).cast_signed());
        // SAFETY: the descriptor is open. The advice changes no content, and failing costs only speed.
        unsafe { libc::posix_fadvise(self.file.as_raw_fd(), offset, length, libc::POSIX_FADV_WILLNEED) };
    }

    #[cfg(target_os = "linux")]
    fn start_writeback(&self) {
        use std::os::fd::AsRawFd;
        // SAFETY: the descriptor is open. The call changes no content, and failing leaves the writeback to the kernel.
        unsafe { libc::sync_file_range(self.file.as_raw_fd(), 0, 0, libc::SYNC_FILE_RANGE_WRITE) };
    }

    fn truncate(&self, length: u64) -> io::Result<()> {
        self.file.set_len(length)
    }
}

impl Drop for LocalFile {
    fn drop(&mut self) {
        // The next start removes the file in any case.
        let _ = self.file.set_len(0);
    }
}

/// Free space of a directory's file system, in bytes.
pub fn free_bytes(directory: &Path) -> Option<u64> {
    let path = CString::new(directory.as_os_str().as_bytes()).ok()?;
    // SAFETY: all zeros is a valid value of this structure of numbers.
    let mut found: libc::statvfs = unsafe { std::mem::zeroed() };
    // SAFETY: the path ends with a zero, and the structure lives on.
    let is_known = unsafe { libc::statvfs(path.as_ptr(), &mut found) } == 0;
    is_known.then(|| u64::try_from(u128::from(found.f_bavail) * u128::from(found.f_frsize)).unwrap_or(u64::MAX))
}
