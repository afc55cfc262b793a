//! One of three log nodes is cut off, killed or wiped, and the other two must hide that from the clients of a primary.
//!
//! Ordinary seeds overlap their faults, so they allow errors and require progress only at the end. This scenario has one fault at a
//! time. Commits must go on while the fault lasts, no transaction may fail, and the log must return to three voters after few elections.

use alluvium_logstore::cluster::identity::node_id;

use crate::options::{FailoverOptions, Options, PageOptions};
use crate::pages::readers::read_everything;
use crate::pages::store::SimStore;
use crate::pages::{Plane, PlaneReport};
use crate::random::Random;
use crate::simulation::{RECOVERY_MS, Sim, block_on, drive};
use crate::world::World;

/// The number of commits that shows that writes go on. It exceeds the number that can be under way when a fault begins.
const COMMITS: u64 = 10;
/// The limit of the time for those commits.
const COMMITS_WITHIN_MS: u64 = 10_000;
/// The time for which a fault stays after commits have resumed. It spans several election timeouts.
const HOLD_MS: u64 = 1_500;
/// The largest number of Raft terms that one fault and its repair may take.
const MAX_TERMS: u64 = 4;

#[derive(Clone, Copy, Debug)]
enum Victim {
    Leader,
    Follower,
}

#[derive(Clone, Copy, Debug)]
enum Fault {
    /// The node's messages to the other log nodes are lost.
    CannotSend,
    /// The messages of the other log nodes to the node are lost.
    CannotHear,
    /// The node is cut off from the compute and the page server as well as from the other log nodes.
    Unplugged,
    /// The node is cut off from the other log nodes only.
    Partition,
    /// The node's process is killed.
    Crash,
    /// The node's process is killed, and its disk is replaced by an empty one.
    Wipe,
}

/// Every seed runs all of these cases, in an order of its own.
const CASES: [(Victim, Fault); 7] = [
    (Victim::Leader, Fault::CannotSend),
    (Victim::Leader, Fault::CannotHear),
    (Victim::Leader, Fault::Crash),
    (Victim::Leader, Fault::Wipe),
    (Victim::Follower, Fault::Unplugged),
    (Victim::Follower, Fault::Partition),
    (Victim::Follower, Fault::Wipe),
];

/// The work that a seed has done.
#[derive(Debug)]
pub struct LogMinority {
    /// The number of Raft terms that the faults have taken.
    pub elections: u64,
    /// The number of transactions that the primary has acknowledged.
    pub commits: u64,
    /// The number of the primary's snapshots that were read whole and checked.
    pub snapshots_checked: u64,
}

/// Runs one seed on this thread. It panics when a check fails.
pub fn lose_a_log_node(seed: u64) -> LogMinority {
    block_on(simulate(seed))
}

/// The primary has no standby, because a failover would excuse errors.
fn options() -> Options {
    let base = super::zones::options();
    let pages = base.pages.map(|pages| PageOptions { servers: 1, shards: 1, compute_pages: 160, ..pages });
    let failover = base.failover.map(|failover| FailoverOptions { nodes: 1, ..failover });
    Options { pages, failover, tiers: None, ..base }
}

async fn simulate(seed: u64) -> LogMinority {
    let sim = Sim::new(World::with(options(), Random::new(seed)));
    let store = SimStore::of(&sim).expect("the options have a store");
    sim.with(World::begin);
    let driver = tokio::spawn(drive(sim.clone()));
    let plane = Plane::start(&sim, &store);
    await_commits(&sim, &plane, "the start").await;

    let mut elections = 0;
    let mut cases = CASES.to_vec();
    while !cases.is_empty() {
        let next = sim.random(|random| random.below(cases.len() as u64));
        let (victim, fault) = cases.swap_remove(next as usize);
        elections += check_case(&sim, &plane, victim, fault).await;
    }

    // `Plane::finish` would also require the promotion of a standby.
    let deadline = sim.now() + RECOVERY_MS;
    read_everything(&plane, deadline).await;
    sim.with(World::retire_writers);
    plane.acknowledged_is_shown(deadline).await;
    let outcomes = plane.finish_computes();
    driver.abort();
    sim.with(|world| world.finish(&PlaneReport::default()));
    LogMinority { elections, commits: outcomes.commits, snapshots_checked: outcomes.snapshots }
}

/// Injects one fault and repairs it. It returns the number of Raft terms that have passed meanwhile.
async fn check_case(sim: &Sim, plane: &Plane, victim: Victim, fault: Fault) -> u64 {
    let case = format!("{victim:?}, {fault:?}");
    let (primary, _) = plane.sole_primary().expect("there is one primary");
    let failures = plane.told().failures;
    let first_term = await_whole_log(sim, &case).await;
    sim.with(|world| inject(world, victim, fault));
    await_commits(sim, plane, &case).await;
    sim.sleep(HOLD_MS).await;
    await_commits(sim, plane, &case).await;

    sim.with(|world| world.links.heal());
    let terms = await_whole_log(sim, &case).await - first_term;
    await_commits(sim, plane, &case).await;
    assert!(terms <= MAX_TERMS, "{case}: the log has had {terms} elections");
    assert!(primary.is_alive(), "{case}: the primary has ended");
    assert_eq!(plane.told().failures, failures, "{case}: a transaction has failed");
    terms
}

fn inject(world: &mut World, victim: Victim, fault: Fault) {
    let leader = node_id(world.leader().expect("a whole log has a leader").raft_id);
    let log_nodes = world.all();
    let node = match victim {
        Victim::Leader => leader,
        Victim::Follower => *log_nodes.iter().find(|node| **node != leader).expect("the log has three nodes"),
    };
    let machines = [world.all(), world.others.clone()].concat();
    match fault {
        Fault::CannotSend => log_nodes.iter().for_each(|other| world.links.cut(node, *other)),
        Fault::CannotHear => log_nodes.iter().for_each(|other| world.links.cut(*other, node)),
        Fault::Unplugged => world.links.isolate(node, &machines),
        Fault::Partition => world.links.isolate(node, &log_nodes),
        // The world soon restarts a node that has ended, so the cut links keep the node away until the repair.
        Fault::Crash => {
            world.crash(node);
            world.links.isolate(node, &machines);
        }
        Fault::Wipe => {
            let is_wiped = world.wipe(node);
            assert!(is_wiped, "a whole log can lose a disk");
            world.links.isolate(node, &machines);
        }
    }
}

async fn await_commits(sim: &Sim, plane: &Plane, case: &str) {
    let wanted = plane.told().commits + COMMITS;
    let deadline = sim.now() + COMMITS_WITHIN_MS;
    while plane.told().commits < wanted {
        assert!(sim.now() < deadline, "{case}: fewer than {COMMITS} commits in {COMMITS_WITHIN_MS} ms");
        sim.sleep(20).await;
    }
}

/// Waits until all log nodes vote and hold every committed entry, and returns the leader's term.
async fn await_whole_log(sim: &Sim, case: &str) -> u64 {
    let deadline = sim.now() + RECOVERY_MS;
    loop {
        if let Some(leader) = sim.with(|world| world.leader().filter(|_| world.is_whole())) {
            return leader.term;
        }
        assert!(sim.now() < deadline, "{case}: the log nodes are not in sync after {RECOVERY_MS} ms");
        sim.sleep(7).await;
    }
}
