//! Sequences in which a backup or a restore could lose data.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use alluvium_directory::record::{BranchRecord, MAIN_BRANCH, MAIN_NAME};
use alluvium_layers::layer::format::LayerIdentity;
use alluvium_layers::layer::{LayerKind, RunSettings, RunWriter};
use alluvium_layers::manifest::Manifest;
use alluvium_logstore::archive::{LogState, Piece, RECOVERY_OBJECT, RecoveryObject, RecoveryPoint, Stage, piece_key};
use alluvium_logstore::survivor::Survivor;
use alluvium_logstore::{LogStore, LogStoreConfig};
use alluvium_logstore_api::archive::{ArchiveId, ArchivedRange, Lineage};
use alluvium_logstore_api::client::{LogChunk, LogError, MetadataClient, MetadataSnapshot, MetadataValue, SwapOutcome};
use alluvium_logstore_api::time::WallTime;
use alluvium_objects::rotation::Rotation;
use alluvium_objects::{ObjectStore, RetryPolicy};
use alluvium_pageserver::cluster::store_identity::{IDENTITY_OBJECT, is_paired};
use alluvium_storage::layout::ShardLayout;
use alluvium_storage::{BranchId, Epoch, Generation, LayerName, Lsn, PageNo, ShardId};
use bytes::Bytes;
use futures::future::pending;
use futures::stream::BoxStream;
use object_store::memory::InMemory;
use object_store::throttle::{ThrottleConfig, ThrottledStore};
use serde_json::{Value, json};
use uuid::Uuid;

use crate::image::key_of;
use crate::memory_metadata::MemoryMetadata;
use crate::*;

const HOUR_US: u64 = 3_600_000_000;
pub(crate) const RENEWAL: Renewal =
    Renewal { identity: Uuid::max(), archive: 7, now: WallTime::from_unix_us(1_000 * HOUR_US) };
/// The end of the database's log.
pub(crate) const END: Lsn = Lsn(8);

/// The store of a database whose log is all in one layer. `keys` are added to its metadata map.
pub(crate) async fn database(keys: &[(&str, Value)]) -> Stores {
    let store = ObjectStore::memory(RetryPolicy::none());
    let mut state = LogState::default();
    state.streams.entry(MAIN_BRANCH).or_default().end_lsn = END;
    let (metadata, directory) = MemoryMetadata::of(state);
    let main = BranchRecord::new(MAIN_BRANCH, MAIN_NAME, ShardLayout::SINGLE);
    directory.change_branch(MAIN_BRANCH, &|_| Ok(Some(main.clone()))).await.unwrap();
    directory.renew("database", BranchId(2)).await.unwrap();
    keys.iter().for_each(|(key, value)| metadata.set(key, value.to_string().into()));
    let lineage = Lineage { log: 1, ..Lineage::default() };
    let point = RecoveryPoint { lineage, state: metadata.state(), ..RecoveryPoint::default() };
    RecoveryObject { stage: Stage::Live, fence: 0, point }.swap(&store, None).await.unwrap();
    for key in [IDENTITY_OBJECT, "identity/database"] {
        store.put(key, Bytes::from_static(b"database")).await.unwrap();
    }
    set_layer(&store, 1).await;
    Stores::single(store)
}

/// Replaces the database's layer, as compaction does.
pub(crate) async fn set_layer(store: &ObjectStore, number: u64) {
    set_layers(store, number..number + 1).await;
}

/// The same with one layer for each page, from page 0 on.
async fn set_layers(store: &ObjectStore, numbers: std::ops::Range<u64>) {
    let identity = LayerIdentity { branch: MAIN_BRANCH, kind: LayerKind::Delta, start_lsn: Lsn::ZERO, end_lsn: END };
    let mut layers = Vec::new();
    for (page, sequence) in (0..).map(PageNo).zip(numbers) {
        let settings =
            RunSettings { shard: ShardId(0), identity, level: 0, pages: page..=page, layer_target_bytes: 1 << 20 };
        let mut writer = RunWriter::new(store, settings, || LayerName { generation: Generation(0), sequence });
        writer.push(page, END, b"record").await.unwrap();
        layers.extend(writer.finish().await.unwrap());
    }
    let empty = Manifest::empty(MAIN_BRANCH, ShardId(0), ShardLayout::SINGLE);
    let key = key_of(MAIN_BRANCH, ShardId(0));
    let manifest = Manifest { durable_lsn: END, layers: layers.into_iter().collect(), ..empty };
    let found = store.read_versioned(&key).await.unwrap();
    store.swap(&key, found.as_ref(), manifest.encode()).await.unwrap();
}

/// Makes a backup as a new process would, and returns its number.
pub(crate) async fn back_up(source: &Stores, target: &ObjectStore, writer: u64) -> u64 {
    let mut writer = BackupWriter::new(source.clone(), BackupStore::new(target.clone(), writer));
    writer.run(BackupKind::OnDemand, WallTime::default(), &Progress::default()).await.unwrap().id
}

