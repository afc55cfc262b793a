//! Warm-up: fills memory and the disk cache from a list of pages, and lists what they hold.

use std::sync::atomic::Ordering;
use std::time::Duration;

use alluvium_pagecache::disk::Demand;
use alluvium_pagecache::page_list::{MAX_LISTED_DISK_PAGES, PageList};
use alluvium_pageserver_api::client::{GetPage, PageImage, Priority};
use alluvium_storage::page::{PAGE_SIZE_BYTES, Page};
use alluvium_storage::{Lsn, PageNo};
use bytes::Bytes;
use futures::StreamExt;
use tokio::time::sleep;

use super::lower::Route;
use super::pool::Frame;
use super::{MAX_PAGES, PageCache};
use crate::cache::reclamation;

/// The bounds of the pages of one batch. A page server reads a large batch like a long scan: in runs, and past its caches.
const MIN_BATCH_PAGES: usize = 64;
const MAX_BATCH_PAGES: usize = 256;
/// The number of batches in flight. Together they stay within what a page server admits of one compute's background reads.
const BATCHES_IN_FLIGHT: usize = 2;
/// The fraction (1/n) of the memory that one batch may take.
const BATCH_SHARE: usize = 16;
/// The pages that are offered to the disk cache at a time. Its queue has room for twice as many.
const OFFERED_PAGES: usize = 64;
/// Pause after a transient error.
const RETRY_AFTER: Duration = Duration::from_millis(200);
/// Warm-up ends after so many failed requests in a row.
const MAX_FAILURES: u32 = 50;
/// The pause while the disk cache's queue is full. A batch waits for at most `MAX_QUEUE_PAUSES` of them.
const QUEUE_PAUSE: Duration = Duration::from_millis(2);
const MAX_QUEUE_PAUSES: u32 = 500;

/// The place into which cache warm-up loads a page.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Target {
    /// Free memory, else the disk cache.
    FreeMemory,
    /// Memory, at the cost of other pages.
    Memory,
    Disk,
}

impl PageCache {
    /// The pages whose current versions are in memory, and those of the disk cache.
    pub(crate) fn pages_in_use(&self) -> PageList {
        let headers = (1..self.pool.touched_frames()).map(|index| self.pool.header(Frame(index)));
        let current = headers.filter(|header| header.linked.load(Ordering::Acquire) && header.is_current());
        let mut memory: Vec<PageNo> = current.map(|header| header.page()).collect();
        memory.sort_unstable();
        memory.dedup();
        let mut disk = self.lower.disk.as_ref().map(|disk| disk.pages(MAX_LISTED_DISK_PAGES)).unwrap_or_default();
        disk.retain(|page| memory.binary_search(page).is_err());
        disk.sort_unstable();
        PageList { memory, disk }
    }

    /// Whether memory or the disk cache has unused room. Eviction frees somewhat more than its target, which does not count.
    pub(crate) fn has_unused_room(&self) -> bool {
        let disk = self.lower.disk.as_ref().map(|disk| disk.status());
        self.pool.available() > 2 * self.free_target() || disk.is_some_and(|disk| !disk.is_full)
    }

