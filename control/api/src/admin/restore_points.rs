//! Restore points over HTTP.

use alluvium_cluster::BranchStatus;
use alluvium_cluster::branches::deleted::Kind;
use axum::body::Bytes;
use axum::extract::{Path, RawQuery, State};
use axum::http::HeaderMap;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::branches::{MAIN, body, expiry, point};
use super::error::ErrorBody;
use super::query::Query;
use super::resource::time;
use super::{Answer, Scope, Shared, json, openapi};

/// A named point in the history of a branch. History is kept from that point onward, regardless of retention. Output fields are
/// ignored in requests.
#[derive(Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct RestorePoint {
    /// Output. `clusters/{cluster}/restorePoints/{restorePoint}`
    pub name: String,
    /// The branch; `main` by default. After a restore in place, this is the branch that holds the former state.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub branch: Option<String>,
    /// The LSN. Without this and `time`, the end of the durable log.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lsn: Option<String>,
    /// The point in time, in RFC 3339 format.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time: Option<String>,
    /// The time at which the restore point is deleted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expire_time: Option<String>,
    /// Input only. The time until expiry, such as `3600s`, instead of `expireTime`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ttl: Option<String>,
    /// Output. The creation time.
    pub create_time: String,
}

/// Lists the restore points.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct RestorePoints {
    pub restore_points: Vec<RestorePoint>,
}

impl RestorePoint {
    fn of(cluster: &str, found: &alluvium_cluster::RestorePoint, branches: &[BranchStatus]) -> RestorePoint {
        RestorePoint {
            name: format!("clusters/{cluster}/restorePoints/{}", found.name),
            branch: branches.iter().find(|branch| branch.number == found.branch).map(|branch| branch.name.clone()),
            lsn: Some(found.position().to_string()),
            time: found.time_us.map(time),
            expire_time: found.expires.map(|at| time(at.to_unix_us())),
            ttl: None,
            create_time: time(found.created_us),
        }
    }
}

/// Lists the restore points.
#[utoipa::path(get, path = "/v1/clusters/{cluster}/restorePoints", params(("cluster" = String, Path)),
    responses((status = 200, body = RestorePoints), openapi::Failures))]
pub(super) async fn list_restore_points(
    State(admin): Shared,
    Path(cluster): Path<String>,
    headers: HeaderMap,
) -> Answer {
    admin.check(&headers, Scope::Read, &cluster)?;
    let points = admin.storage.restore_points().await?;
    let (branches, _) = admin.storage.load().await?;
    let restore_points = points.iter().map(|found| RestorePoint::of(&cluster, found, &branches)).collect();
    Ok(json(&RestorePoints { restore_points }))
}

/// Creates a restore point.
#[utoipa::path(post, path = "/v1/clusters/{cluster}/restorePoints", params(("cluster" = String, Path),
        ("restorePointId" = String, Query, description = "The name of the new resource")),
    request_body = RestorePoint, responses((status = 200, body = RestorePoint), openapi::Failures))]
pub(super) async fn create_restore_point(
    State(admin): Shared,
    Path(cluster): Path<String>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
    bytes: Bytes,
) -> Answer {
    admin.check(&headers, Scope::Operate, &cluster)?;
    let query = Query::parse_immediate(query.as_deref(), &["restorePointId"])?;
    let name = query.restore_point_id.ok_or_else(|| ErrorBody::invalid("restorePointId is missing"))?;
    let given: RestorePoint = body(&bytes)?;
    let branch = given.branch.as_deref().unwrap_or(MAIN);
    let at = point(given.lsn.as_deref(), given.time.as_deref())?;
    let expires = admin.storage.time_of(expiry(given.expire_time.as_deref(), given.ttl.as_deref())?).await?;
    let made = admin.storage.create_restore_point(&name, branch, at, expires).await?;
    let (branches, _) = admin.storage.load().await?;
    Ok(json(&RestorePoint::of(&cluster, &made, &branches)))
}

/// Deletes a restore point. It can be undeleted, and keeps its history, until it is purged.
#[utoipa::path(delete, path = "/v1/clusters/{cluster}/restorePoints/{restorePoint}",
    params(("cluster" = String, Path), ("restorePoint" = String, Path),
        ("purge" = Option<bool>, Query, description = "Delete it permanently")),
    responses((status = 200), openapi::Failures))]
pub(super) async fn delete_restore_point(
    State(admin): Shared,
    Path((cluster, name)): Path<(String, String)>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> Answer {
    admin.check(&headers, Scope::Operate, &cluster)?;
    admin.delete(Kind::RestorePoint, &name, query.as_deref()).await
}
