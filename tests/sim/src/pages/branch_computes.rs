//! Branch computes as the program runs them ([`alluvium_failover::BranchComputes`]), in two processes that stand for an old and a new primary
//! of `main`.
//!
//! Each session appends to a list, so the position that it gets shows every commit before it. The seed decides the delays of the
//! network, and whether the old process is killed or paused. All checkers of a seed hold besides.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use alluvium_base::error::Result;
use alluvium_base::store::{Direction, Durability, KeyRange, StatementOutcome, Store, TransactionOptions};
use alluvium_base::testing::Sequential;
use alluvium_cluster::{Computes, Instance, InstanceType, Request, Verb};
use alluvium_compute::{Compute, ComputeConfig};
use alluvium_directory::branches::{BranchPoint, Branches, NewBranch};
use alluvium_directory::record::MAIN_NAME;
use alluvium_failover::{Branch, BranchComputes, BranchHost, BranchLimits, Clients, HostError, OpenError};
use alluvium_storage::BranchId;
use futures::future::join_all;
use tokio::sync::oneshot;

use super::log::SimLog;
use super::process::Process;
use super::store::SimStore;
use super::tables::{ITEM, LISTS, TREE, key, number, value};
use super::{BranchState, CLIENT, Plane, branching};
use crate::options::{Options, PageOptions};
use crate::random::Random;
use crate::simulation;
use crate::simulation::{RECOVERY_MS, Sim, drive};
use crate::threads::{block_on, spawn};
use crate::world::{MAIN, Report, World};

/// The number of the old primary's process. The new one has the next.
const OLD_PRIMARY: u64 = 550;
const IDLE_TIMEOUT_MS: u64 = 8_000;
/// Limit for a change to end the sessions of a branch.
const NOTICED_WITHIN_MS: u64 = 3_000;

/// The front end of a branch compute.
struct Server {
    compute: Arc<Compute>,
    is_closed: AtomicBool,
}

/// The computes that one process has started and stopped.
#[derive(Default)]
struct Counts {
    started: AtomicU64,
    stopped: AtomicU64,
}

struct SimHost {
    config: ComputeConfig,
    counts: Arc<Counts>,
}

impl BranchHost for SimHost {
    type Server = Server;

    fn configure(&self, branch: &Branch) -> Result<ComputeConfig, HostError> {
        Ok(ComputeConfig { branch: branch.id, silence_limit: Some(Duration::from_millis(500)), ..self.config.clone() })
    }

    fn open(&self, compute: &Arc<Compute>, _: &Branch) -> Result<Server, HostError> {
        self.counts.started.fetch_add(1, Ordering::Relaxed);
        Ok(Server { compute: compute.clone(), is_closed: AtomicBool::new(false) })
    }

    fn end_sessions(&self, server: &Server) {
        server.is_closed.store(true, Ordering::Relaxed);
    }

    fn release(&self, _: BranchId, _: Arc<Server>) {
        self.counts.stopped.fetch_add(1, Ordering::Relaxed);
    }
}

/// A process with room for two branch computes.
struct Primary {
    process: Arc<Process>,
    computes: BranchComputes<SimHost>,
    counts: Arc<Counts>,
}

impl Primary {
    fn start(plane: &Arc<Plane>, id: u64) -> Primary {
        plane.sim.with(|world| world.others.push(id));
        let process = plane.start_compute_process(id);
        let counts = Arc::<Counts>::default();
        let log = SimLog::new(process.clone());
        let clients = Clients { log: log.clone(), metadata: log.clone(), pages: plane.pages_of(&process, &log) };
        let host = SimHost { config: plane.compute_config(&process), counts: counts.clone() };
        let limits = BranchLimits { max_computes: 2, idle_timeout: Duration::from_millis(IDLE_TIMEOUT_MS) };
        let (computes, task) = BranchComputes::new(host, clients, plane.clock(id), limits);
        spawn(&process, "branch computes", move || block_on(task));
        Primary { process, computes, counts }
    }

    /// Computes started, and stopped.
    fn counts(&self) -> (u64, u64) {
        (self.counts.started.load(Ordering::Relaxed), self.counts.stopped.load(Ordering::Relaxed))
    }

    async fn connect(&self, name: &str) -> Arc<Server> {
        self.computes.connect(name).await.unwrap_or_else(|error| panic!("a login to {name}: {error:?}"))
    }

    /// Appends to a list that no session of `main` writes. Returns the item's position once the commit is acknowledged.
    async fn append(&self, server: &Server) -> Result<u32> {
        let compute = server.compute.clone();
        let sim = self.process.sim.clone();
        let (reply, outcome) = oneshot::channel();
        let append = move || {
            let transaction = Sequential::new(compute.begin(TransactionOptions::default(), Arc::default())?);
            transaction.begin_statement()?;
            let items = KeyRange::prefix(key(ITEM, LISTS, 0)[..5].to_vec().into());
            let mut cursor = transaction.scan(TREE, items, Direction::Backward)?;
            let position = if cursor.advance()? { number(cursor.value()) as u32 + 1 } else { 0 };
            drop(cursor);
            let item = sim.random(|random| value(i64::from(position), 0, random));
            transaction.put(TREE, &key(ITEM, LISTS, position), item.into())?;
            transaction.end_statement(StatementOutcome::Keep);
            compute.block_until_durable(transaction.commit()?.expect("a row was written")).map(|()| position)
        };
        spawn(&self.process, "session", move || drop(reply.send(append())));
        outcome.await.expect("the process runs")
    }
}

