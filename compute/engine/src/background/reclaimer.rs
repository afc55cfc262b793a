//! Background page reclamation: dropped trees, and pages orphaned by aborts and crashes.
//!
//! Every piece of work is a row of the tree of pending frees, and every step is a batch that does some of it and says
//! so there. So the thread may stop at any time. When nothing is to be freed, the thread [packs sparse leaves](super::packer).

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::{Arc, Weak};

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_storage::btree;
use alluvium_storage::page::pending_frees::PendingFree;
use alluvium_storage::page::safe_snapshot;

use crate::cache::SnapshotReader;
use crate::engine::{Engine, ReclaimQueue, ReclaimWork};
use crate::feed::format::is_directory_key;
use crate::sequencer::PageRun;
use crate::threads::Thread;

/// The handle of the thread that frees pages. Dropping it stops the thread after its current step.
pub(crate) struct Reclaimer {
    queue: Arc<ReclaimQueue>,
    thread: Option<Thread>,
}

impl Reclaimer {
    /// Starts the reclaimer, which first frees the pages that earlier primaries left unfreed.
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
                while let Some(work) = for_thread.next() {
                    let outcome = match work {
                        ReclaimWork::Free(rows) => reclaim_group(&for_thread, &weak, &rows),
                        ReclaimWork::Pack => super::packer::pack_next_place(&weak),
                    };
                    if outcome.is_break() {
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
        self.queue.stop();
        if let Some(thread) = self.thread.take()
            && !thread.join()
        {
            tracing::error!("the page reclamation thread panicked");
        }
    }
}

/// Frees the pages of some pending entries; breaks when the compute stops.
fn reclaim_group(queue: &ReclaimQueue, engine: &Weak<Engine>, rows: &[PendingFree]) -> ControlFlow<()> {
    for row in until_done(queue, engine, |engine| reclaim_small(engine, rows))? {
        if queue.is_stopped() {
            return ControlFlow::Break(());
        }
        until_done(queue, engine, |engine| reclaim_unless_damaged(engine, row))?;
    }
    ControlFlow::Continue(())
}

/// Frees the trees of a single page together, because a dropped schema or database has hundreds. Returns the other entries.
fn reclaim_small(engine: &Engine, rows: &[PendingFree]) -> Result<Vec<PendingFree>> {
    let tree_of = |row: &PendingFree| match *row {
        PendingFree::Dropped { tree } => Some(tree),
        PendingFree::Run { .. } => None,
    };
    let trees: BTreeSet<_> = rows.iter().filter_map(tree_of).collect();
    if trees.len() < 2 {
        return Ok(rows.to_vec());
    }
    let freed = match engine.sequencer.reclaim_small(&trees) {
        // Each entry is then tried alone, so that only those which need the damaged page are reported and postponed.
        Err(error) if error.state() == SqlState::DATA_CORRUPTED => Vec::new(),
        outcome => outcome?,
    };
    Ok(rows.iter().copied().filter(|row| tree_of(row).is_none_or(|tree| !freed.contains(&tree))).collect())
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

/// Returns the page frees that were still pending at `at`, the end of the log when this compute started.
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

/// Frees the pages of one pending entry. A damaged tree is deferred, so that it does not block the others.
fn reclaim_unless_damaged(engine: &Arc<Engine>, row: PendingFree) -> Result<()> {
    match reclaim(engine, row) {
        Err(error) if error.state() == SqlState::DATA_CORRUPTED => {
            tracing::warn!(
                %error,
                "cannot free the pages of a dropped table or index until their corruption is repaired"
            );
            engine.reclaim.postpone(row);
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
                if engine.reclaim.is_stopped() {
                    return Ok(());
                }
                engine.backpressure.pay_commit();
            }
            Ok(())
        }
    }
}
