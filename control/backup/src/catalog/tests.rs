//! The order of backups, their retention, holds and leases, and the requests of a continuous backup.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use alluvium_cluster::health::events;
use alluvium_directory::record::{BranchRecord, MAIN_BRANCH};
use alluvium_logstore::archive::{LogState, RecoveryObject, RecoveryPoint, RecoveryPosition};
use alluvium_logstore_api::time::{TwoClocks, WallTime};
use alluvium_objects::{ObjectStore, RetryPolicy};
use alluvium_storage::layout::ShardLayout;
use alluvium_storage::{BranchId, ShardId};
use tokio::time::sleep;

use super::lease::{LEASE_LASTS, MAX_LEASES};
use super::{CATALOG, Catalog, MAX_BACKUPS, Retention};
use crate::image::key_of;
use crate::loss_tests::{END, back_up, database, restore, set_layer};
use crate::memory_metadata::MemoryMetadata;
use crate::tests::record;
use crate::*;

const HOUR: Duration = Duration::from_secs(3600);
const DAY: Duration = Duration::from_secs(86_400);

fn day(number: u32) -> WallTime {
    WallTime::default().after(DAY * number)
}

fn memory() -> ObjectStore {
    ObjectStore::memory(RetryPolicy::none())
}

fn ids<'a>(records: impl IntoIterator<Item = &'a BackupRecord>) -> Vec<u64> {
    records.into_iter().map(|record| record.id).collect()
}

/// A database and its backups.
struct Bed {
    source: Stores,
    backups: BackupStore,
    processes: AtomicU64,
}

impl Bed {
    async fn new() -> Bed {
        Bed { source: database(&[]).await, backups: BackupStore::new(memory(), 1 << 32), processes: AtomicU64::new(1) }
    }

    /// The writer of a new process.
    fn writer(&self) -> BackupWriter {
        let process = self.processes.fetch_add(1, Ordering::Relaxed);
        BackupWriter::new(self.source.clone(), BackupStore::new(self.backups.objects().clone(), process))
    }

    /// Writes the next recovery point.
    async fn next_point(&self, change: impl FnOnce(&mut RecoveryPoint)) {
        let (mut found, version) = RecoveryObject::read(&self.source.archive).await.unwrap().unwrap();
        found.point.state.index += 1;
        change(&mut found.point);
        found.swap(&self.source.archive, Some(&version)).await.unwrap();
    }

    /// Makes a backup while both clocks show `now`.
    async fn back_up(&self, mut writer: BackupWriter, kind: BackupKind, now: WallTime) -> u64 {
        self.next_point(|point| point.time = now).await;
        writer.run(kind, now, &Progress::default()).await.unwrap().id
    }

    async fn on_demand(&self, now: WallTime) -> u64 {
        self.back_up(self.writer(), BackupKind::OnDemand, now).await
    }

    async fn continuous(&self, now: WallTime) -> u64 {
        self.back_up(self.writer(), BackupKind::Continuous, now).await
    }

    /// The listed backups, and those that can be brought back.
    async fn state(&self) -> (Vec<u64>, Vec<u64>) {
        let listing = self.backups.listing().await.unwrap();
        (ids(&listing.backups), ids(listing.deleted.iter().map(|deleted| &deleted.record)))
    }

    async fn verify(&self, id: u64) -> Result<BackupRecord, BackupError> {
        verify_objects(&self.backups, Some(id), &Progress::default()).await
    }
}

#[test]
fn retention_keeps_on_demand_backups_one_continuous_an_hour_and_the_newest() {
    let retention = Retention::initial(Duration::from_secs(150 * 60));
    let mut catalog = Catalog { retention: Some(retention), ..Catalog::default() };
    let mut add = |minute: u64, kind| {
        let added = record(minute, kind, minute * 60_000_000);
        let clocks = TwoClocks::new(added.created, added.created);
        catalog.add(added);
        catalog.expire(clocks);
        ids(&catalog.backups)
    };
    add(10, BackupKind::Continuous);
    assert_eq!(add(20, BackupKind::Continuous), [10, 20]);
    assert_eq!(add(30, BackupKind::OnDemand), [10, 30]);
    add(70, BackupKind::Continuous);
    add(80, BackupKind::Continuous);
    assert_eq!(add(90, BackupKind::Continuous), [10, 30, 70, 90]);
    assert_eq!(add(170, BackupKind::Continuous), [30, 70, 170]);
    assert_eq!(add(1_000, BackupKind::Continuous), [1_000]);
    assert_eq!(ids(catalog.kept()), [1_000, 10, 30, 70, 170], "the replaced ones are gone at once");
}

