//! The schedule and the problems of the service, with paused time.

use std::sync::Arc;
use std::time::Duration;

use alluvium_cluster::health::events;
use alluvium_directory::record::MAIN_BRANCH;
use alluvium_logstore::archive::LogState;
use alluvium_logstore_api::archive::{ARCHIVE_KEY, LINEAGE_KEY, Lineage};
use alluvium_logstore_api::client::{BranchStatus, EpochGrant, LogChunk, LogClient, LogError, StreamLengths};
use alluvium_logstore_api::time::WallTime;
use alluvium_objects::rotation::Rotation;
use alluvium_objects::{ObjectStore, RetryPolicy};
use alluvium_storage::{BranchId, Epoch, Lsn};
use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use crate::catalog::Retention;
use crate::loss_tests::{END, back_up, database};
use crate::memory_metadata::MemoryMetadata;
use crate::*;

const MINUTE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3600);

/// The answers of everything around the service.
#[derive(Default)]
struct Answers {
    /// Bytes of log beyond the recovery point.
    unarchived_bytes: u64,
    inspections: u32,
    inspection_failure: Option<BackupError>,
    key_failure: Option<BackupError>,
    metrics: String,
}

struct World {
    began_at: Instant,
    answers: Mutex<Answers>,
}

#[async_trait]
impl Inspector for World {
    async fn inspect(&self, _: u64, _: Rotation) -> Result<(), BackupError> {
        let mut answers = self.answers.lock();
        answers.inspections += 1;
        answers.inspection_failure.clone().map_or(Ok(()), Err)
    }

    async fn check_key(&self, _: bool) -> Result<(), BackupError> {
        self.answers.lock().key_failure.clone().map_or(Ok(()), Err)
    }

    async fn fetch_metrics(&self, _: &str) -> Result<String, BackupError> {
        Ok(self.answers.lock().metrics.clone())
    }

    async fn confirm_no_leader(&self) -> Result<(), BackupError> {
        unreachable!("nothing is restored")
    }

    fn renewal(&self) -> Renewal {
        Renewal { identity: uuid::Uuid::nil(), archive: 0, now: WallTime::default().after(self.began_at.elapsed()) }
    }
}

#[async_trait]
impl LogClient for World {
    async fn stream_lengths(&self) -> Result<StreamLengths, LogError> {
        Ok([(MAIN_BRANCH, END.0 + self.answers.lock().unarchived_bytes)].into())
    }

    async fn acquire_epoch(&self, _: BranchId) -> Result<EpochGrant, LogError> {
        unreachable!("the service only reads lengths")
    }

    async fn append(&self, _: BranchId, _: Epoch, _: Lsn, _: Bytes) -> Result<Lsn, LogError> {
        unreachable!("the service only reads lengths")
    }

    async fn subscribe(&self, _: BranchId, _: Lsn) -> Result<BoxStream<'static, Result<LogChunk, LogError>>, LogError> {
        unreachable!("the service only reads lengths")
    }

    async fn status(&self, _: BranchId) -> Result<BranchStatus, LogError> {
        unreachable!("the service only reads lengths")
    }

    async fn report_consumer(&self, _: BranchId, _: &str, _: Lsn) -> Result<(), LogError> {
        unreachable!("the service only reads lengths")
    }

    async fn drop_branch(&self, _: BranchId) -> Result<(), LogError> {
        unreachable!("the service only reads lengths")
    }
}

/// A running service whose database has one backup.
struct Bed {
    world: Arc<World>,
    metadata: Arc<MemoryMetadata>,
    service: Arc<Service>,
}

impl Bed {
    async fn start(change: impl FnOnce(&mut Backups)) -> Bed {
        let source = database(&[]).await;
        let objects = ObjectStore::memory(RetryPolicy::none());
        back_up(&source, &objects, 1).await;
        let metadata = MemoryMetadata::of(LogState::default()).0;
        metadata.set(LINEAGE_KEY, Lineage { log: 1, ..Lineage::default() }.encode());
        metadata.set(ARCHIVE_KEY, Bytes::new());
        // The note of a recovery point with the index 1, whose time and allowed lag are zero.
        metadata.set("log/recovery", [&[1, 1][..], &[0; 23]].concat().into());
        let mut settings = Backups {
            url: String::new(),
            store: BackupStore::new(objects, 2),
            initial_retention: None,
            is_continuous: false,
            verify_every: None,
            max_age: None,
            standbys: Vec::new(),
        };
        change(&mut settings);
        let world = Arc::new(World { began_at: Instant::now(), answers: Mutex::default() });
        let service = Service::new(world.clone(), metadata.clone(), Some(source), Some(settings), world.clone());
        tokio::spawn(service.clone().run());
        Bed { world, metadata, service }
    }

    /// The kinds of the problems after some time.
    async fn problems_after(&self, time: Duration) -> Vec<&'static str> {
        sleep(time).await;
        self.service.problems().into_iter().map(|problem| problem.kind.name()).collect()
    }
}

