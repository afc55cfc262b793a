//! Bit flips cause a refetch in the disk cache and an error in the object store, but never a wrong page.

use std::collections::HashSet;

use alluvium_layers::layer::LayerDescriptor;
use alluvium_pageserver_api::client::{GetPage, PageError, Priority};
use alluvium_pageserver_api::scrub::ScrubReport;
use alluvium_storage::testing::Random;
use alluvium_storage::{Lsn, PageNo};
use bytes::Bytes;

use super::repair::without_rewrites;
use super::workload::BRANCH;
use super::{Fixture, config, eventually};
use crate::commit_times::plan_merge;
use crate::{PageServer, PageServerConfig};

async fn scrub(server: &PageServer) -> ScrubReport {
    server.scrub(u64::MAX).await.expect("the check ends")
}

/// A shard with layers of all kinds, stopped.
async fn written(seed: u64) -> Fixture {
    let mut fixture = Fixture::new(seed, 30);
    let server = fixture.start(config()).await;
    for _ in 0..3 {
        fixture.workload.run(&fixture.log, 120);
        fixture.check(server.client().as_ref(), 20).await;
    }
    server.shutdown().await;
    fixture
}

/// Settings under which no repair or compaction replaces a layer. Time layers are merged under all settings.
fn keeping_layers() -> PageServerConfig {
    PageServerConfig { repairs_damage: false, ..without_rewrites() }
}

