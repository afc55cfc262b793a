//! `alluvium ctl cache` and `alluvium ctl node`: cache nodes, and the memory of computes.

use clap::{Args, Subcommand};
use cluster::Refusal;
use cluster::memory::{CacheNodeStatus, MemoryDirectory};

use crate::options::remote::ClusterArguments;
use crate::options::size;

/// Settings of `alluvium ctl cache`.
#[derive(Args)]
pub struct CacheArguments {
    #[command(flatten)]
    cluster: ClusterArguments,

    #[command(subcommand)]
    command: CacheCommand,
}

#[derive(Subcommand)]
enum CacheCommand {
    /// Shows the cache nodes.
    List,
    /// Changes the memory that a cache node lends. With 0 it holds no pages and gets no requests.
    Resize {
        /// Name of the node.
        node: String,
        /// Its new size, such as 2GiB.
        #[arg(value_parser = size::parse)]
        memory: u64,
    },
    /// Removes a cache node that is gone.
    Remove {
        /// Name of the node.
        node: String,
    },
}

/// Settings of `alluvium ctl node`.
#[derive(Args)]
pub struct NodeArguments {
    #[command(flatten)]
    cluster: ClusterArguments,

    #[command(subcommand)]
    command: NodeCommand,
}

#[derive(Subcommand)]
enum NodeCommand {
    /// Changes the memory of a compute while it runs.
    Resize {
        /// Name of the compute, as `alluvium ctl status` shows it.
        node: String,
        /// Its new --memory, such as 4GiB.
        #[arg(value_parser = size::parse)]
        memory: u64,
    },
}

fn directory(cluster: ClusterArguments) -> Result<MemoryDirectory, String> {
    let log = cluster.cluster()?.log()?;
    Ok(MemoryDirectory::new(log.clone(), log))
}

fn text(refusal: Refusal) -> String {
    refusal.to_string()
}

/// One line about a cache node.
pub fn describe(CacheNodeStatus { name, record, is_present }: &CacheNodeStatus) -> String {
    let (used, size) = (record.used_bytes >> 20, record.memory_bytes >> 20);
    let (zone, state) = (crate::options::zone::suffix(&record.zone), if *is_present { "" } else { ", gone" });
    format!("{name:<24} {:<24} {used} of {size} MiB{zone}{state}", record.address)
}

/// Runs a command of `alluvium ctl cache`.
pub async fn cache(arguments: CacheArguments) -> Result<(), String> {
    let directory = directory(arguments.cluster)?;
    match arguments.command {
        CacheCommand::List => {
            let nodes = directory.cache_nodes().await.map_err(text)?;
            if nodes.is_empty() {
                println!("there are no cache nodes; start one with alluvium cache");
            }
            nodes.iter().for_each(|node| println!("{}", describe(node)));
        }
        CacheCommand::Resize { node, memory } => {
            println!("{}", describe(&directory.resize_cache_node(&node, memory).await.map_err(text)?));
        }
        CacheCommand::Remove { node } => {
            directory.remove_cache_node(&node).await.map_err(text)?;
            println!("cache node {node} is removed");
        }
    }
    Ok(())
}

/// Runs a command of `alluvium ctl node`.
pub async fn node(arguments: NodeArguments) -> Result<(), String> {
    let NodeCommand::Resize { node, memory } = arguments.command;
    directory(arguments.cluster)?.resize_compute(&node, memory).await.map_err(text)?;
    println!("compute {node} has {} MiB", memory >> 20);
    Ok(())
}
