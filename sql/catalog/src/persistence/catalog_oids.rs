//! The OIDs of permanent objects. A branch has about 500 million, and a role can take them all within an hour, so they are used again.
//!
//! ```text
//! cycle ──take──► transaction ──commit──► catalog ──drop──► a later cycle
//!                   ▲      │ rollback
//!              take └ returned
//! ```
//!
//! - The counter wraps: when one [cycle](super::oid_cycle) is used up, the next one has the OIDs that are free then.
//! - A wrap ends the reading of earlier snapshots. A rollback therefore returns its OIDs to the same cycle, and a role that can commit
//!   no object cannot cause a wrap.
//! - A returned OID waits behind [`QUARANTINE`] others. Statistics, `currval` and the caches of drivers may still know it as that of the
//!   object that was rolled back, so an ordinary workload should never meet it again.
//! - The stored counter is raised only before a transaction writes a catalog row. A restart forgets the returned OIDs, and leaves those
//!   below the stored counter to the next cycle.
//! - Sessions, slots and other servers remember roles, databases and subscriptions after they have been dropped. These get a
//!   [unique](OidUse::Unique) OID.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::{Arc, Weak};

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{Interrupt, Store, TransactionOptions};
use alluvium_storage::TreeId;
use parking_lot::Mutex;

use super::counter::{BLOCK, Counter};
use super::object::Object;
use super::oid_cycle::{CYCLE_END, OidCycle};
use crate::Oid;
use crate::temporary::{TEMPORARY_OIDS, TemporaryRegistry};

/// The stored counter that holds the position in the current OID cycle.
const COUNTER: Counter = Counter(b"oid");
/// The stored counter for the OIDs from [`CYCLE_END`] on, which are never reused.
const UNIQUE_COUNTER: Counter = Counter(b"unique oid");
/// The end of the OIDs of permanent objects.
const END: Oid = TEMPORARY_OIDS.start;
/// The number of released OIDs that are withheld from reuse while the cycle has other free OIDs.
const QUARANTINE: usize = 1 << 16;
/// The number of OIDs at the end of the unique range that are reserved for superusers.
const FOR_SUPERUSERS: Oid = 1 << 20;

/// The uniqueness requirement for a new OID.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OidUse {
    /// No existing object has the OID.
    Ordinary,
    /// No committed object has ever had the OID.
    Unique,
}

/// The context of a request for an OID.
pub(crate) struct Request<'a> {
    pub store: &'a dyn Store,
    pub counters: TreeId,
    pub temporary: &'a TemporaryRegistry,
    pub usage: OidUse,
    pub is_superuser: bool,
}

/// The allocator of OIDs for the permanent objects of one store. It holds the OIDs that no transaction has taken.
#[derive(Default)]
pub(crate) struct CatalogOids {
    /// The position in the OID cycle, or `None` until the stored state has been read. The mutex is held while that
    /// state is read or written, and during a wraparound.
    position: Mutex<Option<Position>>,
    /// The released OIDs, oldest first. There are at most [`QUARANTINE`] more than transactions have held at one time.
    returned: Arc<Mutex<VecDeque<Oid>>>,
    /// The transactions that have allocated OIDs. These OIDs do not appear in any catalog yet.
    holders: Mutex<Vec<Weak<Holder>>>,
    /// The last OID that this process has taken from the range that is never reused.
    last_unique: Mutex<Option<Oid>>,
}

struct Position {
    cycle: u64,
    /// The OIDs of the counter's current pass that have not been taken, ascending. No range is empty.
    free: VecDeque<Range<Oid>>,
    /// The value of the stored counter.
    reserved_end: Oid,
}

/// The OIDs that one transaction has taken.
struct Holder {
    /// The OIDs, each with the transaction's rollback mark from before its allocation.
    oids: Mutex<Vec<(usize, Oid)>>,
    /// The store's queue of released OIDs.
    returned: Arc<Mutex<VecDeque<Oid>>>,
}

