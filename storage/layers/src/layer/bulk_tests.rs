//! Bulk reads of a layer in a distant object store, on a paused clock.

use std::sync::atomic::Ordering;

use alluvium_storage::{Lsn, PageNo};
use tokio::time::Instant;

use super::cold_tests::{Cold, LATENCY, content};
use super::{DiskCache, LayerEntry};

/// The pages of a layer of 24 MiB.
const PAGES: u64 = 3_000;

#[tokio::test(start_paused = true)]
async fn a_scan_and_an_inspection_keep_several_requests_in_flight() {
    let cold = Cold::new(PAGES, 1).await;
    let reader = cold.reader();
    let mut scan = reader.scan(&cold.layer, PageNo(0)..=PageNo(PAGES)).await.unwrap();
    let began = Instant::now();
    for page in 0..PAGES {
        let expected = LayerEntry { page: PageNo(page), lsn: Lsn(1), bytes: content(page, 1) };
        assert_eq!(scan.next().await, Ok(Some(expected)));
    }
    assert_eq!(scan.next().await, Ok(None));
    assert!(began.elapsed() <= 5 * LATENCY, "{:?}", began.elapsed());
    let began = Instant::now();
    assert_eq!(reader.inspect(&cold.layer).await.unwrap().fault, None);
    assert!(began.elapsed() <= 7 * LATENCY, "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_scan_requests_nothing_beyond_its_pages() {
    let cold = Cold::new(PAGES, 1).await;
    let mut scan = cold.reader().scan(&cold.layer, PageNo(1_000)..=PageNo(1_200)).await.unwrap();
    let before = cold.requests.load(Ordering::Relaxed);
    while scan.next().await.unwrap().is_some() {}
    assert_eq!(cold.requests.load(Ordering::Relaxed) - before, 2);
}

#[tokio::test(start_paused = true)]
async fn a_long_scan_joins_its_blocks_and_leaves_the_caches_alone() {
    let cold = Cold::new(PAGES, 1).await;
    let directory = tempfile::tempdir().unwrap();
    let reader = cold.reader().with_disk_cache(DiskCache::open(directory.path(), 1 << 30).unwrap());
    reader.index(&cold.layer).await.unwrap();
    let scanning = reader.for_long_scan();
    let run = [(0..250).collect()];
    for _ in 0..2 {
        assert_eq!(cold.read(&scanning, &run).await, (1, 2));
    }
    // A single page is cached as usual.
    assert_eq!(cold.read(&scanning, &[vec![2_000]]).await.0, 1);
    assert_eq!(cold.read(&scanning, &[vec![2_000]]).await, (0, 0));
    assert_eq!(reader.keep(&cold.layer).await, Ok(true));
    assert_eq!(cold.read(&scanning, &run).await, (0, 0));
}

#[tokio::test(start_paused = true)]
async fn a_long_scan_reports_a_damaged_block() {
    let cold = Cold::new(250, 1).await;
    let mut bytes = cold.store.get(&cold.layer.key()).await.unwrap().to_vec();
    bytes[500_000] ^= 1;
    cold.store.put(&cold.layer.key(), bytes.into()).await.unwrap();
    let wanted: Vec<_> = (0..250).map(|page| (PageNo(page), Lsn::MAX)).collect();
    let read = cold.reader().for_long_scan().pages(&cold.layer, &wanted, |_| false).await;
    assert!(read.is_err_and(|error| error.is_damage()));
}
