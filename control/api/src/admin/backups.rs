//! The log's archive and backups over HTTP.

use std::time::Duration;

use alluvium_backup::{BackupError, Summary};
use axum::Router;
use axum::extract::{Path, RawQuery, State};
use axum::http::{HeaderMap, StatusCode};
use axum::routing::{delete, get, post, put};
use serde::{Deserialize, Serialize};
use utoipa::{OpenApi, ToSchema};

use super::backup_resources::{BackupJob, BackupRetentionChange, BackupsResource};
use super::branches::{body, seconds};
use super::error::ErrorBody;
use super::query::Query;
use super::resource::time;
use super::{Admin, Answer, Scope, Shared, json, openapi};

/// The state of the log's archive.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct Archive {
    /// `CURRENT`, `LATE`, or `OFF` if the log is not archived.
    pub state: String,
    /// An upper bound on the age of the oldest commit that disaster recovery would lose.
    pub lag_seconds: f64,
    /// The lag beyond which the archive is late.
    pub max_lag_seconds: f64,
    /// The time up to which disaster recovery would keep commits.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recovery_time: Option<String>,
    /// The reason why the archive is late.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
    /// The timeline; 0 until the first disaster recovery.
    pub timeline: u32,
    /// The time of the last disaster recovery.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restore_time: Option<String>,
    /// The archive's ID. Absent if the log is not archived.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// The archived log of each branch.
    pub branches: Vec<ArchivedBranch>,
}

/// The archived log of a branch.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct ArchivedBranch {
    /// The branch number.
    pub branch: u64,
    /// The first archived LSN.
    pub begin_lsn: String,
    /// The end of the archived log.
    pub end_lsn: String,
    /// The end of the durable log.
    pub durable_lsn: String,
}

/// A request to change the retention of backups.
#[derive(Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct BackupRetentionRequest {
    /// The age at which backups expire, such as `604800s`.
    pub retention: String,
    /// Must be true to change anything. Otherwise the response only reports which backups would expire.
    #[serde(default)]
    pub confirm: bool,
}

/// A request for disaster recovery.
#[derive(Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DisasterRecoveryRequest {
    /// Must be true to change anything. Otherwise the response only reports what would be lost.
    #[serde(default)]
    pub confirm: bool,
}

/// The result of a disaster recovery.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct DisasterRecovery {
    /// Whether the store is recovered, so that empty log nodes can start from it.
    pub done: bool,
    /// Commits after this time are lost.
    pub recovery_time: String,
    /// The branches that are kept.
    pub branches: Vec<RecoveredBranch>,
    /// The numbers of the branches that were created after `recoveryTime`, and are deleted.
    pub lost_branches: Vec<u64>,
    /// The branches that are left out because of damage, or of which parts are unreadable.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub damaged_branches: Vec<DamagedBranch>,
}

/// A branch that disaster recovery cannot give back completely.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct DamagedBranch {
    /// The branch name.
    pub name: String,
    /// Whether the branch is restored with its damage. Otherwise it is left out.
    pub restored: bool,
    /// The damaged objects and their faults.
    pub reason: String,
}

/// A branch after disaster recovery.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct RecoveredBranch {
    /// The branch name.
    pub name: String,
    /// The end of its log.
    pub lsn: String,
    /// The time of its last commit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_commit_time: Option<String>,
}

impl DisasterRecovery {
    /// Builds the resource for a recovery. The recovery was carried out if `was_run`, and only planned otherwise.
    pub fn of(summary: &Summary, was_run: bool) -> DisasterRecovery {
        let branches = summary.branches.iter().map(|branch| RecoveredBranch {
            name: branch.name.clone(),
            lsn: branch.end_lsn.to_string(),
            last_commit_time: branch.last_commit.map(|at| time(at.to_unix_us())),
        });
        let damaged = summary.damaged.iter().map(|branch| DamagedBranch {
            name: branch.name.clone(),
            restored: branch.unreadable.is_some(),
            reason: branch.reason.clone(),
        });
        DisasterRecovery {
            done: was_run || summary.is_complete,
            recovery_time: time(summary.time.to_unix_us()),
            branches: branches.collect(),
            lost_branches: summary.lost_branches.iter().map(|branch| branch.0).collect(),
            damaged_branches: damaged.collect(),
        }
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
#[openapi(paths(
    get_archive,
    abandon_archive,
    recover,
    list_backups,
    create_backup,
    verify_backup,
    hold_backup,
    release_backup,
    delete_backup,
    undelete_backup,
    purge_backup,
    set_backup_retention
))]
pub(super) struct Document;

