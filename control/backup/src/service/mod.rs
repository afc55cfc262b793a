//! Backups as jobs of a long-running process, for the admin API. Their state lies in the stores; only their progress is in memory.

mod deadline;
mod health;
mod history_store;
mod restored;
mod standbys;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use alluvium_cluster::health::damage::SCRUB_BYTES_PER_SECOND;
use alluvium_cluster::health::events::Event;
use alluvium_cluster::health::{actor, events};
use alluvium_logstore::archive::RecoveryObject;
use alluvium_logstore_api::archive::{Lineage, RecoveryPointRecord};
use alluvium_logstore_api::client::{LogClient, MetadataClient};
use alluvium_logstore_api::findings;
use alluvium_logstore_api::time::WallTime;
use alluvium_objects::rotation::{Rotation, VERIFY_PERCENT, budget_bytes};
use alluvium_storage::object::Finding;
use async_trait::async_trait;
use futures::future::BoxFuture;
use metrics::{counter, gauge};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};

use self::deadline::within_deadline;
use self::health::Findings;
use crate::Stores;
use crate::catalog::{BackupStore, Listing, Retention, RetentionChange, Verification};
use crate::copy::Progress;
use crate::error::BackupError;
use crate::install::Renewal;
use crate::record::{BackupKind, BackupRecord};
use crate::region::LagMeter;
use crate::restore::{Restore, Source, Summary};
use crate::scrub::{Scrubber, make_due, publish};
use crate::status::{ArchiveStatus, archive_status, refuse_running_log, wait_until_archived};
use crate::verify::verify_due_objects;
use crate::writer::BackupWriter;

pub use self::health::Readiness;
pub use self::history_store::HistoryStore;
pub use self::standbys::StandbyReport;

/// The interval at which the log's record of its recovery point is polled, while the log has commits that are not
/// backed up.
const FOLLOW_EVERY: Duration = Duration::from_millis(250);
/// The interval at which the log's record of its recovery point is polled, while all commits are backed up.
const FOLLOW_IDLE_EVERY: Duration = Duration::from_secs(1);
/// Pause of a continuous backup after a failure.
const RETRY_AFTER: Duration = Duration::from_secs(5);
const DAY_US: u64 = 24 * 3600 * 1_000_000;
/// The number of times that a cycle of scheduled verifications reads the data: for its checksums, its pages and its rows.
const READS_OF_ROTATION: u64 = 3;
/// A listing of backups waits this long for the cluster's own store.
const STORE_ANSWERS_WITHIN: Duration = Duration::from_secs(3);
const PROMOTED: &str = "the backup store has been promoted, so another cluster may accept writes to this database: keep clients away \
                        from this one, and fence it with `alluvium ctl promote --old-store`";

/// The operations that backup jobs need from the rest of the program, such as starting a database from a backup.
#[async_trait]
pub trait Inspector: Send + Sync {
    /// Starts a database from a backup without changing it, and checks the tables and indexes that are due. The work ends when the
    /// future is dropped.
    async fn inspect(&self, id: u64, rotation: Rotation) -> Result<(), BackupError>;

    /// Opens the key ring of the backup store with a key freshly read from its source, not with keys in memory. Unless
    /// `is_forced`, it may return a recent result while nothing is known to have changed.
    async fn check_key(&self, is_forced: bool) -> Result<(), BackupError>;

    /// The metrics of the process at an admin address, in Prometheus's text format. The caller limits the time.
    async fn fetch_metrics(&self, address: &str) -> Result<String, BackupError>;

    /// Fails unless the log's nodes confirm that they have no leader.
    async fn confirm_no_leader(&self) -> Result<(), BackupError>;

    /// Returns the current time and fresh random values for one restore attempt.
    fn renewal(&self) -> Renewal;
}

/// The settings of backups.
#[derive(Clone, Debug)]
pub struct Backups {
    /// The URL of the store, for display.
    pub url: String,
    pub store: BackupStore,
    /// The retention of a database that has none yet.
    pub initial_retention: Option<Duration>,
    /// Each recovery point is backed up.
    pub is_continuous: bool,
    /// The interval at which the newest backup is verified. `None`: never.
    pub verify_every: Option<Duration>,
    /// The age at which the newest backup is reported as a problem, if backups are not continuous. `None` means no
    /// limit.
    pub max_age: Option<Duration>,
    /// The admin addresses of the regional standbys that are watched.
    pub standbys: Vec<String>,
}

/// The work of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobKind {
    /// Making a backup.
    Backup(BackupKind),
    /// Verifying a backup on request.
    Verify,
    /// Verifying the newest backup on schedule.
    ScheduledVerify,
}

