//! [`Snapshots`]: which LSNs running transactions read at, so that versions they need stay in memory.
//!
//! Only a hint for the cache: a version dropped although a snapshot needs it is fetched again. So taking
//! a snapshot is one store, ordered with nothing.
//!
//! A registration claims a slot by compare-and-swap. A thread first tries the slot that it claimed last, so it usually writes to no
//! cache line of another one. Slots are added when all are taken, and never removed.

use std::cell::Cell;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};

use alluvium_storage::Lsn;
use crossbeam_utils::CachePadded;

use crate::sync::AtomicU64;
use crate::threads;

/// Slots of the first segment. Each further one has twice as many as the one before.
const FIRST_SLOTS: usize = 64;
/// The maximum number of slot segments, which is more than would fit into memory.
const SEGMENTS: usize = 32;
const UNUSED: u64 = u64::MAX;

/// The slot of one snapshot registration. Each slot has its own reference count, because a shared count would be
/// contended.
type Slot = Arc<CachePadded<AtomicU64>>;

thread_local! {
    /// The number of the slot that this thread claimed last. Threads start at different slots.
    static LAST_SLOT: Cell<usize> = Cell::new(threads::stripe() % FIRST_SLOTS);
}

/// All registered snapshots.
#[derive(Default)]
pub(crate) struct Snapshots {
    /// The slot segments, which are allocated in order.
    segments: [OnceLock<Box<[Slot]>>; SEGMENTS],
}

/// The registration of a transaction's snapshot, which ends when this value is dropped.
pub(crate) struct Snapshot(Slot);

/// The segment of a slot, and its position there.
fn place(number: usize) -> (usize, usize) {
    let segment = (number / FIRST_SLOTS + 1).ilog2() as usize;
    (segment, number + FIRST_SLOTS - (FIRST_SLOTS << segment))
}

/// A slot's value for an LSN.
fn stored(lsn: Lsn) -> u64 {
    lsn.0.min(UNUSED - 1)
}

impl Snapshots {
    /// Registers a snapshot that initially reads at `lsn`.
    pub(crate) fn register(&self, lsn: Lsn) -> Snapshot {
        let claim = |(number, slot): (usize, &Slot)| {
            // A failed exchange would take the cache line from the slot's owner.
            if slot.load(Ordering::Relaxed) != UNUSED {
                return None;
            }
            slot.compare_exchange(UNUSED, stored(lsn), Ordering::AcqRel, Ordering::Relaxed).ok()?;
            LAST_SLOT.set(number);
            Some(Snapshot(Arc::clone(slot)))
        };
        let mut later = (LAST_SLOT.get()..).map_while(|number| Some((number, self.slot(number)?)));
        let mut all = (0..).map(|number| (number, self.slot_or_new(number)));
        later.find_map(claim).or_else(|| all.find_map(claim)).expect("slots are added until one is free")
    }

    /// The LSNs in use, ascending, each once.
    pub(crate) fn active(&self) -> Vec<Lsn> {
        let slots = || self.segments.iter().map_while(OnceLock::get).flat_map(|segment| segment.iter());
        // A transaction retains an LSN in a second slot, and then advances its first. One pass could miss it in both.
        let all = slots().chain(slots()).map(|slot| slot.load(Ordering::Acquire));
        let mut lsns: Vec<Lsn> = all.filter(|lsn| *lsn != UNUSED).map(Lsn).collect();
        lsns.sort_unstable();
        lsns.dedup();
        lsns
    }

    fn slot(&self, number: usize) -> Option<&Slot> {
        let (segment, position) = place(number);
        Some(&self.segments[segment].get()?[position])
    }

    fn slot_or_new(&self, number: usize) -> &Slot {
        let (segment, position) = place(number);
        let unused = |_| Arc::new(CachePadded::new(AtomicU64::new(UNUSED)));
        &self.segments[segment].get_or_init(|| (0..FIRST_SLOTS << segment).map(unused).collect())[position]
    }
}

impl Snapshot {
    /// Moves on to another LSN.
    pub(crate) fn set(&self, lsn: Lsn) {
        self.0.store(stored(lsn), Ordering::Release);
    }
}

impl Drop for Snapshot {
    fn drop(&mut self) {
        self.0.store(UNUSED, Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sync::model::{check, race};

    #[test]
    fn loom_gives_two_registrations_two_slots() {
        let results = check(3, || {
            LAST_SLOT.set(0);
            let snapshots = Arc::new(Snapshots::default());
            let twice = |snapshots: &Snapshots| {
                drop(snapshots.register(Lsn(3)));
                snapshots.register(Lsn(1))
            };
            let _held = race(&snapshots, twice, |snapshots| snapshots.register(Lsn(2)));
            snapshots.active()
        });
        assert_eq!(results, [[Lsn(1), Lsn(2)]]);
    }

    #[test]
    fn loom_finds_an_lsn_that_moves_to_an_earlier_slot() {
        let results = check(2, || {
            LAST_SLOT.set(0);
            let snapshots = Arc::new(Snapshots::default());
            let other = snapshots.register(Lsn(1));
            let own = snapshots.register(Lsn(5));
            drop(other);
            LAST_SLOT.set(0);
            let retain = |snapshots: &Snapshots| {
                let retained = snapshots.register(Lsn(5));
                own.set(Lsn(9));
                retained
            };
            race(&snapshots, retain, Snapshots::active).1.first().copied()
        });
        assert_eq!(results, [Some(Lsn(5))]);
    }

    #[test]
    fn concurrent_registrations_get_slots_of_their_own_which_are_reused() {
        let snapshots = &Snapshots::default();
        let hundred = |first: u64| (first..first + 100).map(|lsn| snapshots.register(Lsn(lsn))).collect::<Vec<_>>();
        for _ in 0..20 {
            let held = std::thread::scope(|scope| {
                let threads = [0, 100, 200, 300].map(|first| scope.spawn(move || hundred(first)));
                threads.map(|thread| thread.join().expect("no panic"))
            });
            assert_eq!(snapshots.active(), (0..400).map(Lsn).collect::<Vec<_>>());
            drop(held);
            assert!(snapshots.active().is_empty());
        }
        assert!(snapshots.slot(7 * FIRST_SLOTS).is_none());
    }
}
