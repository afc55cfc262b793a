//! The state of an open transaction.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use alluvium_base::store::{Interrupt, Receipt, SavepointId};
use alluvium_storage::{Lsn, TreeId};
use parking_lot::Mutex;

use super::change_queue::ChangeQueue;
use super::locks::Locks;
use super::own_trees::{OwnTree, Trees, TreesMark};
use super::statements::OpenStatements;
use super::tree_ages::TreeAges;
use crate::log::group_commit::LastWrite;
use crate::private::moved_rows::Moves;
use crate::private::overlay::Overlay;
use crate::private::temporary::TemporaryChanges;
use crate::sequencer::PageRun;
use crate::snapshot::Snapshot;
use crate::standby::LatchHold;

/// State shared by a transaction and its loaders.
pub(super) struct Shared {
    pub(super) interrupt: Arc<Interrupt>,
    pub(super) state: Mutex<State>,
    /// The LSN of the last finished bulk load, which may have been rolled back since.
    pub(super) last_load: AtomicU64,
    /// Whether the transaction fills provisional trees, and gives way to others.
    pub(super) is_background: AtomicBool,
}

pub(super) struct State {
    pub(super) overlay: Overlay,
    pub(super) locks: Locks,
    pub(super) trees: Trees,
    pub(super) ages: TreeAges,
    /// The changes to temporary trees, once such a tree has been used.
    pub(super) temporary: Option<Box<TemporaryChanges>>,
    pub(super) moves: Moves,
    /// The queue for the change feed, once a change has been captured or an origin set.
    pub(super) changes: Option<Box<ChangeQueue>>,
    pub(super) statements: OpenStatements,
    /// The open savepoints, oldest first.
    pub(super) savepoint_marks: Vec<SavepointMark>,
    /// Loads begun so far.
    pub(super) loads: u64,
    /// The transaction's snapshot, which REPEATABLE READ takes with its first statement. A statement at the newest LSN
    /// has its own snapshot.
    pub(super) transaction_snapshot: Option<Lsn>,
    /// Keeps an earlier snapshot registered while statements read at later ones.
    pub(super) retained: Option<(Lsn, Snapshot)>,
    pub(super) last_write: LastWrite,
    /// A read replica's hold on the catalog latch, which delays the replay of DDL. It lasts from a statement's first
    /// table until its snapshot is taken.
    pub(super) latch_hold: Option<LatchHold>,
    /// The receipt for the commit's batch.
    pub(super) receipt: Option<Receipt>,
    /// Whether the transaction holds a pass of the [write gate](crate::engine::write_gate).
    pub(super) has_pass: bool,
    pub(super) finished: bool,
}

/// The state to which a rollback to a savepoint returns.
#[derive(Clone, Copy)]
pub(super) struct SavepointMark {
    pub(super) id: SavepointId,
    pub(super) trees: TreesMark,
    /// The value of [`Dependencies::under_locks`](crate::dependency::Dependencies::under_locks) at the savepoint.
    pub(super) under_locks: Lsn,
}

impl Shared {
    pub(super) fn add_run(&self, tree: TreeId, run: PageRun) {
        self.with_own(tree, |own| own.runs.push(run));
    }

    pub(super) fn shorten_run(&self, tree: TreeId, run: PageRun, used: u64) {
        self.with_own(tree, |own| own.shorten_run(run, used));
    }

    pub(super) fn set_loaded(&self, tree: TreeId, lsn: Lsn, rows: u64) {
        self.last_load.fetch_max(lsn.0, Ordering::AcqRel);
        let sequence = self.state.lock().overlay.sequence();
        self.with_own(tree, |own| (own.loaded, own.loaded_at, own.loaded_rows) = (Some(lsn), sequence, rows));
    }

    pub(super) fn with_own(&self, tree: TreeId, change: impl FnOnce(&mut OwnTree)) {
        if let Some(own) = self.state.lock().trees.created.iter_mut().find(|own| own.tree == tree) {
            change(own);
        }
    }
}

impl State {
    /// Records that the running statement has made a tree the transaction's own. Earlier statements cannot read the tree.
    pub(super) fn note_new_tree(&mut self, tree: TreeId) {
        if let Some(writer) = self.statements.writer() {
            self.ages.note_creator(tree, writer.id);
        }
    }

    /// Whether the transaction has written rows or changed the set of trees.
    pub(super) fn has_writes(&self) -> bool {
        let Trees { created, dropped, adopted, retired } = &self.trees;
        !(self.overlay.is_empty()
            && created.is_empty()
            && dropped.is_empty()
            && adopted.is_empty()
            && retired.is_empty())
    }

    pub(super) fn mark(&self) -> TreesMark {
        TreesMark {
            created: self.trees.created.len(),
            dropped: self.trees.dropped.len(),
            adopted: self.trees.adopted.len(),
            retired: self.trees.retired.len(),
            loads: self.loads,
            moves: self.moves.mark(),
            changes: self.changes.as_deref().map(ChangeQueue::mark).unwrap_or_default(),
        }
    }

    /// Forgets the savepoints from this one on.
    pub(super) fn release(&mut self, savepoint: SavepointId) {
        self.overlay.release(savepoint);
        self.savepoint_marks.truncate(self.savepoint_marks.partition_point(|mark| mark.id < savepoint));
        self.locks.release_savepoint(savepoint);
    }
}
