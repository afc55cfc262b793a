//! The page cache: every page's versions by LSN, within a fixed amount of memory.
//!
//! ```text
//!   the page's bucket ──► version [60, ∞) ──► version [40, 60) ──► version [10, 30)
//!                          the current one                    gap: 30..40 is a miss
//! ```
//!
//! Version rules:
//! - A version holds for `[lsn, end)`. A reader at S takes the version whose interval holds S; if there is
//!   none, that is a miss, never "the newest below S".
//! - A version up to the *sealed* boundary never changes. Above it the current version may be changing: only
//!   the sequencer's holder reads or changes it.
//! - A version newer than the durable LSN is never dropped: no page server has it yet. Anything else may be
//!   dropped at any time; readers and snapshots do not prevent it, they only make it a bad choice.
//! - A large commit may leave the new version of a leaf out of memory altogether (`unapplied.rs`).
//!
//! Readers walk chains under an epoch guard, pinned per page. Chains change under the bucket's `chain` lock.
//! A frame that leaves a chain is reused an epoch later, or when its last pin is gone.

mod batch;
mod directory;
mod disk;
pub(crate) mod earlier_changes;
mod error;
mod eviction;
mod eviction_pace;
mod fetch;
mod last_changes;
#[cfg(test)]
mod loom_tests;
mod lower;
mod new_pages;
mod pool;
#[cfg(all(test, not(miri)))]
mod pool_tests;
mod reader;
pub(crate) mod reclamation;
mod region;
mod scan_ring;
mod statistics;
mod surplus;
#[cfg(test)]
mod tests;
pub(crate) mod tiers;
pub(crate) mod tree_reads;
mod unapplied;
mod uncached;
mod warm_up;
mod working_set;

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

use alluvium_logstore_api::client::EpochGrant;
use alluvium_pagecache::disk::{Demand, DiskCache};
use alluvium_pageserver_api::client::PageClient;
use alluvium_storage::page::{PAGE_SIZE_BYTES, Page};
use alluvium_storage::{BranchId, Lsn, PageNo, TreeId};
use crossbeam_utils::CachePadded;
pub(crate) use directory::MAX_PAGES;
use directory::{Bucket, Directory};
pub(crate) use error::{CacheError, tree_error};
pub(crate) use eviction::Eviction;
use fetch::Flights;
use last_changes::LastChanges;
use lower::LowerTiers;
pub(crate) use pool::Frame;
use pool::{CURRENT, FramePool, PENDING, frames_of};
pub(crate) use reader::{GuardedReader, PinnedPage, ScanReader, SealedPage, SnapshotReader};
use smallvec::SmallVec;
use statistics::ReadTotals;
pub(crate) use statistics::thread_reads;
use tokio::runtime::Handle;
pub(crate) use uncached::UncachedReader;
use working_set::WorkingSet;

use self::reclamation::Guard;
use self::tiers::{MemoryScale, TierConfig};
use crate::positions::Positions;
use crate::snapshot::{Snapshot, Snapshots};
use crate::sync::striped::{LocalArc, StripedArc};
use crate::sync::{Mutex, MutexGuard};

/// The least number of changed pages whose LSNs are remembered exactly after they have left memory (8 GiB of pages).
const MIN_REMEMBERED_CHANGES: usize = 1 << 20;
/// The part (1/n) of its limit by which a replica's cache may grow while it applies one batch, and the least number of such frames.
const OVERDRAFT_SHARE: u32 = 32;
const MIN_OVERDRAFT_FRAMES: u32 = 16;

