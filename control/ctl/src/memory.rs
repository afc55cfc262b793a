//! `alluvium ctl cache` and `alluvium ctl node`: cache nodes, and the memory of computes.

use alluvium_control::admin::{CacheNode, CacheNodes, Resize, percent_encoded};
use alluvium_process::{CommandError, size};
use axum::http::Method;
use bytesize::ByteSize;
use clap::Subcommand;

use crate::api::{Api, short_name, zone_suffix};

/// The commands of `alluvium ctl cache`.
#[derive(Subcommand)]
pub enum CacheCommand {
    /// Lists the cache nodes.
    List,
    /// Changes the memory of a cache node. With 0 it holds no pages and gets no requests.
    Resize {
        /// Name of the cache node.
        node: String,
        /// New size, such as 2GiB.
        #[arg(value_parser = size::parse)]
        memory: u64,
    },
    /// Removes a cache node that no longer runs.
    Remove {
        /// Name of the cache node.
        node: String,
    },
}

/// The commands of `alluvium ctl node`.
#[derive(Subcommand)]
pub enum NodeCommand {
    /// Changes the memory of a running compute.
    Resize {
        /// Name of the compute, as `alluvium ctl status` shows it.
        node: String,
        /// New value of --memory, such as 4GiB.
        #[arg(value_parser = size::parse)]
        memory: u64,
    },
}

/// One line about a cache node.
pub fn describe(node: &CacheNode) -> String {
    let used = node.used_bytes >> 20;
    let size = node.memory_bytes >> 20;
    let zone = zone_suffix(&node.zone);
    let state = if node.state == "GONE" { ", gone" } else { "" };
    format!("{:<24} {:<24} {used} of {size} MiB{zone}{state}", short_name(&node.name), node.address)
}

/// Runs a command of `alluvium ctl cache`.
pub async fn cache(command: CacheCommand, api: &Api) -> Result<(), CommandError> {
    let path = |node: &str| format!("cacheNodes/{}", percent_encoded(node));
    match command {
        CacheCommand::List => {
            api.show("cacheNodes", |found: &CacheNodes| match found.cache_nodes.as_slice() {
                [] => println!("there are no cache nodes; start one with `alluvium cache`"),
                nodes => nodes.iter().for_each(|node| println!("{}", describe(node))),
            })
            .await
        }
        CacheCommand::Resize { node, memory } => {
            let resized = api.call(Method::PATCH, &path(&node), &Resize { memory_bytes: memory }).await?;
            api.output.show(&resized, |node| println!("{}", describe(node)));
            Ok(())
        }
        CacheCommand::Remove { node } => {
            api.change(Method::DELETE, &path(&node), &(), format!("cache node {node} is removed")).await
        }
    }
}

/// Runs a command of `alluvium ctl node`.
pub async fn node(NodeCommand::Resize { node, memory }: NodeCommand, api: &Api) -> Result<(), CommandError> {
    let path = format!("nodes/{}", percent_encoded(&node));
    let message = format!("compute {node} has {}", ByteSize(memory));
    api.change(Method::PATCH, &path, &Resize { memory_bytes: memory }, message).await
}
