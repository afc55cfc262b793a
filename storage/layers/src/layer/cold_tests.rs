//! Reads from a distant object store: the number of requests that follow one another, on a paused clock.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use alluvium_objects::faults::{Fate, FaultyStore};
use alluvium_objects::{ObjectStore, RetryPolicy};
use alluvium_storage::Generation;
use bytes::Bytes;
use futures::future::try_join_all;
use object_store::memory::InMemory;
use object_store::throttle::{ThrottleConfig, ThrottledStore};
use tokio::time::Instant;

use super::format::LayerIdentity;
use super::*;

pub(super) const LATENCY: Duration = Duration::from_millis(20);
const PAGES: u64 = 1500;

/// Bytes that do not compress.
pub(super) fn content(page: u64, lsn: u64) -> Bytes {
    let mut state = page << 32 | lsn;
    let mut next = || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state ^ state >> 29).to_le_bytes()
    };
    (0..1024).flat_map(|_| next()).collect()
}

pub(super) struct Cold {
    pub(super) store: ObjectStore,
    pub(super) requests: Arc<AtomicU64>,
    pub(super) layer: LayerDescriptor,
    versions: u64,
}

impl Cold {
    /// One delta layer with `versions` entries of 8 KiB for each of `pages`.
    pub(super) async fn new(pages: u64, versions: u64) -> Cold {
        Cold::at_level(1, pages, versions).await
    }

    async fn at_level(level: u8, pages: u64, versions: u64) -> Cold {
        let requests = Arc::new(AtomicU64::new(0));
        let counted = requests.clone();
        let slow = ThrottleConfig { wait_get_per_call: LATENCY, ..ThrottleConfig::default() };
        let inner = FaultyStore::new(Arc::new(ThrottledStore::new(InMemory::new(), slow)), move |_| {
            counted.fetch_add(1, Ordering::Relaxed);
            Fate::Answered
        });
        let store = ObjectStore::new(Arc::new(inner), "".into(), RetryPolicy::none());
        let identity =
            LayerIdentity { branch: BranchId(1), kind: LayerKind::Delta, start_lsn: Lsn(0), end_lsn: Lsn(versions) };
        let all = PageNo(0)..=PageNo(u64::MAX);
        let settings = RunSettings { shard: ShardId(0), identity, level, pages: all, layer_target_bytes: u64::MAX };
        let mut writer = RunWriter::new(&store, settings, || LayerName { generation: Generation(1), sequence: 0 });
        for (page, lsn) in (0..pages).flat_map(|page| (1..=versions).map(move |lsn| (page, lsn))) {
            writer.push(PageNo(page), Lsn(lsn), &content(page, lsn)).await.expect("memory takes it");
        }
        let layer = writer.finish().await.expect("memory takes it").remove(0);
        Cold { store, requests, layer, versions }
    }

    pub(super) fn reader(&self) -> LayerReader {
        LayerReader::new(self.store.clone(), LayerCache::new(64 << 20, 1 << 20))
    }

    /// Reads and checks batches of pages at the same time. Returns the round trips waited for, and the requests made.
    pub(super) async fn read(&self, reader: &LayerReader, batches: &[Vec<u64>]) -> (u128, u64) {
        let started = Instant::now();
        let before = self.requests.load(Ordering::Relaxed);
        let read = async |pages: &Vec<u64>| {
            let wanted: Vec<Wanted> = pages.iter().map(|page| (PageNo(*page), Lsn::MAX)).collect();
            reader.pages(&self.layer, &wanted, |_| false).await
        };
        let found = try_join_all(batches.iter().map(read)).await.expect("pages");
        for (page, entries) in batches.iter().flatten().zip(found.into_iter().flatten()) {
            let expected = (1..=self.versions).map(|lsn| content(*page, lsn));
            assert!(entries.into_iter().map(|entry| entry.bytes).eq(expected), "page {page}");
        }
        (started.elapsed().as_millis() / LATENCY.as_millis(), self.requests.load(Ordering::Relaxed) - before)
    }
}

#[tokio::test(start_paused = true)]
async fn scattered_pages_take_one_round_trip_after_the_index() {
    let cold = Cold::new(PAGES, 1).await;
    let directory = tempfile::tempdir().expect("directory");
    let disk = DiskCache::open(directory.path(), 1 << 30).expect("opens");
    let scattered = [(0..PAGES).step_by(47).collect::<Vec<_>>()];
    assert_eq!(cold.read(&cold.reader(), &scattered).await.0, 2);
    assert_eq!(cold.read(&cold.reader().with_disk_cache(disk), &scattered).await.0, 2);
}

#[tokio::test(start_paused = true)]
async fn neighbouring_blocks_share_a_request() {
    let cold = Cold::new(PAGES, 1).await;
    // Every other block of 800 KiB.
    assert_eq!(cold.read(&cold.reader(), &[(0..100).step_by(8).collect()]).await, (2, 2));
}

#[tokio::test(start_paused = true)]
async fn concurrent_readers_share_their_requests() {
    let cold = Cold::new(PAGES, 1).await;
    let directory = tempfile::tempdir().expect("directory");
    let reader = cold.reader().with_disk_cache(DiskCache::open(directory.path(), 1 << 30).expect("opens"));
    let (round_trips, requests) = cold.read(&reader, &(0..24).map(|page| vec![page]).collect::<Vec<_>>()).await;
    // The index, and six blocks of four pages.
    assert!(round_trips == 2 && requests == 7, "{round_trips} round trips, {requests} requests");
}

