//! A directory of the local file system, locked against a second process.

use std::fs::{File, OpenOptions, TryLockError};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;

use super::direct::DirectWriter;
use super::{Disk, DiskFile};
use crate::system::write_back;

const LOCK_FILE: &str = "LOCK";
const FILL_BLOCK_BYTES: usize = 1 << 20;
/// The length from which a write bypasses the kernel's cache even if its caller does not wait for the device.
const LONG_WRITE_BYTES: usize = 256 << 10;
/// The amount of a file's space that is freed in one step. A file system that discards freed blocks stalls other writes
/// meanwhile, for tens of milliseconds in the case of a whole segment.
const RELEASE_STEP_BYTES: u64 = 2 << 20;

/// A local directory. Holds an exclusive lock on it until it is closed.
pub struct LocalDisk {
    directory: PathBuf,
    directory_handle: File,
    /// Kept for its lock, which the kernel releases when the process ends, however it ends.
    lock: Mutex<Option<File>>,
}

impl LocalDisk {
    /// Creates the directory if needed and locks it. Fails with [`io::ErrorKind::WouldBlock`] when another process
    /// (or another store in this process) holds it.
    pub fn open(directory: &Path) -> io::Result<Self> {
        std::fs::create_dir_all(directory)?;
        // The new directory's own name must survive a crash as well.
        if let Some(parent) = directory.parent().filter(|parent| !parent.as_os_str().is_empty()) {
            File::open(parent)?.sync_all()?;
        }
        let lock =
            OpenOptions::new().create(true).truncate(false).read(true).write(true).open(directory.join(LOCK_FILE))?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                return Err(io::Error::new(
                    io::ErrorKind::WouldBlock,
                    format!("WAL directory {} is in use by another process", directory.display()),
                ));
            }
            Err(TryLockError::Error(error)) => return Err(error),
        }
        let directory_handle = File::open(directory)?;
        Ok(LocalDisk { directory: directory.to_owned(), directory_handle, lock: Mutex::new(Some(lock)) })
    }
}

impl Disk for LocalDisk {
    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in std::fs::read_dir(&self.directory)? {
            if let Ok(name) = entry?.file_name().into_string()
                && name != LOCK_FILE
            {
                names.push(name);
            }
        }
        Ok(names)
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        let file = OpenOptions::new().read(true).write(true).open(self.directory.join(name))?;
        Ok(Arc::new(LocalFile::new(file)))
    }

    fn create(&self, name: &str, length_bytes: u64) -> io::Result<Arc<dyn DiskFile>> {
        // Finding out by writing takes long, and takes the last space from other files meanwhile.
        if self.free_bytes().is_some_and(|free| free < length_bytes) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let path = self.directory.join(name);
        let file = OpenOptions::new().read(true).write(true).create(true).truncate(true).open(&path)?;
        let file = LocalFile::new(file);
        if let Err(error) = file.fill(length_bytes) {
            // A half-filled file would keep the disk full for other files.
            drop(file);
            let _ = std::fs::remove_file(&path);
            return Err(error);
        }
        // The direct handle is opened again if the file is written.
        Ok(Arc::new(LocalFile::new(file.file)))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        std::fs::rename(self.directory.join(from), self.directory.join(to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        std::fs::remove_file(self.directory.join(name))
    }

    fn sync_directory(&self) -> io::Result<()> {
        self.directory_handle.sync_all()
    }

    fn free_bytes(&self) -> Option<u64> {
        // SAFETY: all zeros is a valid `statvfs`, which the call fills; the descriptor is open as long as `self` lives.
        let (outcome, stat) = unsafe {
            let mut stat: libc::statvfs = std::mem::zeroed();
            (libc::fstatvfs(self.directory_handle.as_raw_fd(), &mut stat), stat)
        };
        // The fields' widths differ between platforms. A file system without a size reports no blocks.
        let bytes = u64::try_from(u128::from(stat.f_bavail) * u128::from(stat.f_frsize)).ok();
        bytes.filter(|_| outcome == 0 && stat.f_blocks > 0)
    }

    fn close(&self) {
        // Readers may keep this object; the lock must not wait for them.
        self.lock.lock().take();
    }

    fn location(&self) -> String {
        self.directory.display().to_string()
    }
}

struct LocalFile {
    file: File,
    direct: Mutex<Direct>,
}

/// The state of a file's direct I/O handle. It is opened on the first write, because the file may never be written.
enum Direct {
    Unopened,
    Open(DirectWriter),
    Unsupported,
}

impl LocalFile {
    fn new(file: File) -> LocalFile {
        LocalFile { file, direct: Mutex::new(Direct::Unopened) }
    }

    /// Fills an empty file with zeros, and waits for the device after each block of them.
    fn fill(&self, length_bytes: u64) -> io::Result<()> {
        self.file.set_len(length_bytes)?;
        let zeros = vec![0u8; FILL_BLOCK_BYTES];
        for offset in (0..length_bytes).step_by(FILL_BLOCK_BYTES) {
            self.write_at(offset, &zeros[..(length_bytes - offset).min(FILL_BLOCK_BYTES as u64) as usize])?;
            write_back(&self.file)?;
        }
        Ok(())
    }

    /// Tries to write with direct I/O. Returns false if that is unsupported, or unsuitable for this write.
    fn write_direct(&self, write: impl FnOnce(&mut DirectWriter) -> io::Result<bool>) -> io::Result<bool> {
        let mut direct = self.direct.lock();
        if matches!(*direct, Direct::Unopened) {
            *direct = DirectWriter::open(&self.file).map_or(Direct::Unsupported, Direct::Open);
        }
        let Direct::Open(writer) = &mut *direct else { return Ok(false) };
        match write(writer) {
            // Refused before anything is written: a device with longer blocks, say.
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
                *direct = Direct::Unsupported;
                Ok(false)
            }
            outcome => outcome,
        }
    }
}

impl DiskFile for LocalFile {
    fn length_bytes(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.file.read_exact_at(buffer, offset)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        if bytes.len() >= LONG_WRITE_BYTES && self.write_direct(|writer| writer.write_long(offset, bytes))? {
            return Ok(());
        }
        if let Direct::Open(writer) = &mut *self.direct.lock() {
            writer.forget(offset..offset + bytes.len() as u64);
        }
        self.file.write_all_at(bytes, offset)
    }

    fn sync(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn write_through(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        if !self.write_direct(|writer| writer.write_at(&self.file, offset, bytes))? {
            self.write_at(offset, bytes)?;
        }
        self.sync()
    }

    fn has_other_names(&self) -> bool {
        !self.file.metadata().is_ok_and(|metadata| metadata.nlink() == 1)
    }

    fn release(&self) {
        // A hard link that an operator has made keeps the content.
        let Some(metadata) = self.file.metadata().ok().filter(|metadata| metadata.nlink() == 0) else { return };
        let mut steps = (0..metadata.len().div_ceil(RELEASE_STEP_BYTES)).rev();
        let _ = steps.try_for_each(|step| self.file.set_len(step * RELEASE_STEP_BYTES));
    }
}

#[cfg(test)]
#[path = "local_tests.rs"]
mod tests;
