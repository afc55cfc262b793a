//! Cache eviction: drops old versions that no snapshot needs and pages not used for long, and pre-faults memory.
//!
//! One thread does both, outside the sequencer. *Collection* looks at replaced versions by interval: one that
//! no snapshot reads, and that the durable LSN has passed, goes. What snapshots protect stays up to a budget,
//! beyond which it goes too (and is fetched again if it is really asked for). *Eviction* is a clock over all
//! frames. It offers current versions to the lower tiers, and a second thread writes those of the disk cache.
//!
//! A commit that copies many leaves does not wait for that thread. It collects first, and thus reuses the frames that the previous
//! commit has read, instead of frames that are cold or have never been touched.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use alluvium_base::system::priority::has_low_priority;
use alluvium_pagecache::disk::Demand;
use alluvium_storage::{Lsn, PageNo, TreeId};
use tokio::time::Instant;

use super::eviction_pace::{IDLE_PAUSE, IDLE_ROUNDS, Observation, Pace};
use super::pool::{Frame, frames_of};
use super::{PageCache, Replaced};
use crate::cache::reclamation;
use crate::threads::{self, Thread};

/// The interval at which the disk cache's writer runs when it is not woken.
const WRITER_PAUSE: Duration = Duration::from_millis(100);
/// Old versions may take this part of the memory (1/n).
const OLD_VERSIONS_SHARE: u32 = 4;
/// A fetched page is spared until this part (1/n) of the frames has been fetched or evicted.
const SPARED_SHARE: u32 = 2;
/// The newest pages of the change feed may take this part of the memory (1/n), and at most 64 MiB.
const FEED_SHARE: u32 = 8;
const MAX_FEED_PAGES: u32 = 8192;
/// Frames evicted at a time.
const EVICT_BATCH: usize = 64;
/// Frames by which the limit falls at a time.
const SHRINK_STEP: u32 = 256;
/// The number of copied leaves from which a commit collects old versions. Fewer do not justify reading all snapshots.
pub(super) const MIN_COPIES_TO_COLLECT: usize = 64;
/// The most old versions that a commit examines for each leaf that it copies. A larger backlog is left to the eviction thread.
pub(super) const MAX_EXAMINED_PER_COPY: usize = 16;

/// The eviction thread and the disk cache's writer. Dropping it stops them.
pub(crate) struct Eviction {
    stop: Arc<AtomicBool>,
    threads: Vec<Thread>,
}

impl Eviction {
    /// Starts the threads.
    pub(crate) fn start(cache: Arc<PageCache>) -> std::io::Result<Self> {
        let stop = Arc::new(AtomicBool::new(false));
        let stopped = stop.clone();
        let for_thread = cache.clone();
        // UNSUPERVISED: the thread evicts pages for all sessions.
        let thread = Thread::spawn("cache-eviction", move || {
            let mut pace = Pace::default();
            while !stopped.load(Ordering::Acquire) {
                for_thread.upkeep_once();
                // The lock must be released before the pause.
                let old_versions = for_thread.collector.lock().len();
                threads::park(pace.pause_after(Observation {
                    free_frames: for_thread.pool.available(),
                    limit_frames: for_thread.pool.limit(),
                    turnover: for_thread.turnover.load(Ordering::Relaxed) + for_thread.versions_made().0,
                    durable: for_thread.positions.durable(),
                    old_versions,
                }));
            }
        })?;
        *cache.eviction.lock() = thread.handle();
        let mut started = Self { stop, threads: vec![thread] };
        if cache.lower.disk.is_some() {
            let stopped = started.stop.clone();
            let for_thread = cache.clone();
            // UNSUPERVISED: the thread writes evicted pages for all sessions.
            let writer = Thread::spawn("disk-cache", move || {
                let Some(disk) = &for_thread.lower.disk else { return };
                let mut idle_rounds = 0;
                while !stopped.load(Ordering::Acquire) {
                    if disk.write_next(Instant::now()) {
                        idle_rounds = 0;
                    } else {
                        idle_rounds += 1;
                        threads::park(if idle_rounds < IDLE_ROUNDS { WRITER_PAUSE } else { IDLE_PAUSE });
                    }
                }
            })?;
            *cache.disk_writer.lock() = writer.handle();
            started.threads.push(writer);
        }
        Ok(started)
    }
}

impl Drop for Eviction {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Release);
        for thread in self.threads.drain(..) {
            if let Some(parked) = thread.handle() {
                parked.unpark();
            }
            if !thread.join() {
                tracing::error!("a thread of the page cache panicked");
            }
        }
    }
}

/// The superseded page versions that cannot be dropped yet.
#[derive(Default)]
pub(super) struct Collector {
    /// Replaced versions whose end is beyond the durable LSN.
    undurable: Vec<Replaced>,
    /// The versions that snapshots still need, keyed by the lowest snapshot that reads them.
    protected: BTreeMap<Lsn, Vec<Replaced>>,
}

impl Collector {
    fn len(&self) -> usize {
        self.undurable.len() + self.protected.values().map(Vec::len).sum::<usize>()
    }
}

