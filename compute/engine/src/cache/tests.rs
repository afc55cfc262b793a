//! The page cache alone: intervals and gaps, contradictions, eviction, copies per group, pins.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use alluvium_base::store::Interrupt;
use alluvium_base::supervision::interruptible;
use alluvium_base::system::priority::{has_low_priority, lower_priority};
use alluvium_logstore_api::client::EpochGrant;
use alluvium_pagecache::disk::{Demand, DiskCacheConfig};
use alluvium_pagecache::testing::MemoryDisk;
use alluvium_pageserver_api::client::{GetPage, PageClient, PageError, PageImage, PageServerStatus, Priority};
use alluvium_storage::record::RedoOp;
use alluvium_storage::record::redo::redo;
use alluvium_storage::{BranchId, Epoch, Lsn, PageNo, TreeId};
use tokio::runtime::Runtime;

use super::eviction::{Collector, MAX_EXAMINED_PER_COPY, MIN_COPIES_TO_COLLECT};
use super::lower::Route;
use super::pool::FramePool;
use super::scan_ring::ScanRing;
use super::{CacheConfig, CacheError, PageCache, ReplacedVersions};
use crate::TierConfig;
use crate::cache::reclamation;
use crate::positions::Positions;
use crate::snapshot::Snapshots;
use crate::testing::{MemoryLog, ReplayPages};

pub(super) const PAGE: PageNo = PageNo(5);

/// A cache opened at LSN 100, nothing fetched from anywhere.
pub(super) fn cache(runtime: &Runtime, pages: usize) -> Arc<PageCache> {
    cache_over(Arc::new(ReplayPages::new(Arc::new(MemoryLog::default()))), runtime, pages)
}

fn cache_over(client: Arc<dyn PageClient>, runtime: &Runtime, pages: usize) -> Arc<PageCache> {
    cache_with(client, TierConfig::default(), runtime, pages)
}

fn cache_with(client: Arc<dyn PageClient>, tiers: TierConfig, runtime: &Runtime, pages: usize) -> Arc<PageCache> {
    let positions = Arc::new(Positions::new(Lsn(100)));
    let config = CacheConfig {
        branch: BranchId(1),
        memory_bytes: pages * alluvium_storage::page::PAGE_SIZE_BYTES,
        tiers,
        client,
        runtime: runtime.handle().clone(),
    };
    let grant = EpochGrant { epoch: Epoch(1), end_lsn: Lsn(100) };
    Arc::new(PageCache::new(config, grant, positions, Arc::new(Snapshots::default())))
}

pub(super) fn runtime() -> Runtime {
    tokio::runtime::Builder::new_multi_thread().worker_threads(1).build().expect("a runtime")
}

/// Pretends that the page server answered: the page at `at`, last changed at `lsn`.
fn fetched(cache: &PageCache, lsn: u64, at: u64) -> Result<(), CacheError> {
    let frame = cache.take_frame()?;
    // SAFETY: just taken.
    unsafe { cache.pool.page_mut(frame) }.set_lsn(Lsn(lsn));
    let installed = cache.install(PAGE, frame, Lsn(lsn), Lsn(at))?;
    cache.pool.unpin(installed);
    Ok(())
}

/// Installs another page of the same bucket as [`PAGE`], which was last changed at LSN 40.
pub(super) fn fetch_colliding_page(cache: &PageCache) -> PageNo {
    let collides = |page: &PageNo| std::ptr::eq(cache.directory.bucket(*page), cache.directory.bucket(PAGE));
    let page = (PAGE.0 + 1..).map(PageNo).find(collides).expect("the buckets are few");
    let frame = cache.pool.take().expect("room");
    cache.pool.unpin(cache.install(page, frame, Lsn(40), Lsn(100)).expect("sound"));
    page
}

/// Pretends that a batch ending at `lsn` changed the page; then that its group is durable.
pub(super) fn changed(cache: &PageCache, lsn: u64) {
    let guard = reclamation::pin();
    let mut changes = Vec::new();
    let mut replaced = ReplacedVersions::new();
    // SAFETY: the test is alone.
    unsafe {
        cache.change(PAGE, true, |_, _| None, &mut changes, &guard).expect("room");
        cache.stamp(&changes, Lsn(lsn), &mut replaced);
    }
    cache.collect_later(&mut replaced);
    cache.positions.set_applied(Lsn(lsn));
    cache.positions.set_sealed(Lsn(lsn));
    cache.positions.raise_durable(Lsn(lsn));
}

