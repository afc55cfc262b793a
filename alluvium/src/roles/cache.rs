//! `alluvium cache`: lends memory to the computes of a cluster.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use alluvium_admin::AdminServer;
use alluvium_admin::status::Tiers;
use alluvium_cachenode::agent::CacheAgent;
use alluvium_cluster::check_address;
use alluvium_cluster::memory::{CacheRecord, MemoryDirectory};
use alluvium_ctl::options::remote::ClusterArguments;
use alluvium_pagecache::node::CacheNode;
use alluvium_process::{CommandError, command_error, say, shell, size, tokens};
use alluvium_transport::listener::{incoming_calls, serve_calls};
use clap::Args;
use tokio::time::timeout;
use tonic::transport::Server;

use crate::options::zone::{ZoneArguments, check_name};

/// The time for which a stopping cache node tries to withdraw its record. If that fails, the node counts as gone after
/// two seconds.
const LEAVE_TIMEOUT: Duration = Duration::from_millis(500);

/// Settings of `alluvium cache`.
#[derive(Args)]
pub struct CacheArguments {
    /// Address at which computes connect.
    #[arg(long, env = "ALLUVIUM_CACHE_LISTEN", default_value = "127.0.0.1:6600")]
    listen: SocketAddr,

    /// Address (host:port) that is advertised to computes. Default: the listen address, or the machine's host name.
    #[arg(long, env = "ALLUVIUM_CACHE_ADVERTISE", value_parser = check_address)]
    advertise: Option<String>,

    /// Unique name of this cache node. Default: its address.
    #[arg(long, env = "ALLUVIUM_CACHE_ID", value_parser = check_name)]
    id: Option<String>,

    /// Address for /metrics and the health checks, which need no token, and for the status, which needs the cluster token.
    #[arg(long, env = "ALLUVIUM_CACHE_ADMIN_LISTEN", default_value = "127.0.0.1:8434")]
    admin_listen: SocketAddr,

    #[command(flatten)]
    cluster: ClusterArguments,

    #[command(flatten)]
    zone: ZoneArguments,

    /// Size of the cache, such as 4GiB. A size set by `alluvium ctl cache resize` takes precedence.
    #[arg(long, env = "ALLUVIUM_CACHE_MEMORY", default_value = "1GiB", value_parser = size::parse)]
    memory: u64,

    /// Maximum size to which the cache can be resized, or grows for computes that borrow memory. Default: --memory.
    #[arg(long, env = "ALLUVIUM_CACHE_MAX_MEMORY", value_parser = size::parse)]
    max_memory: Option<u64>,
}

/// Runs until Ctrl-C or SIGTERM.
pub fn run(arguments: CacheArguments) -> Result<(), CommandError> {
    shell::run(16, serve(arguments))
}

async fn serve(arguments: CacheArguments) -> Result<(), CommandError> {
    let memory_bytes = arguments.memory;
    let max_memory_bytes = arguments.max_memory.unwrap_or(arguments.memory);
    if max_memory_bytes < memory_bytes {
        return Err(command_error!("--max-memory must not be less than --memory"));
    }
    let metrics = alluvium_control::metrics::install()?;
    let (listener, address) = shell::bind(arguments.listen, "--listen").await?;
    let (admin_listener, admin_address) = shell::bind(arguments.admin_listen, "--admin-listen").await?;
    let address = arguments.advertise.unwrap_or_else(|| shell::reachable(address));
    let cluster = arguments.cluster.serving_at(&[address.clone(), arguments.listen.to_string()])?;
    arguments.cluster.renew_certificates(&cluster)?;
    let log = cluster.log()?;

    let node = Arc::new(CacheNode::new(memory_bytes));
    let routes = alluvium_cachenode::grpc::routes(node.clone(), &cluster.secret);
    let serving = serve_calls(Server::builder(), routes, incoming_calls(listener, &cluster.secret));
    let mut serving = tokio::spawn(serving);
    let name = arguments.id.unwrap_or_else(|| address.clone());
    tokens::report(log.clone(), "cache", name.clone(), cluster.secret.clone());
    let zone = arguments.zone.name().to_owned();
    let record = CacheRecord { address: address.clone(), zone, memory_bytes, max_memory_bytes, used_bytes: 0 };
    let directory = MemoryDirectory::new(log.clone(), log.clone());
    let agent = CacheAgent { directory: directory.clone(), name: name.clone(), record, node };
    let access = alluvium_admin::tier_access(&cluster.secret, admin_address);
    let admin_port = alluvium_admin::Port::of_tier(admin_listener, &cluster.secret);
    let admin = AdminServer { port: admin_port, metrics, access, directory: None };
    admin.serve(Arc::new(Tiers::without_compute(log)), axum::Router::new());
    let mut signals = shell::Signals::listen()?;
    say!("\n  Alluvium cache node {} is ready.\n", env!("CARGO_PKG_VERSION"));
    say!("    cache  {address}");
    say!("    watch  http://{admin_address}/\n");

    tokio::select! {
        signal = signals.next() => tracing::info!("received {signal}: shutting down"),
        ended = &mut serving => return Err(command_error!("the cache service has stopped: {ended:?}")),
        () = agent.run() => {}
    }
    let _ = timeout(LEAVE_TIMEOUT, directory.deregister_cache_node(&name)).await;
    serving.abort();
    tracing::info!("cache node stopped");
    Ok(())
}