/// The page cache, which holds versions of pages by LSN in a bounded amount of memory. The fields that commits write are padded, so
/// that they share no cache line with those that every reader needs.
pub(crate) struct PageCache {
    pool: Arc<FramePool>,
    /// The references to `pool` that pins and copies hold.
    pool_stripes: StripedArc<FramePool>,
    directory: Directory,
    /// Upper bounds on the LSNs of the changes that are not in memory. No other lock is taken under those of this table.
    last_changes: LastChanges,
    positions: Arc<Positions>,
    snapshots: Arc<Snapshots>,
    branch: BranchId,
    /// The end of the log when this compute started. A page that the compute has not changed has no later record.
    opened_at: Lsn,
    /// The end of the last batch that has logged records of leaves without applying them.
    last_unapplied: AtomicU64,
    pub(crate) lower: Arc<LowerTiers>,
    runtime: Handle,
    flights: Flights,
    working_set: WorkingSet,
    /// The superseded page versions that garbage collection has not examined yet.
    replaced: CachePadded<Mutex<Vec<Replaced>>>,
    /// The superseded page versions that garbage collection had to keep. Only the eviction thread waits for this lock, and no other
    /// lock of the cache is held when it is taken.
    collector: parking_lot::Mutex<eviction::Collector>,
    /// The new pages of the change feed, oldest first. No other lock is taken under this one.
    feed_pages: Mutex<VecDeque<(TreeId, PageNo)>>,
    /// The lock that keeps the pages of a prepared batch in memory until it is applied. It is held while current
    /// versions are evicted, and by a batch from its preparation until its pages get their LSN.
    residency: CachePadded<Mutex<()>>,
    /// Where the eviction clock's hand is.
    hand: AtomicU32,
    /// Pages fetched and pages evicted so far: the measure of a fetched page's age.
    turnover: AtomicU64,
    /// Frames that are unlinked, and will be free when the epoch has passed.
    retiring: Arc<AtomicU32>,
    loads: batch::Loads,
    long_scans: alluvium_storage::btree::LongScans,
    /// Wakes the eviction thread.
    eviction: Mutex<Option<std::thread::Thread>>,
    /// Wakes the disk cache's writer.
    disk_writer: Mutex<Option<std::thread::Thread>>,
    /// The size of the pool at a scale of 1.
    configured_bytes: usize,
    scale: MemoryScale,
    pub(crate) counters: Counters,
}

/// Totals for metrics.
#[repr(align(128))]
pub(crate) struct Counters {
    pub(crate) reads: ReadTotals,
    pub(crate) evictions: AtomicU64,
    /// Pages fetched by warm-up.
    pub(crate) warmed_pages: AtomicU64,
    pub(crate) versions_collected: AtomicU64,
    /// The current number of old page versions, which are kept for snapshots or because newer versions are not durable
    /// yet.
    pub(crate) old_versions: AtomicU64,
    /// The total number of page versions that the sequencer has created. `versions_droppable` counts the durable ones
    /// among them, which may be dropped.
    versions_made: AtomicU64,
    versions_droppable: AtomicU64,
    /// How long misses took.
    pub(crate) fetch_latency_us: metrics::Histogram,
}

/// A version that is no longer the current one.
#[derive(Clone, Copy, Debug)]
struct Replaced {
    frame: Frame,
    page: PageNo,
    lsn: Lsn,
    end: Lsn,
}

pub(crate) struct CacheConfig {
    pub(crate) branch: BranchId,
    pub(crate) memory_bytes: usize,
    pub(crate) tiers: TierConfig,
    pub(crate) client: Arc<dyn PageClient>,
    pub(crate) runtime: Handle,
}