pub(super) fn routes() -> Router<std::sync::Arc<Admin>> {
    Router::new()
        .route("/v1/clusters/{cluster}/archive", get(get_archive).delete(abandon_archive))
        .route("/v1/clusters/{cluster}/disasterRecovery", post(recover))
        .route("/v1/clusters/{cluster}/backups", get(list_backups).post(create_backup))
        .route("/v1/clusters/{cluster}/backups/{backup}", delete(delete_backup).post(act_on_backup))
        .route("/v1/clusters/{cluster}/backupRetention", put(set_backup_retention))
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
        }
        .to_owned(),
        lag_seconds: status.lag.as_secs_f64(),
        max_lag_seconds: status.point.map_or(0.0, |point| point.max_lag_us as f64 / 1e6),
        recovery_time: status.point.and_then(|point| known(point.time.to_unix_us())),
        problem: status.problem,
        timeline: status.lineage.timeline,
        restore_time: known(status.lineage.restored.to_unix_us()),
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

/// Lists the backups with their retention, their last verification, the regional standbys, and the progress of jobs.
#[utoipa::path(get, path = "/v1/clusters/{cluster}/backups", params(("cluster" = String, Path)),
    responses((status = 200, body = BackupsResource), openapi::Failures))]
async fn list_backups(State(admin): Shared, Path(cluster): Path<String>, headers: HeaderMap) -> Answer {
    admin.check(&headers, Scope::Read, &cluster)?;
    Ok(json(&BackupsResource::of_service(&cluster, &admin.backups).await?))
}

/// Changes the retention of backups, which is stored with the database. Backups beyond it expire with the next backup.
#[utoipa::path(put, path = "/v1/clusters/{cluster}/backupRetention", params(("cluster" = String, Path)),
    request_body = BackupRetentionRequest, responses((status = 200, body = BackupRetentionChange), openapi::Failures))]
async fn set_backup_retention(
    State(admin): Shared,
    Path(cluster): Path<String>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
    bytes: axum::body::Bytes,
) -> Answer {
    admin.check(&headers, Scope::Operate, &cluster)?;
    Query::parse_immediate(query.as_deref(), &[])?;
    let request: BackupRetentionRequest = body(&bytes)?;
    let period = Duration::from_secs(seconds("retention", &request.retention)?);
    let change = admin.backups.change_retention(period, request.confirm).await?;
    Ok(json(&BackupRetentionChange::of(&cluster, &change, request.confirm)))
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
async fn verify_backup(admin: &Admin, backup: &str) -> Answer {
    let id = if backup == "latest" { None } else { Some(backup_id(backup)?) };
    Ok(json(&BackupJob::of(&admin.backups.start_verification(id).await?)))
}

/// Keeps a backup until it is released, whatever the retention.
#[utoipa::path(post, path = "/v1/clusters/{cluster}/backups/{backup}:hold",
    params(("cluster" = String, Path), ("backup" = String, Path)), responses((status = 200), openapi::Failures))]
async fn hold_backup(admin: &Admin, id: u64) -> Result<(), BackupError> {
    admin.backups.hold(id).await
}

/// Ends the hold of a backup.
#[utoipa::path(post, path = "/v1/clusters/{cluster}/backups/{backup}:release",
    params(("cluster" = String, Path), ("backup" = String, Path)), responses((status = 200), openapi::Failures))]
async fn release_backup(admin: &Admin, id: u64) -> Result<(), BackupError> {
    admin.backups.release(id).await
}

/// Brings a deleted or expired backup back, and holds it.
#[utoipa::path(post, path = "/v1/clusters/{cluster}/backups/{backup}:undelete",
    params(("cluster" = String, Path), ("backup" = String, Path)), responses((status = 200), openapi::Failures))]
async fn undelete_backup(admin: &Admin, id: u64) -> Result<(), BackupError> {
    admin.backups.undelete(id).await
}

/// Deletes a backup permanently, also one that is deleted already, and the objects that no other backup needs.
#[utoipa::path(post, path = "/v1/clusters/{cluster}/backups/{backup}:purge",
    params(("cluster" = String, Path), ("backup" = String, Path)), responses((status = 200), openapi::Failures))]
async fn purge_backup(admin: &Admin, id: u64) -> Result<(), BackupError> {
    admin.backups.purge(id).await
}

/// Runs the custom method that follows the colon in `target`.
async fn act_on_backup(
    State(admin): Shared,
    Path((cluster, target)): Path<(String, String)>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> Answer {
    admin.check(&headers, Scope::Operate, &cluster)?;
    Query::parse_immediate(query.as_deref(), &[])?;
    match target.split_once(':') {
        Some((backup, "verify")) => return verify_backup(&admin, backup).await,
        Some((backup, "hold")) => hold_backup(&admin, backup_id(backup)?).await?,
        Some((backup, "release")) => release_backup(&admin, backup_id(backup)?).await?,
        Some((backup, "undelete")) => undelete_backup(&admin, backup_id(backup)?).await?,
        Some((backup, "purge")) => purge_backup(&admin, backup_id(backup)?).await?,
        _ => {
            let message = "POST needs :verify, :hold, :release, :undelete or :purge after the number";
            return Err(ErrorBody::new(StatusCode::NOT_FOUND, "NOT_FOUND", message));
        }
    }
    Ok(json(&serde_json::Map::new()))
}

/// Deletes a backup. It can be undeleted for seven days.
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
