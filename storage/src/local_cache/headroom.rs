//! The size of a cache that follows its disk.
//!
//! Such a cache may take half of the space that is available to it at its start. Several processes on one disk would together take more
//! than there is, so each also stops growing while less than a quarter of that space is free.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use crate::spill::FreeBytes;

/// The free space that a cache leaves to the other users of its disk.
#[derive(Clone, Debug)]
pub struct Headroom {
    directory: PathBuf,
    free_bytes: FreeBytes,
    /// The free space at the start, together with the space that the cache had then.
    available_bytes: u64,
}

impl Headroom {
    /// Measures the disk of a cache whose files lie in `directory`. Returns `None` if the free space is unknown.
    pub fn measure(directory: &Path, free_bytes: FreeBytes) -> Option<Headroom> {
        // The files of the previous run count as available, or the cache would shrink with every restart.
        let files = std::fs::read_dir(directory).ok()?.filter_map(|file| file.ok()?.metadata().ok());
        let own_bytes: u64 = files.filter(|file| file.is_file()).map(|file| file.blocks() * 512).sum();
        let available_bytes = free_bytes(directory)?.saturating_add(own_bytes);
        Some(Headroom { directory: directory.to_owned(), free_bytes, available_bytes })
    }

    /// The size up to which the cache may grow.
    pub fn cache_bytes(&self) -> u64 {
        self.available_bytes / 2
    }

    /// Whether the headroom is free now, so that the cache may grow. It costs a system call.
    pub fn is_free(&self) -> bool {
        (self.free_bytes)(&self.directory).is_some_and(|free| free >= self.available_bytes / 4)
    }

    /// Whether half of the headroom is gone, so that other users of the disk may soon fail. It costs a system call.
    pub fn is_nearly_gone(&self) -> bool {
        (self.free_bytes)(&self.directory).is_some_and(|free| free < self.available_bytes / 8)
    }
}
