//! Damage in one branch stops no backup and no restore of another.

use alluvium_directory::Snapshot;
use alluvium_directory::record::{BranchRecord, MAIN_BRANCH};
use alluvium_layers::layer::format::LayerIdentity;
use alluvium_layers::layer::{LayerKind, RunSettings, RunWriter};
use alluvium_layers::manifest::{Manifest, StoredManifest};
use alluvium_logstore::archive::RecoveryObject;
use alluvium_logstore_api::archive::{ArchiveId, ArchivedRange};
use alluvium_logstore_api::time::WallTime;
use alluvium_objects::rotation::Rotation;
use alluvium_objects::{ObjectStore, RetryPolicy};
use alluvium_storage::layout::ShardLayout;
use alluvium_storage::{BranchId, Generation, LayerName, Lsn, PageNo, ShardId};
use bytes::Bytes;

use crate::image::key_of;
use crate::loss_tests::{END, RENEWAL, back_up, database, flip};
use crate::memory_metadata::MemoryMetadata;
use crate::*;

const TRIAL: BranchId = BranchId(2);
/// The one page that each branch has changed.
const PAGE: PageNo = PageNo(9);

fn empty_store() -> ObjectStore {
    ObjectStore::memory(RetryPolicy::none())
}

/// Adds a branch whose eight bytes of log are in a layer of its own.
async fn add_branch(source: &Stores, branch: BranchId, name: &str, parent: BranchId) {
    let store = &source.objects;
    let inherited = StoredManifest::new(store, parent, ShardId(0)).read(None).await.unwrap().unwrap().manifest;
    let start_lsn = inherited.durable_lsn;
    let end_lsn = start_lsn.advance(END.0);
    let identity = LayerIdentity { branch, kind: LayerKind::Delta, start_lsn, end_lsn };
    let settings =
        RunSettings { shard: ShardId(0), identity, level: 0, pages: PAGE..=PAGE, layer_target_bytes: 1 << 20 };
    let mut writer = RunWriter::new(store, settings, || LayerName { generation: Generation(0), sequence: 1 });
    writer.push(PAGE, end_lsn, b"record").await.unwrap();
    let mut manifest = Manifest { durable_lsn: end_lsn, ..inherited.branched(branch, start_lsn).unwrap() };
    manifest.layers.extend(writer.finish().await.unwrap());
    store.swap(&key_of(branch, ShardId(0)), None, manifest.encode()).await.unwrap();

    let (mut found, version) = RecoveryObject::read(store).await.unwrap().unwrap();
    found.point.state.streams.entry(branch).or_default().end_lsn = END;
    let (metadata, directory) = MemoryMetadata::of(found.point.state);
    let record =
        BranchRecord { parent: Some((parent, start_lsn)), ..BranchRecord::new(branch, name, ShardLayout::SINGLE) };
    directory.change_branch(branch, &|_| Ok(Some(record.clone()))).await.unwrap();
    found.point.state = metadata.state();
    found.swap(store, Some(&version)).await.unwrap();
}

/// A database with the branches `main`, `trial` and `other`.
async fn with_branches() -> Stores {
    let source = database(&[]).await;
    add_branch(&source, TRIAL, "trial", MAIN_BRANCH).await;
    add_branch(&source, BranchId(3), "other", MAIN_BRANCH).await;
    source
}

async fn layer_of(store: &ObjectStore, branch: BranchId) -> String {
    store.list(&format!("branches/{branch}/shards/0/layers")).await.unwrap().remove(0)
}

async fn restore(target: &ObjectStore, source: Source, selection: Selection) -> Result<Summary, BackupError> {
    let progress = Progress::default();
    let planned = Restore::plan_selected(Stores::single(target.clone()), source, selection, &progress).await?;
    planned.run(RENEWAL, &progress).await
}

async fn directory_of(store: &ObjectStore) -> Snapshot {
    let (found, _) = RecoveryObject::read(store).await.unwrap().unwrap();
    MemoryMetadata::of(found.point.state).1.load().await.unwrap()
}

