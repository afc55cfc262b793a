//! Background page reclamation: dropped trees, and pages orphaned by aborts and crashes.
//!
//! Every piece of work is a row of the tree of pending frees, and every step is a batch that does some of it and says
//! so there. So the thread may stop at any time.

use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::sync::{Arc, Weak};
use std::time::Duration;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_storage::btree;
use alluvium_storage::page::pending_frees::PendingFree;
use alluvium_storage::page::safe_snapshot;
use parking_lot::{Condvar, Mutex};

use crate::cache::SnapshotReader;
use crate::engine::Engine;
use crate::feed::format::is_directory_key;
use crate::sequencer::PageRun;
use crate::threads::{self, Thread};

/// How long a step that failed (the log is full, a page server is away) is left alone.
const RETRY: Duration = Duration::from_secs(1);
/// How long the thread waits for work before it looks whether it was overlooked.
const IDLE: Duration = Duration::from_secs(60);

/// Work for the thread.
pub(crate) struct ReclaimQueue {
    state: Mutex<State>,
    wake: Condvar,
}

struct State {
    rows: VecDeque<PendingFree>,
    /// Rows that need a damaged page. They are tried again after [`IDLE`] without other work.
    blocked: Vec<PendingFree>,
    /// Rows of trees that are still in use, each with a test for the end of that use. They are tested at intervals of [`RETRY`].
    in_use: Vec<(PendingFree, Box<dyn Fn() -> bool + Send>)>,
    /// Also from the beginning: what earlier primaries have left over is not known yet.
    busy: bool,
    stop: bool,
}

impl Default for ReclaimQueue {
    fn default() -> Self {
        let state = State { rows: VecDeque::new(), blocked: Vec::new(), in_use: Vec::new(), busy: true, stop: false };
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

    /// Adds a row that must wait until `is_unused`.
    pub(crate) fn push_when(&self, row: PendingFree, is_unused: Box<dyn Fn() -> bool + Send>) {
        self.state.lock().in_use.push((row, is_unused));
        self.wake.notify_one();
    }

    /// True when nothing is left to do.
    pub(crate) fn is_idle(&self) -> bool {
        let state = self.state.lock();
        state.rows.is_empty() && !state.busy && !state.in_use.iter().any(|(_, is_unused)| is_unused())
    }

    fn next(&self) -> Option<PendingFree> {
        let mut state = self.state.lock();
        loop {
            state.busy = false;
            if state.stop {
                return None;
            }
            let State { rows, in_use, .. } = &mut *state;
            rows.extend(in_use.extract_if(.., |(_, is_unused)| is_unused()).map(|(row, _)| row));
            if let Some(row) = state.rows.pop_front() {
                state.busy = true;
                return Some(row);
            }
            let pause = if state.in_use.is_empty() { IDLE } else { RETRY };
            threads::wait_for(&self.wake, &mut state, pause);
            if state.rows.is_empty() && state.in_use.is_empty() {
                state.rows = std::mem::take(&mut state.blocked).into();
            }
        }
    }

    /// True when the thread must stop.
    fn pause(&self) -> bool {
        let mut state = self.state.lock();
        if !state.stop {
            threads::wait_for(&self.wake, &mut state, RETRY);
        }
        state.stop
    }
}

/// The thread. Dropping it stops it after its current step.
pub(crate) struct Reclaimer {
    queue: Arc<ReclaimQueue>,
    thread: Option<Thread>,
}

impl Reclaimer {
    /// Starts with what earlier primaries have left over.
    pub(crate) fn start(engine: &Arc<Engine>) -> std::io::Result<Self> {
        let queue = engine.reclaim.clone();
        let for_thread = queue.clone();
        let weak = Arc::downgrade(engine);
        let opened_at = engine.positions.durable();
        // UNSUPERVISED: the thread frees pages for the whole compute.
        let thread = Thread::spawn("reclaim", move || {
            let left_over = |engine: &Arc<Engine>| left_over(engine, opened_at);
            if let ControlFlow::Continue(rows) = until_done(&for_thread, &weak, left_over) {
                for_thread.push(rows);
                while let Some(row) = for_thread.next() {
                    if until_done(&for_thread, &weak, |engine| reclaim_unless_damaged(engine, row)).is_break() {
                        return;
                    }
                }
            }
        })?;
        Ok(Self { queue, thread: Some(thread) })
    }
}

impl Drop for Reclaimer {
    fn drop(&mut self) {
        self.queue.state.lock().stop = true;
        self.queue.wake.notify_all();
        if let Some(thread) = self.thread.take()
            && !thread.join()
        {
            tracing::error!("the page reclamation thread panicked");
        }
    }
}

/// Repeats `work` until it succeeds; breaks when the compute stops.
fn until_done<T>(
    queue: &ReclaimQueue,
    engine: &Weak<Engine>,
    work: impl Fn(&Arc<Engine>) -> Result<T>,
) -> ControlFlow<(), T> {
    loop {
        let Some(engine) = engine.upgrade() else { return ControlFlow::Break(()) };
        match work(&engine) {
            Ok(done) => return ControlFlow::Continue(done),
            Err(error) => tracing::warn!(%error, "cannot reclaim free pages now"),
        }
        drop(engine);
        if queue.pause() {
            return ControlFlow::Break(());
        }
    }
}

/// Rows of the tree of pending frees as the log was found at start.
fn left_over(engine: &Arc<Engine>, at: alluvium_storage::Lsn) -> Result<Vec<PendingFree>> {
    let reader = SnapshotReader::new(engine.cache.clone(), at);
    let mut cursor = btree::Cursor::new(reader, engine.sequencer.pending_frees_tree);
    let mut rows = Vec::new();
    let mut on_row = cursor.seek_first()?;
    while on_row && !is_directory_key(cursor.key()) {
        if cursor.key() == safe_snapshot::KEY {
            engine.sequencer.serializable.inherit_safe_snapshot();
            break;
        }
        let row = PendingFree::decode(cursor.key(), cursor.value());
        rows.push(row.map_err(|error| {
            SqlError::internal(format!("cannot read the list of pages waiting to be freed: {error}"))
        })?);
        on_row = cursor.next_row()?;
    }
    Ok(rows)
}

/// A damaged tree must not hold up the others.
fn reclaim_unless_damaged(engine: &Arc<Engine>, row: PendingFree) -> Result<()> {
    match reclaim(engine, row) {
        Err(error) if error.state() == SqlState::DATA_CORRUPTED => {
            tracing::warn!(
                %error,
                "cannot free the pages of a dropped table or index until their corruption is repaired"
            );
            engine.reclaim.state.lock().blocked.push(row);
            Ok(())
        }
        outcome => outcome,
    }
}

fn reclaim(engine: &Arc<Engine>, row: PendingFree) -> Result<()> {
    match row {
        PendingFree::Run { first, pages } => engine.sequencer.free_run(PageRun { first, pages }),
        PendingFree::Dropped { tree } => {
            while !engine.sequencer.reclaim_step(tree)? {
                if engine.reclaim.state.lock().stop {
                    return Ok(());
                }
                engine.backpressure.pay_commit();
            }
            Ok(())
        }
    }
}
