//! The disk cache: the rule of validity, admission, runs of slots, faults, encryption and restarts.

use std::time::Duration;

use alluvium_storage::testing::insecure_random;
use tokio::time::Instant;

use super::partition::MIN_PARTITIONED_SLOTS;
use super::*;
use crate::CachedPage;
use crate::testing::MemoryDisk;
use crate::tests::{request, version};

fn disk_cache(pages: u64) -> (DiskCache, MemoryDisk) {
    let disk = MemoryDisk::default();
    (disk_cache_on(&disk, pages), disk)
}

fn disk_cache_on(disk: &MemoryDisk, pages: u64) -> DiskCache {
    let config = DiskCacheConfig { disk: Arc::new(disk.clone()), capacity_bytes: pages * PAGE_BYTES, index_keys: None };
    DiskCache::create(&config, 8).unwrap()
}

fn write(cache: &DiskCache, CachedPage { page, validity, bytes }: CachedPage) {
    cache.offer(page, validity, Demand::Write, || bytes);
    while cache.write_next(Instant::now()) {}
}

/// The LSN of the version that answers, after a check of its bytes.
fn read(cache: &DiskCache, request: GetPage) -> Option<u64> {
    let mut bytes = [0; PAGE_SIZE_BYTES];
    let found = cache.find(&request).filter(|found| cache.read(found, &mut bytes))?;
    assert_eq!(bytes[..], version(request.page.0, found.page_lsn.0, 0).bytes[..]);
    Some(found.page_lsn.0)
}

const SAVED_AT: SavedAt =
    SavedAt { lsn: Lsn(50), position: Some(alluvium_storage::LogPosition { term_id: 7, index: 9 }) };

/// Returns a disk whose index was saved at LSN 50. Page 1 had changed before that, and page 4 has a version from after it.
fn saved_disk() -> MemoryDisk {
    let (cache, disk) = disk_cache(16);
    for cached in [version(1, 10, 20), version(2, 10, 20), version(3, 10, 20), version(4, 55, 60)] {
        write(&cache, cached);
    }
    cache.save("database/1", SAVED_AT, |page| Lsn([0, 30, 10, 10, 55][page.0 as usize]));
    disk
}

#[test]
fn the_next_compute_adopts_the_pages_that_have_not_changed() {
    let cache = disk_cache_on(&saved_disk(), 16);
    assert_eq!(cache.saved_at("database/1"), Some(SAVED_AT));
    assert_eq!(read(&cache, request(3, 10, 15)), None, "nothing answers before the adoption");
    assert_eq!(cache.adopt("database/1", Lsn(70), |page| Lsn(if page.0 == 2 { 51 } else { 50 })), 1);
    assert_eq!([1, 2, 3, 4].map(|page| read(&cache, request(page, 70, 90))), [None, None, Some(10), None]);
    assert_eq!(read(&cache, request(3, 71, 90)), None, "the page has changed after the start");
    assert_eq!(cache.adopt("database/1", Lsn(70), |_| Lsn(0)), 0);
}

#[test]
fn nothing_is_adopted_from_another_history_or_without_the_log_since_the_save() {
    for (history, through, last_change) in
        [("database/2", 70, 0), ("restored/1", 70, 0), ("database/1", 49, 0), ("database/1", 70, 70)]
    {
        let disk = saved_disk();
        let cache = disk_cache_on(&disk, 16);
        assert_eq!(cache.saved_at(history).is_some(), history == "database/1");
        assert_eq!(cache.adopt(history, Lsn(through), |_| Lsn(last_change)), 0);
        assert!(disk.0.lock().bytes.is_empty(), "the space is freed");
    }
    let disk = saved_disk();
    disk.0.lock().index.as_mut().unwrap()[0] += 20;
    assert_eq!(disk_cache_on(&disk, 16).adopt("database/1", Lsn(70), |_| Lsn(60)), 0, "the LSN is damaged");
    let disk = saved_disk();
    disk.0.lock().index.as_mut().unwrap()[16] = 0;
    assert_eq!(disk_cache_on(&disk, 16).saved_at("database/1"), None, "the position is damaged");
    let disk = saved_disk();
    let cache = disk_cache_on(&disk, 16);
    cache.discard_earlier();
    assert_eq!((cache.adopt("database/1", Lsn(70), |_| Lsn(0)), disk.0.lock().bytes.len()), (0, 0));
}