#[test]
fn a_later_timeline_is_newer_whatever_its_index_and_time() {
    let mut catalog = Catalog::default();
    let position = RecoveryPosition { timeline: 1, index: 0 };
    catalog.add(BackupRecord { position, ..record(1, BackupKind::OnDemand, 0) });
    catalog.add(record(2, BackupKind::OnDemand, 99));
    assert_eq!(ids(&catalog.backups), [2, 1]);
}

#[test]
fn a_full_catalog_is_thinned_and_keeps_its_oldest_backup() {
    let hourly = |hour: u64| record(hour, BackupKind::Continuous, hour * 3_600_000_000);
    let mut catalog = Catalog { backups: (0..MAX_BACKUPS as u64).map(hourly).collect(), ..Catalog::default() };
    catalog.add(hourly(MAX_BACKUPS as u64));
    assert_eq!((catalog.backups.len(), ids(&catalog.backups[..3])), (MAX_BACKUPS, vec![0, 2, 3]));
}

#[tokio::test]
async fn a_backup_from_the_future_does_not_stay_the_newest() {
    let bed = Bed::new().await;
    bed.continuous(day(2)).await;
    let last = bed.continuous(day(1)).await;
    assert_eq!(region::Promotion::plan(&bed.backups).await.unwrap().unwrap().summary().backup, Some(last));
    bed.backups.objects().delete(CATALOG).await.unwrap();
    let restored = restore(&Stores::single(memory()), Source::Backup(bed.backups.clone(), None)).await;
    assert_eq!(restored.unwrap().backup, Some(last), "in a rebuilt catalog");
}

#[tokio::test]
async fn a_restore_in_place_does_not_pass_over_a_backup_that_came_after_its_plan() {
    let bed = Bed::new().await;
    bed.on_demand(day(0)).await;
    let target = Stores::single(bed.backups.objects().clone());
    let planned = Restore::plan(target.clone(), Source::Own).await.unwrap();
    let last = bed.on_demand(day(1)).await;
    let renewal = Renewal { identity: uuid::Uuid::nil(), archive: 9, now: day(1) };
    assert!(matches!(planned.run(renewal, &Progress::default()).await, Err(BackupError::NotFound(_))));
    assert_eq!(restore(&target, Source::Own).await.unwrap().backup, Some(last));
}

#[tokio::test]
async fn only_the_first_option_and_the_command_change_the_retention_and_it_travels() {
    let bed = Bed::new().await;
    bed.back_up(bed.writer().with_initial_retention(Some(DAY * 90)), BackupKind::OnDemand, day(0)).await;
    bed.on_demand(day(10)).await;
    bed.back_up(bed.writer().with_initial_retention(Some(HOUR)), BackupKind::OnDemand, day(30)).await;
    assert_eq!(bed.state().await, (vec![1, 2, 3], vec![]));

    for (is_confirmed, retention) in [(false, DAY * 90), (true, DAY * 25)] {
        let change = bed.backups.change_retention(None, DAY * 25, day(30), is_confirmed).await.unwrap();
        assert_eq!((change.before, ids(&change.expiring)), (Some(DAY * 90), vec![1]));
        assert_eq!(bed.backups.listing().await.unwrap().retention, Some(retention));
    }
    let restored = Stores::single(memory());
    restore(&restored, Source::Backup(bed.backups.clone(), Some(1))).await.unwrap();
    let state = RecoveryObject::read(&restored.archive).await.unwrap().unwrap().0.point.state;
    assert_eq!(Retention::of(&state).unwrap().unwrap().period, DAY * 25);

    // The event of an expiry without the log comes with the next backup that has the log, and only once.
    bed.on_demand(day(30)).await;
    let log = MemoryMetadata::of(LogState::default()).0;
    for number in [31, 32] {
        bed.back_up(bed.writer().with_log(log.clone()), BackupKind::OnDemand, day(number)).await;
    }
    let events = events::list(&*log).await.unwrap();
    assert!(matches!(&events[..], [one] if one.kind == "backup.expired" && one.message.ends_with("[1]")), "{events:?}");
}

