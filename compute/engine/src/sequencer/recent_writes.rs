//! [`RecentWrites`]: for each key, an upper bound on the LSN of the last commit that has written it.
//!
//! The bound has three uses. A reader of the newest state [depends](crate::dependency) on that commit. If that commit is sealed, the
//! reader finds the key's value in the sealed pages, and need not enter the sequencer. And if that commit is in the snapshot of a
//! statement, the statement knows without a descent that a row which it has locked is unchanged.
//!
//! Keys share slots by hash. As in a Bloom filter, a commit notes its LSN in two slots for each key, and the smaller of the two is the
//! bound. A collision in both causes a needless dependency or a read inside the sequencer, and never a wrong result.

use std::hash::BuildHasher;
use std::sync::atomic::{AtomicU64, Ordering};

use alluvium_storage::{Lsn, TreeId};
use foldhash::quality::FixedState;
use smallvec::SmallVec;

use super::Commit;
use crate::writes::Writes;

/// The number of hash slots for keys. It is a power of two, far above the usual number of keys in commits that are not
/// yet durable.
const KEY_SLOTS: usize = 1 << 15;
/// Slots for whole trees. They are rarely written.
const TREE_SLOTS: usize = 1 << 8;
/// The most keys of one tree that a commit notes one by one. More would fill the slots, and hold the sequencer for long.
const MAX_LISTED_KEYS: usize = 1 << 10;

/// Returns the numbers of a key's slots.
#[inline]
fn slots_of(tree: TreeId, key: &[u8]) -> [u16; 2] {
    const { assert!(KEY_SLOTS <= 1 << u16::BITS) };
    let hash = FixedState::default().hash_one((tree, key));
    [hash, hash >> 32].map(|bits| (bits as usize % KEY_SLOTS) as u16)
}

/// The slots of the keys that a commit writes to one tree. They are computed outside the sequencer.
pub(super) struct KeySlots(Option<SmallVec<[u16; 2], 4>>);

impl KeySlots {
    /// Lists the slots, unless the writes are on disk or too many.
    pub(super) fn of(writes: &Writes) -> Self {
        let listed = writes.in_memory().filter(|listed| listed.len() <= MAX_LISTED_KEYS);
        Self(listed.map(|listed| listed.keys().map(|key| slots_of(writes.tree(), key)).collect()))
    }
}

/// The last writes of keys. Only the sequencer's holder changes the slots, and it does so before the commit can be read.
pub(super) struct RecentWrites {
    keys: Box<[AtomicU64]>,
    /// The end of the last commit that may have changed any key of a tree.
    trees: Box<[AtomicU64]>,
    /// The end LSN of the last internal batch. Such a batch fills or frees trees, and is not a transaction's commit.
    /// The batches that another compute has written count too, because their keys are unknown.
    upkeep: AtomicU64,
}

impl RecentWrites {
    /// Creates the slots of a compute that starts when the log ends at `end`.
    pub(super) fn new(end: Lsn) -> Self {
        let slots = |count| (0..count).map(|_| AtomicU64::new(0)).collect();
        Self { keys: slots(KEY_SLOTS), trees: slots(TREE_SLOTS), upkeep: AtomicU64::new(end.0) }
    }

    #[inline]
    fn tree_slot(&self, tree: TreeId) -> &AtomicU64 {
        &self.trees[FixedState::default().hash_one(tree) as usize % TREE_SLOTS]
    }

    /// Notes a commit that ends at `lsn`. The caller holds the sequencer, so LSNs arrive in order and a plain store is enough.
    pub(super) fn note(&self, commit: &Commit, lsn: Lsn) {
        for written in &commit.trees {
            match &written.key_slots.0 {
                Some(slots) => {
                    for slot in slots.as_flattened() {
                        self.keys[usize::from(*slot)].store(lsn.0, Ordering::Release);
                    }
                }
                None => self.tree_slot(written.tree).store(lsn.0, Ordering::Release),
            }
        }
        // The rows of a bulk load, and those of a dropped tree, are not among the commit's writes.
        for tree in commit.attached.iter().chain(&commit.dropped) {
            self.tree_slot(*tree).store(lsn.0, Ordering::Release);
        }
    }

    /// Records an internal batch that ends at `lsn`.
    pub(super) fn note_upkeep(&self, lsn: Lsn) {
        self.upkeep.fetch_max(lsn.0, Ordering::AcqRel);
    }

    /// An LSN after which no commit has written a key. To bound a value that was read, call it after the read.
    #[inline]
    pub(super) fn last_write(&self, tree: TreeId, key: &[u8]) -> Lsn {
        let [first, second] = slots_of(tree, key).map(|slot| self.keys[usize::from(slot)].load(Ordering::Acquire));
        Lsn(first.min(second)).max(self.last_write_of_tree(tree))
    }

    /// An LSN after which no commit has attached or dropped a tree, or written keys of it that are not listed.
    #[inline]
    pub(super) fn last_write_of_tree(&self, tree: TreeId) -> Lsn {
        Lsn(self.tree_slot(tree).load(Ordering::Acquire))
    }

    /// Returns whether `key` is known to be unchanged since the sealed LSN `sealed`.
    pub(super) fn is_unchanged(&self, tree: TreeId, key: &[u8], sealed: Lsn) -> bool {
        self.last_write(tree, key) <= sealed && self.upkeep.load(Ordering::Acquire) <= sealed.0
    }
}
