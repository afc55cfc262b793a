//! [`Publication`]: keeps the newest safe snapshot in a row that replicas read.
//!
//! A state without the row is safe itself. The row is written before a serializable commit, advanced in the background, and deleted when
//! such commits have ceased. It is in the pages, so a replica knows it from its start. A new primary deletes the row that it finds: the
//! transactions of the old one can no longer commit.

use std::time::Duration;

use alluvium_storage::Lsn;

use super::tracker::{State, Tracker};
use crate::threads;

/// The pause between two updates of the row that publishes the safe snapshot.
const INTERVAL: Duration = Duration::from_millis(50);
/// The pause between a simulated thread's checks for work.
const IDLE: Duration = Duration::from_secs(1);
/// The number of updates in which the safe snapshot fails to advance before one writer is made to run exclusively. This
/// breaks the chain of overlapping writers.
pub(super) const STALLED_UPDATES: u32 = 20;

/// The state of the row that publishes the safe snapshot to replicas.
#[derive(Default)]
pub(super) struct Publication {
    /// The safe snapshot LSN that this primary has published.
    value: Option<Lsn>,
    /// Whether a safe snapshot row written by an earlier primary may exist.
    is_inherited: bool,
    /// The last serializable commit and the writers' horizon at the last update.
    seen: (Lsn, Lsn),
    stalled_updates: u32,
    is_stopped: bool,
}

impl Publication {
    /// Returns whether this primary has a row that publishes the safe snapshot.
    pub(super) fn exists(&self) -> bool {
        self.value.is_some()
    }
}

impl Tracker {
    /// Records that an earlier primary has left a safe snapshot row behind.
    pub(crate) fn inherit_safe_snapshot(&self) {
        self.state.lock().publication.is_inherited = true;
        self.wake_publisher.notify_one();
    }

    /// Calls `write` with the safe snapshot to publish to replicas, if it has changed. `None` deletes the published
    /// row. The caller holds the sequencer's lock.
    pub(crate) fn publish<E>(&self, write: impl FnOnce(Option<Lsn>) -> Result<(), E>) -> Result<(), E> {
        let State { conflicts, admission, publication, .. } = &mut *self.state.lock();
        let last_commit = conflicts.safe.last_commit();
        let horizon = conflicts.horizon(self.positions.durable());
        let is_busy = last_commit != publication.seen.0 || conflicts.has_committers();
        let value = conflicts.safe.newest(horizon).or_else(|| is_busy.then(|| self.positions.applied()));
        if value != publication.value || publication.is_inherited {
            write(value)?;
            if !publication.exists() {
                self.wake_publisher.notify_one();
            }
            publication.value = value;
            publication.is_inherited = false;
            publication.stalled_updates = 0;
        } else if horizon != publication.seen.1 {
            // A horizon that stands still belongs to one long transaction, for which a turn would wait in vain.
            publication.stalled_updates += 1;
            if publication.stalled_updates.is_multiple_of(STALLED_UPDATES) {
                admission.request_turn();
            }
        }
        publication.seen = (last_commit, horizon);
        Ok(())
    }

    /// The safe snapshot that this primary has written to the row, if the row exists.
    pub(crate) fn published_snapshot(&self) -> Option<Lsn> {
        self.state.lock().publication.value
    }

    /// Makes [`Tracker::wait_for_update`] return false from now on.
    pub(crate) fn stop_publisher(&self) {
        self.state.lock().publication.is_stopped = true;
        self.wake_publisher.notify_all();
    }

    /// Waits until the next update is due. False: the publisher must stop.
    pub(crate) fn wait_for_update(&self) -> bool {
        let mut state = self.state.lock();
        while !state.publication.is_stopped {
            if state.publication.exists() || state.publication.is_inherited {
                threads::wait_for(&self.wake_publisher, &mut state, INTERVAL);
                break;
            }
            threads::wait(&self.wake_publisher, &mut state, IDLE);
        }
        !state.publication.is_stopped
    }
}
