//! The resources of backups: the list, their retention and verification, and the second region.

use std::time::Duration;

use alluvium_backup::{
    BackupKind, BackupRecord, DeletedBackup, Job, JobKind, Listing, Removal, RetentionChange, Service, StandbyReport,
    Verification,
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::resource::time;

/// A backup.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = Backup)]
pub struct BackupResource {
    /// `clusters/{cluster}/backups/{id}`
    pub name: String,
    /// The backup number.
    pub id: u64,
    /// `ON_DEMAND` or `CONTINUOUS`.
    #[serde(rename = "type")]
    pub kind: String,
    /// The timeline of its recovery point. The timeline and the log index order backups; the times do not.
    pub timeline: u32,
    /// The Raft index of its recovery point.
    pub log_index: u64,
    /// The time from which its retention counts.
    pub create_time: String,
    /// The time up to which the backup has all commits, by the clock of the log's leader.
    pub recovery_time: String,
    /// The total size of its objects.
    pub size_bytes: u64,
    /// The bytes that were copied for this backup. The rest is shared with earlier backups.
    pub copied_bytes: u64,
    /// The number of objects.
    pub objects: u64,
    /// The names of the first 100 branches in the backup.
    pub branches: Vec<String>,
    /// The number of all branches in the backup.
    pub branch_count: u64,
    /// The names of the first 100 branches that had lost objects. The backup lacks parts of them, or lacks them altogether.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub damaged_branches: Vec<String>,
    /// Whether it is kept until it is released.
    pub held: bool,
    /// Whether a verification, a restore or a repair has a lease on it.
    pub in_use: bool,
}

/// A backup that is deleted or has expired, and can be undeleted.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = DeletedBackup)]
pub struct DeletedBackupResource {
    /// The backup.
    pub backup: BackupResource,
    /// `EXPIRED` or `DELETED`.
    pub reason: String,
    /// The time until which it is kept. Absent until the next backup is complete, from which the seven days count.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub purge_time: Option<String>,
}

/// The outcome of a verification.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct BackupVerification {
    /// The number of the backup.
    pub backup_id: u64,
    /// `SUCCEEDED` or `FAILED`.
    pub state: String,
    /// The end time.
    pub end_time: String,
    /// The reason for the failure.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// A regional standby that `--standby-address` names.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct RegionalStandby {
    /// The standby's admin address.
    pub address: String,
    /// `STARTING`, `FOLLOWING`, `STALLED`, `PROMOTED` or `UNREACHABLE`.
    pub state: String,
    /// The number of the newest backup that it has read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backup_id: Option<u64>,
    /// The age of the oldest commit that it may lack. It also grows while the database is idle. Absent if it is unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lag_seconds: Option<f64>,
    /// The bytes of log in `backup` that the standby has not replayed.
    pub replay_bytes: u64,
    /// The reason why it needs attention.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}

/// A running or finished backup or verification job of this process.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct BackupJob {
    /// `BACKUP`, `CONTINUOUS_BACKUP`, `VERIFY` or `SCHEDULED_VERIFY`.
    pub kind: String,
    /// `RUNNING`, `SUCCEEDED` or `FAILED`.
    pub state: String,
    /// The number of the backup that the job has created or verifies.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backup_id: Option<u64>,
    /// Bytes that were copied or read.
    pub done_bytes: u64,
    /// The total bytes. This can grow while the cluster writes.
    pub total_bytes: u64,
    /// The start time.
    pub start_time: String,
    /// The end time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub end_time: Option<String>,
    /// The reason for the failure, which names damaged and missing objects.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// All backups.
#[derive(Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = Backups)]
pub struct BackupsResource {
    /// The URL of the backup store. Absent if the process was started without `--backup-to`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub store: Option<String>,
    /// Whether this process backs up every recovery point.
    pub continuous: bool,
    /// The age at which backups expire. Absent until the database has a retention, which it gets with its first backup at the latest.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retention_seconds: Option<u64>,
    /// The `--backup-retention` of this process, if it differs from the retention and so has no effect.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ignored_retention_seconds: Option<u64>,
    /// With continuous backups: an upper bound on the age of the oldest change that no backup has.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lag_seconds: Option<f64>,
    /// The age of the newest backup.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub newest_age_seconds: Option<u64>,
    /// The interval at which this process verifies the newest backup. Absent if it does not.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub verify_interval_seconds: Option<u64>,
    /// The last verification by any process.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_verification: Option<BackupVerification>,
    /// The reason why the present encryption key does not open the backup store.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_problem: Option<String>,
    /// The regional standbys that this process watches.
    pub standbys: Vec<RegionalStandby>,
    /// The backups, newest first.
    pub backups: Vec<BackupResource>,
    /// The backups that can be undeleted.
    pub deleted_backups: Vec<DeletedBackupResource>,
    /// The last job of each kind.
    pub jobs: Vec<BackupJob>,
}

/// The effect of a new retention of backups.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct BackupRetentionChange {
    /// Whether the new retention is stored.
    pub done: bool,
    /// The new retention.
    pub retention_seconds: u64,
    /// The retention before. Absent if the database had none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub previous_retention_seconds: Option<u64>,
    /// The backups that expire with the next backup, newest first.
    pub expiring_backups: Vec<BackupResource>,
}

