//! Shards and their compaction over HTTP.

use std::num::NonZeroU64;

use alluvium_cluster::ShardPlacement;
use axum::body::Bytes;
use axum::extract::{Path, RawQuery, State};
use axum::http::HeaderMap;
use futures::future::join_all;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::parameters::{Parameters, request};
use super::{Answer, Shared};
use crate::admin::{Failures, PageServer, Scope, json};

/// The assignment of shards to page servers.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct Shards {
    /// All page servers.
    pub page_servers: Vec<PageServer>,
    /// The shards of all branches.
    pub shards: Vec<Shard>,
    /// The reason why page servers refuse to serve this log, such as an object store of another database.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub refusal: Option<String>,
    /// One message for each damaged object that has not been repaired.
    pub damage: Vec<String>,
}

/// The page servers of a shard.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct Shard {
    /// The branch name.
    pub branch: String,
    /// The shard number within the branch.
    pub shard: u64,
    /// The page server that it is assigned to; empty if there is none.
    pub owner: String,
    /// The page server that it is moving to; empty if there is none.
    pub moving_to: String,
    /// The page servers with a read-only copy.
    pub secondaries: Vec<String>,
    /// Whether the shard is detached because its branch is unused. The next use attaches it again.
    pub dormant: bool,
}

/// The result of a split.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct Split {
    /// The branch's new number of shards.
    pub shard_count: u32,
}

/// A request to move a shard.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct MoveRequest {
    /// The shard number.
    pub shard: u64,
    /// The ID of the destination page server.
    pub to: String,
}

/// A request to check shards.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ScrubRequest {
    /// The shard number. Without it, all shards are checked in turn.
    pub shard: Option<u64>,
    /// The maximum rate of reads from the object store.
    #[schema(value_type = u64, minimum = 1)]
    pub bytes_per_second: NonZeroU64,
}

/// The results of a check.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct Scrub {
    /// One result for each shard.
    pub shards: Vec<ShardScrub>,
}

/// The result of checking one shard.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct ShardScrub {
    /// The shard number.
    pub shard: u64,
    /// The number of layers that were read.
    pub layers: u64,
    /// The total size of the run's layers.
    pub bytes: u64,
    /// The number of pages that were reconstructed.
    pub pages: u64,
    /// The number of errors.
    pub error_count: u64,
    /// The first hundred errors.
    pub errors: Vec<String>,
}

/// The compaction work of all page servers.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct Compaction {
    /// One entry for each page server.
    pub page_servers: Vec<ServerCompaction>,
}

/// The compactors and jobs of one page server.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct ServerCompaction {
    /// The page server ID.
    pub id: String,
    /// The reason why the page server did not answer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// The compactors that have recently asked it for work.
    pub compactors: Vec<Compactor>,
    /// The jobs that are queued or running.
    pub jobs: Vec<CompactionJob>,
}

/// A compactor.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct Compactor {
    /// The compactor name.
    pub name: String,
    /// The time since its last request.
    pub last_seen_ms: u64,
}

/// A compaction job.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct CompactionJob {
    /// `MERGE` or `IMAGE`.
    pub kind: String,
    /// The branch number.
    pub branch: u64,
    /// The shard number.
    pub shard: u64,
    /// The size of the layers that it reads.
    pub input_bytes: u64,
    /// The time since it was queued.
    pub age_ms: u64,
    /// The compactor that runs it; empty while it is queued.
    pub compactor: String,
}

/// Lists the shards with the page servers that they are assigned to. `storage` tells whether those answer.
#[utoipa::path(get, path = "/v1/clusters/{cluster}/shards", params(("cluster" = String, Path)),
    responses((status = 200, body = Shards), Failures))]
pub(super) async fn list_shards(State(console): Shared, Path(cluster): Path<String>, headers: HeaderMap) -> Answer {
    console.check(&headers, Scope::Read, &cluster)?;
    let storage = &console.storage;
    let ((shards, refusal), (_, servers), damage) =
        futures::try_join!(storage.placements(), storage.load(), storage.damage())?;
    let shard = |ShardPlacement { branch, shard, owner, moving_to, secondaries, is_dormant }| Shard {
        branch,
        shard,
        owner,
        moving_to,
        secondaries,
        dormant: is_dormant,
    };
    let lasting = damage.iter().filter(|object| object.damage.remedy.is_none());
    Ok(json(&Shards {
        page_servers: servers.into_iter().map(PageServer::of).collect(),
        shards: shards.into_iter().map(shard).collect(),
        refusal,
        damage: lasting
            .map(|found| {
                format!("{} of branch {} is damaged: {}", found.damage.what(), found.branch, found.damage.fault)
            })
            .collect(),
    }))
}

