//! The memory that catalogs take, and its limit.
//!
//! Each row in memory holds a [`Charge`] until the last catalog that has it is dropped. So the sum covers all databases and branches
//! of the process, and old versions that a transaction still uses. An uncommitted row is charged when it is admitted, and its
//! transaction holds that charge until its end.

use std::collections::BTreeMap;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::memory::limit_bytes;
use parking_lot::Mutex;

use crate::persistence::object::{Object, ObjectKey};
use crate::{Catalog, Oid, TableStatistics};

/// The memory of an object's entries in the maps of a catalog.
const ENTRY_BYTES: usize = 512;
/// The amount by which a catalog object may still grow at the first threshold of the catalogs' memory limit, because
/// DROP COLUMN and REVOKE need it.
const SLIGHT_GROWTH_BYTES: usize = 512;
/// The placeholder owner that is charged for casts, extensions and comments on less common objects.
const NO_OWNER: Oid = 0;

struct Ledger {
    total_bytes: usize,
    bytes_by_owner: BTreeMap<Oid, usize>,
}

static LEDGER: Mutex<Ledger> = Mutex::new(Ledger { total_bytes: 0, bytes_by_owner: BTreeMap::new() });

impl Ledger {
    fn charge(&mut self, owner: Oid, bytes: usize) -> Arc<Charge> {
        self.total_bytes += bytes;
        *self.bytes_by_owner.entry(owner).or_default() += bytes;
        Arc::new(Charge { owner, bytes })
    }

    /// Returns whether replacing a row of `old_bytes` with a row of `bytes` must be refused. The old row stays in
    /// memory while a transaction uses it. An owner with a large footprint is therefore refused earlier than other
    /// owners, even if its rows do not grow.
    fn refuses(&self, owner: Oid, old_bytes: usize, bytes: usize, limit_bytes: usize) -> bool {
        let growth_bytes = bytes.saturating_sub(old_bytes);
        if self.bytes_by_owner.get(&owner).unwrap_or(&0) + bytes <= limit_bytes / 64 {
            // Replicas and branches of the process multiply the rows of a large owner, which must not stop the others.
            let of_small_owners =
                || self.bytes_by_owner.values().filter(|bytes| **bytes <= limit_bytes / 64).sum::<usize>();
            let total_bytes = self.total_bytes + growth_bytes;
            return growth_bytes > 0
                && total_bytes > limit_bytes / 8 * 3
                && (total_bytes > limit_bytes / 4 * 3 || of_small_owners() + growth_bytes > limit_bytes / 16);
        }
        self.total_bytes + bytes > limit_bytes / 16 * 5
            || (growth_bytes > SLIGHT_GROWTH_BYTES && self.total_bytes + growth_bytes > limit_bytes / 4)
    }
}

/// The estimated memory of all catalogs of the process.
pub fn catalog_bytes() -> usize {
    LEDGER.lock().total_bytes
}

/// The estimated memory of one catalog row.
#[derive(Debug)]
pub struct Charge {
    pub(crate) owner: Oid,
    pub(crate) bytes: usize,
}

impl Drop for Charge {
    fn drop(&mut self) {
        let ledger = &mut *LEDGER.lock();
        ledger.total_bytes -= self.bytes;
        let own_bytes = ledger.bytes_by_owner.get_mut(&self.owner).expect("a charge is in the ledger");
        *own_bytes -= self.bytes;
        if *own_bytes == 0 {
            ledger.bytes_by_owner.remove(&self.owner);
        }
    }
}

/// Estimates the memory of a catalog row, which is stored as JSON. An element or a field takes more than its text, and
/// a structure has fields that are not stored.
fn estimate(object: &Object, row: &[u8]) -> usize {
    let mut structure_bytes = 0;
    let mut in_string = false;
    let mut is_escaped = false;
    for byte in row {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            b'"' => in_string = !in_string,
            b',' if !in_string => structure_bytes += 48,
            b'{' if !in_string => structure_bytes += 128,
            _ => {}
        }
    }
    let values = if let Object::Statistics(_, statistics) = object { value_bytes(statistics) } else { 0 };
    ENTRY_BYTES + row.len() + structure_bytes + values
}

/// The memory of the sampled values, which are stored in a compact form.
fn value_bytes(statistics: &TableStatistics) -> usize {
    let columns = statistics.columns.iter().chain(statistics.extended.iter().flat_map(|object| &object.expressions));
    let columns = columns.chain(statistics.indexes.iter().flat_map(|(_, expressions)| expressions));
    let single = columns.flat_map(|column| column.common.iter().map(|(value, _)| value).chain(&column.histogram));
    let combined = statistics.extended.iter().flat_map(|object| &object.common).flat_map(|common| &common.values);
    single.chain(combined).map(|value| value.heap_bytes()).sum()
}

