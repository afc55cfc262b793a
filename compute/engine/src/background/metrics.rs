//! Metrics of a compute. Hot paths count in plain atomics of their own; a task copies them to the recorder every
//! second, so that a metric costs a commit nothing.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use alluvium_base::page_reads::Tier;
use metrics::{counter, gauge};
use tokio::task::JoinHandle;

use crate::engine::Engine;

const PERIOD: Duration = Duration::from_secs(1);
/// The windows of the working set, by label.
const WINDOWS_SECONDS: [(&str, u64); 3] = [("1m", 60), ("5m", 300), ("1h", 3600)];

/// The handle of the task that copies counters to the metrics recorder. Dropping it ends the task.
pub(crate) struct Metrics {
    task: JoinHandle<()>,
}

impl Metrics {
    pub(crate) fn start(engine: &Arc<Engine>) -> Self {
        let weak = Arc::downgrade(engine);
        // UNSUPERVISED: the task publishes the compute's metrics.
        let task = tokio::spawn(async move {
            loop {
                {
                    let Some(engine) = weak.upgrade().filter(|engine| engine.config.publishes_metrics) else { return };
                    publish(&engine);
                }
                tokio::time::sleep(PERIOD).await;
            }
        });
        Self { task }
    }
}

impl Drop for Metrics {
    fn drop(&mut self) {
        self.task.abort();
    }
}

fn publish(engine: &Engine) {
    counter!("alluvium_compute_commits_total").absolute(engine.sequencer.commits());
    counter!("alluvium_compute_sequencer_held_us_total").absolute(engine.sequencer.held_time().as_micros() as u64);
    // Counted where they happen; this makes the series exist before the first one.
    counter!("alluvium_compute_serialization_failures_total").increment(0);
    counter!("alluvium_compute_relinked_commits_total").absolute(engine.relinked_commits.load(Ordering::Relaxed));
    counter!("alluvium_compute_groups_total").absolute(engine.shipper.group_count.load(Ordering::Relaxed));
    counter!("alluvium_compute_log_bytes_total").absolute(engine.shipper.group_bytes.load(Ordering::Relaxed));
    gauge!("alluvium_compute_applied_lsn").set(engine.positions.applied().0 as f64);
    gauge!("alluvium_compute_sealed_lsn").set(engine.positions.sealed().0 as f64);
    gauge!("alluvium_compute_durable_lsn").set(engine.positions.durable().0 as f64);
    engine.backpressure.publish();
    if let Some(standby) = &engine.standby {
        gauge!("alluvium_replica_lag_bytes").set(standby.lag.bytes(engine.positions.durable()) as f64);
        gauge!("alluvium_replica_lag_seconds").set(standby.lag.age().as_secs_f64());
        standby.current_reads.publish();
    }
    let cache = &engine.cache;
    let reads = cache.counters.reads.get();
    counter!("alluvium_cache_misses_total").absolute(reads.misses());
    for tier in Tier::ALL {
        counter!("alluvium_cache_pages_read_total", "tier" => tier.name()).absolute(reads.of(tier));
    }
    counter!("alluvium_cache_round_trips_total").absolute(reads.round_trips);
    counter!("alluvium_cache_read_wait_us_total").absolute(reads.wait_us);
    cache.sweep_working_set();
    for (window, seconds) in WINDOWS_SECONDS {
        let bytes = cache.working_set_bytes(Duration::from_secs(seconds));
        gauge!("alluvium_cache_working_set_bytes", "window" => window).set(bytes as f64);
    }
    counter!("alluvium_cache_evictions_total").absolute(cache.counters.evictions.load(Ordering::Relaxed));
    counter!("alluvium_cache_versions_collected_total")
        .absolute(cache.counters.versions_collected.load(Ordering::Relaxed));
    let (made, droppable) = cache.versions_made();
    gauge!("alluvium_cache_undroppable_versions").set((made - droppable) as f64);
    gauge!("alluvium_cache_old_versions").set(cache.counters.old_versions.load(Ordering::Relaxed) as f64);
    gauge!("alluvium_cache_capacity_pages").set(f64::from(cache.capacity_pages()));
    gauge!("alluvium_cache_free_pages").set(f64::from(cache.free_pages()));
    counter!("alluvium_cache_warmed_pages_total").absolute(cache.counters.warmed_pages.load(Ordering::Relaxed));
    if let Some(disk) = cache.lower.disk.as_ref().map(|disk| disk.status()) {
        gauge!("alluvium_disk_cache_used_bytes").set(disk.used_bytes as f64);
        gauge!("alluvium_disk_cache_capacity_bytes").set(disk.capacity_bytes as f64);
        counter!("alluvium_disk_cache_writes_total").absolute(disk.writes);
        counter!("alluvium_disk_cache_drops_total").absolute(disk.drops);
        counter!("alluvium_disk_cache_errors_total").absolute(disk.errors);
    }
    let spilled = alluvium_storage::spill::totals();
    counter!("alluvium_spill_written_bytes_total").absolute(spilled.written_bytes);
    counter!("alluvium_spill_files_total").absolute(spilled.files);
    counter!("alluvium_spill_refusals_total").absolute(spilled.refusals);
    gauge!("alluvium_spill_used_bytes").set(spilled.used_bytes as f64);
    counter!("alluvium_lock_waits_total").absolute(engine.locks.waited());
    counter!("alluvium_deadlocks_total").absolute(engine.locks.deadlocks());
}
