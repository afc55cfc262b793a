//! The log's archive and backups over HTTP.

use alluvium_backup::{BackupError, BackupKind, BackupRecord, Job, JobKind, Summary};
use axum::Router;
use axum::extract::{Path, RawQuery, State};
use axum::http::{HeaderMap, StatusCode};
use axum::routing::{delete, get, post};
use serde::{Deserialize, Serialize};
use utoipa::{OpenApi, ToSchema};

use super::error::ErrorBody;
use super::query::Query;
use super::resource::time;
use super::{Admin, Answer, Scope, Shared, json, openapi};

/// The state of the log's archive.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
struct Archive {
    /// `CURRENT`, `LATE`, or `OFF` if the log is not archived.
    state: &'static str,
    /// An upper bound on the age of the oldest commit that disaster recovery would lose.
    lag_seconds: f64,
    /// The lag beyond which the archive is late.
    max_lag_seconds: f64,
    /// The time up to which disaster recovery would keep commits.
    #[serde(skip_serializing_if = "Option::is_none")]
    recovery_time: Option<String>,
    /// The reason why the archive is late.
    #[serde(skip_serializing_if = "Option::is_none")]
    problem: Option<String>,
    /// The timeline; 0 until the first disaster recovery.
    timeline: u32,
    /// The time of the last disaster recovery.
    #[serde(skip_serializing_if = "Option::is_none")]
    restore_time: Option<String>,
    /// The archive's ID. Absent if the log is not archived.
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<String>,
    /// The archived log of each branch.
    branches: Vec<ArchivedBranch>,
}

/// The archived log of a branch.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
struct ArchivedBranch {
    /// The branch number.
    branch: u64,
    /// The first archived LSN.
    begin_lsn: String,
    /// The end of the archived log.
    end_lsn: String,
    /// The end of the durable log.
    durable_lsn: String,
}

/// A backup.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = Backup)]
pub struct BackupResource {
    /// `clusters/{cluster}/backups/{id}`
    name: String,
    /// The backup number.
    id: u64,
    /// `ON_DEMAND` or `CONTINUOUS`.
    #[serde(rename = "type")]
    kind: &'static str,
    /// The start time.
    create_time: String,
    /// The time up to which the backup has all commits.
    recovery_time: String,
    /// The total size of its objects.
    size_bytes: u64,
    /// The bytes that were copied for this backup. The rest is shared with earlier backups.
    copied_bytes: u64,
    /// The number of objects.
    objects: u64,
    /// The names of the branches in the backup.
    branches: Vec<String>,
}

/// A running or finished backup or verification job of this process.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
struct BackupJob {
    /// `BACKUP`, `CONTINUOUS_BACKUP` or `VERIFY`.
    kind: &'static str,
    /// `RUNNING`, `SUCCEEDED` or `FAILED`.
    state: &'static str,
    /// The number of the backup that the job has created or verifies.
    #[serde(skip_serializing_if = "Option::is_none")]
    backup_id: Option<u64>,
    /// Bytes that were copied or read.
    done_bytes: u64,
    /// The total bytes. This can grow while the cluster writes.
    total_bytes: u64,
    /// The start time.
    start_time: String,
    /// The end time.
    #[serde(skip_serializing_if = "Option::is_none")]
    end_time: Option<String>,
    /// The reason for the failure, which names damaged and missing objects.
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

/// All backups.
#[derive(Default, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
struct Backups {
    /// The URL of the backup store. Absent if the process was started without `--backup-to`.
    #[serde(skip_serializing_if = "Option::is_none")]
    store: Option<String>,
    /// Whether every recovery point is backed up.
    continuous: bool,
    /// Age at which backups are deleted.
    retention_seconds: u64,
    /// The backups, newest first.
    backups: Vec<BackupResource>,
    /// The last job of each kind.
    jobs: Vec<BackupJob>,
}

/// A request for disaster recovery.
#[derive(Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct DisasterRecoveryRequest {
    /// Must be true to change anything. Otherwise the response only reports what would be lost.
    #[serde(default)]
    confirm: bool,
}

/// The result of a disaster recovery.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct DisasterRecovery {
    /// Whether the store is recovered, so that empty log nodes can start from it.
    done: bool,
    /// Commits after this time are lost.
    recovery_time: String,
    /// The branches that are kept.
    branches: Vec<RecoveredBranch>,
    /// The numbers of the branches that were created after `recoveryTime`, and are deleted.
    lost_branches: Vec<u64>,
}

/// A branch after disaster recovery.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
struct RecoveredBranch {
    /// The branch name.
    name: String,
    /// The end of its log.
    lsn: String,
    /// The time of its last commit.
    #[serde(skip_serializing_if = "Option::is_none")]
    last_commit_time: Option<String>,
}

