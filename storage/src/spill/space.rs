//! [`SpillSpace`]: the temporary files of one consumer, and their bound.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::{REFUSALS, SpillError, USED_BYTES};

/// Reads the free space of a directory's file system, in bytes; `None` if it is unknown.
pub type FreeBytes = fn(&Path) -> Option<u64>;

/// The free space is read whenever the files of a space grow past a multiple of this size.
const PROBE_BYTES: u64 = 256 << 10;

#[derive(Clone, Copy, Debug)]
enum Bound {
    Bytes(u64),
    Share(FreeBytes),
}

/// A directory for temporary files, and how much of it may be used.
#[derive(Debug)]
pub struct SpillSpace {
    directory: Arc<Path>,
    bound: Bound,
    counts: Arc<Counts>,
}

#[derive(Debug, Default)]
struct Counts {
    used_bytes: AtomicU64,
    /// The number of files created since the last [`SpillSpace::take_written`].
    files: AtomicU64,
    written_bytes: AtomicU64,
}

impl SpillSpace {
    /// Creates a space for files in `directory`, with a total size of at most `limit_bytes`.
    pub fn new(directory: impl Into<PathBuf>, limit_bytes: u64) -> Arc<Self> {
        Self::bounded(directory.into(), Bound::Bytes(limit_bytes))
    }

    /// Creates a space for files in `directory`, limited only by the size of the disk.
    pub fn unlimited(directory: impl Into<PathBuf>) -> Arc<Self> {
        Self::new(directory, u64::MAX)
    }

    /// Creates a space for files in `directory`, whose total size may not exceed the remaining free disk space. A
    /// single such space can thus use half of the free space. If several grow, the largest reaches its limit first.
    pub fn sharing(directory: impl Into<PathBuf>, free_bytes: FreeBytes) -> Arc<Self> {
        Self::bounded(directory.into(), Bound::Share(free_bytes))
    }

    fn bounded(directory: PathBuf, bound: Bound) -> Arc<Self> {
        Arc::new(Self { directory: directory.into(), bound, counts: Arc::default() })
    }

    /// Returns a handle to the same space with the limit `limit_bytes`. Files created through either handle count
    /// against both limits.
    pub fn with_limit(&self, limit_bytes: u64) -> Arc<Self> {
        let directory = Arc::clone(&self.directory);
        let counts = Arc::clone(&self.counts);
        Arc::new(Self { directory, bound: Bound::Bytes(limit_bytes), counts })
    }

    /// Returns the current total size of the space's files.
    pub fn used_bytes(&self) -> u64 {
        self.counts.used_bytes.load(Ordering::Relaxed)
    }

    /// The number of files that have been made since the last call, and the bytes that have been written.
    pub fn take_written(&self) -> (u64, u64) {
        (self.counts.files.swap(0, Ordering::Relaxed), self.counts.written_bytes.swap(0, Ordering::Relaxed))
    }

    pub(super) fn count_file(&self) {
        self.counts.files.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn directory(&self) -> &Path {
        &self.directory
    }

    /// Counts bytes that are about to be written, if the bound allows them.
    pub(super) fn take(&self, bytes: u64) -> Result<(), SpillError> {
        USED_BYTES.fetch_add(bytes, Ordering::Relaxed);
        let before = self.counts.used_bytes.fetch_add(bytes, Ordering::Relaxed);
        let used_bytes = before + bytes;
        let refusal = match self.bound {
            Bound::Bytes(limit_bytes) => (used_bytes > limit_bytes).then_some(SpillError::Limit { limit_bytes }),
            Bound::Share(_) if before / PROBE_BYTES == used_bytes / PROBE_BYTES => None,
            Bound::Share(probe) => probe(&self.directory)
                .map(|free_bytes| free_bytes.saturating_sub(bytes))
                .filter(|free_bytes| used_bytes > *free_bytes)
                .map(|free_bytes| SpillError::Share { used_bytes, free_bytes }),
        };
        let Some(refusal) = refusal else {
            self.counts.written_bytes.fetch_add(bytes, Ordering::Relaxed);
            return Ok(());
        };
        self.give_back(bytes);
        REFUSALS.fetch_add(1, Ordering::Relaxed);
        Err(refusal)
    }

    pub(super) fn give_back(&self, bytes: u64) {
        self.counts.used_bytes.fetch_sub(bytes, Ordering::Relaxed);
        USED_BYTES.fetch_sub(bytes, Ordering::Relaxed);
    }
}
