//! Temporary files on local disk ([`BlockFile`], [`ExtentFile`]), and sorted runs in them.
//!
//! A run holds keys in ascending order, each with a value or the mark that it is deleted. It is written once
//! and read in both directions, from any key, by any number of readers. [`Sorter`] makes runs of entries in
//! any order; [`Merge`] reads several as one.
//!
//! A file has no name once it is open, so nothing is left behind however the process ends, and its room is
//! given back when the last reader is gone. Nothing here is durable, and nothing is meant to be.
//!
//! ```text
//!   block   entries; its length and CRC-32 are kept in memory
//!   entry   key length u32 · value length u32 (all ones: deleted) · key · value
//! ```

mod arena;
mod block_file;
mod bloom;
mod cursor;
mod extent_file;
mod extents;
mod merge;
mod run;
mod sorter;
mod space;
#[cfg(test)]
mod tests;

use std::fs::{File, OpenOptions};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

pub use block_file::{BlockFile, BlockPlace};
pub use cursor::RunCursor;
pub use extent_file::{Extent, ExtentFile};
pub use merge::Merge;
pub use run::{Run, RunWriter};
pub use sorter::{Sorted, Sorter};
pub use space::{FreeBytes, SpillSpace};

/// The size of a block's entries in bytes, unless a single entry is longer.
pub const BLOCK_BYTES: usize = 32 << 10;

/// The reason why entries could not be spilled to disk or read back.
#[derive(Debug, thiserror::Error)]
pub enum SpillError {
    /// The limit of the [`SpillSpace`] is reached.
    #[error("temporary files would exceed {limit_bytes} bytes")]
    Limit { limit_bytes: u64 },
    /// The [`SpillSpace`] would occupy more disk space than it leaves free.
    #[error("temporary files of {used_bytes} bytes would leave only {free_bytes} bytes free")]
    Share {
        /// The size of the space's files, including the rejected block.
        used_bytes: u64,
        /// The free space that would remain.
        free_bytes: u64,
    },
    /// A block of 4 GiB or more.
    #[error("a row is too long for a temporary file")]
    TooLong,
    /// A file system error, including a full disk.
    #[error("could not use a temporary file: {0}")]
    Io(#[from] std::io::Error),
    /// A block is not what was written.
    #[error("a temporary file is damaged")]
    Damaged,
}

impl SpillError {
    /// True when the disk has no room, or none for this space.
    pub fn is_disk_full(&self) -> bool {
        match self {
            Self::Io(error) => error.kind() == std::io::ErrorKind::StorageFull,
            other => matches!(other, Self::Share { .. }),
        }
    }
}

/// Totals of all spill spaces of this process, for metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SpillTotals {
    /// Bytes written since the start.
    pub written_bytes: u64,
    /// Files made since the start.
    pub files: u64,
    /// Bytes that files now hold.
    pub used_bytes: u64,
    /// Writes that the bound of a space has refused since the start.
    pub refusals: u64,
}

static WRITTEN_BYTES: AtomicU64 = AtomicU64::new(0);
static FILES: AtomicU64 = AtomicU64::new(0);
static USED_BYTES: AtomicU64 = AtomicU64::new(0);
static REFUSALS: AtomicU64 = AtomicU64::new(0);

/// Creates a file in `directory`, and removes its name.
fn create_nameless(directory: &Path) -> std::io::Result<File> {
    let number = FILES.fetch_add(1, Ordering::Relaxed);
    let path = directory.join(format!("spill-{}-{number}.tmp", std::process::id()));
    let file = OpenOptions::new().read(true).write(true).create_new(true).open(&path)?;
    std::fs::remove_file(&path)?;
    Ok(file)
}

/// Returns the totals of all spill spaces of this process, for metrics.
pub fn totals() -> SpillTotals {
    SpillTotals {
        written_bytes: WRITTEN_BYTES.load(Ordering::Relaxed),
        files: FILES.load(Ordering::Relaxed),
        used_bytes: USED_BYTES.load(Ordering::Relaxed),
        refusals: REFUSALS.load(Ordering::Relaxed),
    }
}