impl BackupResource {
    /// Of a backup in the catalog.
    pub fn of(cluster: &str, record: &BackupRecord) -> BackupResource {
        BackupResource {
            name: format!("clusters/{cluster}/backups/{}", record.id),
            id: record.id,
            kind: match record.kind {
                BackupKind::OnDemand => "ON_DEMAND",
                BackupKind::Continuous => "CONTINUOUS",
            },
            create_time: time(record.created_us),
            recovery_time: time(record.recovery_us),
            size_bytes: record.size_bytes,
            copied_bytes: record.copied_bytes,
            objects: record.objects,
            branches: record.branches.clone(),
        }
    }
}

impl DisasterRecovery {
    /// Of a recovery that was planned, or carried out if `was_run`.
    pub fn of(summary: &Summary, was_run: bool) -> DisasterRecovery {
        let branches = summary.branches.iter().map(|branch| RecoveredBranch {
            name: branch.name.clone(),
            lsn: branch.end_lsn.to_string(),
            last_commit_time: branch.last_commit_us.map(time),
        });
        DisasterRecovery {
            done: was_run || summary.is_complete,
            recovery_time: time(summary.time_us),
            branches: branches.collect(),
            lost_branches: summary.lost_branches.iter().map(|branch| branch.0).collect(),
        }
    }
}

impl BackupJob {
    fn of(job: &Job) -> BackupJob {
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
        };
        let (start_time, end_time) = (time(job.started_us), job.ended.as_ref().map(|(us, _)| time(*us)));
        BackupJob { kind, state, backup_id: job.backup, done_bytes, total_bytes, start_time, end_time, error }
    }
}

impl From<BackupError> for ErrorBody {
    fn from(error: BackupError) -> ErrorBody {
        let (code, status) = match error {
            BackupError::Unavailable(_) => (StatusCode::SERVICE_UNAVAILABLE, "UNAVAILABLE"),
            BackupError::Damaged(_) => (StatusCode::INTERNAL_SERVER_ERROR, "DATA_LOSS"),
            BackupError::Refused(_) => (StatusCode::BAD_REQUEST, "FAILED_PRECONDITION"),
            BackupError::NotFound(_) => (StatusCode::NOT_FOUND, "NOT_FOUND"),
        };
        ErrorBody::new(code, status, error.to_string())
    }
}

/// This file's part of the OpenAPI document.
#[derive(OpenApi)]
#[openapi(paths(get_archive, abandon_archive, recover, list_backups, create_backup, verify_backup, delete_backup))]
pub(super) struct Document;

pub(super) fn routes() -> Router<std::sync::Arc<Admin>> {
    Router::new()
        .route("/v1/clusters/{cluster}/archive", get(get_archive).delete(abandon_archive))
        .route("/v1/clusters/{cluster}/disasterRecovery", post(recover))
        .route("/v1/clusters/{cluster}/backups", get(list_backups).post(create_backup))
        .route("/v1/clusters/{cluster}/backups/{backup}", delete(delete_backup).post(verify_backup))
}

fn backup_id(text: &str) -> Result<u64, ErrorBody> {
    text.parse().map_err(|_| ErrorBody::invalid(format!("{text:?} is not a backup number")))
}

/// Returns the state of the log archive, including the commits that disaster recovery would lose.
#[utoipa::path(get, path = "/v1/clusters/{cluster}/archive", params(("cluster" = String, Path)),
    responses((status = 200, body = Archive), openapi::Failures))]
async fn get_archive(State(admin): Shared, Path(cluster): Path<String>, headers: HeaderMap) -> Answer {
    admin.check(&headers, Scope::Read, &cluster)?;
    let status = admin.backups.archive().await?;
    let (id, logs) = admin.storage.archived_logs().await?.unzip();
    let branches = logs.into_iter().flatten().map(|log| ArchivedBranch {
        branch: log.branch.0,
        begin_lsn: log.begin.to_string(),
        end_lsn: log.end.to_string(),
        durable_lsn: log.durable.to_string(),
    });
    let known = |us: u64| (us > 0).then(|| time(us));
    Ok(json(&Archive {
        state: match (&status.point, &status.problem) {
            (None, _) => "OFF",
            (_, Some(_)) => "LATE",
            _ => "CURRENT",
        },
        lag_seconds: status.lag.as_secs_f64(),
        max_lag_seconds: status.point.map_or(0.0, |point| point.max_lag_us as f64 / 1e6),
        recovery_time: status.point.and_then(|point| known(point.time_us)),
        problem: status.problem,
        timeline: status.lineage.timeline,
        restore_time: known(status.lineage.restored_us),
        id,
        branches: branches.collect(),
    }))
}

/// Abandons the archive: the log is trimmed without it, and its objects stay. Log nodes without `--no-archive` start a new one.
#[utoipa::path(delete, path = "/v1/clusters/{cluster}/archive", params(("cluster" = String, Path)),
    responses((status = 200), openapi::Failures))]
