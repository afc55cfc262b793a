//! The running processes over HTTP.

use alluvium_cluster::health::events::Event;
use axum::extract::{Path, RawQuery, State};
use axum::http::HeaderMap;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::query::Query;
use super::{Answer, Scope, Shared, json, openapi};

/// A running process.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct RunningProcess {
    /// `log`, `pages`, `compactor`, `cache`, `compute`, `control` or `dev`.
    pub tier: String,
    /// The process name, unique within the tier.
    pub name: String,
    /// The program version; empty until the process has reported it.
    pub version: String,
    /// The range of internal protocol versions that the process supports, such as `1-1`.
    pub protocol: String,
    /// Fingerprints of the cluster tokens that the process accepts. It sends the first.
    pub tokens: Vec<String>,
    /// The seconds by which its clock is ahead of the log's, or behind if negative. A difference of up to five is shown as 0.
    pub clock_offset_seconds: i64,
}

/// All running processes.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct RunningProcesses {
    pub processes: Vec<RunningProcess>,
}

/// Lists the processes that have reported in the last two seconds, with their versions and tokens.
#[utoipa::path(get, path = "/v1/clusters/{cluster}/processes", params(("cluster" = String, Path)),
    responses((status = 200, body = RunningProcesses), openapi::Failures))]
pub(super) async fn list_processes(State(admin): Shared, Path(cluster): Path<String>, headers: HeaderMap) -> Answer {
    admin.check(&headers, Scope::Read, &cluster)?;
    let shown = |found| {
        let alluvium_cluster::health::processes::Process { tier, name, version, protocol, tokens, clock_offset_s } =
            found;
        RunningProcess { tier, name, version, protocol, tokens, clock_offset_seconds: clock_offset_s }
    };
    Ok(json(&RunningProcesses { processes: admin.storage.processes().await?.into_iter().map(shown).collect() }))
}

/// Records the event `tokens.rotated`. `alluvium ctl rotate-tokens` calls this once all processes have the new tokens.
#[utoipa::path(post, path = "/v1/clusters/{cluster}/tokenRotations", params(("cluster" = String, Path)),
    responses((status = 200), openapi::Failures))]
pub(super) async fn record_rotation(
    State(admin): Shared,
    Path(cluster): Path<String>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> Answer {
    admin.check(&headers, Scope::Operate, &cluster)?;
    Query::parse_immediate(query.as_deref(), &[])?;
    let message = "the cluster token and the API tokens were replaced";
    admin.storage.record(Event::info("tokens.rotated", "cluster", message)).await;
    Ok(json(&serde_json::Map::new()))
}
