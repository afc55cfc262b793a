//! Branches over HTTP.

use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use alluvium_cluster::branches::deleted::Kind;
use alluvium_cluster::health::actor;
use alluvium_cluster::{BranchStatus, Expiry, InstanceStatus, InstanceType, NodeState, Source};
use alluvium_directory::branches::BranchPoint;
use alluvium_directory::terms::{ResourceLimits, Terms};
use axum::body::Bytes;
use axum::extract::{Path, RawQuery, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use futures::future::try_join_all;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::connection_string::connection_string;
use super::error::ErrorBody;
use super::query::Query;
use super::resource::{Branch, time};
use super::{Admin, Allowed, Answer, Scope, json, openapi};

/// The branch through whose primary clients reach all other branches.
pub(super) const MAIN: &str = "main";

/// The target of a restore: `restorePoint`, or a point in the history of `source`.
#[derive(Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct RestoreRequest {
    /// The branch whose history is used; by default the restored branch. Without `time` and `lsn`, its current state is used.
    pub source: Option<String>,
    /// A time in RFC 3339 format.
    pub time: Option<String>,
    /// An LSN, such as `0/16B3748`.
    pub lsn: Option<String>,
    /// The name of a restore point.
    pub restore_point: Option<String>,
    /// The name of the branch that saves the former state; by default `NAME-before-NUMBER`.
    pub save_as: Option<String>,
}

/// The result of a restore in place.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Restored {
    /// The restored branch.
    pub branch: Branch,
    /// The branch that holds the former state.
    pub saved: Branch,
}

/// The last commit at or before a given time.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct Commit {
    /// The commit LSN, such as `0/16B3748`.
    lsn: String,
    /// The commit time, in RFC 3339 format.
    commit_time: Option<String>,
}

/// A request's body; an empty one has the defaults.
pub(super) fn body<T: DeserializeOwned + Default>(bytes: &Bytes) -> Result<T, ErrorBody> {
    if bytes.is_empty() {
        return Ok(T::default());
    }
    serde_json::from_slice(bytes).map_err(|error| ErrorBody::invalid(format!("invalid request body: {error}")))
}

fn microseconds(field: &str, text: &str) -> Result<u64, ErrorBody> {
    let time = text.parse::<jiff::Timestamp>().ok().and_then(|time| u64::try_from(time.as_microsecond()).ok());
    time.ok_or_else(|| ErrorBody::invalid(format!("{field}: {text:?} is not a time such as 2026-11-20T14:00:00Z")))
}

/// The value of a field such as `3600s`.
pub(super) fn seconds(field: &str, text: &str) -> Result<u64, ErrorBody> {
    let seconds = text.strip_suffix('s').and_then(|seconds| seconds.parse::<u32>().ok()).map(u64::from);
    seconds.ok_or_else(|| ErrorBody::invalid(format!("{field}: {text:?} is not a number of seconds such as 3600s")))
}

/// The value of the field `lsn`.
pub(super) fn position<Lsn: FromStr>(lsn: &str) -> Result<Lsn, ErrorBody> {
    lsn.parse().map_err(|_| ErrorBody::invalid(format!("lsn: {lsn:?} is not an LSN such as 0/16B3748")))
}

/// The point that the fields `lsn` and `time` name.
pub(super) fn point(lsn: Option<&str>, time: Option<&str>) -> Result<BranchPoint, ErrorBody> {
    match (lsn, time) {
        (None, None) => Ok(BranchPoint::Now),
        (Some(lsn), None) => position(lsn).map(BranchPoint::At),
        (None, Some(time)) => microseconds("time", time).map(BranchPoint::Time),
        (Some(_), Some(_)) => Err(ErrorBody::invalid("lsn and time are mutually exclusive")),
    }
}

fn source(
    branch: Option<String>,
    default: &str,
    point: BranchPoint,
    restore_point: Option<String>,
) -> Result<Source, ErrorBody> {
    match restore_point {
        None => Ok(Source::Branch(branch.unwrap_or_else(|| default.to_owned()), point)),
        Some(name) if branch.is_none() && point == BranchPoint::Now => Ok(Source::RestorePoint(name)),
        Some(_) => Err(ErrorBody::invalid("restorePoint cannot be combined with a branch, lsn or time")),
    }
}

