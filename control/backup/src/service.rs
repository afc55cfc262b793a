//! Backups as jobs of a long-running process, for the admin API. Their state lies in the stores; only their progress is in memory.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use alluvium_cluster::health::damage::SCRUB_BYTES_PER_SECOND;
use alluvium_cluster::health::events::{self, Event};
use alluvium_logstore::archive::{RecoveryObject, RecoveryPointRecord};
use alluvium_logstore::client::{LogClient, MetadataClient};
use alluvium_logstore::findings;
use alluvium_storage::object::Finding;
use async_trait::async_trait;
use metrics::{counter, gauge};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};

use crate::Stores;
use crate::catalog::BackupStore;
use crate::copy::Progress;
use crate::error::BackupError;
use crate::install::Renewal;
use crate::record::{BackupKind, BackupRecord};
use crate::restore::{Restore, Source, Summary};
use crate::scrub::{Scrubber, make_due, publish};
use crate::status::{ArchiveStatus, archive_status, refuse_running_log, wait_until_archived};
use crate::verify::verify_objects;
use crate::writer::BackupWriter;

/// Between two looks at the log's note of its recovery point.
const FOLLOW_EVERY: Duration = Duration::from_millis(250);
/// Pause of a continuous backup after a failure.
const RETRY_AFTER: Duration = Duration::from_secs(5);
/// A listing of backups waits this long for the cluster's own store.
const STORE_ANSWERS_WITHIN: Duration = Duration::from_secs(3);
const PROMOTED: &str = "the backup store has been promoted, so another cluster may accept writes to this database: keep clients away \
                        from this one, and fence it with `alluvium ctl promote --old-store`";

/// The parts of a job that need the whole program.
#[async_trait]
pub trait Inspector: Send + Sync {
    /// Starts a database from a backup without changing it, and checks its pages, tables and indexes.
    async fn inspect(&self, id: u64) -> Result<(), BackupError>;

    /// Fails unless the log's nodes confirm that they have no leader.
    async fn confirm_no_leader(&self) -> Result<(), BackupError>;

    /// The wall clock, and random values that were never given before.
    fn renewal(&self) -> Renewal;
}

/// The settings of backups.
#[derive(Clone, Debug)]
pub struct Backups {
    /// The URL of the store, for people.
    pub url: String,
    pub store: BackupStore,
    /// Age at which backups are deleted.
    pub retention: Duration,
    /// Each recovery point is backed up.
    pub is_continuous: bool,
}

/// The work of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobKind {
    /// Making a backup.
    Backup(BackupKind),
    /// Verifying one.
    Verify,
}

/// The last job of a kind.
#[derive(Clone, Debug)]
pub struct Job {
    /// Its work.
    pub kind: JobKind,
    /// The backup that it has made or verifies.
    pub backup: Option<u64>,
    /// How far it is.
    pub progress: Arc<Progress>,
    /// Wall clock at its start, in microseconds since 1970 UTC.
    pub started_us: u64,
    /// Wall clock at its end, and its outcome.
    pub ended: Option<(u64, Result<(), BackupError>)>,
}

/// The archive and the backups of one cluster.
pub struct Service {
    log: Arc<dyn LogClient>,
    metadata: Arc<dyn MetadataClient>,
    stores: Option<Stores>,
    backups: Option<(Backups, tokio::sync::Mutex<BackupWriter>)>,
    inspector: Arc<dyn Inspector>,
    jobs: Mutex<Vec<Job>>,
    /// The continuous backup has found its store closed.
    is_promoted: AtomicBool,
}

impl Service {
    /// The cluster's object store, if this process has it.
    pub fn objects(&self) -> Option<&alluvium_storage::object::ObjectStore> {
        self.stores.as_ref().map(|stores| &stores.objects)
    }

    /// Without `stores` it only tells the state of the archive, and `backups` is not used.
    pub fn new(
        (log, metadata): (Arc<dyn LogClient>, Arc<dyn MetadataClient>),
        stores: Option<Stores>,
        backups: Option<Backups>,
        inspector: Arc<dyn Inspector>,
    ) -> Arc<Service> {
        let backups = stores.clone().zip(backups).map(|(source, backups)| {
            let writer = BackupWriter::new(source, backups.store.clone(), backups.retention).with_log(metadata.clone());
            (backups, tokio::sync::Mutex::new(writer))
        });
        // A series that first appears with the value 1 has not increased, and would raise no alert.
        counter!("alluvium_backup_failures_total").increment(0);
        Arc::new(Service {
            log,
            metadata,
            stores,
            backups,
            inspector,
            jobs: Mutex::default(),
            is_promoted: AtomicBool::new(false),
        })
    }

    fn now_us(&self) -> u64 {
        self.inspector.renewal().now_us
    }

    /// The state of the archive.
    pub async fn archive(&self) -> Result<ArchiveStatus, BackupError> {
        archive_status(&*self.log, &*self.metadata, self.now_us()).await
    }

    /// The settings; `None` if this process makes no backups.
    pub fn settings(&self) -> Option<&Backups> {
        self.backups.as_ref().map(|(backups, _)| backups)
    }

