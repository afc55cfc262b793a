//! Damage is contained: compaction continues, no read returns wrong data, and an intact copy repairs it.

use std::sync::Arc;
use std::time::Duration;

use alluvium_layers::layer::{LayerDescriptor, LayerKind};
use alluvium_objects::{ObjectStore, RetryPolicy};
use alluvium_pageserver_api::client::{GetPage, PageError, Priority};
use alluvium_pageserver_api::damage::{ScrubPosition, ShardCheck};
use alluvium_pageserver_api::retention::Retention;
use alluvium_storage::{Lsn, PageNo};
use bytes::Bytes;

use super::workload::BRANCH;
use super::{Fixture, config, eventually};
use crate::damage::STAGED_PREFIX;
use crate::{PageServer, PageServerConfig};

const PAGES: u64 = 30;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    Block,
    Index,
    Footer,
    CutShort,
    Missing,
}

/// A server that writes layers and rewrites none.
pub(super) fn without_rewrites() -> PageServerConfig {
    let mut config = config();
    let compaction = &mut config.compaction;
    compaction.fan_in = usize::MAX;
    compaction.run_trigger = usize::MAX;
    compaction.layer_target_bytes = u64::MAX;
    config
}

/// Writes batches, and waits until they are in layers.
async fn write(fixture: &mut Fixture, server: &PageServer, batches: usize) {
    fixture.workload.run(&fixture.log, batches);
    let end = fixture.workload.end;
    eventually("the log is in layers", async || {
        server.freeze();
        server.manifest().await.durable_lsn == end
    })
    .await;
}

/// A stopped shard, and its newest layer of a kind. One of records has not been merged, and lies in no image.
async fn written(seed: u64, kind: LayerKind) -> (Fixture, LayerDescriptor) {
    let mut fixture = Fixture::new(seed, PAGES);
    let server = fixture.start(config()).await;
    write(&mut fixture, &server, 100).await;
    let is_full_image = |layer: &LayerDescriptor| layer.kind == LayerKind::Image && layer.entries > 0;
    eventually("an image is made", async || server.manifest().await.layers.iter().any(is_full_image)).await;
    server.shutdown().await;
    let server = fixture.start(without_rewrites()).await;
    write(&mut fixture, &server, 10).await;
    let layers = server.manifest().await.layers;
    server.shutdown().await;
    let of_kind = layers.into_iter().filter(|layer| layer.kind == kind && layer.entries > 0);
    (fixture, of_kind.max_by_key(|layer| layer.end_lsn).expect("there is one"))
}

/// Returns the sound bytes.
async fn damage(store: &ObjectStore, layer: &LayerDescriptor, fault: Fault) -> Bytes {
    let sound = store.get(&layer.key()).await.expect("it was written");
    let mut bytes = sound.to_vec();
    let end = sound.len();
    match fault {
        Fault::Block => bytes[16] ^= 1,
        Fault::Index => bytes[end - 2 * 76 - 3] ^= 1,
        Fault::Footer => bytes[end - 9] ^= 1,
        Fault::CutShort => bytes.truncate(end / 2),
        Fault::Missing => return store.delete(&layer.key()).await.map(|()| sound).expect("memory"),
    }
    store.put(&layer.key(), bytes.into()).await.expect("memory");
    sound
}

/// Reads all pages at some LSNs. Each answer is right or names the damaged object; returns the number of the latter.
async fn damaged_reads(fixture: &Fixture, server: &PageServer, lsns: &[Lsn], key: &str) -> usize {
    let mut damaged = 0;
    for &at in lsns {
        let request = |page| GetPage { page: PageNo(page), at, not_modified_since: at, priority: Priority::Foreground };
        let requests: Vec<_> = (1..=PAGES).map(request).collect();
        for (request, answer) in requests.iter().zip(server.client().get_pages(BRANCH, &requests).await) {
            match (answer, fixture.workload.expected(request.page, at)) {
                (Ok(image), Some((lsn, bytes))) => {
                    assert!((image.page_lsn, image.bytes) == (lsn, bytes), "{request:?}")
                }
                (Err(PageError::NotFound { .. }), None) | (Err(PageError::BelowHorizon { .. }), _) => {}
                (Err(PageError::Damaged { reason, .. }), _) if reason.contains(key) => damaged += 1,
                (answer, _) => panic!("{request:?}: {answer:?}"),
            }
        }
    }
    damaged
}

