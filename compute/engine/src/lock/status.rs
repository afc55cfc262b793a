//! Lock status for `pg_locks` and `pgrowlocks`.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::{AwaitedLock, LockStatus, RowLocker};

use super::LockName;
use super::table::{Lock, LockTable, Waiter};

impl LockTable {
    /// Locks of sessions, each mode on its own. Row locks only where a request waits: there may be millions of others.
    pub(crate) fn status(&self) -> Vec<LockStatus> {
        let is_shown = |(name, lock): &(&LockName, &Lock)| lock.queue.is_some() || !name.is_row();
        // A copy: the lists of blockers take time quadratic in a queue, which must not hold up the shards.
        let shards = self.lock_all();
        let mut shown: Vec<_> = shards
            .iter()
            .flat_map(|shard| shard.iter())
            .filter(is_shown)
            .map(|(name, lock)| (*name, lock.clone()))
            .collect();
        for (table, (owner, modes)) in self.fast_path.locks() {
            let mut lock = Lock::default();
            lock.hold(owner, modes);
            shown.push((LockName::table(table), lock));
        }
        drop(shards);
        let mut found = Vec::new();
        shown.iter().for_each(|(name, lock)| add(*name, lock, &mut found));
        found
    }

    /// Returns the locks for which sessions wait. Only one shard is locked at a time.
    pub(crate) fn awaited(&self) -> Vec<AwaitedLock> {
        let mut names: Vec<LockName> = self.waits.lock().values().map(|(name, _)| *name).collect();
        names.sort_unstable();
        names.dedup();
        let describe = |name: LockName| {
            let shard = self.shard(name).lock();
            let lock = shard.get(&name)?;
            let holders = lock.holders.iter().filter_map(|(owner, _)| owner.process()).collect();
            let waiters = lock.queue.as_ref()?.iter().filter_map(|waiter| waiter.owner.process()).collect();
            Some(AwaitedLock { holders, waiters })
        };
        names.into_iter().filter_map(describe).collect()
    }

    /// Returns the holders of a row's lock, each once.
    pub(crate) fn row_lockers(&self, name: LockName) -> Result<Vec<RowLocker>> {
        // The mutex of the shard keeps a lock from being missed while it moves to disk.
        let shard = self.shard(name).lock();
        let spilled = self.spilled.holders(name, |_| true)?;
        let mut merged = Lock::default();
        for (owner, modes) in shard.get(&name).into_iter().flat_map(|lock| &lock.holders).chain(&spilled) {
            merged.hold(owner.session(), *modes);
        }
        drop(shard);
        let lockers = merged
            .holders
            .iter()
            .filter_map(|(owner, modes)| Some(RowLocker { process: owner.process(), mode: modes.strongest_of_row()? }));
        Ok(lockers.collect())
    }
}

fn add(name: LockName, lock: &Lock, found: &mut Vec<LockStatus>) {
    let target = name.target();
    for (owner, modes) in &lock.holders {
        let Some(process) = owner.process() else { continue };
        found.extend(modes.iter().map(|mode| LockStatus {
            target,
            process,
            mode,
            granted: true,
            blocked_by: Vec::new(),
        }));
    }
    for waiter in lock.queue.iter().flat_map(|queue| queue.iter()) {
        let Some(process) = waiter.owner.process() else { continue };
        let blocked_by = blockers(lock, waiter);
        found.extend(waiter.modes.iter().map(|mode| LockStatus {
            target,
            process,
            mode,
            granted: false,
            blocked_by: blocked_by.clone(),
        }));
    }
}

/// The processes that a waiter waits for.
pub(super) fn blockers(lock: &Lock, waiter: &Arc<Waiter>) -> Vec<u32> {
    let others = lock.blockers(waiter).into_iter().filter(|owner| !owner.is_same_session(waiter.owner));
    let mut processes: Vec<u32> = others.filter_map(|owner| owner.process()).collect();
    processes.sort_unstable();
    processes.dedup();
    processes
}