/// The OIDs that a transaction has allocated. Dropping this value releases none of them, because the commit may have
/// succeeded.
#[derive(Default)]
pub(crate) struct TakenOids {
    holder: Option<Arc<Holder>>,
    /// The number of leading OIDs that a rollback does not release.
    kept: usize,
    /// The highest allocated OID that the stored counter may not cover yet.
    unreserved: Option<Oid>,
    has_reused: bool,
}

impl Position {
    /// Creates the allocation state for the rest of a pass of the OID counter, starting at the stored counter value.
    fn new(cycle: OidCycle, stored: Oid) -> Self {
        let rest = cycle.ranges.into_iter().map(|range| range.start.max(stored)..range.end);
        Self { cycle: cycle.number, free: rest.filter(|range| !range.is_empty()).collect(), reserved_end: stored }
    }

    /// Returns the OID allocation state that is cached in `known`, and reads it from the store if necessary.
    fn of<'a>(known: &'a mut Option<Self>, store: &dyn Store, counters: TreeId) -> Result<&'a mut Self> {
        match known {
            Some(position) => Ok(position),
            unread => {
                let row = store.get_newest(store.catalog_tree(), &OidCycle::key().encode())?;
                Ok(unread.insert(Self::new(OidCycle::of_row(row.as_deref())?, COUNTER.read(store, counters)?)))
            }
        }
    }

    fn take(&mut self) -> Option<Oid> {
        let first = self.free.front_mut()?;
        let oid = first.next();
        self.free.pop_front_if(|first| Range::is_empty(first));
        oid
    }
}

impl CatalogOids {
    /// Allocates an OID for a transaction, and records it in `taken` at `mark`. Fails with 54000 if no OID is left for
    /// the role.
    pub fn take(&self, request: &Request<'_>, taken: &mut TakenOids, mark: usize) -> Result<Oid> {
        let mut known = self.position.lock();
        loop {
            let position = Position::of(&mut known, request.store, request.counters)?;
            // In the first cycle every OID is unique.
            if request.usage == OidUse::Unique && (position.cycle > 0 || position.free.is_empty()) {
                let oid = take_unique(request)?;
                *self.last_unique.lock() = Some(oid);
                return Ok(oid);
            }
            let quarantine = if position.free.is_empty() { 0 } else { QUARANTINE };
            let mut returned = self.returned.lock();
            let reused = if returned.len() > quarantine { returned.pop_front() } else { None };
            drop(returned);
            if let Some(oid) = reused.or_else(|| position.take()) {
                taken.holder.get_or_insert_with(|| self.new_holder()).oids.lock().push((mark, oid));
                taken.unreserved = taken.unreserved.max(Some(oid));
                taken.has_reused |= reused.is_some() || position.cycle > 0;
                return Ok(oid);
            }
            // The outcome of a commit that fails may be unknown, so the position is read again whatever happens.
            let number = position.cycle + 1;
            COUNTER.write(request.store, request.counters, CYCLE_END)?;
            *known = None;
            self.begin_cycle(number, request)?;
        }
    }

    fn new_holder(&self) -> Arc<Holder> {
        let holder = Arc::new(Holder { oids: Mutex::default(), returned: self.returned.clone() });
        let mut holders = self.holders.lock();
        holders.retain(|holder| holder.strong_count() > 0);
        holders.push(Arc::downgrade(&holder));
        holder
    }

