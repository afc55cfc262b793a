//! One timeline's cluster: a log node with its archiver, two page servers, a writer for each branch, and an operator who makes,
//! splits and deletes branches. It records what was acknowledged, and when.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use alluvium_backup::VOLATILE_PREFIXES;
use alluvium_directory::branches::{BranchPoint, Branches, NewBranch};
use alluvium_directory::record::{Identity, MAIN_BRANCH};
use alluvium_directory::{Directory, Snapshot};
use alluvium_logstore::archive::{ArchiveConfig, starting_state};
use alluvium_logstore::cluster::identity::raft_id;
use alluvium_logstore::cluster::members::Members;
use alluvium_logstore::cluster::transport::NoPeers;
use alluvium_logstore::core::CoreConfig;
use alluvium_logstore::disk::simulated::SimulatedDisk;
use alluvium_logstore::node::step_driver::StepDriver;
use alluvium_logstore::node::{Node, NodeConfig};
use alluvium_logstore::segment::Spare;
use alluvium_logstore_api::client::{LogChunk, LogClient};
use alluvium_pageserver::cluster::agent::Agent;
use alluvium_pageserver::cluster::descendants::RegisteredDescendants;
use alluvium_pageserver::cluster::routes::RoutedPages;
use alluvium_pageserver::compaction::CompactionSettings;
use alluvium_pageserver::{PageHost, PageServerConfig};
use alluvium_pageserver_api::client::PageClient;
use alluvium_pageserver_api::clock::WallClock;
use alluvium_pageserver_api::retention::Retention;
use alluvium_storage::layout::ShardLayout;
use alluvium_storage::{BranchId, Lsn};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::clocks::Process;
use super::store::{Bucket, Budget, Gate};
use super::{Dice, now_us, sleep};
use crate::pages::oracle::Oracle;
use crate::pages::workload::PageWorkload;
use crate::random::Random;

pub const SEGMENT_BYTES: u64 = 512 << 10;
const TICK: Duration = Duration::from_millis(200);
const MAX_BRANCHES: usize = 4;
const MAX_SHARDS: u32 = 4;

/// A group that was sent to the log, at its position in the stream, and when it was acknowledged.
pub type Sent = (LogChunk, Option<u64>);

/// The outcomes reported to clients. Times are in microseconds.
#[derive(Clone, Default)]
pub struct Ledger {
    pub groups: BTreeMap<BranchId, Vec<Sent>>,
    pub made: BTreeMap<BranchId, u64>,
    /// Branches whose deletion was asked for, and when it was confirmed.
    pub deleted: BTreeMap<BranchId, Option<u64>>,
}

impl Ledger {
    /// The pages of a branch according to the groups that were sent.
    pub fn oracle(&self, snapshot: &Snapshot, branch: BranchId) -> Oracle {
        let mut oracle = match snapshot.branches[&branch].parent {
            Some((parent, begin)) => self.oracle(snapshot, parent).branched(branch, begin),
            None => Oracle::new(branch),
        };
        let groups = self.groups.get(&branch).into_iter().flatten();
        oracle.feed(groups.map(|(chunk, _)| (chunk.start_lsn, chunk.epoch, chunk.bytes.clone())));
        oracle
    }
}

/// The parts that the cluster's tasks share.
pub struct Shared {
    dice: Dice,
    pub ledger: Mutex<Ledger>,
    /// Freezes everything.
    pub gate: Gate,
    /// Cuts the archiver off from the store.
    pub archive_gate: Gate,
    pub log: Arc<dyn LogClient>,
    pub directory: Directory,
    pub hosts: Vec<Arc<PageHost>>,
    pub pages: Arc<RoutedPages>,
    /// Writers and the operator end.
    pub is_quiet: AtomicBool,
    /// The archiver has found the fence, and the log node has stopped.
    pub is_fenced: AtomicBool,
}

/// A running cluster. Dropping it kills it.
pub struct Cluster {
    pub shared: Arc<Shared>,
    pub disk: SimulatedDisk,
    /// Writers and the operator.
    pub clients: JoinSet<()>,
    servers: JoinSet<()>,
    _running: watch::Sender<bool>,
}

pub fn node_config(raft_id: u64) -> NodeConfig {
    NodeConfig {
        core: CoreConfig {
            node_id: raft_id,
            election_ticks: 10,
            heartbeat_ticks: 2,
            max_message_bytes: 1 << 20,
            max_inflight_messages: 16,
            max_uncommitted_bytes: 4 << 20,
            max_committed_bytes_per_ready: 1 << 20,
            election_seed: 1,
        },
        voters: Vec::new(),
        segment_bytes: SEGMENT_BYTES,
        checkpoint_every_bytes: SEGMENT_BYTES / 4,
        max_append_bytes: SEGMENT_BYTES as usize / 4,
        recent_bytes: 64 << 10,
        retain_all: false,
        retention_bytes: 0,
        budget_bytes: u64::MAX,
        slow_write_ms: 100,
    }
}

