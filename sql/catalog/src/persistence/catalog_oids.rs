//! The OIDs of permanent objects. A branch has about 500 million, so work that fails must give back those that it has taken.
//!
//! ```text
//! counter ──take──► transaction ──commit──► used for good
//!                     ▲      │ rollback
//!                take └ returned
//! ```
//!
//! - A returned OID waits behind [`QUARANTINE`] others. Statistics, `currval` and the caches of drivers may still know it as that of the
//!   object that was rolled back, so an ordinary workload should never meet it again.
//! - The stored counter is raised only before a transaction writes a catalog row. A restart forgets the returned OIDs, and loses those
//!   that are below the stored counter.
//! - The OID of a committed object is never used again. The rights on past states, and the sessions of a dropped role, rely on that.

use std::collections::VecDeque;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::Store;
use alluvium_storage::TreeId;
use parking_lot::Mutex;

use super::counter::{BLOCK, Counter};
use crate::Oid;
use crate::temporary::TEMPORARY_OIDS;

const COUNTER: Counter = Counter(b"oid");
/// The end of the OIDs of permanent objects.
const END: Oid = TEMPORARY_OIDS.start;
/// The returned OIDs that are not taken while the counter has others.
const QUARANTINE: usize = 1 << 16;
/// The last OIDs, which only superusers get. They can then still create what it takes to move the data elsewhere.
const FOR_SUPERUSERS: Oid = 1 << 20;

/// The OIDs of one store that no transaction has.
#[derive(Default)]
pub(crate) struct CatalogOids {
    /// `None` until the stored counter has been read. The mutex is held while that is read or written.
    position: Mutex<Option<Position>>,
    /// The oldest first. There are at most [`QUARANTINE`] more than transactions have held at one time.
    returned: Arc<Mutex<VecDeque<Oid>>>,
}

struct Position {
    /// The first OID that has not been taken.
    next: Oid,
    /// The value of the stored counter.
    reserved_end: Oid,
}

/// The OIDs that a transaction has taken. Dropping it returns none, because its commit may have succeeded.
#[derive(Default)]
pub(crate) struct TakenOids {
    /// Each with the transaction's mark before it was taken.
    oids: Vec<(usize, Oid)>,
    /// The number of the first ones that a rollback does not return.
    kept: usize,
    /// The highest one that the stored counter may not cover.
    unreserved: Option<Oid>,
    has_reused: bool,
    /// The queue of their store, once one has been taken.
    returned: Option<Arc<Mutex<VecDeque<Oid>>>>,
}

impl CatalogOids {
    /// Takes an OID for a transaction at its `mark`. 54000 if none is left for the role.
    pub fn take(
        &self,
        (store, counters): (&dyn Store, TreeId),
        taken: &mut TakenOids,
        mark: usize,
        is_superuser: bool,
    ) -> Result<Oid> {
        let mut known = self.position.lock();
        let position = match &mut *known {
            Some(position) => position,
            unread => {
                let stored = COUNTER.read(store, counters)?;
                unread.insert(Position { next: stored, reserved_end: stored })
            }
        };
        let has_new = position.next < if is_superuser { END } else { END - FOR_SUPERUSERS };
        let mut returned = self.returned.lock();
        let reused = if has_new && returned.len() <= QUARANTINE { None } else { returned.pop_front() };
        let oid = match reused {
            Some(oid) => oid,
            None if has_new => {
                position.next += 1;
                position.next - 1
            }
            None => return Err(used_up(is_superuser)),
        };
        taken.oids.push((mark, oid));
        taken.unreserved = taken.unreserved.max(Some(oid));
        taken.has_reused |= reused.is_some();
        taken.returned.get_or_insert_with(|| self.returned.clone());
        Ok(oid)
    }

