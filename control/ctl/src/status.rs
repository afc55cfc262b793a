//! `alluvium ctl status`, the whole cluster on one screen, and `alluvium ctl health`, the check of one process.

use std::collections::BTreeSet;
use std::time::Duration;

use alluvium_control::admin::{Branch, Branches, CacheNode, CacheNodes, PageServer};
use alluvium_control::console::{ClusterStorage, LogService, Shards};
use alluvium_process::{CommandError, command_error};
use axum::http::Method;
use clap::Args;
use serde::Serialize;
use serde_json::json;

use super::instance::Placement;
use super::{instance, memory};
use crate::api::{Api, HttpArguments, short_name, zone_suffix};
use crate::output::{Output, cell};

/// The time after which a process that has not responded counts as unhealthy.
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

/// The result of `ctl status`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Status {
    log: LogService,
    page_servers: Vec<AskedServer>,
    refusal: Option<String>,
    damage: Vec<String>,
    cache_nodes: Vec<CacheNode>,
    branches: Vec<Branch>,
    #[serde(flatten)]
    computes: Placement,
}

/// A page server, with the number of its shards that have just answered.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct AskedServer {
    #[serde(flatten)]
    server: PageServer,
    answering_shards: usize,
}

/// Prints the status.
pub async fn run(api: &Api) -> Result<(), CommandError> {
    let (computes, branches, shards, caches, log, storage) = futures::try_join!(
        Placement::read(api),
        api.get::<Branches>("branches"),
        api.get::<Shards>("shards"),
        api.get::<CacheNodes>("cacheNodes"),
        api.get::<LogService>("log"),
        api.get::<ClusterStorage>("storage")
    )?;
    let owners = owners_of_answering_shards(&shards, &storage);
    let page_servers = shards.page_servers.into_iter().map(|server| AskedServer {
        answering_shards: owners.iter().filter(|owner| **owner == server.id).count(),
        server,
    });
    let status = Status {
        log,
        page_servers: page_servers.collect(),
        refusal: shards.refusal,
        damage: shards.damage,
        cache_nodes: caches.cache_nodes,
        branches: branches.branches,
        computes,
    };
    api.output.show(&status, print);
    Ok(())
}

/// Returns the owner of each shard that has responded. Dormant shards are left out, because their usage comes from a
/// stored record and says nothing about the owner.
fn owners_of_answering_shards(shards: &Shards, storage: &ClusterStorage) -> Vec<String> {
    let dormant = shards.shards.iter().filter(|shard| shard.dormant);
    let dormant: BTreeSet<_> = dormant.map(|shard| (&shard.branch, shard.shard)).collect();
    let mut owners = Vec::new();
    for branch in &storage.branches {
        for shard in &branch.shards {
            if shard.state != "UNSERVED" && !dormant.contains(&(&branch.branch, shard.shard)) {
                owners.push(shard.owner.clone());
            }
        }
    }
    owners
}

fn print(status: &Status) {
    let item = |line: &str| println!("         {}", line.trim_end());
    let log = &status.log;
    println!("log    epoch {}, durable up to {}", log.epoch, log.durable_lsn);
    for node in &log.nodes {
        let name = format!("node {}", node.id);
        let role = node.role.to_lowercase();
        item(&format!("{name:<24} {:<24} {role}{}", node.address, zone_suffix(&node.zone)));
    }
    log.nodes_error.as_deref().inspect(|error| item(&format!("the members are unknown: {error}")));
    log.warnings.iter().map(String::as_str).for_each(item);
    println!("pages  {} servers", status.page_servers.len());
    status.refusal.as_deref().inspect(|reason| item(&format!("refused: {reason}")));
    for AskedServer { server, answering_shards } in &status.page_servers {
        let shards = format!("{answering_shards} of {} shards answer", server.shards);
        let secondaries = match server.secondary_shards {
            0 => String::new(),
            secondaries => format!(", {secondaries} secondaries"),
        };
        let PageServer { id, address, .. } = server;
        item(&format!("{id:<24} {address:<24} {shards}{secondaries}{}", zone_suffix(&server.zone)));
    }
    status.damage.iter().map(String::as_str).for_each(item);
    if let nodes @ [_, ..] = status.cache_nodes.as_slice() {
        println!("cache  {} nodes", nodes.len());
        nodes.iter().for_each(|node| item(&memory::describe(node)));
    }
    println!("branches");
    for branch in &status.branches {
        let from = branch.parent.as_deref().map(|parent| format!("from {parent} at {}", cell(&branch.lsn)));
        let state = if branch.state == "DELETING" { " (being deleted)" } else { "" };
        item(&format!("{:<24} {}{state}", short_name(&branch.name), from.unwrap_or_default()));
    }
    println!();
    instance::print(&status.computes.clone().without_unused_replicas());
}
