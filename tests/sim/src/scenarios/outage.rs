//! The object store is away for an hour, in simulated time: a log node with its archiver, a page server and a compute,
//! all as they are, and no other faults. Three log nodes would be the same, and most events their messages.
//!
//! Commits go on until the log has reached its budget, and then are refused as of a full disk. When the store is back, everything
//! catches up by itself. All checkers of a seed hold besides: nothing that was acknowledged is lost, nothing refused appears,
//! pages are what replay gives.

use alluvium_logstore::cluster::identity::node_id;
use alluvium_storage::Lsn;

use crate::archive::Archive;
use crate::options::{ArchiveOptions, Options, PageOptions, StoreOptions};
use crate::pages::Plane;
use crate::pages::store::SimStore;
use crate::random::Random;
use crate::simulation::{RECOVERY_MS, Sim, block_on, drive};
use crate::world::{MAIN, Report, World};

const HOUR_MS: u64 = 3_600_000;
const HEALTHY_MS: u64 = 60_000;
/// How often is looked at what became of commits. In each of these some are due.
const LOOK_MS: u64 = 60_000;
/// The log's disk limit: less than an hour of writes.
const BUDGET_BYTES: u64 = 1 << 20;
/// By which the log may be longer: what is no commit goes on, and trimming with it.
const BEYOND_BYTES: u64 = 2 << 20;

/// The report of an hour without the object store.
#[derive(Debug)]
pub struct Outage {
    /// Commits went on for so long.
    pub full_after_ms: u64,
    /// Transactions acknowledged meanwhile.
    pub commits: u64,
    /// Transactions refused because the log was full.
    pub refused: u64,
    /// Log that page servers had read by the end, of what was not in layers.
    pub read_bytes: u64,
    /// After which time everything was in the object store, and commits went on.
    pub caught_up_after_ms: u64,
    /// Of the whole run.
    pub run: Report,
}

/// No faults, and everything turns slowly: an hour has few events.
fn options() -> Options {
    Options {
        nodes: 1,
        delay_ms: (1, 3),
        sync_ms: 2,
        trimming: true,
        pages: Some(PageOptions {
            servers: 1,
            shards: 1,
            stripe_pages: 4,
            writer_every_ms: 2_000,
            tables: true,
            computes: 1,
            compute_pages: 2_000,
            sessions: 3,
            lag_bytes: 64 << 20,
            buffer_bytes: 32 << 10,
            buffer_age_ms: 5_000,
            retention_bytes: 1 << 20,
            // Odd, or clocks would jump.
            layer_target_bytes: 255 << 10,
            scrub_every_ms: (600_000, 1_200_000),
            caches: true,
            cache_directory: true,
            ..PageOptions::default()
        }),
        store: Some(StoreOptions { ms: (2, 20), part_bytes: 8 << 20, ..StoreOptions::default() }),
        archive: Some(ArchiveOptions {
            pause_ms: 20_000,
            piece_bytes: 64 << 10,
            cut_bytes: 64 << 10,
            ..ArchiveOptions::default()
        }),
        tick_ms: 500,
        watch_every_ms: 1_000,
        thread_pause_ms: 200,
        log_budget_bytes: BUDGET_BYTES,
        ..Options::default()
    }
}

/// Runs it on this thread. Panics when a check fails.
pub fn away_for_an_hour(seed: u64) -> Outage {
    block_on(simulate(seed))
}

async fn simulate(seed: u64) -> Outage {
    let sim = Sim::new(World::with(options(), Random::new(seed)));
    let store = SimStore::of(&sim).expect("the run has one");
    let archive = Archive::start(&sim, &store).expect("the run has one");
    sim.with(World::begin);
    let driver = tokio::spawn(drive(sim.clone()));
    let plane = Plane::start(&sim, &store);
    sim.sleep(HEALTHY_MS).await;
    let before = plane.told();
    assert!(before.commits > 0 && before.refused_as_full == 0, "when healthy: {before:?}");

    let left = sim.now();
    store.away_until(left + HOUR_MS);
    let full_after_ms = until_full(&sim, &plane).await;
    sim.sleep(left + HOUR_MS - sim.now()).await;
    let meanwhile = plane.told();
    let end = sim.with(|world| world.look_at(MAIN));
    let refused = meanwhile.refused_as_full;
    assert!(refused > 1, "{refused} refusals in {} ms with a full log", HOUR_MS - full_after_ms);
    let log_bytes = log_bytes(&sim);
    assert!(log_bytes < BUDGET_BYTES + BEYOND_BYTES, "the log has {log_bytes} bytes");
    // Memory holds but a part of it.
    let read = plane.read_up_to().await;
    let durable = store.watch.lock().durable(MAIN);
    assert!(read == end, "page servers have read up to {read}, the log ends at {end}");

    let caught_up_after_ms = catch_up(&sim, &plane, &store, end).await;
    sim.with(World::heal);
    plane.heal();
    let of_pages = plane.finish(RECOVERY_MS).await;
    archive.finish(RECOVERY_MS).await;
    driver.abort();
    Outage {
        full_after_ms,
        commits: meanwhile.commits - before.commits,
        refused,
        read_bytes: read.0 - durable.0,
        caught_up_after_ms,
        run: sim.with(|world| world.finish(&of_pages)),
    }
}

/// Commits go on until the log has reached its budget. Returns when the first was refused.
async fn until_full(sim: &Sim, plane: &Plane) -> u64 {
    let began = sim.now();
    let mut before = plane.told().commits;
    loop {
        sim.sleep(LOOK_MS).await;
        let told = plane.told();
        let log_bytes = log_bytes(sim);
        let after_ms = sim.now() - began;
        if told.refused_as_full > 0 {
            assert!(log_bytes > BUDGET_BYTES, "refused after {after_ms} ms, with a log of {log_bytes} bytes");
            return after_ms;
        }
        assert!(told.commits > before, "no commit in {LOOK_MS} ms, {after_ms} ms after the store has left");
        assert!(after_ms < HOUR_MS, "the log has {log_bytes} bytes after an hour: the budget was not reached");
        before = told.commits;
    }
}

/// Of the node that leads.
fn log_bytes(sim: &Sim) -> u64 {
    sim.with(|world| {
        let leader = node_id(world.leader().expect("nobody fails").raft_id);
        world.machines[&leader].node.as_ref().map_or(0, |node| node.segments().total_bytes())
    })
}

/// Waits until everything before `end` is in layers, the log has room, and commits go on. Returns how long that took.
async fn catch_up(sim: &Sim, plane: &Plane, store: &SimStore, end: Lsn) -> u64 {
    let began = sim.now();
    let before = plane.told().commits;
    loop {
        let durable = store.watch.lock().durable(MAIN);
        let log_bytes = log_bytes(sim);
        let commits = plane.told().commits - before;
        if durable >= end && log_bytes < BUDGET_BYTES && commits > 0 {
            return sim.now() - began;
        }
        let behind = format!("{durable} of {end} is in layers, the log has {log_bytes} bytes, {commits} commits");
        assert!(sim.now() - began < 2 * HOUR_MS, "twice the outage later, {behind}");
        sim.sleep(100).await;
    }
}
