//! A local directory for a log that does not outlive its process.
//!
//! It departs from the contract of [`Disk`] in two ways. Nothing is synced, so the log must never be opened again. Files are sparse, so
//! a full disk is found only by the write that needs the space, and that stops the log.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::{Disk, DiskFile};

/// A directory whose files are neither synced nor preallocated.
pub struct UnsyncedDisk {
    directory: PathBuf,
}

impl UnsyncedDisk {
    /// Takes an empty directory. Any other is refused, because it may hold a log that must stay durable.
    pub fn new(directory: &Path) -> io::Result<UnsyncedDisk> {
        match std::fs::read_dir(directory)?.next() {
            None => Ok(UnsyncedDisk { directory: directory.to_owned() }),
            Some(_) => Err(io::ErrorKind::DirectoryNotEmpty.into()),
        }
    }
}

impl Disk for UnsyncedDisk {
    fn list(&self) -> io::Result<Vec<String>> {
        std::fs::read_dir(&self.directory)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        let file = OpenOptions::new().read(true).write(true).open(self.directory.join(name))?;
        Ok(Arc::new(UnsyncedFile(file)))
    }

    fn create(&self, name: &str, length_bytes: u64) -> io::Result<Arc<dyn DiskFile>> {
        let path = self.directory.join(name);
        let file = OpenOptions::new().read(true).write(true).create(true).truncate(true).open(path)?;
        file.set_len(length_bytes)?;
        Ok(Arc::new(UnsyncedFile(file)))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        std::fs::rename(self.directory.join(from), self.directory.join(to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        std::fs::remove_file(self.directory.join(name))
    }

    fn sync_directory(&self) -> io::Result<()> {
        Ok(())
    }

    fn location(&self) -> String {
        self.directory.display().to_string()
    }
}

struct UnsyncedFile(File);

impl DiskFile for UnsyncedFile {
    fn length_bytes(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.0.read_exact_at(buffer, offset)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.0.write_all_at(bytes, offset)
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}
