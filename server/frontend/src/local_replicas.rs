//! Wiring of the read replicas of `alluvium dev`, which share its process and one address.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use alluvium_admin::status::Served;
use alluvium_cluster::{Computes, InstanceType, Node, NodeState};
use alluvium_compute::{ComputeConfig, SpillBound};
use alluvium_directory::record::MAIN_BRANCH;
use alluvium_failover::{ComputeNode, LocalPool, NodeConfig, RoleSource};
use alluvium_process::directory::DataDirectory;
use alluvium_process::{CommandError, Context, command_error, shell, threads};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::net::TcpSocket;
use tokio::sync::watch;

use crate::{BranchSettings, ComputeProcess, Port, PostgresHost, peer_port};

/// The largest size of the pool.
pub const MAX_REPLICAS: u32 = 8;

/// Settings that all replicas share.
pub struct ReplicaSettings {
    /// The process that the replicas share with the primary.
    pub process: Arc<ComputeProcess>,
    /// The address for read-only clients.
    pub listen: SocketAddr,
    /// The memory of each replica.
    pub memory_bytes: u64,
    /// The value of `--memory`, which sizes the replicas of other branches.
    pub process_memory_bytes: u64,
    /// The number of nodes, up to [`MAX_REPLICAS`]. Each has a port and background tasks, even while it is idle.
    pub nodes: u32,
    /// The bound on uncommitted writes on disk.
    pub spill_bound: SpillBound,
}

/// The running pool.
#[derive(Default)]
pub struct Replicas {
    /// The address of the replicas, if there were any at the start.
    pub address: Option<SocketAddr>,
    /// The address at which replicas listen whenever there are any.
    pub reserved: Option<SocketAddr>,
    pub pool: LocalPool,
    /// Keeps the address while no replica listens.
    _reserved: Option<TcpSocket>,
}

impl ReplicaSettings {
    /// The largest size of the pool for which the system allows enough threads.
    pub fn largest_size(&self) -> u32 {
        for size in 1..=self.nodes {
            if let Err(reason) = threads::check(1 + size, self.process.settings.max_connections) {
                tracing::info!(%reason, "at most {} read replicas can run", size - 1);
                return size - 1;
            }
        }
        self.nodes
    }

    /// Starts all nodes, and waits until `size` of them serve. `None`: as many as at the last start.
    pub fn start<'a>(
        self,
        directory: &'a DataDirectory,
        computes: &'a Computes,
        size: Option<u32>,
    ) -> BoxFuture<'a, Result<Replicas, CommandError>> {
        Box::pin(async move {
            let size = size.or(LocalPool::stored_size(computes).await).unwrap_or(0);
            threads::check(1 + size, self.process.settings.max_connections)?;
            let (reserved, address) = match shell::reserve(self.listen) {
                Ok(reserved) => reserved,
                Err(error) if size > 0 => {
                    return Err(command_error!("{error}; choose another address with --read-listen"));
                }
                Err(error) => {
                    tracing::info!(%error, "read replicas are disabled");
                    return Ok(Replicas::default());
                }
            };
            let mut nodes = Vec::new();
            for number in 1..=self.nodes {
                nodes.push(self.node(format!("replica-{number}"), directory, address).await?);
            }
            let pool = LocalPool::start(computes, size, nodes).await;
            let pool = pool.context("cannot start the read replicas")?;
            Ok(Replicas {
                address: (size > 0).then_some(address),
                reserved: Some(address),
                pool,
                _reserved: Some(reserved),
            })
        })
    }

    async fn node(
        &self,
        name: String,
        directory: &DataDirectory,
        address: SocketAddr,
    ) -> Result<ComputeNode<PostgresHost>, CommandError> {
        let temporary = directory.emptied(&format!("tmp-{name}"))?;
        let memory = usize::try_from(self.memory_bytes).map_err(|_| command_error!("--memory is too large"))?;
        let config = NodeConfig {
            compute: ComputeConfig {
                name,
                spill_directory: Some(temporary.clone()),
                spill_bound: self.spill_bound,
                ..ComputeConfig::new(MAIN_BRANCH, memory)
            },
            roles: RoleSource::Pool { takes: vec![InstanceType::ReadPool], primary_nodes: 1 },
            takeover_after: Duration::MAX,
            drain_timeout: Duration::ZERO,
            owns_process: false,
        };
        let served = watch::Sender::new(Served::new(MAIN_BRANCH, self.process.node.clients.log.clone()));
        let loopback = IpAddr::V4(Ipv4Addr::LOCALHOST);
        let lineage = Arc::new(OnceLock::from(*self.process.node.timeline.lineage()));
        let observatory = self.process.observatory.clone();
        let listening =
            peer_port::listen(None, loopback, &self.process.secret, lineage, served.subscribe(), observatory);
        let peer_address = listening.await?.to_string();
        let record =
            Node { peer_address: peer_address.clone(), ..Node::new(shell::reachable(address), NodeState::Idle) };
        let branches = BranchSettings {
            compute: config.compute.clone(),
            process_memory_bytes: self.process_memory_bytes,
            temporary: directory.emptied(&format!("tmp-{}-branches", config.compute.name))?,
            are_replicas: true,
        };
        let host = PostgresHost {
            process: self.process.clone(),
            port: Port { address, is_shared: true, listener: Mutex::new(None) },
            http_port: None,
            peer_address,
            temporary,
            operator_memory_bytes: self.memory_bytes,
            branches: Some(branches),
        };
        Ok(ComputeNode {
            host,
            clients: self.process.node.clients.clone(),
            config,
            record: watch::Sender::new(record),
            served,
        })
    }
}
