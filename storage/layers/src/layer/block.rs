//! [`Block`]: a decoded block as the cache keeps it, with a directory of its pages.
//!
//! Each entry of a block is encoded relative to its predecessor, and a block may have thousands of them. The directory lets a
//! read begin near its page. It exists only in memory.

use std::sync::Arc;

use alluvium_storage::{Lsn, PageNo};
use bytes::Bytes;

use super::format::{BlockHandle, Entries, PageBoundary};
use super::spare_buffers::SpareBuffers;

/// The least distance between two places in the directory. A read passes fewer bytes than this before its page.
pub(super) const STRIDE_BYTES: usize = 512;

/// The entries of a block, after their verification and decompression.
#[derive(Debug)]
pub(super) struct Block {
    raw: Bytes,
    start_lsn: Lsn,
    first_page: PageNo,
    /// Some places at which a page's entries begin, in ascending order.
    directory: Vec<PageBoundary>,
    /// The destination of the block's memory when the block is dropped.
    spares: Arc<SpareBuffers>,
}

impl Block {
    /// Builds the directory of a decoded block. `start_lsn` is the start LSN of the block's layer.
    pub fn new(raw: Bytes, start_lsn: Lsn, handle: &BlockHandle, spares: Arc<SpareBuffers>) -> Block {
        let mut entries = Entries::new(raw.clone(), start_lsn, handle.first_page);
        let mut directory: Vec<PageBoundary> = Vec::new();
        let mut before = PageBoundary { previous_page: handle.first_page, offset: 0 };
        // A malformed entry ends the directory. It is reported by the read that reaches it.
        while before.previous_page < handle.last_page
            && let Some(Ok((page, _, span))) = entries.next_span()
        {
            if page > before.previous_page
                && before.offset >= directory.last().map_or(0, |last| last.offset) + STRIDE_BYTES
            {
                directory.push(before);
            }
            before = PageBoundary { previous_page: page, offset: span.end };
        }
        Block { raw, start_lsn, first_page: handle.first_page, directory, spares }
    }

    /// Returns the memory of the entries and of the directory.
    pub fn memory_bytes(&self) -> usize {
        self.raw.len() + self.directory.capacity() * size_of::<PageBoundary>()
    }

    /// Returns all entries.
    pub fn entries(&self) -> Entries {
        Entries::new(self.raw.clone(), self.start_lsn, self.first_page)
    }

    /// Returns the entries of a page and of all later pages. A few entries of earlier pages may precede them.
    pub fn entries_from(&self, page: PageNo) -> Entries {
        let mut entries = self.entries();
        let passed = self.directory.partition_point(|boundary| boundary.previous_page < page);
        if let Some(boundary) = self.directory[..passed].last() {
            entries.skip_to(*boundary);
        }
        entries
    }
}

impl Drop for Block {
    fn drop(&mut self) {
        self.spares.give_back(std::mem::take(&mut self.raw));
    }
}