/// The LSNs of the versions found at each of `ats`.
fn found(cache: &PageCache, ats: &[u64]) -> Vec<Option<u64>> {
    let guard = reclamation::pin();
    let find = |at: &u64| cache.find(PAGE, Lsn(*at), &guard).map(|frame| cache.pool.header(frame).lsn().0);
    ats.iter().map(find).collect()
}

#[test]
fn versions_hold_for_their_interval_and_gaps_are_misses() {
    let runtime = runtime();
    let cache = cache(&runtime, 64);
    assert_eq!(found(&cache, &[100]), [None]);
    // Nothing known lies above the opening: an answer at 100 is the current version.
    fetched(&cache, 40, 100).expect("sound");
    assert_eq!(found(&cache, &[39, 40, 100, 5000]), [None, Some(40), Some(40), Some(40)]);
    changed(&cache, 200);
    assert_eq!(found(&cache, &[100, 199, 200, 900]), [Some(40), Some(40), Some(200), Some(200)]);
    changed(&cache, 300);
    cache.collect(&mut Collector::default());
    // The replaced versions are gone; what was below them is not taken for them.
    assert_eq!(found(&cache, &[100, 250, 300]), [None, None, Some(300)]);
    // An answer for the past holds for just that LSN.
    fetched(&cache, 40, 150).expect("sound");
    assert_eq!(found(&cache, &[39, 40, 150, 151, 250, 300]), [None, Some(40), Some(40), None, None, Some(300)]);
    fetched(&cache, 40, 180).expect("sound");
    fetched(&cache, 200, 250).expect("sound");
    assert_eq!(found(&cache, &[180, 181, 200, 250, 251]), [Some(40), None, Some(200), Some(200), None]);
}

#[test]
fn pages_of_one_bucket_keep_their_own_versions() {
    let runtime = runtime();
    let cache = cache(&runtime, 64);
    fetched(&cache, 40, 100).expect("sound");
    let other = fetch_colliding_page(&cache);
    changed(&cache, 200);
    assert_eq!(found(&cache, &[100, 200]), [Some(40), Some(200)]);
    let frame = cache.current(other, &reclamation::pin()).expect("it is in memory");
    assert!(!cache.unlink(PAGE, frame, Lsn(40)), "the frame holds the other page");
    cache.collect(&mut Collector::default());
    assert_eq!(found(&cache, &[100, 200]), [None, Some(200)]);
    assert_eq!([PAGE, other].map(|page| cache.last_change(page)), [Lsn(200), Lsn(40)]);
    assert_eq!(cache.changed_after(Lsn(100)), [(PAGE, Lsn(200))]);
}

#[test]
fn a_commit_with_many_copies_collects_a_bounded_backlog() {
    let runtime = runtime();
    let most = MIN_COPIES_TO_COLLECT * MAX_EXAMINED_PER_COPY;
    let cache = cache(&runtime, 2 * most);
    let collected_before = |copies| {
        cache.collect_before_copies(copies);
        cache.counters.versions_collected.swap(0, Ordering::Relaxed) as usize
    };
    fetched(&cache, 40, 100).expect("sound");
    let snapshot = cache.protect(Lsn(100));
    changed(&cache, 200);
    changed(&cache, 300);
    assert_eq!(collected_before(MIN_COPIES_TO_COLLECT - 1), 0);
    assert_eq!(collected_before(MIN_COPIES_TO_COLLECT), 1);
    assert_eq!(found(&cache, &[100, 200, 300]), [Some(40), None, Some(300)]);
    drop(snapshot);
    (400..).take(most).for_each(|lsn| changed(&cache, lsn));
    assert_eq!(collected_before(MIN_COPIES_TO_COLLECT), 0);
    assert_eq!(collected_before(MIN_COPIES_TO_COLLECT + 1), most + 1);
}