#[test]
fn written_pages_reach_the_device_in_small_batches() {
    let (cache, disk) = disk_cache(16);
    let dirty_after = |page| {
        write(&cache, version(page, 10, 20));
        disk.0.lock().dirty_bytes
    };
    let most = (0..300).map(dirty_after).max().unwrap();
    assert!((256 << 10..=512 << 10).contains(&most), "{most}");
}

#[test]
fn an_entry_answers_only_where_its_interval_meets_the_request() {
    let (cache, _) = disk_cache(4);
    write(&cache, version(1, 10, 20));
    let cases = [(9, 9, None), (10, 10, Some(10)), (20, 99, Some(10)), (21, 99, None), (99, 20, Some(10))];
    for (not_modified_since, at, expected) in cases {
        assert_eq!(read(&cache, request(1, not_modified_since, at)), expected, "{not_modified_since}, {at}");
    }
    cache.offer(PageNo(1), version(1, 10, 30).validity, Demand::Write, || {
        panic!("the same version is not written again")
    });
    assert_eq!(read(&cache, request(1, 30, 99)), Some(10));
    write(&cache, version(1, 40, 50));
    write(&cache, version(1, 10, 39));
    assert_eq!((read(&cache, request(1, 40, 99)), read(&cache, request(1, 30, 39))), (Some(40), None));
}

#[test]
fn damage_and_lost_writes_are_misses() {
    let (cache, disk) = disk_cache(4);
    (0..3).for_each(|page| write(&cache, version(page, 10, 20)));
    disk.0.lock().bytes[100] ^= 1;
    disk.0.lock().loses_writes = true;
    // The slot keeps the older version, intact.
    write(&cache, version(1, 30, 40));
    disk.0.lock().loses_writes = false;
    let found = [request(0, 20, 20), request(1, 30, 40), request(2, 20, 20)].map(|request| read(&cache, request));
    assert_eq!((found, cache.status().errors), ([None, None, Some(10)], 2));
    write(&cache, version(0, 10, 20));
    assert_eq!(read(&cache, request(0, 20, 20)), Some(10), "a damaged slot is written again");
}

#[test]
fn a_full_disk_shrinks_the_cache_for_a_while() {
    let (cache, disk) = disk_cache(100);
    disk.0.lock().full_at = Some(40 * PAGE_BYTES);
    (0..100).for_each(|page| write(&cache, version(page, 10, 20)));
    assert_eq!((cache.status().capacity_bytes, cache.status().errors), (30 * PAGE_BYTES, 1));
    assert_eq!(disk.0.lock().bytes.len() as u64, 30 * PAGE_BYTES, "space is given back");
    assert_eq!((0..100).filter_map(|page| read(&cache, request(page, 20, 20))).count(), 30);
    cache.write_next(Instant::now() + Duration::from_secs(601));
    assert_eq!(cache.status().capacity_bytes, 100 * PAGE_BYTES);
}

#[test]
fn the_write_queue_is_bounded_and_readable() {
    let (cache, disk) = disk_cache(100);
    for CachedPage { page, validity, bytes } in (0..20).map(|page| version(page, 10, 20)) {
        cache.offer(page, validity, Demand::Write, || bytes);
    }
    assert_eq!((0..20).filter_map(|page| read(&cache, request(page, 20, 20))).count(), 8);
    assert_eq!((cache.status().drops, disk.0.lock().bytes.len()), (12, 0));
}

#[test]
fn a_scan_does_not_displace_pages_in_use() {
    let (cache, disk) = disk_cache(100);
    (0..80).for_each(|page| write(&cache, version(page, 10, 20)));
    let in_use = || (0..80).filter_map(|page| read(&cache, request(page, 20, 20))).count();
    assert_eq!(in_use(), 80);
    (1000..2000).for_each(|page| write(&cache, version(page, 10, 20)));
    assert_eq!((in_use(), disk.0.lock().bytes.len() as u64), (80, 100 * PAGE_BYTES));
}

