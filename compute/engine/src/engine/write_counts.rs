//! [`WriteCounts`]: the number of rows that commits have written to each tree, which decides when ANALYZE runs.

use std::sync::atomic::Ordering;

use alluvium_base::tree_counters::TreeCounters;
use alluvium_storage::TreeId;

use crate::sequencer::Commit;

/// One counter for each tree that exists and has been written to. A commit is counted after it has been applied and
/// before it releases its locks, so no count revives the entry of a dropped tree.
#[derive(Default)]
pub(crate) struct WriteCounts(TreeCounters);

impl WriteCounts {
    pub(crate) fn of(&self, tree: TreeId) -> u64 {
        self.0.with(tree, |count| count.load(Ordering::Relaxed)).unwrap_or(0)
    }

    /// Counts the writes that a commit has in memory, and forgets the trees that it drops.
    pub(crate) fn note(&self, commit: &Commit) {
        for written in &commit.trees {
            if let Some(writes) = written.writes.in_memory() {
                self.add(&[(written.tree, writes.len() as u64)]);
            }
        }
        for tree in &commit.dropped {
            self.0.remove(*tree);
        }
    }

    /// Counts rows, such as those that were spilled or loaded in bulk.
    pub(crate) fn add(&self, written: &[(TreeId, u64)]) {
        for (tree, rows) in written {
            if self.0.with(*tree, |count| count.fetch_add(*rows, Ordering::Relaxed)).is_none() {
                self.0.get_or_insert(*tree, 0).fetch_add(*rows, Ordering::Relaxed);
            }
        }
    }
}