async fn wait_until(sim: &Sim, limit_ms: u64, what: &str, holds: impl Fn() -> bool) {
    let deadline = sim.now() + limit_ms;
    while !holds() {
        assert!(sim.now() < deadline, "not within {limit_ms} ms: {what}");
        sim.sleep(50).await;
    }
}

async fn wait_until_closed(sim: &Sim, server: Arc<Server>, cause: &str) {
    wait_until(sim, NOTICED_WITHIN_MS, cause, || server.is_closed.load(Ordering::Relaxed)).await;
}

/// Makes a branch of `main` that the checkers know, and that has no simulated writer.
async fn create(plane: &Plane, admin: &Branches, name: &str) -> BranchId {
    let wanted = NewBranch { name, parent: MAIN_NAME, point: BranchPoint::Now, now_us: plane.sim.now() * 1_000 };
    let record = admin.create(&wanted).await.expect("there are no faults");
    let (_, begin) = record.parent.expect("it was made from main");
    wait_until(&plane.sim, RECOVERY_MS, "the log is shown", || plane.sim.with(|world| world.look_at(MAIN)) >= begin)
        .await;
    plane.sim.with(|world| world.add_branch(record.branch, MAIN, begin));
    plane.store.watch.lock().confirm(record.branch);
    plane.set_state(record.branch, BranchState::Live);
    record.branch
}

async fn use_branches(plane: &Arc<Plane>) {
    let sim = &plane.sim;
    let admin = Branches::new(plane.directory.clone(), plane.log.clone(), plane.pages.clone());
    let mut ids = Vec::new();
    for name in ["a", "b", "c"] {
        ids.push(create(plane, &admin, name).await);
    }
    let old = Primary::start(plane, OLD_PRIMARY);
    let new = Primary::start(plane, OLD_PRIMARY + 1);
    assert_eq!(old.computes.connect("missing").await.err(), Some(OpenError::NotFound));

    // Concurrent logins share one compute, and another process leaves its epoch alone.
    let old_a = join_all((0..4).map(|_| old.connect("a"))).await.remove(0);
    assert_eq!((old.counts(), old.append(&old_a).await.ok()), ((1, 0), Some(0)));
    let refused = new.computes.connect("a").await.err();
    assert!(matches!(&refused, Some(OpenError::Unavailable(why)) if why.contains("another compute")), "{refused:?}");
    assert_eq!(old.append(&old_a).await.ok(), Some(1));

    // At the limit, only an unused compute makes room.
    let b = old.connect("b").await;
    assert_eq!(old.append(&b).await.ok(), Some(0));
    assert_eq!(old.computes.connect("c").await.err(), Some(OpenError::TooMany));
    drop(b);
    drop(old.connect("c").await);
    assert_eq!(old.counts(), (3, 1));
    wait_until(sim, IDLE_TIMEOUT_MS + NOTICED_WITHIN_MS, "an idle compute stops", || old.counts() == (3, 2)).await;
    assert_eq!(old.append(&old_a).await.ok(), Some(2));

    // The branch of a silent process is taken over with all its commits. That process commits no more.
    let is_killed = sim.random(|random| random.percent(50));
    if is_killed {
        old.process.end()
    } else {
        old.process.pause_until(u64::MAX)
    }
    let new_a = new.connect("a").await;
    assert_eq!(new.append(&new_a).await.ok(), Some(3));
    if !is_killed {
        old.process.resume();
        assert!(old.append(&old_a).await.is_err(), "a fenced compute has acknowledged a commit");
        wait_until_closed(sim, old_a, "a fenced compute stops").await;
    }
    assert_eq!(new.append(&new_a).await.ok(), Some(4));

    // A branch that gets an instance is left to that.
    let b = new.connect("b").await;
    assert_eq!(new.append(&b).await.ok(), Some(1));
    let wanted = Some(Instance::new(InstanceType::Primary, "b", 1));
    let request =
        Request { verb: Verb::Create, instance: "b".into(), wanted, etag: None, request_id: None, node: None };
    let instances = Computes::new(plane.log.clone(), plane.log.clone(), plane.clock(CLIENT));
    instances.begin(&request, false).await.expect("there are no faults");
    wait_until_closed(sim, b, "the compute of a branch with an instance stops").await;
    assert!(new.computes.connect("b").await.is_err());

    let c = new.connect("c").await;
    branching::delete(plane, &admin, ids[2]).await;
    wait_until_closed(sim, c, "the compute of a deleted branch stops").await;
    tokio::join!(new.computes.stop(), wait_until_closed(sim, new_a, "all computes stop"));
    assert_eq!(new.counts(), (3, 3));
}

/// Runs one seed on this thread. Panics when a check fails.
pub fn host_branches(seed: u64) -> Report {
    simulation::block_on(async {
        let mut random = Random::new(seed);
        let base = crate::scenarios::zones::options();
        let pages = base.pages.map(|pages| PageOptions { computes: 1, writer_every_ms: 200, ..pages });
        let options = Options { delay_ms: (0, random.between(1, 20)), pages, failover: None, tiers: None, ..base };
        let sim = Sim::new(World::with(options, random));
        let store = SimStore::of(&sim).expect("the run has one");
        sim.with(World::begin);
        let driver = tokio::spawn(drive(sim.clone()));
        let plane = Plane::start(&sim, &store);
        wait_until(&sim, RECOVERY_MS, "main has commits", || plane.told().commits > 0).await;
        use_branches(&plane).await;
        sim.with(World::heal);
        plane.heal();
        let of_pages = plane.finish(RECOVERY_MS).await;
        driver.abort();
        sim.with(|world| world.finish(&of_pages))
    })
}