/// Text as a part of a URI.
pub fn percent_encoded(text: &str) -> String {
    let encoded = |byte: u8| match byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
        true => char::from(byte).to_string(),
        false => format!("%{byte:02X}"),
    };
    text.bytes().map(encoded).collect()
}

/// Returns the expiry that the fields `expireTime` and `ttl` specify.
pub(super) fn expiry(expire_time: Option<&str>, ttl: Option<&str>) -> Result<Expiry, ErrorBody> {
    match (expire_time, ttl) {
        (None, None) => Ok(Expiry::Never),
        (Some(time), None) => microseconds("expireTime", time).map(Expiry::At),
        (None, Some(ttl)) => Ok(Expiry::After(Duration::from_secs(seconds("ttl", ttl)?))),
        (Some(_), Some(_)) => Err(ErrorBody::invalid("expireTime and ttl are mutually exclusive")),
    }
}

/// The checked fields of a request to create a branch.
pub(crate) struct Creation {
    pub(crate) source: Source,
    pub(crate) expiry: Expiry,
    pub(crate) limits: ResourceLimits,
}

impl Creation {
    pub(crate) fn of(given: &Branch) -> Result<Creation, ErrorBody> {
        let point = point(given.lsn.as_deref(), given.time.as_deref())?;
        Ok(Creation {
            expiry: expiry(given.expire_time.as_deref(), given.ttl.as_deref())?,
            source: source(given.parent.clone(), MAIN, point, given.restore_point.clone())?,
            limits: given.limits.unwrap_or_default().checked()?,
        })
    }
}

/// The addresses that connection strings name.
enum ClientAddresses {
    /// The address of `--write-address`, which leads to every branch.
    Common(String),
    /// The primaries of these instances. That of `main` also serves the branches without an instance, but no others.
    OfPrimaries(Vec<InstanceStatus>),
}

impl ClientAddresses {
    fn of(&self, branch: &str) -> Option<&str> {
        let instances = match self {
            ClientAddresses::Common(address) => return Some(address),
            ClientAddresses::OfPrimaries(instances) => instances,
        };
        let primaries = instances.iter().filter(|found| found.instance.instance_type == InstanceType::Primary);
        let of = |branch: &str| primaries.clone().find(|found| found.branch_name == branch);
        let takes_writes = |state| matches!(state, NodeState::Primary | NodeState::Suspended);
        let mut nodes = of(branch).or_else(|| of(MAIN))?.nodes.iter();
        nodes.find(|found| found.is_present && takes_writes(found.node.state)).map(|found| found.node.address.as_str())
    }
}

impl Admin {
    async fn client_addresses(&self) -> ClientAddresses {
        match &self.write_address {
            Some(address) => ClientAddresses::Common(address.clone()),
            // If the instances cannot be read, branches are shown without connection strings.
            None => ClientAddresses::OfPrimaries(self.computes.instances().await.unwrap_or_default().0),
        }
    }

    async fn show_branch(&self, found: &BranchStatus, addresses: &ClientAddresses) -> Result<Branch, ErrorBody> {
        let shown = Branch::of(&self.cluster, found);
        if found.deleting {
            return Ok(shown);
        }
        Ok(Branch {
            allowed: Allowed::of(self.storage.allowance(found.id()).await?),
            earliest_restore_time: self.storage.earliest_time_us(found).await.map(time),
            connection_string: addresses.of(&found.name).map(|address| connection_string(address, &found.name)),
            // The log has just answered with the branch. Without this field, clients expect less of a restore than it does.
            former_name: self.storage.former_name(found.number).await.ok().flatten().filter(|name| *name != found.name),
            ..shown
        })
    }

    pub(super) async fn answer_branch(&self, found: &BranchStatus) -> Answer {
        Ok(json(&self.show_branch(found, &self.client_addresses().await).await?))
    }
}

/// Lists the branches.
#[utoipa::path(get, path = "/v1/clusters/{cluster}/branches", params(("cluster" = String, Path)),
    responses((status = 200, body = openapi::Branches), openapi::Failures))]
pub(super) async fn list_branches(
    State(admin): State<Arc<Admin>>,
    Path(cluster): Path<String>,
    headers: HeaderMap,
) -> Answer {
    admin.check(&headers, Scope::Read, &cluster)?;
    let (branches, _) = admin.storage.load().await?;
    let addresses = admin.client_addresses().await;
    let branches = try_join_all(branches.iter().map(|found| admin.show_branch(found, &addresses))).await?;
    Ok(json(&openapi::Branches { branches }))
}

