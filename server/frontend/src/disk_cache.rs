//! The files of a compute's disk cache: its pages, and its saved index.

use std::fs::File;
use std::io::{self, BufReader, BufWriter, Write};
use std::ops::Range;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use alluvium_pagecache::disk::{CacheDisk, Earlier};
use alluvium_storage::local_cache::{Disk, Headroom, LocalFile};

/// The growth of the file after which the free space of its disk is checked again.
const CHECK_EVERY_BYTES: u64 = 1 << 20;

/// The place of a compute's disk cache.
#[derive(Debug)]
pub struct LocalDisk {
    pages: PathBuf,
    index: PathBuf,
    staged_index: PathBuf,
    /// The free space that the file leaves. Each open file holds a clone, so the count also tells whether a file is in use.
    headroom: Arc<Option<Headroom>>,
}

impl LocalDisk {
    /// Chooses the paths of the files in a directory. With `headroom`, a write that would take the file into it fails as on a full disk.
    pub fn new(directory: &Path, headroom: Option<Headroom>) -> LocalDisk {
        LocalDisk {
            pages: directory.join("page-cache"),
            index: directory.join("page-cache.index"),
            staged_index: directory.join("page-cache.index.new"),
            headroom: Arc::new(headroom),
        }
    }

    /// Removes the files. A later [`CacheDisk::create`] reports what stands in the way.
    pub fn remove(&self) {
        for path in [&self.index, &self.staged_index, &self.pages] {
            let _ = std::fs::remove_file(path);
        }
    }

    fn disk(&self, file: File) -> Box<dyn Disk> {
        let file = LocalFile::new(file, |read| alluvium_compute::blocking::wait_for_disk(read));
        Box::new(GrowingFile { file, headroom: self.headroom.clone(), allowed_bytes: AtomicU64::new(0) })
    }
}

impl CacheDisk for LocalDisk {
    fn create(&self) -> io::Result<Box<dyn Disk>> {
        // The previous compute of this process may still have the old file open.
        self.remove();
        Ok(self.disk(File::options().read(true).write(true).create_new(true).mode(0o600).open(&self.pages)?))
    }

    fn reopen(&self) -> Option<Earlier> {
        // The previous compute of this process would overwrite the slots of the new one.
        if Arc::strong_count(&self.headroom) > 1 {
            return None;
        }
        let index = Box::new(BufReader::new(File::open(&self.index).ok()?));
        let file = File::options().read(true).write(true).open(&self.pages).ok()?;
        Some(Earlier { file: self.disk(file), index })
    }

    fn save_index(&self, write: &mut dyn FnMut(&mut dyn Write) -> io::Result<()>) -> io::Result<()> {
        let file = File::options().write(true).create(true).truncate(true).mode(0o600).open(&self.staged_index)?;
        let mut out = BufWriter::new(file);
        let saved = write(&mut out).and_then(|()| out.flush());
        saved.and_then(|()| std::fs::rename(&self.staged_index, &self.index)).inspect_err(|_| {
            // The disk may be full.
            let _ = std::fs::remove_file(&self.staged_index);
        })
    }
}

/// A file that grows only while its disk has the headroom free.
#[derive(Debug)]
struct GrowingFile {
    file: LocalFile,
    headroom: Arc<Option<Headroom>>,
    /// The bytes by which the file may grow without another check.
    allowed_bytes: AtomicU64,
}

impl Disk for GrowingFile {
    fn read(&self, offset: u64, bytes: &mut [u8]) -> io::Result<()> {
        self.file.read(offset, bytes)
    }

    fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.file.write(offset, bytes)
    }

    fn grow(&self, bytes: u64) -> io::Result<()> {
        let left_bytes = match self.allowed_bytes.load(Ordering::Relaxed).checked_sub(bytes) {
            Some(left_bytes) => left_bytes,
            None if Option::as_ref(&self.headroom).is_none_or(Headroom::is_free) => CHECK_EVERY_BYTES,
            None => return Err(io::Error::new(io::ErrorKind::StorageFull, "the disk has little free space left")),
        };
        self.allowed_bytes.store(left_bytes, Ordering::Relaxed);
        Ok(())
    }

    fn truncate(&self, length: u64) -> io::Result<()> {
        self.file.truncate(length)
    }

    fn is_cold(&self) -> bool {
        self.file.is_cold()
    }

    fn read_ahead(&self, bytes: Range<u64>) {
        self.file.read_ahead(bytes);
    }

    fn start_writeback(&self) {
        self.file.start_writeback();
    }
}
