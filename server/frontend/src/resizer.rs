//! [`Resizer`]: applies the size that an operator asks of a compute, and with `--min-memory` the decisions of a [`Sizer`].
//!
//! The memory of statements follows only the operator. The working set says nothing of their needs.

use std::sync::Arc;
use std::time::Duration;

use alluvium_admin::status::Served;
use alluvium_cluster::health::events;
use alluvium_cluster::memory::loans::Loan;
use alluvium_cluster::memory::sizer::{Demand, READ_EVERY, Sizer, WINDOW};
use alluvium_cluster::memory::{COMPUTE_SIZES, MemoryDirectory};
use alluvium_cluster::{Node, NodeState};
use alluvium_compute::ComputeConfig;
use alluvium_logstore_api::client::MetadataClient;
use alluvium_logstore_api::client::change_signal::ChangeSignal;
use metrics::{counter, gauge};
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};

/// The timeout for publishing the memory that is requested from cache nodes. The publication is repeated after each
/// measurement.
const LOAN_TIMEOUT: Duration = Duration::from_secs(2);

/// Applies the memory size that an operator requests for a compute. With `--min-memory`, it also applies the decisions
/// of a `Sizer`.
pub struct Resizer {
    pub directory: MemoryDirectory,
    pub metadata: Arc<dyn MetadataClient>,
    /// The settings of the node's computes at the size with which the process started.
    pub compute: ComputeConfig,
    /// The memory of all hash tables at the size with which the process started.
    pub operator_memory_bytes: u64,
    /// `--min-memory`.
    pub least_bytes: Option<u64>,
    /// The node's published record. Its `memory_bytes` is the size that the operator has requested.
    pub record: watch::Sender<Node>,
    pub served: watch::Receiver<Served>,
}

impl Resizer {
    /// Applies changes of the memory size, and never returns.
    pub async fn run(self) {
        let first_bytes = self.record.borrow().memory_bytes;
        self.apply(first_bytes, first_bytes);
        match self.least_bytes {
            Some(least_bytes) => {
                tokio::join!(self.follow_operator(first_bytes), self.follow_load(least_bytes, first_bytes));
            }
            None => self.follow_operator(first_bytes).await,
        }
    }

    fn apply(&self, memory_bytes: u64, first_bytes: u64) {
        self.compute.tiers.memory.set(memory_bytes as f64 / first_bytes as f64);
        gauge!("alluvium_compute_memory_bytes").set(memory_bytes as f64);
    }

    async fn follow_operator(&self, first_bytes: u64) {
        let most_bytes = self.record.borrow().max_memory_bytes;
        let mut sizes = ChangeSignal::new(COMPUTE_SIZES);
        let mut roles = self.served.clone();
        loop {
            if let Ok(Some(wanted)) = self.directory.wanted_compute_bytes(&self.compute.name).await {
                let memory_bytes = wanted.min(most_bytes);
                if self.least_bytes.is_none() {
                    self.apply(memory_bytes, first_bytes);
                }
                alluvium_process::memory::limit_statements(memory_bytes);
                // Each role has a new server.
                if let Some(server) = &self.served.borrow().server {
                    let factor = memory_bytes as f64 / first_bytes as f64;
                    server.operator_memory.set_limit((self.operator_memory_bytes as f64 * factor) as usize);
                }
                let replace = |node: &mut Node| std::mem::replace(&mut node.memory_bytes, memory_bytes) != memory_bytes;
                if self.record.send_if_modified(replace) {
                    tracing::info!(memory_bytes, "changed the memory size of this compute node");
                }
            }
            tokio::select! {
                () = sizes.changed(&*self.metadata) => {}
                Ok(()) = roles.changed() => {}
            }
        }
    }

    async fn follow_load(&self, least_bytes: u64, first_bytes: u64) {
        let name = &self.compute.name;
        let began = Instant::now();
        let mut sizer = Sizer::new(least_bytes, first_bytes, self.compute.memory_bytes as f64 / first_bytes as f64);
        let mut readings = interval(READ_EVERY);
        let mut records = self.record.subscribe();
        readings.set_missed_tick_behavior(MissedTickBehavior::Skip);
        let mut greatest_bytes = first_bytes;
        loop {
            let resized = async {
                let record = records.wait_for(|node| node.memory_bytes != greatest_bytes).await;
                record.expect("`self` holds a sender").memory_bytes
            };
            let decision = tokio::select! {
                at = readings.tick() => sizer.observe(at.saturating_duration_since(began), self.demand()),
                bytes = resized => {
                    greatest_bytes = bytes;
                    sizer.set_greatest(bytes)
                }
            };
            let allotment = sizer.allotment();
            self.apply(allotment.memory_bytes, first_bytes);
            gauge!("alluvium_compute_borrowed_bytes").set(allotment.borrowed_bytes as f64);
            if let Some(decision) = decision {
                let event = decision.event(name);
                tracing::info!("{}", event.message);
                counter!("alluvium_compute_resizes_total", "direction" => decision.direction()).increment(1);
                events::record(&*self.metadata, self.compute.clock.now().to_unix_us(), event).await;
            }
            let loan = Loan { zone: self.record.borrow().zone.clone(), bytes: allotment.borrowed_bytes };
            // Health checks report an outage of the log service.
            let _ = timeout(LOAN_TIMEOUT, self.directory.set_loan(name, &loan)).await;
        }
    }

    fn demand(&self) -> Demand {
        let state = self.record.borrow().state;
        let compute = self.served.borrow().compute.clone();
        match (state, compute) {
            (NodeState::Standby, _) => Demand::Standby,
            (_, Some(compute)) => Demand::WorkingSet(compute.working_set_bytes(WINDOW)),
            (_, None) => Demand::NoCompute,
        }
    }
}
