//! Direct I/O for the writes of commits and of loads.
//!
//! A commit's few hundred bytes become durable with less work when the device is given their blocks at once (`O_DIRECT`) than by
//! way of the page cache, which has to be searched for what is dirty: two thirds of the CPU, and three quarters of the time.
//!
//! Devices take whole blocks. So the blocks around the end of a log are mirrored in memory, where writes change them.
//!
//! A load would take a fresh page of the kernel's cache for each block, and give it back unread. Its writes are therefore direct too.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;

use crate::system;

/// An alignment that every device accepts.
const BLOCK_BYTES: usize = 4096;
/// The size of the part of a file that is mirrored in memory. The window is read once each time this much has been
/// written.
const WINDOW_BYTES: usize = 64 << 10;
/// The most bytes that a long write passes to the device at once.
pub(super) const PART_BYTES: usize = 1 << 20;

/// A second handle of a file, for direct I/O, with a window of the file mirrored in memory. It supports one writer at a
/// time.
pub(super) struct DirectWriter {
    file: File,
    /// The buffer of the window. It is one block longer than the window, which starts at an aligned address.
    memory: Vec<u8>,
    aligned: usize,
    /// The file offset of the window. `None` initially, and after another handle has written to that range.
    begin: Option<u64>,
}

impl DirectWriter {
    /// Opens `file` for direct I/O. Fails if the file system or platform does not support it.
    pub(super) fn open(file: &File) -> io::Result<DirectWriter> {
        let file = system::open_direct(file)?;
        let memory = vec![0; WINDOW_BYTES + BLOCK_BYTES];
        let aligned = memory.as_ptr().align_offset(BLOCK_BYTES);
        Ok(DirectWriter { file, memory, aligned, begin: None })
    }

    /// Invalidates the window if it overlaps a range that another handle has written.
    pub(super) fn forget(&mut self, written: Range<u64>) {
        let overlaps = |begin: u64| written.start < begin + WINDOW_BYTES as u64 && begin < written.end;
        self.begin = self.begin.filter(|begin| !overlaps(*begin));
    }

    /// Writes with direct I/O, bypassing the OS page cache. Returns false and does nothing if the write is unsuitable
    /// for direct I/O. `file` is the ordinary handle.
    pub(super) fn write_at(&mut self, file: &File, offset: u64, bytes: &[u8]) -> io::Result<bool> {
        let block = BLOCK_BYTES as u64;
        let first = offset / block * block;
        let end = (offset + bytes.len() as u64).next_multiple_of(block);
        if bytes.is_empty() || end - first > WINDOW_BYTES as u64 {
            return Ok(false);
        }
        let window = &mut self.memory[self.aligned..self.aligned + WINDOW_BYTES];
        let begin = match self.begin.filter(|begin| *begin <= first && end <= begin + WINDOW_BYTES as u64) {
            Some(begin) => begin,
            None => {
                let length_bytes = file.metadata()?.len();
                if first + WINDOW_BYTES as u64 > length_bytes {
                    return Ok(false);
                }
                self.begin = None;
                file.read_exact_at(window, first)?;
                first
            }
        };
        let at = (offset - begin) as usize;
        window[at..at + bytes.len()].copy_from_slice(bytes);
        let blocks = (first - begin) as usize..(end - begin) as usize;
        // After a failure it is unknown what the file holds.
        self.begin = None;
        self.file.write_all_at(&window[blocks], first)?;
        self.begin = Some(begin);
        Ok(true)
    }

    /// Writes any number of bytes with direct I/O. Returns false and does nothing if their last block reaches beyond the file's end.
    pub(super) fn write_long(&mut self, offset: u64, bytes: &[u8]) -> io::Result<bool> {
        let block = BLOCK_BYTES as u64;
        let written = offset..offset + bytes.len() as u64;
        let covered = offset / block * block..written.end.next_multiple_of(block);
        if covered.end > self.file.metadata()?.len() {
            return Ok(false);
        }
        self.forget(written.clone());
        let mut memory = Vec::<u8>::with_capacity(PART_BYTES + BLOCK_BYTES);
        let aligned = memory.as_ptr().align_offset(BLOCK_BYTES);
        for begin in covered.clone().step_by(PART_BYTES) {
            let end = covered.end.min(begin + PART_BYTES as u64);
            memory.resize(aligned + (end - begin) as usize, 0);
            let part = &mut memory[aligned..];
            // The first and the last block keep the bytes that lie outside the write.
            if begin < written.start {
                self.file.read_exact_at(&mut part[..BLOCK_BYTES], begin)?;
            }
            if written.end < end {
                self.file.read_exact_at(&mut part[(end - begin - block) as usize..], end - block)?;
            }
            let from = begin.max(written.start);
            let new = &bytes[(from - offset) as usize..(end.min(written.end) - offset) as usize];
            part[(from - begin) as usize..][..new.len()].copy_from_slice(new);
            self.file.write_all_at(part, begin)?;
        }
        Ok(true)
    }
}
