//! Row locks on disk: a large transaction moves its locks from the lock table to sorted runs, which other requests search.
//!
//! A request that must wait for such a lock enters a *stand-in* for its holder in the lock table. Queues, timeouts, deadlock
//! detection and `pg_locks` then work as for any lock. Stand-ins leave with the last waiter.
//!
//! Runs are searched under the mutex of the lock's shard. A run is published before its locks leave their shards, so a request
//! misses no holder. It is withdrawn before the shards are searched for its stand-ins, so none stays behind.
//!
//! A transaction does not search its own runs. It is granted the lock a second time, and a merge drops the repetition.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use alluvium_base::error::{Result, SqlError};
use alluvium_base::supervision::check_interrupt;
use alluvium_storage::spill::SpillSpace;
use parking_lot::RwLock;

use super::run::{Entry, LockRun, LockRunWriter};
use super::table::Lock;
use super::{Grant, LockModes, LockName, LockTable, OwnerId};
use crate::writes::spill_failed;

/// The number of runs of one level that are merged into one run of the next level.
pub(super) const MERGE_RUNS: usize = 16;
/// Entries of a merge between two checks for an interrupt.
const ENTRIES_PER_CHECK: u64 = 1 << 16;

/// A sorted file of spilled row locks, with the part of it that no rollback has released.
#[derive(Clone)]
struct Part {
    run: Arc<LockRun>,
    positions: Range<u64>,
    /// The number of times that the run's locks have been merged.
    level: u32,
}

/// The spilled locks of one transaction. They are held until [`LockTable::unlock_spilled`].
#[derive(Clone)]
pub(crate) struct SpilledLocks {
    /// The unique number of this set of locks. The owner is not unique, because a session may have two transactions at
    /// once.
    number: u64,
    owner: OwnerId,
    space: Arc<SpillSpace>,
    /// The runs of locks, oldest first.
    parts: Vec<Part>,
}

/// The spilled locks of all transactions, as requests see them. Locked after a shard, never before one.
#[derive(Default)]
pub(super) struct Published {
    /// Whether any transaction has spilled locks. This is rare, and the flag lets requests skip the lock.
    has_any: AtomicBool,
    all: RwLock<Vec<SpilledLocks>>,
    next_number: AtomicU64,
}

impl Published {
    /// Returns the placeholders and modes of the holders whose spilled locks block a request.
    #[inline]
    pub(super) fn blockers(
        &self,
        owner: OwnerId,
        name: LockName,
        modes: LockModes,
    ) -> Result<Vec<(OwnerId, LockModes)>> {
        if !self.has_any.load(Ordering::Acquire) || !name.is_row() {
            return Ok(Vec::new());
        }
        let mut holders = self.holders(name, |holder| !holder.is_same_session(owner))?;
        holders.retain(|(_, held)| held.conflicts_with(modes));
        Ok(holders)
    }

    #[cold]
    pub(super) fn holders(
        &self,
        name: LockName,
        is_asked: impl Fn(OwnerId) -> bool,
    ) -> Result<Vec<(OwnerId, LockModes)>> {
        let mut holders = Vec::new();
        for locks in self.all.read().iter().filter(|locks| is_asked(locks.owner)) {
            for part in &locks.parts {
                let held = part.run.modes(name, part.positions.end).map_err(SqlError::of_spill)?;
                if held != LockModes::NONE {
                    holders.push((locks.owner.stand_in(), held));
                }
            }
        }
        Ok(holders)
    }

    fn publish(&self, locks: &SpilledLocks) {
        let mut all = self.all.write();
        let replaced = all.iter().position(|known| known.number == locks.number).map(|at| all.remove(at));
        if !locks.parts.is_empty() {
            all.push(locks.clone());
        }
        self.has_any.store(!all.is_empty(), Ordering::Release);
        // Closing large files takes long.
        drop(all);
        drop(replaced);
    }
}

impl SpilledLocks {
    pub(crate) fn new(table: &LockTable, owner: OwnerId, space: Arc<SpillSpace>) -> Self {
        Self { number: table.spilled.next_number.fetch_add(1, Ordering::Relaxed), owner, space, parts: Vec::new() }
    }

    /// Returns the number of grants that the spilled locks represent.
    pub(crate) fn end(&self) -> u64 {
        self.parts.last().map_or(0, |part| part.positions.end)
    }

    /// Returns whether the spilled locks include a mode of a row's lock. An unreadable run counts as including it.
    pub(crate) fn may_hold(&self, name: LockName, mode: LockModes) -> bool {
        let has_mode = |part: &Part| part.run.modes(name, part.positions.end).map(|held| held.contains(mode));
        self.parts.iter().any(|part| has_mode(part).unwrap_or(true))
    }

