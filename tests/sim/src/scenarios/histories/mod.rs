//! Checker E over hot rows, constraints, advisory locks, asynchronous commits and all isolation levels, on primaries that fail over and
//! on their standbys.
//!
//! The computes are the real ones. The log and the page server are those of `alluvium_compute::testing`, so that a seed's time goes
//! to transactions. The log is far enough away for a row to take several commits in one round trip.

mod feed;
mod link;
mod scattered;
mod session;
pub mod vectors;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use alluvium_base::store::{Durability, Store, TransactionOptions};
use alluvium_compute::testing::{MemoryLog, ReplayPages};
use alluvium_compute::{Compute, ComputeConfig};
use alluvium_history::{History, Losses, Outcome};
use alluvium_pageserver_api::clock::WallClock;
use alluvium_storage::page::PAGE_SIZE_BYTES;
use alluvium_storage::{Lsn, TreeId};
use link::Link;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::options::Options;
use crate::pages::process::Process;
use crate::random::Random;
use crate::simulation::{self, RECOVERY_MS, Sim};
use crate::threads::{block_on, spawn};
use crate::world::{MAIN, World};

const FAILOVERS: u64 = 3;
/// The seeds that are multiples of this number make [large commits](scattered) instead of working on lists.
const SCATTERED_EVERY: u64 = 5;
/// The sessions of a primary. The first one only reads, as does the one session of a standby.
const SESSIONS: u32 = 6;

/// The situations that a seed has met.
#[derive(Debug, Default)]
pub struct Histories {
    /// A checksum of the whole history.
    pub trace: u32,
    /// Acknowledged transactions with appends at this level.
    pub read_committed: u64,
    /// The same.
    pub repeatable_read: u64,
    /// The same.
    pub serializable: u64,
    /// Transactions that were refused for a dangerous structure.
    pub dangerous_structures: u64,
    /// Reads at a snapshot that showed a commit which other transactions could not see yet.
    pub undurable_reads: u64,
    /// Commits behind at least two undurable ones, of which each had read the one before.
    pub chained_commits: u64,
    /// Commits without writes that waited for what they had read.
    pub empty_commits_waited: u64,
    /// Those that then got 08007.
    pub empty_commits_failed: u64,
    /// Lost commits that had been acknowledged.
    pub lost_acknowledged: u64,
    /// Other lost commits that had been read.
    pub lost_unacknowledged: u64,
    /// Transactions that read a lost commit.
    pub readers_of_lost: u64,
    /// Serializable transactions on a standby whose safe snapshot was older than its newest one.
    pub older_safe_snapshots: u64,
    /// Failovers to the standby. The others start a new process.
    pub promotions: u64,
    /// Checks of foreign keys that found a commit which other transactions could not see yet.
    pub undurable_parents_found: u64,
    /// Those that were followed by a statement on the parent.
    pub undurable_parents_reread: u64,
    /// Inserts that failed because of such a commit.
    pub undurable_duplicates: u64,
    /// Inserts that ON CONFLICT DO NOTHING skipped because of such a commit.
    pub undurable_conflicts_skipped: u64,
    /// Violations of constraints that were rolled back to a savepoint.
    pub caught_errors: u64,
    /// Advisory locks of transactions that were requested before the former holder's commit was visible.
    pub transaction_locks_handed_over: u64,
    /// The same for advisory locks of sessions.
    pub session_locks_handed_over: u64,
    /// Advisory locks that a session released before its own commit was visible.
    pub unlocks_before_visible: u64,
    /// Results that were held back until a commit was visible.
    pub results_waited: u64,
    /// Results that were never sent, because that commit may have been lost.
    pub results_withdrawn: u64,
    /// Errors that were held back until a commit was visible.
    pub errors_waited: u64,
    /// Errors that were never sent, because that commit may have been lost.
    pub errors_withdrawn: u64,
    /// Stalls of the log after which the same primary went on.
    pub passing_stalls: u64,
    /// Failovers during a stall of the log.
    pub stalled_failovers: u64,
    /// Large commits that logged records of leaves without applying them in memory.
    pub unapplied_commits: u64,
    /// Those whose primary was replaced before it knew that they were durable.
    pub unapplied_commits_fenced: u64,
}

