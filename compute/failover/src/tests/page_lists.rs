//! Lists of cached pages that are too long for the metadata map.

use std::sync::Arc;

use alluvium_directory::record::MAIN_BRANCH;
use alluvium_logstore_api::limits::MAX_VALUE_BYTES;
use alluvium_objects::{ObjectStore, RetryPolicy};
use alluvium_pagecache::page_list::PageList;
use alluvium_storage::PageNo;

use super::fixture::Cluster;
use crate::page_lists::ListPlace;

#[tokio::test]
async fn a_working_set_scattered_over_a_terabyte_is_listed_whole() {
    let cluster = Cluster::new().await;
    let objects = ObjectStore::memory(RetryPolicy::none());
    let place = |objects: Option<&ObjectStore>| {
        ListPlace::new(cluster.clients.metadata.clone(), objects.cloned(), MAIN_BRANCH, true)
    };
    let read = async |place: ListPlace| place.list_of(&place.value().await.unwrap().unwrap().1).await.unwrap();
    // Sixteen gibibytes are in memory, and half as much again is on disk.
    let scattered = |first: u64, step: usize| (first..1 << 27).step_by(step).map(PageNo).collect();
    let list = Arc::new(PageList { memory: scattered(0, 64), disk: scattered(7, 128) });
    let sizes = place(Some(&objects)).publish(&list).await.unwrap().unwrap();
    assert!(sizes.value_bytes <= MAX_VALUE_BYTES && sizes.object_bytes < 8 << 20, "{sizes:?}");
    assert!(read(place(Some(&objects))).await == *list);

    // Without the object, the beginning of the list still serves.
    let emptied = ObjectStore::memory(RetryPolicy::none());
    for objects in [None, Some(&emptied)] {
        let beginning = read(place(objects)).await;
        assert!(beginning.memory.len() > 100_000 && list.memory.starts_with(&beginning.memory));
    }

    // A short list needs no object, and is not mistaken for the earlier one.
    let short = Arc::new(PageList { memory: vec![PageNo(5)], disk: Vec::new() });
    assert_eq!(place(Some(&objects)).publish(&short).await.unwrap().unwrap().object_bytes, 0);
    assert_eq!(read(place(Some(&objects))).await, *short);
}