    /// Moves the owner's next grants of row locks out of the lock table. After an error they are all still there.
    pub(crate) fn take_over(&mut self, table: &LockTable, grants: &[Grant]) -> Result<()> {
        self.merge()?;
        let positions = self.end()..self.end() + grants.len() as u64;
        let numbered = grants.iter().zip(positions.clone());
        let mut entries: Vec<Entry> =
            numbered.map(|(grant, position)| Entry { name: grant.name, position, modes: grant.modes }).collect();
        entries.sort_unstable();
        let mut writer = LockRunWriter::new(&self.space, entries.len()).map_err(spill_failed)?;
        entries.into_iter().try_for_each(|entry| writer.push(entry)).map_err(spill_failed)?;
        self.parts.push(Part { run: Arc::new(writer.finish().map_err(spill_failed)?), positions, level: 0 });
        table.spilled.publish(self);
        for grant in grants.iter().rev() {
            table.change(&mut table.shard(grant.name).lock(), grant.name, |lock| {
                if lock.queue.is_some() {
                    lock.hold(self.owner.stand_in(), grant.modes);
                }
                lock.weaken(self.owner, grant.before);
            });
        }
        Ok(())
    }

    /// Merges the newest sorted runs as long as enough of them have the same merge level. A newer run never has a
    /// higher level than an older run.
    fn merge(&mut self) -> Result<()> {
        while let Some(parts) = self.parts.last_chunk::<MERGE_RUNS>()
            && parts[0].level == parts[MERGE_RUNS - 1].level
        {
            let run = Arc::new(merged(parts, &self.space)?);
            let part = Part { run, positions: parts[0].positions.start..self.end(), level: parts[0].level + 1 };
            self.parts.truncate(self.parts.len() - MERGE_RUNS);
            self.parts.push(part);
        }
        Ok(())
    }

    /// Releases the grants from a position on, and wakes the waiters that can now be granted theirs.
    pub(super) fn release_from(&mut self, table: &LockTable, position: u64) {
        self.parts.retain(|part| part.positions.start < position);
        if let Some(last) = self.parts.last_mut() {
            last.positions.end = last.positions.end.min(position);
        }
        table.spilled.publish(self);
        let stand_in = self.owner.stand_in();
        let has_stand_in = |lock: &Lock| lock.queue.is_some() && lock.held_by(stand_in) != LockModes::NONE;
        for shard in &table.shards {
            let mut shard = shard.lock();
            let names: Vec<LockName> =
                shard.iter().filter(|(_, lock)| has_stand_in(lock)).map(|(name, _)| *name).collect();
            for name in names {
                match table.spilled.holders(name, |holder| holder == self.owner) {
                    Ok(kept) => table.change(&mut shard, name, |lock| {
                        // A stand-in does not show all modes of its holder.
                        lock.tell_of_replacement();
                        // The last waiter cannot have left: the shard is still locked.
                        lock.weaken(stand_in, LockModes::NONE);
                        for (_, held) in kept {
                            lock.hold(stand_in, held);
                        }
                    }),
                    // The last release reads no run.
                    Err(error) => tracing::error!(%error, "a row lock stays until its transaction ends"),
                }
            }
        }
    }

    /// The number of entries in each run.
    #[cfg(test)]
    pub(super) fn run_entries(&self) -> Vec<usize> {
        self.parts.iter().map(|part| part.run.entries()).collect()
    }
}

/// Merges several sorted runs into one, keeping only the locks that are still held.
fn merged(parts: &[Part], space: &Arc<SpillSpace>) -> Result<LockRun> {
    let mut writer =
        LockRunWriter::new(space, parts.iter().map(|part| part.run.entries()).sum()).map_err(spill_failed)?;
    let mut readers: Vec<_> = parts.iter().map(|part| part.run.reader()).collect();
    let mut heads: BinaryHeap<Reverse<(Entry, usize)>> = BinaryHeap::new();
    for (number, reader) in readers.iter_mut().enumerate() {
        heads.extend(reader.next_entry().map_err(spill_failed)?.map(|entry| Reverse((entry, number))));
    }
    for done in 0_u64.. {
        let Some(mut head) = heads.peek_mut() else { break };
        let Reverse((entry, number)) = *head;
        if done.is_multiple_of(ENTRIES_PER_CHECK) {
            check_interrupt()?;
        }
        if entry.position < parts[number].positions.end {
            writer.push(entry).map_err(spill_failed)?;
        }
        match readers[number].next_entry().map_err(spill_failed)? {
            Some(next) => *head = Reverse((next, number)),
            None => _ = PeekMut::pop(head),
        }
    }
    writer.finish().map_err(spill_failed)
}
