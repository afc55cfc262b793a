//! The space in the object store, and the state of each shard, over HTTP.

use alluvium_cluster::branches::usage::ShardState;
use alluvium_pageserver_api::usage::ShardUsage;
use axum::extract::{Path, State};
use axum::http::HeaderMap;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{Answer, Shared};
use crate::admin::{Failures, Scope, json};

/// A shard and its layers. Sizes are as stored, and zero if its owner does not answer.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct ShardStorage {
    /// The shard number within the branch.
    pub shard: u64,
    /// `SERVING`, `MOVING` or `UNSERVED`.
    pub state: String,
    /// The page server that it is assigned to.
    pub owner: String,
    /// The destination of a move, or the reason why the shard is not served.
    pub detail: String,
    /// The size of the layers that are needed to read the current state.
    pub present_bytes: u64,
    /// The size of all other layers.
    pub history_bytes: u64,
    /// The number of layers.
    pub layers: u64,
    /// The number of objects that await deletion, or that only other branches read.
    pub garbage_objects: u64,
    /// The LSN up to which the log is stored in layers.
    pub durable_lsn: String,
    /// The oldest LSN that can be read.
    pub horizon_lsn: String,
}

/// The layers of a branch.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct BranchStorage {
    /// The branch name.
    pub branch: String,
    /// The size of the layers that are needed to read the current state.
    pub present_bytes: u64,
    /// The size of all other layers.
    pub history_bytes: u64,
    /// The size of the layers that this branch has written. The rest is shared with its ancestors.
    pub own_bytes: u64,
    /// Whether all shards have answered. If not, the sizes are too low.
    pub complete: bool,
    pub shards: Vec<ShardStorage>,
}

/// The layers of all branches.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct ClusterStorage {
    pub branches: Vec<BranchStorage>,
}

fn of_shard(found: &ShardState) -> ShardStorage {
    let (state, detail) = match &found.usage {
        Err(reason) => ("UNSERVED", reason.to_string()),
        Ok(_) if !found.moving_to.is_empty() => ("MOVING", format!("to {}", found.moving_to)),
        Ok(_) => ("SERVING", String::new()),
    };
    let usage = found.usage.clone().unwrap_or_default();
    ShardStorage {
        shard: found.shard,
        state: state.to_owned(),
        owner: found.owner.clone(),
        detail,
        present_bytes: usage.present_bytes,
        history_bytes: usage.history_bytes,
        layers: usage.layers,
        garbage_objects: usage.garbage_objects,
        durable_lsn: usage.durable_lsn.to_string(),
        horizon_lsn: usage.horizon_lsn.to_string(),
    }
}

fn of_branch(shards: &[ShardState]) -> BranchStorage {
    let sum = |bytes: fn(&ShardUsage) -> u64| shards.iter().flat_map(|shard| &shard.usage).map(bytes).sum();
    BranchStorage {
        branch: shards[0].branch.clone(),
        present_bytes: sum(|usage| usage.present_bytes),
        history_bytes: sum(|usage| usage.history_bytes),
        own_bytes: sum(|usage| usage.own_bytes),
        complete: shards.iter().all(|shard| shard.usage.is_ok()),
        shards: shards.iter().map(of_shard).collect(),
    }
}

/// Returns the space that each branch uses in the object store, and the state of its shards.
#[utoipa::path(get, path = "/v1/clusters/{cluster}/storage", params(("cluster" = String, Path)),
    responses((status = 200, body = ClusterStorage), Failures))]
pub(super) async fn get_storage(State(console): Shared, Path(cluster): Path<String>, headers: HeaderMap) -> Answer {
    console.check(&headers, Scope::Read, &cluster)?;
    let shards = console.storage.shard_states().await?;
    Ok(json(&ClusterStorage {
        branches: shards.chunk_by(|one, next| one.branch == next.branch).map(of_branch).collect(),
    }))
}
