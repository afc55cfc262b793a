//! Batched reads: many missing pages for one round trip.
//!
//! A *load* fetches pages that a statement needs now. It waits for them, at the priority of any other miss. A *prefetch* fetches
//! pages that a scan will probably need. It does not wait, has a lower priority, and is dropped if no frame can be freed soon.
//! Neither keeps pages in memory, nor reports a damaged one: the read that needs the page does both.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use alluvium_base::page_reads::Tier;
use alluvium_pagecache::disk::Demand;
use alluvium_pageserver_api::client::{PageError, PageImage, Priority};
use alluvium_storage::btree::{self, Depth, MAX_LEAVES_AHEAD};
use alluvium_storage::{Lsn, PageNo, TreeId};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::time::Instant;

use super::fetch::{Answer, FetchGuard};
use super::lower::Route;
use super::{CacheError, Frame, PageCache, SnapshotReader, statistics};
use crate::cache::reclamation;

/// The maximum number of pages in one batched read (8 MiB).
const MAX_BATCH_PAGES: usize = 1024;
/// The fraction (1/n) of the cache that one batched read may replace.
const BATCH_SHARE: usize = 8;
/// The number of pages per request. A batched read sends all its requests at once, so that the page server builds some
/// pages while the compute verifies others.
const REQUEST_PAGES: usize = 64;
/// The fraction (1/n) of the cache that all batched reads together may replace. A fetched page is exempt from eviction
/// until about that much has been replaced.
const LOADS_SHARE: usize = 4;
/// The size below which a batched read does not count as concurrent with others. Concurrency never shrinks a batch
/// below this size.
const LEAST_BATCH_PAGES: usize = 16;
/// The most leaves that all long scans together keep prefetched (32 MiB). A page server admits that many from one compute.
pub(super) const MAX_SCAN_PAGES: usize = 4096;
/// The number of pages per request of a long scan. The request is divided among the shards, and each shard joins its pages into
/// few reads.
const SCAN_REQUEST_PAGES: usize = 512;
/// The pauses before a prefetch asks again for the pages that a page server has refused as overloaded. A scan would otherwise
/// fetch each of these pages with a round trip of its own.
const OVERLOAD_PAUSES_MS: [u64; 7] = [5, 10, 20, 50, 100, 200, 400];
/// The pause of a prefetch that finds no frame. Evicted frames become free once concurrent readers have moved on.
const FRAME_PAUSE: Duration = Duration::from_millis(1);
/// The most such pauses of one request.
const MAX_FRAME_PAUSES: u32 = 20;

/// Returns the number of leaves that each of `scans` long scans may keep prefetched, in a cache of `capacity_pages`.
pub(super) fn scan_window(capacity_pages: usize, scans: usize) -> usize {
    let share = capacity_pages / LOADS_SHARE / scans.max(1);
    share.clamp(LEAST_BATCH_PAGES, (MAX_SCAN_PAGES / scans.max(1)).max(MAX_LEAVES_AHEAD))
}

/// An estimate of the number of statements that read in batches at the same time.
#[derive(Default)]
pub(super) struct Loads {
    running: AtomicUsize,
    /// The recent peak of concurrent batched reads. It decays by one with each batch, because a statement does not read
    /// all the time.
    recent: AtomicUsize,
}

/// A guard that counts a batched read as running until it is dropped.
pub(super) struct RunningLoad<'a>(&'a Loads);

impl Loads {
    pub(super) fn begin(&self) -> RunningLoad<'_> {
        let running = self.running.fetch_add(1, Ordering::Relaxed) + 1;
        self.recent.store(running.max(self.recent.load(Ordering::Relaxed).saturating_sub(1)), Ordering::Relaxed);
        RunningLoad(self)
    }
}

impl Drop for RunningLoad<'_> {
    fn drop(&mut self) {
        self.0.running.fetch_sub(1, Ordering::Relaxed);
    }
}

impl PageCache {
    /// The number of pages that the next load should fetch. Concurrent statements get less, or they would evict each other's batches.
    pub(crate) fn batch_pages(&self) -> usize {
        let loads = self.loads.recent.load(Ordering::Relaxed).max(1);
        (self.capacity_pages() as usize / (LOADS_SHARE * loads)).max(LEAST_BATCH_PAGES).min(self.most_batch_pages())
    }

    /// Returns the number of pages that a batched read should fetch if no other statement is reading.
    fn most_batch_pages(&self) -> usize {
        (self.capacity_pages() as usize / BATCH_SHARE).clamp(1, MAX_BATCH_PAGES)
    }

