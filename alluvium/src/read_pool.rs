//! The read replicas of `alluvium dev`: nodes as in a cluster, within this process and at one address.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use cluster::agent::Agent;
use cluster::{Computes, Instance, InstanceType, Node, NodeState, RefusalKind, Request, Verb};
use compute::ComputeConfig;
use logstore::LogStore;
use logstore::client::{LogClient, MetadataClient};
use logstore::secret::Secret;
use pageserver::client::PageClient;
use parking_lot::Mutex;
use storage::object::ObjectStore;
use tokio::net::TcpSocket;
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Instant, timeout};
use wire::Authentication;

use crate::directory::DataDirectory;
use crate::front::FrontArguments;
use crate::node::{Duty, Place, Station};
use crate::status::Served;
use crate::{shares, shell};

/// Most of them.
pub const MAX_REPLICAS: u32 = 8;
/// The instance that they belong to.
const READ_POOL: &str = "read-pool";
/// How long the start waits for them.
const READY_WITHIN: Duration = Duration::from_secs(30);

/// What all replicas share.
pub struct ReadPool {
    pub front: Arc<FrontArguments>,
    pub authentication: Authentication,
    pub listen: SocketAddr,
    /// Of each.
    pub memory_bytes: u64,
    pub log: Arc<dyn LogClient>,
    pub metadata: Arc<dyn MetadataClient>,
    pub pages: Arc<dyn PageClient>,
    pub objects: ObjectStore,
    /// What the replicas and the primary show each other.
    pub secret: Secret,
}

/// The nodes, most of which may be idle.
pub struct Replicas {
    /// Where those that are not idle answer, if there are any.
    pub address: Option<SocketAddr>,
    /// Keeps the address while nobody listens.
    _reserved: Option<TcpSocket>,
    stop: watch::Sender<Option<&'static str>>,
    running: JoinSet<()>,
}

/// Shows the primary of `alluvium dev`, which is always one, in the cluster's directory.
pub fn register_primary(log: &LogStore, address: SocketAddr, admin_address: SocketAddr) -> JoinHandle<()> {
    let agent = Agent {
        log: log.client(),
        metadata: log.metadata(),
        name: "dev".to_owned(),
        takes: vec![InstanceType::Primary],
        primary_nodes: 1,
        clock: shell::clock_since_1970,
        role: watch::Sender::new(None),
    };
    let (address, admin_address) = (shell::reachable(address), shell::reachable(admin_address));
    let (peer_address, state) = (String::new(), NodeState::Primary);
    let node = watch::Sender::new(Node { address, admin_address, peer_address, state, load: 0.0, obeyed: None });
    tokio::spawn(async move { agent.run(node.subscribe()).await })
}

impl ReadPool {
    /// Starts all nodes, and waits until so many have joined. `None`: as many as there were at the last start.
    pub async fn start(
        self,
        directory: &DataDirectory,
        computes: &Computes,
        wanted: Option<u32>,
    ) -> Result<Replicas, String> {
        let (stop, stopped) = watch::channel(None);
        let mut replicas = Replicas { address: None, _reserved: None, stop, running: JoinSet::new() };
        let before = computes.instance(READ_POOL).await.ok().map(|instance| instance.instance.node_count);
        let wanted = wanted.or(before).unwrap_or(0);
        let (reserved, address) = match shell::reserve(self.listen) {
            Ok(reserved) => reserved,
            Err(error) if wanted > 0 => return Err(format!("{error}; choose another address with --read-listen")),
            Err(error) => {
                tracing::info!(error, "there can be no read replicas");
                return Ok(replicas);
            }
        };
        replicas._reserved = Some(reserved);
        if before != Some(wanted) {
            want(computes, wanted, before.is_some()).await?;
        }
        for number in 1..=MAX_REPLICAS {
            let (station, name) = self.station(directory, address, number).await?;
            let roles = watch::Sender::new(None);
            let duties = Duty::of_places(roles.subscribe());
            let agent = Agent {
                log: self.log.clone(),
                metadata: self.metadata.clone(),
                name,
                takes: vec![InstanceType::ReadPool],
                primary_nodes: 1,
                clock: shell::clock_since_1970,
                role: roles,
            };
            let (node, stopped) = (station.node.subscribe(), stopped.clone());
            replicas.running.spawn(async move {
                tokio::select! {
                    () = agent.run(node) => {}
                    ended = station.run(duties, stopped) => {
                        if let Err(error) = ended {
                            tracing::error!(error, "a read replica has ended");
                        }
                    }
                }
            });
        }
        if wanted > 0 {
            let ready = async {
                while computes.instance(READ_POOL).await.is_ok_and(|pool| pool.ready() < wanted as usize) {
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
            };
            timeout(READY_WITHIN, ready).await.map_err(|_| "the read replicas do not get ready".to_owned())?;
            replicas.address = Some(address);
        }
        Ok(replicas)
    }

    async fn station(
        &self,
        directory: &DataDirectory,
        address: SocketAddr,
        number: u32,
    ) -> Result<(Station, String), String> {
        let name = format!("replica-{number}");
        let temporary = directory.sub(&format!("tmp-{name}"))?;
        let memory = usize::try_from(self.memory_bytes).map_err(|_| "--memory is too large".to_owned())?;
        let config = ComputeConfig {
            name: name.clone(),
            spill_directory: Some(temporary.clone()),
            spill_limit_bytes: self.front.spill_limit,
            ..ComputeConfig::new(shell::MAIN_BRANCH, memory)
        };
        let served = watch::Sender::new(Served::new(shell::MAIN_BRANCH, self.log.clone()));
        let (ip, secret) = (IpAddr::V4(Ipv4Addr::LOCALHOST), self.secret.clone());
        let peer_address = shares::listen(None, ip, &secret, served.subscribe()).await?.to_string();
        let node = Node {
            address: shell::reachable(address),
            admin_address: String::new(),
            peer_address,
            state: NodeState::Idle,
            load: 0.0,
            obeyed: None,
        };
        let station = Station {
            front: self.front.clone(),
            place: Place { address, is_shared: true, listener: Mutex::new(None) },
            authentication: self.authentication,
            log: self.log.clone(),
            metadata: self.metadata.clone(),
            pages: self.pages.clone(),
            objects: Some(self.objects.clone()),
            secret,
            config,
            temporary,
            hash_memory_bytes: self.memory_bytes,
            takeover_after: Duration::MAX,
            drain_timeout: Duration::ZERO,
            is_of_pool: true,
            is_alone: false,
            yields_until: Mutex::new(Instant::now()),
            node: watch::Sender::new(node),
            served,
        };
        Ok((station, name))
    }
}

impl Replicas {
    /// Ends all sessions.
    pub async fn stop(mut self) {
        self.stop.send_replace(Some("the process ends"));
        while self.running.join_next().await.is_some() {}
    }
}

/// Says how many read replicas there are to be.
async fn want(computes: &Computes, node_count: u32, is_known: bool) -> Result<(), String> {
    let wanted = Instance::new(InstanceType::ReadPool, "main", node_count);
    let verb = if is_known { Verb::Update } else { Verb::Create };
    let request = Request {
        verb,
        instance: READ_POOL.to_owned(),
        wanted: Some(wanted),
        etag: None,
        request_id: None,
        node: None,
    };
    match computes.begin(&request, false).await {
        Ok(_) => Ok(()),
        Err(error) if error.kind == RefusalKind::AlreadyExists => Ok(()),
        Err(error) => Err(format!("the read pool cannot be set: {error}")),
    }
}
