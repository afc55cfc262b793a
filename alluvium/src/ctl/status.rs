//! `alluvium ctl status`: the whole cluster on one screen.

use std::sync::Arc;

use clap::Args;
use cluster::{BranchStatus, Computes, InstanceStatus, NodeStatus, PageServerStatus, Storage};
use control::admin::{Branch, CacheNode, InstanceResource, Node, PageServer};
use pageserver::cluster::agent::MAIN_NAME;
use pageserver::cluster::directory::Directory;
use pageserver::config::WallClock;
use serde_json::json;

use crate::admin::status::log_status;
use crate::ctl::instance::show_instances;
use crate::options::remote::ClusterArguments;
use crate::process::shell::{self, CLUSTER};

/// Settings of `alluvium ctl status`.
#[derive(Args)]
pub struct StatusArguments {
    #[command(flatten)]
    cluster: ClusterArguments,

    /// As JSON, in the form of the admin API's resources.
    #[arg(long)]
    json: bool,
}

/// Prints it.
pub async fn run(arguments: StatusArguments) -> Result<(), String> {
    let cluster = arguments.cluster.cluster()?;
    let log = cluster.log()?;
    let computes = Computes::new(log.clone(), log.clone(), WallClock::default());
    let pages = Arc::new(cluster.pages(log.clone()));
    let storage = Storage::new(log.clone(), log.clone(), pages.clone(), shell::clock_since_1970);
    let text = |error: cluster::Refusal| error.to_string();
    let (instances, idle) = computes.instances().await.map_err(text)?;
    let (branches, servers) = storage.load().await.map_err(text)?;
    let clients = failover::Clients { log: log.clone(), metadata: log.clone(), pages };
    let main = failover::Branch::find(MAIN_NAME, &clients).await.map_err(|error| error.to_string())?;
    let written = log_status(&*main.log, main.id).await.map_err(|error| error.to_string())?;
    let caches = computes.memory().cache_nodes().await.map_err(text)?;
    let damage = storage.damage().await.map_err(text)?.into_iter().map(|object| (object.branch, object.damage));
    let damage: Vec<_> = damage
        .filter(|(_, damage)| damage.remedy.is_none())
        .map(|(branch, damage)| format!("{} of branch {branch} is damaged: {}", damage.what(), damage.fault))
        .collect();
    if arguments.json {
        let mut all = as_json(&instances, &idle, &branches, &servers);
        all["cacheNodes"] = json!(caches.into_iter().map(|node| CacheNode::of(CLUSTER, node)).collect::<Vec<_>>());
        all["damage"] = json!(damage);
        println!("{all:#}");
        return Ok(());
    }
    println!("log    epoch {}, durable up to {}", written.epoch.0, written.durable_lsn);
    match cluster.log_observer().status().await {
        Ok(status) => status.nodes.iter().for_each(|node| {
            println!("         {:<24} {:<24} {}", format!("node {}", node.node_id), node.address, node.role);
        }),
        Err(error) => println!("         the members are not known: {error}"),
    }
    for address in &written.silent_nodes {
        println!("         log node {address} is silent");
    }
    for address in &written.full_nodes {
        println!("         log node {address} has a full disk");
    }
    let zones = cluster::log_zones::load(&*log).await.map_err(text)?;
    for (node, found) in &zones {
        println!("         log node {node} is in zone {}", found.zone);
    }
    for zone in cluster::log_zones::indispensable(&zones) {
        println!("         without zone {zone} the log has no majority, and commits stop");
    }
    println!("pages  {} servers", servers.len());
    if let Some(reason) = Directory::new(log).load().await.map_err(|error| error.to_string())?.refusal {
        println!("         refused: {reason}");
    }
    for PageServerStatus { id, address, shards, zone, secondary_shards, .. } in &servers {
        let secondaries =
            if *secondary_shards > 0 { format!(", {secondary_shards} secondaries") } else { String::new() };
        println!("         {id:<24} {address:<24} {shards} shards{secondaries}{}", crate::options::zone::suffix(zone));
    }
    for message in &damage {
        println!("         {message}");
    }
    if !caches.is_empty() {
        println!("cache  {} nodes", caches.len());
    }
    for node in &caches {
        println!("         {}", crate::ctl::memory::describe(node));
    }
    println!("branches");
    for BranchStatus { name, parent, deleting, .. } in &branches {
        let from = parent.as_ref().map_or_else(String::new, |(parent, lsn)| format!("from {parent} at {lsn}"));
        println!("         {name:<24} {from}{}", if *deleting { " (is being deleted)" } else { "" });
    }
    println!();
    show_instances(&instances, &idle);
    Ok(())
}

fn as_json(
    instances: &[InstanceStatus],
    idle: &[NodeStatus],
    branches: &[BranchStatus],
    servers: &[PageServerStatus],
) -> serde_json::Value {
    json!({
        "instances": instances.iter().map(|found| InstanceResource::of(CLUSTER, found)).collect::<Vec<_>>(),
        "idleNodes": idle.iter().map(Node::of).collect::<Vec<_>>(),
        "branches": branches.iter().map(|found| Branch::of(CLUSTER, found)).collect::<Vec<_>>(),
        "pageServers": servers.iter().cloned().map(PageServer::of).collect::<Vec<_>>(),
    })
}
