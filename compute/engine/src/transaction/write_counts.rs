//! [`WriteCounts`]: the number of rows that commits have written to each tree, which decides when ANALYZE runs.

use alluvium_storage::TreeId;
use hashbrown::HashMap;
use parking_lot::Mutex;

use crate::sequencer::Commit;

/// One counter for each tree that exists and has been written to. A commit is counted after it has been applied and
/// before it releases its locks, so no count revives the entry of a dropped tree.
#[derive(Default)]
pub(crate) struct WriteCounts(Mutex<HashMap<TreeId, u64>>);

impl WriteCounts {
    pub(crate) fn of(&self, tree: TreeId) -> u64 {
        self.0.lock().get(&tree).copied().unwrap_or(0)
    }

    /// Counts the writes that a commit has in memory, and forgets the trees that it drops.
    pub(super) fn note(&self, commit: &Commit) {
        let mut counts = self.0.lock();
        for written in &commit.trees {
            if let Some(writes) = written.writes.in_memory() {
                *counts.entry(written.tree).or_default() += writes.len() as u64;
            }
        }
        for tree in &commit.dropped {
            counts.remove(tree);
        }
    }

    /// Counts rows that were spilled or loaded in bulk.
    pub(super) fn add(&self, written: &[(TreeId, u64)]) {
        for (tree, rows) in written {
            *self.0.lock().entry(*tree).or_default() += rows;
        }
    }
}