    /// Loads the pages on the B-tree paths to the given sorted keys, as of `at`. The caller must keep that LSN
    /// registered as a snapshot.
    pub(crate) fn load_paths(
        self: &Arc<Self>,
        trees: &[(TreeId, Vec<&[u8]>)],
        at: Lsn,
        depth: Depth,
    ) -> Result<(), CacheError> {
        btree::load_paths(&SnapshotReader::new(self.clone(), at), trees, depth).or_else(CacheError::in_read_ahead)
    }

    /// Loads the page versions that are valid at `at`. Must not be called under an epoch guard.
    pub(crate) fn load_batch(self: &Arc<Self>, pages: &[PageNo], at: Lsn) -> Result<(), CacheError> {
        let mut missing = self.spare_cached(pages, at);
        let _running = (missing.len() >= LEAST_BATCH_PAGES).then(|| self.loads.begin());
        // Neighbours share a shard, and blocks of its layers.
        missing.sort_unstable();
        for (number, part) in missing.chunks(self.most_batch_pages()).enumerate() {
            if number > 0 && pages.len() <= self.capacity_pages() as usize / 2 {
                self.spare_cached(pages, at);
            }
            self.load_missing(part.to_vec(), at)?;
        }
        Ok(())
    }

    /// Protects the pages that are in memory from eviction for a while, and returns the other pages. A page evicted by
    /// the rest of its own batch would need a separate round trip.
    fn spare_cached(&self, pages: &[PageNo], at: Lsn) -> Vec<PageNo> {
        let guard = reclamation::pin();
        let mut missing = Vec::new();
        for page in pages {
            match self.find(*page, at, &guard) {
                Some(frame) => self.spare(frame, 0),
                None => missing.push(*page),
            }
        }
        missing
    }

    fn load_missing(self: &Arc<Self>, mut pages: Vec<PageNo>, at: Lsn) -> Result<(), CacheError> {
        pages.iter().try_for_each(|page| self.wait_until_fetchable(*page, at))?;
        if (self.pool.available() as usize) < 2 * pages.len() {
            self.wake_upkeep();
        }
        self.read_from_disk(&mut pages, at, Priority::Foreground);
        let claims = pages.chunks(REQUEST_PAGES).filter_map(|pages| self.claim(pages));
        let mut requests: FuturesUnordered<_> =
            claims
                .map(|claim| async move {
                    (self.request(&claim.pages, at, Priority::Foreground, Route::AnyTier).await, claim)
                })
                .collect();
        if requests.is_empty() {
            return Ok(());
        }
        // A wait for a frame would hold up the other requests, so pages without one are installed afterwards.
        let mut without_frame = Vec::new();
        self.round_trip(pages.len(), async {
            while let Some((answers, claim)) = requests.next().await {
                for (page, (answer, tier)) in claim.pages.iter().zip(answers) {
                    match answer {
                        Ok(image) => match self.frame_at_hand() {
                            Some(frame) => self.publish(*page, at, frame, &image, tier),
                            None => without_frame.push((*page, image, tier)),
                        },
                        Err(error) if error.is_transient() => return Err(error),
                        Err(_) => {}
                    }
                }
            }
            Ok::<(), PageError>(())
        })??;
        for (page, image, tier) in without_frame {
            self.publish(page, at, self.take_frame()?, &image, tier);
        }
        Ok(())
    }

    /// Asks for pages that a scan will soon need, without waiting for the network.
    pub(crate) fn prefetch(self: &Arc<Self>, pages: &mut dyn Iterator<Item = PageNo>, at: Lsn) {
        self.prefetch_missing(self.missing(&mut pages.take(MAX_LEAVES_AHEAD), at), at, REQUEST_PAGES, Demand::Lookup);
    }

    /// Asks for the next leaves of a long scan, without waiting for the network. Returns the number of leaves that the scan may
    /// keep prefetched.
    pub(crate) fn prefetch_leaves(self: &Arc<Self>, leaves: &[PageNo], at: Lsn) -> usize {
        let window = scan_window(self.capacity_pages() as usize, self.long_scans.count());
        let missing = self.missing(&mut leaves.iter().copied(), at);
        // A cache node must answer within milliseconds, or it counts as failed. It could not do that behind a large window.
        let is_streamed = self.lower.nodes().is_none();
        let request_pages = if is_streamed { SCAN_REQUEST_PAGES } else { REQUEST_PAGES };
        let is_remote = self.prefetch_missing(missing, at, request_pages, Demand::LongScan);
        // A large window only hides the latency of the network. Pages from the local disk are best used while the processor's
        // cache has them.
        if is_remote && is_streamed { window } else { window.min(MAX_LEAVES_AHEAD) }
    }