impl PageCache {
    pub(super) fn wake_upkeep(&self) {
        if let Some(thread) = &*self.eviction.lock() {
            thread.unpark();
        }
    }

    pub(super) fn wake_disk_writer(&self) {
        if let Some(thread) = &*self.disk_writer.lock() {
            thread.unpark();
        }
    }

    /// Returns the number of frames to keep free: an eighth of the cache, and at most 16 MiB.
    pub(super) fn free_target(&self) -> u32 {
        (self.pool.limit() / 8).min(2048)
    }

    /// Returns the number of free frames beyond those that must remain for cache misses.
    pub(crate) fn spare_frames(&self) -> usize {
        self.pool.available().saturating_sub(self.free_target() / 2) as usize
    }

    /// Evicts pages so that about `frames` frames are [spare](PageCache::spare_frames), as far as that needs no wait.
    pub(crate) fn try_to_spare(&self, frames: usize) {
        let wanted = frames as u32 + self.free_target() / 2;
        // Evicted frames become free two epochs later.
        for _ in 0..frames.div_ceil(EVICT_BATCH) + 2 {
            if self.spare_frames() >= frames || !self.evict_towards(wanted) {
                break;
            }
            reclamation::pin().flush();
        }
    }

    /// Moves the cache's frame limit towards the requested size. The limit is lowered only by the number of free
    /// frames, so that cache misses and commits always find room.
    fn resize(&self) {
        let limit = self.pool.limit();
        let wanted = frames_of(self.scale.of(self.configured_bytes));
        let spare = self.pool.available().saturating_sub(self.free_target() / 2);
        let next = wanted.max(limit.saturating_sub(SHRINK_STEP.min(spare)));
        if next != limit {
            let _residency = self.residency.lock();
            self.pool.set_limit(next);
        }
        self.pool.release_surplus();
    }

    pub(super) fn upkeep_once(&self) {
        self.collect(&mut self.collector.lock());
        self.evict_old_feed();
        self.pool.prefault_ahead();
        let wanted = self.free_target();
        let mut rounds = 0;
        while self.pool.available() < wanted && rounds < 64 {
            rounds += 1;
            if !self.evict_towards(wanted) {
                break;
            }
            reclamation::pin().flush();
        }
        self.resize();
    }

    /// Frees the frames of old versions for a commit that is about to copy `copies` leaves, if that takes little time beside the copies.
    pub(crate) fn collect_before_copies(&self, copies: usize) {
        // A thread of low priority could be preempted for long, while the eviction thread waits for the collector.
        if copies < MIN_COPIES_TO_COLLECT || has_low_priority() {
            return;
        }
        let Some(mut collector) = self.collector.try_lock() else { return };
        let backlog = collector.len() + self.replaced.lock().len();
        if backlog == 0 || backlog > copies * MAX_EXAMINED_PER_COPY {
            return;
        }
        self.collect(&mut collector);
        drop(collector);
        // The frames become free after two epochs, of which their retirement has ended the first.
        reclamation::pin().flush();
    }

    /// Drops the replaced versions that no snapshot needs.
    pub(super) fn collect(&self, collector: &mut Collector) {
        // Reading the snapshots takes time for each session, also while all of them wait.
        if collector.len() == 0 && self.replaced.lock().is_empty() {
            return;
        }
        let durable = self.positions.durable();
        let active = self.snapshots.active();
        let mut looked_at = std::mem::take(&mut *self.replaced.lock());
        looked_at.append(&mut collector.undurable);
        // Protectors that are gone.
        let gone: Vec<Lsn> =
            collector.protected.keys().filter(|lsn| active.binary_search(lsn).is_err()).copied().collect();
        for lsn in gone {
            looked_at.append(&mut collector.protected.remove(&lsn).unwrap_or_default());
        }
        let mut dropped = Vec::new();
        for version in looked_at {
            if version.end > durable {
                collector.undurable.push(version);
                continue;
            }
            let reader = active.partition_point(|lsn| *lsn < version.lsn);
            match active.get(reader).filter(|lsn| **lsn < version.end) {
                Some(protector) => collector.protected.entry(*protector).or_default().push(version),
                None => dropped.push(version),
            }
        }
        let budget = (self.pool.limit() / OLD_VERSIONS_SHARE) as usize;
        while collector.len() > budget
            && let Some((_, versions)) = collector.protected.pop_first()
        {
            dropped.extend(versions);
        }
        let unlinked: Vec<Frame> = dropped
            .iter()
            .filter(|version| self.unlink(version.page, version.frame, version.lsn))
            .map(|version| version.frame)
            .collect();
        self.counters.versions_collected.fetch_add(unlinked.len() as u64, Ordering::Relaxed);
        self.counters.old_versions.store(collector.len() as u64, Ordering::Relaxed);
        self.retire(unlinked);
    }

    /// Notes a new page of the change feed, which is evicted when enough others have followed it.
    pub(crate) fn note_feed_page(&self, tree: TreeId, page: PageNo) {
        let limit = self.pool.limit() as usize;
        let mut pages = self.feed_pages.lock();
        if pages.len() >= limit {
            // The oldest page is left to the clock.
            pages.pop_front();
        }
        pages.push_back((tree, page));
    }

