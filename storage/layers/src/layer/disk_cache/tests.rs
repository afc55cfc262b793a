//! The cost of reads, the order of eviction, restarts, damage, and the index at the size of a terabyte.

use std::collections::HashMap;
use std::fs::File;
use std::os::unix::fs::{FileExt, MetadataExt};

use alluvium_objects::RetryPolicy;
use alluvium_storage::testing::insecure_random;
use alluvium_storage::{BranchId, Generation, LayerName, Lsn, PageNo, ShardId};
use tempfile::TempDir;

use super::blocks::BLOCKS_FILE;
use super::frames::STORED_FRAME_BYTES;
use super::pieces::{DATA_FILE, TABLE_FILE, entry};
use super::slots::Slots;
use super::*;
use crate::layer::{LayerDescriptor, LayerKind};

const PIECE_BYTES: u64 = 16 * FRAME_BYTES as u64;
/// A limit that gives 28 slots, and 64 frames for single blocks.
const LIMIT_BYTES: u64 = (2 << 20) + 4096;

/// A directory, and a store with objects whose bytes depend on their keys.
struct Fixture {
    directory: TempDir,
    store: ObjectStore,
    keys: Option<DataKeys>,
    objects: HashMap<String, Bytes>,
}

impl Fixture {
    fn new(is_encrypted: bool) -> Fixture {
        let keys = is_encrypted.then(|| DataKeys::ephemeral(insecure_random));
        let store = ObjectStore::memory(RetryPolicy::none());
        Fixture { directory: tempfile::tempdir().unwrap(), store, keys, objects: HashMap::new() }
    }

    fn open(&self, limit_bytes: u64) -> DiskCache {
        DiskCache { keys: self.keys.clone(), ..DiskCache::open(self.directory.path(), limit_bytes).unwrap() }
    }

    fn file(&self, name: &str) -> File {
        File::options().read(true).write(true).open(self.directory.path().join(name)).unwrap()
    }

    /// Stores a layer whose last piece is short.
    async fn layer(&mut self, pieces: u64) -> LayerDescriptor {
        let sequence = self.objects.len() as u64;
        let layer = LayerDescriptor {
            branch: BranchId(1),
            shard: ShardId(0),
            name: LayerName { generation: Generation(1), sequence },
            kind: LayerKind::Image,
            level: 1,
            first_page: PageNo(0),
            last_page: PageNo(0),
            start_lsn: Lsn(1),
            end_lsn: Lsn(1),
            visible_lsn: Lsn(1),
            size_bytes: pieces * PIECE_BYTES - 100,
            entries: 1,
        };
        let content: Bytes = (0..layer.size_bytes).map(|at| (at % 251 + sequence) as u8).collect();
        self.store.put(&layer.key(), content.clone()).await.unwrap();
        self.objects.insert(layer.key(), content);
        layer
    }

    async fn keep(&self, cache: &DiskCache, layer: &LayerDescriptor) -> bool {
        cache.keep(&self.store, &layer.key(), layer.size_bytes, u64::MAX).await.unwrap()
    }

    async fn write_through(&self, cache: &DiskCache, layer: &LayerDescriptor) {
        let mut copy = WriteThrough::new(cache, &layer.key());
        for part in self.objects[&layer.key()].chunks(10_000) {
            copy.pending.extend_from_slice(part);
            copy.write_pieces().await;
        }
        copy.finish().await;
    }

    async fn read(&self, cache: &DiskCache, layer: &LayerDescriptor, range: Range<u64>) {
        let found = cache.get_range(&self.store, &layer.key(), layer.size_bytes, range.clone()).await.unwrap();
        assert!(found == self.objects[&layer.key()][range.start as usize..range.end as usize], "{range:?}");
    }

    /// Whether the disk answers a read. Its answer must be right.
    async fn is_local(&self, cache: &DiskCache, layer: &LayerDescriptor, range: Range<u64>) -> bool {
        let found = cache.peek(&layer.key(), layer.size_bytes, range.clone()).await;
        let expected = &self.objects[&layer.key()][range.start as usize..range.end as usize];
        found.inspect(|found| assert!(found == expected, "{range:?}")).is_some()
    }

    async fn is_whole(&self, cache: &DiskCache, layer: &LayerDescriptor) -> bool {
        cache.has_object(&layer.key(), layer.size_bytes) && self.is_local(cache, layer, 0..layer.size_bytes).await
    }
}

