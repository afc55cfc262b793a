//! The proof that a recovery would work: the checks that run on a schedule, and the problems and metrics that follow from them.
//!
//! The problems are computed from memory. The catalog is read once an hour to notice the work of other processes, and once a minute
//! while such work could end a problem.

use std::sync::Arc;
use std::time::Duration;

use alluvium_cluster::health::events::{Event, Severity};
use alluvium_cluster::health::{Problem, ProblemKind};
use alluvium_logstore_api::archive::Lineage;
use futures::future::BoxFuture;
use metrics::gauge;
use tokio::time::{Instant, sleep, timeout};

use super::{Backups, JobKind, Service};
use crate::catalog::{Retention, ignored_retention};
use crate::error::BackupError;

/// The interval at which the schedule is polled and the metrics are updated.
const TICK: Duration = Duration::from_secs(2);
/// The interval between reads of the catalog while there is no problem.
const READ_EVERY: Duration = Duration::from_secs(3600);
/// The interval between reads of the catalog after a failure, or while there is a problem. It is also the timeout of a
/// read.
const READ_AGAIN_AFTER: Duration = Duration::from_secs(60);
/// The interval between calls of [`super::Inspector::check_key`].
const CHECK_KEY_EVERY: Duration = Duration::from_secs(10);
/// The age of the first backup at which the first verification is due. Also the shortest time between two scheduled ones.
const FIRST_VERIFICATION_AFTER: Duration = Duration::from_secs(600);
/// The time that a continuous backup may take, beyond the lag that the archive is allowed.
const BACKUP_TAKES_AT_MOST: Duration = Duration::from_secs(20);

/// The values of the label `kind` of the metric of problems.
const KINDS: [ProblemKind; 6] = [
    ProblemKind::BackupLate,
    ProblemKind::BackupOld,
    ProblemKind::BackupUnverified,
    ProblemKind::BackupVerificationFailed,
    ProblemKind::BackupKeyMissing,
    ProblemKind::StandbyBehind,
];

/// The findings of this process that the catalog does not have.
#[derive(Default)]
pub(super) struct Findings {
    /// The reason why the present key does not open the store of backups.
    pub(super) key_failure: Option<String>,
    /// The first moment at which a recovery point was seen that is not backed up yet.
    pub(super) point_waits_since: Option<Instant>,
    /// The lag that the archive is allowed.
    pub(super) archive_max_lag: Duration,
}

/// The state of the backups as a means of recovery.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Readiness {
    /// An upper bound of the age of the oldest change that no backup has. `None` without continuous backups.
    pub lag: Option<Duration>,
    /// The age of the newest backup.
    pub newest_age: Option<Duration>,
    /// The time since the last verification, or else since the oldest backup. `None` without a backup.
    pub unverified_for: Option<Duration>,
    /// The reason why the present key does not open the store of backups.
    pub key_failure: Option<String>,
}

fn hours(period: Duration) -> String {
    format!("{:.1} h", period.as_secs_f64() / 3600.0)
}

impl Service {
    /// The state of the backups, from memory.
    pub fn readiness(&self) -> Readiness {
        let Some(settings) = self.settings() else { return Readiness::default() };
        let now = self.now();
        let seen = settings.store.last_seen();
        let since_verification = seen.verification.map(|last| last.age(last.value.time, now));
        let since_first_backup = seen.first_created.map(|first| first.age(first.value, now));
        let findings = self.findings.lock();
        // The meter sees commits. A change of the metadata alone shows as a recovery point that waits.
        let point_waits_for = findings.point_waits_since.map_or(Duration::ZERO, |since| since.elapsed());
        Readiness {
            lag: settings.is_continuous.then(|| self.meter.lag().max(point_waits_for)),
            newest_age: seen.newest.map(|newest| newest.age(newest.value.created, now)),
            unverified_for: since_first_backup.map(|since_first| since_verification.unwrap_or(since_first)),
            key_failure: findings.key_failure.clone(),
        }
    }