impl PageCache {
    pub(crate) fn new(
        config: CacheConfig,
        grant: EpochGrant,
        positions: Arc<Positions>,
        snapshots: Arc<Snapshots>,
    ) -> Self {
        let scale = config.tiers.memory;
        let pool = FramePool::new(scale.of(config.memory_bytes), scale.most_of(config.memory_bytes));
        let most_frames = frames_of(scale.most_of(config.memory_bytes)) as usize;
        // A page on the local disk is useful only while its bound is exact, or older than its copy.
        let disk_pages = config.tiers.disk.as_ref().map_or(0, |disk| disk.capacity_bytes as usize / PAGE_SIZE_BYTES);
        let by_caches = MIN_REMEMBERED_CHANGES.max(most_frames + disk_pages);
        let last_changes = LastChanges::new(config.tiers.remembered_changes.unwrap_or(by_caches), grant.end_lsn);
        let disk = config.tiers.disk.and_then(|disk| {
            let created = DiskCache::create(&disk, (pool.limit() as usize / 8).clamp(128, 4096));
            created.inspect_err(|error| tracing::warn!(%error, "this compute node runs without a disk cache")).ok()
        });
        let lower = Arc::new(LowerTiers::new(config.branch, positions.clone(), config.client, disk));
        let pool = Arc::new(pool);
        Self {
            pool_stripes: StripedArc::new(pool.clone()),
            pool,
            directory: Directory::new(most_frames),
            last_changes,
            positions,
            snapshots,
            branch: config.branch,
            opened_at: grant.end_lsn,
            last_unapplied: AtomicU64::new(0),
            lower,
            runtime: config.runtime,
            flights: Flights::default(),
            working_set: WorkingSet::new(),
            replaced: CachePadded::new(Mutex::new(Vec::new())),
            collector: parking_lot::Mutex::default(),
            feed_pages: Mutex::new(VecDeque::new()),
            residency: CachePadded::new(Mutex::new(())),
            hand: AtomicU32::new(0),
            turnover: AtomicU64::new(0),
            retiring: Arc::default(),
            loads: batch::Loads::default(),
            long_scans: Default::default(),
            eviction: Mutex::new(None),
            disk_writer: Mutex::new(None),
            configured_bytes: config.memory_bytes,
            scale,
            counters: Counters {
                reads: ReadTotals::default(),
                evictions: AtomicU64::new(0),
                warmed_pages: AtomicU64::new(0),
                versions_collected: AtomicU64::new(0),
                old_versions: AtomicU64::new(0),
                versions_made: AtomicU64::new(0),
                versions_droppable: AtomicU64::new(0),
                fetch_latency_us: metrics::histogram!("alluvium_cache_get_page_latency_us"),
            },
        }
    }

    /// Returns the end of the log when the compute started. The cache knows the LSNs of later page changes, but not of
    /// earlier ones.
    pub(crate) fn opened_at(&self) -> Lsn {
        self.opened_at
    }

    /// Returns an LSN below which no current or future transaction reads.
    pub(crate) fn oldest_snapshot(&self) -> Lsn {
        let durable = self.positions.durable();
        self.snapshots.active().first().copied().unwrap_or(durable).min(durable)
    }

    /// Registers an LSN that is about to be read, so that its versions stay.
    pub(crate) fn protect(&self, at: Lsn) -> Snapshot {
        self.snapshots.register(at)
    }

    /// Pages that fit into memory.
    pub(crate) fn capacity_pages(&self) -> u32 {
        self.pool.limit()
    }

    /// Returns the number of frames that have ever been used.
    #[cfg(test)]
    pub(crate) fn touched_frames(&self) -> u32 {
        self.pool.touched_frames()
    }

    /// Pages that could be taken into memory without dropping any.
    pub(crate) fn free_pages(&self) -> u32 {
        self.pool.available()
    }

    /// Returns the number of pages that a commit can certainly create or copy, including the reserve for commits.
    pub(crate) fn reserved_pages(&self) -> usize {
        self.pool.available_reserved() as usize
    }

    /// Page versions made by commits since the start, and how many of them are durable in the log, so that they may be
    /// dropped.
    pub(crate) fn versions_made(&self) -> (u64, u64) {
        let droppable = self.counters.versions_droppable.load(Ordering::Relaxed);
        (self.counters.versions_made.load(Ordering::Relaxed).max(droppable), droppable)
    }

    /// Records that the first `made` page versions are durable in the log.
    pub(crate) fn versions_droppable(&self, made: u64) {
        self.counters.versions_droppable.fetch_max(made, Ordering::Relaxed);
    }

    /// Returns the frame of the page version that is valid at `at`. The guard protects it from reuse.
    #[inline]
    fn find(&self, page: PageNo, at: Lsn, _guard: &Guard) -> Option<Frame> {
        let mut versions = self.directory.bucket(page).versions(&self.pool, page);
        let frame = versions.find(|frame| self.pool.header(*frame).lsn() <= at)?;
        let header = self.pool.header(frame);
        if at >= header.end() {
            return None;
        }
        header.touch();
        Some(frame)
    }