/// Returns a branch.
#[utoipa::path(get, path = "/v1/clusters/{cluster}/branches/{branch}",
    params(("cluster" = String, Path), ("branch" = String, Path)),
    responses((status = 200, body = Branch), openapi::Failures))]
pub(super) async fn get_branch(
    State(admin): State<Arc<Admin>>,
    Path((cluster, branch)): Path<(String, String)>,
    headers: HeaderMap,
) -> Answer {
    admin.check(&headers, Scope::Read, &cluster)?;
    admin.answer_branch(&admin.storage.branch(&branch).await?).await
}

/// Returns the last commit at or before a time. A branch or restore for that time gets this state, or the same error.
#[utoipa::path(get, path = "/v1/clusters/{cluster}/branches/{branch}/commits/{time}",
    params(("cluster" = String, Path), ("branch" = String, Path), ("time" = String, Path, description = "As in RFC 3339")),
    responses((status = 200, body = Commit), openapi::Failures))]
pub(super) async fn get_commit(
    State(admin): State<Arc<Admin>>,
    Path((cluster, branch, at)): Path<(String, String, String)>,
    headers: HeaderMap,
) -> Answer {
    admin.check(&headers, Scope::Read, &cluster)?;
    let state = admin.storage.state_at(&branch, microseconds("time", &at)?).await?;
    Ok(json(&Commit { lsn: state.lsn.to_string(), commit_time: state.commit_us.map(time) }))
}

/// Creates a branch without copying data. Its connection string works as soon as the response arrives.
#[utoipa::path(post, path = "/v1/clusters/{cluster}/branches", params(("cluster" = String, Path),
        ("branchId" = String, Query, description = "The name of the new resource")),
    request_body = Branch, responses((status = 200, body = Branch), openapi::Failures))]
pub(super) async fn create_branch(
    State(admin): State<Arc<Admin>>,
    Path(cluster): Path<String>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
    bytes: Bytes,
) -> Answer {
    admin.check(&headers, Scope::Operate, &cluster)?;
    let query = Query::parse_immediate(query.as_deref(), &["branchId"])?;
    let name = query.branch_id.ok_or_else(|| ErrorBody::invalid("branchId is missing"))?;
    let given: Branch = body(&bytes)?;
    if given.masked {
        return Err(ErrorBody::invalid("a masked branch is created by branches:createMasked"));
    }
    let Creation { source, expiry, limits } = Creation::of(&given)?;
    let expires = admin.storage.time_of(expiry).await?;
    let terms = Terms { limits, ..Terms::default() };
    let made = admin.storage.create_with(&name, &source, expires, terms).await?;
    let mut wanted = given.allowed.unwrap_or_default();
    // The child of a masked branch admits all of its own roles anyway.
    if made.kind.is_masked() {
        wanted = Allowed { writable_stores: wanted.writable_stores, ..Allowed::default() };
    }
    if wanted.is_any()
        && let Err(error) = admin.allow(&made, &wanted).await
    {
        admin.storage.delete_and_purge(Kind::Branch, &made.number.to_string()).await?;
        return Err(error);
    }
    admin.answer_branch(&made).await
}

/// Sets the time at which a branch is deleted. Without `expireTime` and `ttl`, it never expires.
#[utoipa::path(patch, path = "/v1/clusters/{cluster}/branches/{branch}",
    params(("cluster" = String, Path), ("branch" = String, Path)),
    request_body = Branch, responses((status = 200, body = Branch), openapi::Failures))]
pub(super) async fn update_branch(
    State(admin): State<Arc<Admin>>,
    Path((cluster, branch)): Path<(String, String)>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
    bytes: Bytes,
) -> Answer {
    admin.check(&headers, Scope::Operate, &cluster)?;
    Query::parse_immediate(query.as_deref(), &[])?;
    let given: Branch = body(&bytes)?;
    let origin = [&given.parent, &given.lsn, &given.time, &given.restore_point];
    if origin.iter().any(|field| field.is_some()) || given.limits.is_some() || given.allowed.is_some() {
        return Err(ErrorBody::invalid("only expireTime and ttl can be changed"));
    }
    let expires = admin.storage.time_of(expiry(given.expire_time.as_deref(), given.ttl.as_deref())?).await?;
    admin.answer_branch(&admin.storage.set_expiry(&branch, expires).await?).await
}

