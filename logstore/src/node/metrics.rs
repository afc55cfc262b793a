//! Metrics of a log node. Durations are in seconds, as Prometheus wants them.

use std::time::Instant;

use alluvium_logstore_api::limits::MAX_METADATA_BYTES;
use alluvium_storage::{BranchId, Lsn};
use metrics::{Gauge, Histogram, gauge, histogram};

/// The metric handles of a log node, created once.
pub(crate) struct NodeMetrics {
    sync_seconds: Histogram,
    group_entries: Histogram,
    leader: Gauge,
    term: Gauge,
    disk_bytes: Gauge,
    disk_full: Gauge,
    metadata_used: Gauge,
    durable: Vec<(BranchId, Gauge)>,
}

impl NodeMetrics {
    pub(crate) fn new(node_id: u64) -> Self {
        let node = node_id.to_string();
        NodeMetrics {
            sync_seconds: histogram!("alluvium_log_fsync_seconds", "node" => node.clone()),
            group_entries: histogram!("alluvium_log_group_entries", "node" => node.clone()),
            leader: gauge!("alluvium_log_is_leader", "node" => node.clone()),
            term: gauge!("alluvium_log_term", "node" => node.clone()),
            disk_full: gauge!("alluvium_log_disk_full", "node" => node.clone()),
            metadata_used: gauge!("alluvium_log_metadata_used_ratio", "node" => node.clone()),
            disk_bytes: gauge!("alluvium_log_disk_bytes", "node" => node),
            durable: Vec::new(),
        }
    }

    #[expect(clippy::disallowed_methods, reason = "a duration for metrics")]
    pub(crate) fn start(&self) -> Instant {
        Instant::now()
    }

    /// Counts the write of a group of entries.
    pub(crate) fn written(&self, entries: usize) {
        self.group_entries.record(entries as f64);
    }

    /// Records a completed sync.
    pub(crate) fn synced(&self, started: Instant) {
        self.sync_seconds.record(started.elapsed().as_secs_f64());
    }

    /// Records a completed sync whose duration was measured elsewhere.
    pub(crate) fn synced_in(&self, us: u64) {
        self.sync_seconds.record(us as f64 / 1e6);
    }

    /// Updates the metric of a branch's durable end LSN.
    pub(crate) fn durable(&mut self, branch: BranchId, end_lsn: Lsn) {
        let position = match self.durable.binary_search_by_key(&branch, |(id, _)| *id) {
            Ok(position) => position,
            Err(position) => {
                let gauge = gauge!("alluvium_log_durable_lsn", "branch" => branch.to_string());
                self.durable.insert(position, (branch, gauge));
                position
            }
        };
        self.durable[position].1.set(end_lsn.0 as f64);
    }

    /// Ends the series of the branches that `is_dropped` names.
    pub(crate) fn forget(&mut self, is_dropped: impl Fn(BranchId) -> bool) {
        self.durable.retain(|(branch, _)| !is_dropped(*branch));
    }

    /// Sets the metric that shows whether the disk is full.
    pub(crate) fn disk_full(&self, is_full: bool) {
        self.disk_full.set(f64::from(u8::from(is_full)));
    }

    /// Records the share of its limit that the metadata map takes.
    pub(crate) fn metadata(&self, used_bytes: usize) {
        self.metadata_used.set(used_bytes as f64 / MAX_METADATA_BYTES as f64);
    }

    /// Records the node's role, term and disk usage.
    pub(crate) fn state(&self, leads: bool, term: u64, disk_bytes: u64) {
        self.leader.set(f64::from(u8::from(leads)));
        self.term.set(term as f64);
        self.disk_bytes.set(disk_bytes as f64);
    }
}