    /// Commits the start of a new pass of the OID counter, with at least one free OID, in a transaction of its own. No
    /// OID is taken meanwhile.
    #[cold]
    fn begin_cycle(&self, number: u64, request: &Request<'_>) -> Result<()> {
        // The transactions are asked first: one that has ended by now has its objects in the snapshot below.
        let mut used = request.temporary.used_oids();
        for holder in self.holders.lock().iter().filter_map(Weak::upgrade) {
            used.extend(holder.oids.lock().iter().map(|(_, oid)| *oid));
        }
        // The cycle gets those that were returned before their holder was asked.
        self.returned.lock().clear();
        let store = request.store;
        let transaction = store.begin(TransactionOptions::default(), Arc::new(Interrupt::default()))?;
        let statement = transaction.begin_statement_at_newest()?;
        let cycle = OidCycle::search(number, used, &statement, store)?;
        let Some(first) = cycle.ranges.first() else {
            let message = "all object identifiers (OIDs) are in use";
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message).with_hint("Drop some objects."));
        };
        COUNTER.put(&statement, request.counters, first.start)?;
        statement.put(store.catalog_tree(), &OidCycle::key().encode(), Object::OidCycle(cycle).encode()?)?;
        statement.finish();
        transaction.commit()?.map_or(Ok(()), |lsn| store.block_until_durable(lsn))
    }

    /// Raises the stored counter above the OIDs of a transaction, so that they are not given out again after a restart.
    pub fn reserve(&self, store: &dyn Store, counters: TreeId, taken: &mut TakenOids) -> Result<()> {
        let Some(highest) = taken.unreserved else { return Ok(()) };
        let mut known = self.position.lock();
        let position = Position::of(&mut known, store, counters)?;
        // An OID beyond the position is of an earlier cycle. This cycle does not have it, and must not skip ahead to it.
        let highest = highest.min(position.free.front().map_or(CYCLE_END, |free| free.start));
        if highest >= position.reserved_end {
            let end = (highest + BLOCK).min(CYCLE_END);
            COUNTER.write(store, counters, end)?;
            position.reserved_end = end;
        }
        taken.unreserved = None;
        Ok(())
    }

    /// The number of OIDs that can be taken before the counter wraps. `None` before the first is taken, and while the stored counter is
    /// in use.
    pub fn remaining(&self) -> Option<u64> {
        let free: usize = self.position.try_lock()?.as_ref()?.free.iter().map(Range::len).sum();
        Some((free + self.returned.lock().len()) as u64)
    }

    /// Returns the number of OIDs that are left in the range that is never reused. Returns `None` before the first of
    /// them is taken.
    pub fn remaining_unique(&self) -> Option<u64> {
        self.last_unique.lock().map(|last| u64::from(END - 1 - last))
    }
}

/// Allocates an OID from the range that is never reused. The caller must hold the mutex of the allocation state.
fn take_unique(request: &Request<'_>) -> Result<Oid> {
    let oid = UNIQUE_COUNTER.read(request.store, request.counters)?.max(CYCLE_END);
    if oid < if request.is_superuser { END } else { END - FOR_SUPERUSERS } {
        return UNIQUE_COUNTER.write(request.store, request.counters, oid + 1).map(|()| oid);
    }
    let message = "all object identifiers (OIDs) of roles, databases and subscriptions have been used";
    let error = SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message)
        .with_hint("A dump that is restored into a new cluster gets new OIDs.");
    Err(if request.is_superuser { error } else { error.with_detail("The remaining ones are reserved for superusers.") })
}

impl TakenOids {
    /// Returns the number of OIDs that the transaction has allocated.
    pub fn count(&self) -> usize {
        self.holder.as_ref().map_or(0, |holder| holder.oids.lock().len())
    }

    /// Returns whether any of the allocated OIDs may have belonged to another object.
    pub fn has_reused(&self) -> bool {
        self.has_reused
    }

    /// Prevents a rollback from releasing the OIDs that have been allocated so far.
    pub fn keep(&mut self) {
        self.kept = self.count();
    }

    /// Releases the OIDs that were allocated since a mark.
    pub fn rollback_to(&mut self, mark: usize) {
        let Some(holder) = &self.holder else { return };
        let mut oids = holder.oids.lock();
        let earlier = oids.partition_point(|(taken_at, _)| *taken_at < mark);
        holder.returned.lock().extend(oids[earlier.max(self.kept)..].iter().map(|(_, oid)| *oid));
        oids.truncate(earlier);
        self.kept = self.kept.min(earlier);
    }
}

