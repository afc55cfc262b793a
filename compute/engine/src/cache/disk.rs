//! Reads of the disk cache: one read into the page's frame and one checksum, on the calling thread.
//!
//! The disk cache holds pages as they are in memory, unsealed. Its reads are not single-flight: two threads that read the same page
//! at once cost less than the bookkeeping would, and only one copy is installed. The disk itself reports a
//! [wait event](crate::blocking::wait_for_disk), if a read misses the kernel's cache.

use alluvium_base::page_reads::Tier;
use alluvium_pagecache::disk::Found;
use alluvium_pageserver_api::client::Priority;
use alluvium_storage::{Lsn, PageNo};
use tokio::time::Instant;

use super::{CacheError, Frame, PageCache, PinnedPage, statistics};

impl PageCache {
    /// Loads and pins the page version that is valid at `at`, if the disk cache has it. `take` supplies the frame.
    pub(super) fn load_from_disk(
        &self,
        page: PageNo,
        at: Lsn,
        take: impl Fn(&Self) -> Result<Frame, CacheError>,
    ) -> Result<Option<PinnedPage>, CacheError> {
        let Some(found) = self.find_on_disk(page, at) else { return Ok(None) };
        let began = Instant::now();
        let Some(frame) = self.restore(&found, at, take(self)?) else { return Ok(None) };
        self.counters.reads.waited(0, began.elapsed());
        self.counters.reads.fetched(Tier::Disk, 1);
        statistics::charge(Tier::Disk, 1);
        Ok(Some(PinnedPage::new(self, frame)))
    }

    /// Returns the disk cache's entry for the page version that is valid at `at`.
    pub(super) fn find_on_disk(&self, page: PageNo, at: Lsn) -> Option<Found> {
        self.lower.disk.as_ref()?.find(&self.request_for(page, at, Priority::Foreground))
    }

    /// Reads a disk cache entry into `frame` and makes it visible to readers. Returns the pinned frame that holds the
    /// page, or `None` on a miss. `frame` is freed if it is not used.
    pub(super) fn restore(&self, found: &Found, at: Lsn, frame: Frame) -> Option<Frame> {
        // SAFETY: taken by the caller and not published yet.
        let content = unsafe { self.pool.page_mut(frame) };
        let is_read = content.restore(|bytes| self.lower.disk.as_ref().is_some_and(|disk| disk.read(found, bytes)));
        if !is_read || content.lsn() != found.page_lsn {
            self.pool.give_back(frame);
            return None;
        }
        self.working_set.add(found.page);
        self.install(found.page, frame, found.page_lsn, at).ok()
    }
}
