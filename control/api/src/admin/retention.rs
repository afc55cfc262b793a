//! The retention of the database and of branches, and leases, over HTTP.

use std::time::Duration;

use alluvium_cluster::branches::policy::PolicyChange;
use alluvium_directory::policy::{HistoryPolicy, PolicyOrigin, RetentionOptions};
use axum::body::Bytes;
use axum::extract::{Path, RawQuery, State};
use axum::http::HeaderMap;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::branches::{body, expiry, position, seconds};
use super::deleted::DeletedResource;
use super::error::ErrorBody;
use super::query::Query;
use super::resource::{Branch, Retention, time};
use super::{Answer, Scope, Shared, json, openapi};

/// A lease, which keeps the history of a branch readable from an LSN onward, regardless of retention. Output fields are ignored
/// in requests.
#[derive(Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct Lease {
    /// Output. `clusters/{cluster}/branches/{branch}/leases/{lease}`
    pub name: String,
    /// The oldest LSN that stays readable, such as `0/16B3748`.
    pub lsn: String,
    /// The expiry time in RFC 3339 format, at most one day ahead. Only the lease of a restore point can lack one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expire_time: Option<String>,
    /// Input only. The time until expiry, such as `3600s`, instead of `expireTime`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ttl: Option<String>,
}

/// The leases of a branch.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct Leases {
    pub leases: Vec<Lease>,
}

impl Lease {
    fn of(cluster: &str, branch: &str, found: &alluvium_cluster::Lease) -> Lease {
        Lease {
            name: format!("clusters/{cluster}/branches/{branch}/leases/{}", found.name),
            lsn: found.lsn.to_string(),
            expire_time: found.expires.map(|at| time(at.to_unix_us())),
            ttl: None,
        }
    }
}

/// The stored policy for history and deletions. History is removed only when it exceeds both `bytes` and `time`.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct RetentionPolicy {
    /// The amount of log for which history is kept.
    pub bytes: u64,
    /// The time for which history is kept, such as `604800s`.
    pub time: String,
    /// The time for which a deleted or expired branch or restore point can be undeleted.
    pub keep_deleted: String,
    /// The source of the database's policy: `DEFAULT`, `OPTION` of a page server, or `COMMAND`.
    pub origin: String,
}

/// A change of the policy. The values that it does not give stay as they are.
#[derive(Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct RetentionChange {
    /// The branch that gets a retention of its own. Without it, the policy of the database is changed.
    pub branch: Option<String>,
    /// Give the branch the retention of the database again.
    pub inherit: bool,
    /// The amount of log for which history is kept.
    pub bytes: Option<u64>,
    /// The time for which history is kept, such as `604800s`.
    pub time: Option<String>,
    /// The time for which a deleted or expired branch or restore point can be undeleted. A branch has no value of its own.
    pub keep_deleted: Option<String>,
}

/// The effect of a change of the policy.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct RetentionEffect {
    /// The policy that applies afterwards, to the database or to the branch.
    pub policy: RetentionPolicy,
    /// The branches that may lose history which they have now.
    pub lost_history: Vec<LostHistory>,
    /// The deleted branches and restore points that are purged.
    pub purged: Vec<DeletedResource>,
}

/// History that a change gives up. Leases, restore points and a retention in bytes may keep some of it.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct LostHistory {
    /// The branch's name, or the number of a deleted branch.
    pub branch: String,
    /// The time of its oldest state. It is looked up for twenty branches at most.
    pub earliest_time: Option<String>,
    /// The time from which its history is still kept.
    pub kept_from_time: String,
}

impl RetentionPolicy {
    fn of(policy: &HistoryPolicy) -> RetentionPolicy {
        let origin = match policy.origin {
            PolicyOrigin::Default => "DEFAULT",
            PolicyOrigin::Option => "OPTION",
            PolicyOrigin::Command => "COMMAND",
        };
        RetentionPolicy {
            bytes: policy.retention.bytes,
            time: format!("{}s", policy.retention.time_us / 1_000_000),
            keep_deleted: format!("{}s", policy.keep_deleted.as_secs()),
            origin: origin.to_owned(),
        }
    }
}

impl RetentionChange {
    fn checked(self) -> Result<PolicyChange, ErrorBody> {
        let time_s = self.time.map(|time| seconds("time", &time)).transpose()?;
        let retention = RetentionOptions { bytes: self.bytes, time_us: time_s.map(|time_s| time_s * 1_000_000) };
        let keep_deleted = self.keep_deleted.map(|time| seconds("keepDeleted", &time)).transpose()?;
        match self.branch {
            Some(_) if keep_deleted.is_some() => Err(ErrorBody::invalid("keepDeleted applies to the whole database")),
            Some(_) if self.inherit != retention.is_empty() => {
                Err(ErrorBody::invalid("a branch needs either inherit, or bytes or time"))
            }
            Some(branch) => Ok(PolicyChange::Branch { branch, retention: (!self.inherit).then_some(retention) }),
            None if self.inherit => Err(ErrorBody::invalid("inherit needs a branch")),
            None if retention.is_empty() && keep_deleted.is_none() => {
                Err(ErrorBody::invalid("the body changes nothing"))
            }
            None => Ok(PolicyChange::Database { retention, keep_deleted: keep_deleted.map(Duration::from_secs) }),
        }
    }
}

/// Returns the database's policy for history and deletions.
#[utoipa::path(get, path = "/v1/clusters/{cluster}/retention", params(("cluster" = String, Path)),
    responses((status = 200, body = RetentionPolicy), openapi::Failures))]