    /// Raises the stored counter above the OIDs of a transaction, so that they are not given out again after a restart.
    pub fn reserve(&self, (store, counters): (&dyn Store, TreeId), taken: &mut TakenOids) -> Result<()> {
        let Some(highest) = taken.unreserved else { return Ok(()) };
        let mut position = self.position.lock();
        let position = position.as_mut().expect("the counter is read before an OID is taken");
        if highest >= position.reserved_end {
            let end = (highest + BLOCK).min(END);
            COUNTER.write(store, counters, end)?;
            position.reserved_end = end;
        }
        taken.unreserved = None;
        Ok(())
    }

    /// The number of OIDs that can still be taken. `None` before the first is taken, and while the stored counter is in use.
    pub fn remaining(&self) -> Option<u64> {
        let next = self.position.try_lock()?.as_ref()?.next;
        Some(u64::from(END.saturating_sub(next)) + self.returned.lock().len() as u64)
    }
}

fn used_up(is_superuser: bool) -> SqlError {
    let error = SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "all object identifiers (OIDs) have been used");
    let error = error.with_hint("A dump that is restored into a new cluster gets new OIDs.");
    if is_superuser { error } else { error.with_detail("The remaining ones are reserved for superusers.") }
}

impl TakenOids {
    /// Their number.
    pub fn count(&self) -> usize {
        self.oids.len()
    }

    /// Whether one of them has belonged to work that was rolled back.
    pub fn has_reused(&self) -> bool {
        self.has_reused
    }

    /// Keeps a rollback from returning those that have been taken so far.
    pub fn keep(&mut self) {
        self.kept = self.oids.len();
    }

    /// Returns those that were taken since a mark.
    pub fn rollback_to(&mut self, mark: usize) {
        let Some(returned) = &self.returned else { return };
        let earlier = self.oids.partition_point(|(taken_at, _)| *taken_at < mark);
        returned.lock().extend(self.oids[earlier.max(self.kept)..].iter().map(|(_, oid)| *oid));
        self.oids.truncate(earlier);
        self.kept = self.kept.min(earlier);
    }
}

#[cfg(test)]
mod tests {
    use alluvium_base::testing::MemoryStore;

    use super::*;
    use crate::FIRST_USER_OID;

    #[test]
    fn only_what_a_rollback_has_undone_is_taken_again() {
        let store = MemoryStore::default();
        let stored = (&store as &dyn Store, store.catalog_tree());
        let oids = CatalogOids::default();
        let take = |taken: &mut TakenOids| oids.take(stored, taken, taken.count(), false).unwrap();
        let mut taken = TakenOids::default();
        assert_eq!(take(&mut taken), FIRST_USER_OID);
        taken.keep();
        assert_eq!(take(&mut taken), FIRST_USER_OID + 1);
        for _ in 0..3 * QUARANTINE {
            assert!((FIRST_USER_OID + 2..=FIRST_USER_OID + 2 + QUARANTINE as Oid).contains(&take(&mut taken)));
            taken.rollback_to(2);
        }
        taken.rollback_to(0);
        assert_eq!(oids.remaining(), Some(u64::from(END - FIRST_USER_OID - 1)));
        assert!(!oids.returned.lock().contains(&FIRST_USER_OID));
        assert_eq!(COUNTER.read(&store, stored.1).unwrap(), FIRST_USER_OID, "no row has been written");
    }

    #[test]
    fn the_last_ones_are_for_superusers() {
        let store = MemoryStore::default();
        let stored = (&store as &dyn Store, store.catalog_tree());
        for (end, is_superuser) in [(END - FOR_SUPERUSERS, false), (END, true)] {
            COUNTER.write(&store, stored.1, end - 1).unwrap();
            let oids = CatalogOids::default();
            let mut taken = TakenOids::default();
            assert_eq!(oids.take(stored, &mut taken, 0, is_superuser).unwrap(), end - 1);
            assert_eq!(oids.take(stored, &mut taken, 1, is_superuser).unwrap_err().code(), "54000");
            taken.rollback_to(0);
            assert_eq!(oids.take(stored, &mut taken, 0, is_superuser).unwrap(), end - 1);
            oids.reserve(stored, &mut taken).unwrap();
            assert!((end..=END).contains(&COUNTER.read(&store, stored.1).unwrap()));
        }
    }
}
