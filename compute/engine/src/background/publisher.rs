//! [`Publisher`]: the thread that advances the safe snapshot which replicas read.

use std::sync::{Arc, Weak};

use alluvium_storage::Lsn;

use crate::engine::Engine;
use crate::serializable::Tracker;
use crate::snapshot::Snapshot;
use crate::threads::Thread;

/// The handle of the thread that publishes the safe snapshot. Dropping it stops the thread.
pub(crate) struct Publisher {
    tracker: Arc<Tracker>,
    thread: Option<Thread>,
}

impl Publisher {
    pub(crate) fn start(engine: &Arc<Engine>) -> std::io::Result<Self> {
        let tracker = engine.sequencer.serializable.clone();
        let for_thread = tracker.clone();
        let engine = Arc::downgrade(engine);
        // UNSUPERVISED: the thread publishes snapshots for the replicas.
        let thread = Thread::spawn("safe-snapshots", move || run(&for_thread, &engine))?;
        Ok(Self { tracker, thread: Some(thread) })
    }
}

fn run(tracker: &Tracker, engine: &Weak<Engine>) {
    let mut written = Lsn::ZERO;
    // Page servers keep the history of registered snapshots.
    let mut _registration: Option<Snapshot> = None;
    while tracker.wait_for_update() {
        let Some(engine) = engine.upgrade().filter(|engine| engine.shipper.failure().is_none()) else { return };
        // Updates must not pile up while the log is away.
        if written > engine.positions.durable() {
            continue;
        }
        match engine.sequencer.publish_safe_snapshot() {
            Ok(lsn) => written = lsn,
            Err(error) => tracing::debug!(%error, "cannot publish a safe snapshot now"),
        }
        let value = tracker.published_snapshot();
        _registration = value.map(|lsn| engine.snapshots.register(lsn.min(engine.positions.durable())));
    }
}

impl Drop for Publisher {
    fn drop(&mut self) {
        self.tracker.stop_publisher();
        if let Some(thread) = self.thread.take()
            && !thread.join()
        {
            tracing::error!("the thread that publishes safe snapshots panicked");
        }
    }
}