#[tokio::test]
async fn neither_clock_alone_expires_a_backup() {
    let bed = Bed::new().await;
    bed.on_demand(day(100)).await;
    for (log_time, own_time) in [(900, 100), (100, 900), (0, 100), (100, 0), (101, 101)] {
        bed.next_point(|point| point.time = day(log_time)).await;
        bed.writer().run(BackupKind::OnDemand, day(own_time), &Progress::default()).await.unwrap();
    }
    assert_eq!(bed.state().await, ((1..=6).collect(), vec![]));
}

#[tokio::test]
async fn a_deleted_or_expired_backup_can_be_brought_back_for_seven_days() {
    let bed = Bed::new().await;
    for number in 2..5 {
        bed.on_demand(day(0)).await;
        set_layer(&bed.source.objects, number).await;
    }
    bed.backups.delete(1).await.unwrap();
    assert!(bed.verify(1).await.is_err_and(|error| error.to_string().contains("undelete 1")));
    bed.on_demand(day(8)).await;
    bed.on_demand(day(14)).await;
    assert_eq!(bed.state().await, (vec![4, 5], vec![1, 2, 3]));
    for id in [1, 2] {
        bed.backups.undelete(id).await.unwrap();
        bed.verify(id).await.unwrap();
    }
    bed.on_demand(day(15)).await;
    assert_eq!(bed.state().await, (vec![1, 2, 5, 6], vec![4]));
    assert!(matches!(bed.backups.undelete(3).await, Err(BackupError::NotFound(_))));
    bed.backups.purge(4).await.unwrap();
    assert_eq!(bed.backups.objects().list("backup/descriptors").await.unwrap().len(), 4);
}

#[tokio::test(start_paused = true)]
async fn a_hold_and_the_retention_outlast_the_loss_of_the_catalog() {
    let bed = Bed::new().await;
    bed.back_up(bed.writer().with_initial_retention(Some(DAY * 30)), BackupKind::OnDemand, day(0)).await;
    bed.on_demand(day(20)).await;
    bed.backups.hold(1).await.unwrap();
    bed.backups.objects().delete(CATALOG).await.unwrap();
    let third = bed.on_demand(day(40)).await;
    assert_eq!(bed.state().await, (vec![1, 2, third], vec![]));
    for outcome in [bed.backups.delete(1).await, bed.backups.purge(1).await] {
        assert!(matches!(outcome, Err(BackupError::Refused(_))), "{outcome:?}");
    }
    bed.backups.release(1).await.unwrap();
    bed.on_demand(day(40)).await;
    assert_eq!(bed.state().await.1, [1]);
}

#[tokio::test(start_paused = true)]
async fn a_leased_backup_outlasts_its_successors_and_a_purge() {
    let bed = Bed::new().await;
    bed.continuous(day(0)).await;
    set_layer(&bed.source.objects, 2).await;
    let leased = bed.continuous(day(0)).await;
    set_layer(&bed.source.objects, 3).await;
    let reading = async {
        for hours in 0..3 {
            bed.continuous(day(0).after(LEASE_LASTS * hours)).await;
            sleep(LEASE_LASTS).await;
        }
        bed.backups.purge(leased).await.unwrap();
        bed.verify(leased).await
    };
    bed.backups.lease(None).await.unwrap().during(reading).await.unwrap();
    assert!(!bed.backups.keeps(leased).await.unwrap());
}

