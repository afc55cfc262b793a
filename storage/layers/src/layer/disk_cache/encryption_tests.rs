//! The disk cache of an encrypted store.

use alluvium_objects::{ObjectStore, RetryPolicy};
use alluvium_storage::testing::master_keys;
use bytes::Bytes;

use crate::layer::DiskCache;

fn memory() -> ObjectStore {
    ObjectStore::memory(RetryPolicy::immediate(2))
}

/// The store as a new process with these master keys sees it.
fn with(raw: &ObjectStore, keys: &[u8]) -> ObjectStore {
    raw.clone().with_master_keys("memory://", Some(master_keys(keys)))
}

#[tokio::test]
async fn the_disk_cache_of_layers_is_encrypted_and_outlives_its_process() {
    let raw = memory();
    let directory = tempfile::tempdir().unwrap();
    let layer = (0..5000).map(|at| (at % 199) as u8).collect::<Bytes>();
    let open = |store: &ObjectStore| DiskCache::open(directory.path(), 1 << 20).unwrap().for_store(store);
    let store = with(&raw, &[1]);
    store.put("layer", layer.clone()).await.unwrap();
    assert_eq!(open(&store).keep(&store, "layer", 5000, 5000).await, Ok(true));
    let file = std::fs::read(directory.path().join("pieces.data")).unwrap();
    assert!(file.len() > 5000 && !file.windows(8).any(|bytes| *bytes == layer[1..9]));

    let restarted = with(&raw, &[1]);
    restarted.key_ring().unwrap().rotate().await.unwrap();
    assert_eq!(open(&restarted).peek("layer", 5000, 0..5000).await.unwrap(), layer);
    let foreign = with(&memory(), &[1]);
    foreign.put("layer", layer).await.unwrap();
    assert_eq!(open(&foreign).peek("layer", 5000, 0..5000).await, None);
}