    /// The current version, if it is in memory. The guard protects it from reuse; whether its bytes may be
    /// read is the caller's concern.
    #[inline]
    fn current(&self, page: PageNo, _guard: &Guard) -> Option<Frame> {
        let frame = self.directory.bucket(page).versions(&self.pool, page).next()?;
        self.pool.header(frame).is_current().then_some(frame)
    }

    /// Returns true if the page's current version is in memory and has not changed since `at`.
    pub(crate) fn unchanged_since(&self, page: PageNo, at: Lsn) -> bool {
        let guard = reclamation::pin();
        self.current(page, &guard).is_some_and(|frame| self.pool.header(frame).lsn() <= at)
    }

    /// Returns an upper bound on the LSNs of a page's published records, whether or not the page is in memory. For the
    /// holder of the sequencer lock, it covers all records while no batch is open.
    pub(crate) fn last_change(&self, page: PageNo) -> Lsn {
        let bucket = self.directory.bucket(page);
        // Without the lock, the walk could miss both a new version and the one that it replaces.
        let _chain = bucket.chain.lock();
        let newest = bucket.versions(&self.pool, page).next().map(|frame| self.pool.header(frame));
        let lsn = newest.map_or(Lsn::ZERO, |header| header.lsn());
        if newest.is_some_and(|header| header.is_current()) {
            return lsn;
        }
        // A version that a commit has just replaced is not reflected in `last_changes`.
        self.last_changes.get(page).max(lsn)
    }

    /// Publishes a fetched page, which has its contents as of `at` and was last changed at `lsn`. Returns the pinned
    /// frame that now holds it.
    fn install(&self, page: PageNo, frame: Frame, lsn: Lsn, at: Lsn) -> Result<Frame, CacheError> {
        let bucket = self.directory.bucket(page);
        let _chain = bucket.chain.lock();
        let mut newer = None;
        let mut versions = bucket.versions(&self.pool, page);
        let mut next = versions.next();
        while let Some(seen) = next.filter(|seen| self.pool.header(*seen).lsn() > lsn) {
            newer = Some(seen);
            next = versions.next();
        }
        let contradicts = |reason| {
            self.pool.give_back(frame);
            Err(CacheError::Damaged { page, reason })
        };
        if newer.is_some_and(|newer| self.pool.header(newer).lsn() <= at) {
            return contradicts("the page from the page server lacks a WAL record that was applied in memory");
        }
        let last_known = self.last_changes.get(page);
        // The newest content there is, or only known to hold at the very LSN that was asked for.
        let is_current = newer.is_none() && at >= last_known;
        if is_current && lsn > last_known {
            return contradicts("the page from the page server has a WAL record that this primary never wrote");
        }
        let end = if is_current { CURRENT } else { at.0 + 1 };
        if let Some(same) = next.filter(|older| self.pool.header(*older).lsn() == lsn) {
            self.pool.header(same).end.fetch_max(end, Ordering::AcqRel);
            self.pool.pin(same);
            self.pool.give_back(frame);
            return Ok(same);
        }
        if next.is_some_and(|older| self.pool.header(older).is_current()) {
            return contradicts("the page from the page server has a WAL record that this primary never wrote");
        }
        let header = self.pool.header(frame);
        header.lsn.store(lsn.0, Ordering::Relaxed);
        header.end.store(end, Ordering::Relaxed);
        self.spare(frame, 1);
        self.pool.pin(frame);
        self.link(bucket, page, frame, newer);
        Ok(frame)
    }

