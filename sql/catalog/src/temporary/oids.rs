//! OIDs of temporary objects.
//!
//! They have a range of their own, so a replica can allocate them. A session leases blocks of it until its end, so that no two objects
//! on a compute have the same OID, which locks and plans rely on. Blocks are leased in a cycle, and thus reused as late as possible.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use parking_lot::Mutex;

use crate::Oid;

/// Permanent objects have lower OIDs. Those above are derived ones, such as the OIDs of array types.
pub(crate) const TEMPORARY_OIDS: Range<Oid> = 0x1000_0000..0x2000_0000;
/// OIDs leased at once.
const BLOCK: Oid = 4096;
const BLOCKS: u32 = (TEMPORARY_OIDS.end - TEMPORARY_OIDS.start) / BLOCK;

/// Whether an OID is that of a temporary schema, or of an object in it or a part of one.
pub fn is_temporary_oid(oid: Oid) -> bool {
    TEMPORARY_OIDS.contains(&oid)
}

/// The blocks of a compute.
#[derive(Default)]
pub(super) struct Blocks {
    next: u32,
    leased: BTreeSet<u32>,
}

/// The blocks of a session, which are returned on drop.
pub(super) struct Lease {
    all: Arc<Mutex<Blocks>>,
    own: Vec<u32>,
    unused: Range<Oid>,
}

impl Lease {
    pub(super) fn new(all: &Arc<Mutex<Blocks>>) -> Self {
        Self { all: all.clone(), own: Vec::new(), unused: 0..0 }
    }

    pub(super) fn allocate(&mut self) -> Result<Oid> {
        if let Some(oid) = self.unused.next() {
            return Ok(oid);
        }
        let mut all = self.all.lock();
        let block =
            (all.next..BLOCKS).chain(0..all.next).find(|block| !all.leased.contains(block)).ok_or_else(|| {
                SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "all OIDs for temporary objects are in use")
                    .with_hint("End the sessions that have created the most temporary objects.")
            })?;
        all.leased.insert(block);
        all.next = block + 1;
        self.own.push(block);
        let first = TEMPORARY_OIDS.start + block * BLOCK;
        self.unused = first + 1..first + BLOCK;
        Ok(first)
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        let mut all = self.all.lock();
        for block in &self.own {
            all.leased.remove(block);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_block_is_reused_only_after_its_session() {
        let all = Arc::new(Mutex::new(Blocks { next: 1, leased: (1..BLOCKS - 1).collect() }));
        let [mut first, mut second, mut third] = [(); 3].map(|()| Lease::new(&all));
        assert_eq!(first.allocate().unwrap(), TEMPORARY_OIDS.end - BLOCK);
        assert_eq!(second.allocate().unwrap(), TEMPORARY_OIDS.start);
        assert_eq!(third.allocate().unwrap_err().state(), SqlState::PROGRAM_LIMIT_EXCEEDED);
        drop(second);
        assert_eq!(third.allocate().unwrap(), TEMPORARY_OIDS.start);
    }
}
