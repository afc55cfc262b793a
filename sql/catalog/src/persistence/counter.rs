//! Allocation of OIDs. They come from blocks that are reserved in the counters tree before use.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::Store;
use alluvium_storage::TreeId;
use bytes::Bytes;
use parking_lot::Mutex;

use crate::temporary::TEMPORARY_OIDS;
use crate::{FIRST_USER_OID, Oid};

/// OIDs reserved at once. A crash loses at most these.
const BLOCK: Oid = 64;

/// An OID counter of a store.
pub(crate) struct OidAllocator {
    /// The key of the next OID not yet reserved, in the counters tree.
    key: &'static [u8],
    /// Whether it begins again when the OIDs are used up.
    wraps: bool,
    /// Reserved and not yet handed out.
    block: Mutex<std::ops::Range<Oid>>,
}

impl OidAllocator {
    /// That of the catalog's objects.
    pub fn new() -> Self {
        Self { key: b"oid", wraps: false, block: Mutex::new(0..0) }
    }

    /// That of large objects, which may be created as often as rows and must not use up the catalog's OIDs.
    pub fn of_large_objects() -> Self {
        Self { key: b"large object", wraps: true, ..Self::new() }
    }

    /// The next OID. Until the counter wraps it is not given out twice: the reservation is written before, and whatever uses the
    /// OID commits after it in the log.
    pub fn allocate(&self, store: &dyn Store, counters: TreeId) -> Result<Oid> {
        let mut block = self.block.lock();
        if let Some(oid) = block.next() {
            return Ok(oid);
        }
        let first = match store.get_newest(counters, self.key)? {
            None => FIRST_USER_OID,
            Some(value) => {
                let bytes = value[..].try_into();
                let damaged = |_| SqlError::new(SqlState::DATA_CORRUPTED, "OID counter is damaged");
                Oid::from_be_bytes(bytes.map_err(damaged)?)
            }
        };
        let first = if self.wraps && first > TEMPORARY_OIDS.start - BLOCK { FIRST_USER_OID } else { first };
        let end = first.checked_add(BLOCK).filter(|end| *end <= TEMPORARY_OIDS.start).ok_or_else(|| {
            SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "all object identifiers (OIDs) have been used")
        })?;
        store.put_immediate(counters, self.key, Bytes::copy_from_slice(&end.to_be_bytes()))?;
        *block = first + 1..end;
        Ok(first)
    }
}

#[cfg(test)]
mod tests {
    use alluvium_base::testing::MemoryStore;

    use super::*;

    #[test]
    fn only_the_counter_of_large_objects_wraps() {
        let store = MemoryStore::default();
        let (tree, end) = (store.catalog_tree(), Bytes::copy_from_slice(&TEMPORARY_OIDS.start.to_be_bytes()));
        let next = |counter: OidAllocator| {
            store.put_immediate(tree, counter.key, end.clone()).unwrap();
            counter.allocate(&store, tree).map_err(|error| error.state())
        };
        assert_eq!(next(OidAllocator::of_large_objects()), Ok(FIRST_USER_OID));
        assert_eq!(next(OidAllocator::new()), Err(SqlState::PROGRAM_LIMIT_EXCEEDED));
    }
}
