//! Commits of background transactions, which are applied in slices so that other commits can pass between them.
//!
//! Such a commit need not be atomic. No other transaction reads its provisional trees, and a failure or a crash frees them.

use alluvium_base::error::Result;
use alluvium_storage::Lsn;
use alluvium_storage::page::meta::CATALOG_TREE;

use super::EngineTransaction;
use crate::sequencer::{Commit, CommitTree};
use crate::transaction::sink::keep_background_pace;
use crate::writes::{TreeWrites, Writes};

/// The number of writes in one slice. Each may copy a page inside the sequencer.
const SLICE_WRITES: usize = 1000;
/// The assumed size of a write that has been spilled to disk.
const SPILLED_WRITE_BYTES: usize = 128;

/// Returns the number of a commit's writes to a tree. It is exact unless some are on disk.
pub(super) fn estimated_writes(tree: &CommitTree) -> usize {
    tree.writes.in_memory().map_or_else(|| tree.writes.disk_bytes() / SPILLED_WRITE_BYTES, TreeWrites::len)
}

impl EngineTransaction {
    /// Applies a commit in slices if it only writes rows, and they are many and in memory. Otherwise applies it whole.
    pub(super) fn commit_in_slices(&self, commit: &Commit) -> Result<Lsn> {
        // A commit that creates, adopts or drops a tree writes to the tree of pending frees.
        let system_trees = [CATALOG_TREE, self.engine.sequencer.pending_frees_tree];
        let is_divisible = self.serializable.is_none()
            && commit.changes.is_none()
            && commit.receipt.is_none()
            && commit.lsn.is_none()
            && commit.trees.iter().all(|tree| tree.writes.in_memory().is_some() && !system_trees.contains(&tree.tree));
        if !is_divisible || commit.trees.iter().map(estimated_writes).sum::<usize>() <= SLICE_WRITES {
            return self.commit_assembled(commit);
        }
        let mut lsn = Lsn::ZERO;
        for tree in &commit.trees {
            let mut writes = tree.writes.in_memory().into_iter().flat_map(TreeWrites::iter).peekable();
            while writes.peek().is_some() {
                let slice = writes.by_ref().take(SLICE_WRITES).map(|(key, write)| (key.to_vec(), write.clone()));
                let trees = vec![CommitTree::new(Writes::of_memory(tree.tree, slice.collect()))];
                lsn = self.commit_assembled(&Commit { trees, ..Commit::default() })?;
                keep_background_pace(&self.engine, lsn)?;
            }
        }
        Ok(lsn)
    }
}