fn page_config(dice: &Dice) -> PageServerConfig {
    let defaults = PageServerConfig::new(MAIN_BRANCH, 64 << 20);
    let buffer_bytes = dice.between(16, 96) as usize * 1024;
    PageServerConfig {
        buffer_bytes,
        frozen_bytes: buffer_bytes * 2,
        recent_commits: 8,
        dormant_after: Duration::from_secs(2),
        buffer_age: Duration::from_millis(dice.between(1_000, 9_000)),
        // Every read goes to the store.
        page_cache_bytes: 0,
        block_cache_bytes: 0,
        clock: WallClock::new(now_us),
        compaction: CompactionSettings { layer_target_bytes: dice.between(8, 64) * 1024, ..defaults.compaction },
        // With none, only the recovery point keeps history.
        retention_options: Retention { bytes: if dice.percent(60) { 0 } else { 100_000 }, time_us: 0 }.into(),
        ..defaults
    }
}

impl Cluster {
    /// Starts from what the bucket holds: nothing, or a completed restore that `ledger` describes.
    pub async fn start(dice: &Dice, bucket: &Bucket, ledger: Ledger) -> Cluster {
        let gate = Gate::open();
        let archive_gate = Gate::open();
        let disk = SimulatedDisk::new();
        let archive = bucket.client(dice, &archive_gate, Budget::default());
        let own_id = raft_id(1, dice.next());
        let restored = starting_state(&archive, own_id).await.expect("a new or a restored store");
        let files = crate::encryption::log_disk(&disk);
        let spare = Spare::new(files.clone(), SEGMENT_BYTES, false);
        let mut node = Node::open(node_config(own_id), files, spare, &mut NoPeers).expect("an empty disk");
        assert!(node.bootstrap_from(Members::default(), restored, &mut NoPeers).expect("a sound disk"));
        let driver = StepDriver::new(&node, 4 << 20);
        let mut archiver = driver.start_archiver(ArchiveConfig {
            retention_bytes: Some(0),
            retention_delay: Duration::from_millis(dice.between(2_000, 8_000)),
            excluded: VOLATILE_PREFIXES,
            clock: || Process::Log.clock_us(),
            // The uploads of a round overlap, so a disaster leaves pieces beyond gaps.
            cut_bytes: 16 << 10,
            ..ArchiveConfig::new(archive, dice.next())
        });
        let log = driver.client();
        let directory = Directory::new(driver.metadata());
        let host = |_| {
            let store = bucket.client(dice, &gate, Budget::default());
            let descendants = Arc::new(RegisteredDescendants::new(directory.clone(), store.clone()));
            let config = PageServerConfig { descendants: Some(descendants), ..page_config(dice) };
            Arc::new(PageHost::new(config, store, log.clone()))
        };
        let hosts: Vec<_> = (0..2).map(host).collect();
        let reached = hosts.clone();
        let connect = move |address: &str| -> Arc<dyn PageClient> {
            reached[address.parse::<usize>().expect("addresses are numbers")].clone()
        };
        let shared = Arc::new(Shared {
            dice: dice.clone(),
            ledger: Mutex::new(ledger),
            pages: Arc::new(RoutedPages::new(directory.clone(), connect)),
            is_quiet: AtomicBool::new(false),
            is_fenced: AtomicBool::new(false),
            gate,
            archive_gate,
            log,
            directory,
            hosts,
        });
        let mut servers = JoinSet::new();
        let mut clients = JoinSet::new();
        let running = watch::Sender::new(false);
        let of_log = shared.clone();
        servers.spawn(async move {
            let mut ticks = tokio::time::interval(TICK);
            ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
            loop {
                tokio::select! {
                    biased;
                    reason = archiver.ended() => {
                        assert!(reason.contains("fenced"), "{reason}");
                        of_log.is_fenced.store(true, Ordering::Relaxed);
                        return node.close().expect("a sound disk");
                    }
                    () = driver.arrived() => {}
                    _ = ticks.tick() => node.tick().expect("a sound disk"),
                }
                of_log.gate.pass().await;
                driver.serve(&mut node, |_| true);
                node.run(&mut NoPeers).expect("a sound disk");
            }
        });
        let layout = ShardLayout::new(dice.between(1, 2) as u32, 2).expect("within the limits");
        for (number, host) in shared.hosts.iter().enumerate() {
            let identity =
                Identity { id: format!("server-{number}"), address: number.to_string(), incarnation: dice.uuid() };
            let agent = Agent::new(identity, shared.directory.clone(), host.clone()).run(layout, running.subscribe());
            let shared = shared.clone();
            servers.spawn(async move {
                let outcome = agent.await;
                assert!(shared.is_quiet.load(Ordering::Relaxed), "a page server has ended: {outcome:?}");
            });
        }
        clients.spawn(operate(shared.clone()));
        Cluster { shared, disk, clients, servers, _running: running }
    }