async fn abandon_archive(
    State(admin): Shared,
    Path(cluster): Path<String>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> Answer {
    admin.check(&headers, Scope::Operate, &cluster)?;
    Query::parse_immediate(query.as_deref(), &[])?;
    admin.storage.abandon_archive().await?;
    Ok(json(&serde_json::Map::new()))
}

/// Recovers the database from its object store after the log's disks were lost, and fences the old cluster. It is refused while
/// the log may have a leader. `alluvium ctl disaster-recovery` does the same, and can also use backups. The cluster may be
/// given as `-`, because clusters cannot be listed while the log is down.
#[utoipa::path(post, path = "/v1/clusters/{cluster}/disasterRecovery", params(("cluster" = String, Path)),
    request_body = DisasterRecoveryRequest, responses((status = 200, body = DisasterRecovery), openapi::Failures))]
async fn recover(
    State(admin): Shared,
    Path(cluster): Path<String>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
    bytes: axum::body::Bytes,
) -> Answer {
    admin.check(&headers, Scope::Operate, if cluster == "-" { &admin.cluster } else { &cluster })?;
    Query::parse_immediate(query.as_deref(), &[])?;
    let request =
        if bytes.is_empty() { Ok(DisasterRecoveryRequest::default()) } else { serde_json::from_slice(&bytes) };
    let request = request.map_err(|error| ErrorBody::invalid(format!("invalid request body: {error}")))?;
    Ok(json(&DisasterRecovery::of(&admin.backups.restore(request.confirm).await?, request.confirm)))
}

/// Lists the backups, and the progress of backup and verification jobs.
#[utoipa::path(get, path = "/v1/clusters/{cluster}/backups", params(("cluster" = String, Path)),
    responses((status = 200, body = Backups), openapi::Failures))]
async fn list_backups(State(admin): Shared, Path(cluster): Path<String>, headers: HeaderMap) -> Answer {
    admin.check(&headers, Scope::Read, &cluster)?;
    let Some(settings) = admin.backups.settings() else { return Ok(json(&Backups::default())) };
    // The jobs first: one that has succeeded is then among the backups.
    let jobs = admin.backups.jobs().iter().map(BackupJob::of).collect();
    let records = admin.backups.list().await?;
    Ok(json(&Backups {
        store: Some(settings.url.clone()),
        continuous: settings.is_continuous,
        retention_seconds: settings.retention.as_secs(),
        backups: records.iter().rev().map(|record| BackupResource::of(&cluster, record)).collect(),
        jobs,
    }))
}

/// Starts an incremental backup with all commits from before the request.
#[utoipa::path(post, path = "/v1/clusters/{cluster}/backups", params(("cluster" = String, Path)),
    responses((status = 200, body = BackupJob), openapi::Failures))]
async fn create_backup(
    State(admin): Shared,
    Path(cluster): Path<String>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> Answer {
    admin.check(&headers, Scope::Operate, &cluster)?;
    Query::parse_immediate(query.as_deref(), &[])?;
    Ok(json(&BackupJob::of(&admin.backups.start_backup()?)))
}

/// Starts to verify a backup: every object is read, a database is started from it, and all pages, tables and indexes are checked.
#[utoipa::path(post, path = "/v1/clusters/{cluster}/backups/{backup}:verify",
    params(("cluster" = String, Path), ("backup" = String, Path, description = "The backup number, or latest")),
    responses((status = 200, body = BackupJob), openapi::Failures))]
async fn verify_backup(
    State(admin): Shared,
    Path((cluster, target)): Path<(String, String)>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> Answer {
    admin.check(&headers, Scope::Operate, &cluster)?;
    Query::parse_immediate(query.as_deref(), &[])?;
    let id = match target.strip_suffix(":verify") {
        Some("latest") => None,
        Some(id) => Some(backup_id(id)?),
        None => return Err(ErrorBody::new(StatusCode::NOT_FOUND, "NOT_FOUND", "POST needs :verify after the number")),
    };
    Ok(json(&BackupJob::of(&admin.backups.start_verification(id).await?)))
}

/// Deletes a backup, and the objects that no other backup needs.
#[utoipa::path(delete, path = "/v1/clusters/{cluster}/backups/{backup}",
    params(("cluster" = String, Path), ("backup" = String, Path)), responses((status = 200), openapi::Failures))]
async fn delete_backup(
    State(admin): Shared,
    Path((cluster, backup)): Path<(String, String)>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> Answer {
    admin.check(&headers, Scope::Operate, &cluster)?;
    Query::parse_immediate(query.as_deref(), &[])?;
    admin.backups.delete(backup_id(&backup)?).await?;
    Ok(json(&serde_json::Map::new()))
}