impl Histories {
    /// The names of the counts.
    pub const SITUATIONS: &[&str] = &[
        "read_committed",
        "repeatable_read",
        "serializable",
        "dangerous_structures",
        "undurable_reads",
        "chained_commits",
        "empty_commits_waited",
        "empty_commits_failed",
        "lost_acknowledged",
        "lost_unacknowledged",
        "readers_of_lost",
        "older_safe_snapshots",
        "promotions",
        "undurable_parents_found",
        "undurable_parents_reread",
        "undurable_duplicates",
        "undurable_conflicts_skipped",
        "caught_errors",
        "transaction_locks_handed_over",
        "session_locks_handed_over",
        "unlocks_before_visible",
        "results_waited",
        "results_withdrawn",
        "errors_waited",
        "errors_withdrawn",
        "passing_stalls",
        "stalled_failovers",
        "unapplied_commits",
        "unapplied_commits_fenced",
    ];
}

/// The state that all processes of a seed share.
pub struct Run {
    sim: Arc<Sim>,
    log: Arc<MemoryLog>,
    pages: ReplayPages,
    /// Of one message to or from the log.
    latency_ms: u64,
    /// The lists' tree. Commits to the catalog's tree are never asynchronous.
    tree: OnceLock<TreeId>,
    /// If set, the sessions work on this vector index instead of the lists.
    vectors: OnceLock<vectors::Workload>,
    /// If set, the sessions make large commits to the tree instead of working on lists.
    scattered: OnceLock<scattered::Workload>,
    /// Never held across a wait.
    record: Mutex<Record>,
}

#[derive(Default)]
struct Record {
    history: History,
    counts: Histories,
    now: u64,
    values: u64,
    /// The lists to which a value was appended.
    lists: BTreeSet<u64>,
    /// The number of the newest parent, counted from the first.
    newest_parent: u64,
    /// The parents whose key lock has been taken, by node and list.
    referenced: BTreeSet<(u64, u64)>,
    /// By value: the end of its commit, and the length of the chain of undurable commits that this ended.
    applied: BTreeMap<u64, (Lsn, u64)>,
    /// By node.
    consumed: BTreeMap<u64, feed::Consumed>,
}

impl Run {
    fn new(seed: u64) -> Arc<Self> {
        let sim = Sim::new(World::with(Options { thread_pause_ms: 1, ..Options::default() }, Random::new(seed)));
        let log = Arc::new(MemoryLog::default());
        let latency_ms = sim.random(|random| random.below(25));
        let pages = ReplayPages::new(log.clone());
        let tree = OnceLock::new();
        let vectors = OnceLock::new();
        Arc::new(Run {
            sim,
            log,
            pages,
            latency_ms,
            tree,
            vectors,
            scattered: OnceLock::new(),
            record: Mutex::default(),
        })
    }

    fn below(&self, bound: u64) -> u64 {
        self.sim.random(|random| random.below(bound))
    }

    /// The next time of the history.
    fn tick(&self) -> u64 {
        let mut record = self.record.lock();
        record.now += 1;
        record.now
    }

    fn tree(&self) -> TreeId {
        *self.tree.get().expect("the first primary has made it")
    }
}

/// The ways in which a compute starts.
enum Start {
    Primary,
    Standby,
    Promotion(Arc<Node>),
}

/// A compute in one role.
struct Node {
    link: Arc<Link>,
    compute: Arc<Compute>,
    /// Its number in the history.
    number: u64,
    asynchronous_percent: u64,
    is_stopping: AtomicBool,
    sessions: Mutex<Vec<oneshot::Receiver<()>>>,
}

/// Starts a thread of a process, and gives its result.
fn on_thread<T: Send + 'static>(link: &Link, body: impl FnOnce() -> T + Send + 'static) -> oneshot::Receiver<T> {
    let (reply, result) = oneshot::channel();
    spawn(&link.process, "histories", move || drop(reply.send(body())));
    result
}

