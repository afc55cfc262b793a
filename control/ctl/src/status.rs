//! `alluvium ctl status`, the whole cluster on one screen, and `alluvium ctl health`, the check of one process.

use std::collections::BTreeSet;
use std::time::Duration;

use alluvium_process::{CommandError, command_error};
use axum::http::Method;
use clap::Args;
use serde_json::{Value, json};

use super::api::{Api, HttpArguments, count, list, short_name, text, zone_suffix};
use super::output::Output;
use super::{instance, memory};

/// A process that takes longer is unhealthy.
const HEALTH_TIMEOUT: Duration = Duration::from_secs(2);

/// Settings of `alluvium ctl health`.
#[derive(Args)]
pub struct HealthArguments {
    /// The check: /healthz, /readyz, /primary, /replica or /read-only.
    #[arg(default_value = "/healthz")]
    path: String,

    #[command(flatten, next_help_heading = "Connection options")]
    http: HttpArguments,
}

/// Fails if a process is unhealthy. A compute that is idle is healthy.
pub async fn health(arguments: &HealthArguments, output: Output) -> Result<(), CommandError> {
    let http = arguments.http.open()?;
    let (status, body) = http.send(Method::GET, &arguments.path, String::new(), HEALTH_TIMEOUT).await?;
    let body = String::from_utf8_lossy(&body);
    output.show(&json!({ "healthy": status.is_success(), "message": body.trim() }), |_| {
        if status.is_success() {
            print!("{body}");
        }
    });
    if status.is_success() {
        Ok(())
    } else {
        Err(command_error!("{} is unhealthy: {}", http.url.authority(), body.trim()))
    }
}

/// Prints the status.
pub async fn run(api: &Api) -> Result<(), CommandError> {
    let paths = ["instances", "", "branches", "shards", "cacheNodes", "log", "storage"];
    let mut found = futures::future::try_join_all(paths.map(|path| api.get(path))).await?;
    let [instances, cluster, branches, shards, caches, log, storage] = &mut found[..] else { unreachable!() };
    let owners = owners_of_answering_shards(shards, storage);
    for server in shards["pageServers"].as_array_mut().into_iter().flatten() {
        let answering = owners.iter().filter(|owner| **owner == server["id"]).count();
        server["answeringShards"] = answering.into();
    }
    let status = json!({
        "log": log,
        "pageServers": shards["pageServers"],
        "refusal": shards["refusal"],
        "damage": shards["damage"],
        "cacheNodes": caches["cacheNodes"],
        "branches": branches["branches"],
        "instances": instances["instances"],
        "idleNodes": cluster["idleNodes"],
    });
    api.output.show(&status, print);
    Ok(())
}

/// One entry for each shard that has answered. The usage of a dormant shard comes from its record, and says nothing about its owner.
fn owners_of_answering_shards(shards: &Value, storage: &Value) -> Vec<Value> {
    let dormant = list(shards, "shards").iter().filter(|shard| shard["dormant"] == true);
    let dormant: BTreeSet<_> = dormant.map(|shard| (text(shard, "branch"), count(shard, "shard"))).collect();
    let mut owners = Vec::new();
    for branch in list(storage, "branches") {
        for shard in list(branch, "shards") {
            if shard["state"] != "UNSERVED" && !dormant.contains(&(text(branch, "branch"), count(shard, "shard"))) {
                owners.push(shard["owner"].clone());
            }
        }
    }
    owners
}

fn print(status: &Value) {
    let item = |line: &str| println!("         {}", line.trim_end());
    let log = &status["log"];
    println!("log    epoch {}, durable up to {}", log["epoch"], text(log, "durableLsn"));
    for node in list(log, "nodes") {
        let (name, role) = (format!("node {}", node["id"]), text(node, "role").to_lowercase());
        item(&format!("{name:<24} {:<24} {role}{}", text(node, "address"), zone_suffix(node)));
    }
    log["nodesError"].as_str().inspect(|error| item(&format!("the members are unknown: {error}")));
    list(log, "warnings").iter().filter_map(Value::as_str).for_each(item);
    println!("pages  {} servers", list(status, "pageServers").len());
    status["refusal"].as_str().inspect(|reason| item(&format!("refused: {reason}")));
    for server in list(status, "pageServers") {
        let shards = format!("{} of {} shards answer", server["answeringShards"], server["shards"]);
        let secondaries = match count(server, "secondaryShards") {
            0 => String::new(),
            secondaries => format!(", {secondaries} secondaries"),
        };
        let (id, address) = (text(server, "id"), text(server, "address"));
        item(&format!("{id:<24} {address:<24} {shards}{secondaries}{}", zone_suffix(server)));
    }
    list(status, "damage").iter().filter_map(Value::as_str).for_each(item);
    if let nodes @ [_, ..] = list(status, "cacheNodes") {
        println!("cache  {} nodes", nodes.len());
        nodes.iter().for_each(|node| item(&memory::describe(node)));
    }
    println!("branches");
    for branch in list(status, "branches") {
        let from = branch["parent"].as_str().map(|parent| format!("from {parent} at {}", text(branch, "lsn")));
        let state = if branch["state"] == "DELETING" { " (being deleted)" } else { "" };
        item(&format!("{:<24} {}{state}", short_name(branch), from.unwrap_or_default()));
    }
    println!();
    instance::print(status);
}
