//! For each lock, the commit LSN of its last holder. The next holder's snapshots hold it, and its commit waits for it.
//!
//! Commits give back their locks before they are durable. The next holder builds on what others cannot see yet, and
//! a snapshot taken at the durable LSN would not show it either: a statement that reads after one that locked would find rows
//! as they were before. So commits leave their LSN with the names of their locks.
//!
//! Lock names share slots by hash. A collision causes an unnecessary dependency, until a group is durable.

use std::hash::BuildHasher;
use std::sync::atomic::{AtomicU64, Ordering};

use alluvium_storage::Lsn;
use foldhash::fast::FixedState;

use super::{LockModes, LockName};
use crate::dependency::Handover;

/// The number of hash slots, a power of two. Only a few hundred are in use at a time, for the commits that are not yet
/// durable.
const PLACES: usize = 1 << 14;

/// The commit LSN of the last holder of each lock. The next holder's snapshots include that commit, and its own commit
/// waits for it.
pub(super) struct CommitLsns {
    places: Box<[AtomicU64]>,
    /// The shared commit LSN of all row locks on disk, which are too many to record individually.
    spilled: AtomicU64,
}

impl CommitLsns {
    pub(super) fn new() -> CommitLsns {
        CommitLsns { places: (0..PLACES).map(|_| AtomicU64::new(0)).collect(), spilled: AtomicU64::new(0) }
    }

    /// Returns the slot of a lock. A table lock has a second slot for the modes that block writers.
    fn place(&self, hash: u64, strong: bool) -> &AtomicU64 {
        &self.places[hash.wrapping_add(u64::from(strong)) as usize % PLACES]
    }

    /// Records the commit on which the next holder of a lock will depend. Must be called before `modes` are released.
    #[inline]
    pub(super) fn note_release(&self, name: LockName, modes: LockModes, handover: Handover) {
        let Some(lsn) = handover.lsn() else { return };
        let hash = FixedState::default().hash_one(name);
        self.place(hash, false).fetch_max(lsn.0, Ordering::AcqRel);
        if name.is_table() && modes.keeps_writers_out() {
            self.place(hash, true).fetch_max(lsn.0, Ordering::AcqRel);
        }
    }

    /// Records a handover for the row locks on disk. Must be called before they are released.
    pub(super) fn note_release_of_spilled(&self, handover: Handover) {
        let Some(lsn) = handover.lsn() else { return };
        self.spilled.fetch_max(lsn.0, Ordering::AcqRel);
    }

    /// Returns an upper bound on the end LSN of the newest commit that released the lock in a mode that conflicts with
    /// `modes`. Called after the lock has been granted.
    pub(super) fn released_at(&self, name: LockName, modes: LockModes) -> Lsn {
        // Queries and writers of a table do not conflict with each other. SHARE UPDATE EXCLUSIVE admits writers too, but it conflicts
        // with itself, so it must look at all releases.
        let strong = name.is_table() && modes.is_weak();
        let released = self.place(FixedState::default().hash_one(name), strong).load(Ordering::Acquire);
        Lsn(if name.is_table() { released } else { released.max(self.spilled.load(Ordering::Acquire)) })
    }
}
