//! The file of a compute's disk cache.

use std::fs::File;
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use alluvium_pagecache::disk::CacheDisk;
use alluvium_storage::local_cache::{Disk, LocalFile};

/// The path of a compute's disk cache file.
#[derive(Debug)]
pub struct LocalDisk(PathBuf);

impl LocalDisk {
    /// Chooses the path of the cache file in a directory, and removes the file of an earlier process.
    pub fn new(directory: &Path) -> LocalDisk {
        let disk = LocalDisk(directory.join("page-cache"));
        // `create` reports what stands in the way.
        let _ = std::fs::remove_file(&disk.0);
        disk
    }
}

impl CacheDisk for LocalDisk {
    fn create(&self) -> io::Result<Box<dyn Disk>> {
        // The previous compute of this process may still have the old file open.
        let _ = std::fs::remove_file(&self.0);
        let file = File::options().read(true).write(true).create_new(true).mode(0o600).open(&self.0)?;
        Ok(Box::new(LocalFile::new(file, |read| alluvium_compute::blocking::blocking(read))))
    }
}
