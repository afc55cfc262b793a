//! Many row locks at once, with one visit to each shard of the lock table.

use alluvium_base::error::Result;
use alluvium_storage::Lsn;

use super::table::SHARDS;
use super::{Acquired, Grant, LockModes, LockName, LockTable, OwnerId};
use crate::dependency::{Handover, Observed};

impl LockTable {
    /// Takes row locks without waiting, in no particular order, and returns whether all were granted. It stops at a lock that
    /// another owner holds. The granted locks are appended to `taken`, even if the result is false or an error.
    pub(crate) fn try_lock_rows(
        &self,
        owner: OwnerId,
        names: &[LockName],
        modes: LockModes,
        taken: &mut Vec<(LockName, Acquired)>,
    ) -> Observed<Result<bool>> {
        let mut released = Lsn::ZERO;
        let mut lock_all = || {
            for group in self.by_shard(names.iter().copied()).chunk_by(|a, b| a.0 == b.0) {
                let mut shard = self.shards[group[0].0].lock();
                for name in group.iter().map(|(_, position)| names[*position]) {
                    assert!(name.is_row(), "{name:?} would have to close the fast path");
                    let is_free_on_disk = self.spilled.blockers(owner, name, modes)?.is_empty();
                    let Some(acquired) = shard.entry(name).or_default().try_grant(owner, name, modes, is_free_on_disk)
                    else {
                        // The entry is new and has no holder, if the conflicting lock is on disk.
                        self.change(&mut shard, name, |_| ());
                        return Ok(false);
                    };
                    taken.push((name, acquired));
                    released = released.max(self.commit_lsns.released_at(name, modes));
                }
            }
            Ok(true)
        };
        let outcome = lock_all();
        Observed::under_lock(outcome, released)
    }

    /// Undoes grants like [`LockTable::unlock`]. The grants of one lock are undone in the given order.
    #[inline]
    pub(crate) fn unlock_all(&self, owner: OwnerId, grants: &[Grant], handover: Handover) {
        if grants.len() < 2 * SHARDS {
            // Few of the locks share a shard.
            grants.iter().for_each(|grant| self.unlock(owner, *grant, handover));
        } else {
            // The number of locks for which a shard is held is bounded.
            grants.chunks(64 * SHARDS).for_each(|grants| self.unlock_by_shard(owner, grants, handover));
        }
    }

    fn unlock_by_shard(&self, owner: OwnerId, grants: &[Grant], handover: Handover) {
        grants.iter().for_each(|grant| self.commit_lsns.note_release(grant.name, grant.modes, handover));
        for group in self.by_shard(grants.iter().map(|grant| grant.name)).chunk_by(|a, b| a.0 == b.0) {
            let mut shard = self.shards[group[0].0].lock();
            for grant in group.iter().map(|(_, position)| grants[*position]) {
                self.weaken_in(&mut shard, owner, grant.name, grant.before);
            }
        }
    }

    /// Returns the shard and the position of each name, in ascending order. This is a counting sort.
    pub(super) fn by_shard(&self, names: impl ExactSizeIterator<Item = LockName> + Clone) -> Vec<(usize, usize)> {
        let mut sorted = vec![(0, 0); names.len()];
        let shards = names.map(|name| self.shard_index(name));
        let mut starts = [0; SHARDS + 1];
        shards.clone().for_each(|shard| starts[shard + 1] += 1);
        (0..SHARDS).for_each(|shard| starts[shard + 1] += starts[shard]);
        for (position, shard) in shards.enumerate() {
            sorted[starts[shard]] = (shard, position);
            starts[shard] += 1;
        }
        sorted
    }
}