impl Catalog {
    fn owner_to_charge(&self, object: &Object) -> Oid {
        match object {
            Object::Database(database) => database.owner,
            Object::Role(role) => role.oid,
            Object::Schema(schema) => schema.owner,
            Object::Statistics(table, _) => self.table(*table).map_or(NO_OWNER, |table| table.owner),
            Object::Table(table) => table.owner,
            Object::View(view) => view.owner,
            Object::Sequence(sequence) => sequence.owner,
            Object::TextSearch(object) => object.owner,
            Object::Collation(collation) => collation.owner,
            Object::Type(custom) => custom.owner,
            Object::Function(function) => function.owner,
            Object::Operator(operator) => operator.owner,
            Object::Publication(object) => object.owner,
            Object::Subscription(object) => object.owner,
            Object::PublicationMember(member) => self.publication(member.publication).map_or(NO_OWNER, |of| of.owner),
            Object::EventTrigger(object) => object.owner,
            Object::Comment { object, .. } => self.owner_of_commented(*object).unwrap_or(NO_OWNER),
            Object::ExtensionMembership(member) => self.extension(member.extension).map_or(NO_OWNER, |of| of.owner),
            Object::Counters(_)
            | Object::Extension(_)
            | Object::ExtensionFile(_)
            | Object::Cast(_)
            | Object::StoreAcl(_)
            | Object::ParameterAcl(_)
            | Object::BuiltInAcl(_)
            | Object::LargeObjects(_)
            | Object::OidCycle(_)
            | Object::SystemSettings(_) => NO_OWNER,
        }
    }

    fn owner_of_commented(&self, oid: Oid) -> Option<Oid> {
        (self.relation_by_oid(oid).map(|relation| relation.owner()))
            .or_else(|| Some(self.constraint_table(oid)?.owner))
            .or_else(|| Some(self.function(oid)?.owner))
            .or_else(|| Some(self.custom_type(oid)?.owner))
            .or_else(|| Some(self.schema(oid)?.owner))
            .or_else(|| Some(self.publication(oid)?.owner))
    }

    /// Adds an object like [`Catalog::insert`], and charges its stored form `row` against the memory limit.
    pub fn insert_row(&mut self, object: Object, row: &[u8]) {
        let owner = self.owner_to_charge(&object);
        let bytes = estimate(&object, row);
        let charge = LEDGER.lock().charge(owner, bytes);
        self.insert_admitted(object, charge);
    }

    /// Adds an object like [`Catalog::insert`], with the memory charge that [`Catalog::admit`] returned.
    pub fn insert_admitted(&mut self, object: Object, charge: Arc<Charge>) {
        self.charges.insert(object.key(self.database_oid()), charge);
        self.insert(object);
    }

    /// Makes a catalog row share the memory charge that its transaction holds, so that the memory is counted once.
    pub(crate) fn share_charge(&mut self, key: ObjectKey, charge: &Arc<Charge>) {
        if self.charges.get(&key).is_some() {
            self.charges.insert(key, charge.clone());
        }
    }

    /// Removes the object of a deleted catalog row like [`Catalog::remove`], and drops the row's memory charge.
    pub fn remove_row(&mut self, key: ObjectKey) {
        self.remove(key);
        self.charges.remove(&key);
    }

    /// Accounts for the memory of a catalog object that is about to be stored as `row`. Fails with 53200 if the
    /// catalogs would take too much memory, unless the role is a superuser.
    pub fn admit(&self, role: Oid, key: ObjectKey, object: &Object, row: &[u8]) -> Result<Arc<Charge>> {
        let owner = self.owner_to_charge(object);
        let bytes = estimate(object, row);
        let old_bytes = self.charges.get(&key).map_or(0, |old| old.bytes);
        let is_superuser = self.is_superuser(role);
        let mut ledger = LEDGER.lock();
        if is_superuser || !ledger.refuses(owner, old_bytes, bytes, limit_bytes()) {
            return Ok(ledger.charge(owner, bytes));
        }
        drop(ledger);
        let used = catalog_bytes() >> 20;
        let limit = limit_bytes() >> 20;
        Err(SqlError::new(SqlState::OUT_OF_MEMORY, "out of memory for the catalog")
            .with_detail(format!("Definitions take {used} MiB of the server's {limit} MiB."))
            .with_hint("Drop objects that are not needed, or start the server with more --memory."))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_owners_are_refused_first() {
        const MIB: usize = 1 << 20;
        for (total, own, (old_bytes, bytes), is_refused) in [
            (200 * MIB, 200 * MIB, (0, 50 * MIB), false),
            (200 * MIB, 0, (0, 60 * MIB), true),
            (300 * MIB, 290 * MIB, (0, 2000), true),
            (300 * MIB, 290 * MIB, (2000, 2100), false),
            (300 * MIB, 290 * MIB, (30 * MIB, 30 * MIB), true),
            (330 * MIB, 10 * MIB, (0, MIB), false),
            (384 * MIB, 0, (0, 100), true),
            (600 * MIB, MIB, (0, 100), false),
            (768 * MIB, MIB, (0, 100), true),
            (384 * MIB, 0, (100, 100), false),
        ] {
            // Up to 384 MiB, the rest is that of many small owners.
            let others =
                (0..if total <= 384 * MIB { (total - own) / MIB } else { 0 }).map(|other| (100 + other as Oid, MIB));
            let ledger = Ledger { total_bytes: total, bytes_by_owner: others.chain([(7, own)]).collect() };
            assert_eq!(
                ledger.refuses(7, old_bytes, bytes, 1024 * MIB),
                is_refused,
                "{total} {own} {old_bytes} {bytes}"
            );
        }
    }
}