pub(super) async fn get_policy(State(admin): Shared, Path(cluster): Path<String>, headers: HeaderMap) -> Answer {
    admin.check(&headers, Scope::Read, &cluster)?;
    Ok(json(&RetentionPolicy::of(&admin.storage.policy().await?)))
}

/// Changes how much history the database or one branch retains, and reports what the change discards.
#[utoipa::path(patch, path = "/v1/clusters/{cluster}/retention", params(("cluster" = String, Path),
        ("validateOnly" = Option<bool>, Query, description = "Return the effect without making the change")),
    request_body = RetentionChange, responses((status = 200, body = RetentionEffect), openapi::Failures))]
pub(super) async fn change_policy(
    State(admin): Shared,
    Path(cluster): Path<String>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
    bytes: Bytes,
) -> Answer {
    admin.check(&headers, Scope::Operate, &cluster)?;
    let query = Query::parse_immediate(query.as_deref(), &["validateOnly"])?;
    let change = body::<RetentionChange>(&bytes)?.checked()?;
    let effect = match query.validate_only {
        true => admin.storage.preview(&change).await?,
        false => admin.storage.change_policy(&change).await?,
    };
    let lost_history = effect.history.into_iter().map(|loss| LostHistory {
        branch: loss.branch,
        earliest_time: loss.earliest.map(|at| time(at.to_unix_us())),
        kept_from_time: time(loss.kept_from.to_unix_us()),
    });
    Ok(json(&RetentionEffect {
        policy: RetentionPolicy::of(&effect.policy),
        lost_history: lost_history.collect(),
        purged: effect.purged.iter().map(|deleted| DeletedResource::of(deleted, &effect.policy)).collect(),
    }))
}

/// Sets the retention of a branch without a preview. History that it no longer covers is removed by the next garbage collection.
#[utoipa::path(put, path = "/v1/clusters/{cluster}/branches/{branch}/retention",
    params(("cluster" = String, Path), ("branch" = String, Path)),
    request_body = Retention, responses((status = 200, body = Branch), openapi::Failures))]
pub(super) async fn set_retention(
    State(admin): Shared,
    Path((cluster, branch)): Path<(String, String)>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
    bytes: Bytes,
) -> Answer {
    admin.check(&headers, Scope::Operate, &cluster)?;
    Query::parse_immediate(query.as_deref(), &[])?;
    let retention = match body(&bytes)? {
        Retention { bytes: None, time: None } => None,
        Retention { bytes: Some(bytes), time: Some(time) } => {
            Some(RetentionOptions { bytes: Some(bytes), time_us: Some(seconds("time", &time)? * 1_000_000) })
        }
        Retention { .. } => return Err(ErrorBody::invalid("set both bytes and time, or neither")),
    };
    admin.storage.change_policy(&PolicyChange::Branch { branch: branch.clone(), retention }).await?;
    admin.answer_branch(&admin.storage.branch(&branch).await?).await
}

/// Lists the leases of a branch, including those of restore points (`point:…`) and long queries (`node-…`).
#[utoipa::path(get, path = "/v1/clusters/{cluster}/branches/{branch}/leases",
    params(("cluster" = String, Path), ("branch" = String, Path)),
    responses((status = 200, body = Leases), openapi::Failures))]
pub(super) async fn list_leases(
    State(admin): Shared,
    Path((cluster, branch)): Path<(String, String)>,
    headers: HeaderMap,
) -> Answer {
    admin.check(&headers, Scope::Read, &cluster)?;
    let found = admin.storage.leases(&branch).await?;
    Ok(json(&Leases { leases: found.iter().map(|lease| Lease::of(&cluster, &branch, lease)).collect() }))
}

/// Creates or renews a lease.
#[utoipa::path(put, path = "/v1/clusters/{cluster}/branches/{branch}/leases/{lease}",
    params(("cluster" = String, Path), ("branch" = String, Path), ("lease" = String, Path)),
    request_body = Lease, responses((status = 200, body = Lease), openapi::Failures))]
pub(super) async fn put_lease(
    State(admin): Shared,
    Path((cluster, branch, name)): Path<(String, String, String)>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
    bytes: Bytes,
) -> Answer {
    admin.check(&headers, Scope::Operate, &cluster)?;
    Query::parse_immediate(query.as_deref(), &[])?;
    let given: Lease = body(&bytes)?;
    let until = admin.storage.time_of(expiry(given.expire_time.as_deref(), given.ttl.as_deref())?).await?;
    let until = until.ok_or_else(|| ErrorBody::invalid("a lease needs expireTime or ttl"))?;
    let taken = admin.storage.lease(&branch, &name, position(&given.lsn)?, until).await?;
    Ok(json(&Lease::of(&cluster, &branch, &taken)))
}

/// Releases a lease.
#[utoipa::path(delete, path = "/v1/clusters/{cluster}/branches/{branch}/leases/{lease}",
    params(("cluster" = String, Path), ("branch" = String, Path), ("lease" = String, Path)),
    responses((status = 200), openapi::Failures))]
pub(super) async fn delete_lease(
    State(admin): Shared,
    Path((cluster, branch, name)): Path<(String, String, String)>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> Answer {
    admin.check(&headers, Scope::Operate, &cluster)?;
    Query::parse_immediate(query.as_deref(), &[])?;
    admin.storage.release(&branch, &name).await?;
    Ok(json(&serde_json::Map::new()))
}