/// LSNs from just before a layer's end to the end of the log.
fn from_layer_on(fixture: &Fixture, layer: &LayerDescriptor) -> Vec<Lsn> {
    let from = layer.end_lsn.0;
    let length = fixture.workload.end.since(layer.end_lsn);
    [Lsn(from - 1)].into_iter().chain((0..=16).map(|step| Lsn(from + length * step * step / 256))).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rewrites_carry_holes_and_a_late_copy_fills_them() {
    for (seed, fault) in [(500, Fault::Block), (501, Fault::Missing), (502, Fault::CutShort)] {
        let (mut fixture, layer) = written(seed, LayerKind::Delta).await;
        let sound = damage(&fixture.store, &layer, fault).await;
        let key = layer.key();
        // Merges first, so that they meet the layer before an image covers it.
        let mut merging = without_rewrites();
        merging.compaction.fan_in = 2;
        let server = fixture.start(merging).await;
        while server.manifest().await.layers.contains_all(&[layer.id()].into()) {
            write(&mut fixture, &server, 10).await;
        }
        server.shutdown().await;
        let server = fixture.start(config()).await;
        write(&mut fixture, &server, 60).await;
        let is_later = |image: &LayerDescriptor| image.kind == LayerKind::Image && image.end_lsn > layer.end_lsn;
        while !server.manifest().await.layers.iter().any(is_later) {
            write(&mut fixture, &server, 20).await;
        }
        let lsns = from_layer_on(&fixture, &layer);
        let damaged = damaged_reads(&fixture, &server, &lsns, &key).await;
        assert!(damaged > 0 && damaged < lsns.len() * PAGES as usize, "{fault:?}: {damaged} reads fail");
        assert!(server.scrub(u64::MAX).await.expect("it ends").damages > 0);
        let left = server.repair().await.expect("it ends");
        assert!(!left.is_empty() && left.iter().all(|damage| damage.object == key), "{fault:?}: {left:?}");

        fixture.store.put(&format!("{STAGED_PREFIX}{key}"), sound).await.expect("memory");
        eventually("all is repaired", async || {
            server.repair().await.expect("it ends").is_empty()
                && server.scrub(u64::MAX).await.expect("it ends").damages == 0
        })
        .await;
        server.shutdown().await;
        fixture.store.delete(&format!("{STAGED_PREFIX}{key}")).await.expect("memory");
        let server = fixture.start(config()).await;
        assert_eq!(damaged_reads(&fixture, &server, &lsns, &key).await, 0, "{fault:?}");
        fixture.check(server.client().as_ref(), 100).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damage_without_a_copy_ends_when_its_pages_are_initialized() {
    for (seed, kind, fault) in [(510, LayerKind::Delta, Fault::Block), (511, LayerKind::Image, Fault::Block)] {
        let (mut fixture, layer) = written(seed, kind).await;
        damage(&fixture.store, &layer, fault).await;
        let mut config = PageServerConfig { repairs_damage: false, ..config() };
        config.compaction.retention = Retention { bytes: 0, time_us: 0 };
        let server = fixture.start(config).await;
        for round in 0.. {
            assert!(round < 200, "{kind:?}: the damage does not end: {:?}", server.damage());
            write(&mut fixture, &server, 30).await;
            let damaged = damaged_reads(&fixture, &server, &[fixture.workload.end], &layer.key()).await;
            if damaged == 0 && server.scrub(u64::MAX).await.expect("it ends").damages == 0 {
                break;
            }
        }
        eventually("it is forgotten", async || server.damage().is_empty()).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_fault_is_repaired_from_a_backup_or_the_local_disk() {
    let (fixture, layer) = written(520, LayerKind::Delta).await;
    let backup = ObjectStore::memory(RetryPolicy::none());
    let directory = tempfile::tempdir().expect("tempdir");
    backup.put(&layer.key(), fixture.store.get(&layer.key()).await.expect("written")).await.expect("memory");
    let with_backup = PageServerConfig { copies: vec![Arc::new(backup)], ..without_rewrites() };
    let with_disk = PageServerConfig { cache_dir: Some(directory.path().to_owned()), ..without_rewrites() };
    let server = fixture.start(with_disk.clone()).await;
    eventually("all layers are on local disk", async || server.layers_not_local() == 0).await;
    server.shutdown().await;
    let faults = [Fault::Block, Fault::Index, Fault::Footer, Fault::CutShort, Fault::Missing];
    let cases = faults.into_iter().flat_map(|fault| [(fault, with_backup.clone()), (fault, with_disk.clone())]);
    // Index and footer have their second copies in the object itself.
    for (fault, config) in cases.chain([Fault::Index, Fault::Footer].map(|fault| (fault, without_rewrites()))) {
        let sound = damage(&fixture.store, &layer, fault).await;
        let server = fixture.start(config.clone()).await;
        assert_eq!(damaged_reads(&fixture, &server, &[layer.end_lsn], &layer.key()).await, 0, "{fault:?}");
        if config.cache_dir.is_some() {
            // Reads have not asked the object store.
            server.scrub(u64::MAX).await.expect("it ends");
        }
        eventually("it is repaired", async || {
            server.check_record("").damage.iter().any(|damage| damage.remedy.is_some())
        })
        .await;
        assert!(fixture.store.get(&layer.key()).await.is_ok_and(|bytes| bytes == sound), "{fault:?}");
        server.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_scrubber_repairs_a_header_from_the_footer() {
    let (fixture, layer) = written(522, LayerKind::Delta).await;
    let server = fixture.start(without_rewrites()).await;
    let sound = fixture.store.get(&layer.key()).await.expect("written");
    for byte in 0..alluvium_layers::layer::format::HEAD_BYTES {
        let mut flipped = sound.to_vec();
        flipped[byte] ^= 1;
        fixture.store.put(&layer.key(), flipped.into()).await.expect("memory");
        assert_eq!(server.scrub(u64::MAX).await.expect("it ends").damages, 1, "byte {byte}");
        assert_eq!(server.repair().await, Ok(Vec::new()));
        assert!(fixture.store.get(&layer.key()).await.is_ok_and(|bytes| bytes == sound), "byte {byte}");
        assert_eq!(server.check_record("").damage.len(), byte + 1);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_time_layer_gives_no_other_commit() {
    let mut fixture = Fixture::new(525, PAGES);
    let config = PageServerConfig { recent_commits: 0, ..without_rewrites() };
    let server = fixture.start(config.clone()).await;
    write(&mut fixture, &server, 8).await;
    server.shutdown().await;
    let of_times = server.manifest().await.layers.into_iter().filter(|layer| layer.kind == LayerKind::Times);
    let layer = of_times.max_by_key(|layer| layer.entries).expect("commits were stored");
    let moment = alluvium_storage::commit::Moment::Time(layer.first_commit().time_us + 1);
    let expected = fixture.start(config.clone()).await.client().commit_at(BRANCH, moment).await.expect("it is sound");
    for fault in [Fault::Block, Fault::Missing] {
        let sound = damage(&fixture.store, &layer, fault).await;
        let server = fixture.start(config.clone()).await;
        assert!(server.client().commit_at(BRANCH, moment).await.is_err(), "{fault:?}");
        eventually("it is reported", async || !server.damage().is_empty()).await;
        fixture.store.put(&format!("{STAGED_PREFIX}{}", layer.key()), sound).await.expect("memory");
        assert_eq!(server.repair().await, Ok(Vec::new()));
        fixture.store.delete(&format!("{STAGED_PREFIX}{}", layer.key())).await.expect("memory");
        assert_eq!(server.client().commit_at(BRANCH, moment).await.as_ref(), Ok(&expected));
        server.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_image_is_made_again_from_its_history() {
    for (seed, fault) in [(530, Fault::Block), (531, Fault::Missing)] {
        let (mut fixture, image) = written(seed, LayerKind::Image).await;
        damage(&fixture.store, &image, fault).await;
        let server = fixture.start(without_rewrites()).await;
        damaged_reads(&fixture, &server, &[image.end_lsn], &image.key()).await;
        eventually("it is replaced", async || !server.manifest().await.layers.contains_all(&[image.id()].into())).await;
        assert_eq!(damaged_reads(&fixture, &server, &from_layer_on(&fixture, &image), &image.key()).await, 0);
        fixture.check(server.client().as_ref(), 100).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_scrubber_goes_on_where_the_last_owner_stopped() {
    let (fixture, _) = written(540, LayerKind::Delta).await;
    let server = fixture.start(without_rewrites()).await;
    let mut layers: Vec<_> = server.manifest().await.layers.into_iter().collect();
    layers.sort_by_key(LayerDescriptor::key);
    let Some(ScrubPosition::Wait(first_due_us)) = server.check_record("").scrub else { panic!("it waits at first") };
    let record = server.check_record("").encode();
    server.shutdown().await;
    // A restart does not put the next pass off.
    tokio::time::sleep(Duration::from_millis(2)).await;
    let server = fixture.start(without_rewrites()).await;
    assert_eq!(server.check_record(&record).scrub, Some(ScrubPosition::Wait(first_due_us)));
    server.shutdown().await;

    // Faults that only the check of layers finds.
    let checked = &layers[0];
    let unchecked = &layers[layers.len() - 1];
    damage(&fixture.store, unchecked, Fault::Footer).await;
    let slow = PageServerConfig { scrub_bytes_per_second: 1, repairs_damage: false, ..without_rewrites() };
    let server = fixture.start(slow.clone()).await;
    server.check_record(&ShardCheck { scrub: Some(ScrubPosition::Wait(0)), damage: Vec::new() }.encode());
    let after_first = Some(ScrubPosition::Layers(checked.key()));
    eventually("one layer is checked", async || server.check_record("").scrub == after_first).await;
    let record = server.check_record("").encode();
    server.shutdown().await;
    let server = fixture.start(slow.clone()).await;
    server.check_record(&record);
    let after_second = Some(ScrubPosition::Layers(layers[1].key()));
    eventually("the next layer is checked", async || server.check_record("").scrub == after_second).await;
    server.shutdown().await;
    let server = fixture.start(PageServerConfig { scrub_bytes_per_second: u64::MAX, ..slow }).await;
    server.check_record(&record);
    eventually("the pass ends", async || matches!(server.check_record("").scrub, Some(ScrubPosition::Wait(_)))).await;
    eventually("the fault is found", async || server.damage().iter().any(|damage| damage.object == unchecked.key()))
        .await;
}
