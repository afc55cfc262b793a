//! The interface for all disk I/O. Everything the log writes goes through [`Disk`] and [`DiskFile`], so that tests can
//! replace the disk by one that crashes, fills up, fails an fsync or flips a bit ([`simulated::SimulatedDisk`]).
//!
//! Durability contract, as POSIX gives it: bytes written are durable after [`DiskFile::sync`], names after
//! [`Disk::sync_directory`]; before that a crash may keep any part of them.

mod direct;
pub mod encrypted;
pub mod local;
pub mod simulated;
pub mod unsynced;

use std::io;
use std::sync::Arc;

use alluvium_storage::encryption::DataKeys;

/// One directory of files.
pub trait Disk: Send + Sync {
    /// Names of all files.
    fn list(&self) -> io::Result<Vec<String>>;
    /// Opens an existing file for reading and writing.
    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>>;
    /// Creates a file of `length_bytes` zeros whose blocks are allocated and written, so that overwriting them
    /// neither changes metadata nor runs out of space. An existing file of that name is replaced.
    fn create(&self, name: &str, length_bytes: u64) -> io::Result<Arc<dyn DiskFile>>;
    /// Renames a file, replacing `to`.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;
    /// Removes a file; open handles stay readable.
    fn remove(&self, name: &str) -> io::Result<()>;
    /// Makes creations, renames and removals durable.
    fn sync_directory(&self) -> io::Result<()>;
    /// Space that new files may take; `None` if the disk does not tell.
    fn free_bytes(&self) -> Option<u64> {
        None
    }
    /// Gives up ownership of the directory; nothing is written after that. Open files stay readable.
    fn close(&self) {}
    /// Where the files are, for messages.
    fn location(&self) -> String;
    /// The keys of an encrypted log: see [`encrypted::with_keys`].
    fn keys(&self) -> Option<&DataKeys> {
        None
    }
}

/// One file.
pub trait DiskFile: Send + Sync {
    /// Length in bytes.
    fn length_bytes(&self) -> io::Result<u64>;
    /// Fills `buffer` from `offset`; fails when the file ends before that.
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()>;
    /// Writes all of `bytes` at `offset`.
    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()>;
    /// Makes everything written durable (fdatasync). After a failure the state of the file is unknown: the
    /// caller must stop, never retry. The bytes may stay readable, also for the next process, which must write them again.
    fn sync(&self) -> io::Result<()>;
    /// [`DiskFile::write_at`] and [`DiskFile::sync`] in one, for a caller that waits for both. No other write may be under way.
    fn write_through(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.write_at(offset, bytes)?;
        self.sync()
    }
    /// Returns whether the file may have a second name, such as a hard link that an operator has made to keep its contents.
    fn has_other_names(&self) -> bool {
        false
    }
    /// Frees the space of a file in small steps, so that syncs of other files do not wait for all of it. Its removal must be durable,
    /// and the file must have no readers. Closing it frees the remaining blocks.
    fn release(&self) {}
}
