//! Whole nodes with SQL, under failovers, restores and wrong clocks.
//!
//! ```text
//!   writers, readers, consumer ──► primary, standby and replica of `main` ──► log nodes ──► page server
//!                                     │ publication                              ▲
//!   operator: faults, restores        └──► nodes of the branch `subscriber` ─────┘
//! ```
//!
//! A node runs the program's own role machine, engine, SQL server, services and wire protocol ([`node`]). Clients speak that
//! protocol over a simulated [`network`]. They record each outcome in the [`ledger`], against which every snapshot is checked. The
//! [`operator`] leads a seed through its phases, and ends each with an [`audit`]. The scenarios [`gateway`],
//! [`schema_changes`] and [`current_reads`] have the same nodes and faults, but other clients.

mod audit;
mod consumer;
mod current_reads;
mod events;
mod faults;
mod gateway;
mod ledger;
mod network;
mod node;
mod operator;
mod reader;
mod schema_changes;
mod writer;

use std::collections::BTreeMap;
use std::sync::Arc;

use alluvium_protocol::client::Transport;
use alluvium_wire::gateway::GatewayConfig;
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard, RwLock};
use tokio::sync::oneshot;

pub use self::current_reads::run_current_reads;
pub use self::events::{CurrentReadEvents, GatewayEvents, SchemaChangeEvents, SqlEvents};
pub use self::gateway::run_gateway;
use self::ledger::Ledger;
pub use self::schema_changes::run_schema_changes;
use crate::options::{Options, PageOptions};
use crate::pages::process::Process;
use crate::pages::store::SimStore;
use crate::pages::{CLIENT, FIRST_SERVER, Plane, PlaneReport};
use crate::random::Random;
use crate::simulation::{self, RECOVERY_MS, Sim};
use crate::threads::{block_on, spawn_plain, system_calls};
use crate::world::World;

/// The reading of a correct wall clock at the beginning of a seed, in microseconds since 1970.
const BEGINNING_US: u64 = system_calls::BEGINNING_S * 1_000_000;
/// The branch whose database subscribes to `main`.
const SUBSCRIBER: &str = "subscriber";

/// The state that all processes of a seed share.
pub struct Run {
    sim: Arc<Sim>,
    plane: Arc<Plane>,
    /// The process of all clients. It never fails, and no partition cuts it off.
    clients: Arc<Process>,
    /// The latest process of each node, by the node's number.
    nodes: Mutex<BTreeMap<u64, Arc<node::Running>>>,
    ledger: Mutex<Ledger>,
    /// Each session of a writer holds this lock shared, so an audit can wait until all have ended.
    writing: RwLock<()>,
    /// The commit at which the next fault is aimed.
    aim: Mutex<Option<faults::Aim>>,
    /// Connections on which nothing is ever sent.
    silent_connections: Mutex<Vec<Box<dyn Transport>>>,
    /// The directory for the temporary files of all nodes.
    temporary: std::path::PathBuf,
    /// The settings with which nodes accept a gateway, if the scenario has one.
    gateways: Option<GatewayConfig>,
}

impl Run {
    fn between(&self, low: u64, high: u64) -> u64 {
        self.sim.random(|random| random.between(low, high))
    }

    fn percent(&self, chance: u64) -> bool {
        self.sim.random(|random| random.percent(chance))
    }

    fn one_of<T: Clone>(&self, items: &[T]) -> T {
        self.sim.random(|random| random.one_of(items)).expect("there is a choice")
    }

    fn sleep(&self, milliseconds: u64) {
        block_on(self.sim.sleep(milliseconds));
    }

    fn events(&self) -> MappedMutexGuard<'_, SqlEvents> {
        MutexGuard::map(self.ledger.lock(), |ledger| &mut ledger.events)
    }

    /// Repeats `attempt` until it gives a value. It panics if that takes longer than any recovery may.
    fn wait_for<T>(&self, goal: &str, mut attempt: impl FnMut() -> Option<T>) -> T {
        let began = self.sim.now();
        loop {
            if let Some(value) = attempt() {
                return value;
            }
            let waited_ms = self.sim.now() - began;
            assert!(waited_ms < RECOVERY_MS, "waited in vain for {goal}");
            self.sleep(30 + waited_ms / 4);
        }
    }

    fn start_client(self: &Arc<Run>, name: &'static str, client: fn(&Run)) {
        let run = self.clone();
        spawn_plain(&self.clients, name, Box::new(move || client(&run)));
    }
}

