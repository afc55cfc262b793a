//! The catalog of a session's temporary objects.
//!
//! Its rows have the form of those in the catalog tree, but stay in the session's memory. They are applied on top of whichever catalog
//! the transaction has, so binder, planner and DDL treat them like any other object, and other sessions notice nothing. The
//! [OID](is_temporary_oid) tells where a row belongs.

mod assumptions;
mod oids;
mod ownership;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use alluvium_base::error::Result;
use bytes::Bytes;
use parking_lot::Mutex;

use self::assumptions::Assumption;
pub use self::assumptions::Repair;
pub(crate) use self::oids::TEMPORARY_OIDS;
pub use self::oids::is_temporary_oid;
use self::oids::{Blocks, Lease};
use self::ownership::{Ownership, Transfer};
use crate::persistence::object::{ObjectKey, ObjectKind};
use crate::persistence::oid_cycle::add_oids_of_row;
use crate::relations::analyses::Analyses;
use crate::relations::sequence::TemporarySequences;
use crate::{Catalog, CatalogChanges, Charge, Oid};

impl ObjectKey {
    /// Whether the row belongs to a session's [`TemporaryCatalog`].
    pub fn is_temporary(&self) -> bool {
        is_temporary_oid(if self.kind == ObjectKind::Comment { self.object } else { self.oid })
    }

    /// Whether the row defines an object that can depend on others.
    fn is_definition(&self) -> bool {
        !matches!(self.kind, ObjectKind::Comment | ObjectKind::Statistics | ObjectKind::Schema)
    }
}

/// One version of the catalog row of a temporary object.
struct Row {
    key: ObjectKey,
    value: Bytes,
    charge: Arc<Charge>,
    ownership: Arc<Ownership>,
    /// The name of the owning session's temporary schema.
    schema: String,
    /// The object as messages name it.
    description: String,
    assumptions: Vec<Assumption>,
    /// The version of the catalog in which the assumptions were made. An older catalog, as of an imported snapshot,
    /// does not break them.
    version: u64,
    sequence_state: Option<u64>,
}

impl Row {
    fn repairs(&self, catalog: &Catalog) -> impl Iterator<Item = Repair> {
        let applicable = self.assumptions.iter().filter(move |_| self.version <= catalog.version());
        applicable.filter_map(move |assumption| assumption.repair(catalog)).chain(self.repair_of_owner())
    }
}

/// The state about temporary objects that the sessions of a compute share. Only DDL uses it.
#[derive(Default)]
pub struct TemporaryRegistry {
    blocks: Arc<Mutex<Blocks>>,
    /// The definitions of temporary objects that exist, committed or not, and those that a rollback would bring back.
    rows: Mutex<Vec<Weak<Row>>>,
}

impl TemporaryRegistry {
    /// The number of OIDs for temporary objects that no session has leased.
    pub fn remaining_oids(&self) -> u64 {
        self.blocks.lock().remaining_oids()
    }

    /// The OIDs that temporary objects refer to. A session learns of the end of such an object only at its next statement.
    pub(crate) fn used_oids(&self) -> Vec<Oid> {
        let mut oids = Vec::new();
        for row in self.rows.lock().iter().filter_map(Weak::upgrade) {
            add_oids_of_row(row.key, &row.value, &mut oids);
        }
        oids
    }

    fn register(&self, row: &Arc<Row>) {
        let mut rows = self.rows.lock();
        if rows.len() == rows.capacity() {
            rows.retain(|row| row.strong_count() > 0);
            let live = rows.len();
            rows.reserve(live);
        }
        rows.push(Arc::downgrade(row));
    }

    fn rows_outside(&self, own_schema: &str) -> Vec<Arc<Row>> {
        self.rows.lock().iter().filter_map(Weak::upgrade).filter(|row| row.schema != own_schema).collect()
    }

    /// Returns the temporary objects of other sessions that a statement breaks, with their repairs. The statement has
    /// changed the catalog from `before` to `after`. `committed` has the changes that concurrent transactions have made
    /// meanwhile.
    pub fn broken_by(&self, [before, after, committed]: [&Catalog; 3], own_schema: &str) -> Vec<(String, Repair)> {
        let mut broken = Vec::new();
        for row in self.rows_outside(own_schema).iter().filter(|row| row.key.database == after.database_oid()) {
            let is_new = |repair: &Repair| row.repairs(before).chain(row.repairs(committed)).all(|old| old != *repair);
            broken.extend(row.repairs(after).filter(is_new).map(|repair| (row.description.clone(), repair)));
        }
        broken
    }
}