    /// Stops or resumes all processes at once.
    pub fn set_running(&self, runs: bool) {
        self.shared.gate.set(runs);
        self.shared.archive_gate.set(runs);
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.set_running(false);
        self.clients.abort_all();
        self.servers.abort_all();
    }
}

/// Writes a branch until it is deleted or the log has stopped.
async fn write(shared: Arc<Shared>, branch: BranchId) {
    let (Ok(grant), Ok(snapshot)) = (shared.log.acquire_epoch(branch).await, shared.directory.load().await) else {
        return;
    };
    if snapshot.branch_history(branch).is_none() {
        return;
    }
    let oracle = shared.ledger.lock().oracle(&snapshot, branch);
    let mut position = grant.end_lsn;
    let begin = grant.end_lsn.advance(oracle.begin.0);
    assert_eq!(oracle.known_until(), begin, "the end of the log of branch {branch}");
    let mut workload = PageWorkload::new(begin, &oracle.pages(begin));
    let mut random = Random::new(shared.dice.next());
    while !shared.is_quiet.load(Ordering::Relaxed) {
        for bytes in workload.group(now_us() / 1_000, &mut random) {
            let chunk = LogChunk { start_lsn: position, epoch: grant.epoch, bytes: bytes.clone() };
            shared.ledger.lock().groups.entry(branch).or_default().push((chunk, None));
            let Ok(end) = shared.log.append(branch, grant.epoch, position, bytes).await else {
                shared.ledger.lock().groups.entry(branch).or_default().pop();
                return;
            };
            position = end;
            if let Some((_, acknowledged)) = shared.ledger.lock().groups.entry(branch).or_default().last_mut() {
                *acknowledged = Some(now_us());
            }
            // Also between the parts of a long batch, so that recovery points fall there.
            sleep(random.between(20, 400)).await;
        }
    }
}

/// Gives each branch a writer, and changes the branches now and then.
async fn operate(shared: Arc<Shared>) {
    let dice = shared.dice.clone();
    let mut writers = JoinSet::new();
    let mut written = BTreeSet::new();
    let branches = Branches::new(shared.directory.clone(), shared.log.clone(), shared.pages.clone());
    while !shared.is_quiet.load(Ordering::Relaxed) {
        sleep(dice.between(200, 2_500)).await;
        let Ok(snapshot) = shared.directory.load().await else { return };
        let live: Vec<_> = snapshot.branches.values().filter(|record| !record.deleting).collect();
        for record in live.iter().filter(|record| written.insert(record.branch)) {
            writers.spawn(write(shared.clone(), record.branch));
        }
        let Some(chosen) = live.get(dice.between(0, MAX_BRANCHES as u64) as usize) else { continue };
        match dice.between(0, 9) {
            0..=4 if live.len() < MAX_BRANCHES => {
                let name = format!("branch-{:x}", dice.next());
                let earlier = shared.ledger.lock().oracle(&snapshot, chosen.branch).ends().iter().rev().nth(3).copied();
                let point = earlier
                    .filter(|lsn| *lsn > Lsn::ZERO && dice.percent(40))
                    .map_or(BranchPoint::Now, BranchPoint::At);
                let wanted = NewBranch { name: &name, parent: &chosen.name, point, now_us: now_us() };
                if let Ok(record) = branches.create(&wanted).await {
                    shared.ledger.lock().made.insert(record.branch, now_us());
                }
            }
            5..=7 if chosen.parent.is_some() && snapshot.descendants(chosen.branch).is_empty() => {
                shared.ledger.lock().deleted.insert(chosen.branch, None);
                if branches.delete(&chosen.name).await.is_ok() {
                    shared.ledger.lock().deleted.insert(chosen.branch, Some(now_us()));
                }
            }
            8 if chosen.layout.shards() < MAX_SHARDS => drop(branches.split(&chosen.name).await),
            _ => {}
        }
    }
    while writers.join_next().await.is_some() {}
}