impl Node {
    async fn start(run: &Arc<Run>, start: Start) -> Arc<Node> {
        let number = run.tick();
        let sim = run.sim.clone();
        let link = match &start {
            Start::Promotion(standby) => standby.link.clone(),
            _ => Arc::new(Link::new(run.clone(), Process::new(&sim, number))),
        };
        if !matches!(start, Start::Standby) {
            run.record.lock().history.primaries.insert(number, number);
        }
        let cache_pages = match run.scattered.get() {
            Some(_) => scattered::CACHE_PAGES,
            // A small cache has misses, and reaches the bound on undurable versions.
            None => [16, 64, 512, 512][run.below(4) as usize],
        };
        let config = ComputeConfig {
            memory_bytes: cache_pages * PAGE_SIZE_BYTES,
            clock: WallClock::new(move || sim.now() * 1_000),
            ..ComputeConfig::new(MAIN, 8 << 20)
        };
        let log = link.clone();
        let pages = link.clone();
        let started = on_thread(&link, move || match start {
            Start::Primary => block_on(Compute::start(config, log, pages)),
            Start::Standby => block_on(Compute::follow(config, log, pages, alluvium_compute::testing::always_open())),
            Start::Promotion(standby) => block_on(standby.compute.promote(config, log, pages)),
        });
        let compute = started.await.expect("the process runs").expect("its link works");
        let asynchronous_percent = [0, 0, 70, 100][run.below(4) as usize];
        Arc::new(Node {
            link,
            compute,
            number,
            asynchronous_percent,
            is_stopping: false.into(),
            sessions: Mutex::default(),
        })
    }

    /// Runs `body` on a thread of the node's process.
    async fn call<T: Send + 'static>(self: &Arc<Self>, body: impl FnOnce(&Node) -> T + Send + 'static) -> T {
        let node = self.clone();
        on_thread(&self.link, move || body(&node)).await.expect("the process runs")
    }

    fn create_tree(&self) -> TreeId {
        let transaction = self.compute.begin(TransactionOptions::default(), Arc::default()).expect("no fault");
        let tree = transaction.create_tree().expect("no fault");
        let lsn = transaction.commit().expect("no fault").expect("a tree was made");
        self.compute.block_until_durable(lsn).expect("no fault");
        tree
    }

    fn start_sessions(self: &Arc<Self>) {
        if self.link.run.vectors.get().is_some() {
            return vectors::start_sessions(self);
        }
        if self.link.run.scattered.get().is_some() {
            return scattered::start_sessions(self);
        }
        let count = if self.compute.is_replica() { 1 } else { SESSIONS };
        let node = self.clone();
        self.sessions.lock().push(on_thread(&self.link, move || feed::consume(&node)));
        for process in 1..=count {
            let node = self.clone();
            self.sessions.lock().push(on_thread(&self.link, move || session::serve(&node, process)));
        }
    }

    async fn stop_sessions(&self) {
        self.is_stopping.store(true, Ordering::Relaxed);
        let sessions = std::mem::take(&mut *self.sessions.lock());
        for session in sessions {
            session.await.expect("the process runs");
        }
    }

    /// Lets a replaced primary go on, if it lives, until its sessions have learnt the outcomes of their commits.
    async fn retire(&self) {
        let Link { process, is_cut, is_stalled, .. } = &*self.link;
        if process.is_alive() {
            process.resume();
            process.sim.sleep(80).await;
            is_cut.store(false, Ordering::Relaxed);
            is_stalled.store(false, Ordering::Relaxed);
            self.stop_sessions().await;
            process.end();
        }
    }
}

/// Runs one seed on this thread. Panics when a check fails.
pub fn check_histories(seed: u64) -> Histories {
    let limit = Duration::from_millis(RECOVERY_MS);
    simulation::block_on(async { tokio::time::timeout(limit, simulate(seed)).await.expect("no session hangs") })
}

