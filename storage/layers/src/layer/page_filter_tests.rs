//! Reads of pages that a delta layer does not have.

use std::collections::BTreeSet;

use alluvium_objects::{ObjectStore, RetryPolicy};
use alluvium_storage::Generation;
use alluvium_storage::testing::Random;

use super::format::LayerIdentity;
use super::*;

/// Reads all pages of a layer with records for one page in `gap`. Returns the part of the absent pages that filters exclude.
async fn excluded_part(gap: u64, cache_bytes: u64) -> f64 {
    let mut random = Random(gap);
    let present: BTreeSet<_> = (0..20_000 / gap).map(|_| PageNo(random.below(20_000))).collect();
    let store = ObjectStore::memory(RetryPolicy::none());
    let identity = LayerIdentity { branch: BranchId(1), kind: LayerKind::Delta, start_lsn: Lsn(0), end_lsn: Lsn(9) };
    let pages = PageNo(0)..=PageNo(u64::MAX);
    let settings = RunSettings { shard: ShardId(0), identity, level: 0, pages, layer_target_bytes: u64::MAX };
    let mut writer = RunWriter::new(&store, settings, || LayerName { generation: Generation(1), sequence: 0 });
    for page in &present {
        writer.push(*page, Lsn(5), &[7; 300]).await.unwrap();
    }
    let layer = writer.finish().await.unwrap().remove(0);
    let cache = LayerCache::new(cache_bytes, 1 << 20);
    let reader = LayerReader::new(store, cache.clone());
    // The first round finds nothing below the records' LSN. Its filters must not hide them from the second round.
    for at in [Lsn(1), Lsn(9)] {
        let wanted: Vec<Wanted> = (0..20_000).map(|page| (PageNo(page), at)).collect();
        let found = reader.pages(&layer, &wanted, |_| false).await.unwrap();
        for ((page, _), entries) in wanted.iter().zip(found) {
            assert_eq!(entries.len(), usize::from(at > Lsn(5) && present.contains(page)), "page {page} at {at}");
        }
    }
    // Without the object and the cached blocks, only a read that skips the layer succeeds.
    let mut filters_only = LayerCache::new(0, 1 << 20);
    filters_only.filters = cache.filters.clone();
    let reader = LayerReader::new(reader.store.clone(), filters_only);
    reader.index(&layer).await.unwrap();
    reader.store.delete(&layer.key()).await.unwrap();
    let absent: Vec<_> = (0..20_000).step_by(13).map(PageNo).filter(|page| !present.contains(page)).collect();
    let mut excluded = 0;
    for page in &absent {
        excluded += u32::from(reader.page(&layer, (*page, Lsn(9)), |_| false).await.is_ok());
    }
    f64::from(excluded) / absent.len() as f64
}

#[tokio::test]
async fn a_block_is_rarely_read_twice_for_pages_that_it_lacks() {
    assert_eq!(excluded_part(4, 64 << 20).await, 1.0, "the filter of a dense block is exact");
    let sparse = excluded_part(50, 64 << 20).await;
    assert!(sparse > 0.88, "{sparse}");
    let without_memory = excluded_part(50, 0).await;
    assert!(without_memory < 0.1, "{without_memory}");
}