/// Splits each shard of a branch and of its descendants in two. No data is copied, and pages stay readable.
#[utoipa::path(post, path = "/v1/clusters/{cluster}/branches/{branch}/shards:split",
    params(("cluster" = String, Path), ("branch" = String, Path)), responses((status = 200, body = Split), Failures))]
pub(super) async fn split_shards(
    State(console): Shared,
    Path(path): Path<(String, String)>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> Answer {
    let branch = console.branch(&headers, Scope::Operate, &path).await?;
    Parameters::parse(query.as_deref(), &[])?;
    Ok(json(&Split { shard_count: console.storage.split(&branch).await? }))
}

/// Starts to move a shard to another page server. The old one serves it until the new one is ready.
#[utoipa::path(post, path = "/v1/clusters/{cluster}/branches/{branch}/shards:move",
    params(("cluster" = String, Path), ("branch" = String, Path)), request_body = MoveRequest,
    responses((status = 200), Failures))]
pub(super) async fn move_shard(
    State(console): Shared,
    Path(path): Path<(String, String)>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
    body: Bytes,
) -> Answer {
    let branch = console.branch(&headers, Scope::Operate, &path).await?;
    let MoveRequest { shard, to } = request(query, &body)?;
    console.storage.move_shard(&branch, shard, &to).await?;
    Ok(json(&serde_json::Map::new()))
}

/// Verifies the checksums of all layers and reconstructs every page. The response comes when the check has finished.
#[utoipa::path(post, path = "/v1/clusters/{cluster}/branches/{branch}/shards:scrub",
    params(("cluster" = String, Path), ("branch" = String, Path)), request_body = ScrubRequest,
    responses((status = 200, body = Scrub), Failures))]
pub(super) async fn scrub_shards(
    State(console): Shared,
    Path(path): Path<(String, String)>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
    body: Bytes,
) -> Answer {
    let branch = console.branch(&headers, Scope::Operate, &path).await?;
    let ScrubRequest { shard, bytes_per_second } = request(query, &body)?;
    let reports = console.storage.scrub(&branch, shard, bytes_per_second.get()).await?;
    let shards = reports.into_iter().map(|(shard, report)| ShardScrub {
        shard,
        layers: report.layers,
        bytes: report.bytes,
        pages: report.pages,
        error_count: report.damages,
        errors: report.damaged,
    });
    Ok(json(&Scrub { shards: shards.collect() }))
}

/// Lists the compactors and the compaction jobs of each page server.
#[utoipa::path(get, path = "/v1/clusters/{cluster}/compactors", params(("cluster" = String, Path)),
    responses((status = 200, body = Compaction), Failures))]
pub(super) async fn list_compactors(State(console): Shared, Path(cluster): Path<String>, headers: HeaderMap) -> Answer {
    console.check(&headers, Scope::Read, &cluster)?;
    let (_, servers) = console.storage.load().await?;
    let answers = join_all(servers.iter().map(|server| console.backend.compaction(&server.address))).await;
    let page_servers = servers.into_iter().zip(answers).map(|(server, answer)| {
        let error = answer.as_ref().err().map(ToString::to_string);
        let (workers, jobs) = answer.unwrap_or_default();
        let compactors = workers.into_iter().map(|seen| Compactor { name: seen.name, last_seen_ms: seen.silent_ms });
        let jobs = jobs.into_iter().map(|job| CompactionJob {
            kind: format!("{:?}", job.kind).to_uppercase(),
            branch: job.lease.branch.0,
            shard: job.lease.shard.0,
            input_bytes: job.input_bytes,
            age_ms: job.age_ms,
            compactor: job.worker,
        });
        ServerCompaction { id: server.id, error, compactors: compactors.collect(), jobs: jobs.collect() }
    });
    Ok(json(&Compaction { page_servers: page_servers.collect() }))
}
