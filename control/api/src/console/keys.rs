//! The encryption keys of the running processes, over HTTP. A fingerprint reveals nothing about its key.

use axum::extract::{Path, State};
use axum::http::HeaderMap;
use serde::Serialize;
use utoipa::ToSchema;

use super::{Answer, Shared};
use crate::admin::{Failures, Scope, json};

/// A key ring that a process uses.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
struct KeyRingInUse {
    /// The URL of its store, or the directory of its log.
    place: String,
    /// The fingerprint of the master key that wraps it.
    master_key: String,
}

/// The encryption keys of one process.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
struct KeysOfProcess {
    /// Its tier and name.
    process: String,
    /// The fingerprints of the master keys that it would get if it started now.
    master_keys: Vec<String>,
    /// The key rings that it has read.
    key_rings: Vec<KeyRingInUse>,
    /// Why it could not start with these keys.
    #[serde(skip_serializing_if = "Option::is_none")]
    problem: Option<String>,
}

/// The encryption keys of the cluster.
#[derive(Serialize, ToSchema)]
struct Keys {
    /// The running processes that have a key. Empty if the database is not encrypted.
    hosts: Vec<KeysOfProcess>,
}

/// Lists the master keys that each running process has and needs, by their fingerprints.
#[utoipa::path(get, path = "/v1/clusters/{cluster}/keys", params(("cluster" = String, Path)),
    responses((status = 200, body = Keys), Failures))]
pub(super) async fn list_keys(State(console): Shared, Path(cluster): Path<String>, headers: HeaderMap) -> Answer {
    console.check(&headers, Scope::Read, &cluster)?;
    let hosts = console.storage.key_hosts().await?.into_iter().map(|(process, keys, problem)| KeysOfProcess {
        process,
        master_keys: keys.masters,
        key_rings: keys.rings.into_iter().map(|(place, master_key)| KeyRingInUse { place, master_key }).collect(),
        problem,
    });
    Ok(json(&Keys { hosts: hosts.collect() }))
}