/// Returns the names of the live branches in a restored store, after a check that the summary lists the same.
async fn names(store: &ObjectStore, summary: &Summary) -> Vec<String> {
    let snapshot = directory_of(store).await;
    let live: Vec<_> =
        snapshot.branches.values().filter(|record| record.is_live()).map(|record| record.name.clone()).collect();
    assert_eq!(summary.branches.iter().map(|branch| branch.name.clone()).collect::<Vec<_>>(), live);
    live
}

fn copy_of(backups: &ObjectStore) -> Source {
    Source::Backup(BackupStore::new(backups.clone(), 5), None)
}

fn salvaging() -> Selection {
    Selection { salvages: true, verifies: true, ..Selection::default() }
}

#[tokio::test]
async fn a_branch_with_a_damaged_layer_is_left_out_or_salvaged() {
    let backups = empty_store();
    back_up(&with_branches().await, &backups, 1).await;
    let key = layer_of(&backups, TRIAL).await;
    flip(&backups, &key, 20).await;
    // The copy finds the damage the first time. Afterwards a verification has recorded it.
    for is_known in [false, true] {
        let target = empty_store();
        let summary = restore(&target, copy_of(&backups), Selection::default()).await.unwrap();
        assert_eq!(names(&target, &summary).await, ["main", "other"], "{is_known}");
        assert_eq!(
            (summary.damaged.len(), &summary.damaged[0].name[..], &summary.damaged[0].unreadable),
            (1, "trial", &None)
        );
        let failure =
            verify_objects(&BackupStore::new(backups.clone(), 2), None, &Progress::default()).await.unwrap_err();
        assert!(failure.to_string().contains("damage in branch trial ("), "{failure}");
    }

    let target = empty_store();
    let summary = restore(&target, copy_of(&backups), salvaging()).await.unwrap();
    assert_eq!(names(&target, &summary).await, ["main", "trial", "other"]);
    assert_eq!(summary.damaged[0].unreadable, Some(vec![PAGE..=PAGE]));
    assert_eq!(target.get(&key).await, backups.get(&key).await);

    // In place, leaving the branch out would delete its intact pages.
    let summary = restore(&backups, Source::Own, Selection::default()).await.unwrap();
    assert_eq!(names(&backups, &summary).await, ["main", "trial", "other"]);
    assert_eq!(summary.damaged[0].unreadable, Some(vec![PAGE..=PAGE]));
}

#[tokio::test]
async fn older_backups_outlast_a_restore_in_place_until_it_is_verified() {
    for promotes in [false, true] {
        let source = database(&[]).await;
        let store = empty_store();
        let older = back_up(&source, &store, 1).await;
        add_branch(&source, TRIAL, "trial", MAIN_BRANCH).await;
        let newer = back_up(&source, &store, 2).await;
        let key = layer_of(&store, TRIAL).await;
        let sound = store.get(&key).await.unwrap();
        flip(&store, &key, 20).await;
        let backups = BackupStore::new(store.clone(), 3);
        if promotes {
            let promotion = region::Promotion::plan(&backups).await.unwrap().unwrap();
            promotion.run(&Default::default(), RENEWAL, &Progress::default()).await.unwrap();
        } else {
            restore(&store, Source::Own, Selection::default()).await.unwrap();
        }
        assert!(matches!(backups.verify_restored().await, Err(BackupError::Damaged(_))));
        let of_older = || Source::Backup(backups.clone(), Some(older));
        assert_eq!(backups.listing().await.unwrap().backups.len(), 2);
        restore(&empty_store(), of_older(), Selection::default()).await.unwrap();

        store.put(&key, sound).await.unwrap();
        assert_eq!(backups.verify_restored().await.unwrap(), Some(newer));
        let refusal = restore(&empty_store(), of_older(), Selection::default()).await.unwrap_err();
        assert!(refusal.to_string().contains("holds no backups any more"), "{refusal}");
    }
}