    /// The problems of the backups and of the second region, from memory.
    pub fn problems(&self) -> Vec<Problem> {
        let Some(settings) = self.settings() else { return Vec::new() };
        let readiness = self.readiness();
        let mut problems = self.standby_problems();
        let mut add = |kind, message| problems.push(Problem::new(Severity::Warning, kind, "backups", message));
        let backups = self.jobs().into_iter().filter(|job| matches!(job.kind, JobKind::Backup(_)));
        if let Some(error) = backups.filter_map(|job| job.ended?.1.err()).next() {
            add(ProblemKind::BackupFailing, format!("the last backup has failed: {error}"));
        }
        if let Some(newest) =
            settings.store.last_seen().newest.filter(|newest| !newest.value.damaged_branches.is_empty())
        {
            let names = newest.value.damaged_branches.join(", ");
            add(
                ProblemKind::BackupFailing,
                format!("the newest backup lacks parts of these damaged branches: {names}"),
            );
        }
        let max_lag = self.findings.lock().archive_max_lag + BACKUP_TAKES_AT_MOST;
        if let Some(lag) = readiness.lag.filter(|lag| *lag > max_lag) {
            add(ProblemKind::BackupLate, format!("the continuous backup is {} s behind the log", lag.as_secs()));
        }
        // An old continuous backup that is not late is that of an idle database, and lacks nothing.
        if let Some(max_age) = settings.max_age.filter(|_| !settings.is_continuous) {
            match readiness.newest_age {
                Some(age) if age > max_age => {
                    add(ProblemKind::BackupOld, format!("the newest backup is {} old", hours(age)))
                }
                None if self.started_at.elapsed() > max_age => {
                    add(ProblemKind::BackupOld, "there is no backup".to_owned())
                }
                _ => {}
            }
        }
        if let Some(last) = settings.store.last_seen().verification
            && let Some(reason) = last.value.failure
        {
            add(
                ProblemKind::BackupVerificationFailed,
                format!("the verification of backup {} has failed: {reason}", last.value.backup),
            );
        }
        if let Some((age, interval)) = readiness.unverified_for.zip(settings.verify_every)
            && age > interval.saturating_mul(2)
        {
            add(ProblemKind::BackupUnverified, format!("no backup has been verified for {}", hours(age)));
        }
        if let Some(reason) = readiness.key_failure {
            add(
                ProblemKind::BackupKeyMissing,
                format!("the present encryption key does not open the backup store: {reason}"),
            );
        }
        problems
    }

