//! Every object that belongs to no shard is flipped, truncated and deleted beside a running log.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use alluvium_cluster::health::damage::record_reports;
use alluvium_directory::Directory;
use alluvium_directory::record::{BranchRecord, MAIN_BRANCH, MAIN_NAME};
use alluvium_layers::manifest::Manifest;
use alluvium_logstore::archive::{
    ArchiveConfig, Archiver, LogState, RECOVERY_OBJECT, RecoveryObject, Stage, mark_fence, request_check,
};
use alluvium_logstore::{LogStore, LogStoreConfig};
use alluvium_logstore_api::client::{LogError, MetadataClient, MetadataSnapshot, MetadataValue, SwapOutcome};
use alluvium_logstore_api::findings;
use alluvium_logstore_api::time::WallTime;
use alluvium_objects::{ObjectStore, RetryPolicy};
use alluvium_pageserver::cluster::store_identity::join_store;
use alluvium_storage::layout::ShardLayout;
use alluvium_storage::object::finding::{Finding, Outcome};
use alluvium_storage::{Lsn, ShardId};
use bytes::Bytes;
use futures::stream::BoxStream;
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use crate::catalog::of_backups;
use crate::image::key_of;
use crate::memory_metadata::MemoryMetadata;
use crate::scrub::{Scrubber, make_due};
use crate::*;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    Flipped,
    LastByteLost,
    Truncated,
    Deleted,
}

const FAULTS: [Fault; 4] = [Fault::Flipped, Fault::LastByteLost, Fault::Truncated, Fault::Deleted];

/// Returns the sound bytes.
async fn damage(store: &ObjectStore, key: &str, fault: Fault) -> Bytes {
    let sound = store.get(key).await.unwrap();
    let mut bytes = sound.to_vec();
    match fault {
        Fault::Flipped => bytes[sound.len() / 3] ^= 1,
        Fault::LastByteLost => bytes.truncate(sound.len() - 1),
        Fault::Truncated => bytes.truncate(3),
        Fault::Deleted => return store.delete(key).await.map(|()| sound).unwrap(),
    }
    store.put(key, bytes.into()).await.unwrap();
    sound
}

fn memory() -> ObjectStore {
    ObjectStore::memory(RetryPolicy::none())
}

/// An archived log whose beginning is trimmed, and one backup of it.
struct Database {
    scrubber: Scrubber,
    store: ObjectStore,
    backups: ObjectStore,
    end: Lsn,
    _archiver: Archiver,
    log: LogStore,
    _directory: tempfile::TempDir,
}

impl Database {
    /// `values` of 64 KiB are added to the metadata map, which a descriptor holds.
    async fn new(values: u8) -> Database {
        let directory = tempfile::tempdir().unwrap();
        let store = memory();
        let backups = memory();
        let log = LogStore::open(LogStoreConfig {
            segment_bytes: if values == 0 { 64 << 10 } else { 4 << 20 },
            checkpoint_every_bytes: 16 << 10,
            max_append_bytes: 8 << 10,
            ..LogStoreConfig::new(directory.path())
        });
        let log = log.unwrap();
        let client = log.client();
        let metadata = log.metadata();
        let branches = Directory::new(metadata.clone());
        join_store(&branches, &store, &client, Uuid::from_u128(u128::MAX / 7)).await.unwrap();
        let main = BranchRecord::new(MAIN_BRANCH, MAIN_NAME, ShardLayout::SINGLE);
        branches.change_branch(MAIN_BRANCH, &|_| Ok(Some(main.clone()))).await.unwrap();
        let manifest = Manifest::empty(MAIN_BRANCH, ShardId(0), ShardLayout::SINGLE);
        store.put(&key_of(MAIN_BRANCH, ShardId(0)), manifest.encode()).await.unwrap();
        for value in 0..values {
            metadata
                .compare_and_swap(&format!("value/{value}"), None, Some(vec![value; 60 << 10].into()))
                .await
                .unwrap();
        }
        let config = ArchiveConfig {
            pause: Duration::from_millis(5),
            longest_pause: Duration::from_millis(20),
            max_lag: Duration::from_millis(300),
            excluded: VOLATILE_PREFIXES,
            ..ArchiveConfig::new(store.clone(), 77)
        };
        let archiver = Archiver::start(&log, config);
        let epoch = client.acquire_epoch(MAIN_BRANCH).await.unwrap().epoch;
        let mut end = Lsn::ZERO;
        // The archive gets at least two pieces, however slowly the archiver runs.
        for _ in 0..2 {
            for _ in 0..25 {
                end = client.append(MAIN_BRANCH, epoch, end, vec![7; 6000].into()).await.unwrap();
            }
            wait_until_archived(&*client, &*metadata).await.unwrap();
        }
        let ticks = AtomicU64::new(0);
        let scrubber = Scrubber {
            log: client,
            metadata,
            stores: Stores::single(store.clone()),
            backups: Some(BackupStore::new(backups.clone(), 1)),
            clock: Box::new(move || WallTime::from_unix_us(ticks.fetch_add(1, Ordering::Relaxed))),
        };
        let database = Database { scrubber, store, backups, end, _archiver: archiver, log, _directory: directory };
        database.back_up().await;
        database
    }