#[cfg(test)]
mod tests {
    use alluvium_compute::testing::empty_store;

    use super::*;
    use crate::FIRST_USER_OID;

    /// Takes an OID of a store whose catalog tree also has the counters.
    fn take_from(oids: &CatalogOids, store: &dyn Store, taken: &mut TakenOids, usage: OidUse) -> Result<Oid> {
        let temporary = &TemporaryRegistry::default();
        let request = Request { store, counters: store.catalog_tree(), temporary, usage, is_superuser: false };
        oids.take(&request, taken, taken.count())
    }

    #[test]
    fn only_what_a_rollback_has_undone_is_taken_again() {
        let store = empty_store();
        let stored = (&*store, store.catalog_tree());
        let oids = CatalogOids::default();
        let take = |taken: &mut TakenOids| take_from(&oids, &*store, taken, OidUse::Ordinary).unwrap();
        let mut taken = TakenOids::default();
        assert_eq!(take(&mut taken), FIRST_USER_OID);
        taken.keep();
        assert_eq!(take(&mut taken), FIRST_USER_OID + 1);
        for _ in 0..3 * QUARANTINE {
            assert!((FIRST_USER_OID + 2..=FIRST_USER_OID + 2 + QUARANTINE as Oid).contains(&take(&mut taken)));
            taken.rollback_to(2);
        }
        taken.rollback_to(0);
        assert_eq!(oids.remaining(), Some(u64::from(CYCLE_END - FIRST_USER_OID - 1)));
        assert!(!oids.returned.lock().contains(&FIRST_USER_OID));
        assert_eq!(COUNTER.read(&*store, stored.1).unwrap(), FIRST_USER_OID, "no row has been written");
    }

    #[test]
    fn a_transaction_keeps_its_oids_over_a_wrap() {
        let store = empty_store();
        let manager = crate::CatalogManager::open(store.clone()).unwrap();
        let counters = manager.committed(crate::POSTGRES_DATABASE_OID).unwrap().counters();
        let temporary = manager.temporary();
        let request = Request { store: &*store, counters, temporary, usage: OidUse::Ordinary, is_superuser: false };
        let oids = CatalogOids::default();
        let take = |taken: &mut TakenOids| oids.take(&request, taken, taken.count()).unwrap();
        let mut open = TakenOids::default();
        assert_eq!(take(&mut open), FIRST_USER_OID);
        assert_eq!(take(&mut TakenOids::default()), FIRST_USER_OID + 1);
        oids.position.lock().as_mut().unwrap().free = VecDeque::from_iter(Some(CYCLE_END - 1..CYCLE_END));
        assert_eq!(take(&mut open), CYCLE_END - 1);
        assert_eq!(take(&mut TakenOids::default()), FIRST_USER_OID + 1, "its transaction has left no object");
        oids.reserve(&*store, counters, &mut open).unwrap();
        assert_eq!(COUNTER.read(&*store, counters).unwrap(), FIRST_USER_OID + 2 + BLOCK);
    }

    #[test]
    fn the_last_unique_ones_are_for_superusers() {
        let store = &*empty_store();
        let counters = store.catalog_tree();
        let temporary = &TemporaryRegistry::default();
        COUNTER.write(store, counters, CYCLE_END).unwrap();
        for (end, is_superuser) in [(END - FOR_SUPERUSERS, false), (END, true)] {
            UNIQUE_COUNTER.write(store, counters, end - 1).unwrap();
            let request = Request { store, counters, temporary, usage: OidUse::Unique, is_superuser };
            let take = || CatalogOids::default().take(&request, &mut TakenOids::default(), 0);
            assert_eq!(take().unwrap(), end - 1);
            assert_eq!(take().unwrap_err().code(), "54000");
        }
    }
}