/// Runs one seed on this thread, which must be the only use of its process. It panics when a check fails.
pub fn run_sql(seed: u64) -> SqlEvents {
    run_seed(seed, None, move |run| operator::operate(run, seed)).1
}

/// Starts the storage tiers, and runs `operate` on a thread of the clients' process.
fn run_seed<T: Send + 'static>(
    seed: u64,
    gateways: Option<GatewayConfig>,
    operate: impl FnOnce(&Arc<Run>) -> T + Send + 'static,
) -> (T, SqlEvents) {
    run_seed_on(seed, None, gateways, operate)
}

/// Like [`run_seed`]. The seed chooses the number of log nodes unless `log_nodes` does.
fn run_seed_on<T: Send + 'static>(
    seed: u64,
    log_nodes: Option<u64>,
    gateways: Option<GatewayConfig>,
    operate: impl FnOnce(&Arc<Run>) -> T + Send + 'static,
) -> (T, SqlEvents) {
    let temporary = tempfile::tempdir().expect("a temporary directory can be made");
    system_calls::begin();
    let runtime = simulation::runtime();
    let events = runtime.block_on(simulate(seed, log_nodes, temporary.path(), gateways, operate));
    // The threads stand still with all that they hold, so the destructor of a task could wait for them without end.
    std::mem::forget(runtime);
    events
}

/// The storage tiers have few faults of their own here, so that the time of a seed goes to SQL.
fn options(random: &mut Random, log_nodes: Option<u64>) -> Options {
    let base = super::zones::options();
    let pages = base.pages.map(|pages| PageOptions {
        servers: 1,
        shards: 1,
        computes: 0,
        writer_every_ms: 2_000,
        buffer_bytes: 1 << 20,
        ..pages
    });
    Options {
        nodes: log_nodes.unwrap_or_else(|| if random.percent(30) { 3 } else { 1 }),
        delay_ms: (0, random.between(1, 6)),
        pages,
        failover: None,
        tiers: None,
        tick_ms: 40,
        watch_every_ms: 200,
        thread_pause_ms: 1,
        ..base
    }
}

async fn simulate<T: Send + 'static>(
    seed: u64,
    log_nodes: Option<u64>,
    temporary: &std::path::Path,
    gateways: Option<GatewayConfig>,
    operate: impl FnOnce(&Arc<Run>) -> T + Send + 'static,
) -> (T, SqlEvents) {
    let mut random = Random::new(seed);
    let sim = Sim::new(World::with(options(&mut random, log_nodes), random));
    // No reader compares pages, so the world need not replay the log.
    sim.with(|world| world.oracles.clear());
    let store = SimStore::of(&sim).expect("the options have a store");
    sim.with(World::begin);
    tokio::spawn(simulation::drive(sim.clone()));
    let plane = Plane::start(&sim, &store);
    plane.set_clock(CLIENT, BEGINNING_US);
    plane.set_clock(FIRST_SERVER, BEGINNING_US);
    let run = Arc::new(Run {
        sim: sim.clone(),
        plane,
        clients: Process::new(&sim, CLIENT),
        nodes: Mutex::default(),
        ledger: Mutex::default(),
        writing: RwLock::default(),
        aim: Mutex::default(),
        silent_connections: Mutex::default(),
        temporary: temporary.to_owned(),
        gateways,
    });
    let (end, ended) = oneshot::channel();
    let of_operator = run.clone();
    let operate = move || _ = end.send(operate(&of_operator));
    spawn_plain(&run.clients, "operator", Box::new(operate));
    let limit = std::time::Duration::from_millis(3 * RECOVERY_MS);
    let Ok(Ok(outcome)) = tokio::time::timeout(limit, ended).await else { panic!("a statement or an operation hangs") };
    let trace = sim.with(|world| world.finish(&PlaneReport::default())).trace;
    let events = run.events().clone();
    (outcome, SqlEvents { trace, simulated_ms: sim.now(), ..events })
}