fn flip(file: &File, offset: u64) {
    let mut byte = [0];
    file.read_exact_at(&mut byte, offset).unwrap();
    file.write_all_at(&[byte[0] ^ 4], offset).unwrap();
}

/// Returns the bytes that this thread has read from files.
fn thread_read_bytes() -> u64 {
    let counters = std::fs::read_to_string("/proc/thread-self/io").unwrap();
    counters.split_whitespace().nth(1).unwrap().parse().unwrap()
}

#[tokio::test]
async fn a_read_of_a_page_takes_at_most_four_frames_from_the_disk() {
    for is_encrypted in [false, true] {
        let mut fixture = Fixture::new(is_encrypted);
        let layer = fixture.layer(5).await;
        assert!(fixture.keep(&fixture.open(LIMIT_BYTES), &layer).await);
        let restarted = fixture.open(LIMIT_BYTES);
        for start in (0..layer.size_bytes - 8200).step_by(4999).chain([layer.size_bytes - 8200]) {
            let before = thread_read_bytes();
            assert!(fixture.is_local(&restarted, &layer, start..start + 8200).await);
            // The file of the counters itself counts, too.
            let read = thread_read_bytes() - before;
            assert!((8200..4 * 4096 + 300).contains(&read), "{read} bytes at {start}");
        }
        let stored = std::fs::read(fixture.directory.path().join(DATA_FILE)).unwrap();
        assert_eq!(stored.windows(8).any(|bytes| bytes == [1, 2, 3, 4, 5, 6, 7, 8]), !is_encrypted);
    }
}