#[test]
fn answers_that_contradict_what_is_known_are_refused() {
    let runtime = runtime();
    let cache = cache(&runtime, 64);
    assert!(matches!(fetched(&cache, 120, 130), Err(CacheError::Damaged { .. })), "a record that nobody wrote");
    fetched(&cache, 40, 100).expect("sound");
    changed(&cache, 200);
    assert!(matches!(fetched(&cache, 40, 250), Err(CacheError::Damaged { .. })), "a record is missing");
    assert!(matches!(fetched(&cache, 300, 310), Err(CacheError::Damaged { .. })), "a record that nobody wrote");
    assert_eq!(found(&cache, &[100, 250]), [Some(40), Some(200)]);
}

#[test]
fn eviction_remembers_the_last_change_and_spares_the_undurable() {
    let runtime = runtime();
    let cache = cache(&runtime, 64);
    fetched(&cache, 40, 100).expect("sound");
    changed(&cache, 200);
    cache.collect(&mut Collector::default());
    while found(&cache, &[200]) != [None] {
        cache.make_room();
    }
    assert_eq!(cache.last_changes.get(PAGE), Lsn(200));
    // At 150 it is not known to be the newest; at 200 it is.
    fetched(&cache, 40, 150).expect("sound");
    assert_eq!(found(&cache, &[150, 160]), [Some(40), None]);
    fetched(&cache, 200, 220).expect("sound");
    assert_eq!(found(&cache, &[220, 7000]), [Some(200), Some(200)]);
    // Applied, but not durable.
    let guard = reclamation::pin();
    let mut changes = Vec::new();
    // SAFETY: the test is alone.
    unsafe {
        cache.change(PAGE, true, |_, _| None, &mut changes, &guard).expect("room");
        cache.stamp(&changes, Lsn(400), &mut ReplacedVersions::new());
    }
    drop(guard);
    cache.positions.set_applied(Lsn(400));
    for _ in 0..8 {
        cache.make_room();
    }
    assert_eq!(found(&cache, &[400]), [Some(400)]);
}

#[test]
fn a_batch_that_lies_before_the_clock_hand_is_not_evicted_first() {
    let runtime = runtime();
    let cache = cache(&runtime, 64);
    for page in 0..60 {
        let installed = cache.install(PageNo(page), cache.take_frame().expect("room"), Lsn(40), Lsn(100));
        cache.pool.unpin(installed.expect("sound"));
    }
    cache.hand.store(52, Ordering::Relaxed);
    assert!(cache.make_room() > 0);
    assert!((52..60).all(|page| cache.unchanged_since(PageNo(page), Lsn(100))));
}

#[test]
fn the_cached_pages_of_a_batch_are_not_evicted_first() {
    let runtime = runtime();
    let cache = cache(&runtime, 64);
    for page in 0..60 {
        let installed = cache.install(PageNo(page), cache.take_frame().expect("room"), Lsn(40), Lsn(100));
        cache.pool.unpin(installed.expect("sound"));
    }
    // They were fetched too long ago to be spared for that.
    let batch: Vec<PageNo> = (4..12).map(PageNo).collect();
    cache.load_batch(&batch, Lsn(100)).expect("all are cached");
    cache.hand.store(4, Ordering::Relaxed);
    assert!(cache.make_room() > 0);
    assert!(batch.iter().all(|page| cache.unchanged_since(*page, Lsn(100))));
}

#[test]
fn concurrent_loads_share_a_quarter_of_the_cache() {
    let runtime = runtime();
    let cache = cache(&runtime, 1024);
    let alone = cache.batch_pages();
    let running: Vec<_> = (0..8).map(|_| cache.loads.begin()).collect();
    assert_eq!(cache.batch_pages(), alone / 4);
    drop(running);
    (0..8).for_each(|_| drop(cache.loads.begin()));
    assert_eq!(cache.batch_pages(), alone);
}

#[test]
fn a_reader_that_delays_the_reuse_of_frames_does_not_empty_the_cache() {
    let runtime = runtime();
    let cache = cache(&runtime, 1024);
    for page in 0..1024 {
        let installed = cache.install(PageNo(page), cache.take_frame().expect("room"), Lsn(40), Lsn(100));
        cache.pool.unpin(installed.expect("sound"));
    }
    let guard = reclamation::pin();
    cache.upkeep_once();
    assert!((0..100).all(|_| cache.frame_at_hand().is_none()));
    assert_eq!(cache.counters.evictions.load(Ordering::Relaxed), u64::from(cache.free_target()));
    drop(guard);
    cache.take_frame().expect("room");
}

