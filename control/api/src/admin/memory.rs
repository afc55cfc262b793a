//! Cache nodes and the sizes of computes over HTTP.

use alluvium_cluster::memory::CacheNodeStatus;
use axum::body::Bytes;
use axum::extract::{Path, RawQuery, State};
use axum::http::HeaderMap;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::error::ErrorBody;
use super::resource::Node;
use super::{Answer, Scope, Shared, json, openapi};

/// A process of `alluvium cache`, which holds a page cache for all computes. It joins the cluster when it starts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct CacheNode {
    /// `clusters/{cluster}/cacheNodes/{node}`
    pub name: String,
    /// The address for computes: host:port.
    pub address: String,
    /// The zone.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub zone: String,
    /// The size of the cache.
    pub memory_bytes: u64,
    /// The maximum size to which it can be resized.
    pub max_memory_bytes: u64,
    /// The memory in use, accurate to a few percent of the size.
    pub used_bytes: u64,
    /// `READY`, or `GONE` when it has been silent for two seconds.
    pub state: String,
}

impl CacheNode {
    /// Converts the status of a cache node to its API resource.
    pub fn of(cluster: &str, CacheNodeStatus { name, record, is_present }: CacheNodeStatus) -> CacheNode {
        CacheNode {
            name: format!("clusters/{cluster}/cacheNodes/{name}"),
            address: record.address,
            zone: record.zone,
            memory_bytes: record.memory_bytes,
            max_memory_bytes: record.max_memory_bytes,
            used_bytes: record.used_bytes,
            state: if is_present { "READY" } else { "GONE" }.to_owned(),
        }
    }
}

/// Lists the cache nodes.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct CacheNodes {
    pub cache_nodes: Vec<CacheNode>,
}

/// A request to resize a process.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Resize {
    /// The new size, at most the process's `--max-memory`.
    pub memory_bytes: u64,
}

fn refuse_parameters(query: Option<String>) -> Result<(), ErrorBody> {
    query.map_or(Ok(()), |_| Err(ErrorBody::invalid("this request has no parameters")))
}

fn wanted_bytes(query: Option<String>, body: &[u8]) -> Result<u64, ErrorBody> {
    refuse_parameters(query)?;
    let resize = serde_json::from_slice::<Resize>(body);
    Ok(resize.map_err(|error| ErrorBody::invalid(format!("invalid request body: {error}")))?.memory_bytes)
}

/// Lists the cache nodes.
#[utoipa::path(get, path = "/v1/clusters/{cluster}/cacheNodes", params(("cluster" = String, Path)),
    responses((status = 200, body = CacheNodes), openapi::Failures))]
pub(super) async fn list_cache_nodes(State(admin): Shared, Path(cluster): Path<String>, headers: HeaderMap) -> Answer {
    admin.check(&headers, Scope::Read, &cluster)?;
    let nodes = admin.computes.memory().cache_nodes().await?;
    Ok(json(&CacheNodes { cache_nodes: nodes.into_iter().map(|node| CacheNode::of(&cluster, node)).collect() }))
}

/// Resizes a cache node, and responds when that is done. With 0 it holds no pages and gets no requests. The size persists
/// across restarts.
#[utoipa::path(patch, path = "/v1/clusters/{cluster}/cacheNodes/{node}",
    params(("cluster" = String, Path), ("node" = String, Path)),
    request_body = Resize, responses((status = 200, body = CacheNode), openapi::Failures))]
pub(super) async fn resize_cache_node(
    State(admin): Shared,
    Path((cluster, node)): Path<(String, String)>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
    body: Bytes,
) -> Answer {
    admin.check(&headers, Scope::Operate, &cluster)?;
    let bytes = wanted_bytes(query, &body)?;
    Ok(json(&CacheNode::of(&cluster, admin.computes.memory().resize_cache_node(&node, bytes).await?)))
}

/// Removes a cache node that no longer runs. This also happens automatically after ten minutes.
#[utoipa::path(delete, path = "/v1/clusters/{cluster}/cacheNodes/{node}",
    params(("cluster" = String, Path), ("node" = String, Path)), responses((status = 200), openapi::Failures))]
pub(super) async fn delete_cache_node(
    State(admin): Shared,
    Path((cluster, node)): Path<(String, String)>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> Answer {
    admin.check(&headers, Scope::Operate, &cluster)?;
    refuse_parameters(query)?;
    admin.computes.memory().remove_cache_node(&node).await?;
    Ok(json(&serde_json::Map::new()))
}

/// Resizes the memory of a running compute without interrupting its sessions. The size persists across restarts.
#[utoipa::path(patch, path = "/v1/clusters/{cluster}/nodes/{node}",
    params(("cluster" = String, Path), ("node" = String, Path)),
    request_body = Resize, responses((status = 200, body = Node), openapi::Failures))]
pub(super) async fn resize_node(
    State(admin): Shared,
    Path((cluster, node)): Path<(String, String)>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
    body: Bytes,
) -> Answer {
    admin.check(&headers, Scope::Operate, &cluster)?;
    let bytes = wanted_bytes(query, &body)?;
    Ok(json(&Node::of(&admin.computes.memory().resize_compute(&node, bytes).await?)))
}
