//! The stored counters of OIDs, and the allocator of those of large objects. An OID is reserved in the counters tree before a commit uses it.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{ImmediateRows, Statement};
use alluvium_storage::TreeId;
use bytes::Bytes;
use parking_lot::Mutex;

use crate::temporary::TEMPORARY_OIDS;
use crate::{FIRST_USER_OID, Oid};

/// The number of OIDs that are reserved at a time.
pub(super) const BLOCK: Oid = 64;

/// A stored OID counter, identified by its key in the tree of counters. Its value is the first OID that is not
/// reserved.
pub(super) struct Counter(pub &'static [u8]);

impl Counter {
    pub fn read(&self, store: &dyn ImmediateRows, counters: TreeId) -> Result<Oid> {
        let Some(value) = store.get_newest(counters, self.0)? else { return Ok(FIRST_USER_OID) };
        let damaged = |_| SqlError::new(SqlState::DATA_CORRUPTED, "OID counter is damaged");
        Ok(Oid::from_be_bytes(value[..].try_into().map_err(damaged)?))
    }

    /// Reserves the OIDs below `end`. A commit that uses one of them comes later in the log.
    #[expect(clippy::disallowed_methods, reason = "a repeated request only leaves a gap")]
    pub fn write(&self, store: &dyn ImmediateRows, counters: TreeId, end: Oid) -> Result<()> {
        store.put_immediate(counters, self.0, Bytes::copy_from_slice(&end.to_be_bytes())).map(drop)
    }

    /// Sets the counter as part of a transaction.
    pub fn put(&self, statement: &Statement, counters: TreeId, end: Oid) -> Result<()> {
        statement.put(counters, self.0, Bytes::copy_from_slice(&end.to_be_bytes()))
    }
}

const LARGE_OBJECTS: Counter = Counter(b"large object");

/// The allocator of OIDs for large objects, which may be created as often as rows and must not use up the catalog's
/// OIDs.
#[derive(Default)]
pub(crate) struct LargeObjectOids {
    /// The OIDs that are reserved but not yet allocated.
    block: Mutex<std::ops::Range<Oid>>,
}

impl LargeObjectOids {
    /// The next OID. Until the counter wraps it is not given out twice.
    pub fn allocate(&self, store: &dyn ImmediateRows, counters: TreeId) -> Result<Oid> {
        let mut block = self.block.lock();
        if let Some(oid) = block.next() {
            return Ok(oid);
        }
        let stored = LARGE_OBJECTS.read(store, counters)?;
        let first = if stored > TEMPORARY_OIDS.start - BLOCK { FIRST_USER_OID } else { stored };
        LARGE_OBJECTS.write(store, counters, first + BLOCK)?;
        *block = first + 1..first + BLOCK;
        Ok(first)
    }
}

#[cfg(test)]
mod tests {
    use alluvium_compute::testing::empty_store;

    use super::*;

    #[test]
    fn the_counter_of_large_objects_wraps() {
        let store = empty_store();
        LARGE_OBJECTS.write(&*store, store.catalog_tree(), TEMPORARY_OIDS.start).unwrap();
        assert_eq!(LargeObjectOids::default().allocate(&*store, store.catalog_tree()).unwrap(), FIRST_USER_OID);
    }
}
