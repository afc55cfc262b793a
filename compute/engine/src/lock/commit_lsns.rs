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

/// A power of two. Some hundred are in use at a time, those of commits that are not durable.
const PLACES: usize = 1 << 14;

/// See the module.
pub(super) struct CommitLsns {
    places: Box<[AtomicU64]>,
    /// Of row locks on disk, which are too many to be noted one by one.
    spilled: AtomicU64,
}

impl CommitLsns {
    pub(super) fn new() -> CommitLsns {
        CommitLsns { places: (0..PLACES).map(|_| AtomicU64::new(0)).collect(), spilled: AtomicU64::new(0) }
    }

    /// A table's lock has a second place, for modes that keep writers out.
    fn place(&self, hash: u64, strong: bool) -> &AtomicU64 {
        &self.places[hash.wrapping_add(u64::from(strong)) as usize % PLACES]
    }

    /// Notes a handover under a lock's name. This must precede the release of these modes.
    #[inline]
    pub(super) fn note_release(&self, name: LockName, modes: LockModes, handover: Handover) {
        let Some(lsn) = handover.lsn() else { return };
        let hash = FixedState::default().hash_one(name);
        self.place(hash, false).fetch_max(lsn.0, Ordering::AcqRel);
        if name.is_table() && modes.keeps_writers_out() {
            self.place(hash, true).fetch_max(lsn.0, Ordering::AcqRel);
        }
    }

    /// [`CommitLsns::note_release`] for row locks on disk.
    pub(super) fn note_release_of_spilled(&self, handover: Handover) {
        let Some(lsn) = handover.lsn() else { return };
        self.spilled.fetch_max(lsn.0, Ordering::AcqRel);
    }

    /// After a lock was granted: the end of the newest commit, or a later one, that has given it back in a mode that would have kept
    /// this one waiting.
    pub(super) fn released_at(&self, name: LockName, modes: LockModes) -> Lsn {
        // Queries and writers of a table do not conflict with each other. SHARE UPDATE EXCLUSIVE admits writers too, but it conflicts
        // with itself, so it must look at all releases.
        let strong = name.is_table() && modes.is_weak();
        let released = self.place(FixedState::default().hash_one(name), strong).load(Ordering::Acquire);
        Lsn(if name.is_table() { released } else { released.max(self.spilled.load(Ordering::Acquire)) })
    }
}
