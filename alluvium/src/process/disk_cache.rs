//! The file of a compute's disk cache.

use std::ffi::CString;
use std::fs::File;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use alluvium_pagecache::disk::CacheDisk;
use alluvium_storage::local_cache::{Disk, LocalFile};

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
    fn create(&self) -> io::Result<Box<dyn Disk>> {
        // The previous compute of this process may still have the old file open.
        let _ = std::fs::remove_file(&self.0);
        let file = File::options().read(true).write(true).create_new(true).mode(0o600).open(&self.0)?;
        Ok(Box::new(LocalFile::new(file, |read| alluvium_compute::blocking::blocking(read))))
    }
}

/// Free space of a directory's file system, in bytes.
pub fn free_bytes(directory: &Path) -> Option<u64> {
    let found = file_system(directory)?;
    Some(u64::try_from(u128::from(found.f_bavail) * u128::from(found.f_frsize)).unwrap_or(u64::MAX))
}

/// The statistics of a directory's file system.
pub fn file_system(directory: &Path) -> Option<libc::statvfs> {
    let path = CString::new(directory.as_os_str().as_bytes()).ok()?;
    // SAFETY: all zeros is a valid value of this structure of numbers.
    let mut found: libc::statvfs = unsafe { std::mem::zeroed() };
    // SAFETY: the path ends with a zero, and the structure lives on.
    let is_known = unsafe { libc::statvfs(path.as_ptr(), &mut found) } == 0;
    is_known.then_some(found)
}
