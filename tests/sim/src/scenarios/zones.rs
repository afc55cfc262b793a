//! Pauses in a cluster of three zones, in simulated time: faults of the caches, then the loss of one page server, then that of the
//! primary's zone. There are no other faults, and all checkers of a seed hold besides.
//!
//! Lost machines answer nothing, so only timeouts and hedged reads reveal the loss.

use std::sync::Arc;

use alluvium_pageserver_api::client::{GetPage, PageClient, Priority};
use alluvium_storage::PageNo;

use crate::options::{FailoverOptions, Options, PageOptions, StoreOptions, TierOptions};
use crate::pages::Plane;
use crate::pages::store::{STORE, SimStore};
use crate::pages::tiers::{TierFault, ZONES};
use crate::random::Random;
use crate::simulation::{RECOVERY_MS, Sim, block_on, drive};
use crate::world::{MAIN, Report, World};

/// Limit of any pause of commits.
const PAUSE_LIMIT_MS: u64 = 2_000;
/// Limit of the pause of reads at the loss of one page server.
const READ_PAUSE_LIMIT_MS: u64 = 300;
/// Time in which shards are balanced and secondaries start.
const SETTLE_MS: u64 = 6_000;
/// Time for which a loss is watched: longer than a takeover.
const WATCH_MS: u64 = 5_000;

/// The longest pauses, in milliseconds.
#[derive(Debug)]
pub struct ZonePauses {
    /// Between two commits, while disk caches were damaged and cache nodes ended and shrank.
    pub cache_faults_ms: u64,
    /// Between two reads of all shards, when a page server was lost.
    pub page_server_ms: u64,
    /// Between two commits, when the primary's zone was lost.
    pub zone_ms: u64,
    /// The whole run.
    pub run: Report,
}

/// A cluster without random faults.
pub fn options() -> Options {
    Options {
        nodes: 3,
        delay_ms: (0, 1),
        sync_ms: 1,
        trimming: true,
        pages: Some(PageOptions {
            servers: 3,
            shards: 3,
            stripe_pages: 1,
            writer_every_ms: 20,
            tables: true,
            computes: 2,
            compute_pages: 16,
            sessions: 1,
            lag_bytes: 64 << 20,
            buffer_bytes: 64 << 10,
            buffer_age_ms: 2_000,
            retention_bytes: 1 << 20,
            // Odd, or clocks would jump.
            layer_target_bytes: 255 << 10,
            scrub_every_ms: (600_000, 1_200_000),
            caches: true,
            ..PageOptions::default()
        }),
        store: Some(StoreOptions { ms: (2, 20), part_bytes: 8 << 20, ..StoreOptions::default() }),
        failover: Some(FailoverOptions {
            is_pool: false,
            nodes: 3,
            takeover_after_ms: 700,
            drain_timeout_ms: 500,
            action_every_ms: 0,
        }),
        tiers: Some(TierOptions {
            disk_pages: 8,
            cache_nodes: 3,
            latency_target_ms: 4,
            zones: true,
            fault_every_ms: 0,
        }),
        tick_ms: 20,
        watch_every_ms: 100,
        thread_pause_ms: 25,
        log_budget_bytes: u64::MAX,
        ..Options::default()
    }
}

/// Runs it on this thread. Panics when a check fails.
pub fn lose_a_zone(seed: u64) -> ZonePauses {
    block_on(simulate(seed))
}

async fn simulate(seed: u64) -> ZonePauses {
    let sim = Sim::new(World::with(options(), Random::new(seed)));
    let store = SimStore::of(&sim).expect("the run has one");
    sim.with(World::begin);
    let driver = tokio::spawn(drive(sim.clone()));
    let plane = Plane::start(&sim, &store);
    sim.sleep(SETTLE_MS).await;

    let faults = async {
        for fault in [TierFault::DiskDamage, TierFault::CacheResize, TierFault::CacheCrash, TierFault::CachePause] {
            for _ in 0..ZONES {
                plane.strike(fault);
                sim.sleep(WATCH_MS / 12).await;
            }
        }
    };
    let (cache_faults_ms, ()) = tokio::join!(longest_pause(&sim, async || plane.told().commits), faults);
    assert!(cache_faults_ms <= PAUSE_LIMIT_MS, "faults of the caches paused commits for {cache_faults_ms} ms");

    plane.pages.refresh_routes().await;
    let at = plane.read_up_to().await;
    let mut reads = 0;
    let request = |page| GetPage { page: PageNo(page), at, not_modified_since: at, priority: Priority::Foreground };
    let requests: Vec<GetPage> = (0..16).map(request).collect();
    let read = async || {
        let answers = plane.pages.get_pages(MAIN, &requests).await;
        reads += u64::from(!answers.iter().any(|answer| answer.as_ref().is_err_and(|error| error.is_transient())));
        reads
    };
    let (servers, _) = plane.processes();
    cut_off(&sim, &[sim.random(|random| random.one_of(&servers)).expect("there are servers").id]);
    let page_server_ms = longest_pause(&sim, read).await;
    assert!(page_server_ms <= READ_PAUSE_LIMIT_MS, "the loss of a page server paused reads for {page_server_ms} ms");
    sim.with(|world| world.links.heal());
    sim.sleep(SETTLE_MS).await;

    let zone_ms = lose_the_primarys_zone(&sim, &plane).await;
    assert!(zone_ms <= PAUSE_LIMIT_MS, "the loss of a zone paused commits for {zone_ms} ms");
    sim.with(World::heal);
    plane.heal();
    let of_pages = plane.finish(RECOVERY_MS).await;
    driver.abort();
    ZonePauses { cache_faults_ms, page_server_ms, zone_ms, run: sim.with(|world| world.finish(&of_pages)) }
}

async fn lose_the_primarys_zone(sim: &Sim, plane: &Arc<Plane>) -> u64 {
    let zone = plane.primary().expect("there is a primary") % ZONES;
    let all: Vec<u64> = sim.with(|world| world.all().into_iter().chain(world.others.iter().copied()).collect());
    // The object store is regional, whatever its number.
    cut_off(sim, &all.into_iter().filter(|id| *id != STORE && id % ZONES == zone).collect::<Vec<_>>());
    longest_pause(sim, async || plane.told().commits).await
}

/// Cuts machines off from all others, the test's own client included.
fn cut_off(sim: &Sim, lost: &[u64]) {
    sim.with(|world| {
        let all = world.all().into_iter().chain(world.others.iter().copied()).chain([crate::pages::CLIENT]);
        let all: Vec<u64> = all.collect();
        lost.iter().for_each(|id| world.links.isolate(*id, &all));
    });
}

/// The longest time within [`WATCH_MS`] in which a count did not rise.
async fn longest_pause(sim: &Sim, mut count: impl AsyncFnMut() -> u64) -> u64 {
    let began = sim.now();
    let mut longest_ms = 0;
    let mut last = count().await;
    let mut rose_at = began;
    while sim.now() < began + WATCH_MS {
        sim.sleep(10).await;
        let now = count().await;
        longest_ms = longest_ms.max(sim.now() - rose_at);
        if now > last {
            last = now;
            rose_at = sim.now();
        }
    }
    longest_ms
}