    fn require(&self) -> Result<&(Backups, tokio::sync::Mutex<BackupWriter>), BackupError> {
        let reason = "there is no store for backups: start this process with --backup-to";
        self.backups.as_ref().ok_or_else(|| BackupError::Refused(reason.to_owned()))
    }

    /// The problem of a cluster whose store of continuous backups has become that of another cluster.
    pub fn problem(&self) -> Option<&'static str> {
        self.is_promoted.load(Ordering::Relaxed).then_some(PROMOTED)
    }

    /// Looks for that problem after a backup was refused, and records it once.
    async fn check_promoted(&self) {
        let Some(settings) = self.settings() else { return };
        let is_closed = matches!(settings.store.read().await, Ok(Some((catalog, _))) if catalog.is_closed);
        if is_closed && !self.is_promoted.swap(true, Ordering::Relaxed) {
            tracing::error!("{PROMOTED}");
            self.record(Event::error("backup.promoted", "backups", PROMOTED)).await;
        }
    }

    /// The last job of each kind.
    pub fn jobs(&self) -> Vec<Job> {
        self.jobs.lock().clone()
    }

    fn begin(&self, kind: JobKind, backup: Option<u64>) -> Result<Job, BackupError> {
        let job = Job { kind, backup, progress: Arc::default(), started_us: self.now_us(), ended: None };
        let mut jobs = self.jobs.lock();
        if jobs.iter().any(|other| other.kind == kind && other.ended.is_none()) {
            return Err(BackupError::Refused("a job of this kind is already running".to_owned()));
        }
        jobs.retain(|other| other.kind != kind);
        jobs.push(job.clone());
        Ok(job)
    }

    /// Notes the outcome of a job: the number of its backup, or why it failed.
    fn end(&self, kind: JobKind, outcome: Result<u64, BackupError>) {
        counter!("alluvium_backup_failures_total").increment(u64::from(outcome.is_err()));
        let now_us = self.now_us();
        if let Some(job) = self.jobs.lock().iter_mut().find(|job| job.kind == kind) {
            job.backup = outcome.as_ref().ok().copied().or(job.backup);
            job.ended = Some((now_us, outcome.map(drop)));
        }
    }

    async fn record(&self, event: Event) {
        events::record(&*self.metadata, self.now_us(), event).await;
    }

    async fn record_failure(&self, work: &str, error: &BackupError) {
        tracing::error!(%error, "{work} has failed");
        self.record(Event::error("backup.failed", "backups", format!("{work} has failed: {error}"))).await;
    }

    async fn back_up(&self, kind: BackupKind, job: &Job) -> Result<BackupRecord, BackupError> {
        if kind == BackupKind::OnDemand {
            wait_until_archived(&*self.log, &*self.metadata).await?;
        }
        self.require()?.1.lock().await.run(kind, job.started_us, &job.progress).await
    }

    /// Starts a backup that has all commits from before the call.
    pub fn start_backup(self: &Arc<Service>) -> Result<Job, BackupError> {
        self.require()?;
        let started = self.begin(JobKind::Backup(BackupKind::OnDemand), None)?;
        let (service, job) = (self.clone(), started.clone());
        tokio::spawn(async move {
            let outcome = service.back_up(BackupKind::OnDemand, &job).await.map(|record| record.id);
            service.end(job.kind, outcome.clone());
            match outcome {
                Ok(id) => {
                    let message = format!("backup {id} is complete");
                    service.record(Event::info("backup.completed", &id.to_string(), message)).await;
                }
                Err(error) => service.record_failure("a backup", &error).await,
            }
        });
        Ok(started)
    }

    /// Starts to verify a backup, by default the newest.
    pub async fn start_verification(self: &Arc<Service>, id: Option<u64>) -> Result<Job, BackupError> {
        let store = self.require()?.0.store.clone();
        let id = match id {
            Some(id) if store.list().await?.iter().any(|record| record.id == id) => id,
            _ => store.open(id, false).await?.0.id,
        };
        let started = self.begin(JobKind::Verify, Some(id))?;
        let (service, job) = (self.clone(), started.clone());
        tokio::spawn(async move {
            let outcome = match verify_objects(&store, Some(id), &job.progress).await {
                Ok(_) => service.inspector.inspect(id).await.map(|()| id),
                Err(error) => Err(error),
            };
            service.end(job.kind, outcome.clone());
            match outcome {
                Ok(_) => {
                    let message = format!("backup {id} passed verification");
                    service.record(Event::info("backup.verified", &id.to_string(), message)).await;
                }
                Err(error) => service.record_failure(&format!("verifying backup {id}"), &error).await,
            }
        });
        Ok(started)
    }

    /// The backups, oldest first. Those of another database are refused, unless the cluster's own store is lost or away.
    pub async fn list(&self) -> Result<Vec<BackupRecord>, BackupError> {
        let store = &self.require()?.0.store;
        if let Some(stores) = &self.stores
            && let Ok(Ok(Some((own, _)))) = timeout(STORE_ANSWERS_WITHIN, RecoveryObject::read(&stores.archive)).await
        {
            store.refuse_foreign(own.point.lineage).await?;
        }
        // Otherwise every listing would rebuild a lost catalog.
        match store.repair_catalog().await {
            Ok(Some(finding)) => publish(&*self.metadata, self.now_us(), &finding).await,
            Ok(None) => {}
            Err(error @ BackupError::Unavailable(_)) => return Err(error),
            Err(error) => tracing::warn!(%error, "cannot repair the backup catalog"),
        }
        store.list().await
    }

    fn scrubber(&self) -> Option<Scrubber> {
        let inspector = self.inspector.clone();
        Some(Scrubber {
            log: self.log.clone(),
            metadata: self.metadata.clone(),
            stores: self.stores.clone()?,
            backups: self.settings().map(|backups| backups.store.clone()),
            clock: Box::new(move || inspector.renewal().now_us),
        })
    }

    /// Checks the objects that belong to no shard once a day, without end. A process without stores only waits.
    pub async fn scrub_periodically(&self) {
        match self.scrubber() {
            Some(scrubber) => scrubber.run().await,
            None => std::future::pending().await,
        }
    }

    /// Checks and repairs these objects now, if `scrubs` or if damage of them lasts, and returns the findings. A process without stores
    /// leaves the pass to one that has them, and returns the damage that is known.
    pub async fn repair(&self, scrubs: bool) -> Result<Vec<Finding>, BackupError> {
        let known = findings::lasting(&*self.metadata).await?;
        if !scrubs && known.is_empty() {
            return Ok(Vec::new());
        }
        if let Some(scrubber) = self.scrubber() {
            return scrubber.scrub(SCRUB_BYTES_PER_SECOND).await;
        }
        make_due(&*self.metadata).await?;
        Ok(known.into_iter().map(|report| report.finding).collect())
    }

    /// Deletes a backup of this database, once this process is not making one.
    pub async fn delete(&self, id: u64) -> Result<(), BackupError> {
        let (backups, writer) = self.require()?;
        let held = writer.lock().await;
        backups.store.refuse_foreign(held.source_point().await?.lineage).await?;
        backups.store.delete(id).await?;
        drop(held);
        self.record(Event::info("backup.deleted", &id.to_string(), format!("backup {id} was deleted"))).await;
        Ok(())
    }

    /// Plans a restore from the cluster's own store, and runs it if `is_confirmed`. Refused unless the log is known to be down.
    pub async fn restore(&self, is_confirmed: bool) -> Result<Summary, BackupError> {
        let refused = |reason: &str| BackupError::Refused(reason.to_owned());
        let stores = self.stores.clone().ok_or_else(|| refused("this process was started without --store"))?;
        refuse_running_log(&*self.metadata).await?;
        self.inspector.confirm_no_leader().await?;
        let restore = Restore::plan(stores, Source::Own).await?;
        if !is_confirmed {
            return Ok(restore.summary);
        }
        // The log may have come back while the plan read the archive.
        self.inspector.confirm_no_leader().await?;
        // As a task: it goes on if the caller does not wait.
        let renewal = self.inspector.renewal();
        let run = tokio::spawn(async move { restore.run(renewal, &Progress::default()).await });
        run.await.map_err(|error| BackupError::Unavailable(error.to_string()))?
    }

    /// Backs up each recovery point, without end, if the settings ask for that. An idle cluster causes no request to a store.
    pub async fn follow(self: Arc<Service>) {
        if !self.settings().is_some_and(|settings| settings.is_continuous) {
            return;
        }
        let (kind, lag_seconds) = (BackupKind::Continuous, gauge!("alluvium_backup_lag_seconds"));
        let (mut copied, mut current_at, mut is_failing) = (None, Instant::now(), false);
        loop {
            sleep(if is_failing { RETRY_AFTER } else { FOLLOW_EVERY }).await;
            let Ok(Some(point)) = RecoveryPointRecord::read(&*self.metadata).await else { continue };
            let seen_at = Instant::now();
            let writer = self.backups.as_ref().and_then(|(_, writer)| writer.try_lock().ok());
            let has_new_layers = writer.is_some_and(|writer| writer.has_new_layers());
            if point.index == 0 || (copied == Some(point.index) && !has_new_layers) {
                current_at = seen_at;
            } else if let Ok(job) = self.begin(JobKind::Backup(kind), None) {
                let mut backing_up = std::pin::pin!(self.back_up(kind, &job));
                let outcome = loop {
                    match timeout(Duration::from_secs(1), &mut backing_up).await {
                        Ok(outcome) => break outcome.map(|record| record.id),
                        Err(_) => lag_seconds.set(current_at.elapsed().as_secs_f64()),
                    }
                };
                self.end(job.kind, outcome.clone());
                match &outcome {
                    Ok(_) => (copied, current_at) = (Some(point.index), seen_at),
                    // One event for a series of failures.
                    Err(error) if !is_failing => self.record_failure("the continuous backup", error).await,
                    Err(_) => {}
                }
                if matches!(outcome, Err(BackupError::Refused(_))) {
                    self.check_promoted().await;
                }
                is_failing = outcome.is_err();
            }
            lag_seconds.set(current_at.elapsed().as_secs_f64());
        }
    }
}