#[test]
fn a_full_cache_takes_an_eighth_of_a_long_scan_and_a_fetched_page_at_its_second_miss() {
    let (cache, _disk) = disk_cache(16);
    let takes = |page, demand| {
        let CachedPage { page, validity, bytes } = version(page, 10, 20);
        cache.offer(page, validity, demand, || bytes);
        while cache.write_next(Instant::now()) {}
        cache.has_some_version(page)
    };
    assert!((0..16).all(|page| !cache.status().is_full && takes(page, Demand::ALL[page as usize % 3])));
    assert!(cache.status().is_full);
    assert_eq!((1000..9192).filter(|page| takes(*page, Demand::LongScan)).count(), 1024);
    assert!((100..200).all(|page| !takes(page, Demand::Lookup) && takes(page, Demand::Lookup)));
    assert!((200..300).all(|page| takes(page, Demand::Write)));
}

#[test]
fn pages_that_are_evicted_in_any_order_are_written_and_read_in_runs() {
    for slots in [1024, MIN_PARTITIONED_SLOTS] {
        let disk = MemoryDisk::default();
        let cache = open(&disk, slots, None);
        for CachedPage { page, validity, bytes } in (0..256).map(|number| version(number * 37 % 256, 10, 20)) {
            cache.offer(page, validity, Demand::Write, || bytes);
        }
        while cache.write_next(Instant::now()) {}
        let entries: Vec<_> = (0..256).map(|page| cache.find(&request(page, 20, 20)).unwrap()).collect();
        let mut pages = vec![[0; PAGE_SIZE_BYTES]; 256];
        assert!(cache.read_many(&entries, &mut pages));
        assert!((0..).zip(&pages).all(|(page, bytes)| bytes[..] == version(page, 10, 20).bytes[..]));
        let state = disk.0.lock();
        assert_eq!((state.writes, state.reads), (8, 1));
    }
}

#[test]
fn a_read_of_a_slot_that_was_reused_after_the_lookup_is_a_miss_and_no_error() {
    for keys in [None, Some(DataKeys::ephemeral(insecure_random))] {
        let cache = open(&MemoryDisk::default(), 1, keys.as_ref());
        for next in [version(1, 30, 40), version(2, 10, 20)] {
            write(&cache, version(1, 10, 20));
            let found = cache.find(&request(1, 20, 99)).unwrap();
            write(&cache, next.clone());
            assert!(!cache.read(&found, &mut [0; PAGE_SIZE_BYTES]));
            assert_eq!(read(&cache, request(next.page.0, 20, 99)), Some(next.validity.page_lsn.0));
        }
        assert_eq!(cache.status().errors, 0);
    }
}

/// Opens a cache, which is encrypted if it has `keys` for its index.
fn open(disk: &MemoryDisk, slots: u64, keys: Option<&DataKeys>) -> DiskCache {
    let config =
        DiskCacheConfig { disk: Arc::new(disk.clone()), capacity_bytes: slots * PAGE_BYTES, index_keys: keys.cloned() };
    DiskCache::with_key(&config, 256, keys.map(|_| FileKey::generate(insecure_random))).unwrap()
}

fn save(cache: &DiskCache) {
    cache.save("history", SAVED_AT, |_| Lsn(10));
}

fn adopt(cache: &DiskCache) -> usize {
    cache.adopt("history", Lsn(70), |_| Lsn(10))
}

fn readable(cache: &DiskCache) -> Vec<u64> {
    (0..4000).filter(|page| read(cache, request(*page, 20, 20)).is_some()).collect()
}

#[test]
fn slots_hold_ciphertext_and_a_replayed_one_is_a_miss() {
    let disk = MemoryDisk::default();
    let cache = open(&disk, 2, Some(&DataKeys::ephemeral(insecure_random)));
    (1..=2).for_each(|page| write(&cache, version(page, 10, 20)));
    let first = disk.0.lock().bytes.clone();
    assert!(!first.windows(16).any(|bytes| bytes == &version(1, 10, 20).bytes[..16]));
    // The same content comes into the same slot again, under another nonce.
    disk.0.lock().bytes[0] ^= 1;
    assert_eq!(readable(&cache), [2]);
    write(&cache, version(1, 10, 20));
    assert_eq!(readable(&cache), [1, 2]);
    disk.0.lock().bytes = first;
    assert_eq!(readable(&cache), [2]);
}

