//! A compute node with SQL. Only its host and its environment differ from those of the program.

use std::sync::{Arc, Weak};
use std::time::Duration;

use alluvium_cluster::NodeState;
use alluvium_compute::{Compute, ComputeConfig};
use alluvium_failover::{
    Branch, Clients, ComputeNode, FrontEnd, Host, HostError, NodeConfig, RoleSource, Served, Sessions,
};
use alluvium_node::{Environment, JoinedTimeline, Node, Services, SlotLimits, SqlSettings};
use alluvium_objects::RetryPolicy;
use alluvium_protocol::client::Network;
use alluvium_session::Server;
use alluvium_storage::page::PAGE_SIZE_BYTES;
use alluvium_wire::{Authentication, MemoryListener, WireConfig};
use async_trait::async_trait;
use futures::FutureExt;
use futures::future::{BoxFuture, RemoteHandle};
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc, watch};

use super::network::{NodeNetwork, Port};
use super::{BEGINNING_US, Run, faults};
use crate::pages::log::SimLog;
use crate::pages::nodes::{READ_LEASE_MS, SILENCE_LIMIT_MS, check};
use crate::pages::process::Process;
use crate::threads::{block_on, spawn, spawn_plain};
use crate::world::MAIN;

/// 2000-01-01, from which SQL counts time, in microseconds since 1970.
const POSTGRES_EPOCH_US: i64 = 946_684_800_000_000;
/// The connections that may wait at a port.
const BACKLOG: usize = 16;

/// One process of a node.
pub struct Running {
    pub process: Arc<Process>,
    /// Makes the node stop in good order, as SIGTERM does.
    pub stop: Notify,
    pub branch_name: &'static str,
    port: Mutex<Option<Port>>,
}

impl Running {
    /// Returns the node's port while it is open.
    pub fn port(&self) -> Option<Port> {
        self.port.lock().clone().filter(|port| self.process.is_alive() && !port.streams.is_closed())
    }
}

impl Run {
    pub fn node(&self, id: u64) -> Arc<Running> {
        self.nodes.lock()[&id].clone()
    }

    /// Returns the port of a node, if that has started and its port is open.
    pub fn node_port(&self, id: u64) -> Option<Port> {
        self.nodes.lock().get(&id)?.port()
    }

    /// Returns the open ports of the nodes that serve a branch, including those of primaries that have been replaced.
    pub fn ports(&self, branch_name: &str) -> Vec<Port> {
        let nodes = self.nodes.lock();
        nodes.values().filter(|node| node.branch_name == branch_name).filter_map(|node| node.port()).collect()
    }

    /// Returns the port of the newest primary of a branch.
    pub fn primary(&self, branch_name: &str) -> Option<Port> {
        self.ports(branch_name).into_iter().filter(|port| port.epoch.is_some()).max_by_key(|port| port.epoch)
    }

    /// Starts a node, and starts it again whenever it has ended.
    pub fn start_node(self: &Arc<Run>, id: u64, branch_name: &'static str, roles: RoleSource) {
        self.sim.with(|world| world.others.push(id));
        self.plane.set_clock(id, BEGINNING_US);
        let run = self.clone();
        tokio::spawn(async move {
            loop {
                let process = Process::new(&run.sim, id);
                let running = Running { process: process.clone(), stop: Notify::new(), branch_name, port: None.into() };
                run.nodes.lock().insert(id, Arc::new(running));
                let of_thread = run.clone();
                let roles = roles.clone();
                spawn(&process, "node", move || run_node(&of_thread, of_thread.node(id), roles));
                process.ended().await;
                run.sim.sleep(run.between(50, 600)).await;
            }
        });
    }
}

fn run_node(run: &Arc<Run>, running: Arc<Running>, roles: RoleSource) {
    let process = running.process.clone();
    let id = process.id;
    let log = SimLog::new(process.clone());
    let of_hook = run.clone();
    log.before_append(move |bytes| faults::observe_append(&of_hook, id, bytes));
    let clients = Clients { log: log.clone(), metadata: log.clone(), pages: run.plane.pages_of(&process, &log) };
    let node = Node {
        environment: Arc::new(SimEnvironment { run: run.clone(), process: process.clone() }),
        clients: clients.clone(),
        timeline: block_on(JoinedTimeline::join(&*log)),
        settings: SqlSettings {
            auto_analyze: Default::default(),
            slots: SlotLimits { max_slots: 8, max_retained_bytes: 1 << 30 },
            export_directory: None,
            log_slow_statements: None,
        },
    };
    let compute = ComputeConfig {
        name: format!("node-{id}"),
        // With the small cache, statements wait for pages.
        memory_bytes: run.one_of(&[96, 512]) * PAGE_SIZE_BYTES,
        spill_directory: Some(run.temporary.clone()),
        silence_limit: Some(Duration::from_millis(SILENCE_LIMIT_MS)),
        read_lease: Some(Duration::from_millis(READ_LEASE_MS)),
        clock: run.plane.clock(id),
        ..ComputeConfig::new(MAIN, 64 << 20)
    };
    let config = NodeConfig {
        compute,
        roles,
        takeover_after: Duration::from_millis(700),
        drain_timeout: Duration::from_millis(run.between(0, 200)),
        owns_process: true,
    };
    let mut record = alluvium_cluster::Node::new(id.to_string(), NodeState::Starting);
    record.peer_address = id.to_string();
    let host = SqlHost { run: run.clone(), running: running.clone(), node, last_compute: Mutex::default() };
    let served = watch::Sender::new(Served::new(MAIN, log));
    let node = ComputeNode { host, clients, config, record: watch::Sender::new(record), served };
    if let Err(error) = block_on(node.run(async move { running.stop.notified().await })) {
        tracing::info!(id, %error, "a node ends");
        check(&error);
    }
    process.end();
}

