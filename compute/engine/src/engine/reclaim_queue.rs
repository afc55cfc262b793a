//! [`ReclaimQueue`]: the dropped trees and orphaned pages that the reclaimer's thread has yet to free, and its
//! requests to pack sparse leaves.

use std::collections::VecDeque;
use std::time::Duration;

use alluvium_storage::page::pending_frees::PendingFree;
use parking_lot::{Condvar, Mutex};

use crate::threads;

/// The delay before a failed step is retried, for example when the log is full or a page server is unavailable.
const RETRY: Duration = Duration::from_secs(1);
/// The time that the reclaimer thread waits for work before it checks for a missed wake-up.
const IDLE: Duration = Duration::from_secs(60);
/// The maximum number of pending frees that the reclaimer takes at a time.
const GROUP_ROWS: usize = 128;

/// The work queue of the thread that frees pages.
pub(crate) struct ReclaimQueue {
    state: Mutex<State>,
    wake: Condvar,
}

/// The next piece of work of the thread that frees pages.
pub(crate) enum ReclaimWork {
    /// Some pending frees.
    Free(Vec<PendingFree>),
    /// One step of packing sparse leaves.
    Pack,
}

struct State {
    rows: VecDeque<PendingFree>,
    /// The pending frees that are blocked by a damaged page. They are retried after [`IDLE`] without other work.
    blocked: Vec<PendingFree>,
    /// The pending frees of trees that are still in use, each with a predicate that reports when the use has ended. The
    /// predicates are polled every [`RETRY`].
    in_use: Vec<(PendingFree, Box<dyn Fn() -> bool + Send>)>,
    /// Whether the reclaimer thread is working. Initially true, because the work left by earlier primaries is not known
    /// yet.
    busy: bool,
    /// Whether there may be sparse leaves to pack.
    is_packing_due: bool,
    stop: bool,
}

impl Default for ReclaimQueue {
    fn default() -> Self {
        let state = State {
            rows: VecDeque::new(),
            blocked: Vec::new(),
            in_use: Vec::new(),
            busy: true,
            is_packing_due: false,
            stop: false,
        };
        Self { state: Mutex::new(state), wake: Condvar::new() }
    }
}

impl ReclaimQueue {
    pub(crate) fn push(&self, rows: impl IntoIterator<Item = PendingFree>) {
        let mut rows = rows.into_iter().peekable();
        // Almost every commit has none, and must not pay for waking the thread.
        if rows.peek().is_some() {
            self.state.lock().rows.extend(rows);
            self.wake.notify_one();
        }
    }

    /// Queues a pending free, to be processed once `is_unused` returns true.
    pub(crate) fn push_when(&self, row: PendingFree, is_unused: Box<dyn Fn() -> bool + Send>) {
        self.state.lock().in_use.push((row, is_unused));
        self.wake.notify_one();
    }

    /// Asks for a step of packing, which comes after all pending frees.
    pub(crate) fn request_packing(&self) {
        self.state.lock().is_packing_due = true;
        self.wake.notify_one();
    }

    /// True when nothing is left to do.
    pub(crate) fn is_idle(&self) -> bool {
        let state = self.state.lock();
        state.rows.is_empty()
            && !state.busy
            && !state.is_packing_due
            && !state.in_use.iter().any(|(_, is_unused)| is_unused())
    }

    /// Waits for the next piece of work. Returns `None` if the reclaimer thread must stop.
    pub(crate) fn next(&self) -> Option<ReclaimWork> {
        let mut state = self.state.lock();
        loop {
            state.busy = false;
            if state.stop {
                return None;
            }
            let State { rows, in_use, .. } = &mut *state;
            rows.extend(in_use.extract_if(.., |(_, is_unused)| is_unused()).map(|(row, _)| row));
            if !state.rows.is_empty() {
                state.busy = true;
                let count = state.rows.len().min(GROUP_ROWS);
                return Some(ReclaimWork::Free(state.rows.drain(..count).collect()));
            }
            if std::mem::take(&mut state.is_packing_due) {
                state.busy = true;
                return Some(ReclaimWork::Pack);
            }
            let pause = if state.in_use.is_empty() { IDLE } else { RETRY };
            threads::wait_for(&self.wake, &mut state, pause);
            if state.rows.is_empty() && state.in_use.is_empty() {
                state.rows = std::mem::take(&mut state.blocked).into();
            }
        }
    }

    /// Waits before a retry. Returns true if the thread must stop.
    pub(crate) fn pause(&self) -> bool {
        self.pause_for(RETRY)
    }

    /// Waits for at most `time`, and never for longer than before a retry. Returns true if the thread must stop.
    pub(crate) fn pause_for(&self, time: Duration) -> bool {
        let mut state = self.state.lock();
        if !state.stop {
            threads::wait_for(&self.wake, &mut state, time.min(RETRY));
        }
        state.stop
    }

    /// Postpones a pending free that is blocked by a damaged page.
    pub(crate) fn postpone(&self, row: PendingFree) {
        self.state.lock().blocked.push(row);
    }

    /// Tells the thread to stop after its current step.
    pub(crate) fn stop(&self) {
        self.state.lock().stop = true;
        self.wake.notify_all();
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.state.lock().stop
    }
}