    /// Divides pages into those that memory can hold, and the others.
    fn split_by_room<'a>(&self, pages: &'a [PageNo]) -> (&'a [PageNo], &'a [PageNo]) {
        pages.split_at(pages.len().min((self.pool.limit() - self.free_target()) as usize))
    }

    async fn warm_all(&self, pages: &[PageNo], target: Target) -> bool {
        self.warm_while(pages, target, &|| true).await
    }

    /// Warms pages in batches, for as long as `goes_on`. False if the page servers did not answer.
    async fn warm_while(&self, pages: &[PageNo], target: Target, goes_on: &(dyn Fn() -> bool + Sync)) -> bool {
        // A cache node must answer within milliseconds, or it counts as failed.
        let most_pages = if self.lower.nodes().is_some() { MIN_BATCH_PAGES } else { MAX_BATCH_PAGES };
        let mut batches = pages.chunks((self.pool.limit() as usize / BATCH_SHARE).clamp(MIN_BATCH_PAGES, most_pages));
        let mut running = futures::stream::FuturesUnordered::new();
        loop {
            while running.len() < BATCHES_IN_FLIGHT
                && goes_on()
                && let Some(batch) = batches.next()
            {
                running.push(self.warm_batch(batch, target));
            }
            match running.next().await {
                Some(true) => {}
                ended => return ended.is_none(),
            }
        }
    }

    /// Brings pages into memory, where they displace others. False if the page servers did not answer.
    pub(crate) async fn warm_memory(&self, pages: &[PageNo]) -> bool {
        self.warm_all(self.split_by_room(pages).0, Target::Memory).await
    }

    /// Fetches up to `max_fetches` of the pages whose copies in the disk cache are outdated or missing. A full cache gets no missing
    /// page. Returns the number of pages that were examined, or `None` if the page servers did not answer.
    pub(crate) async fn refresh(&self, pages: &[PageNo], max_fetches: usize) -> Option<usize> {
        let Some(disk) = &self.lower.disk else { return Some(pages.len()) };
        let is_full = disk.status().is_full;
        let at = self.positions.durable();
        let mut stale = Vec::new();
        let mut examined = 0;
        for page in pages {
            if stale.len() == max_fetches {
                break;
            }
            examined += 1;
            if page.0 < MAX_PAGES
                && (!is_full || disk.has_some_version(*page))
                && self.warm_request(*page, at, Target::Disk).is_some()
            {
                stale.push(*page);
            }
        }
        self.warm_all(&stale, Target::Disk).await.then_some(examined)
    }

    /// Fetches the listed pages that are not cached, as far as there is room. With `evicts` they displace other pages of the disk
    /// cache. False if the page servers did not answer.
    pub(crate) async fn warm_up(&self, list: &PageList, evicts: bool) -> bool {
        let (for_memory, overflow) = self.split_by_room(&list.memory);
        if !self.warm_all(for_memory, Target::FreeMemory).await {
            return false;
        }
        let Some(disk) = &self.lower.disk else { return true };
        let disk_pages = (disk.status().capacity_bytes / PAGE_SIZE_BYTES as u64) as usize;
        // Pages evicted from memory need their slots, too.
        let room_pages = disk_pages.saturating_sub(for_memory.len());
        let pages: Vec<PageNo> = overflow.iter().chain(&list.disk).take(room_pages).copied().collect();
        self.warm_while(&pages, Target::Disk, &|| evicts || !disk.status().is_full).await
    }

    async fn warm_batch(&self, pages: &[PageNo], target: Target) -> bool {
        let mut pages: Vec<PageNo> = pages.iter().copied().filter(|page| page.0 < MAX_PAGES).collect();
        for _ in 0..MAX_FAILURES {
            let at = self.positions.durable();
            let requests: Vec<GetPage> =
                pages.drain(..).filter_map(|page| self.warm_request(page, at, target)).collect();
            if requests.is_empty() {
                tokio::task::yield_now().await;
                return true;
            }
            let answers = self.lower.get_pages(&requests, Route::AnyTier).await;
            for (number, (request, (answer, _))) in requests.iter().zip(answers).enumerate() {
                if number.is_multiple_of(OFFERED_PAGES) {
                    // The runtime's thread also serves sessions.
                    tokio::task::yield_now().await;
                    self.wait_for_disk_queue(OFFERED_PAGES).await;
                }
                match answer {
                    Ok(image) => self.keep_warm(request, &image, target),
                    Err(error) if error.is_transient() => pages.push(request.page),
                    // The list may be older or newer than this compute's state.
                    Err(_) => {}
                }
            }
            self.wake_upkeep();
            self.wake_disk_writer();
            if pages.is_empty() {
                return true;
            }
            sleep(RETRY_AFTER).await;
        }
        false
    }

    /// Returns the request that fetches a page for warm-up, or `None` if the page is already cached or there is no room
    /// for it.
    fn warm_request(&self, page: PageNo, at: Lsn, target: Target) -> Option<GetPage> {
        {
            let guard = reclamation::pin();
            if let Some(frame) = self.current(page, &guard) {
                if target == Target::Memory {
                    self.pool.header(frame).touch();
                }
                return None;
            }
        }
        let request = self.request_for(page, at, Priority::Background);
        let is_done = match &self.lower.disk {
            Some(disk) if target == Target::Disk => disk.holds(&request),
            Some(disk) => disk.holds(&request) && (!self.has_room(target) || self.warm_from_disk(page, at)),
            None => !self.has_room(target),
        };
        (!is_done).then_some(request)
    }

    fn has_room(&self, target: Target) -> bool {
        match target {
            Target::FreeMemory => self.pool.available() > self.free_target(),
            Target::Memory => true,
            Target::Disk => false,
        }
    }

    async fn wait_for_disk_queue(&self, pages: usize) {
        let Some(disk) = &self.lower.disk else { return };
        for _ in 0..MAX_QUEUE_PAUSES {
            if disk.queue_room() >= pages {
                return;
            }
            self.wake_disk_writer();
            sleep(QUEUE_PAUSE).await;
        }
    }

    fn keep_warm(&self, request: &GetPage, image: &PageImage, target: Target) {
        self.counters.warmed_pages.fetch_add(1, Ordering::Relaxed);
        if self.has_room(target) && self.install_unpinned(request, image) {
            return;
        }
        if let Some(disk) = &self.lower.disk
            && let Some(validity) = self.lower.validity_of(request, image)
            && let Ok(content) = Page::open(&image.bytes, self.branch, request.page)
            && content.lsn() == image.page_lsn
        {
            disk.offer(request.page, validity, Demand::Write, || Bytes::copy_from_slice(content.bytes()));
        }
    }

    /// Puts a page into a free frame. A failure is reported when a statement needs the page.
    fn install_unpinned(&self, request: &GetPage, image: &PageImage) -> bool {
        let Some(frame) = self.pool.take() else { return false };
        self.accept(request.page, request.at, frame, image).map(|frame| self.pool.unpin(frame)).is_ok()
    }

    /// Moves a page of the disk cache into a free frame.
    fn warm_from_disk(&self, page: PageNo, at: Lsn) -> bool {
        let restored = self.find_on_disk(page, at).and_then(|found| self.restore(&found, at, self.pool.take()?));
        restored.map(|frame| self.pool.unpin(frame)).is_some()
    }

    /// Returns the pages that may have changed since this compute opened and after `since`, each with an LSN not below its last
    /// durable change. They are in no order, and a page may appear with lower LSNs too. Takes time in proportion to the cache and the result.
    pub(crate) fn changed_after(&self, since: Lsn) -> Vec<(PageNo, Lsn)> {
        let mut changed = Vec::new();
        for bucket in self.directory.buckets().iter().filter(|bucket| bucket.first.load(Ordering::Acquire) != 0) {
            let _chain = bucket.chain.lock();
            let headers = bucket.frames(&self.pool).map(|frame| self.pool.header(frame));
            changed.extend(headers.map(|header| (header.page(), header.lsn())).filter(|(_, lsn)| *lsn > since));
        }
        // The table comes last, because eviction records a page there before it unlinks the page.
        self.last_changes.list_after(since, &mut changed);
        changed
    }
}
