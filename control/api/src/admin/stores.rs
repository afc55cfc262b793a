//! Named stores over HTTP. Credentials occur only in the type of the request.

use alluvium_cluster::NamedStore;
use alluvium_objects::Bucket;
use axum::body::Bytes;
use axum::extract::{Path, RawQuery, State};
use axum::http::HeaderMap;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::error::ErrorBody;
use super::query::Query;
use super::resource::time;
use super::{Answer, Scope, Shared, json, openapi};

/// A bucket that COPY reads and writes by name.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct Store {
    /// `clusters/{cluster}/stores/{store}`
    pub name: String,
    /// The bucket and the prefix.
    pub url: String,
    /// The address of the service, unless it is the provider's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub endpoint: Option<String>,
    /// The region of an S3 bucket.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub region: Option<String>,
    /// The creation time.
    pub create_time: String,
    /// Whether a disaster recovery or a promotion has made the store read-only. Adding it again ends that.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub read_only: bool,
}

/// The definition of a named store.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct StoreRequest {
    /// `s3://bucket/prefix`, `gs://bucket/prefix` or `az://container/prefix`
    pub url: String,
    /// The address of the service, unless it is the provider's.
    pub endpoint: Option<String>,
    /// The region of an S3 bucket.
    pub region: Option<String>,
    /// The text of the credentials file. No response contains it.
    pub credentials: String,
}

/// The named stores.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct Stores {
    /// The stores, by name.
    pub stores: Vec<Store>,
}

impl Store {
    fn of(cluster: &str, found: NamedStore) -> Option<Store> {
        let Bucket { url, endpoint, region, .. } = found.bucket?;
        let name = format!("clusters/{cluster}/stores/{}", found.name);
        Some(Store { name, url, endpoint, region, create_time: time(found.created_us), read_only: found.is_detached })
    }
}

/// Lists the named stores.
#[utoipa::path(get, path = "/v1/clusters/{cluster}/stores", params(("cluster" = String, Path)),
    responses((status = 200, body = Stores), openapi::Failures))]
pub(super) async fn list_stores(State(admin): Shared, Path(cluster): Path<String>, headers: HeaderMap) -> Answer {
    admin.check(&headers, Scope::Read, &cluster)?;
    let stores = admin.storage.stores().await?.into_iter().filter_map(|found| Store::of(&cluster, found)).collect();
    Ok(json(&Stores { stores }))
}

/// Adds a named store, or replaces the credentials of one with the same address.
#[utoipa::path(put, path = "/v1/clusters/{cluster}/stores/{store}",
    params(("cluster" = String, Path), ("store" = String, Path)),
    request_body = StoreRequest, responses((status = 200, body = Store), openapi::Failures))]
pub(super) async fn put_store(
    State(admin): Shared,
    Path((cluster, name)): Path<(String, String)>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
    bytes: Bytes,
) -> Answer {
    admin.check(&headers, Scope::Operate, &cluster)?;
    Query::parse_immediate(query.as_deref(), &[])?;
    // The parser's message may quote the credentials.
    let StoreRequest { url, endpoint, region, credentials } = serde_json::from_slice(&bytes).map_err(|_| {
        ErrorBody::invalid("invalid request body: expected url, credentials, and optionally endpoint and region")
    })?;
    let store =
        admin.storage.put_store(&name, Bucket { url, endpoint, region, credentials: Some(credentials) }).await?;
    Ok(json(&Store::of(&cluster, store)))
}

/// Removes a named store and the privileges on it. Its objects stay.
#[utoipa::path(delete, path = "/v1/clusters/{cluster}/stores/{store}",
    params(("cluster" = String, Path), ("store" = String, Path)),
    responses((status = 200), openapi::Failures))]
pub(super) async fn delete_store(
    State(admin): Shared,
    Path((cluster, name)): Path<(String, String)>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> Answer {
    admin.check(&headers, Scope::Operate, &cluster)?;
    Query::parse_immediate(query.as_deref(), &[])?;
    admin.storage.remove_store(&name).await?;
    Ok(json(&serde_json::Map::new()))
}