#[tokio::test]
async fn a_damaged_main_must_be_salvaged() {
    let backups = empty_store();
    back_up(&with_branches().await, &backups, 1).await;
    flip(&backups, &layer_of(&backups, MAIN_BRANCH).await, 20).await;
    let target = empty_store();
    let refusal = restore(&target, copy_of(&backups), Selection::default()).await.unwrap_err();
    assert!(refusal.to_string().contains("--salvage"), "{refusal}");
    let summary = restore(&target, copy_of(&backups), salvaging()).await.unwrap();
    assert_eq!(names(&target, &summary).await, ["main", "trial", "other"]);
    assert_eq!(summary.damaged.len(), 3);
}

#[tokio::test]
async fn a_selected_branch_is_restored_without_its_parent() {
    let source = with_branches().await;
    add_branch(&source, BranchId(4), "child", TRIAL).await;
    let backups = empty_store();
    back_up(&source, &backups, 1).await;
    let select = |name: &str| Selection { branches: Some(vec![name.to_owned()]), ..Selection::default() };
    let target = empty_store();
    assert!(matches!(restore(&target, copy_of(&backups), select("absent")).await, Err(BackupError::NotFound(_))));
    assert!(matches!(restore(&backups, Source::Own, select("child")).await, Err(BackupError::Refused(_))));
    let summary = restore(&target, copy_of(&backups), select("child")).await.unwrap();
    assert_eq!(names(&target, &summary).await, ["main", "child"]);
    assert!(directory_of(&target).await.branches[&TRIAL].hidden);
    // The child reads its parent's layer, which the parent must not take for a stray.
    let parent = StoredManifest::new(&target, TRIAL, ShardId(0)).read(None).await.unwrap().unwrap().manifest;
    assert_eq!((parent.layers.len(), parent.garbage.len()), (0, 1));
    assert_eq!(layer_of(&target, TRIAL).await, layer_of(&backups, TRIAL).await);
    assert_eq!(target.list("branches/3").await, Ok(Vec::new()));
}

