//! [`SubscriptionLauncher`]: keeps one worker running for each enabled subscription of a primary.

use std::collections::btree_map::{BTreeMap, Entry};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use alluvium_base::error::Result;
use alluvium_base::interrupt::{Interrupt, InterruptReason};
use alluvium_base::supervision;
use alluvium_base::thread::Thread;
use alluvium_catalog::Oid;
use alluvium_session::Server;
use tokio::runtime::Handle;

use crate::subscriptions_to_run;
use crate::worker::{Worker, no_thread, sql_thread};

/// The time between two looks at the catalog's version.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The interval between checks of the catalog version while there is no subscription and the schema has not changed for
/// [`IDLE_ROUNDS`] checks.
const IDLE_INTERVAL: Duration = Duration::from_millis(500);
const IDLE_ROUNDS: u64 = 100;
/// The pause after a failure.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// Keeps a worker running for each enabled subscription. Dropping it interrupts the workers.
pub struct SubscriptionLauncher {
    interrupt: Arc<Interrupt>,
    has_workers: Arc<AtomicBool>,
    thread: Thread,
}

impl SubscriptionLauncher {
    /// Starts the subscription launcher of a primary. Must be called within the runtime that drives the server's store.
    pub fn start(server: &Arc<Server>) -> Result<Self> {
        // There may be subscriptions until the catalog has been read.
        let interrupt = Arc::<Interrupt>::default();
        let has_workers = Arc::new(AtomicBool::new(true));
        let workers = Workers { server: server.clone(), runtime: Handle::current(), running: BTreeMap::new() };
        let shared = (interrupt.clone(), has_workers.clone());
        let run = move || workers.run(&shared.0, &shared.1);
        // UNSUPERVISED: the thread belongs to the primary, and supervises each transaction that it runs.
        let thread = Thread::spawn(sql_thread("launcher"), run).map_err(no_thread)?;
        Ok(Self { interrupt, has_workers, thread })
    }

    /// Whether a subscription is running or retrying. The compute must not be suspended then.
    pub fn has_workers(&self) -> bool {
        self.has_workers.load(Ordering::Relaxed)
    }
}

impl Drop for SubscriptionLauncher {
    fn drop(&mut self) {
        self.interrupt.raise(InterruptReason::Shutdown);
        self.thread.thread().unpark();
    }
}

struct Workers {
    server: Arc<Server>,
    runtime: Handle,
    running: BTreeMap<Oid, (Arc<Worker>, Thread)>,
}

impl Workers {
    fn run(mut self, interrupt: &Arc<Interrupt>, has_workers: &AtomicBool) {
        let runtime = self.runtime.clone();
        let _runtime = runtime.enter();
        let _waits = supervision::interruptible(interrupt);
        let mut settled_at = None;
        let mut idle_rounds = 0;
        while !interrupt.ends_session() {
            let version = self.server.store.schema_version();
            let mut pause = POLL_INTERVAL;
            let is_idle = settled_at == Some(version) && self.running.is_empty();
            idle_rounds = if is_idle { idle_rounds + 1 } else { 0 };
            if settled_at != Some(version) {
                match self.reconcile() {
                    Ok(is_settled) => settled_at = is_settled.then_some(version),
                    Err(_) if interrupt.ends_session() => break,
                    Err(error) => {
                        tracing::warn!(%error, "cannot start the workers of subscriptions");
                        pause = RETRY_INTERVAL;
                    }
                }
                has_workers.store(settled_at != Some(version) || !self.running.is_empty(), Ordering::Relaxed);
            }
            std::thread::park_timeout(if idle_rounds < IDLE_ROUNDS { pause } else { IDLE_INTERVAL });
        }
        self.running.values().for_each(|(worker, _)| worker.stop());
    }

    /// Stops the workers of changed subscriptions, and starts missing ones. False while a stopped worker has not ended, since its
    /// successor must wait for that.
    fn reconcile(&mut self) -> Result<bool> {
        let wanted = subscriptions_to_run(&self.server)?;
        self.running.retain(|_, (_, thread)| !thread.is_finished());
        for (worker, _) in self.running.values().filter(|(worker, _)| !wanted.contains(&worker.subscription)) {
            worker.stop();
        }
        for subscription in wanted {
            let Entry::Vacant(entry) = self.running.entry(subscription.oid) else { continue };
            let worker = Arc::new(Worker::new(self.server.clone(), subscription, self.runtime.clone()));
            let own = worker.clone();
            // UNSUPERVISED: the thread runs sessions of its own, and supervises them.
            let thread = Thread::spawn(sql_thread("subscription"), move || own.run()).map_err(no_thread)?;
            entry.insert((worker, thread));
        }
        Ok(!self.running.values().any(|(worker, _)| worker.is_stopped()))
    }
}