/// The catalog rows of a session's temporary objects. They stay in the session's memory, and are applied on top of the
/// transaction's catalog.
#[derive(Default)]
pub struct TemporaryCatalog {
    /// The catalog rows, including the changes of the running transaction.
    rows: BTreeMap<ObjectKey, Arc<Row>>,
    /// The undo log of the running transaction. Each entry has the [`CatalogChanges::mark`] before the change, the key
    /// and the replaced row.
    undo: Vec<(usize, ObjectKey, Option<Arc<Row>>)>,
    /// The running transaction's ownership changes to the temporary objects of other sessions.
    transfers: Vec<Transfer>,
    /// Whether another session has committed an ownership change to one of this session's temporary objects.
    has_new_owners: Arc<AtomicBool>,
    /// Whether an object existed when the last transaction ended.
    had_objects: bool,
    merged: Option<Merged>,
    lease: Option<Lease>,
    /// The positions of the temporary sequences, which a rollback does not restore.
    pub sequences: TemporarySequences,
    /// The runs of ANALYZE on the temporary tables.
    pub analyses: Analyses,
}

/// A catalog of permanent objects with the session's temporary objects applied on top.
struct Merged {
    permanent: Weak<Catalog>,
    catalog: Arc<Catalog>,
    /// The keys whose current rows have not been applied to the merged catalog yet.
    pending: BTreeSet<ObjectKey>,
}

impl TemporaryCatalog {
    /// Allocates an OID that no other object on this compute has or recently had. All OIDs of a session count against
    /// the limit of the `session_role` given at its first allocation.
    pub fn allocate_oid(&mut self, registry: &TemporaryRegistry, session_role: Oid) -> Result<Oid> {
        self.lease.get_or_insert_with(|| Lease::new(&registry.blocks, session_role)).allocate()
    }

    /// Returns the repairs that the session's temporary objects need under `catalog`.
    pub fn repairs(&self, catalog: &Catalog) -> Vec<Repair> {
        self.rows.values().flat_map(|row| row.repairs(catalog)).collect()
    }

    /// Returns the number of the running transaction's changes to temporary objects.
    pub(crate) fn changes(&self) -> usize {
        self.undo.len() + self.transfers.len()
    }

    pub(crate) fn rollback_to(&mut self, mark: usize) {
        self.transfers.retain(|transfer| transfer.mark < mark);
        while let Some((_, key, row)) = self.undo.pop_if(|(at, ..)| *at >= mark) {
            self.replace(key, row);
        }
    }

    fn replace(&mut self, key: ObjectKey, row: Option<Arc<Row>>) -> Option<Arc<Row>> {
        if let Some(merged) = &mut self.merged {
            merged.pending.insert(key);
        }
        match row {
            Some(row) => self.rows.insert(key, row),
            None => self.rows.remove(&key),
        }
    }

    /// Returns the catalog `permanent` merged with the session's temporary objects. The same `Arc` comes back as long
    /// as neither has changed.
    pub(crate) fn merged_with(&mut self, permanent: Arc<Catalog>) -> Result<Arc<Catalog>> {
        if self.has_new_owners.swap(false, Ordering::Acquire) {
            self.merged = None;
        }
        let mut merged = match self.merged.take() {
            _ if self.rows.is_empty() => return Ok(permanent),
            Some(merged) if std::ptr::eq(merged.permanent.as_ptr(), Arc::as_ptr(&permanent)) => merged,
            _ => {
                let pending = self.rows.keys().copied().collect();
                Merged { permanent: Arc::downgrade(&permanent), catalog: permanent, pending }
            }
        };
        if !merged.pending.is_empty() {
            let catalog = Arc::make_mut(&mut merged.catalog);
            let mut is_suspect = catalog.needs_repair;
            for key in std::mem::take(&mut merged.pending) {
                let row = self.rows.get(&key);
                catalog.apply_row(&key.encode(), row.map(|row| &row.value[..]))?;
                if let Some(row) = row {
                    catalog.share_charge(key, &row.charge);
                    is_suspect |= row.repairs(catalog).next().is_some();
                }
            }
            catalog.needs_repair = is_suspect && !self.repairs(catalog).is_empty();
        }
        Ok(self.merged.insert(merged).catalog.clone())
    }

    /// Merges like `merged_with`, but keeps the session's merged catalog, by whose address plans are validated.
    pub(crate) fn merged_aside(&mut self, permanent: Arc<Catalog>) -> Result<Arc<Catalog>> {
        let kept = self.merged.take().filter(|_| !self.has_new_owners.load(Ordering::Acquire));
        let merged = self.merged_with(permanent);
        self.merged = kept;
        merged
    }

    fn has_objects(&self) -> bool {
        self.rows.keys().any(ObjectKey::is_definition)
    }

    fn end_transaction(&mut self, is_committed: bool) {
        if !is_committed {
            self.rollback_to(0);
        }
        self.undo = Vec::new();
        self.had_objects = self.has_objects();
        std::mem::take(&mut self.transfers).into_iter().for_each(Transfer::commit);
        let grown = self.lease.as_mut().filter(|lease| lease.has_grown());
        // A position must not outlive the lease of its key.
        if grown.is_some() || self.sequences.0.len() > 2 * self.rows.len() {
            let live: BTreeSet<u64> = self.rows.values().filter_map(|row| row.sequence_state).collect();
            self.sequences.0.retain(|state, _| live.contains(state));
        }
        if let Some(lease) = grown {
            lease.keep_only(self.rows.values().map(|row| &row.value[..]));
        }
    }
}