    /// Puts a frame into a chain, behind the next newer version of its page. The chain is locked.
    fn link(&self, bucket: &Bucket, page: PageNo, frame: Frame, newer: Option<Frame>) {
        let link = bucket.link_after(&self.pool, newer);
        let header = self.pool.header(frame);
        header.page.store(page.0, Ordering::Relaxed);
        header.next.store(link.load(Ordering::Acquire), Ordering::Relaxed);
        header.referenced.store(true, Ordering::Relaxed);
        header.used.store(true, Ordering::Relaxed);
        header.prefetched_from.store(0, Ordering::Relaxed);
        header.demand.store(Demand::Write as u8, Ordering::Relaxed);
        header.linked.store(true, Ordering::Release);
        link.store(frame.0, Ordering::Release);
    }

    /// Takes a version out of its page's chain, if it still is there and may be dropped. The caller gives the
    /// frame to [`PageCache::retire`].
    fn unlink(&self, page: PageNo, frame: Frame, lsn: Lsn) -> bool {
        let durable = self.positions.durable();
        if lsn > durable {
            return false;
        }
        let bucket = self.directory.bucket(page);
        let _chain = bucket.chain.lock();
        let link = bucket.link_after(&self.pool, bucket.frames(&self.pool).take_while(|seen| *seen != frame).last());
        let header = self.pool.header(frame);
        // The frame may have been reused since the caller looked, even for the same page.
        if link.load(Ordering::Acquire) != frame.0 || header.page() != page || header.lsn() != lsn {
            return false;
        }
        if header.is_current() {
            // Before the version disappears: a reader that misses it must know what to wait for.
            self.last_changes.record(page, lsn, durable);
        }
        link.store(header.next.load(Ordering::Acquire), Ordering::Release);
        header.linked.store(false, Ordering::Release);
        true
    }

    /// Frees unlinked frames once no reader can be on them.
    fn retire(&self, frames: Vec<Frame>) {
        if frames.is_empty() {
            return;
        }
        let pool = self.pool.clone();
        let retiring = self.retiring.clone();
        let count = frames.len() as u32;
        retiring.fetch_add(count, Ordering::Relaxed);
        let guard = reclamation::pin();
        guard.defer(move || {
            pool.release_unlinked(&frames);
            retiring.fetch_sub(count, Ordering::Relaxed);
        });
        guard.flush();
    }
}