/// Makes the layers of `trial` end before its log, which the archive lacks.
async fn lose_log(store: &ObjectStore) {
    let (mut found, version) = RecoveryObject::read(store).await.unwrap().unwrap();
    let end = END.advance(100);
    found.point.state.streams.entry(TRIAL).or_default().end_lsn = end;
    found.point.ranges.insert(TRIAL, ArchivedRange { archive: ArchiveId(1), begin: Lsn::ZERO, end });
    found.swap(store, Some(&version)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn backups_go_on_without_what_a_branch_has_lost() {
    for lost in ["layer", "manifest", "log"] {
        let source = with_branches().await;
        let store = &source.objects;
        match lost {
            "layer" => store.delete(&layer_of(store, TRIAL).await).await.unwrap(),
            "manifest" => store.put(&key_of(TRIAL, ShardId(0)), Bytes::from_static(b"damaged")).await.unwrap(),
            _ => lose_log(store).await,
        }
        let backups = BackupStore::new(empty_store(), 1);
        let mut writer = BackupWriter::new(source.clone(), backups.clone());
        let record = writer.run(BackupKind::OnDemand, WallTime::default(), &Progress::default()).await.unwrap();
        assert_eq!(record.damaged_branches, ["trial"], "{lost}");
        assert!(verify_objects(&backups, None, &Progress::default()).await.is_err(), "{lost}");
        let target = empty_store();
        let summary = restore(&target, Source::Backup(backups.clone(), None), Selection::default()).await.unwrap();
        assert_eq!(names(&target, &summary).await, ["main", "other"], "{lost}");
        assert_eq!(summary.damaged.iter().map(|branch| &branch.name).collect::<Vec<_>>(), ["trial"], "{lost}");
        if lost != "layer" {
            // A promotion gives up the earlier backups, which may have the branch.
            let refusal = restore(backups.objects(), Source::Own, Selection::default()).await.unwrap_err();
            assert!(refusal.to_string().contains("--salvage deletes"), "{lost}: {refusal}");
            let refusal = restore(store, Source::Own, Selection::default()).await.unwrap_err();
            assert!(refusal.to_string().contains("--salvage deletes"), "{lost}: {refusal}");
            let summary = restore(store, Source::Own, salvaging()).await.unwrap();
            assert_eq!(names(store, &summary).await, ["main", "other"], "{lost}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_last_complete_backup_outlasts_incomplete_ones() {
    let source = with_branches().await;
    let backups = BackupStore::new(empty_store(), 1);
    let back_up = async || {
        let mut writer = BackupWriter::new(source.clone(), backups.clone());
        writer.run(BackupKind::Continuous, WallTime::default(), &Progress::default()).await.unwrap().id
    };
    back_up().await;
    let complete = back_up().await;
    lose_log(&source.objects).await;
    back_up().await;
    back_up().await;
    assert!(backups.open(Some(complete), false).await.unwrap().0.damaged_branches.is_empty());
}

#[tokio::test(start_paused = true)]
async fn the_last_intact_copy_of_main_outlasts_later_damage() {
    let source = with_branches().await;
    lose_log(&source.objects).await;
    let backups = BackupStore::new(empty_store(), 1);
    let back_up = async || {
        let mut writer = BackupWriter::new(source.clone(), backups.clone());
        writer.run(BackupKind::Continuous, WallTime::default(), &Progress::default()).await.unwrap()
    };
    back_up().await;
    let intact = back_up().await.id;
    let key = layer_of(&source.objects, MAIN_BRANCH).await;
    flip(&source.objects, &key, 20).await;
    flip(backups.objects(), &key, 20).await;
    assert!(verify_objects(&backups, None, &Progress::default()).await.is_err());
    back_up().await;
    assert!(back_up().await.damaged_branches.contains(&"main".to_owned()));
    assert_eq!(backups.open(Some(intact), false).await.unwrap().0.damaged_branches, ["trial"]);
}

#[tokio::test]
async fn a_layer_that_was_copied_with_damage_is_never_taken_for_sound() {
    let source = with_branches().await;
    flip(&source.objects, &layer_of(&source.objects, TRIAL).await, 20).await;
    let target = empty_store();
    let id = back_up(&source, &target, 1).await;
    let backups = BackupStore::new(target.clone(), 2);
    assert_eq!(backups.open(None, false).await.unwrap().0.damaged_branches, ["trial"]);
    let none_due = Rotation { cycle: 2, first: 0, count: 0 };
    assert!(verify::verify_due_objects(&backups, None, none_due, id, &Progress::default()).await.is_err());
    let selection = Selection { branches: Some(vec!["trial".to_owned()]), ..Selection::default() };
    let refusal = restore(&empty_store(), copy_of(&target), selection).await.unwrap_err();
    assert!(refusal.to_string().starts_with("branch trial cannot be restored"), "{refusal}");
}

#[tokio::test]
async fn a_resumed_restore_does_not_trust_a_salvaged_layer() {
    let backups = empty_store();
    back_up(&with_branches().await, &backups, 1).await;
    let key = layer_of(&backups, MAIN_BRANCH).await;
    flip(&backups, &key, 20).await;
    let target = empty_store();
    assert!(restore(&target, copy_of(&backups), Selection::default()).await.is_err());
    // An interrupted attempt with --salvage leaves the damaged layer in the target.
    target.put(&key, backups.get(&key).await.unwrap()).await.unwrap();
    let refusal = restore(&target, copy_of(&backups), Selection::default()).await.unwrap_err();
    assert!(refusal.to_string().contains("--salvage"), "{refusal}");
}

#[tokio::test]
async fn a_scheduled_verification_reads_the_new_objects() {
    let source = database(&[]).await;
    let target = empty_store();
    let first = back_up(&source, &target, 1).await;
    add_branch(&source, TRIAL, "trial", MAIN_BRANCH).await;
    back_up(&source, &target, 2).await;
    let backups = BackupStore::new(target.clone(), 3);
    let verify = async || {
        let none_due = Rotation { cycle: 2, first: 0, count: 0 };
        verify::verify_due_objects(&backups, None, none_due, first, &Progress::default()).await
    };
    flip(&target, &layer_of(&target, MAIN_BRANCH).await, 20).await;
    assert!(verify().await.is_ok());
    flip(&target, &layer_of(&target, TRIAL).await, 20).await;
    assert!(verify().await.is_err());
}