impl BackupResource {
    /// Builds the resource for a backup that is neither held nor in use.
    pub fn of(cluster: &str, record: &BackupRecord) -> BackupResource {
        BackupResource {
            name: format!("clusters/{cluster}/backups/{}", record.id),
            id: record.id,
            kind: match record.kind {
                BackupKind::OnDemand => "ON_DEMAND",
                BackupKind::Continuous => "CONTINUOUS",
            }
            .to_owned(),
            timeline: record.position.timeline,
            log_index: record.position.index,
            create_time: time(record.created.to_unix_us()),
            recovery_time: time(record.recovery_time.to_unix_us()),
            size_bytes: record.size_bytes,
            copied_bytes: record.copied_bytes,
            objects: record.objects,
            branches: record.branches.clone(),
            branch_count: record.branch_count,
            damaged_branches: record.damaged_branches.clone(),
            held: false,
            in_use: false,
        }
    }
}

impl BackupVerification {
    fn of(verification: &Verification) -> BackupVerification {
        BackupVerification {
            backup_id: verification.backup,
            state: if verification.failure.is_some() { "FAILED" } else { "SUCCEEDED" }.to_owned(),
            end_time: time(verification.time.to_unix_us()),
            error: verification.failure.clone(),
        }
    }
}

impl RegionalStandby {
    fn of(report: &StandbyReport) -> RegionalStandby {
        RegionalStandby {
            address: report.address.clone(),
            state: report.state.as_ref().map_or("unreachable", |state| state.name()).to_uppercase(),
            backup_id: report.backup,
            lag_seconds: report.lag.map(|lag| lag.as_secs_f64()),
            replay_bytes: report.replay_bytes,
            problem: report.problem(),
        }
    }
}

impl BackupJob {
    pub(super) fn of(job: &Job) -> BackupJob {
        let (done_bytes, total_bytes) = job.progress.bytes();
        let (state, error) = match &job.ended {
            None => ("RUNNING", None),
            Some((_, Ok(()))) => ("SUCCEEDED", None),
            Some((_, Err(error))) => ("FAILED", Some(error.to_string())),
        };
        let kind = match job.kind {
            JobKind::Backup(BackupKind::OnDemand) => "BACKUP",
            JobKind::Backup(BackupKind::Continuous) => "CONTINUOUS_BACKUP",
            JobKind::Verify => "VERIFY",
            JobKind::ScheduledVerify => "SCHEDULED_VERIFY",
        };
        let start_time = time(job.started.to_unix_us());
        let end_time = job.ended.as_ref().map(|(ended, _)| time(ended.to_unix_us()));
        BackupJob {
            kind: kind.to_owned(),
            state: state.to_owned(),
            backup_id: job.backup,
            done_bytes,
            total_bytes,
            start_time,
            end_time,
            error,
        }
    }
}

impl BackupsResource {
    /// Builds the resource with only the fields that can be read from the store at `url`.
    pub fn of_store(cluster: &str, url: &str, listing: &Listing) -> BackupsResource {
        let backup = |record: &BackupRecord| BackupResource {
            held: listing.held.contains(&record.id),
            in_use: listing.leased.contains(&record.id),
            ..BackupResource::of(cluster, record)
        };
        let deleted = |deleted: &DeletedBackup| DeletedBackupResource {
            backup: backup(&deleted.record),
            reason: if deleted.removal == Removal::Expired { "EXPIRED" } else { "DELETED" }.to_owned(),
            purge_time: deleted.kept_until.map(|until| time(until.to_unix_us())),
        };
        BackupsResource {
            store: Some(url.to_owned()),
            retention_seconds: listing.retention.as_ref().map(Duration::as_secs),
            last_verification: listing.verification.as_ref().map(BackupVerification::of),
            backups: listing.backups.iter().rev().map(backup).collect(),
            deleted_backups: listing.deleted.iter().rev().map(deleted).collect(),
            ..BackupsResource::default()
        }
    }

    /// Builds the resource with all fields, in a process that has a backup store.
    pub(super) async fn of_service(cluster: &str, service: &Service) -> Result<BackupsResource, super::ErrorBody> {
        let Some(settings) = service.settings() else { return Ok(BackupsResource::default()) };
        // The jobs first: one that has succeeded is then among the backups.
        let jobs = service.jobs().iter().map(BackupJob::of).collect();
        let listing = service.list().await?;
        let readiness = service.readiness();
        let is_ignored = |option: &Duration| listing.retention.is_some_and(|stored| stored != *option);
        Ok(BackupsResource {
            continuous: settings.is_continuous,
            ignored_retention_seconds: settings.initial_retention.filter(is_ignored).as_ref().map(Duration::as_secs),
            lag_seconds: readiness.lag.as_ref().map(Duration::as_secs_f64),
            newest_age_seconds: readiness.newest_age.as_ref().map(Duration::as_secs),
            verify_interval_seconds: settings.verify_every.as_ref().map(Duration::as_secs),
            key_problem: readiness.key_failure,
            standbys: service.standbys().iter().map(RegionalStandby::of).collect(),
            jobs,
            ..BackupsResource::of_store(cluster, &settings.url, &listing)
        })
    }
}

impl BackupRetentionChange {
    /// Builds the resource for a retention change. The change was stored if `done`, and only previewed otherwise.
    pub fn of(cluster: &str, change: &RetentionChange, done: bool) -> BackupRetentionChange {
        BackupRetentionChange {
            done,
            retention_seconds: change.after.as_secs(),
            previous_retention_seconds: change.before.as_ref().map(Duration::as_secs),
            expiring_backups: change.expiring.iter().rev().map(|record| BackupResource::of(cluster, record)).collect(),
        }
    }
}