#[test]
fn entries_outlive_their_process_unless_their_slots_were_overwritten() {
    for keys in [None, Some(DataKeys::ephemeral(insecure_random))] {
        let disk = MemoryDisk::default();
        let first = open(&disk, 7, keys.as_ref());
        (1..=7).for_each(|page| write(&first, version(page, 10, 20)));
        save(&first);
        write(&first, version(3, 60, 60));

        // Page 1 loses its slot to page 9, page 4 has changed, and page 7 lies beyond the new limit.
        let second = open(&disk, 6, keys.as_ref());
        write(&second, version(9, 10, 20));
        assert_eq!(second.adopt("history", Lsn(70), |page| Lsn(if page.0 == 4 { 60 } else { 10 })), 4);
        assert_eq!(readable(&second), [2, 5, 6, 9]);
        assert_eq!(second.status().errors, 0, "an outdated hint is no fault of the disk");
        write(&second, version(10, 10, 20));
        save(&second);

        let third = open(&disk, 6, keys.as_ref());
        adopt(&third);
        assert_eq!(readable(&third), [2, 5, 6, 9, 10]);
    }
}

#[test]
fn a_partitioned_cache_survives_a_restart_with_another_size() {
    let pages = [0, 127, 128, 700, 2048, 3999];
    for (slots, kept) in [(2 * MIN_PARTITIONED_SLOTS, &pages[..]), (200, &[0, 127, 128, 2048])] {
        let disk = MemoryDisk::default();
        let first = open(&disk, MIN_PARTITIONED_SLOTS, None);
        pages.into_iter().for_each(|page| write(&first, version(page, 10, 20)));
        save(&first);
        let second = open(&disk, slots, None);
        assert_eq!((adopt(&second), &readable(&second)[..]), (kept.len(), kept));
        assert_eq!(second.pages(usize::MAX).len(), kept.len());
    }
}

#[test]
fn a_foreign_or_damaged_index_gives_no_entry() {
    let other_keys = DataKeys::ephemeral(insecure_random);
    for keys in [None, Some(DataKeys::ephemeral(insecure_random))] {
        let disk = MemoryDisk::default();
        let first = open(&disk, 1, keys.as_ref());
        write(&first, version(1, 10, 20));
        save(&first);
        let saved = disk.0.lock().index.clone().unwrap();
        let adopted = |keys: Option<&DataKeys>, index: &[u8]| {
            disk.0.lock().index = Some(index.to_vec());
            adopt(&open(&disk, 1, keys))
        };
        assert_eq!(adopted(keys.as_ref(), &saved), 1);
        assert_eq!(adopted(Some(&other_keys), &saved), 0);
        assert_eq!(adopted(None, &saved), usize::from(keys.is_none()));
        // The checksum of the name only saves work, and the chunks are bound to the name too.
        for byte in (0..saved.len()).filter(|byte| !(24..28).contains(byte)) {
            let mut damaged = saved.clone();
            damaged[byte] ^= 1 << (byte % 8);
            assert_eq!(adopted(keys.as_ref(), &damaged) + adopted(keys.as_ref(), &saved[..byte]), 0, "byte {byte}");
        }
    }
}

#[test]
fn the_keys_of_the_file_are_never_saved_in_the_clear() {
    let disk = MemoryDisk::default();
    let config = DiskCacheConfig { disk: Arc::new(disk.clone()), capacity_bytes: PAGE_BYTES, index_keys: None };
    let cache = DiskCache::with_key(&config, 8, Some(FileKey::generate(insecure_random))).unwrap();
    save(&cache);
    assert_eq!((disk.0.lock().index.is_some(), cache.status().errors), (false, 1));
}

#[test]
fn the_keys_of_earlier_processes_are_bounded() {
    let keys = DataKeys::ephemeral(insecure_random);
    let disk = MemoryDisk::default();
    for page in 0..260 {
        let cache = open(&disk, 400, Some(&keys));
        assert_eq!(adopt(&cache), page.min(255) as usize);
        write(&cache, version(page, 10, 20));
        save(&cache);
        assert!(page < 250 || readable(&cache).len() == page.min(255) as usize + 1);
    }
}