/// The last job of a kind.
#[derive(Clone, Debug)]
pub struct Job {
    /// The kind of job.
    pub kind: JobKind,
    /// The backup that the job has made or verifies.
    pub backup: Option<u64>,
    /// The progress of the job.
    pub progress: Arc<Progress>,
    /// The wall-clock time at which the job started.
    pub started: WallTime,
    /// The wall-clock time at which the job ended, and its outcome.
    pub ended: Option<(WallTime, Result<(), BackupError>)>,
}

/// The archive and the backups of one cluster.
pub struct Service {
    log: Arc<dyn LogClient>,
    metadata: Arc<dyn MetadataClient>,
    stores: Option<Stores>,
    backups: Option<(Backups, tokio::sync::Mutex<BackupWriter>)>,
    inspector: Arc<dyn Inspector>,
    jobs: Mutex<Vec<Job>>,
    /// The meter for the lag of the backups. It runs only with continuous backups.
    meter: Arc<LagMeter>,
    findings: Mutex<Findings>,
    standbys: Mutex<Vec<StandbyReport>>,
    started_at: Instant,
    /// The continuous backup has found its store closed.
    is_promoted: AtomicBool,
}

impl Service {
    /// The place of the console's history, if this process has the cluster's object store.
    pub fn history_store(&self) -> Option<HistoryStore> {
        self.stores.as_ref().map(|stores| HistoryStore::new(stores.objects.clone()))
    }

    /// Creates the service. Without `stores`, it only reports the state of the archive, and `backups` is not used.
    pub fn new(
        log: Arc<dyn LogClient>,
        metadata: Arc<dyn MetadataClient>,
        stores: Option<Stores>,
        backups: Option<Backups>,
        inspector: Arc<dyn Inspector>,
    ) -> Arc<Service> {
        let meter = LagMeter::new(log.clone());
        let backups = stores.clone().zip(backups).map(|(source, backups)| {
            let writer = BackupWriter::new(source, backups.store.clone())
                .with_initial_retention(backups.initial_retention)
                .with_log(metadata.clone())
                .with_meter(meter.clone());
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
            meter,
            findings: Mutex::default(),
            standbys: Mutex::default(),
            started_at: Instant::now(),
            is_promoted: AtomicBool::new(false),
        })
    }

    fn now(&self) -> WallTime {
        self.inspector.renewal().now
    }

    /// The state of the archive.
    pub async fn archive(&self) -> Result<ArchiveStatus, BackupError> {
        archive_status(&*self.log, &*self.metadata, self.now()).await
    }

    /// The settings; `None` if this process makes no backups.
    pub fn settings(&self) -> Option<&Backups> {
        self.backups.as_ref().map(|(backups, _)| backups)
    }

    fn require(&self) -> Result<&(Backups, tokio::sync::Mutex<BackupWriter>), BackupError> {
        let reason = "there is no store for backups: start this process with --backup-to";
        self.backups.as_ref().ok_or_else(|| BackupError::Refused(reason.to_owned()))
    }