#[tokio::test(start_paused = true)]
async fn backups_are_verified_on_schedule_and_a_failure_is_a_problem_until_one_passes() {
    let bed = Bed::start(|settings| settings.verify_every = Some(HOUR)).await;
    assert!(bed.problems_after(MINUTE * 69).await.is_empty());
    assert_eq!(bed.world.answers.lock().inspections, 1);
    bed.world.answers.lock().inspection_failure = Some(BackupError::Damaged("a page".to_owned()));
    assert_eq!(bed.problems_after(MINUTE * 2).await, ["backup.verification_failed"]);
    let stored = bed.service.list().await.unwrap();
    assert_eq!((stored.verification.unwrap().failure.as_deref(), stored.leased.len()), (Some("a page"), 0));
    bed.world.answers.lock().inspection_failure = None;
    assert!(bed.problems_after(MINUTE * 15).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn an_old_backup_and_a_verification_that_cannot_run_are_problems() {
    let bed = Bed::start(|settings| {
        settings.verify_every = Some(MINUTE * 10);
        settings.max_age = Some(MINUTE * 15);
    })
    .await;
    bed.service.begin(JobKind::ScheduledVerify, None).unwrap();
    assert!(bed.problems_after(MINUTE * 14).await.is_empty());
    assert_eq!(bed.problems_after(MINUTE * 2).await, ["backup.old"]);
    assert_eq!(bed.problems_after(MINUTE * 5).await, ["backup.old", "backup.unverified"]);
}

#[tokio::test(start_paused = true)]
async fn a_key_that_does_not_open_the_store_is_a_problem_also_during_an_outage() {
    let bed = Bed::start(|_| {}).await;
    let refused = BackupError::Refused("another key".to_owned());
    for (failure, problems) in [(Some(refused), 1), (Some(BackupError::Unavailable(String::new())), 1), (None, 0)] {
        bed.world.answers.lock().key_failure = failure;
        assert_eq!(bed.problems_after(MINUTE).await, vec!["backup.key_missing"; problems]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_continuous_backup_is_late_only_while_it_lacks_commits() {
    let bed = Bed::start(|settings| {
        settings.is_continuous = true;
        settings.max_age = Some(MINUTE);
    })
    .await;
    assert!(bed.problems_after(MINUTE * 5).await.is_empty());
    let newest = bed.service.list().await.unwrap().backups.pop().unwrap();
    assert!(newest.id == 2 && newest.lag.is_some(), "{newest:?}");
    bed.world.answers.lock().unarchived_bytes = 1;
    assert!(bed.problems_after(Duration::from_secs(15)).await.is_empty());
    assert_eq!(bed.problems_after(Duration::from_secs(10)).await, ["backup.late"]);
}

#[tokio::test(start_paused = true)]
async fn a_standby_is_behind_unless_its_lag_is_that_of_an_idle_database() {
    let bed = Bed::start(|settings| settings.standbys = vec!["standby:8432".to_owned()]).await;
    for (state, backup, lag, problems) in
        [("following", 1, "900", 0), ("following", 0, "3", 0), ("following", 0, "inf", 1), ("stalled", 1, "3", 1)]
    {
        bed.world.answers.lock().metrics = format!(
            "alluvium_standby_state{{state=\"{state}\"}} 1\nalluvium_standby_backup_id {backup}\nalluvium_standby_lag_seconds {lag}\n"
        );
        assert_eq!(bed.problems_after(MINUTE).await, vec!["standby.behind"; problems], "{state}, {backup}, {lag}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_option_that_differs_from_the_stored_retention_is_reported_and_changes_nothing() {
    let bed = Bed::start(|settings| settings.initial_retention = Some(HOUR)).await;
    sleep(MINUTE).await;
    let stored = async || Retention::read(&*bed.metadata).await.unwrap().unwrap().period;
    assert_eq!(stored().await, FIRST_RETENTION);
    let events = events::list(&*bed.metadata).await.unwrap();
    assert!(matches!(&events[..], [one] if one.message.contains("--backup-retention 1h has no effect")), "{events:?}");
    bed.service.change_retention(HOUR * 2, true).await.unwrap();
    assert_eq!((stored().await, bed.service.list().await.unwrap().retention), (HOUR * 2, Some(HOUR * 2)));
}

#[tokio::test(start_paused = true)]
async fn a_backup_waits_for_a_new_log_to_begin_its_archive() {
    let bed = Bed::start(|_| {}).await;
    let new_log = MemoryMetadata::of(LogState::default()).0;
    let refusal = wait_until_archived(&*bed.world, &*new_log).await.unwrap_err();
    assert!(refusal.to_string().contains("the log is not archived"), "{refusal}");

    let first_round = async {
        sleep(Duration::from_secs(2)).await;
        new_log.set(ARCHIVE_KEY, Bytes::new());
    };
    tokio::join!(wait_until_archived(&*bed.world, &*new_log), first_round).0.unwrap();
}
