//! Page servers are paused, killed and restarted while the object store is away. After each fault every page must be readable, and
//! commits must go on. Even seeds have zones, and also lose a server for the rest of the outage.
//!
//! When the store is back, all shards must write layers again. Then a server is lost while another one cannot reach the store, and the
//! third must take its shards. All checkers of a seed hold besides, among them that no layer of a manifest is deleted.

use std::sync::Arc;

use crate::options::{Options, PageOptions, TierOptions};
use crate::pages::Plane;
use crate::pages::process::Process;
use crate::pages::readers::read_everything;
use crate::pages::store::{STORE, SimStore};
use crate::random::Random;
use crate::simulation::{RECOVERY_MS, Sim, block_on, drive};
use crate::world::{MAIN, Report, World};

/// The time in which shards are balanced, secondaries start, and layers are copied to local disks.
const SETTLE_MS: u64 = 10_000;
/// The limit of the time from the end of a fault until all pages have been read.
const READABLE_WITHIN_MS: u64 = 20_000;
/// The time in which a secondary acts on the store's last answer. The answer takes up to 20 ms, and is then compared with the log.
const LAST_ANSWER_MS: u64 = 100;
/// The limit of the attempts to begin the outage while no secondary fetches a layer.
const OUTAGE_ATTEMPTS: u32 = 5;

#[derive(Clone, Copy, Debug)]
enum Fault {
    /// One server is paused until the others take it for dead.
    Pause,
    /// One server is killed and started again.
    Crash,
    /// One server stops in good order, and is started again.
    Restart,
    /// All servers are killed and started again.
    CrashOfAll,
}

/// Runs it on this thread. Panics when a check fails.
pub fn read_without_the_store(seed: u64) -> Report {
    block_on(simulate(seed))
}

fn options(has_zones: bool) -> Options {
    let base = super::zones::options();
    // The buffers are so small that the log of the outage has to be spilled.
    let pages = base.pages.map(|pages| PageOptions {
        cache_directory: true,
        buffer_bytes: 8 << 10,
        readers: 1,
        writer_every_ms: 200,
        ..pages
    });
    let tiers = base.tiers.filter(|_| has_zones).map(|tiers| TierOptions { cache_nodes: 0, ..tiers });
    Options { pages, tiers, tick_ms: 50, ..base }
}

async fn simulate(seed: u64) -> Report {
    let has_zones = seed.is_multiple_of(2);
    let sim = Sim::new(World::with(options(has_zones), Random::new(seed)));
    let store = SimStore::of(&sim).expect("the run has one");
    sim.with(World::begin);
    let driver = tokio::spawn(drive(sim.clone()));
    let plane = Plane::start(&sim, &store);
    sim.sleep(SETTLE_MS + sim.random(|random| random.below(2_000))).await;

    store.away_until(u64::MAX);
    if has_zones {
        complete_secondaries(&sim, &plane, &store).await;
        any_server(&sim, &plane).pause_until(u64::MAX);
        sim.sleep(SETTLE_MS).await;
        check_service(&sim, &plane).await;
    }
    let mut faults = vec![Fault::Pause, Fault::Crash, Fault::Restart, Fault::CrashOfAll];
    while !faults.is_empty() {
        let next = sim.random(|random| random.below(faults.len() as u64));
        inject(&sim, &plane, faults.swap_remove(next as usize)).await;
        check_service(&sim, &plane).await;
    }

    store.away_until(0);
    plane.processes().0.iter().for_each(|server| server.resume());
    let end = sim.with(|world| world.look_at(MAIN));
    wait_until(&sim, "the log of the outage is in layers", || store.watch.lock().durable(MAIN) >= end).await;
    sim.sleep(SETTLE_MS).await;

    any_server(&sim, &plane).pause_until(u64::MAX);
    let cut_off = any_server(&sim, &plane).id;
    sim.with(|world| world.links.isolate(cut_off, &[STORE]));
    check_service(&sim, &plane).await;

    sim.with(World::heal);
    plane.heal();
    let of_pages = plane.finish(RECOVERY_MS).await;
    driver.abort();
    sim.with(|world| world.finish(&of_pages))
}

/// Begins the outage anew if it has caught a secondary between its read of a manifest and its copy of the new layers. Only a
/// server that has all layers of a shard can replace a lost owner.
async fn complete_secondaries(sim: &Sim, plane: &Plane, store: &SimStore) {
    for _ in 0..OUTAGE_ATTEMPTS {
        sim.sleep(LAST_ANSWER_MS).await;
        if plane.are_secondaries_on_disk() {
            return;
        }
        store.away_until(0);
        sim.sleep(SETTLE_MS).await;
        store.away_until(u64::MAX);
    }
    panic!("a secondary lacked layers at the start of each of {OUTAGE_ATTEMPTS} outages");
}

fn running_servers(plane: &Plane) -> Vec<Arc<Process>> {
    plane.processes().0.into_iter().filter(|server| server.runs()).collect()
}

fn any_server(sim: &Sim, plane: &Plane) -> Arc<Process> {
    let servers = running_servers(plane);
    sim.random(|random| random.one_of(&servers)).expect("a server runs")
}

/// Returns when the fault has ended, and all servers that it has struck run again.
async fn inject(sim: &Sim, plane: &Plane, fault: Fault) {
    let running = running_servers(plane);
    let server = any_server(sim, plane);
    tracing::info!(?fault, server = server.id, "a fault during the outage");
    match fault {
        Fault::Pause => server.pause_until(sim.now() + sim.random(|random| random.between(3_000, 12_000))),
        Fault::Crash => server.end(),
        Fault::Restart => {
            plane.stop_server(server.id);
            server.ended().await;
        }
        Fault::CrashOfAll => running.iter().for_each(|server| server.end()),
    }
    wait_until(sim, "the servers run again", || running_servers(plane).len() == running.len()).await;
    // A server that has lost its shards gives them up in its next round.
    sim.sleep(1_000).await;
}

/// Checks that all pages can be read, that a compute could start, and that commits go on.
async fn check_service(sim: &Sim, plane: &Plane) {
    let commits = plane.told().commits;
    let end = sim.with(|world| world.look_at(MAIN));
    let deadline = sim.now() + READABLE_WITHIN_MS;
    read_everything(plane, deadline).await;
    // A compute starts only when the owners of all shards give their status. A lost owner never answers.
    let status_within = std::time::Duration::from_secs(1);
    while !tokio::time::timeout(status_within, plane.read_up_to()).await.is_ok_and(|reached| reached >= end) {
        assert!(sim.now() < deadline, "a shard has no owner that has read the log up to {end}");
        sim.sleep(100).await;
    }
    wait_until(sim, "commits go on", || plane.told().commits > commits).await;
}

async fn wait_until(sim: &Sim, what: &str, holds: impl Fn() -> bool) {
    let deadline = sim.now() + RECOVERY_MS;
    while !holds() {
        assert!(sim.now() < deadline, "not within {RECOVERY_MS} ms: {what}");
        sim.sleep(100).await;
    }
}