#[test]
fn within_a_group_a_page_is_copied_once() {
    let runtime = runtime();
    let cache = cache(&runtime, 64);
    fetched(&cache, 40, 100).expect("sound");
    let batch = |lsn: u64| {
        let guard = reclamation::pin();
        let mut changes = Vec::new();
        let mut replaced = ReplacedVersions::new();
        // SAFETY: the test is alone.
        unsafe {
            cache.change(PAGE, false, |_, _| None, &mut changes, &guard).expect("room");
            cache.change(PAGE, false, |_, _| None, &mut changes, &guard).expect("room");
            assert_eq!(changes.len(), 1);
            cache.stamp(&changes, Lsn(lsn), &mut replaced);
        }
        cache.positions.set_applied(Lsn(lsn));
        replaced.len()
    };
    assert_eq!([batch(200), batch(210), batch(220)], [1, 0, 0]);
    // Between the group's batches there is nothing to be read, and no snapshot to read it.
    assert_eq!(found(&cache, &[100, 199, 219, 220]), [Some(40), Some(40), None, Some(220)]);
    cache.positions.set_sealed(Lsn(220));
    assert_eq!([batch(230), batch(240)], [1, 0]);
    assert_eq!(found(&cache, &[220, 239, 240]), [Some(220), None, Some(240)]);
}

#[test]
fn a_frame_is_free_again_once_its_last_pin_is_gone() {
    let pool = FramePool::new(16 * alluvium_storage::page::PAGE_SIZE_BYTES, 0);
    let frames: Vec<_> = std::iter::from_fn(|| pool.take()).collect();
    assert_eq!((frames.len(), pool.available()), (16, 0));
    // The reserve is for the sequencer only.
    let reserved = pool.take_reserved().expect("reserve");
    pool.give_back(reserved);
    pool.pin(frames[0]);
    pool.pin(frames[0]);
    pool.release_unlinked(&frames[..2]);
    assert_eq!(pool.available(), 1);
    pool.unpin(frames[0]);
    assert_eq!(pool.available(), 1);
    pool.unpin(frames[0]);
    assert_eq!(pool.available(), 2);
}

#[test]
fn a_miss_of_an_undurable_snapshot_is_fetched_at_the_durable_lsn() {
    let runtime = runtime();
    let cache = cache(&runtime, 64);
    let asked_at = |at| cache.request_for(PAGE, Lsn(at), Priority::Foreground).at.0;
    assert_eq!([50, 150].map(asked_at), [50, 100]);
    cache.outdate(PAGE, Lsn(140));
    assert_eq!([130, 150].map(asked_at), [100, 150], "a freed page has no version in memory");
}

/// A page server whose refusals tell the priority of the thread that has asked.
struct TellsPriority;

#[async_trait::async_trait]
impl PageClient for TellsPriority {
    async fn get_pages(&self, _: BranchId, requests: &[GetPage]) -> Vec<Result<PageImage, PageError>> {
        let reason = if has_low_priority() { "low" } else { "normal" };
        requests.iter().map(|_| Err(PageError::Unavailable { reason: reason.to_owned() })).collect()
    }

    async fn status(&self, _: BranchId) -> Result<PageServerStatus, PageError> {
        unreachable!("a page cache does not ask for the status")
    }
}

#[test]
fn a_thread_of_low_priority_leaves_its_requests_to_the_runtime() {
    let runtime = runtime();
    let cache = cache_over(Arc::new(TellsPriority), &runtime, 64);
    for route in [Route::AnyTier, Route::PageServers] {
        let ask = || {
            lower_priority();
            cache.round_trip(1, cache.ask(&[PAGE], Lsn(100), Priority::Foreground, route)).unwrap()
        };
        let answers = std::thread::scope(|scope| scope.spawn(ask).join().unwrap());
        assert!(matches!(&answers[..], [(Err(PageError::Unavailable { reason }), _)] if reason == "normal"));
    }
}

#[test]
fn long_scans_share_a_window_that_fits_into_the_cache() {
    let cases =
        [(1 << 20, 1, 4096), (1 << 20, 8, 512), (1 << 20, 100, 128), (4096, 1, 1024), (4096, 16, 64), (4096, 1000, 16)];
    for (capacity_pages, scans, window) in cases {
        assert_eq!(super::batch::scan_window(capacity_pages, scans), window, "{scans} scans in {capacity_pages} pages");
    }
}

