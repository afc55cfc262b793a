//! [`FastPath`]: weak table locks outside the lock table, as in PostgreSQL.
//!
//! Weak modes do not conflict with each other, so a session only lists them in its slot. A strong request *closes* the path for
//! its table: it raises a counter, and then takes that table's locks out of every slot. A weak request reads the counter under its
//! slot's mutex. So it either sees the counter raised, or its lock is found.
//!
//! The module depends on nothing but a mutex and an atomic, so that a model checker can run it.

use std::sync::atomic::Ordering;

use crate::sync::{AtomicU32, Mutex};

/// Locks in one slot. Further ones go to the lock table.
pub(super) const SLOT_LOCKS: usize = 64;

/// One slot of fast-path locks, as pairs of table and lock. Slots do not share cache lines.
#[repr(align(128))]
struct Slot<L>(Mutex<Vec<(u64, L)>>);

/// The fast path for weak table locks, which bypasses the lock table as in PostgreSQL. `L` is a lock holder with its
/// mode.
pub(super) struct FastPath<L> {
    slots: Box<[Slot<L>]>,
    /// The counters that close the fast path for a table. Tables share counters, and a collision only sends a weak
    /// request to the lock table.
    closures: Box<[AtomicU32]>,
}

impl<L: Copy> FastPath<L> {
    pub(super) fn new(slots: usize, counters: usize) -> Self {
        Self {
            slots: (0..slots).map(|_| Slot(Mutex::new(Vec::new()))).collect(),
            closures: (0..counters).map(|_| AtomicU32::new(0)).collect(),
        }
    }

    fn slot(&self, session: u64) -> &Mutex<Vec<(u64, L)>> {
        &self.slots[session as usize % self.slots.len()].0
    }

    fn closures(&self, table: u64) -> &AtomicU32 {
        &self.closures[table as usize % self.closures.len()]
    }

    /// Grants a weak lock. False: the lock table must be asked.
    pub(super) fn acquire(&self, session: u64, table: u64, lock: L) -> bool {
        let mut slot = self.slot(session).lock();
        let is_granted = slot.len() < SLOT_LOCKS && self.closures(table).load(Ordering::Acquire) == 0;
        if is_granted {
            slot.push((table, lock));
        }
        is_granted
    }

    /// Releases the locks of a table in a session's slot that `is_released` accepts.
    pub(super) fn release(&self, session: u64, table: u64, mut is_released: impl FnMut(L) -> bool) {
        self.slot(session).lock().retain(|(locked, lock)| *locked != table || !is_released(*lock));
    }

    /// Removes and returns the fast-path locks of a table, and grants no more until [`FastPath::reopen`]. The caller
    /// must hold the table's shard of the lock table until it has inserted the locks there, so that a release always
    /// finds its lock.
    pub(super) fn close(&self, table: u64) -> Vec<L> {
        self.closures(table).fetch_add(1, Ordering::Relaxed);
        let mut taken = Vec::new();
        for slot in &self.slots {
            taken.extend(slot.0.lock().extract_if(.., |(locked, _)| *locked == table).map(|(_, lock)| lock));
        }
        taken
    }

    /// Undoes one call of [`FastPath::close`], which disabled fast-path locking of the table.
    pub(super) fn reopen(&self, table: u64) {
        self.closures(table).fetch_sub(1, Ordering::Release);
    }

    /// All locks, each with its table.
    pub(super) fn locks(&self) -> Vec<(u64, L)> {
        self.slots.iter().flat_map(|slot| slot.0.lock().clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::ptr;
    use std::sync::Arc;

    use super::FastPath;
    use crate::sync::model::{check, note_read, note_write, race};

    const TABLE: u64 = 7;

    /// Changes the table, unless there are weak holders to wait for. Returns their number.
    fn strong(path: &FastPath<()>) -> usize {
        let holders = path.close(TABLE).len();
        if holders == 0 {
            note_write(ptr::from_ref(path));
            path.reopen(TABLE);
        }
        holders
    }

    /// Reads the table if the lock is granted, and returns whether its release found it in the slot.
    fn weak(path: &FastPath<()>) -> Option<bool> {
        path.acquire(1, TABLE, ()).then(|| {
            note_read(ptr::from_ref(path));
            let mut is_found = false;
            path.release(1, TABLE, |()| {
                is_found = true;
                true
            });
            is_found
        })
    }

    #[test]
    fn loom_finds_no_weak_lock_beside_a_strong_one() {
        let results = check(4, || race(&Arc::new(FastPath::<()>::new(2, 1)), strong, weak));
        assert_eq!(results, [(0, None), (0, Some(true)), (1, Some(false))]);
    }
}