struct SimEnvironment {
    run: Arc<Run>,
    process: Arc<Process>,
}

impl Environment for SimEnvironment {
    fn clock(&self) -> Arc<dyn Fn() -> i64 + Send + Sync> {
        let clock = self.run.plane.clock(self.process.id);
        Arc::new(move || clock.raw().to_unix_us().cast_signed() - POSTGRES_EPOCH_US)
    }

    fn cpu_clock(&self) -> Arc<dyn Fn() -> i64 + Send + Sync> {
        // Simulated work takes no CPU time. A real reading would differ between two runs of a seed.
        Arc::new(|| 0)
    }

    fn random(&self) -> u64 {
        self.run.sim.random(|random| random.next_u64())
    }

    fn spawn(&self, task: BoxFuture<'static, ()>) {
        self.process.spawn(task);
    }

    fn spawn_blocking(&self, work: Box<dyn FnOnce() + Send>) {
        spawn_plain(&self.process, "service", work);
    }

    fn network(&self) -> Arc<dyn Network> {
        Arc::new(NodeNetwork { run: self.run.clone(), process: self.process.clone() })
    }

    fn retry_policy(&self) -> RetryPolicy {
        RetryPolicy::exponential(6, Duration::from_millis(10), Duration::from_millis(100), || 0.5)
    }
}

struct SqlHost {
    run: Arc<Run>,
    running: Arc<Running>,
    node: Node,
    /// The compute of the last front end. A standby's compute lives until its promotion is complete.
    last_compute: Mutex<Weak<Compute>>,
}

#[async_trait]
impl Host for SqlHost {
    type FrontEnd = SqlFrontEnd;

    fn is_initialized(&self, replica: &Compute) -> Result<bool, HostError> {
        alluvium_catalog::is_initialized(replica).map_err(HostError::context("cannot read the catalog"))
    }

    fn open(&self, compute: &Arc<Compute>, found: &Branch) -> Result<SqlFrontEnd, HostError> {
        let branch = found.id;
        let server = Arc::new(self.node.open(compute.clone(), found, self.run.temporary.clone())?);
        let services = Services::start(&self.node, &server)?;
        let process = self.running.process.clone();
        let (streams, accepted) = mpsc::channel(BACKLOG);
        let epoch = compute.epoch().map(|epoch| epoch.0);
        tracing::info!(now = self.run.sim.now(), node = process.id, %branch, epoch, "a port opens");
        let last = std::mem::replace(&mut *self.last_compute.lock(), Arc::downgrade(compute)).upgrade();
        let last_port = self.running.port.lock().replace(Port { process: process.clone(), branch, epoch, streams });
        let was_standby = last.is_some() && last_port.is_some_and(|port| port.branch == branch && port.epoch.is_none());
        self.run.events().promotions += u64::from(was_standby && epoch.is_some());

        let on_thread = move |task: BoxFuture<'static, ()>| spawn_plain(&process, "wire", Box::new(|| block_on(task)));
        let listener = MemoryListener { streams: accepted, run_on_thread: Box::new(on_thread.clone()) };
        let config = WireConfig {
            authentication: Authentication::TrustOwner,
            branch: found.name.clone(),
            gateways: self.run.gateways.clone(),
            ..WireConfig::default()
        };
        let (stop, stopped) = watch::channel(None);
        let (serve, serving) = listener.serve(server.clone(), config, stopped).remote_handle();
        on_thread(serve.boxed());
        Ok(SqlFrontEnd { server, services, stop, serving })
    }

    fn listen(&self) -> Result<(), HostError> {
        unreachable!("no instance of this scenario may be suspended")
    }

    async fn wait_for_client(&self) -> Result<(), HostError> {
        unreachable!("no instance of this scenario may be suspended")
    }

    /// A port is open only while a front end serves it.
    fn close_port(&self) {}

    async fn is_closed(&self, address: &str, _: Duration) -> bool {
        let id = address.parse().expect("an address is the number of a node");
        let is_reachable = self.run.sim.with(|world| world.links.carry(self.running.process.id, id));
        !is_reachable || !self.run.node(id).process.is_alive()
    }

    fn crash(&self) -> ! {
        unreachable!("the operator of this scenario ends processes itself")
    }
}

struct SqlFrontEnd {
    server: Arc<Server>,
    services: Services,
    stop: watch::Sender<Option<Duration>>,
    serving: RemoteHandle<()>,
}

#[async_trait]
impl FrontEnd for SqlFrontEnd {
    type Server = ();

    fn server(&self) {}

    fn sessions(&self) -> Sessions {
        let (any_open, opened) = self.server.activity.connections();
        Sessions { any_open: any_open || self.services.has_work(), opened }
    }

    async fn stop(self, drain_timeout: Duration) -> Result<(), HostError> {
        drop(self.services);
        self.stop.send_replace(Some(drain_timeout));
        let began = tokio::time::Instant::now();
        self.serving.await;
        // A promotion waits for this. A fault may pause the node or hold up a request to the log, but not for so long.
        assert!(began.elapsed() < Duration::from_secs(9), "a connection has outlasted the stop of its port");
        Ok(())
    }
}
