//! Retention and leases of branches over HTTP.

use axum::body::Bytes;
use axum::extract::{Path, RawQuery, State};
use axum::http::HeaderMap;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::branches::{body, position, seconds};
use super::error::ErrorBody;
use super::query::Query;
use super::resource::{Branch, Retention, time};
use super::{Answer, Scope, Shared, json, openapi};

/// A lease, which keeps the history of a branch readable from an LSN onward, regardless of retention. Output fields are ignored
/// in requests.
#[derive(Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub(super) struct Lease {
    /// Output. `clusters/{cluster}/branches/{branch}/leases/{lease}`
    name: String,
    /// The oldest LSN that stays readable, such as `0/16B3748`.
    lsn: String,
    /// The expiry time in RFC 3339 format, at most one day ahead. Only the lease of a restore point can lack one.
    #[serde(skip_serializing_if = "Option::is_none")]
    expire_time: Option<String>,
    /// Input only. The time until expiry, such as `3600s`, instead of `expireTime`.
    #[serde(skip_serializing_if = "Option::is_none")]
    ttl: Option<String>,
}

/// The leases of a branch.
#[derive(Serialize, ToSchema)]
pub(super) struct Leases {
    leases: Vec<Lease>,
}

impl Lease {
    fn of(cluster: &str, branch: &str, found: &alluvium_cluster::Lease) -> Lease {
        Lease {
            name: format!("clusters/{cluster}/branches/{branch}/leases/{}", found.name),
            lsn: found.lsn.to_string(),
            expire_time: found.expires_us.map(time),
            ttl: None,
        }
    }
}

/// Sets the retention of a branch. History that it no longer covers is removed by the next garbage collection.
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
            Some(alluvium_pageserver::compaction::Retention { bytes, time_us: seconds("time", &time)? * 1_000_000 })
        }
        Retention { .. } => return Err(ErrorBody::invalid("set both bytes and time, or neither")),
    };
    admin.answer_branch(&admin.storage.set_retention(&branch, retention).await?).await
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
    let until_us = admin.expiry(given.expire_time.as_deref(), given.ttl.as_deref())?;
    let until_us = until_us.ok_or_else(|| ErrorBody::invalid("a lease needs expireTime or ttl"))?;
    let taken = admin.storage.lease(&branch, &name, position(&given.lsn)?, until_us).await?;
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