    /// Makes the continuous backups and runs the checks, without end. It returns at once in a process without a store of backups.
    pub fn run(self: Arc<Service>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let Some(settings) = self.settings() else { return };
            // Each has a loop of its own, so that a store that hangs holds up no report.
            tokio::join!(
                self.follow(),
                self.keep_schedule(settings),
                self.keep_checking_key(),
                self.watch_standbys(settings),
                self.publish_metrics(settings),
            );
        })
    }

    /// Reads the catalog, keeps the retention in the metadata map current, and starts the verifications.
    async fn keep_schedule(self: &Arc<Service>, settings: &Backups) {
        let mut last_read: Option<(Instant, bool)> = None;
        let mut settled = None;
        let mut verified_at = None;
        loop {
            let is_troubled = self.problems().iter().any(|problem| {
                [ProblemKind::BackupOld, ProblemKind::BackupUnverified, ProblemKind::BackupVerificationFailed]
                    .contains(&problem.kind)
            });
            let is_stale = last_read.is_none_or(|(at, has_failed)| {
                at.elapsed() >= if has_failed || is_troubled { READ_AGAIN_AFTER } else { READ_EVERY }
            });
            // Another process may have verified a backup since the last read.
            if is_stale || self.is_verification_due(settings, verified_at) {
                let read = timeout(READ_AGAIN_AFTER, settings.store.read()).await;
                last_read = Some((Instant::now(), !matches!(read, Ok(Ok(_)))));
            }
            let of_catalog = settings.store.last_seen().retention;
            // An option is the first value only if the catalog is known to have none.
            if settled != Some(of_catalog) && last_read.is_some_and(|(_, has_failed)| !has_failed) {
                match self.settle_retention(settings, settled.is_none()).await {
                    Ok(()) => settled = Some(of_catalog),
                    Err(error) => tracing::debug!(%error, "cannot store the retention of backups yet"),
                }
            }
            if self.is_verification_due(settings, verified_at) {
                verified_at = Some(Instant::now());
                let start = async {
                    self.own_store().await?;
                    self.start_verifying(JobKind::ScheduledVerify, None).await
                };
                if let Err(error) = start.await {
                    tracing::warn!(%error, "cannot start the scheduled verification of a backup");
                }
            }
            sleep(TICK).await;
        }
    }

    /// Returns whether a scheduled verification is due. `tried_at` is the start of this process's last scheduled
    /// verification.
    fn is_verification_due(&self, settings: &Backups, tried_at: Option<Instant>) -> bool {
        let Some((age, interval)) = self.readiness().unverified_for.zip(settings.verify_every) else { return false };
        let shortest = FIRST_VERIFICATION_AFTER.min(interval);
        let seen = settings.store.last_seen();
        let due_after = match seen.verification {
            None => shortest,
            // The next backup replaces damaged copies, and an outage ends.
            Some(last) if last.value.failure.is_some() => interval / 4,
            Some(_) => interval,
        };
        let is_running = self.jobs().iter().any(|job| !matches!(job.kind, JobKind::Backup(_)) && job.ended.is_none());
        age >= due_after && !is_running && !seen.is_closed && tried_at.is_none_or(|at| at.elapsed() >= shortest)
    }

    /// Copies the catalog's retention to the metadata map. If neither has a retention, the option's value is used. With
    /// `reports`, an option that differs is reported.
    async fn settle_retention(&self, settings: &Backups, reports: bool) -> Result<(), BackupError> {
        let seen = settings.store.last_seen();
        let own_log = Lineage::read(&*self.metadata).await?.log;
        if seen.retention.is_some() && own_log == 0 {
            return Err(BackupError::Unavailable("the log has no archive yet".to_owned()));
        }
        let of_catalog = seen.retention.filter(|_| seen.log == own_log);
        let stored = Retention::read(&*self.metadata).await?.max(of_catalog);
        let Some(retention) = stored.or(settings.initial_retention.map(Retention::initial)) else { return Ok(()) };
        retention.store(&*self.metadata).await?;
        let option = settings.initial_retention.filter(|_| reports);
        if let Some(message) = option.and_then(|option| ignored_retention(option, retention.period)) {
            tracing::warn!("{message}");
            self.record(Event::warning("backup.option_ignored", "backups", message)).await;
        }
        Ok(())
    }

    async fn keep_checking_key(&self) {
        loop {
            sleep(CHECK_KEY_EVERY).await;
            // A store that does not answer proves nothing about the key.
            let _ = timeout(READ_AGAIN_AFTER, self.check_key(false)).await;
        }
    }

    /// Runs [`super::Inspector::check_key`], and records the outcome unless the store is unavailable.
    pub(super) async fn check_key(&self, is_forced: bool) -> Result<(), BackupError> {
        let outcome = self.inspector.check_key(is_forced).await;
        if !matches!(outcome, Err(BackupError::Unavailable(_))) {
            self.findings.lock().key_failure = outcome.as_ref().err().map(ToString::to_string);
        }
        outcome
    }

    async fn publish_metrics(&self, settings: &Backups) {
        loop {
            let readiness = self.readiness();
            if let Some(lag) = readiness.lag {
                gauge!("alluvium_backup_lag_seconds").set(lag.as_secs_f64());
            }
            if let Some((newest, age)) = settings.store.last_seen().newest.zip(readiness.newest_age) {
                gauge!("alluvium_backup_newest_id").set(newest.value.id as f64);
                gauge!("alluvium_backup_age_seconds").set(age.as_secs_f64());
            }
            if let Some(age) = readiness.unverified_for {
                gauge!("alluvium_backup_verification_age_seconds").set(age.as_secs_f64());
            }
            let problems = self.problems();
            for kind in KINDS {
                let count = problems.iter().filter(|problem| problem.kind == kind).count();
                gauge!("alluvium_backup_problems", "kind" => kind.name()).set(count as f64);
            }
            sleep(TICK).await;
        }
    }
}