    async fn back_up(&self) -> u64 {
        let backups = BackupStore::new(self.backups.clone(), 2);
        let mut writer = BackupWriter::new(self.scrubber.stores.clone(), backups);
        writer.run(BackupKind::OnDemand, WallTime::default(), &Progress::default()).await.unwrap().id
    }

    async fn scrub(&self) -> Vec<Finding> {
        self.scrubber.scrub(u64::MAX).await.unwrap()
    }

    async fn lasting(&self) -> Vec<String> {
        let reports = findings::lasting(&*self.scrubber.metadata).await.unwrap();
        reports.into_iter().map(|report| report.finding.to_string()).collect()
    }

    /// The messages of the events about an object, newest first.
    async fn events(&self, object: &str) -> Vec<String> {
        record_reports(&*self.scrubber.metadata, (self.scrubber.clock)().to_unix_us()).await.unwrap();
        let events = alluvium_cluster::health::events::list(&*self.scrubber.metadata).await.unwrap();
        events.into_iter().filter(|event| event.subject == object).map(|event| event.message).collect()
    }

    /// Damages an object, and checks that a pass repairs it with an event, whose message it returns.
    async fn check_repair(&self, store: &ObjectStore, key: &str, object: &str, fault: Fault) -> String {
        let before = self.events(object).await.len();
        let sound = damage(store, key, fault).await;
        self.scrub().await;
        let deadline = Instant::now() + Duration::from_secs(10);
        while self.events(object).await.len() == before {
            assert!(Instant::now() < deadline, "{object}, {fault:?}: no event");
            sleep(Duration::from_millis(10)).await;
        }
        let message = self.events(object).await.remove(0);
        assert!(message.contains(&format!("object {object} was damaged")), "{fault:?}: {message}");
        assert_eq!(self.scrub().await, [], "{object}, {fault:?}");
        let changes = [RECOVERY_OBJECT, "backup/catalog"].contains(&object.trim_end_matches(" of the backups"));
        assert!(changes || store.get(key).await.unwrap() == sound, "{object}, {fault:?}");
        message
    }

    async fn wait_until_trimmed(&self) {
        self.scrubber.log.report_consumer(MAIN_BRANCH, "shard", self.end).await.unwrap();
        let deadline = Instant::now() + Duration::from_secs(30);
        while self.log.disk_bytes() > 3 * (64 << 10) {
            assert!(Instant::now() < deadline, "the log is not trimmed");
            sleep(Duration::from_millis(10)).await;
        }
    }