/// Restores a branch in place. It keeps its name, address and instances, and its sessions end. Its former state is kept as another
/// branch.
#[utoipa::path(post, path = "/v1/clusters/{cluster}/branches/{branch}:restore",
    params(("cluster" = String, Path), ("branch" = String, Path)),
    request_body = RestoreRequest, responses((status = 200, body = Restored), openapi::Failures))]
pub(super) async fn restore_branch(
    State(admin): State<Arc<Admin>>,
    Path((cluster, target)): Path<(String, String)>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
    bytes: Bytes,
) -> Answer {
    admin.check(&headers, Scope::Operate, &cluster)?;
    // The router cannot tell the verbs apart, because they are part of the last segment.
    if let Some(name) = target.strip_suffix(":restart") {
        Query::parse_immediate(query.as_deref(), &[])?;
        return super::restart::restart_branch(&admin, name).await;
    }
    let Some(name) = target.strip_suffix(":restore").map(str::to_owned) else {
        let message = format!("POST needs a verb after the name: {target}:restore or :restart");
        return Err(ErrorBody::new(StatusCode::NOT_FOUND, "NOT_FOUND", message));
    };
    Query::parse_immediate(query.as_deref(), &[])?;
    let given: RestoreRequest = body(&bytes)?;
    let point = point(given.lsn.as_deref(), given.time.as_deref())?;
    let source = source(given.source, &name, point, given.restore_point)?;
    if source == Source::Branch(name.clone(), BranchPoint::Now) {
        return Err(ErrorBody::invalid("a restore needs time, lsn, restorePoint or another branch as its source"));
    }
    // A task of its own: a caller that disconnects must not stop the restore between its steps.
    let storage = admin.storage.clone();
    let restoring =
        tokio::spawn(actor::carry(async move { storage.restore(&name, &source, given.save_as.as_deref()).await }));
    let failed = |_| ErrorBody::new(StatusCode::INTERNAL_SERVER_ERROR, "INTERNAL", "the restore has ended abnormally");
    let (branch, saved) = restoring.await.map_err(failed)??;
    let addresses = admin.client_addresses().await;
    let branch = admin.show_branch(&branch, &addresses).await?;
    Ok(json(&Restored { branch, saved: admin.show_branch(&saved, &addresses).await? }))
}

/// Deletes a branch and its restore points. They can be undeleted until they are purged. Its descendants keep the history that they
/// have inherited.
#[utoipa::path(delete, path = "/v1/clusters/{cluster}/branches/{branch}",
    params(("cluster" = String, Path), ("branch" = String, Path),
        ("purge" = Option<bool>, Query, description = "Delete it permanently")),
    responses((status = 200), openapi::Failures))]
pub(super) async fn delete_branch(
    State(admin): State<Arc<Admin>>,
    Path((cluster, branch)): Path<(String, String)>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> Result<Response, ErrorBody> {
    admin.check(&headers, Scope::Operate, &cluster)?;
    admin.delete(Kind::Branch, &branch, query.as_deref()).await
}

/// Protects a branch against deletion, expiry and restore in place. Its expiry time is removed.
#[utoipa::path(put, path = "/v1/clusters/{cluster}/branches/{branch}/protection",
    params(("cluster" = String, Path), ("branch" = String, Path)),
    responses((status = 200, body = Branch), openapi::Failures))]
pub(super) async fn protect_branch(
    State(admin): State<Arc<Admin>>,
    Path((cluster, branch)): Path<(String, String)>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> Answer {
    admin.check(&headers, Scope::Operate, &cluster)?;
    Query::parse_immediate(query.as_deref(), &[])?;
    admin.answer_branch(&admin.storage.protect(&branch, true).await?).await
}

/// Ends the protection of a branch.
#[utoipa::path(delete, path = "/v1/clusters/{cluster}/branches/{branch}/protection",
    params(("cluster" = String, Path), ("branch" = String, Path)),
    responses((status = 200, body = Branch), openapi::Failures))]
pub(super) async fn unprotect_branch(
    State(admin): State<Arc<Admin>>,
    Path((cluster, branch)): Path<(String, String)>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> Answer {
    admin.check(&headers, Scope::Operate, &cluster)?;
    Query::parse_immediate(query.as_deref(), &[])?;
    admin.answer_branch(&admin.storage.protect(&branch, false).await?).await
}