async fn simulate(seed: u64) -> Histories {
    if seed.is_multiple_of(SCATTERED_EVERY) {
        return scattered::simulate(seed).await;
    }
    let run = Run::new(seed);
    let mut primary = Node::start(&run, Start::Primary).await;
    run.tree.set(primary.call(Node::create_tree).await).expect("it is set once");
    primary.start_sessions();
    for _ in 0..FAILOVERS {
        primary = fail_over(&run, &primary).await;
    }
    run.sim.sleep(200).await;
    primary.stop_sessions().await;
    primary.call(|node| block_on(node.compute.shutdown())).await.expect("no fault");
    let reader = Node::start(&run, Start::Primary).await;
    let last = reader.call(session::read_all).await;
    let changes = reader.call(feed::read_all).await;
    let record = std::mem::take(&mut *run.record.lock());
    // A lost update also makes the feed differ from the rows, but the history's check names the cause.
    let losses = check_history(&record.history, &last);
    feed::check(&record, &changes, &last);
    count_losses(record, &losses, primary.number)
}

/// Runs a standby beside the primary for a while, and returns the next primary.
async fn fail_over(run: &Arc<Run>, primary: &Node) -> Arc<Node> {
    let standby = Node::start(run, Start::Standby).await;
    standby.start_sessions();
    // Stalls lengthen a seed, and the checks of a vector index are too slow for that.
    if run.vectors.get().is_some() {
        run.sim.sleep(200 + run.below(400)).await;
    } else {
        serve_with_stalls(run, primary).await;
    }
    match run.below(5) {
        0 => primary.link.process.end(),
        1 => primary.link.process.pause_until(u64::MAX),
        2 | 3 => primary.link.is_cut.store(true, Ordering::Relaxed),
        // Unless the log has stalled, the takeover is a mistake.
        _ => {}
    }
    run.sim.sleep(run.below(100)).await;
    // A standby that is not promoted follows the next primary.
    let start = if run.below(3) == 0 {
        Start::Primary
    } else {
        standby.stop_sessions().await;
        run.record.lock().counts.promotions += 1;
        Start::Promotion(standby)
    };
    let next = Node::start(run, start).await;
    next.start_sessions();
    primary.retire().await;
    next
}

/// Lets the sessions work for a while. The log may stall and go on, and may be stalled when this returns.
async fn serve_with_stalls(run: &Run, primary: &Node) {
    run.sim.sleep(100 + run.below(200)).await;
    if run.below(2) == 0 {
        primary.link.is_stalled.store(true, Ordering::Relaxed);
        run.sim.sleep(20 + run.below(130)).await;
        primary.link.is_stalled.store(false, Ordering::Relaxed);
        run.record.lock().counts.passing_stalls += 1;
    }
    run.sim.sleep(100 + run.below(200)).await;
    // The commits of the stall form a tail that the sessions can read for a while, and that the failover mostly loses.
    if run.below(2) == 0 {
        primary.link.is_stalled.store(true, Ordering::Relaxed);
        run.sim.sleep(20 + run.below(80)).await;
        run.record.lock().counts.stalled_failovers += 1;
    }
}

/// Checks the history against the `last` lists. Panics if it has an anomaly, and prints one finding of each kind.
fn check_history(history: &History, last: &BTreeMap<u64, Vec<u64>>) -> Losses {
    let losses = history.check_losses(last);
    if let Some(first) = losses.findings.first() {
        for kind in losses.findings.chunk_by(|one, next| one.anomaly == next.anomaly) {
            eprintln!("{} of this kind: {}", kind.len(), kind[0]);
        }
        for place in first.transactions.iter().take(8) {
            eprintln!("transaction {place}: {:?}", history.transactions[*place]);
        }
        panic!("{first}, and {} more", losses.findings.len() - 1);
    }
    assert!(last.values().any(|list| !list.is_empty()), "nothing was committed");
    losses
}

/// Completes the seed's counts. `shut_down` is the primary that has ended in good order, and so may have lost nothing.
fn count_losses(record: Record, losses: &Losses, shut_down: u64) -> Histories {
    let Record { history, mut counts, .. } = record;
    for lost in losses.commits.iter().map(|place| &history.transactions[*place]) {
        assert_ne!(lost.primary, shut_down, "a clean shutdown has lost {lost:?}");
        match lost.outcome {
            Outcome::Committed(_) => counts.lost_acknowledged += 1,
            _ => counts.lost_unacknowledged += 1,
        }
    }
    let trace = crc32fast::hash(format!("{history:?}").as_bytes());
    Histories { trace, readers_of_lost: losses.readers.len() as u64, ..counts }
}