/// Methods for the sequencer. The caller must hold the sequencer lock, and one epoch guard from a batch's first record
/// until its pages get their LSN.
impl PageCache {
    /// Prevents the eviction of current page versions until the guard is dropped.
    pub(crate) fn hold_residency(&self) -> MutexGuard<'_, ()> {
        self.residency.lock()
    }

    /// The current version's page, whatever its LSN.
    ///
    /// # Safety
    /// The caller holds the sequencer, under the guard, and has no page of [`PageCache::change`] in use.
    #[inline]
    pub(crate) unsafe fn newest_page<'g>(&self, page: PageNo, guard: &'g Guard) -> Option<&'g Page> {
        let frame = self.current(page, guard)?;
        self.pool.header(frame).touch();
        // SAFETY: the caller holds the sequencer, so the page does not change; the guard protects the frame.
        Some(unsafe { self.pool.page(frame) })
    }

    /// Returns whether the page can be changed without a new frame. This requires its current version to be in memory
    /// and newer than the sealed LSN, so that no snapshot can read it.
    pub(crate) fn changes_in_place(&self, page: PageNo, guard: &Guard) -> bool {
        self.current(page, guard).is_some_and(|frame| self.pool.header(frame).lsn() > self.positions.sealed())
    }

    /// The current version, to be changed: in place when it lies above the sealed boundary, else a copy that
    /// becomes the current version. `copied` offers a copy made earlier. `None`: the page is not in memory
    /// and `fresh` is false, or the reserve of frames is used up.
    ///
    /// # Safety
    /// The caller holds the sequencer, under the guard, and has no other reference to the page.
    // The guard lends its lifetime only: what makes the reference exclusive is the sequencer.
    #[allow(clippy::mut_from_ref)]
    pub(crate) unsafe fn change<'g>(
        &self,
        page: PageNo,
        fresh: bool,
        copied: impl FnOnce(Frame, Lsn) -> Option<Frame>,
        changes: &mut Vec<Change>,
        guard: &'g Guard,
    ) -> Option<&'g mut Page> {
        let current = self.current(page, guard);
        if let Some(frame) = current {
            let header = self.pool.header(frame);
            let lsn = header.lsn.load(Ordering::Acquire);
            if lsn > self.positions.sealed().0 {
                if lsn != PENDING {
                    header.lsn.store(PENDING, Ordering::Release);
                    changes.push(Change { frame, page, previous: None });
                }
                header.touch();
                // SAFETY: above the sealed boundary only the sequencer's holder reads it.
                return Some(unsafe { self.pool.page_mut(frame) });
            }
        } else if !fresh {
            return None;
        }
        let made = match current.and_then(|frame| copied(frame, self.pool.header(frame).lsn())) {
            Some(copy) => copy,
            None => {
                let made = self.pool.take_reserved()?;
                // SAFETY: just taken, so there is no other reference.
                let target = unsafe { self.pool.page_mut(made) };
                match current.filter(|_| !fresh) {
                    // SAFETY: the version is sealed, and the guard protects it.
                    Some(frame) => target.clone_from(unsafe { self.pool.page(frame) }),
                    None => target.clear(),
                }
                made
            }
        };
        // The sequencer's holder alone writes it.
        let count = self.counters.versions_made.load(Ordering::Relaxed);
        self.counters.versions_made.store(count + 1, Ordering::Relaxed);
        let header = self.pool.header(made);
        header.lsn.store(PENDING, Ordering::Relaxed);
        header.end.store(CURRENT, Ordering::Relaxed);
        let previous = {
            let bucket = self.directory.bucket(page);
            let _chain = bucket.chain.lock();
            let older = bucket.versions(&self.pool, page).next();
            self.link(bucket, page, made, None);
            older.filter(|older| self.pool.header(*older).is_current())
        };
        changes.push(Change { frame: made, page, previous });
        // SAFETY: its LSN is pending, so only the sequencer's holder reads it.
        Some(unsafe { self.pool.page_mut(made) })
    }

    /// Ends a batch: gives its LSN to all versions it made or changed.
    ///
    /// # Safety
    /// The caller holds the sequencer, under the guard of the changes, and has no reference to their pages.
    pub(crate) unsafe fn stamp(&self, changes: &[Change], lsn: Lsn, replaced: &mut ReplacedVersions) {
        for change in changes {
            // SAFETY: as in `change`.
            unsafe { self.pool.page_mut(change.frame) }.set_lsn(lsn);
            if let Some(previous) = change.previous {
                let header = self.pool.header(previous);
                header.end.store(lsn.0, Ordering::Release);
                replaced.push(ReplacedVersion(Replaced {
                    frame: previous,
                    page: change.page,
                    lsn: header.lsn(),
                    end: lsn,
                }));
            }
            self.pool.header(change.frame).lsn.store(lsn.0, Ordering::Release);
        }
    }

    /// Returns whether a replica should cache a new page of `tree`. The tree's root must be in memory, and half of the
    /// frames that are kept free must remain available for cache misses.
    pub(crate) fn admits(&self, tree: TreeId, guard: &Guard) -> bool {
        tree.0.0 < MAX_PAGES && self.spare_frames() > 0 && self.current(tree.0, guard).is_some()
    }

    /// Returns whether the frames in use exceed the limit by so much that a replica should make no further version.
    pub(crate) fn is_overdrawn(&self) -> bool {
        self.pool.available() == 0
            && self.pool.excess() > (self.pool.limit() / OVERDRAFT_SHARE).max(MIN_OVERDRAFT_FRAMES)
    }

    /// Records that a page changes at `lsn`, without applying the change. Any cached version is then no longer current.
    /// Must be called with the sequencer lock held, before the change is published.
    pub(crate) fn outdate(&self, page: PageNo, lsn: Lsn) -> Option<ReplacedVersion> {
        let bucket = self.directory.bucket(page);
        let _chain = bucket.chain.lock();
        self.last_changes.record(page, lsn, self.positions.durable());
        let frame = bucket.versions(&self.pool, page).next()?;
        let header = self.pool.header(frame);
        if !header.is_current() {
            return None;
        }
        header.end.store(lsn.0, Ordering::Release);
        Some(ReplacedVersion(Replaced { frame, page, lsn: header.lsn(), end: lsn }))
    }

    /// Hands replaced versions to the collector; called outside the sequencer.
    pub(crate) fn collect_later(&self, replaced: &mut ReplacedVersions) {
        if replaced.is_empty() {
            return;
        }
        let waiting = {
            let mut list = self.replaced.lock();
            list.extend(replaced.drain(..).map(|version| version.0));
            list.len()
        };
        if waiting >= 1024 && waiting.is_power_of_two() {
            self.wake_upkeep();
        }
    }

    /// Copies a page's current version outside the sequencer. Returns `None` if the page is not in memory or no frame
    /// is free. Also returns `None` for a version that is still mutable, which needs no copy, and for a page other than
    /// a leaf, which rarely changes.
    pub(crate) fn copy_ahead(&self, page: PageNo) -> Option<CopiedPage> {
        // Copies are a matter of speed: they must not drive out pages.
        if self.spare_frames() == 0 {
            return None;
        }
        let guard = reclamation::pin();
        let sealed = self.positions.sealed();
        // What an open group has changed already needs no copy: most of the hottest pages.
        let source = self.current(page, &guard).map(|frame| (frame, self.pool.header(frame).lsn()));
        let (source, lsn) = source.filter(|(_, lsn)| *lsn <= sealed)?;
        // SAFETY: the source is sealed and protected by the guard.
        let content = unsafe { self.pool.page(source) };
        if !content.is_leaf() {
            return None;
        }
        let made = self.pool.take_stocked()?;
        // SAFETY: just taken, so there is no other reference.
        unsafe { self.pool.page_mut(made) }.clone_from(content);
        Some(CopiedPage { page, source, lsn, made: Some(made), pool: self.pool_stripes.local() })
    }
}

