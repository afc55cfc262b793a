//! The log service over HTTP: its state and its members.

use alluvium_cluster::log_zones;
use axum::body::Bytes;
use axum::extract::{Path, RawQuery, State};
use axum::http::HeaderMap;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::parameters::{Parameters, request};
use super::{Answer, Shared};
use crate::admin::{Failures, Scope, json};

/// The log service.
#[derive(Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct LogService {
    /// The epoch of the primary of `main`.
    pub epoch: u64,
    /// The end of the durable log of `main`.
    pub durable_lsn: String,
    /// The Raft term.
    pub term: u64,
    /// The index of the last committed Raft entry.
    pub committed_index: u64,
    /// The index of the last entry in the leader's Raft log.
    pub last_index: u64,
    /// The members, as the leader sees them.
    pub nodes: Vec<LogNode>,
    /// The reason why the members are unknown. The three Raft fields are 0 then.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub nodes_error: Option<String>,
    /// Unreachable nodes, full disks, and zones whose loss would stop commits.
    pub warnings: Vec<String>,
}

/// A member of the log service.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct LogNode {
    /// The node ID.
    pub id: u64,
    /// The address: host:port.
    pub address: String,
    /// `LEADER`, `VOTER`, `LEARNER`, or `ABSENT` until the node has joined.
    pub role: String,
    /// `ACTIVE`, or `SILENT` if the leader has not heard from it within an election timeout.
    pub state: String,
    /// Raft entries that it is behind the leader.
    pub lag_entries: u64,
    /// A hexadecimal ID that changes when the node loses its disk.
    pub incarnation: String,
    /// The zone; empty if it has none.
    pub zone: String,
}

/// A log node to add.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewLogNode {
    /// The address at which it listens: host:port.
    pub address: String,
}

/// Returns the state of the log service and of each of its nodes.
#[utoipa::path(get, path = "/v1/clusters/{cluster}/log", params(("cluster" = String, Path)),
    responses((status = 200, body = LogService), Failures))]
pub(super) async fn get_log(State(console): Shared, Path(cluster): Path<String>, headers: HeaderMap) -> Answer {
    console.check(&headers, Scope::Read, &cluster)?;
    let (status, zones) = console.storage.log_state().await?;
    let silent = status.silent_nodes.iter().map(|address| format!("log node {address} is not responding"));
    let full = status.full_nodes.iter().map(|address| format!("log node {address} has a full disk"));
    let critical = log_zones::indispensable(&zones).into_iter();
    let critical = critical.map(|zone| format!("without zone {zone} the log nodes have no majority, and commits stop"));
    let log = LogService {
        epoch: status.epoch.0,
        durable_lsn: status.durable_lsn.to_string(),
        warnings: silent.chain(full).chain(critical).collect(),
        ..LogService::default()
    };
    let members = match console.backend.log_members().await {
        Ok(members) => members,
        Err(error) => return Ok(json(&LogService { nodes_error: Some(error.message), ..log })),
    };
    let nodes = members.nodes.into_iter().map(|node| LogNode {
        id: node.node_id,
        address: node.address,
        role: node.role.to_uppercase(),
        state: if node.is_active { "ACTIVE" } else { "SILENT" }.to_owned(),
        lag_entries: node.lag_entries,
        incarnation: format!("{:x}", node.incarnation),
        zone: zones.get(&node.node_id).map(|found| found.zone.clone()).unwrap_or_default(),
    });
    let term = members.term;
    let committed_index = members.committed_index;
    let last_index = members.last_index;
    Ok(json(&LogService { term, committed_index, last_index, nodes: nodes.collect(), ..log }))
}

/// Adds a log node. It votes once it runs and has caught up. `alluvium control` needs `--cluster-id` for this.
#[utoipa::path(put, path = "/v1/clusters/{cluster}/log/nodes/{node}", params(("cluster" = String, Path), ("node" = u64, Path)),
    request_body = NewLogNode, responses((status = 200), Failures))]
pub(super) async fn add_log_node(
    State(console): Shared,
    Path((cluster, node)): Path<(String, u64)>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
    body: Bytes,
) -> Answer {
    console.check(&headers, Scope::Operate, &cluster)?;
    let NewLogNode { address } = request(query, &body)?;
    alluvium_cluster::check_address(&address)?;
    console.backend.change_log_member(node, Some(&address)).await?;
    Ok(json(&serde_json::Map::new()))
}

/// Removes a log node, unless the others would have no live majority. `alluvium control` needs `--cluster-id` for this.
#[utoipa::path(delete, path = "/v1/clusters/{cluster}/log/nodes/{node}",
    params(("cluster" = String, Path), ("node" = u64, Path)), responses((status = 200), Failures))]
pub(super) async fn remove_log_node(
    State(console): Shared,
    Path((cluster, node)): Path<(String, u64)>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> Answer {
    console.check(&headers, Scope::Operate, &cluster)?;
    Parameters::parse(query.as_deref(), &[])?;
    console.backend.change_log_member(node, None).await?;
    Ok(json(&serde_json::Map::new()))
}
