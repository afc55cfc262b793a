//! [`Tracker`]: the state that the serializable transactions of a primary share.
//!
//! Its mutex is taken after a transaction's and after the sequencer's. Transactions at lower levels take it only for DDL.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::interrupt::Wait;
use alluvium_base::store::{AwaitedLock, Interrupt};
use alluvium_storage::{Lsn, TreeId};
use parking_lot::{Condvar, Mutex};
use tokio::time::Instant;

use super::admission::{Admission, Scopes};
use super::conflicts::{Conflicts, MemberId};
use super::publication::Publication;
use crate::blocking::{INTERRUPT_POLL, blocking, waiting};
use crate::positions::Positions;
use crate::threads;

/// The state that the serializable transactions of a primary share.
pub(crate) struct Tracker {
    pub(super) state: Mutex<State>,
    pub(super) positions: Arc<Positions>,
    /// Notified when a period of exclusive execution ends, or when the last writer finishes.
    pub(super) ended: Condvar,
    /// Notified when the publisher has work.
    pub(super) wake_publisher: Condvar,
    next_id: AtomicU64,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) conflicts: Conflicts,
    /// The short periods of exclusive execution that are requested to obtain a safe snapshot. They delay writers in all
    /// databases.
    pub(super) admission: Admission,
    /// The exclusive turns that serialization failures earn, by database.
    pub(super) databases: Scopes<u32>,
    /// The long periods of exclusive execution of ordinary roles, by database and role.
    pub(super) roles: Scopes<(u32, u32)>,
    pub(super) publication: Publication,
    /// The process numbers of the sessions that wait for writers to end.
    waiters: BTreeSet<u32>,
}

/// A guard during whose life a session counts as waiting for the serializable writers.
pub(crate) struct Waiter<'a> {
    tracker: &'a Tracker,
    process: u32,
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        self.tracker.state.lock().waiters.remove(&self.process);
    }
}

impl Tracker {
    pub(crate) fn new(positions: Arc<Positions>) -> Self {
        let ended = Condvar::new();
        let wake_publisher = Condvar::new();
        Self { state: Mutex::default(), positions, ended, wake_publisher, next_id: AtomicU64::new(0) }
    }

    pub(super) fn next_id(&self) -> MemberId {
        MemberId(self.next_id.fetch_add(1, Ordering::Relaxed))
    }

    /// Refuses the commit of a doomed transaction. Called by the sequencer's holder before it applies the commit.
    pub(crate) fn prepare(&self, id: MemberId) -> Result<()> {
        self.state.lock().conflicts.prepare(id, self.positions.applied())
    }

    /// Notes an applied commit. Called by the sequencer's holder before any snapshot can see it.
    ///
    /// `member` is present if the transaction is serializable. `removed` are the trees that it drops or retires.
    #[inline]
    pub(crate) fn committed<'a>(&self, member: Option<MemberId>, removed: impl Iterator<Item = &'a TreeId>, lsn: Lsn) {
        if let Some(id) = member {
            self.state.lock().conflicts.commit(id, lsn);
        }
        for tree in removed {
            self.state.lock().conflicts.drop_tree(*tree);
        }
    }

    /// Lets the accesses to `old` count for all keys of `new`.
    pub(crate) fn transfer(&self, old: TreeId, new: TreeId) {
        self.state.lock().conflicts.transfer(old, new);
    }

    /// The newest snapshot that is known to be safe. It may not be durable yet.
    pub(crate) fn safe_snapshot(&self) -> Lsn {
        let conflicts = &mut self.state.lock().conflicts;
        let durable = self.positions.durable();
        let horizon = conflicts.horizon(durable);
        conflicts.safe.newest(horizon).unwrap_or(durable)
    }

    /// Records that a session waits for a safe snapshot or for admission.
    pub(crate) fn begin_wait(&self, interrupt: &Interrupt) -> Waiter<'_> {
        let process = interrupt.process();
        self.state.lock().waiters.insert(process);
        Waiter { tracker: self, process }
    }

    /// Describes those waits as one lock that all writers hold, so that a budget does not slow down a writer for which others wait.
    pub(crate) fn awaited(&self) -> Option<AwaitedLock> {
        let state = self.state.lock();
        let waiters: Vec<u32> = state.waiters.iter().copied().collect();
        (!waiters.is_empty()).then(|| AwaitedLock { holders: state.conflicts.writing_processes(), waiters })
    }

    /// Waits until `attempt` has a result, or the statement is interrupted. 55P03 after lock_timeout.
    pub(super) fn wait_until<T>(
        &self,
        interrupt: &Interrupt,
        mut attempt: impl FnMut(&mut State) -> Option<T>,
    ) -> Result<T> {
        if let Some(result) = attempt(&mut self.state.lock()) {
            return Ok(result);
        }
        let _wait = waiting(Wait::Lock);
        let _waiter = self.begin_wait(interrupt);
        let began = Instant::now();
        let timeout = Duration::from_millis(interrupt.lock_timeout_ms());
        blocking(|| {
            loop {
                interrupt.check()?;
                let mut state = self.state.lock();
                if let Some(result) = attempt(&mut state) {
                    return Ok(result);
                }
                if !timeout.is_zero() && began.elapsed() >= timeout {
                    return Err(SqlError::new(SqlState::LOCK_NOT_AVAILABLE, "canceling statement due to lock timeout"));
                }
                threads::wait_for(&self.ended, &mut state, INTERRUPT_POLL);
            }
        })
    }
}
