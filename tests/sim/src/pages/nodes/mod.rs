//! Compute nodes that fail over: the `failover` crate and the cluster agent, as the program runs them.
//!
//! The nodes are either standbys with a fixed role, or a pool whose agents claim slots. Their sessions and checkers are those of
//! [`super::computes`]. Once the faults have ended, the cluster must converge ([`convergence`]); then its primary is killed, and a
//! standby must be promoted.

mod convergence;
mod host;
mod operator;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use alluvium_cluster::{Computes, InstanceType, Node, NodeState, Role, RoleKind};
use alluvium_compute::ComputeConfig;
use alluvium_directory::record::MAIN_NAME;
use alluvium_failover::{Cause, Clients, ComputeNode, NodeConfig, NodeError, RoleSource, Served};
use host::SimHost;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::computes::{FIRST_COMPUTE, is_expected_at_start};
use super::process::Process;
use super::{CLIENT, Plane};
use crate::options::FailoverOptions;
use crate::threads::{block_on, spawn};
use crate::world::MAIN;

/// The program's default of `--log-silence`.
pub const SILENCE_LIMIT_MS: u64 = 500;
/// The read lease that follows from it.
pub const READ_LEASE_MS: u64 = 200;

/// The nodes of a run.
#[derive(Default)]
pub struct Nodes {
    /// Those whose process runs.
    running: Mutex<BTreeMap<u64, Running>>,
    /// All clients have disconnected, so that the primary may be suspended.
    clients_are_away: watch::Sender<bool>,
    operator: Mutex<Option<JoinHandle<()>>>,
    promotions: AtomicU64,
    /// Standbys find the port of a live primary closed.
    ports_are_hidden: AtomicBool,
}

/// A node whose process runs.
#[derive(Clone)]
struct Running {
    process: Arc<Process>,
    stop: watch::Sender<bool>,
    record: watch::Receiver<Node>,
    served: watch::Receiver<Served<()>>,
}

impl Running {
    fn state(&self) -> NodeState {
        self.record.borrow().state
    }

    /// Whether it has a compute that accepts writes.
    fn writes(&self) -> bool {
        let compute = self.served.borrow().compute.clone();
        compute.is_some_and(|compute| !compute.is_replica() && compute.failure().is_none())
    }
}

impl Nodes {
    /// Standbys that became the primary with their warm cache.
    pub fn promotions(&self) -> u64 {
        self.promotions.load(Ordering::Relaxed)
    }

    /// Whether all clients have disconnected.
    pub fn clients_are_away(&self) -> bool {
        *self.clients_are_away.borrow()
    }

    /// Ends an absence of the clients.
    pub fn recall_clients(&self) {
        self.clients_are_away.send_replace(false);
    }

    fn running(&self) -> Vec<Running> {
        self.running.lock().values().filter(|node| node.process.is_alive()).cloned().collect()
    }
}

fn name(id: u64) -> String {
    format!("node-{id}")
}

impl Plane {
    /// Starts the nodes and their operator.
    pub(super) fn start_nodes(self: &Arc<Plane>, options: FailoverOptions) {
        for id in FIRST_COMPUTE..FIRST_COMPUTE + options.nodes {
            self.sim.with(|world| world.others.push(id));
            tokio::spawn(supervise(self.clone(), id, options));
        }
        *self.nodes.operator.lock() = Some(tokio::spawn(operator::operate(self.clone(), options)));
    }

    /// The number of a node that accepts writes.
    pub fn primary(&self) -> Option<u64> {
        self.nodes.running().iter().find(|node| node.writes()).map(|node| node.process.id)
    }

    /// The process of the only node that accepts writes, and the cause of its promotion.
    pub fn sole_primary(&self) -> Option<(Arc<Process>, Option<Cause>)> {
        let mut writers = self.nodes.running();
        writers.retain(Running::writes);
        let [node] = &writers[..] else { return None };
        Some((node.process.clone(), node.served.borrow().takeover))
    }

    /// Makes standbys take a primary for dead as soon as its connections break, or ends that.
    pub fn hide_ports(&self, are_hidden: bool) {
        self.nodes.ports_are_hidden.store(are_hidden, Ordering::Relaxed);
    }

    /// The cluster's directory, as `alluvium ctl` reaches it.
    pub fn instances(&self) -> Computes {
        Computes::new(self.log.clone(), self.log.clone(), self.clock(CLIENT))
    }
}

/// Starts a node whenever it has ended.
async fn supervise(plane: Arc<Plane>, id: u64, options: FailoverOptions) {
    let sim = plane.sim.clone();
    let mut rest_ms = sim.random(|random| random.between(10, 500));
    loop {
        sim.sleep(rest_ms).await;
        let process = plane.start_compute_process(id);
        let node = assemble(&plane, &process, options);
        let (stop, mut stopped) = watch::channel(false);
        let record = node.record.subscribe();
        let served = node.served.subscribe();
        plane.nodes.running.lock().insert(id, Running { process: process.clone(), stop, record, served });
        let own = process.clone();
        spawn(&process, "node", move || {
            if let Err(error) = block_on(node.run(async move { drop(stopped.wait_for(|stop| *stop).await) })) {
                tracing::info!(id, %error, "a node ends");
                check(&error);
            }
            own.end();
        });
        process.ended().await;
        plane.nodes.running.lock().remove(&id);
        plane.compute_process_ended(id);
        rest_ms = sim.random(|random| random.between(100, 4_000));
    }
}

/// Faults of other tiers may end a node. Damage and broken invariants may not.
pub fn check(error: &NodeError) {
    let is_expected = match error {
        NodeError::Start(error) | NodeError::Promotion(error) => is_expected_at_start(error),
        NodeError::Cluster(refusal) => refusal.kind == alluvium_cluster::RefusalKind::Unavailable,
        // The host has checked the errors of the compute.
        NodeError::Branch(_) | NodeError::PrimaryFailed(_) | NodeError::NotDurable(_) | NodeError::Host(_) => true,
        NodeError::AgentEnded | NodeError::PoolNotReady => false,
    };
    assert!(is_expected, "a node ends: {error}");
}

fn assemble(plane: &Arc<Plane>, process: &Arc<Process>, options: FailoverOptions) -> ComputeNode<SimHost> {
    let (host, log) = SimHost::new(plane.clone(), process.clone());
    let clients = Clients { log: log.clone(), metadata: log.clone(), pages: plane.pages_of(process, &log) };
    let roles = match options.is_pool {
        true => RoleSource::Pool { takes: vec![InstanceType::Primary, InstanceType::ReadPool], primary_nodes: 2 },
        false => RoleSource::Fixed(Role::fixed(RoleKind::Standby, MAIN_NAME.to_owned())),
    };
    let config = NodeConfig {
        compute: ComputeConfig {
            name: name(process.id),
            silence_limit: Some(Duration::from_millis(SILENCE_LIMIT_MS)),
            read_lease: Some(Duration::from_millis(READ_LEASE_MS)),
            ..plane.compute_config(process)
        },
        roles,
        takeover_after: Duration::from_millis(options.takeover_after_ms),
        drain_timeout: Duration::from_millis(options.drain_timeout_ms),
        owns_process: true,
    };
    let zone = plane.zone_of(process.id);
    let peer_address = process.id.to_string();
    let record = Node { zone, peer_address, ..Node::new(process.id.to_string(), NodeState::Starting) };
    let record = watch::Sender::new(record);
    ComputeNode { host, clients, config, record, served: watch::Sender::new(Served::new(MAIN, log)) }
}