/// A page that the open batch has changed.
pub(crate) struct Change {
    frame: Frame,
    page: PageNo,
    /// The superseded version, if the change has created a new version.
    previous: Option<Frame>,
}

/// A page version that a newer version has superseded.
pub(crate) struct ReplacedVersion(Replaced);

/// The versions that a batch has superseded. Those of a small commit need no allocation inside the sequencer.
pub(crate) type ReplacedVersions = SmallVec<ReplacedVersion, 8>;

/// A copy of a page's current version, made outside the sequencer. Its frame is released if the copy is not used.
pub(crate) struct CopiedPage {
    pub(crate) page: PageNo,
    source: Frame,
    lsn: Lsn,
    made: Option<Frame>,
    pool: LocalArc<FramePool>,
}

impl CopiedPage {
    /// The copy's content. A change of it must be logged if the copy is used.
    pub(crate) fn content(&mut self) -> &mut Page {
        // SAFETY: the frame is in no chain, and belongs to this copy alone.
        unsafe { self.pool.page_mut(self.made.expect("the copy has not been used")) }
    }

    /// Returns the first LSN of the version that was copied.
    pub(crate) fn source_lsn(&self) -> Lsn {
        self.lsn
    }

    /// Whether the version that was copied is still the current one.
    pub(crate) fn is_of_current(&self, cache: &PageCache, guard: &Guard) -> bool {
        cache.current(self.page, guard) == Some(self.source) && self.pool.header(self.source).lsn() == self.lsn
    }

    /// Takes the copy's frame, if the copy was made from the version in `source` with this `lsn`.
    pub(crate) fn of(&mut self, source: Frame, lsn: Lsn) -> Option<Frame> {
        if (self.source, self.lsn) == (source, lsn) { self.made.take() } else { None }
    }
}

impl Drop for CopiedPage {
    fn drop(&mut self) {
        if let Some(made) = self.made.take() {
            self.pool.restock(made);
        }
    }
}