    /// Evicts all but the newest pages of the change feed. The lower tiers do not get them, since a cursor that is behind reads
    /// from the page servers.
    fn evict_old_feed(&self) {
        let kept = (self.pool.limit() / FEED_SHARE).min(MAX_FEED_PAGES) as usize;
        let old: Vec<(TreeId, PageNo)> = {
            let mut pages = self.feed_pages.lock();
            let excess = pages.len().saturating_sub(kept).min(MAX_FEED_PAGES as usize);
            pages.drain(..excess).collect()
        };
        let mut chosen = Vec::new();
        for (tree, page) in old.into_iter().rev() {
            let guard = reclamation::pin();
            let Some(frame) = self.current(page, &guard) else { continue };
            let header = self.pool.header(frame);
            let lsn = header.lsn();
            if lsn > self.positions.durable() || header.is_pinned() {
                self.feed_pages.lock().push_front((tree, page));
                continue;
            }
            // SAFETY: a durable version never changes, and the guard protects the frame.
            let content = unsafe { self.pool.page(frame) };
            // The number of a trimmed page may belong to another tree by now.
            if content.tree() == tree {
                chosen.push((page, frame, lsn));
            }
        }
        for batch in chosen.chunks(EVICT_BATCH) {
            let evicted = self.unlink_chosen(batch);
            self.counters.evictions.fetch_add(evicted.len() as u64, Ordering::Relaxed);
            self.retire(evicted);
        }
    }

    /// Removes the chosen page versions, which may be current ones, from their version chains. Returns the frames of
    /// the versions that were still cached.
    fn unlink_chosen(&self, chosen: &[(PageNo, Frame, Lsn)]) -> Vec<Frame> {
        // Commits wait for this: it is kept to the unlinking.
        let _residency = self.residency.lock();
        chosen
            .iter()
            .filter(|(page, frame, lsn)| self.unlink(*page, *frame, *lsn))
            .map(|(_, frame, _)| *frame)
            .collect()
    }

    /// Protects a fetched page, or a page of a batch, from eviction for a while. When all pages are referenced, the
    /// clock sweep clears every mark and then evicts the next frames, which may hold an unread batch. `fetched` is the
    /// number of pages that this adds to the cache.
    pub(super) fn spare(&self, frame: Frame, fetched: u64) {
        let until = self.turnover.fetch_add(fetched, Ordering::Relaxed) + u64::from(self.pool.limit() / SPARED_SHARE);
        self.pool.header(frame).spared_until.store(until, Ordering::Relaxed);
    }

    /// Evicts some versions, unless `wanted` frames are free or about to be. False if none could be evicted.
    ///
    /// A reader that is preempted under its guard delays the reuse of all evicted frames. Eviction that went on until frames are
    /// free would empty the cache meanwhile.
    pub(super) fn evict_towards(&self, wanted: u32) -> bool {
        self.pool.available() + self.retiring.load(Ordering::Relaxed) >= wanted || self.make_room() > 0
    }

    /// Evicts some page versions that have not been used recently, and returns their number.
    pub(super) fn make_room(&self) -> usize {
        let touched = self.pool.touched_frames();
        let durable = self.positions.durable();
        let mut chosen = Vec::new();
        let turnover = self.turnover.load(Ordering::Relaxed);
        // Twice around: the first may only find that everything was used. A third round takes spared pages, if there are no others.
        let two_rounds = 2 * u64::from(touched);
        let mut has_spared = false;
        for step in 0..3 * u64::from(touched) {
            if step == two_rounds && !(has_spared && chosen.is_empty()) {
                break;
            }
            let frame = Frame(1 + self.hand.fetch_add(1, Ordering::Relaxed) % (touched - 1).max(1));
            let header = self.pool.header(frame);
            if !header.linked.load(Ordering::Acquire) || header.is_pinned() {
                continue;
            }
            let lsn = header.lsn();
            if lsn > durable || header.referenced.swap(false, Ordering::Relaxed) {
                continue;
            }
            if step < two_rounds && header.spared_until.load(Ordering::Relaxed) > turnover {
                has_spared = true;
                continue;
            }
            chosen.push((header.page(), frame, lsn));
            if chosen.len() == EVICT_BATCH.min(1 + touched as usize / 8) {
                break;
            }
        }
        let evicted = self.unlink_chosen(&chosen);
        if self.lower.takes_pages() {
            // A version that was still current when it was unlinked was so at `durable`, which was read before.
            for frame in evicted.iter().filter(|frame| self.pool.header(**frame).is_current()) {
                let header = self.pool.header(*frame);
                let demand = Demand::ALL[usize::from(header.demand.load(Ordering::Relaxed))];
                // SAFETY: a durable version never changes, and the frame is not reused before it is retired.
                self.lower.offer_evicted(header.page(), unsafe { self.pool.page(*frame) }, durable, demand);
            }
            self.wake_disk_writer();
        }
        let count = evicted.len();
        self.turnover.fetch_add(count as u64, Ordering::Relaxed);
        self.counters.evictions.fetch_add(count as u64, Ordering::Relaxed);
        self.retire(evicted);
        count
    }
}
