//! OIDs of temporary objects.
//!
//! They have a range of their own, so a replica can allocate them. A session leases blocks of it while it uses them, so that no two objects
//! on a compute have the same OID, which locks and plans rely on. Blocks are leased in a cycle, and thus reused as late as possible.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use parking_lot::Mutex;

use crate::Oid;

/// The range of OIDs for temporary objects. Permanent objects have lower OIDs. Higher OIDs are derived, such as those
/// of array types.
pub(crate) const TEMPORARY_OIDS: Range<Oid> = 0x1E00_0000..0x2000_0000;
/// The number of OIDs for temporary objects that a session leases at a time.
const BLOCK: Oid = 256;
const BLOCKS: u32 = (TEMPORARY_OIDS.end - TEMPORARY_OIDS.start) / BLOCK;
/// The maximum number of OID blocks that the sessions of one role may lease together.
const MAX_BLOCKS_OF_ROLE: usize = BLOCKS as usize / 4;
/// The minimum number of blocks that a session leases between two searches for unused blocks.
const SPARE_BLOCKS: usize = 4;

/// Whether an OID is that of a temporary schema, or of an object in it or a part of one.
pub fn is_temporary_oid(oid: Oid) -> bool {
    TEMPORARY_OIDS.contains(&oid)
}

/// A compute's blocks of temporary OIDs.
#[derive(Default)]
pub(super) struct Blocks {
    next: u32,
    leased: BTreeSet<u32>,
    /// The number of leased OID blocks of each role that has any.
    of_role: BTreeMap<Oid, usize>,
}

impl Blocks {
    /// The number of OIDs in the blocks that are not leased.
    pub(super) fn remaining_oids(&self) -> u64 {
        (u64::from(BLOCKS) - self.leased.len() as u64) * u64::from(BLOCK)
    }

    fn release(&mut self, block: u32, role: Oid) {
        self.leased.remove(&block);
        let count = self.of_role.get_mut(&role).expect("a leased block is counted");
        *count -= 1;
        if *count == 0 {
            self.of_role.remove(&role);
        }
    }
}

/// The blocks of temporary OIDs that a session has leased. They are released on drop.
pub(super) struct Lease {
    all: Arc<Mutex<Blocks>>,
    /// The role against whose limit the leased OID blocks count.
    role: Oid,
    own: Vec<u32>,
    /// The number of OID blocks that the last search has left.
    kept: usize,
    unused: Range<Oid>,
}

impl Lease {
    pub(super) fn new(all: &Arc<Mutex<Blocks>>, role: Oid) -> Self {
        Self { all: all.clone(), role, own: Vec::new(), kept: 0, unused: 0..0 }
    }

    pub(super) fn allocate(&mut self) -> Result<Oid> {
        if let Some(oid) = self.unused.next() {
            return Ok(oid);
        }
        let mut all = self.all.lock();
        if all.of_role.get(&self.role).is_some_and(|count| *count >= MAX_BLOCKS_OF_ROLE) {
            let message = "the role uses too many OIDs for temporary objects";
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message)
                .with_hint("Drop temporary objects, or end the role's long transactions."));
        }
        let block =
            (all.next..BLOCKS).chain(0..all.next).find(|block| !all.leased.contains(block)).ok_or_else(|| {
                SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "all OIDs for temporary objects are in use")
                    .with_hint("Drop temporary objects, or end the sessions that have the most.")
            })?;
        all.leased.insert(block);
        *all.of_role.entry(self.role).or_default() += 1;
        all.next = block + 1;
        self.own.push(block);
        let first = TEMPORARY_OIDS.start + block * BLOCK;
        self.unused = first + 1..first + BLOCK;
        Ok(first)
    }

    /// Returns whether the lease has grown enough for a call of [`Lease::keep_only`].
    pub(super) fn has_grown(&self) -> bool {
        self.own.len() > 2 * self.kept + SPARE_BLOCKS
    }

    /// Releases the blocks that none of the session's catalog `rows` uses. Every number in the rows' JSON counts as an
    /// OID, so that no reference can be overlooked.
    pub(super) fn keep_only<'r>(&mut self, rows: impl Iterator<Item = &'r [u8]>) {
        let numbers = rows.flat_map(|row| row.split(|byte| !byte.is_ascii_digit()));
        let oids = numbers.filter_map(|digits| std::str::from_utf8(digits).ok()?.parse::<Oid>().ok());
        let blocks = oids.filter(|oid| is_temporary_oid(*oid)).map(|oid| (oid - TEMPORARY_OIDS.start) / BLOCK);
        let used: BTreeSet<u32> = blocks.chain(self.own.last().copied()).collect();
        let mut all = self.all.lock();
        for block in self.own.extract_if(.., |block| !used.contains(block)) {
            all.release(block, self.role);
        }
        self.kept = self.own.len();
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        let mut all = self.all.lock();
        for block in &self.own {
            all.release(*block, self.role);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_session_keeps_only_the_blocks_of_its_objects() {
        use crate::persistence::object::Object;
        use crate::{Catalog, CatalogChanges, Schema};

        let registry = crate::temporary::TemporaryRegistry::default();
        let catalog = Catalog::default();
        let mut changes = CatalogChanges::default();
        let schema = Object::Schema(Schema::temporary(changes.temporary().allocate_oid(&registry, 1).unwrap(), "own"));
        let key = schema.key(0);
        let value = schema.encode().unwrap();
        let charge = catalog.admit(0, key, &schema, &value).unwrap();
        changes.put_temporary(crate::temporary::AdmittedRow { key, value, charge }, &catalog, "own", &registry);
        for _ in 0..30 * BLOCK {
            changes.temporary().allocate_oid(&registry, 1).unwrap();
            changes.end(true);
            let all = registry.blocks.lock();
            assert!(all.leased.contains(&0) && all.leased.len() <= 4 + SPARE_BLOCKS);
        }
    }

    #[test]
    fn the_sessions_of_one_role_leave_blocks_for_others() {
        let all = Arc::default();
        let [mut greedy, mut same_role, mut other_role] = [1, 1, 2].map(|role| Lease::new(&all, role));
        for _ in 0..MAX_BLOCKS_OF_ROLE * BLOCK as usize {
            greedy.allocate().unwrap();
        }
        assert_eq!(greedy.allocate().unwrap_err().state(), SqlState::PROGRAM_LIMIT_EXCEEDED);
        assert_eq!(same_role.allocate().unwrap_err().state(), SqlState::PROGRAM_LIMIT_EXCEEDED);
        other_role.allocate().unwrap();
        drop(greedy);
        same_role.allocate().unwrap();
        assert_eq!(all.lock().remaining_oids(), u64::from((BLOCKS - 2) * BLOCK));
    }

    #[test]
    fn a_block_is_reused_only_after_its_session() {
        let all = Arc::new(Mutex::new(Blocks { next: 1, leased: (1..BLOCKS - 1).collect(), ..Blocks::default() }));
        let [mut first, mut second, mut third] = [(); 3].map(|()| Lease::new(&all, 1));
        assert_eq!(first.allocate().unwrap(), TEMPORARY_OIDS.end - BLOCK);
        assert_eq!(second.allocate().unwrap(), TEMPORARY_OIDS.start);
        assert_eq!(third.allocate().unwrap_err().state(), SqlState::PROGRAM_LIMIT_EXCEEDED);
        drop(second);
        assert_eq!(third.allocate().unwrap(), TEMPORARY_OIDS.start);
    }
}
