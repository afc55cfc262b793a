//! Announced failures, without random faults: which breaks of a primary's connections cause a takeover, and how soon. All checkers
//! of a seed hold besides, among them that no statement misses a commit that any primary had acknowledged before it.

use alluvium_failover::Cause;
use alluvium_logstore::cluster::identity::node_id;

use crate::options::{Options, PageOptions};
use crate::pages::Plane;
use crate::pages::store::SimStore;
use crate::random::Random;
use crate::simulation::{RECOVERY_MS, Sim, block_on, drive};
use crate::world::{Report, World};

/// Limit of the time from a primary's death until its successor serves.
const TAKEOVER_LIMIT_MS: u64 = 300;
/// The longest break that must pass. With the interval of heartbeats it is shorter than the timeout of a silent primary.
const PASSING_BREAK_MS: u64 = 500;
/// Time in which a node that has ended becomes a standby again.
const SETTLE_MS: u64 = 5_000;
/// Breaks that standbys mistake for a death.
const WRONG_GUESSES: u64 = 3;

/// The outcome of a seed.
#[derive(Debug)]
pub struct Takeovers {
    /// From the death of the primary until its successor served.
    pub takeover_ms: u64,
    /// Live primaries that were replaced.
    pub wrong_guesses: u64,
    /// The whole run.
    pub run: Report,
}

/// Runs it on this thread. Panics when a check fails.
pub fn break_connections(seed: u64) -> Takeovers {
    block_on(simulate(seed))
}

async fn simulate(seed: u64) -> Takeovers {
    let base = super::zones::options();
    let pages = base.pages.map(|pages| PageOptions { servers: 1, shards: 1, sessions: 2, ..pages });
    let sim = Sim::new(World::with(Options { pages, tiers: None, ..base }, Random::new(seed)));
    let store = SimStore::of(&sim).expect("the run has one");
    sim.with(World::begin);
    let driver = tokio::spawn(drive(sim.clone()));
    let plane = Plane::start(&sim, &store);
    let draw = |low, high| sim.random(|random| random.between(low, high));
    let primary = || plane.sole_primary().expect("there is one primary");
    sim.sleep(SETTLE_MS).await;

    let (first, _) = primary();
    for break_ms in [0, draw(1, PASSING_BREAK_MS), PASSING_BREAK_MS] {
        first.disconnect_until(sim.now() + break_ms);
        sim.sleep(break_ms + draw(300, 500)).await;
        assert_eq!(primary().0.id, first.id, "a break of {break_ms} ms has caused a failover");
    }
    sim.with(|world| {
        let leader = node_id(world.leader().expect("the log has a leader").raft_id);
        world.crash(leader);
    });
    sim.sleep(SETTLE_MS + draw(0, 100)).await;
    assert_eq!(primary().0.id, first.id, "the restart of a log node has caused a failover");

    let died = sim.now();
    first.end();
    while plane.sole_primary().is_none() {
        assert!(sim.now() <= died + TAKEOVER_LIMIT_MS, "no successor serves after {TAKEOVER_LIMIT_MS} ms");
        sim.sleep(5).await;
    }
    let takeover_ms = sim.now() - died;
    assert_eq!(primary().1, Some(Cause::Disconnected));

    // These breaks end around the election, so that a heartbeat may renew the lease just before the new epoch.
    plane.hide_ports(true);
    let mut wrong_guesses = 0;
    for break_ms in (1..WRONG_GUESSES).map(|_| draw(130, 210)).chain([PASSING_BREAK_MS]) {
        sim.sleep(SETTLE_MS).await;
        let (old, _) = primary();
        old.disconnect_until(sim.now() + break_ms);
        sim.sleep(2 * PASSING_BREAK_MS).await;
        wrong_guesses += u64::from(primary().0.id != old.id);
    }
    assert!(wrong_guesses > 0, "no live primary was replaced");

    sim.with(World::heal);
    plane.heal();
    let of_pages = plane.finish(RECOVERY_MS).await;
    driver.abort();
    Takeovers { takeover_ms, wrong_guesses, run: sim.with(|world| world.finish(&of_pages)) }
}
