//! Deleted branches and restore points over HTTP.

use alluvium_cluster::branches::deleted::{Deleted, Kind};
use alluvium_cluster::health::actor;
use alluvium_directory::policy::HistoryPolicy;
use axum::body::Bytes;
use axum::extract::{Path, RawQuery, State};
use axum::http::{HeaderMap, StatusCode};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::branches::body;
use super::error::ErrorBody;
use super::query::Query;
use super::resource::time;
use super::{Admin, Answer, Scope, Shared, json, openapi};

/// A deleted or expired branch or restore point that can be undeleted.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct DeletedResource {
    /// `branch` or `restore point`.
    pub kind: String,
    /// Its identifier among the deleted ones. That of a branch is its number.
    pub id: String,
    /// The name that it had.
    pub former_name: String,
    /// The number of the branch, or of the restore point's branch.
    pub branch_number: u64,
    /// The time of its deletion, or of the first start after a restore of the cluster. Empty just after such a restore.
    pub delete_time: String,
    /// The time from which it is purged. Empty like `deleteTime`.
    pub purge_time: String,
}

/// The deleted branches or restore points.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct DeletedResources {
    pub deleted: Vec<DeletedResource>,
}

/// The options for bringing back a branch or restore point.
#[derive(Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct UndeleteRequest {
    /// Its new name; by default the former one.
    pub new_name: Option<String>,
}

/// A branch or restore point that has been undeleted.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct Undeleted {
    /// The resource's name, such as `clusters/{cluster}/branches/{branch}`.
    pub name: String,
}

impl DeletedResource {
    pub(super) fn of(found: &Deleted, policy: &HistoryPolicy) -> DeletedResource {
        DeletedResource {
            kind: found.kind.noun().to_owned(),
            id: found.id.clone(),
            former_name: found.name.clone(),
            branch_number: found.branch.0,
            delete_time: time(found.since.to_unix_us()),
            purge_time: time(found.purge_time(policy).to_unix_us()),
        }
    }
}

fn not_found(message: String) -> ErrorBody {
    ErrorBody::new(StatusCode::NOT_FOUND, "NOT_FOUND", message)
}

fn kind_of(collection: &str) -> Result<Kind, ErrorBody> {
    match collection {
        "branches" => Ok(Kind::Branch),
        "restorePoints" => Ok(Kind::RestorePoint),
        _ => Err(not_found(format!("{collection:?} is neither branches nor restorePoints"))),
    }
}

impl Admin {
    /// Deletes a live branch or restore point, permanently if the query has `purge=true`.
    pub(super) async fn delete(&self, kind: Kind, name: &str, query: Option<&str>) -> Answer {
        match Query::parse_immediate(query, &["purge"])?.purge {
            true => self.storage.delete_and_purge(kind, name).await?,
            false => self.storage.delete(kind, name).await?,
        }
        Ok(json(&serde_json::Map::new()))
    }
}

/// Lists the deleted and expired branches or restore points that can be undeleted. The collection is `branches` or `restorePoints`.
#[utoipa::path(get, path = "/v1/clusters/{cluster}/deleted/{collection}",
    params(("cluster" = String, Path), ("collection" = String, Path)),
    responses((status = 200, body = DeletedResources), openapi::Failures))]
pub(super) async fn list_deleted(
    State(admin): Shared,
    Path((cluster, collection)): Path<(String, String)>,
    headers: HeaderMap,
) -> Answer {
    admin.check(&headers, Scope::Read, &cluster)?;
    let kind = kind_of(&collection)?;
    let policy = admin.storage.policy().await?;
    let mut found = admin.storage.deleted().await?;
    found.retain(|deleted| deleted.kind == kind);
    Ok(json(&DeletedResources { deleted: found.iter().map(|deleted| DeletedResource::of(deleted, &policy)).collect() }))
}

/// Brings back a branch with its restore points, or one restore point. It is given by its id, or by its former name if that is unique.
/// It has no expiry time afterwards.
#[utoipa::path(post, path = "/v1/clusters/{cluster}/deleted/{collection}/{id}:undelete",
    params(("cluster" = String, Path), ("collection" = String, Path), ("id" = String, Path)),
    request_body = UndeleteRequest, responses((status = 200, body = Undeleted), openapi::Failures))]
pub(super) async fn undelete(
    State(admin): Shared,
    Path((cluster, collection, target)): Path<(String, String, String)>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
    bytes: Bytes,
) -> Answer {
    admin.check(&headers, Scope::Operate, &cluster)?;
    let Some(id) = target.strip_suffix(":undelete") else {
        return Err(not_found(format!("POST needs a verb after the name: {target}:undelete")));
    };
    Query::parse_immediate(query.as_deref(), &[])?;
    let given: UndeleteRequest = body(&bytes)?;
    let deleted = admin.storage.find_deleted(kind_of(&collection)?, id).await?;
    let new_name = given.new_name.unwrap_or_else(|| deleted.name.clone());
    let name = format!("clusters/{cluster}/{collection}/{new_name}");
    // A task of its own: a caller that disconnects must not leave a restore point that holds no history.
    let undeleting = tokio::spawn(actor::carry(async move { admin.storage.undelete(&deleted, &new_name).await }));
    let failed = |_| ErrorBody::new(StatusCode::INTERNAL_SERVER_ERROR, "INTERNAL", "the request has ended abnormally");
    undeleting.await.map_err(failed)??;
    Ok(json(&Undeleted { name }))
}

/// Purges a deleted branch with its restore points, or one deleted restore point. This is permanent.
#[utoipa::path(delete, path = "/v1/clusters/{cluster}/deleted/{collection}/{id}",
    params(("cluster" = String, Path), ("collection" = String, Path), ("id" = String, Path)),
    responses((status = 200), openapi::Failures))]
pub(super) async fn purge(
    State(admin): Shared,
    Path((cluster, collection, id)): Path<(String, String, String)>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> Answer {
    admin.check(&headers, Scope::Operate, &cluster)?;
    Query::parse_immediate(query.as_deref(), &[])?;
    admin.storage.purge(&admin.storage.find_deleted(kind_of(&collection)?, &id).await?).await?;
    Ok(json(&serde_json::Map::new()))
}