#[tokio::test]
async fn abandoned_leases_are_bounded_and_end() {
    let bed = Bed::new().await;
    bed.continuous(day(0)).await;
    let leased = bed.continuous(day(0)).await;
    for _ in 0..=MAX_LEASES {
        assert_eq!(bed.backups.lease(None).await.unwrap().backup(), leased);
    }
    assert_eq!(bed.backups.read_open().await.unwrap().leases.len(), MAX_LEASES);
    for (hours, is_kept) in [(0, true), (1, true), (2, false)] {
        bed.continuous(day(0).after(LEASE_LASTS * hours)).await;
        assert_eq!(bed.backups.keeps(leased).await.unwrap(), is_kept, "after {hours} hours");
    }
}

#[tokio::test]
async fn a_backup_on_demand_leaves_the_objects_that_a_standby_reads() {
    let bed = Bed::new().await;
    bed.continuous(day(0)).await;
    let shown = bed.continuous(day(0)).await;
    back_up(&bed.source, bed.backups.objects(), 99).await;
    assert!(!bed.backups.keeps(shown).await.unwrap());
    bed.backups.objects().get(&format!("backup/descriptors/{shown}")).await.unwrap();
}

/// The requests to both stores of twenty continuous backups, after the first ones, beside so many unused branches.
async fn requests_beside(branches: u64) -> u64 {
    use alluvium_objects::faults::{Fate, FaultyStore};
    let requests = Arc::new(AtomicU64::new(0));
    let counted = || {
        let requests = requests.clone();
        let count = move |_| {
            requests.fetch_add(1, Ordering::Relaxed);
            Fate::Answered
        };
        let inner = FaultyStore::new(Arc::new(object_store::memory::InMemory::new()), count);
        ObjectStore::new(Arc::new(inner), Default::default(), RetryPolicy::none())
    };
    let original = database(&[]).await.objects;
    let source = counted();
    for prefix in ["branches", "identity", "log"] {
        for key in original.list(prefix).await.unwrap() {
            source.put(&key, original.get(&key).await.unwrap()).await.unwrap();
        }
    }
    let bed = Bed { source: Stores::single(source), backups: BackupStore::new(counted(), 0), processes: 1.into() };
    let (metadata, directory) = MemoryMetadata::of(bed.writer().source_point().await.unwrap().state);
    for branch in (2..2 + branches).map(BranchId) {
        let unrelated = BranchRecord::new(branch, &format!("branch-{branch}"), ShardLayout::SINGLE);
        let record = BranchRecord { parent: Some((MAIN_BRANCH, END)), ..unrelated };
        directory.change_branch(branch, &|_| Ok(Some(record.clone()))).await.unwrap();
    }
    bed.next_point(|point| point.state.metadata = metadata.state().metadata).await;
    let mut writer = bed.writer();
    for round in 0..22 {
        if round == 2 {
            requests.store(0, Ordering::Relaxed);
        }
        sleep(Duration::from_secs(4)).await;
        bed.next_point(|_| {}).await;
        writer.run(BackupKind::Continuous, day(0), &Progress::default()).await.unwrap();
    }
    let counted = requests.load(Ordering::Relaxed);

    // The branches still name the layer that main has replaced, and the backup keeps it for them.
    set_layer(&bed.source.objects, 2).await;
    for _ in 0..2 {
        sleep(Duration::from_secs(4)).await;
        writer.run(BackupKind::Continuous, day(0), &Progress::default()).await.unwrap();
    }
    let image = bed.backups.open(None, false).await.unwrap().1.image;
    assert_eq!((image.manifests.len() as u64, image.layers().len() as u64), (branches + 1, branches.min(1) + 1));
    let restored = Stores::single(memory());
    restore(&restored, Source::Backup(bed.backups.clone(), None)).await.unwrap();
    restored.objects.get(&key_of(BranchId(1 + branches), ShardId(0))).await.unwrap();
    counted
}

#[tokio::test(start_paused = true)]
async fn a_thousand_unused_branches_add_under_a_tenth_to_the_requests_of_continuous_backups() {
    let without = requests_beside(0).await;
    let with = requests_beside(1000).await;
    println!("requests of 20 backups: {without} without branches, {with} with 1,000");
    assert!(with * 10 < without * 11, "{with} requests, against {without} without the branches");
}