    /// Returns a problem if this cluster's store of continuous backups has been promoted to another cluster.
    pub fn problem(&self) -> Option<&'static str> {
        self.is_promoted.load(Ordering::Relaxed).then_some(PROMOTED)
    }

    /// Checks whether the backup store has been promoted, after a backup was refused. A promotion is recorded once.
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
        let job = Job { kind, backup, progress: Arc::default(), started: self.now(), ended: None };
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
        let now = self.now();
        if let Some(job) = self.jobs.lock().iter_mut().find(|job| job.kind == kind) {
            job.backup = outcome.as_ref().ok().copied().or(job.backup);
            job.ended = Some((now, outcome.map(drop)));
        }
    }

    async fn record(&self, event: Event) {
        events::record(&*self.metadata, self.now().to_unix_us(), event).await;
    }

    async fn record_failure(&self, work: &str, error: &BackupError) {
        tracing::error!(%error, "{work} has failed");
        self.record(Event::error("backup.failed", "backups", format!("{work} has failed: {error}"))).await;
    }

    async fn back_up(&self, kind: BackupKind, job: &Job) -> Result<BackupRecord, BackupError> {
        if kind == BackupKind::OnDemand {
            wait_until_archived(&*self.log, &*self.metadata).await?;
        }
        let mut writer = self.require()?.1.lock().await;
        let record = within_deadline(&job.progress, writer.run(kind, job.started, &job.progress)).await?;
        drop(writer);
        // The writer has the data keys in memory, so it succeeds even if the master key of the store is gone.
        if kind == BackupKind::OnDemand
            && let Err(BackupError::Refused(reason)) = self.check_key(true).await
        {
            let id = record.id;
            return Err(BackupError::Refused(format!(
                "backup {id} was made, but the present key does not open it: {reason}"
            )));
        }
        Ok(record)
    }

    /// Starts a backup that has all commits from before the call.
    pub fn start_backup(self: &Arc<Service>) -> Result<Job, BackupError> {
        self.require()?;
        let started = self.begin(JobKind::Backup(BackupKind::OnDemand), None)?;
        let service = self.clone();
        let job = started.clone();
        tokio::spawn(actor::carry(async move {
            let outcome = service.back_up(BackupKind::OnDemand, &job).await.map(|record| record.id);
            service.end(job.kind, outcome.clone());
            match outcome {
                Ok(id) => {
                    let message = format!("backup {id} is complete");
                    service.record(Event::info("backup.completed", &id.to_string(), message)).await;
                }
                Err(error) => service.record_failure("a backup", &error).await,
            }
        }));
        Ok(started)
    }

    /// Starts to verify a backup, by default the newest.
    pub async fn start_verification(self: &Arc<Service>, id: Option<u64>) -> Result<Job, BackupError> {
        self.start_verifying(JobKind::Verify, id).await
    }

    /// Returns the part of the unchanged data that a scheduled verification reads, and the backup up to which data counts as unchanged.
    async fn due(&self, store: &BackupStore, id: u64) -> Result<(Rotation, u64), BackupError> {
        let size_bytes = store.open(Some(id), false).await?.0.size_bytes;
        let budget = budget_bytes(size_bytes, VERIFY_PERCENT);
        gauge!("alluvium_backup_verification_budget_bytes").set(budget as f64);
        let Some(last) = store.last_seen().verification.map(|last| last.value) else { return Ok((Rotation::ALL, 0)) };
        // A wrong clock only changes which part is read. The last verification has had the turn of its own day.
        let day = |time: WallTime| time.to_unix_us() / DAY_US;
        let rotation = Rotation::within(READS_OF_ROTATION * size_bytes, budget, day(last.time) + 1, day(self.now()));
        // After a failure, it is not known which objects have been read.
        Ok(if last.failure.is_some() { (Rotation::ALL, 0) } else { (rotation, last.backup) })
    }

    async fn start_verifying(self: &Arc<Service>, kind: JobKind, id: Option<u64>) -> Result<Job, BackupError> {
        let store = self.require()?.0.store.clone();
        let lease = store.lease(id).await?;
        let id = lease.backup();
        let started = match self.begin(kind, Some(id)) {
            Ok(started) => started,
            Err(error) => return lease.during(async { Err(error) }).await,
        };
        let service = self.clone();
        let job = started.clone();
        tokio::spawn(actor::carry(async move {
            let verifying = async {
                let (rotation, verified) = match kind {
                    JobKind::ScheduledVerify => service.due(&store, id).await?,
                    _ => (Rotation::ALL, 0),
                };
                verify_due_objects(&store, Some(id), rotation, verified, &job.progress).await?;
                service.inspector.inspect(id, rotation).await.map(|()| id)
            };
            let outcome = lease.during(within_deadline(&job.progress, verifying)).await;
            let failure = outcome.as_ref().err().map(ToString::to_string);
            if let Err(error) =
                store.record_verification(Verification { backup: id, time: service.now(), failure }).await
            {
                tracing::warn!(%error, "cannot store the outcome of the verification of backup {id}");
            }
            service.end(job.kind, outcome.clone());
            match outcome {
                Ok(_) => {
                    let message = format!("backup {id} passed verification");
                    service.record(Event::info("backup.verified", &id.to_string(), message)).await;
                }
                Err(error) => service.record_failure(&format!("verifying backup {id}"), &error).await,
            }
        }));
        Ok(started)
    }

    /// Returns the contents of the backup store. Backups of another database are refused, unless the cluster's own
    /// store is lost or unavailable.
    pub async fn list(&self) -> Result<Listing, BackupError> {
        let store = &self.require()?.0.store;
        if let Some(stores) = &self.stores
            && let Ok(Ok(Some((own, _)))) = timeout(STORE_ANSWERS_WITHIN, RecoveryObject::read(&stores.archive)).await
        {
            store.refuse_foreign(own.point.lineage).await?;
        }
        // Otherwise every listing would rebuild a lost catalog.
        match store.repair_catalog().await {
            Ok(Some(finding)) => publish(&*self.metadata, self.now(), &finding).await,
            Ok(None) => {}
            Err(error @ BackupError::Unavailable(_)) => return Err(error),
            Err(error) => tracing::warn!(%error, "cannot repair the backup catalog"),
        }
        let mut listing = store.listing().await?;
        // Before the first backup only the metadata map has the retention. The backups are listed also while the log is down.
        if listing.retention.is_none()
            && let Ok(Ok(stored)) = timeout(STORE_ANSWERS_WITHIN, Retention::read(&*self.metadata)).await
        {
            listing.retention = stored.map(|retention| retention.period);
        }
        Ok(listing)
    }

    fn scrubber(&self) -> Option<Scrubber> {
        let inspector = self.inspector.clone();
        Some(Scrubber {
            log: self.log.clone(),
            metadata: self.metadata.clone(),
            stores: self.stores.clone()?,
            backups: self.settings().map(|backups| backups.store.clone()),
            clock: Box::new(move || inspector.renewal().now),
        })
    }

    /// Checks the objects that belong to no shard once a day, without end, and verifies a backup that was restored in place. A
    /// process without stores only waits.
    pub fn scrub_periodically(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            match self.scrubber() {
                Some(scrubber) => tokio::join!(scrubber.run(), self.verify_restored()).0,
                None => std::future::pending().await,
            }
        })
    }

    /// Checks and repairs the objects that belong to no shard, if `scrubs` is set or some are still damaged. Returns
    /// the findings. A process without stores leaves the pass to a process that has them, and returns the known damage.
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

    /// The store of backups, unless it holds those of another database.
    async fn own_store(&self) -> Result<&BackupStore, BackupError> {
        let store = &self.require()?.0.store;
        store.refuse_foreign(Lineage::read(&*self.metadata).await?).await?;
        Ok(store)
    }

    async fn record_change(&self, change: &str, id: u64) {
        self.record(Event::info(&format!("backup.{change}"), &id.to_string(), format!("backup {id} was {change}")))
            .await;
    }

    /// Deletes a backup of this database with [`BackupStore::delete`], and records an event.
    pub async fn delete(&self, id: u64) -> Result<(), BackupError> {
        self.own_store().await?.delete(id).await?;
        self.record_change("deleted", id).await;
        Ok(())
    }

    /// Permanently deletes a backup of this database, and records an event. Waits until this process is not making a
    /// backup, because that backup would have to start again.
    pub async fn purge(&self, id: u64) -> Result<(), BackupError> {
        let writer = self.require()?.1.lock().await;
        self.own_store().await?.purge(id).await?;
        drop(writer);
        self.record_change("purged", id).await;
        Ok(())
    }

    /// Undeletes a backup of this database, and records an event.
    pub async fn undelete(&self, id: u64) -> Result<(), BackupError> {
        self.own_store().await?.undelete(id).await?;
        self.record_change("undeleted", id).await;
        Ok(())
    }

    /// Places a hold on a backup of this database, and records an event.
    pub async fn hold(&self, id: u64) -> Result<(), BackupError> {
        self.own_store().await?.hold(id).await?;
        self.record_change("held", id).await;
        Ok(())
    }

    /// Ends the hold on a backup of this database, and records an event.
    pub async fn release(&self, id: u64) -> Result<(), BackupError> {
        self.own_store().await?.release(id).await?;
        self.record_change("released", id).await;
        Ok(())
    }

    /// Returns the effect of a new backup retention for this database, and stores the retention if `is_confirmed`.
    pub async fn change_retention(&self, period: Duration, is_confirmed: bool) -> Result<RetentionChange, BackupError> {
        self.require()?.0.store.change_retention(Some(&*self.metadata), period, self.now(), is_confirmed).await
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
    async fn follow(&self) {
        if self.settings().is_some_and(|settings| settings.is_continuous) {
            tokio::join!(self.meter.run(), self.back_up_each_point());
        }
    }

    async fn back_up_each_point(&self) {
        let kind = BackupKind::Continuous;
        let mut copied = None;
        let mut is_failing = false;
        loop {
            let is_idle = copied.is_some() && self.meter.lag().is_zero();
            let pause = if is_idle { FOLLOW_IDLE_EVERY } else { FOLLOW_EVERY };
            sleep(if is_failing { RETRY_AFTER } else { pause }).await;
            let Ok(Some(point)) = RecoveryPointRecord::read(&*self.metadata).await else { continue };
            let writer = self.backups.as_ref().and_then(|(_, writer)| writer.try_lock().ok());
            let has_new_layers = writer.is_some_and(|writer| writer.has_new_layers());
            let is_new = point.index > 0 && copied != Some(point.index);
            {
                let mut findings = self.findings.lock();
                findings.archive_max_lag = Duration::from_micros(point.max_lag_us);
                findings.point_waits_since = is_new.then(|| findings.point_waits_since.unwrap_or_else(Instant::now));
            }
            if !is_new && !has_new_layers {
                continue;
            }
            let Ok(job) = self.begin(JobKind::Backup(kind), None) else { continue };
            let outcome = self.back_up(kind, &job).await.map(|record| record.id);
            self.end(job.kind, outcome.clone());
            match &outcome {
                Ok(_) => {
                    copied = Some(point.index);
                    self.findings.lock().point_waits_since = None;
                }
                // One event for a series of failures.
                Err(error) if !is_failing => self.record_failure("the continuous backup", error).await,
                Err(_) => {}
            }
            if matches!(outcome, Err(BackupError::Refused(_))) {
                self.check_promoted().await;
            }
            is_failing = outcome.is_err();
        }
    }
}