    async fn pieces(&self) -> Vec<String> {
        let mut keys = self.store.list("log/000000000000004d/1").await.unwrap();
        keys.sort();
        keys
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_object_of_the_database_is_repaired() {
    let database = Database::new(0).await;
    database.wait_until_trimmed().await;
    assert_eq!(database.scrub().await, []);
    let store = &database.store;
    let mut messages = String::new();
    let keys = [store.list("identity").await.unwrap(), store.list("log").await.unwrap()].concat();
    assert!(keys.len() >= 6, "{keys:?}");
    for key in &keys {
        for fault in FAULTS {
            messages += &database.check_repair(store, key, key, fault).await;
        }
    }
    for remedy in ["from the log's metadata", "a new recovery point", "from an intact copy"] {
        assert!(messages.contains(remedy), "{remedy}: {messages}");
    }
    let (found, _) = RecoveryObject::read(store).await.unwrap().unwrap();
    assert_eq!(found.point.state.end(MAIN_BRANCH), database.end);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_catalog_markers_and_descriptors_of_backups_are_repaired() {
    let database = Database::new(6).await;
    let store = &database.backups;
    let descriptors = store.list("backup/descriptors").await.unwrap();
    assert!(descriptors.len() > 1, "it has chunks");
    for key in ["backup/catalog", "identity/current", RECOVERY_OBJECT] {
        for fault in FAULTS {
            database.check_repair(store, key, &of_backups(key), fault).await;
        }
    }
    for key in &descriptors {
        for fault in [Fault::Flipped, Fault::LastByteLost] {
            database.check_repair(store, key, &of_backups(key), fault).await;
        }
    }
    verify_objects(&BackupStore::new(store.clone(), 3), Some(1), &Progress::default()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_descriptor_is_reported_until_its_advice_is_followed() {
    let database = Database::new(0).await;
    damage(&database.backups, "backup/descriptors/1", Fault::Truncated).await;
    for _ in 0..2 {
        database.scrub().await;
        let lasting = database.lasting().await;
        assert!(matches!(&lasting[..], [one] if one.contains("ctl backup delete 1")), "{lasting:?}");
    }
    database.back_up().await;
    BackupStore::new(database.backups.clone(), 3).purge(1).await.unwrap();
    assert_eq!((database.scrub().await, database.lasting().await), (vec![], vec![]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_piece_without_a_copy_is_a_problem_only_while_it_is_needed() {
    let mut database = Database::new(0).await;
    database.wait_until_trimmed().await;
    database.scrubber.backups = None;
    let log = &database.scrubber.log;
    let key = database.pieces().await.remove(0);
    let sound = damage(&database.store, &key, Fault::Flipped).await;
    let outcomes = async || database.scrub().await.iter().map(|finding| finding.outcome).collect::<Vec<_>>();
    assert_eq!((outcomes().await, database.events(&key).await.len()), (vec![Outcome::Unneeded], 1));
    log.report_consumer(MAIN_BRANCH, "late", Lsn::ZERO).await.unwrap();
    assert_eq!((outcomes().await, database.lasting().await.len()), (vec![Outcome::Lasting], 1));
    let rechecked = database.scrubber.recheck(u64::MAX).await.unwrap();
    assert_eq!((rechecked.len(), database.lasting().await.len()), (1, 1));
    database.store.put(&format!("repair/{key}"), sound).await.unwrap();
    assert_eq!((outcomes().await, database.lasting().await.len()), (vec![Outcome::Repaired], 0));
    assert_eq!(database.store.list("repair").await, Ok(Vec::new()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unreadable_recovery_point_that_may_be_a_fence_is_not_replaced() {
    let database = Database::new(0).await;
    mark_fence(&database.store, 1).await.unwrap();
    damage(&database.store, RECOVERY_OBJECT, Fault::Truncated).await;
    database.scrub().await;
    assert_eq!((database.store.get(RECOVERY_OBJECT).await.unwrap().len(), database.lasting().await.len()), (3, 1));
    database.store.delete("log/fences/1").await.unwrap();
    database.scrub().await;
    assert_eq!(database.lasting().await, Vec::<String>::new());
    assert!(RecoveryObject::read(&database.store).await.is_ok_and(|found| found.is_some()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_store_is_left_alone() {
    let mut database = Database::new(0).await;
    database.scrubber.stores = Stores::single(memory());
    assert!(matches!(database.scrubber.scrub(u64::MAX).await, Err(BackupError::Refused(_))));
    assert_eq!(database.scrubber.stores.objects.list("identity").await, Ok(Vec::new()));
}

#[tokio::test(start_paused = true)]
async fn a_pass_comes_every_day_whatever_the_restarts() {
    let directory = tempfile::tempdir().unwrap();
    let config =
        LogStoreConfig { segment_bytes: 1 << 20, max_append_bytes: 1 << 10, ..LogStoreConfig::new(directory.path()) };
    let log = LogStore::open(config).unwrap();
    let store = memory();
    let begun = Instant::now();
    let (metadata, branches) = MemoryMetadata::of(LogState::default());
    branches.renew("database", alluvium_storage::BranchId(2)).await.unwrap();
    store.put("identity/database", Bytes::from_static(b"database")).await.unwrap();
    for hours in (5..=60).step_by(5) {
        store.put("identity/current", Bytes::new()).await.unwrap();
        let scrubber = Scrubber {
            log: log.client(),
            metadata: metadata.clone() as Arc<dyn MetadataClient>,
            stores: Stores::single(store.clone()),
            backups: None,
            clock: Box::new(move || WallTime::default().after(begun.elapsed())),
        };
        assert!(tokio::time::timeout(Duration::from_secs(5 * 3600), scrubber.run()).await.is_err());
        let is_repaired = !store.get("identity/current").await.unwrap().is_empty();
        assert_eq!(is_repaired, [25, 50].contains(&hours), "after {hours} hours");
    }
}

#[tokio::test]
async fn reports_are_bounded() {
    let metadata = MemoryMetadata::of(LogState::default()).0;
    for number in 0..10 * findings::MAX_REPORTS {
        findings::report(&*metadata, &Finding::new(Outcome::Lasting, &number.to_string(), "fault", "advice")).await;
    }
    findings::report(&*metadata, &Finding::repaired("0", "fault", "remedy")).await;
    assert_eq!(findings::lasting(&*metadata).await.unwrap().len(), findings::MAX_REPORTS - 1);
    let long = |characters| Finding::repaired("0", &"é".repeat(characters), &"ü".repeat(characters));
    findings::report(&*metadata, &long(2400)).await;
    assert_eq!(findings::reports(&*metadata).await.unwrap()[0].finding, long(240));
}

#[tokio::test]
async fn a_report_stays_until_its_object_is_checked() {
    let mut database = Database::new(0).await;
    damage(&database.backups, "backup/descriptors/1", Fault::Truncated).await;
    database.scrub().await;
    database.scrubber.backups = None;
    assert_eq!((database.scrub().await, database.lasting().await.len()), (vec![], 1));
}

#[tokio::test]
async fn lasting_damage_is_rechecked_without_reading_the_archive() {
    let database = Database::new(0).await;
    let sound = damage(&database.backups, "backup/descriptors/1", Fault::Truncated).await;
    database.scrub().await;
    let piece = database.pieces().await.remove(0);
    // The log's own thread does not follow a paused clock.
    let metadata = MemoryMetadata::of(LogState::default()).0;
    for (key, value) in database.scrubber.metadata.list("").await.unwrap() {
        metadata.set(&key, value.bytes);
    }
    drop(database._archiver);
    tokio::time::pause();
    let scrubber = Scrubber { metadata, ..database.scrubber };
    damage(&database.store, &piece, Fault::Truncated).await;
    for reports in [1, 0] {
        assert!(tokio::time::timeout(Duration::from_secs(3600), scrubber.run()).await.is_err());
        assert_eq!(findings::lasting(&*scrubber.metadata).await.unwrap().len(), reports);
        database.backups.put("backup/descriptors/1", sound.clone()).await.unwrap();
    }
    assert_eq!(scrubber.metadata.get("log/repair").await.unwrap(), None, "the damaged piece was read");
}

#[tokio::test(start_paused = true)]
async fn a_request_to_the_leader_waits_for_an_earlier_one() {
    let metadata = MemoryMetadata::of(LogState::default()).0;
    metadata.set("log/repair", "earlier".into());
    let leader = async {
        for expected in ["earlier", "check"] {
            sleep(Duration::from_secs(1)).await;
            let request = metadata.get("log/repair").await.unwrap().expect(expected);
            assert_eq!(request.bytes, expected);
            metadata.compare_and_swap("log/repair", Some(request.version), None).await.unwrap();
        }
    };
    tokio::join!(request_check(&*metadata), leader).0.unwrap();
}

/// A map in which another process creates each key right after it was found absent.
struct Contended(Arc<MemoryMetadata>);

#[async_trait::async_trait]
impl MetadataClient for Contended {
    async fn get(&self, key: &str) -> Result<Option<MetadataValue>, LogError> {
        let found = self.0.get(key).await;
        self.0.compare_and_swap(key, None, Some("later".into())).await.and(found)
    }

    async fn list(&self, prefix: &str) -> Result<Vec<(String, MetadataValue)>, LogError> {
        self.0.list(prefix).await
    }

    async fn watch(&self, prefix: &str) -> Result<BoxStream<'static, Result<MetadataSnapshot, LogError>>, LogError> {
        self.0.watch(prefix).await
    }

    async fn compare_and_swap(&self, key: &str, old: Option<u64>, new: Option<Bytes>) -> Result<SwapOutcome, LogError> {
        self.0.compare_and_swap(key, old, new).await
    }
}

#[tokio::test]
async fn a_request_for_a_pass_survives_a_concurrent_update_of_the_position() {
    let metadata = MemoryMetadata::of(LogState::default()).0;
    make_due(&Contended(metadata.clone())).await.unwrap();
    assert_ne!(metadata.get("volatile/scrubber").await.unwrap().unwrap().bytes, "later");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recheck_repairs_the_missing_successor_of_a_reported_piece() {
    let database = Database::new(0).await;
    let log = &*database.scrubber.log;
    let metadata = &*database.scrubber.metadata;
    // The archive then has at least two pieces.
    let epoch = log.acquire_epoch(MAIN_BRANCH).await.unwrap().epoch;
    log.append(MAIN_BRANCH, epoch, database.end, vec![7; 6000].into()).await.unwrap();
    wait_until_archived(log, metadata).await.unwrap();
    database.back_up().await;
    let pieces = database.pieces().await;
    findings::report(metadata, &Finding::new(Outcome::Lasting, &pieces[0], "fault", "advice")).await;
    damage(&database.store, &pieces[1], Fault::Deleted).await;
    database.scrubber.recheck(u64::MAX).await.unwrap();
    assert_eq!((database.pieces().await, database.lasting().await), (pieces, vec![]));
}

#[tokio::test]
async fn a_store_of_backups_that_has_become_a_database_keeps_its_identity() {
    let database = Database::new(0).await;
    let (marker, stored) = RecoveryObject::read(&database.backups).await.unwrap().unwrap();
    RecoveryObject { stage: Stage::Live, ..marker }.swap(&database.backups, Some(&stored)).await.unwrap();
    database.backups.put("identity/current", "live".into()).await.unwrap();
    database.scrub().await;
    assert_eq!(database.backups.get("identity/current").await.unwrap(), "live");
}

#[tokio::test]
async fn a_pass_that_skips_the_pieces_is_resumed_within_the_hour() {
    let database = Database::new(0).await;
    // The log's own thread does not follow a paused clock.
    let metadata = MemoryMetadata::of(LogState::default()).0;
    for (key, value) in database.scrubber.metadata.list("").await.unwrap() {
        metadata.set(&key, value.bytes);
    }
    drop(database._archiver);
    tokio::time::pause();
    let stores = Stores { objects: database.store.clone(), archive: memory() };
    let scrubber = Scrubber { metadata, stores, ..database.scrubber };
    make_due(&*scrubber.metadata).await.unwrap();
    assert!(tokio::time::timeout(Duration::from_secs(300), scrubber.run()).await.is_err());
    assert!(!findings::lasting(&*scrubber.metadata).await.unwrap().is_empty());
    let stored = scrubber.metadata.get("volatile/scrubber").await.unwrap().unwrap();
    let schedule: serde_json::Value = serde_json::from_slice(&stored.bytes).unwrap();
    assert!(schedule["due_us"].as_u64().unwrap() < 3_600_000_000, "{schedule}");
    assert!(schedule["position"].is_null(), "{schedule}");
}

#[tokio::test]
async fn a_report_about_a_backup_ends_an_hour_after_its_store_is_removed() {
    let database = Database::new(0).await;
    drop(database._archiver);
    tokio::time::pause();
    let metadata = MemoryMetadata::of(LogState::default()).0;
    let scrubber = Scrubber { metadata, backups: None, ..database.scrubber };
    let finding = Finding::new(Outcome::Lasting, &of_backups("backup/descriptors/1"), "fault", "advice");
    findings::report(&*scrubber.metadata, &finding).await;
    for (seconds, reports) in [(3500, 1), (3700, 0)] {
        assert!(tokio::time::timeout(Duration::from_secs(seconds), scrubber.run()).await.is_err());
        assert_eq!(findings::lasting(&*scrubber.metadata).await.unwrap().len(), reports);
    }
}