/// A server that has finished the merges of time layers that its predecessor left, and its layers, which no longer change.
async fn at_rest(fixture: &Fixture) -> (PageServer, Vec<LayerDescriptor>) {
    let server = fixture.start(keeping_layers()).await;
    eventually("no time layers are to be merged", async || {
        plan_merge(&server.manifest().await.time_layers(), |_| true, &HashSet::new()).is_none()
    })
    .await;
    let layers = server.manifest().await.layers.into_iter().collect();
    (server, layers)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flip_in_any_byte_of_a_layer_is_found() {
    let mut fixture = Fixture::new(401, 3);
    let server = fixture.start(keeping_layers()).await;
    fixture.workload.run(&fixture.log, 20);
    fixture.check(server.client().as_ref(), 20).await;
    server.shutdown().await;
    let (server, layers) = at_rest(&fixture).await;
    let layer = layers.iter().min_by_key(|layer| layer.size_bytes).expect("there are layers");
    let sound = fixture.store.get(&layer.key()).await.expect("it was written");
    for byte in 0..sound.len() {
        let mut bytes = sound.to_vec();
        bytes[byte] ^= 1 << (byte % 8);
        fixture.store.delete(&layer.key()).await.expect("deleted");
        fixture.store.put(&layer.key(), Bytes::from(bytes)).await.expect("put");
        assert!(scrub(&server).await.damages > 0, "the flip in byte {byte} of {layer:?} was not found");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sound_shard_has_no_damage() {
    let mut fixture = written(400).await;
    let server = fixture.start(config()).await;
    let report = scrub(&server).await;
    assert_eq!((report.damages, report.damaged), (0, Vec::new()));
    assert!(report.layers > 0 && report.pages >= 20 && report.bytes > 0, "{} {}", report.layers, report.pages);
    // While it is changed, too.
    let (checked, ()) = tokio::join!(scrub(&server), async {
        for _ in 0..5 {
            fixture.workload.run(&fixture.log, 60);
            tokio::task::yield_now().await;
        }
    });
    assert_eq!(checked.damaged, Vec::<String>::new());
    server.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damaged_objects_are_named_and_never_shown() {
    let mut random = Random(5);
    for seed in 410..416 {
        let fixture = written(seed).await;
        let (server, layers) = at_rest(&fixture).await;
        server.shutdown().await;
        let layer = &layers[random.below(layers.len() as u64) as usize];
        let prefix = alluvium_layers::layer::shard_prefix(BRANCH, alluvium_storage::ShardId(0));
        let key = alluvium_layers::layer::layer_key(&prefix, layer.name);
        let mut bytes = fixture.store.get(&key).await.expect("it was written").to_vec();
        let at = alluvium_layers::layer::format::HEAD_BYTES as u64;
        let byte = (at + random.below(bytes.len() as u64 - at)) as usize;
        bytes[byte] ^= 1 << random.below(8);
        fixture.store.delete(&key).await.expect("deleted");
        fixture.store.put(&key, Bytes::from(bytes)).await.expect("put");

        let server = fixture.start(keeping_layers()).await;
        let report = scrub(&server).await;
        assert!(server.manifest().await.layers.iter().any(|named| named.id() == layer.id()), "{layer:?} was replaced");
        assert!(report.damages > 0, "the flip in byte {byte} of {layer:?} was not found");
        assert!(report.damaged.iter().any(|damage| damage.contains(&key)), "{:?} does not name {key}", report.damaged);
        eventually("the operator is told", async || server.damage().iter().any(|damage| damage.object == key)).await;
        let end = fixture.workload.end;
        for at in [end, Lsn(end.0 / 2)] {
            for page in (1..=30).map(PageNo) {
                let request = GetPage { page, at, not_modified_since: at, priority: Priority::Foreground };
                match (
                    server.client().get_pages(BRANCH, &[request]).await.remove(0),
                    fixture.workload.expected(page, at),
                ) {
                    (Ok(image), Some((lsn, bytes))) => assert_eq!((image.page_lsn, image.bytes), (lsn, bytes)),
                    (Err(PageError::NotFound { .. }), None) => {}
                    (Err(PageError::BelowHorizon { .. }), _) => {}
                    (Err(PageError::Damaged { reason, .. }), _) => assert!(reason.contains(&key), "{reason}"),
                    (answer, expected) => panic!("page {page} as of {at}: {answer:?}, expected {expected:?}"),
                }
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_cache_is_mended_from_the_object_store() {
    let mut fixture = written(420).await;
    let directory = tempfile::tempdir().expect("tempdir");
    let mut config = config();
    config.cache_dir = Some(directory.path().to_owned());
    let server = fixture.start(config.clone()).await;
    fixture.check(server.client().as_ref(), 200).await;
    eventually("all layers are on local disk", async || server.layers_not_local() == 0).await;
    server.shutdown().await;
    let mut random = Random(6);
    let path = directory.path().join("pieces.data");
    let mut bytes = std::fs::read(&path).expect("the cache");
    assert!(!bytes.is_empty(), "nothing was in the cache");
    for frame in bytes.chunks_mut(4096) {
        frame[random.below(4096) as usize] ^= 1 << random.below(8);
    }
    std::fs::write(&path, bytes).expect("written back");
    let server = fixture.start(config).await;
    fixture.check(server.client().as_ref(), 200).await;
    eventually("repairs are counted", async || server.cache_repairs() > 0).await;
    assert!(server.problems().is_empty(), "{:?}", server.problems());
    server.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cache_that_is_too_small_for_the_present_layers_is_reported() {
    let mut fixture = written(421).await;
    for (cache_disk_bytes, is_short) in [(1 << 30, false), (40 << 10, true)] {
        let directory = tempfile::tempdir().expect("tempdir");
        let mut config = config();
        config.cache_dir = Some(directory.path().to_owned());
        config.cache_disk_bytes = cache_disk_bytes;
        let branch = config.branch;
        let server = fixture.start(config).await;
        fixture.check(server.client().as_ref(), 200).await;
        eventually("the status tells whether the layers fit", async || {
            let shortage_bytes = server.client().status(branch).await.expect("status").cache_shortage_bytes;
            (shortage_bytes > 0, server.layers_not_local() > 0) == (is_short, is_short)
        })
        .await;
        server.shutdown().await;
    }
}
