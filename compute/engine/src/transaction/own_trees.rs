//! [`Trees`]: the trees that a transaction has created and dropped, which no other transaction sees before it commits.

use alluvium_storage::page::pending_frees::PendingFree;
use alluvium_storage::{Lsn, TreeId};

use super::change_queue::QueueMark;
use crate::sequencer::PageRun;

/// Trees created and dropped by this transaction.
#[derive(Default)]
pub(super) struct Trees {
    pub(super) created: Vec<OwnTree>,
    pub(super) dropped: Vec<TreeId>,
    /// Provisional trees of earlier commits. The tree of pending frees names them as dropped until this transaction commits.
    pub(super) adopted: Vec<TreeId>,
    /// Trees of earlier commits that become provisional.
    pub(super) retired: Vec<TreeId>,
}

/// A rollback position for [`Trees`], together with the counts of loads begun, rows moved and changes captured.
#[derive(Clone, Copy, Default)]
pub(super) struct TreesMark {
    pub(super) created: usize,
    pub(super) dropped: usize,
    pub(super) adopted: usize,
    pub(super) retired: usize,
    pub(super) loads: u64,
    pub(super) moves: usize,
    pub(super) changes: QueueMark,
}

/// A tree that no other transaction can see yet.
pub(super) struct OwnTree {
    pub(super) tree: TreeId,
    /// The number of the bulk load into the tree, which may be running or finished.
    pub(super) load: Option<u64>,
    /// The LSN at which the tree's loaded rows can be read, once it is durable.
    pub(super) loaded: Option<Lsn>,
    /// The transaction's sequence number at the end of the load: only later statements see its rows.
    pub(super) loaded_at: u64,
    /// The rows of the load that `loaded` refers to.
    pub(super) loaded_rows: u64,
    /// Whether the commit leaves this tree listed in the tree of pending frees.
    pub(super) is_provisional: bool,
    /// The runs of page numbers that the tree owns. The first run holds the root.
    pub(super) runs: Vec<PageRun>,
}

/// The stand-in for every temporary tree: like a new tree, it needs no locks and has no pages to read.
static TEMPORARY: OwnTree = OwnTree {
    tree: TreeId::temporary(0),
    load: None,
    loaded: None,
    loaded_at: 0,
    loaded_rows: 0,
    is_provisional: false,
    runs: Vec::new(),
};

impl Trees {
    /// Gives up the trees adopted after the first `kept`, and returns their rows in the tree of pending frees.
    pub(super) fn abandon_adopted(&mut self, kept: usize) -> impl Iterator<Item = PendingFree> {
        self.adopted.drain(kept.min(self.adopted.len())..).map(|tree| PendingFree::Dropped { tree })
    }

    /// The rows that were loaded into trees that a commit keeps.
    pub(super) fn loaded_rows(&self) -> Vec<(TreeId, u64)> {
        let kept = self.created.iter().filter(|own| own.loaded.is_some() && !self.dropped.contains(&own.tree));
        kept.map(|own| (own.tree, own.loaded_rows)).collect()
    }

    pub(super) fn own(&self, tree: TreeId) -> Option<&OwnTree> {
        if tree.is_temporary() {
            return Some(&TEMPORARY);
        }
        self.created.iter().find(|own| own.tree == tree)
    }
}

impl OwnTree {
    /// A tree that has only its empty root.
    pub(super) fn new(tree: TreeId) -> Self {
        let runs = vec![PageRun { first: tree.0, pages: 1 }];
        Self { tree, load: None, loaded: None, loaded_at: 0, loaded_rows: 0, is_provisional: false, runs }
    }

    /// Records that a range of page numbers has been freed, except for its first `used` pages.
    pub(super) fn shorten_run(&mut self, run: PageRun, used: u64) {
        self.runs.retain(|known| known.first != run.first || used > 0);
        self.runs.iter_mut().filter(|known| known.first == run.first).for_each(|known| known.pages = used);
    }

    /// Returns the rows that list this tree's pages in the tree of pending frees.
    pub(super) fn pending_free(&self) -> impl Iterator<Item = PendingFree> + use<> {
        self.runs.clone().into_iter().map(PageRun::pending_free)
    }
}
