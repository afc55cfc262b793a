//! `alluvium ctl shard` and `alluvium ctl compactors`: the work of the page servers.

use alluvium_process::{CommandError, command_error, size};
use axum::http::Method;
use clap::Subcommand;
use serde_json::{Value, json};

use super::api::{Api, count, list, text, zone_suffix};
use super::branch::OfBranch;
use super::output::{cell, size};

/// The commands of `alluvium ctl shard`.
#[derive(Subcommand)]
pub enum ShardCommand {
    /// Lists the page servers and the shards that are assigned to them.
    List,
    /// Verifies the checksums of all layers and reconstructs every page. Fails if anything is damaged.
    Scrub {
        #[command(flatten)]
        of: OfBranch,
        /// Shard number. Default: all shards in turn.
        shard: Option<u64>,
        /// Maximum number of bytes read from the object store per second.
        #[arg(long, default_value = "64MiB", value_parser = size::parse)]
        pace: u64,
    },
    /// Splits each shard of a branch and of its descendants in two.
    ///
    /// No data is copied, and pages stay readable. The new shards are balanced over the page servers automatically.
    Split(OfBranch),
    /// Moves a shard to another page server. The old one serves it until the new one is ready.
    Move {
        #[command(flatten)]
        of: OfBranch,
        /// Shard number.
        shard: u64,
        /// ID of the destination page server.
        to: String,
    },
}

/// Runs one of them.
pub async fn run(command: ShardCommand, api: &Api) -> Result<(), CommandError> {
    match command {
        ShardCommand::List => api.show("shards", print_shards).await,
        ShardCommand::Split(of) => {
            let split = api.call(Method::POST, &of.path("/shards:split"), Value::Null).await?;
            api.output.show(&split, |split| println!("branch {} has {} shards now", of.branch, split["shardCount"]));
            Ok(())
        }
        ShardCommand::Scrub { of, shard, pace } => {
            let found = api.scan(&of.path("/shards:scrub"), json!({ "shard": shard, "bytesPerSecond": pace })).await?;
            api.output.show(&found, print_scrub);
            match list(&found, "shards").iter().map(|shard| count(shard, "errorCount")).sum::<u64>() {
                0 => Ok(()),
                errors => Err(command_error!("branch {} is damaged: {errors} errors", of.branch)),
            }
        }
        ShardCommand::Move { of, shard, to } => {
            let message = format!("shard {shard} of branch {} is moving to {to}", of.branch);
            api.change(Method::POST, &of.path("/shards:move"), json!({ "shard": shard, "to": to }), message).await
        }
    }
}

fn print_shards(found: &Value) {
    for server in list(found, "pageServers") {
        println!("page server {:<24} at {}{}", text(server, "id"), text(server, "address"), zone_suffix(server));
    }
    for shard in list(found, "shards") {
        let [branch, owner, to] = ["branch", "owner", "movingTo"].map(|field| text(shard, field));
        let owner = if owner.is_empty() { "unassigned" } else { owner };
        let moving = if to.is_empty() { "" } else { ", moving to " };
        let secondaries: String =
            list(shard, "secondaries").iter().map(|id| format!(", secondary on {}", cell(id))).collect();
        let dormant = if shard["dormant"] == true { ", dormant" } else { "" };
        println!("branch {branch} shard {}: {owner}{moving}{to}{secondaries}{dormant}", shard["shard"]);
    }
}

fn print_scrub(found: &Value) {
    for shard in list(found, "shards") {
        let [id, layers, pages, errors] = ["shard", "layers", "pages", "errorCount"].map(|field| count(shard, field));
        println!("shard {id}: {layers} layers ({}), {pages} pages, {errors} errors", size(&shard["bytes"]));
        list(shard, "errors").iter().for_each(|error| println!("  {}", cell(error)));
    }
}

/// Prints the compactors and jobs of each page server.
pub fn print_compactors(found: &Value) {
    for server in list(found, "pageServers") {
        let (id, compactors, jobs) = (text(server, "id"), list(server, "compactors"), list(server, "jobs"));
        match server["error"].as_str() {
            Some(error) => println!("page server {id}: {error}"),
            None => println!("page server {id}: {} compactors, {} jobs", compactors.len(), jobs.len()),
        }
        for compactor in compactors {
            println!("  compactor {} last seen {} ms ago", text(compactor, "name"), compactor["lastSeenMs"]);
        }
        for job in jobs {
            let (kind, input, seconds) =
                (text(job, "kind").to_lowercase(), size(&job["inputBytes"]), count(job, "ageMs") / 1000);
            let compactor = job["compactor"].as_str().filter(|name| !name.is_empty()).unwrap_or("queued");
            println!(
                "  {kind} of branch {} shard {}, {input}, for {seconds} s: {compactor}",
                job["branch"], job["shard"]
            );
        }
    }
}