/// An encoded row for which the catalog has reserved memory.
pub struct AdmittedRow {
    /// The key of the object.
    pub key: ObjectKey,
    /// The encoded object.
    pub value: Bytes,
    /// The memory that is charged to the object's owner.
    pub charge: Arc<Charge>,
}

impl CatalogChanges {
    /// The session's temporary objects.
    pub fn temporary(&mut self) -> &mut TemporaryCatalog {
        self.temporary.get_or_insert_default()
    }

    /// Whether the session will have a temporary object after its transaction has committed or rolled back. An empty
    /// temporary schema does not count.
    pub fn leaves_temporary_objects(&self, is_committed: bool) -> bool {
        self.temporary.as_ref().is_some_and(|own| if is_committed { own.has_objects() } else { own.had_objects })
    }

    /// Writes the catalog row of a temporary object, which `catalog` already contains. `schema` is the session's
    /// temporary schema.
    pub fn put_temporary(
        &mut self,
        admitted: AdmittedRow,
        catalog: &Catalog,
        schema: &str,
        registry: &TemporaryRegistry,
    ) {
        let AdmittedRow { key, value, charge } = admitted;
        let temporary = self.temporary();
        let earlier = temporary.rows.get(&key);
        let ownership = match earlier.filter(|row| row.charge.owner == charge.owner) {
            Some(row) => row.ownership.clone(),
            None => Ownership::new(charge.owner, &temporary.has_new_owners),
        };
        let earlier = earlier.map_or(&[][..], |row| &row.assumptions[..]);
        let row = Arc::new(Row {
            key,
            value,
            charge,
            ownership,
            schema: schema.to_owned(),
            description: describe(key.oid, catalog),
            assumptions: if key.is_definition() { Assumption::all_of(key.oid, catalog, earlier) } else { Vec::new() },
            version: catalog.version(),
            sequence_state: catalog.sequence(key.oid).map(|sequence| sequence.state),
        });
        if key.is_definition() {
            registry.register(&row);
        }
        self.change_temporary(key, Some(row));
    }

    /// Deletes the catalog row of a temporary object. A missing row is not an error.
    pub fn delete_temporary(&mut self, key: ObjectKey) {
        self.change_temporary(key, None);
    }

    fn change_temporary(&mut self, key: ObjectKey, row: Option<Arc<Row>>) {
        let mark = self.mark();
        let temporary = self.temporary();
        let replaced = temporary.replace(key, row);
        temporary.undo.push((mark, key, replaced));
    }

    /// A permanent object of the transaction's `catalog` that refers to a temporary one, as messages name it.
    pub fn permanent_user_of_temporary(&self, catalog: &Catalog) -> Result<Option<String>> {
        let keys = self.rows.iter().map(|(key, _)| ObjectKey::decode(key)).collect::<Result<BTreeSet<_>>>()?;
        let uses_temporary = |oid: &Oid| {
            let used = catalog.edges_of(*oid).into_iter().filter_map(|(_, dependency)| dependency.object());
            // A multirange type and an extension can be given any schema.
            let used = used.chain(catalog.custom_type(*oid).map(|found| found.schema));
            used.chain(catalog.extension(*oid).map(|found| found.schema)).any(is_temporary_oid)
        };
        let mut written = keys.into_iter().filter(ObjectKey::is_definition).map(|key| key.oid);
        Ok(written.find(uses_temporary).map(|oid| describe(oid, catalog)))
    }

    /// Ends the transaction, and returns its changes of permanent objects. The temporary objects stay.
    #[inline]
    pub fn end(&mut self, is_committed: bool) -> Self {
        let mut ended = std::mem::take(self);
        self.handle = std::mem::take(&mut ended.handle);
        if let Some(mut temporary) = ended.temporary.take() {
            temporary.end_transaction(is_committed);
            self.temporary = Some(temporary);
        }
        ended
    }
}

/// The kind and the qualified name of an object.
fn describe(oid: Oid, catalog: &Catalog) -> String {
    let relation =
        || Some(format!("{} {}", catalog.relation_by_oid(oid)?.kind_name(), catalog.relation_name(oid, &[])?));
    let named = |kind: &str, schema: Oid, name: &str| format!("{kind} {}", catalog.qualified_name(schema, name));
    relation()
        .or_else(|| catalog.custom_type(oid).map(|found| named("type", found.schema, &found.name)))
        .or_else(|| catalog.function(oid).map(|found| named("function", found.schema, &found.name)))
        .unwrap_or_else(|| format!("object with OID {oid}"))
}