#[test]
fn only_a_read_that_waits_for_the_device_is_announced() {
    let runtime = runtime();
    let disk = DiskCacheConfig { disk: Arc::new(MemoryDisk::default()), capacity_bytes: 1 << 20, index_keys: None };
    let client = Arc::new(ReplayPages::new(Arc::new(MemoryLog::default())));
    let cache = cache_with(client, TierConfig { disk: Some(disk), ..TierConfig::default() }, &runtime, 64);
    let evict = || {
        while cache.pin_version(PAGE, Lsn(100)).is_some() {
            cache.make_room();
        }
    };
    let frame = cache.take_frame().expect("room");
    // SAFETY: just taken.
    let page = unsafe { cache.pool.page_mut(frame) };
    // The disk cache returns only pages with a valid structure.
    redo(page, &RedoOp::Format { level: 0, flags: 0, tree: TreeId(PAGE), prefix: &[] }).expect("a valid leaf");
    page.set_lsn(Lsn(40));
    cache.pool.unpin(cache.install(PAGE, frame, Lsn(40), Lsn(100)).expect("sound"));
    let interrupt = Arc::new(Interrupt::default());
    let announcements = Arc::new(AtomicUsize::new(0));
    let counted = announcements.clone();
    interrupt.set_observer(Box::new(move |_| {
        counted.fetch_add(1, Ordering::Relaxed);
    }));
    let _statement = interruptible(&interrupt);

    evict();
    cache.load(PAGE, Lsn(100)).expect("the disk cache has the page");
    evict();
    cache.load_batch(&[PAGE], Lsn(100)).expect("the disk cache has the page");
    assert_eq!(found(&cache, &[100]), [Some(40)]);
    assert_eq!(announcements.load(Ordering::Relaxed), 0);

    crate::blocking::wait_for_disk(|| assert!(interrupt.wait().is_some()));
    assert_eq!(announcements.load(Ordering::Relaxed), 1);
}

#[test]
fn a_long_scan_installs_a_quarter_of_the_memory_and_reads_the_rest_past_it() {
    let runtime = runtime();
    let config = DiskCacheConfig { disk: Arc::new(MemoryDisk::default()), capacity_bytes: 1 << 20, index_keys: None };
    let client = Arc::new(ReplayPages::new(Arc::new(MemoryLog::default())));
    let cache = cache_with(client, TierConfig { disk: Some(config), ..TierConfig::default() }, &runtime, 64);
    let disk = cache.lower.disk.as_ref().expect("it is configured");
    let quarter = u64::from(cache.capacity_pages()) / 4;
    let leaves: Vec<_> = (1..=quarter + 50).map(PageNo).collect();
    let absent = leaves[leaves.len() - 10];
    for leaf in leaves.iter().filter(|leaf| **leaf != absent) {
        let mut page = alluvium_storage::page::Page::unused();
        redo(&mut page, &RedoOp::Format { level: 0, flags: 0, tree: TreeId(*leaf), prefix: &[] }).expect("a leaf");
        page.set_lsn(Lsn(40));
        let validity = alluvium_pagecache::Validity { page_lsn: Lsn(40), valid_through: Lsn(100) };
        disk.offer(*leaf, validity, Demand::Write, || bytes::Bytes::copy_from_slice(page.bytes()));
        // The last pages stay in the queue.
        while leaf.0 < quarter + 45 && disk.write_next(tokio::time::Instant::now()) {}
    }
    let (first, rest) = leaves.split_at(quarter as usize);
    let mut ring = ScanRing::default();
    assert_eq!(ring.announce(&cache, first, Lsn(100)), first);
    assert_eq!(ring.announce(&cache, rest, Lsn(100)), [absent]);
    // The scan passes over some leaves.
    for leaf in rest.iter().filter(|leaf| leaf.0 % 7 != 0) {
        let tree = ring.take(&cache, *leaf).map(|page| page.tree());
        assert_eq!(tree, (*leaf != absent).then_some(TreeId(*leaf)));
        assert!(cache.pin_version(*leaf, Lsn(100)).is_none());
    }
}