    /// Prefetches pages that are not in memory, with requests of `request_pages`. Returns whether any must come over the network.
    fn prefetch_missing(
        self: &Arc<Self>,
        mut pages: Vec<PageNo>,
        at: Lsn,
        request_pages: usize,
        demand: Demand,
    ) -> bool {
        pages.retain(|page| !self.awaits_log(*page, at));
        if pages.is_empty() {
            return false;
        }
        if (self.pool.available() as usize) < 2 * pages.len().max(MAX_LEAVES_AHEAD) {
            self.wake_upkeep();
        }
        self.read_from_disk(&mut pages, at, Priority::Prefetch);
        for claim in pages.chunks(request_pages).filter_map(|pages| self.claim(pages)) {
            // UNSUPERVISED: the task fetches a bounded number of pages into frames of the shared cache.
            self.runtime.spawn(self.clone().fetch_ahead(claim, at, demand));
        }
        !pages.is_empty()
    }

    /// Fetches and installs the claimed pages of a prefetch.
    async fn fetch_ahead(self: Arc<Self>, claim: FetchGuard, at: Lsn, demand: Demand) {
        let mut pages = claim.pages.to_vec();
        let mut pauses_ms = OVERLOAD_PAUSES_MS.into_iter();
        loop {
            let answers = self.ask(&pages, at, Priority::Prefetch, Route::AnyTier).await;
            pages = self.install_prefetched(&pages, answers, at, demand).await;
            let Some(pause_ms) = pauses_ms.next().filter(|_| !pages.is_empty()) else { return };
            tokio::time::sleep(Duration::from_millis(pause_ms)).await;
        }
    }

    /// Installs the answers of a prefetch. Returns the pages that were refused because of overload.
    async fn install_prefetched(&self, pages: &[PageNo], answers: Vec<Answer>, at: Lsn, demand: Demand) -> Vec<PageNo> {
        let mut refused = Vec::new();
        let mut pauses = 0;
        for (number, (page, (answer, tier))) in pages.iter().zip(answers).enumerate() {
            if number > 0 && number.is_multiple_of(REQUEST_PAGES) {
                // The runtime's thread also serves sessions.
                tokio::task::yield_now().await;
            }
            match answer {
                Ok(image) => loop {
                    if let Some(frame) = self.frame_at_hand() {
                        if let Ok(frame) = self.accept(*page, at, frame, &image) {
                            self.pool.header(frame).demand.store(demand as u8, Ordering::Relaxed);
                            self.count_and_unpin(frame, tier, Priority::Prefetch);
                        }
                        break;
                    }
                    if pauses == MAX_FRAME_PAUSES {
                        break;
                    }
                    pauses += 1;
                    tokio::time::sleep(FRAME_PAUSE).await;
                },
                Err(PageError::Overloaded { .. }) => refused.push(*page),
                Err(_) => {}
            }
        }
        refused
    }

    /// Returns the pages that have no version in memory that is valid at `at`.
    pub(super) fn missing(&self, pages: &mut dyn Iterator<Item = PageNo>, at: Lsn) -> Vec<PageNo> {
        let guard = reclamation::pin();
        pages.filter(|page| self.find(*page, at, &guard).is_none()).collect()
    }

    /// Installs the pages that the local disk has, and removes them from `pages`.
    fn read_from_disk(&self, pages: &mut Vec<PageNo>, at: Lsn, priority: Priority) {
        let Some(disk) = &self.lower.disk else { return };
        let mut entries = Vec::new();
        pages.retain(|page| self.find_on_disk(*page, at).map(|found| entries.push(found)).is_none());
        if entries.is_empty() {
            return;
        }
        let began = Instant::now();
        let mut is_read_ahead = false;
        for (number, found) in entries.iter().enumerate() {
            // Any read may be the first that waits for the device.
            is_read_ahead = is_read_ahead || disk.read_ahead(&entries[number..]);
            let Some(frame) = self.frame_at_hand() else { continue };
            match self.restore(found, at, frame) {
                Some(frame) => self.count_and_unpin(frame, Tier::Disk, priority),
                None => pages.push(found.page),
            }
        }
        self.counters.reads.waited(0, began.elapsed());
    }

    /// Installs a page that a statement waits for, unless it is damaged.
    fn publish(&self, page: PageNo, at: Lsn, frame: Frame, image: &PageImage, tier: Tier) {
        if let Ok(frame) = self.accept(page, at, frame, image) {
            self.count_and_unpin(frame, tier, Priority::Foreground);
        }
    }

    /// Counts a page that has been installed. A prefetched page is charged to the statement that uses it.
    fn count_and_unpin(&self, frame: Frame, tier: Tier, priority: Priority) {
        self.counters.reads.fetched(tier, 1);
        match priority {
            Priority::Foreground => statistics::charge(tier, 1),
            _ => self.pool.header(frame).prefetched_from.store(tier as u8, Ordering::Relaxed),
        }
        self.pool.unpin(frame);
    }
}