pub(crate) async fn restore(target: &Stores, source: Source) -> Result<Summary, BackupError> {
    Restore::plan(target.clone(), source).await?.run(RENEWAL, &Progress::default()).await
}

#[tokio::test(start_paused = true)]
async fn a_continuous_backup_does_not_wait_for_new_layers() {
    let source = database(&[]).await;
    let backups = BackupStore::new(ObjectStore::memory(RetryPolicy::none()), 1);
    let mut writer = BackupWriter::new(source.clone(), backups.clone());
    let layer_of = async |writer: &mut BackupWriter, kind| {
        let id = writer.run(kind, WallTime::default(), &Progress::default()).await.unwrap().id;
        verify_objects(&backups, Some(id), &Progress::default()).await.unwrap();
        backups.open(Some(id), false).await.unwrap().1.image.layers()[0].name.sequence
    };
    assert_eq!(layer_of(&mut writer, BackupKind::Continuous).await, 1);
    set_layer(&source.objects, 2).await;
    assert_eq!(layer_of(&mut writer, BackupKind::Continuous).await, 1);
    while !writer.has_new_layers() {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    assert_eq!(layer_of(&mut writer, BackupKind::Continuous).await, 2);
    set_layer(&source.objects, 3).await;
    assert_eq!(layer_of(&mut writer, BackupKind::OnDemand).await, 3);

    // Earlier manifests stand in for a bounded amount of log, which the archive must have.
    let earlier = backups.open(None, false).await.unwrap().1.image;
    let most = crate::layers::MAX_DEFERRED_BYTES;
    for (bytes, begin, stands_in) in [(most, END, true), (most + 1, END, false), (most, END.advance(1), false)] {
        let mut fresh = earlier.clone();
        let end = END.advance(bytes);
        fresh.point.state.streams.entry(MAIN_BRANCH).or_default().end_lsn = end;
        fresh.point.ranges.insert(MAIN_BRANCH, ArchivedRange { archive: ArchiveId(1), begin, end });
        fresh.manifests[0].durable_lsn = end;
        assert_eq!(crate::layers::can_stand_in(&earlier, &fresh).await, Ok(stands_in), "{bytes} bytes from {begin}");
    }
}

/// Archives `bytes` of log after [`END`], which the layers then hold as well.
async fn append_and_flush(store: &ObjectStore, bytes: u64) {
    let archive = ArchiveId(1);
    let end = END.advance(bytes);
    let zeros = Bytes::from(vec![0; 1 << 20]);
    for start_lsn in (END.0..end.0).step_by(zeros.len()).map(Lsn) {
        let bytes = zeros.slice(..zeros.len().min(end.since(start_lsn) as usize));
        let piece = Piece { branch: MAIN_BRANCH, chunks: vec![LogChunk { start_lsn, epoch: Epoch(1), bytes }] };
        store.put(&piece_key(archive, MAIN_BRANCH, start_lsn), piece.encode(archive)).await.unwrap();
    }
    let (mut found, version) = RecoveryObject::read(store).await.unwrap().unwrap();
    found.point.state.streams.entry(MAIN_BRANCH).or_default().end_lsn = end;
    found.point.ranges.insert(MAIN_BRANCH, ArchivedRange { archive, begin: END, end });
    found.swap(store, Some(&version)).await.unwrap();
    let key = key_of(MAIN_BRANCH, ShardId(0));
    let stored = store.read_versioned(&key).await.unwrap().unwrap();
    let manifest = Manifest { durable_lsn: end, ..Manifest::decode(&stored.bytes).unwrap() };
    store.swap(&key, Some(&stored), manifest.encode()).await.unwrap();
}

#[tokio::test]
async fn a_backup_has_a_bounded_amount_of_log_for_a_standby_alone() {
    let most = crate::writer::MAX_BRIDGE_BYTES;
    for (bytes, begin) in [(most, Some(END)), (most + 1, None)] {
        let source = database(&[]).await;
        let backups = BackupStore::new(ObjectStore::memory(RetryPolicy::none()), 1);
        let mut writer = BackupWriter::new(source.clone(), backups.clone());
        writer.run(BackupKind::Continuous, WallTime::default(), &Progress::default()).await.unwrap();
        append_and_flush(&source.objects, bytes).await;
        let record = writer.run(BackupKind::Continuous, WallTime::default(), &Progress::default()).await.unwrap();
        let point = backups.open(Some(record.id), false).await.unwrap().1.image.point;
        assert_eq!(point.state.end(MAIN_BRANCH), END.advance(bytes));
        assert_eq!(point.ranges.get(&MAIN_BRANCH).map(|range| range.begin), begin);
        assert_eq!(record.copied_bytes > 0, begin.is_some());
    }
}

#[tokio::test(start_paused = true)]
async fn garbage_collection_reads_each_descriptor_once() {
    let source = database(&[]).await;
    let target = ObjectStore::memory(RetryPolicy::none());
    let mut writer = BackupWriter::new(source.clone(), BackupStore::new(target.clone(), 1));
    // The first backup stays, as the first of its hour. Each later one replaces the one before.
    let mut layers_after = async |numbers: std::ops::Range<u64>| {
        set_layers(&source.objects, numbers).await;
        // The first backup defers the new layers, and an object goes at the second collection that finds it unneeded.
        let soon = Duration::from_secs(1);
        let later = crate::writer::COLLECT_EVERY;
        for pause in [soon, soon, later, later] {
            tokio::time::sleep(pause).await;
            writer.run(BackupKind::Continuous, WallTime::default(), &Progress::default()).await.unwrap();
        }
        target.list("branches/1/shards/0/layers").await.unwrap().len()
    };
    assert_eq!(layers_after(2..4).await, 2);
    let sound = target.get("backup/descriptors/1").await.unwrap();
    truncate(&target, "backup/descriptors/1", 3).await;
    assert_eq!(layers_after(4..7).await, 2 + 3);
    assert_eq!(layers_after(7..8).await, 2 + 1);
    target.put("backup/descriptors/1", sound).await.unwrap();
    verify_objects(&BackupStore::new(target.clone(), 2), Some(1), &Progress::default()).await.unwrap();
}

#[tokio::test]
async fn the_loser_of_two_restores_does_not_fence_the_winner() {
    let target = database(&[]).await;
    let loser = Restore::plan(target.clone(), Source::Own).await.unwrap();
    restore(&target, Source::Own).await.unwrap();
    assert!(alluvium_logstore::archive::starting_state(&target.archive, 1).await.unwrap().is_some());
    let won = RecoveryObject::read(&target.archive).await.unwrap().unwrap().0;
    let renewal = Renewal { identity: Uuid::nil(), archive: 8, now: RENEWAL.now.after(Duration::from_secs(1)) };
    let outcome = loser.run(renewal, &Progress::default()).await;
    assert!(matches!(&outcome, Err(BackupError::Refused(reason)) if reason.contains("Do not repeat")), "{outcome:?}");
    assert_eq!(RecoveryObject::read(&target.archive).await.unwrap().unwrap().0, won);
}

#[tokio::test]
async fn nothing_expires_in_the_first_day_after_a_restore() {
    let soon = RENEWAL.now.to_unix_us() + 23 * HOUR_US;
    let later = RENEWAL.now.to_unix_us() + 25 * HOUR_US;
    let point = |name: &str, expires_us: u64| json!({ "name": name, "branch": 1, "lsn": END.0, "time_us": null, "created_us": 0, "expires_us": expires_us });
    let store = database(&[
        ("branches/expiry/2", json!(HOUR_US)),
        ("branches/expiry/3", json!(soon)),
        ("branches/expiry/4", json!(later)),
        ("branches/points/due", point("due", HOUR_US)),
        ("branches/points/later", point("later", later)),
    ])
    .await;
    restore(&store, Source::Own).await.unwrap();
    let (metadata, directory) =
        MemoryMetadata::of(RecoveryObject::read(&store.archive).await.unwrap().unwrap().0.point.state);
    let values = async |prefix| -> Vec<Value> {
        let found = metadata.list(prefix).await.unwrap();
        found.iter().map(|(_, value)| serde_json::from_slice(&value.bytes).unwrap()).collect()
    };
    assert_eq!(values("branches/expiry/").await, [json!(later)]);
    let points = values("branches/points/").await;
    assert_eq!((&points[0]["expires_us"], &points[1]["expires_us"]), (&Value::Null, &json!(later)));
    let lease = directory.load().await.unwrap().leases[&(MAIN_BRANCH, "restored".to_owned())];
    assert_eq!((lease.lsn, lease.until.to_unix_us()), (Lsn::ZERO, u64::MAX));
}

#[tokio::test(start_paused = true)]
async fn a_backup_adopts_no_object_that_is_being_deleted() {
    let source = database(&[]).await;
    let objects = Arc::new(InMemory::new());
    let target = ObjectStore::new(objects.clone(), Default::default(), RetryPolicy::none());
    let first = back_up(&source, &target, 1).await;
    let slow = ThrottleConfig { wait_delete_per_call: Duration::from_secs(10), ..ThrottleConfig::default() };
    let slow = ObjectStore::new(Arc::new(ThrottledStore::new(objects, slow)), Default::default(), RetryPolicy::none());
    let deleter = BackupStore::new(slow, 2);
    let second = async {
        tokio::time::sleep(Duration::from_secs(1)).await;
        let backups = BackupStore::new(target.clone(), 3);
        let mut writer = BackupWriter::new(source, backups);
        writer.run(BackupKind::Continuous, WallTime::default(), &Progress::default()).await.unwrap().id
    };
    let (deleted, second) = tokio::join!(deleter.purge(first), second);
    deleted.unwrap();
    assert_eq!(verify_objects(&deleter, Some(second), &Progress::default()).await.unwrap().objects, 1);
}

#[tokio::test]
async fn a_backup_that_is_collected_during_the_prompt_is_not_restored() {
    let source = database(&[]).await;
    let target = Stores::single(ObjectStore::memory(RetryPolicy::none()));
    let first = back_up(&source, &target.objects, 1).await;
    let planned = Restore::plan(target.clone(), Source::Own).await.unwrap();
    set_layer(&source.objects, 2).await;
    let second = back_up(&source, &target.objects, 2).await;
    BackupStore::new(target.objects.clone(), 3).purge(first).await.unwrap();
    let outcome = planned.run(RENEWAL, &Progress::default()).await;
    assert!(matches!(outcome, Err(BackupError::NotFound(_))), "{outcome:?}");
    assert_eq!(restore(&target, Source::Own).await.unwrap().backup, Some(second));
}

#[tokio::test]
async fn a_survivor_with_later_commits_is_not_ignored_after_a_restore() {
    let store = database(&[]).await;
    restore(&store, Source::Own).await.unwrap();
    for (bytes, is_covered) in [(END.0, true), (END.0 + 1, false)] {
        let directory = tempfile::tempdir().unwrap();
        let config = LogStoreConfig::new(directory.path());
        let log =
            LogStore::open(LogStoreConfig { segment_bytes: 1 << 20, max_append_bytes: 1 << 10, ..config }).unwrap();
        let epoch = log.client().acquire_epoch(MAIN_BRANCH).await.unwrap().epoch;
        log.client().append(MAIN_BRANCH, epoch, Lsn::ZERO, vec![0; bytes as usize].into()).await.unwrap();
        log.shutdown();
        match restore(&store, Source::Survivor(Arc::new(Survivor::open(directory.path(), None).unwrap()))).await {
            Ok(summary) => assert!(is_covered && summary.is_complete, "{summary:?}"),
            Err(error) => assert!(!is_covered && error.to_string().contains("their only copy"), "{error}"),
        }
    }
}

#[tokio::test]
async fn a_flipped_bit_in_the_recovery_point_loses_nothing() {
    let store = database(&[]).await.archive;
    let (sound, stored) = RecoveryObject::read(&store).await.unwrap().unwrap();
    for at in 0..stored.bytes.len() {
        let mut flipped = stored.bytes.to_vec();
        flipped[at] ^= 1;
        store.put(RECOVERY_OBJECT, flipped.into()).await.unwrap();
        assert_eq!(RecoveryObject::read(&store).await.unwrap().unwrap().0, sound, "byte {at}");
    }
}

#[tokio::test]
async fn a_layer_that_was_damaged_when_it_was_copied_is_copied_again() {
    let source = database(&[]).await;
    let target = ObjectStore::memory(RetryPolicy::none());
    let key = source.objects.list("branches/1/shards/0/layers").await.unwrap().remove(0);
    let sound = source.objects.get(&key).await.unwrap();
    let mut flipped = sound.to_vec();
    flipped[20] ^= 1;
    source.objects.put(&key, flipped.into()).await.unwrap();
    let first = back_up(&source, &target, 1).await;
    let backups = BackupStore::new(target.clone(), 3);
    assert!(backups.open(Some(first), false).await.unwrap().1.objects[0].is_damaged);

    source.objects.put(&key, sound.clone()).await.unwrap();
    back_up(&source, &target, 2).await;
    assert_eq!(target.get(&key).await.unwrap(), sound);
    verify_objects(&backups, Some(first), &Progress::default()).await.unwrap();
}

/// Flips one bit of an object. Returns its sound bytes.
pub(crate) async fn flip(store: &ObjectStore, key: &str, at: usize) -> Bytes {
    let sound = store.get(key).await.unwrap();
    let mut flipped = sound.to_vec();
    flipped[at] ^= 1;
    store.put(key, flipped.into()).await.unwrap();
    sound
}

#[tokio::test]
async fn a_flipped_bit_in_the_catalog_loses_no_backup() {
    let source = database(&[]).await;
    let target = ObjectStore::memory(RetryPolicy::none());
    back_up(&source, &target, 1).await;
    for at in 0..target.get("backup/catalog").await.unwrap().len() {
        let sound = flip(&target, "backup/catalog", at).await;
        assert_eq!(BackupStore::new(target.clone(), 2).list().await.unwrap().len(), 1, "byte {at}");
        target.put("backup/catalog", sound).await.unwrap();
    }
}

#[tokio::test]
async fn a_flipped_bit_in_a_descriptor_loses_no_backup() {
    let source = database(&[]).await;
    let target = ObjectStore::memory(RetryPolicy::none());
    let key = format!("backup/descriptors/{}", back_up(&source, &target, 1).await);
    for at in 0..target.get(&key).await.unwrap().len() {
        let sound = flip(&target, &key, at).await;
        verify_objects(&BackupStore::new(target.clone(), 2), None, &Progress::default()).await.unwrap();
        target.put(&key, sound).await.unwrap();
    }
}

#[tokio::test]
async fn the_next_backup_replaces_a_copy_that_was_found_damaged() {
    let source = database(&[]).await;
    let target = ObjectStore::memory(RetryPolicy::none());
    let first = back_up(&source, &target, 1).await;
    let backups = BackupStore::new(target.clone(), 3);
    flip(&target, &target.list("branches/1/shards/0/layers").await.unwrap()[0], 20).await;
    assert!(verify_objects(&backups, Some(first), &Progress::default()).await.is_err());
    back_up(&source, &target, 2).await;
    assert_eq!(backups.suspects().await.unwrap(), Vec::<String>::new());
    verify_objects(&backups, None, &Progress::default()).await.unwrap();
}

#[tokio::test]
async fn the_next_backup_replaces_more_damaged_copies_than_the_catalog_lists() {
    let source = database(&[]).await;
    let target = ObjectStore::memory(RetryPolicy::none());
    set_layers(&source.objects, 2..2 + 10 * crate::catalog::MAX_SUSPECTS as u64).await;
    back_up(&source, &target, 1).await;
    for key in target.list("branches/1/shards/0/layers").await.unwrap() {
        flip(&target, &key, 20).await;
    }
    let backups = BackupStore::new(target.clone(), 3);
    assert!(verify_objects(&backups, None, &Progress::default()).await.is_err());
    back_up(&source, &target, 2).await;
    verify_objects(&backups, None, &Progress::default()).await.unwrap();
}

#[tokio::test]
async fn a_damaged_source_is_an_event_and_replaces_no_damaged_copy() {
    let source = database(&[]).await;
    let target = ObjectStore::memory(RetryPolicy::none());
    let key = source.objects.list("branches/1/shards/0/layers").await.unwrap().remove(0);
    flip(&source.objects, &key, 20).await;
    let log = MemoryMetadata::of(LogState::default()).0;
    let writer = BackupWriter::new(source.clone(), BackupStore::new(target.clone(), 1));
    writer.with_log(log.clone()).run(BackupKind::OnDemand, WallTime::default(), &Progress::default()).await.unwrap();
    let names_it = |bytes: &Bytes| String::from_utf8_lossy(bytes).contains(&key);
    assert!(log.list("").await.unwrap().iter().any(|(_, value)| names_it(&value.bytes)));

    flip(&target, &key, 21).await;
    let copy = target.get(&key).await.unwrap();
    back_up(&source, &target, 2).await;
    assert_eq!(target.get(&key).await.unwrap(), copy);
}

#[tokio::test]
async fn a_clock_that_is_ahead_expires_no_backup() {
    let source = database(&[]).await;
    let target = ObjectStore::memory(RetryPolicy::none());
    back_up(&source, &target, 1).await;
    let backups = BackupStore::new(target, 2);
    let mut writer = BackupWriter::new(source, backups.clone());
    writer.run(BackupKind::OnDemand, RENEWAL.now, &Progress::default()).await.unwrap();
    assert_eq!(backups.list().await.unwrap().len(), 2);
}

#[tokio::test]
async fn a_restore_gets_past_a_damaged_identity_and_a_missing_manifest() {
    let store = database(&[]).await;
    let mut stored = alluvium_layers::manifest::StoredManifest::new(&store.objects, MAIN_BRANCH, ShardId(0));
    let found = stored.read(None).await.unwrap().unwrap();
    stored.keep_version(&found.manifest, &found.object.unwrap().bytes).await.unwrap();
    store.objects.delete(stored.key()).await.unwrap();
    flip(&store.objects, IDENTITY_OBJECT, 3).await;
    assert_eq!(restore(&store, Source::Own).await.unwrap().branches[0].end_lsn, END);
    assert_eq!(stored.read(None).await.unwrap().unwrap().manifest.layers.len(), 1);
}

#[tokio::test]
async fn a_restore_gets_past_a_truncated_identity_and_recovery_point() {
    for kept_bytes in [Some(0), Some(5), None] {
        let store = database(&[]).await;
        match kept_bytes {
            Some(kept_bytes) => truncate(&store.objects, IDENTITY_OBJECT, kept_bytes).await,
            None => store.objects.delete(IDENTITY_OBJECT).await.unwrap(),
        }
        let length = store.archive.get(RECOVERY_OBJECT).await.unwrap().len();
        truncate(&store.archive, RECOVERY_OBJECT, length - 10).await;
        assert_eq!(restore(&store, Source::Own).await.unwrap().branches[0].end_lsn, END);
        assert_eq!(store.archive.list("log/fences").await.unwrap(), ["log/fences/1"]);
    }
}

async fn truncate(store: &ObjectStore, key: &str, kept_bytes: usize) {
    store.put(key, store.get(key).await.unwrap().slice(..kept_bytes)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_lost_catalog_is_rebuilt_from_the_descriptors() {
    for is_deleted in [false, true] {
        let source = database(&[]).await;
        let target = ObjectStore::memory(RetryPolicy::none());
        let first = back_up(&source, &target, 1).await;
        set_layer(&source.objects, 2).await;
        back_up(&source, &target, 2).await;
        let backups = BackupStore::new(target.clone(), 3);
        let listed = backups.list().await.unwrap();
        match is_deleted {
            true => target.delete("backup/catalog").await.unwrap(),
            false => truncate(&target, "backup/catalog", 30).await,
        }
        assert_eq!((listed.len(), backups.list().await.unwrap()), (2, listed.clone()));
        let empty = Stores::single(ObjectStore::memory(RetryPolicy::none()));
        restore(&empty, Source::Backup(backups.clone(), Some(first))).await.unwrap();

        let log = MemoryMetadata::of(LogState::default()).0;
        let begun = tokio::time::Instant::now();
        let mut writer = BackupWriter::new(source, backups.clone()).with_log(log.clone());
        let third = writer.run(BackupKind::OnDemand, WallTime::default(), &Progress::default()).await.unwrap();
        assert!(begun.elapsed() >= Duration::from_secs(120), "a garbage collection may have been deleting objects");
        assert_eq!(backups.list().await.unwrap(), [listed, vec![third]].concat());
        verify_objects(&backups, Some(first), &Progress::default()).await.unwrap();
        let events = alluvium_cluster::health::events::list(&*log).await.unwrap();
        assert!(matches!(&events[..], [event] if event.message.contains("rebuilt from 2 of 2")), "{events:?}");
    }
}

#[tokio::test]
async fn a_restore_reads_all_objects_if_the_catalog_could_not_list_all_suspects() {
    let source = database(&[]).await;
    let target = ObjectStore::memory(RetryPolicy::none());
    set_layers(&source.objects, 2..2 + 2 * crate::catalog::MAX_SUSPECTS as u64).await;
    back_up(&source, &target, 1).await;
    let backups = BackupStore::new(target.clone(), 3);
    let mut sound = Vec::new();
    for key in target.list("branches/1/shards/0/layers").await.unwrap() {
        sound.push((flip(&target, &key, 20).await, key));
    }
    assert!(verify_objects(&backups, None, &Progress::default()).await.is_err());
    let suspects = backups.suspects().await.unwrap();
    for (bytes, key) in sound.into_iter().filter(|(_, key)| suspects.contains(key)) {
        target.put(&key, bytes).await.unwrap();
    }
    let outcome = restore(&Stores::single(target), Source::Own).await;
    // The message names five of the 21 objects that are still damaged.
    assert!(matches!(&outcome, Err(BackupError::Damaged(reason)) if reason.contains("and 16 more")), "{outcome:?}");
}

#[tokio::test(start_paused = true)]
async fn a_truncated_layer_that_backups_lack_is_one_event() {
    let source = database(&[]).await;
    let target = ObjectStore::memory(RetryPolicy::none());
    let key = source.objects.list("branches/1/shards/0/layers").await.unwrap().remove(0);
    truncate(&source.objects, &key, 20).await;
    let log = MemoryMetadata::of(LogState::default()).0;
    let mut writer = BackupWriter::new(source, BackupStore::new(target, 1)).with_log(log.clone());
    for now_us in 0..2 {
        let record = writer.run(BackupKind::Continuous, WallTime::from_unix_us(now_us), &Progress::default()).await;
        assert_eq!(record.unwrap().damaged_branches, ["main"]);
    }
    let events = alluvium_cluster::health::events::list(&*log).await.unwrap();
    let is_helpful = |message: &str| message.ends_with(": main") && message.contains("ctl repair --scrub");
    assert!(matches!(&events[..], [event] if is_helpful(&event.message)), "{events:?}");
}

#[tokio::test]
async fn a_catalog_is_not_rebuilt_without_an_unreadable_backup() {
    let source = database(&[]).await;
    let target = ObjectStore::memory(RetryPolicy::none());
    let key = format!("backup/descriptors/{}", back_up(&source, &target, 1).await);
    truncate(&target, &key, 3).await;
    target.delete("backup/catalog").await.unwrap();
    let outcome = BackupStore::new(target, 2).repair_catalog().await;
    assert!(matches!(&outcome, Err(BackupError::Damaged(reason)) if reason.contains(&key)), "{outcome:?}");
}

#[tokio::test(start_paused = true)]
async fn a_rebuilt_catalog_lacks_a_backup_that_overlapped_with_a_deletion() {
    let source = database(&[]).await;
    let objects = Arc::new(InMemory::new());
    let backups = BackupStore::new(ObjectStore::new(objects.clone(), Default::default(), RetryPolicy::none()), 3);
    let first = back_up(&source, backups.objects(), 1).await;
    let slow = ThrottleConfig { wait_put_per_call: Duration::from_secs(2), ..ThrottleConfig::default() };
    let slow = ObjectStore::new(Arc::new(ThrottledStore::new(objects, slow)), Default::default(), RetryPolicy::none());
    let mut writer = BackupWriter::new(source, BackupStore::new(slow, 2));
    let progress = Progress::default();
    // While the descriptor of backup 2 is written.
    let deletion = async {
        tokio::time::sleep(Duration::from_secs(3)).await;
        backups.purge(first).await.unwrap();
    };
    let last = tokio::join!(writer.run(BackupKind::Continuous, WallTime::default(), &progress), deletion).0.unwrap();
    backups.objects().delete("backup/catalog").await.unwrap();
    assert_eq!((last.id, backups.list().await.unwrap()), (3, vec![last]));
}

#[tokio::test]
async fn a_restore_marks_the_old_identity_as_superseded() {
    let store = database(&[]).await;
    restore(&store, Source::Own).await.unwrap();
    assert_eq!(is_paired(&store.objects, None, "database").await, Ok(false));
    assert_eq!(is_paired(&store.objects, None, &RENEWAL.identity.to_string()).await, Ok(true));
}

/// A log that answers no request, and has a leader again after some checks.
struct SilentLog {
    checks: AtomicUsize,
    leaderless_checks: usize,
}

#[async_trait::async_trait]
impl MetadataClient for SilentLog {
    async fn get(&self, _: &str) -> Result<Option<MetadataValue>, LogError> {
        pending().await
    }

    async fn list(&self, _: &str) -> Result<Vec<(String, MetadataValue)>, LogError> {
        pending().await
    }

    async fn watch(&self, _: &str) -> Result<BoxStream<'static, Result<MetadataSnapshot, LogError>>, LogError> {
        pending().await
    }

    async fn compare_and_swap(&self, _: &str, _: Option<u64>, _: Option<Bytes>) -> Result<SwapOutcome, LogError> {
        pending().await
    }
}

#[async_trait::async_trait]
impl Inspector for SilentLog {
    async fn inspect(&self, _: u64, _: Rotation) -> Result<(), BackupError> {
        unreachable!("a recovery inspects no backup")
    }

    async fn check_key(&self, _: bool) -> Result<(), BackupError> {
        unreachable!("a recovery opens no store of backups")
    }

    async fn fetch_metrics(&self, _: &str) -> Result<String, BackupError> {
        unreachable!("a recovery asks no standby")
    }

    async fn confirm_no_leader(&self) -> Result<(), BackupError> {
        match self.checks.fetch_add(1, Ordering::Relaxed) < self.leaderless_checks {
            true => Ok(()),
            false => Err(BackupError::Refused("a leader".to_owned())),
        }
    }

    fn renewal(&self) -> Renewal {
        RENEWAL
    }
}

#[tokio::test(start_paused = true)]
async fn a_log_that_returns_while_a_recovery_is_planned_is_not_fenced() {
    let store = database(&[]).await;
    let directory = tempfile::tempdir().unwrap();
    let config = LogStoreConfig::new(directory.path());
    let log = LogStore::open(LogStoreConfig { segment_bytes: 1 << 20, max_append_bytes: 1 << 10, ..config }).unwrap();
    let before = store.archive.get(RECOVERY_OBJECT).await.unwrap();
    for (leaderless_checks, error) in [(1, Some(BackupError::Refused("a leader".to_owned()))), (usize::MAX, None)] {
        let silent = Arc::new(SilentLog { checks: AtomicUsize::new(0), leaderless_checks });
        let metadata: Arc<dyn MetadataClient> = silent.clone();
        let service = Service::new(log.client(), metadata, Some(store.clone()), None, silent);
        assert_eq!(service.restore(true).await.err(), error);
        assert_eq!(store.archive.get(RECOVERY_OBJECT).await.unwrap() == before, error.is_some());
        assert_eq!(store.archive.list("log/fences").await.unwrap().is_empty(), error.is_some());
    }
}

#[tokio::test]
async fn silence_does_not_confirm_that_a_log_is_down() {
    let ask = |node: String| async move {
        match node.as_str() {
            "silent" => None,
            "failing" => Some(Err(LogError::Unavailable { reason: "a wrong token".to_owned() })),
            other => Some(Ok(other == "led")),
        }
    };
    for (nodes, is_known, is_down) in [
        (["silent", "silent"], false, false),
        (["silent", "silent"], true, true),
        (["silent", "leaderless"], false, true),
        (["leaderless", "led"], true, false),
        (["leaderless", "failing"], true, false),
    ] {
        let outcome = crate::confirm_no_leader(&nodes.map(str::to_owned), is_known, ask).await;
        assert_eq!(outcome.is_ok(), is_down, "{nodes:?}: {outcome:?}");
    }
}

/// The store of a database whose log has these terms, each given by its id and its last index.
async fn database_with_history(terms: &[(u64, u64)]) -> Stores {
    let source = database(&[]).await;
    let (mut found, version) = RecoveryObject::read(&source.archive).await.unwrap().unwrap();
    for &(term_id, index) in terms {
        found.point.state.history.push(alluvium_storage::LogPosition { term_id, index });
        found.point.state.index = index;
    }
    found.swap(&source.archive, Some(&version)).await.unwrap();
    source
}

async fn is_backed_up(source: Stores, backups: &BackupStore) -> bool {
    let mut writer = BackupWriter::new(source, backups.clone());
    match writer.run(BackupKind::OnDemand, RENEWAL.now, &Progress::default()).await {
        Ok(_) => true,
        Err(BackupError::Refused(reason)) if reason.contains("restored from a snapshot") => false,
        Err(error) => panic!("{error}"),
    }
}

#[tokio::test]
async fn a_database_that_was_put_back_from_a_copy_is_kept_apart_from_its_later_backups() {
    let backups = BackupStore::new(ObjectStore::memory(RetryPolicy::none()), 1);
    assert!(is_backed_up(database_with_history(&[(1, 10), (2, 20)]).await, &backups).await);
    let histories: [(&[(u64, u64)], bool); 5] = [
        (&[(1, 10)], false),
        (&[(1, 10), (7, 30)], false),
        // The copy was made while the log ran.
        (&[(1, 10), (2, 19), (7, 30)], false),
        (&[(1, 10), (2, 20)], true),
        (&[(1, 10), (2, 25), (3, 30)], true),
    ];
    for (terms, is_accepted) in histories {
        let source = database_with_history(terms).await;
        let fencing = region::Fencing::new(source.clone(), backups.clone());
        assert_eq!(fencing.is_fenced().await.is_ok(), is_accepted, "{terms:?}");
        assert_eq!(repair_archive(&source.archive, &backups).await.is_ok(), is_accepted, "{terms:?}");
        assert_eq!(is_backed_up(source, &backups).await, is_accepted, "{terms:?}");
    }
}

#[tokio::test]
async fn a_copy_that_was_put_back_is_noticed_across_disaster_recoveries() {
    let backups = BackupStore::new(ObjectStore::memory(RetryPolicy::none()), 1);
    assert!(is_backed_up(database_with_history(&[(1, 10), (2, 20)]).await, &backups).await);
    for (terms, is_accepted) in [([(1, 10), (7, 30)], false), ([(1, 10), (2, 30)], true)] {
        let source = database_with_history(&terms).await;
        for attempt in 1..=2 {
            let renewal = Renewal { identity: Uuid::from_u64_pair(attempt, attempt), archive: attempt, ..RENEWAL };
            let restore = Restore::plan(source.clone(), Source::Own).await.unwrap();
            restore.run(renewal, &Progress::default()).await.unwrap();
            let (found, version) = RecoveryObject::read(&source.archive).await.unwrap().unwrap();
            RecoveryObject { stage: Stage::Live, ..found }.swap(&source.archive, Some(&version)).await.unwrap();
        }
        assert_eq!(is_backed_up(source, &backups).await, is_accepted, "{terms:?}");
    }
}

#[tokio::test]
async fn a_running_writer_notices_that_the_store_of_backups_was_put_back() {
    let source = database(&[]).await;
    let store = ObjectStore::memory(RetryPolicy::none());
    let backups = BackupStore::new(store.clone(), 1);
    let progress = Progress::default();
    let mut writer = BackupWriter::new(source.clone(), backups.clone());
    writer.run(BackupKind::OnDemand, RENEWAL.now, &progress).await.unwrap();
    let catalog = store.get("backup/catalog").await.unwrap();
    let layers = store.list("branches").await.unwrap();
    set_layer(&source.objects, 2).await;
    writer.run(BackupKind::OnDemand, RENEWAL.now, &progress).await.unwrap();
    store.put("backup/catalog", catalog).await.unwrap();
    for key in store.list("branches").await.unwrap().iter().filter(|key| !layers.contains(key)) {
        store.delete(key).await.unwrap();
    }
    writer.run(BackupKind::OnDemand, RENEWAL.now, &progress).await.unwrap();
    verify_objects(&backups, None, &progress).await.unwrap();
}