#[tokio::test(start_paused = true)]
async fn long_histories_are_read_together() {
    // Eight pages of 25 blocks each.
    let cold = Cold::new(8, 100).await;
    assert_eq!(cold.read(&cold.reader(), &[(0..8).collect()]).await.0, 3);
}

#[tokio::test(start_paused = true)]
async fn an_index_that_is_not_in_memory_costs_no_request() {
    let cold = Cold::new(PAGES, 1).await;
    let directory = tempfile::tempdir().expect("directory");
    // No memory for indexes, and disk for a sixth of the layer.
    let open = |limit| {
        let disk = DiskCache::open(directory.path(), limit).expect("opens");
        LayerReader::new(cold.store.clone(), LayerCache::new(0, 0)).with_disk_cache(disk)
    };
    assert_eq!(open(1 << 20).keep_index(&cold.layer).await, Ok(false));
    let reader = open(3 << 20);
    assert_eq!(reader.keep_index(&cold.layer).await, Ok(true));
    // It outlives the process.
    drop(reader);
    assert_eq!(cold.read(&open(3 << 20), &[vec![0]]).await, (1, 1));

    let path = directory.path().join("pieces.data");
    let mut bytes = std::fs::read(&path).expect("read");
    bytes.iter_mut().step_by(4096).for_each(|byte| *byte ^= 1);
    std::fs::write(path, bytes).expect("written");
    assert_eq!(cold.read(&open(3 << 20), &[vec![0]]).await.0, 2);
}

#[tokio::test(start_paused = true)]
async fn a_loaded_layer_has_a_block_for_each_page() {
    for (level, blocks) in [(APPENDED_LEVEL, 40), (1, 20)] {
        let cold = Cold::at_level(level, 40, 2).await;
        assert_eq!(cold.reader().index(&cold.layer).await.expect("the index").blocks.len(), blocks);
        cold.read(&cold.reader(), &[(0..40).collect()]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_read_decodes_only_its_part_of_an_index_that_exceeds_the_memory() {
    // Pages of one block each, and pages of several blocks, some of which lie in two parts.
    for (level, pages, versions) in [(APPENDED_LEVEL, 950, 1), (1, 340, 11)] {
        let cold = Cold::at_level(level, pages, versions).await;
        // The memory holds the outline and one part.
        let cache = LayerCache::new(0, 56 << 10);
        let reader = LayerReader::new(cold.store.clone(), cache.clone());
        let index = reader.index(&cold.layer).await.expect("the index");
        cache.settle();
        assert!(!cache.has_index(cold.layer.id()));
        for page in (0..pages).map(PageNo) {
            let part = reader.index_of_pages(&cold.layer, &[(page, Lsn::MAX)]).await.expect("a part");
            let of_page = |index: &format::LayerIndex| {
                let blocks = index.blocks.iter().filter(|block| (block.first_page..=block.last_page).contains(&page));
                blocks.copied().collect::<Vec<_>>()
            };
            assert!(part.blocks.len() <= 2 * index_parts::PART_BLOCKS);
            assert_eq!(of_page(&part), of_page(&index), "page {page}");
        }
        cold.read(&reader, &[(0..pages).step_by(13).collect(), vec![pages - 1]]).await;
        assert!(!cache.has_index(cold.layer.id()));

        // The second copy of the index stands in for a damaged part.
        let mut object = cold.store.get(&cold.layer.key()).await.expect("written").to_vec();
        let index_offset = index.blocks.last().expect("a block").range().end as usize;
        object[index_offset..][..index.blocks.len() * format::INDEX_ENTRY_BYTES].fill(1);
        cold.store.put(&cold.layer.key(), object.into()).await.expect("memory takes it");
        cache.settle();
        cold.read(&reader.with_recovery(Arc::new(NoCopies)), &[(0..pages).step_by(13).collect()]).await;
    }
}

#[derive(Debug)]
struct NoCopies;

#[async_trait::async_trait]
impl Recovery for NoCopies {
    fn suspect(&self, _: &LayerDescriptor) {}

    async fn copies(&self, _: &LayerDescriptor, _: std::ops::Range<u64>) -> Vec<Bytes> {
        Vec::new()
    }
}

#[tokio::test(start_paused = true)]
async fn a_layer_is_copied_to_local_disk_as_it_is_written() {
    let mut cold = Cold::new(1, 1).await;
    let directory = tempfile::tempdir().expect("directory");
    let disk = DiskCache::open(directory.path(), 1 << 30).expect("opens");
    let has_begun = |sequence| {
        let name = LayerName { generation: Generation(1), sequence };
        disk.has_object(&layer_key(&shard_prefix(BranchId(1), ShardId(0)), name), 500_000)
    };
    for (sequence, is_finished) in [(1, false), (2, true)] {
        let identity =
            LayerIdentity { branch: BranchId(1), kind: LayerKind::Delta, start_lsn: Lsn(0), end_lsn: Lsn(1) };
        let pages = PageNo(0)..=PageNo(u64::MAX);
        let settings = RunSettings { shard: ShardId(0), identity, level: 1, pages, layer_target_bytes: u64::MAX };
        let writer = RunWriter::new(&cold.store, settings, || LayerName { generation: Generation(1), sequence });
        let mut writer = writer.with_disk_cache(Some(disk.clone()));
        assert!(!has_begun(1), "an upload that was given up has left pieces");
        for page in 0..100 {
            writer.push(PageNo(page), Lsn(1), &content(page, 1)).await.expect("memory takes it");
        }
        assert!(has_begun(sequence));
        if is_finished {
            cold.layer = writer.finish().await.expect("memory takes it").remove(0);
        }
    }
    assert_eq!(cold.read(&cold.reader().with_disk_cache(disk), &[(0..100).collect()]).await, (0, 0));
}
