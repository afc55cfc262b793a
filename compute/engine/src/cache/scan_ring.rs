//! [`ScanRing`]: the leaves that a long scan reads from the disk cache past the shared memory.
//!
//! Such a leaf would otherwise cost a system call of its own, and would be installed, evicted and offered to the disk cache again
//! without a second use. A scan first installs as many leaves as fill a quarter of the memory, so a table that fits gets there.

use std::collections::VecDeque;
use std::sync::Arc;

use alluvium_base::page_reads::Tier;
use alluvium_pagecache::disk::Found;
use alluvium_storage::btree::MAX_LEAVES_AHEAD;
use alluvium_storage::page::{PAGE_SIZE_BYTES, Page};
use alluvium_storage::{Lsn, PageNo};
use tokio::time::Instant;

use super::batch::MAX_SCAN_PAGES;
use super::{PageCache, statistics};

/// The fraction (1/n) of the memory that one scan fills before it uses its ring.
const INSTALLED_SHARE: usize = 4;
/// The number of leaves that are read at once: 128 KiB, which stay in the processor's cache until they are used.
const RING_PAGES: usize = 16;

/// The state of one scan's reads from the disk cache.
#[derive(Default)]
pub(super) struct ScanRing {
    /// The number of leaves that the scan has not found in memory.
    missed_pages: usize,
    /// The entries of the leaves that the scan will need, in its order.
    announced: VecDeque<Found>,
    /// The contents of the first entries of `announced`, from `next_read` on.
    read: Vec<[u8; PAGE_SIZE_BYTES]>,
    next_read: usize,
}

impl ScanRing {
    /// Takes the next leaves of a scan at `at`. Returns those that must be prefetched into the shared memory.
    pub(super) fn announce(&mut self, cache: &PageCache, leaves: &[PageNo], at: Lsn) -> Vec<PageNo> {
        let mut missing = cache.missing(&mut leaves.iter().copied(), at);
        self.missed_pages += missing.len();
        let is_long = self.missed_pages > cache.capacity_pages() as usize / INSTALLED_SHARE;
        let Some(disk) = cache.lower.disk.as_ref().filter(|_| is_long) else { return missing };
        let mut entries = Vec::new();
        missing.retain(|page| {
            cache.awaits_log(*page, at) || cache.find_on_disk(*page, at).map(|found| entries.push(found)).is_none()
        });
        disk.read_ahead(&entries);
        self.announced.extend(entries);
        // A cursor that seeks elsewhere leaves its entries behind.
        self.skip(self.announced.len().saturating_sub(2 * MAX_SCAN_PAGES));
        missing
    }

    fn skip(&mut self, entries: usize) {
        self.announced.drain(..entries);
        self.next_read += entries;
    }

    /// Returns a leaf that was announced. Returns `None` for any other page, and if the disk cache has lost the leaf.
    #[inline]
    pub(super) fn take(&mut self, cache: &PageCache, page: PageNo) -> Option<Arc<Page>> {
        let position = self.announced.iter().take(MAX_LEAVES_AHEAD).position(|found| found.page == page)?;
        self.skip(position);
        self.take_first(cache)
    }

    fn take_first(&mut self, cache: &PageCache) -> Option<Arc<Page>> {
        if self.next_read >= self.read.len() && !self.fill(cache) {
            return None;
        }
        let found = self.announced.pop_front().expect("the page is announced");
        let mut page = Arc::<Page>::default();
        Arc::get_mut(&mut page).expect("the page is new").restore(|bytes| {
            *bytes = self.read[self.next_read];
            true
        });
        self.next_read += 1;
        if page.lsn() != found.page_lsn {
            return None;
        }
        cache.working_set.add(found.page);
        cache.counters.reads.fetched(Tier::Disk, 1);
        statistics::charge(Tier::Disk, 1);
        Some(page)
    }

    /// Reads the first announced leaves. If one of them is lost, all are left to the usual reads.
    fn fill(&mut self, cache: &PageCache) -> bool {
        let disk = cache.lower.disk.as_ref().expect("leaves are announced only with a disk cache");
        let began = Instant::now();
        let count = self.announced.len().min(RING_PAGES);
        self.read.resize(count, [0; PAGE_SIZE_BYTES]);
        self.next_read = 0;
        let is_read = disk.read_many(&self.announced.make_contiguous()[..count], &mut self.read);
        cache.counters.reads.waited(0, began.elapsed());
        if !is_read {
            self.skip(count);
        }
        is_read
    }
}
