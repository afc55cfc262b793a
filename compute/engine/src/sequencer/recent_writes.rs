//! [`RecentWrites`]: the keys that may have changed above the sealed boundary.
//!
//! The newest pages of a busy table can be read only inside the sequencer. A key that no unsealed commit has written has the same
//! value in the sealed pages, so checks of unique keys and of locked rows read those.
//!
//! A commit notes its keys after it has left the sequencer, and before it releases its locks. Keys share slots by hash; a collision
//! causes a read inside the sequencer.

use std::hash::BuildHasher;
use std::sync::atomic::{AtomicU64, Ordering};

use alluvium_storage::{Lsn, TreeId};
use foldhash::quality::FixedState;

use super::Commit;

/// A power of two, far above the keys of a usual group.
const SLOTS: usize = 1 << 15;

/// See the module.
pub(crate) struct RecentWrites {
    slots: Box<[AtomicU64]>,
    /// End of the last batch whose keys are not listed.
    unlisted: AtomicU64,
}

impl RecentWrites {
    pub(super) fn new() -> Self {
        Self { slots: (0..SLOTS).map(|_| AtomicU64::new(0)).collect(), unlisted: AtomicU64::new(0) }
    }

    fn slot(&self, tree: TreeId, key: &[u8]) -> &AtomicU64 {
        &self.slots[FixedState::default().hash_one((tree, key)) as usize % SLOTS]
    }

    /// Notes a commit whose writes are all in memory.
    pub(super) fn note(&self, commit: &Commit, lsn: Lsn) {
        for tree in &commit.trees {
            for (key, _) in tree.pairs() {
                self.slot(tree.tree, key).fetch_max(lsn.0, Ordering::AcqRel);
            }
        }
    }

    /// Notes a batch that may have changed any key.
    pub(super) fn note_unlisted(&self, lsn: Lsn) {
        self.unlisted.fetch_max(lsn.0, Ordering::AcqRel);
    }

    /// Whether a key is known to be as it was at `sealed`, a sealed boundary that was read after the key was locked.
    pub(crate) fn is_unchanged(&self, tree: TreeId, key: &[u8], sealed: Lsn) -> bool {
        self.slot(tree, key).load(Ordering::Acquire).max(self.unlisted.load(Ordering::Acquire)) <= sealed.0
    }
}
