//! Wiring of the read replicas of `alluvium dev`, which share its process and one address.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use alluvium_cluster::{Computes, InstanceType, Node, NodeState};
use alluvium_compute::ComputeConfig;
use alluvium_failover::{Clients, ComputeNode, LocalPool, NodeConfig, RoleSource};
use alluvium_pageserver::cluster::record::MAIN_BRANCH;
use alluvium_storage::object::ObjectStore;
use alluvium_transport::secret::Secret;
use alluvium_wire::Authentication;
use parking_lot::Mutex;
use tokio::net::TcpSocket;
use tokio::sync::watch;

use crate::admin::status::Served;
use crate::frontend::host::{Port, PostgresHost};
use crate::frontend::{FrontArguments, fragments};
use crate::process::directory::DataDirectory;
use crate::process::{shell, threads};

/// The largest size of the pool.
pub const MAX_REPLICAS: u32 = 8;

/// Settings that all replicas share.
pub struct ReplicaSettings {
    pub front: Arc<FrontArguments>,
    pub authentication: Authentication,
    pub listen: SocketAddr,
    /// Memory of each.
    pub memory_bytes: u64,
    pub clients: Clients,
    pub objects: ObjectStore,
    /// The credential that the replicas and the primary show each other.
    pub secret: Secret,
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
        for size in 1..=MAX_REPLICAS {
            if let Err(reason) = threads::check(1 + size, self.front.max_connections) {
                tracing::info!(reason, "at most {} read replicas can run", size - 1);
                return size - 1;
            }
        }
        MAX_REPLICAS
    }

    /// Starts all nodes, and waits until `size` of them serve. `None`: as many as at the last start.
    pub async fn start(
        self,
        directory: &DataDirectory,
        computes: &Computes,
        size: Option<u32>,
    ) -> Result<Replicas, String> {
        let size = size.or(LocalPool::stored_size(computes).await).unwrap_or(0);
        threads::check(1 + size, self.front.max_connections)?;
        let (reserved, address) = match shell::reserve(self.listen) {
            Ok(reserved) => reserved,
            Err(error) if size > 0 => return Err(format!("{error}; choose another address with --read-listen")),
            Err(error) => {
                tracing::info!(error, "read replicas are disabled");
                return Ok(Replicas::default());
            }
        };
        let mut nodes = Vec::new();
        for number in 1..=MAX_REPLICAS {
            nodes.push(self.node(format!("replica-{number}"), directory, address).await?);
        }
        let pool = LocalPool::start(computes, size, nodes).await;
        let pool = pool.map_err(|error| format!("cannot start the read replicas: {error}"))?;
        Ok(Replicas {
            address: (size > 0).then_some(address),
            reserved: Some(address),
            pool,
            _reserved: Some(reserved),
        })
    }

    async fn node(
        &self,
        name: String,
        directory: &DataDirectory,
        address: SocketAddr,
    ) -> Result<ComputeNode<PostgresHost>, String> {
        let temporary = directory.emptied(&format!("tmp-{name}"))?;
        let memory = usize::try_from(self.memory_bytes).map_err(|_| "--memory is too large".to_owned())?;
        let config = NodeConfig {
            compute: ComputeConfig {
                name,
                spill_directory: Some(temporary.clone()),
                spill_bound: self.front.spill_bound(),
                ..ComputeConfig::new(MAIN_BRANCH, memory)
            },
            roles: RoleSource::Pool { takes: vec![InstanceType::ReadPool], primary_nodes: 1 },
            takeover_after: Duration::MAX,
            drain_timeout: Duration::ZERO,
            owns_process: false,
        };
        let served = watch::Sender::new(Served::new(MAIN_BRANCH, self.clients.log.clone()));
        let loopback = IpAddr::V4(Ipv4Addr::LOCALHOST);
        let peer_address = fragments::listen(None, loopback, &self.secret, served.subscribe()).await?.to_string();
        let record =
            Node { peer_address: peer_address.clone(), ..Node::new(shell::reachable(address), NodeState::Idle) };
        let host = PostgresHost {
            arguments: self.front.clone(),
            port: Port { address, is_shared: true, listener: Mutex::new(None) },
            authentication: self.authentication,
            clients: self.clients.clone(),
            objects: Some(self.objects.clone()),
            secret: self.secret.clone(),
            peer_address,
            temporary,
            operator_memory_bytes: self.memory_bytes,
            branches: None,
        };
        Ok(ComputeNode { host, clients: self.clients.clone(), config, record: watch::Sender::new(record), served })
    }
}
