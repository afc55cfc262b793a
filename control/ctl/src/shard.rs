//! `alluvium ctl shard` and `alluvium ctl compactors`: the work of the page servers.

use std::num::NonZeroU64;

use alluvium_control::console::{Compaction, MoveRequest, Scrub, ScrubRequest, ShardScrub, Shards, Split};
use alluvium_process::{CommandError, Context, command_error, size};
use axum::http::Method;
use clap::Subcommand;

use super::branch::OfBranch;
use crate::api::{Api, zone_suffix};
use crate::output::size;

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
            let split: Split = api.call(Method::POST, &of.path("/shards:split"), &()).await?;
            api.output.show(&split, |split| println!("branch {} has {} shards now", of.branch, split.shard_count));
            Ok(())
        }
        ShardCommand::Scrub { of, shard, pace } => {
            let bytes_per_second = NonZeroU64::new(pace).context("--pace must be at least 1")?;
            let found: Scrub = api.scan(&of.path("/shards:scrub"), &ScrubRequest { shard, bytes_per_second }).await?;
            api.output.show(&found, print_scrub);
            match found.shards.iter().map(|shard| shard.error_count).sum::<u64>() {
                0 => Ok(()),
                errors => Err(command_error!("branch {} is damaged: {errors} errors", of.branch)),
            }
        }
        ShardCommand::Move { of, shard, to } => {
            let message = format!("shard {shard} of branch {} is moving to {to}", of.branch);
            api.change(Method::POST, &of.path("/shards:move"), &MoveRequest { shard, to }, message).await
        }
    }
}

fn print_shards(found: &Shards) {
    for server in &found.page_servers {
        println!("page server {:<24} at {}{}", server.id, server.address, zone_suffix(&server.zone));
    }
    for shard in &found.shards {
        let branch = &shard.branch;
        let owner = if shard.owner.is_empty() { "unassigned" } else { &shard.owner };
        let to = &shard.moving_to;
        let moving = if to.is_empty() { "" } else { ", moving to " };
        let secondaries: String = shard.secondaries.iter().map(|id| format!(", secondary on {id}")).collect();
        let dormant = if shard.dormant { ", dormant" } else { "" };
        println!("branch {branch} shard {}: {owner}{moving}{to}{secondaries}{dormant}", shard.shard);
    }
}

fn print_scrub(found: &Scrub) {
    for shard in &found.shards {
        let ShardScrub { shard: id, layers, pages, error_count: errors, .. } = shard;
        println!("shard {id}: {layers} layers ({}), {pages} pages, {errors} errors", size(shard.bytes));
        shard.errors.iter().for_each(|error| println!("  {error}"));
    }
}

/// Prints the compactors and jobs of each page server.
pub fn print_compactors(found: &Compaction) {
    for server in &found.page_servers {
        let id = &server.id;
        let compactors = &server.compactors;
        let jobs = &server.jobs;
        match server.error.as_deref() {
            Some(error) => println!("page server {id}: {error}"),
            None => println!("page server {id}: {} compactors, {} jobs", compactors.len(), jobs.len()),
        }
        for compactor in compactors {
            println!("  compactor {} last seen {} ms ago", compactor.name, compactor.last_seen_ms);
        }
        for job in jobs {
            let kind = job.kind.to_lowercase();
            let input = size(job.input_bytes);
            let seconds = job.age_ms / 1000;
            let compactor = if job.compactor.is_empty() { "queued" } else { &job.compactor };
            println!("  {kind} of branch {} shard {}, {input}, for {seconds} s: {compactor}", job.branch, job.shard);
        }
    }
}