#[test]
fn a_frame_is_valid_only_as_one_part_of_one_object() {
    let keys = DataKeys::ephemeral(insecure_random);
    let other_keys = DataKeys::ephemeral(insecure_random);
    let object = Digest::of("layer");
    for keys in [None, Some(&keys)] {
        let mut stored = Vec::new();
        frames::seal(keys, object, 7, &[9; 5000], &mut stored);
        let open = |keys, object, first, stored: &[u8]| frames::open(keys, object, first, &mut stored.to_vec());
        assert_eq!(open(keys, object, 7, &stored), Ok(()));
        assert_eq!(open(keys, object, 8, &stored), Err(8));
        assert_eq!(open(keys, Digest::of("other"), 7, &stored), Err(7));
        assert_eq!(open(Some(&other_keys), object, 7, &stored), Err(7));
        assert_eq!(open(keys, object, 7, &[0; STORED_FRAME_BYTES]), Err(7));
        for byte in (0..stored.len()).filter(|byte| byte % 97 == 0 || byte % STORED_FRAME_BYTES >= FRAME_BYTES) {
            let mut damaged = stored.clone();
            damaged[byte] ^= 1 << (byte % 8);
            assert_eq!(open(keys, object, 7, &damaged), Err(7 + (byte / STORED_FRAME_BYTES) as u64));
        }
        let mut again = Vec::new();
        frames::seal(keys, object, 7, &[9; 5000], &mut again);
        assert_eq!(again[..100] == stored[..100], keys.is_none(), "each write has a key of its own");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hit_in_the_cache_of_the_kernel_needs_no_other_thread() {
    let mut fixture = Fixture::new(true);
    let layer = fixture.layer(1).await;
    let cache = fixture.open(LIMIT_BYTES);
    assert!(fixture.keep(&cache, &layer).await);
    // A file system that cannot tell whether a read would wait has all its reads on other threads.
    let is_supported = alluvium_storage::system::read_cached(&fixture.file(DATA_FILE), &mut [0], 0).is_some();
    let before = thread_read_bytes();
    assert!(fixture.is_local(&cache, &layer, 0..8000).await);
    assert_eq!(thread_read_bytes() - before > 8000, is_supported);
}

#[tokio::test]
async fn a_miss_caches_its_frames_and_repeated_misses_cache_their_piece() {
    for is_encrypted in [false, true] {
        let mut fixture = Fixture::new(is_encrypted);
        let layer = fixture.layer(40).await;
        let cache = fixture.open(LIMIT_BYTES);
        assert!(!fixture.keep(&cache, &layer).await);
        fixture.read(&cache, &layer, 100_000..108_000).await;
        assert_eq!(fixture.file(BLOCKS_FILE).metadata().unwrap().blocks() * 512, 3 * 4096);
        assert!(fixture.is_local(&fixture.open(LIMIT_BYTES), &layer, 100_000..108_000).await);
        assert!(!fixture.is_local(&cache, &layer, 110_000..111_000).await);
        cache.forget(&layer.key(), 100_000..108_000);
        assert!(!fixture.is_local(&cache, &layer, 100_000..108_000).await);

        // More blocks than their file holds, at every position of it.
        for start in (2 * PIECE_BYTES..layer.size_bytes - 9000).step_by(50_000) {
            fixture.read(&cache, &layer, start..start + 9000).await;
            assert!(fixture.is_local(&cache, &layer, start..start + 9000).await);
        }
        assert_eq!(fixture.file(BLOCKS_FILE).metadata().unwrap().len(), 64 * 4096);
        assert_eq!(fixture.file(DATA_FILE).metadata().unwrap().len(), 0);

        let cache = fixture.open(LIMIT_BYTES);
        for is_cached in [false, false, true] {
            fixture.read(&cache, &layer, 5..3 * PIECE_BYTES).await;
            assert_eq!(cache.has_object(&layer.key(), 3 * PIECE_BYTES), is_cached);
        }
    }
}

#[tokio::test]
async fn a_full_cache_evicts_unlisted_layers_then_history_then_unread_pieces() {
    let mut fixture = Fixture::new(false);
    let cache = fixture.open(LIMIT_BYTES);
    let mut layers = Vec::new();
    for _ in 0..8 {
        layers.push(fixture.layer(7).await);
    }
    let [read, unread, history, unlisted, first, second, third, older] = &layers[..] else { unreachable!() };
    for layer in [read, unread, history, unlisted] {
        assert!(fixture.keep(&cache, layer).await);
    }
    drop(cache.claim(std::slice::from_ref(unlisted), |_| true));
    let listed = [read, unread, history, older].map(Clone::clone);
    let _claim = cache.claim(&listed, |layer| layer == read || layer == unread);
    assert!(!fixture.keep(&cache, older).await, "history evicts nothing");
    fixture.read(&cache, read, 0..read.size_bytes).await;

    fixture.write_through(&cache, first).await;
    assert!(fixture.is_whole(&cache, history).await && !fixture.is_local(&cache, unlisted, 0..1).await);
    assert!(fixture.keep(&cache, second).await);
    assert!(!fixture.is_local(&cache, history, 0..1).await);
    assert!(!fixture.keep(&cache, third).await, "a fetched copy evicts no present layer");
    fixture.write_through(&cache, third).await;
    for layer in [read, first, second, third] {
        assert!(fixture.is_whole(&cache, layer).await, "{}", layer.name);
    }
    assert!(!fixture.is_local(&cache, unread, 0..1).await);
    assert_eq!(cache.repairs(), 0);

    // A layer that two shards list counts once.
    let more = cache.claim(&layers[..5], |_| true);
    assert_eq!(cache.shortage_bytes(), 7 * PIECE_BYTES);
    drop(more);
    assert_eq!(cache.shortage_bytes(), 0);
}

#[tokio::test]
async fn new_layers_do_not_evict_an_index() {
    let mut fixture = Fixture::new(false);
    let cache = fixture.open(LIMIT_BYTES);
    let layers = [fixture.layer(40).await, fixture.layer(60).await];
    let _claim = cache.claim(&layers, |_| true);
    let end = |layer: &LayerDescriptor| layer.size_bytes - 1000..layer.size_bytes;
    for (layer, fits) in layers.iter().zip([true, false]) {
        assert_eq!(cache.keep_index(&fixture.store, &layer.key(), end(layer)).await, Ok(fits));
    }
    fixture.write_through(&cache, &layers[1]).await;
    assert!(fixture.is_local(&cache, &layers[0], end(&layers[0])).await);
}

#[tokio::test]
async fn damage_and_lost_writes_are_repaired_from_the_store() {
    let faults: [fn(&Fixture); 6] = [
        |fixture| flip(&fixture.file(DATA_FILE), 70_000),
        |fixture| flip(&fixture.file(TABLE_FILE), 20),
        |fixture| fixture.file(DATA_FILE).set_len(70_000).unwrap(),
        |fixture| fixture.file(TABLE_FILE).set_len(20).unwrap(),
        |fixture| fixture.file(DATA_FILE).write_all_at(&[0; 65_536], 0).unwrap(),
        |fixture| {
            let stored = std::fs::read(fixture.directory.path().join(DATA_FILE)).unwrap();
            fixture.file(DATA_FILE).write_all_at(&stored[65_536..], 0).unwrap();
        },
    ];
    for (number, fault) in faults.iter().enumerate() {
        for is_encrypted in [false, true] {
            let mut fixture = Fixture::new(is_encrypted);
            let layer = fixture.layer(3).await;
            assert!(fixture.keep(&fixture.open(LIMIT_BYTES), &layer).await);
            fault(&fixture);
            let cache = fixture.open(LIMIT_BYTES);
            let seems_whole = cache.has_object(&layer.key(), layer.size_bytes);
            for start in (0..layer.size_bytes - 5000).step_by(5000) {
                fixture.read(&cache, &layer, start..start + 5000).await;
            }
            assert!(!seems_whole || (cache.repairs() > 0 && fixture.is_whole(&cache, &layer).await), "fault {number}");
            assert!(fixture.keep(&cache, &layer).await);
            assert!(fixture.is_whole(&fixture.open(LIMIT_BYTES), &layer).await, "fault {number}");
        }
    }
}

#[tokio::test]
async fn space_is_given_back() {
    let mut fixture = Fixture::new(false);
    let old = ["a.0.piece", "a.index", "a.record"].map(|name| fixture.directory.path().join(name));
    old.iter().for_each(|path| std::fs::write(path, "old").unwrap());
    let cache = fixture.open(LIMIT_BYTES);
    assert_eq!(old.map(|path| path.exists()), [false, false, true]);
    let layers = [fixture.layer(5).await, fixture.layer(20).await];
    let used_bytes = || fixture.file(DATA_FILE).metadata().unwrap().blocks() * 512;

    let mut given_up = WriteThrough::new(&cache, "given up");
    given_up.pending.resize(400_000, 1);
    given_up.write_pieces().await;
    assert!(used_bytes() > 300_000);
    drop(given_up);
    assert_eq!(used_bytes(), 0);

    for layer in &layers {
        assert!(fixture.keep(&cache, layer).await);
    }
    let smaller = fixture.open(LIMIT_BYTES / 2);
    assert!(used_bytes() < LIMIT_BYTES / 2 && fixture.is_whole(&smaller, &layers[0]).await);
    smaller.forget_object(layers[0].key()).await;
    assert!(used_bytes() < 10 * 65_536 && !fixture.open(LIMIT_BYTES).has_object(&layers[0].key(), 1));
}

#[tokio::test]
async fn a_cache_stops_growing_when_its_disk_fills_up() {
    static FREE_BYTES: AtomicU64 = AtomicU64::new(1 << 30);
    let mut fixture = Fixture::new(false);
    let headroom = Headroom::measure(fixture.directory.path(), |_| Some(FREE_BYTES.load(Ordering::Relaxed))).unwrap();
    assert_eq!(headroom.cache_bytes(), 1 << 29);
    let cache = fixture.open(headroom.cache_bytes()).leaving(Some(headroom));
    let layers = [fixture.layer(4).await, fixture.layer(4).await, fixture.layer(4).await];
    assert!(fixture.keep(&cache, &layers[0]).await);
    let _claim = cache.claim(&layers, |layer| *layer != layers[0]);
    FREE_BYTES.store((1 << 28) - 1, Ordering::Relaxed);
    assert!(fixture.keep(&cache, &layers[1]).await && !fixture.keep(&cache, &layers[2]).await);
    assert_eq!(fixture.file(DATA_FILE).metadata().unwrap().len(), 4 * 65_536);
    assert_eq!(cache.shortage_bytes(), 4 * PIECE_BYTES);
    FREE_BYTES.store(1 << 28, Ordering::Relaxed);
    assert!(fixture.keep(&cache, &layers[2]).await);
    assert_eq!(cache.shortage_bytes(), 0);
}

#[tokio::test]
async fn a_cache_shrinks_when_its_disk_is_nearly_full() {
    static FREE_BYTES: AtomicU64 = AtomicU64::new(1 << 30);
    let mut fixture = Fixture::new(false);
    let headroom = Headroom::measure(fixture.directory.path(), |_| Some(FREE_BYTES.load(Ordering::Relaxed))).unwrap();
    let cache = fixture.open(headroom.cache_bytes()).leaving(Some(headroom));
    let layers = [fixture.layer(8).await, fixture.layer(1).await, fixture.layer(1).await];
    assert!(fixture.keep(&cache, &layers[0]).await);
    let _claim = cache.claim(&layers, |layer| *layer != layers[0]);
    for (layer, free_bytes, pieces) in [(&layers[1], 1 << 27, 8), (&layers[2], (1 << 27) - 1, 6)] {
        FREE_BYTES.store(free_bytes, Ordering::Relaxed);
        fixture.write_through(&cache, layer).await;
        assert!(fixture.is_whole(&cache, layer).await);
        assert_eq!(cache.files.pieces.slots.lock().demand(), (2, pieces));
    }
}

#[tokio::test]
async fn a_limit_near_the_change_of_slots_keeps_the_slots_that_the_file_has() {
    let mut fixture = Fixture::new(false);
    let layer = fixture.layer(3).await;
    assert!(fixture.keep(&fixture.open(30 << 30), &layer).await);
    assert!(fixture.is_whole(&fixture.open(50 << 30), &layer).await);
    let large = fixture.open(200 << 30);
    assert!(!large.has_object(&layer.key(), 1) && fixture.keep(&large, &layer).await);
    assert!(fixture.is_whole(&fixture.open(30 << 30), &layer).await);
}

#[test]
fn copies_that_cannot_all_stay_leave_room_for_new_layers() {
    let mut slots = Slots::new(80);
    slots.claim(1, 80, true);
    slots.claim(2, 80, false);
    assert_eq!([1, 2].map(|object| slots.admit(object, 80)), [Some(Eviction::OfHistory), Some(Eviction::Never)]);
    assert_eq!(slots.admit(2, 81), None);
    assert_eq!(
        [slots.admit(1, 80), slots.admit(2, 71), slots.admit(2, 70)].map(|found| found.is_some()),
        [true, false, true]
    );
    slots.claim(3, 1, true);
    assert_eq!(
        [slots.admit(1, 71), slots.admit(1, 70), slots.admit(4, 80)].map(|found| found.is_some()),
        [false, true, true]
    );
}

#[test]
fn the_slower_of_two_writers_keeps_its_slot_reserved() {
    let mut slots = Slots::new(2);
    let piece = Piece { object: 1, number: 0 };
    let reserved = [0, 1].map(|_| slots.reserve(Eviction::OfAny).unwrap().slot);
    assert_eq!(slots.reserve(Eviction::OfAny), None, "a slot that is being written is no victim");
    assert_eq!(reserved.map(|slot| slots.fill(slot, piece)), [true, false]);
    slots.free(reserved[1]);
    assert_eq!(slots.reserve(Eviction::Never).map(|reserved| reserved.slot), Some(reserved[1]));
}

#[test]
fn a_terabyte_starts_from_its_table_alone() {
    const SLOTS: u32 = 1 << 20;
    const LAYER_PIECES: u32 = 64;
    let fixture = Fixture::new(false);
    let keys: Vec<String> = (0..SLOTS / LAYER_PIECES).map(|layer| format!("layer-{layer}")).collect();
    let objects: Vec<_> = keys.iter().map(|key| Digest::of(key).id()).collect();
    let piece = |slot: u32| Piece { object: objects[(slot / LAYER_PIECES) as usize], number: slot % LAYER_PIECES };
    let table: Vec<u8> = (0..SLOTS).flat_map(|slot| entry(slot, 256, piece(slot))).collect();
    std::fs::write(fixture.directory.path().join(TABLE_FILE), &table).unwrap();
    File::create(fixture.directory.path().join(DATA_FILE)).unwrap().set_len(1 << 40).unwrap();

    let before = thread_read_bytes();
    let cache = fixture.open(1200 << 30);
    assert!(thread_read_bytes() - before < 18 << 20);
    assert!(
        keys.iter()
            .rev()
            .step_by(61)
            .all(|key| cache.has_object(key, u64::from(LAYER_PIECES) * 256 * FRAME_BYTES as u64))
    );
    assert_eq!(std::fs::read_dir(fixture.directory.path()).unwrap().count(), 3);
}
