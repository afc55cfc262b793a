//! Table descriptors adapted to a snapshot that is older than their definition.
//!
//! Statements are planned with the newest catalog, but REPEATABLE READ reads at one LSN, and a tree that was built later holds
//! nothing there. So a table's descriptor is compared with the one at the snapshot, and if necessary the statement is planned again
//! with an adapted one. Such a plan is never cached.
//!
//! | since the snapshot | reads | writes and row locks |
//! |---|---|---|
//! | new index, new NOT NULL | do not rely on it | maintain it |
//! | CREATE TABLE, TRUNCATE | find no rows, as in PostgreSQL | go ahead |
//! | ATTACH PARTITION, a new partition | do not prune | go ahead |
//! | DETACH PARTITION, NO INHERIT: for the former ancestors | 40001 | 40001 |
//! | the same rows in new trees: another primary key | use the old trees | 40001 |
//! | rows computed anew: ALTER TYPE, a volatile default, REFRESH | 40001 | 40001 |
//! | new trees, and the OID counter has wrapped | 40001 | 40001 |
//!
//! The transaction's own DDL works on the newest rows. Its indexes and keys are treated alike if those differ from the
//! snapshot's. Rows that it has computed anew are its own writes.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{self, Direction, KeyRange, Store, Transaction, snapshot_reader};
use alluvium_storage::Lsn;
use hashbrown::HashMap;
use parking_lot::Mutex;

use crate::persistence::object::{Object, ObjectKey, ObjectKind, decode_row};
use crate::persistence::oid_cycle::OidCycle;
use crate::{Catalog, CatalogChanges, CatalogManager, Index, Oid, Table};

/// The table descriptors that a transaction has compared with its snapshot, with the results.
pub(crate) type SnapshotTables = HashMap<Oid, (Arc<Table>, Visibility)>;

/// The way in which a table can be read at a snapshot that may be older than its definition.
#[derive(Clone)]
pub(crate) enum Visibility {
    /// The table is read with the catalog's current descriptor.
    Current,
    /// The table is read with this descriptor, which has the same row tree as the current one.
    Restricted(Arc<Table>),
    /// The table is read with this descriptor, which has the current row tree. That tree is newer than the snapshot,
    /// and shows only the transaction's own rows.
    Empty(Arc<Table>),
    /// The table is read with this descriptor, whose trees have been dropped since the snapshot.
    OldTrees(Arc<Table>),
    /// The table cannot be read, because it has been rewritten.
    Rewritten,
    /// The table cannot be read, because it has lost a child whose rows belong to it at the snapshot.
    Detached,
}

/// A catalog in which the tables of one statement are adapted to its snapshot.
pub struct AdaptedCatalog {
    /// The catalog to plan with.
    pub catalog: Catalog,
    /// Whether all row trees exist both now and at the snapshot, as columnar copies require.
    pub allows_columnar: bool,
}

impl CatalogManager {
    /// Returns the catalog with which to replan a statement, or `None` if its plan is valid for the transaction's
    /// snapshot. Fails with 40001 if no plan can be valid. The statement's `tables` must be locked. `locks_rows_of`
    /// reports whether the statement writes or locks rows of a table.
    pub fn adapt_to_snapshot(
        &self,
        catalog: &Catalog,
        tables: impl Iterator<Item = Oid>,
        locks_rows_of: impl Fn(Oid) -> bool,
        transaction: &dyn Transaction,
        changes: &Mutex<CatalogChanges>,
    ) -> Result<Option<AdaptedCatalog>> {
        let Some(snapshot) = transaction.transaction_snapshot()? else { return Ok(None) };
        let store = &**self.store();
        // On a replica, and in the past, the whole catalog is that of the snapshot.
        if store.is_standby() || catalog.is_past() || store.catalog_version() <= snapshot.0 && changes.lock().is_empty()
        {
            return Ok(None);
        }
        let committed = catalog.committed.as_deref().unwrap_or(catalog);
        let comparison = Comparison { store, transaction, snapshot, committed };
        let mut adapted = None;
        for table in tables.flat_map(|oid| catalog.table(oid).into_iter().chain(catalog.descendants(oid))) {
            let (readable, allows_columnar) = match comparison.cached(table, changes)? {
                Visibility::Current => continue,
                Visibility::Restricted(readable) => (readable, true),
                Visibility::Empty(readable) => (readable, false),
                // A referential action may have written to the new trees.
                Visibility::OldTrees(readable)
                    if !locks_rows_of(table.oid) && !transaction.has_written_to(table.tree) =>
                {
                    (readable, false)
                }
                Visibility::Detached => {
                    return Err(conflict(&format!("A partition or child of table \"{}\" was detached", table.name)));
                }
                Visibility::OldTrees(_) | Visibility::Rewritten => {
                    return Err(conflict(&format!("Table \"{}\" was rewritten", table.name)));
                }
            };
            let adapted = adapted.get_or_insert_with(|| AdaptedCatalog { catalog: catalog.clone(), allows_columnar });
            adapted.allows_columnar &= allows_columnar;
            adapted.catalog.insert(Object::Table(Table::clone(&readable)));
        }
        Ok(adapted)
    }

    /// Fails with 40001 if commits have changed a materialized view since the snapshot of a REPEATABLE READ
    /// transaction. The view must be locked against writers, and their commits be durable.
    pub fn require_same_rows(&self, view: &Table, transaction: &dyn Transaction) -> Result<()> {
        let snapshot = transaction.transaction_snapshot()?.filter(|_| !transaction.is_own_tree(view.tree));
        let Some(snapshot) = snapshot else { return Ok(()) };
        let store = &**self.store();
        let past = snapshot_reader(store, snapshot)?;
        let present = snapshot_reader(store, store.durable_lsn())?;
        let mut then = past.scan(view.tree, KeyRange::ALL, Direction::Forward)?;
        let mut now = present.scan(view.tree, KeyRange::ALL, Direction::Forward)?;
        loop {
            transaction.interrupt().check()?;
            match (then.advance()?, now.advance()?) {
                (false, false) => return Ok(()),
                (true, true) if then.key() == now.key() && then.value() == now.value() => {}
                _ => return Err(conflict(&format!("Materialized view \"{}\" was refreshed", view.name))),
            }
        }
    }
}

impl Table {
    /// The descriptor whose constraints new rows must obey: this one, unless it is adapted to an older snapshot.
    #[inline]
    pub fn newest(&self) -> &Table {
        self.adapted_from.as_deref().unwrap_or(self)
    }
}

/// Compares tables with their state at a transaction's snapshot.
struct Comparison<'a> {
    store: &'a dyn Store,
    transaction: &'a dyn Transaction,
    snapshot: Lsn,
    /// The newest catalog without the changes of the transaction.
    committed: &'a Catalog,
}

impl Comparison<'_> {
    fn cached(&self, table: &Arc<Table>, changes: &Mutex<CatalogChanges>) -> Result<Visibility> {
        if let Some((compared, visibility)) = changes.lock().snapshot_tables.get(&table.oid)
            && Arc::ptr_eq(compared, table)
        {
            return Ok(visibility.clone());
        }
        let visibility = self.compare(table)?;
        changes.lock().snapshot_tables.insert(table.oid, (table.clone(), visibility.clone()));
        Ok(visibility)
    }

    fn compare(&self, now: &Arc<Table>) -> Result<Visibility> {
        if now.tree.is_temporary() {
            return Ok(Visibility::Current);
        }
        let is_own = |tree| self.transaction.is_own_tree(tree);
        let past = snapshot_reader(self.store, self.snapshot)?;
        // An index that the transaction has built has entries for rows that it does not see.
        let empty = || Visibility::Empty(Arc::new(with_indexes(now, |index| !is_own(index.tree()))));
        let then = match self.descriptor(now.oid, &past)? {
            Some(then) if then.truncations == now.truncations => then,
            _ if is_own(now.tree) => return Ok(Visibility::Current),
            _ => return Ok(empty()),
        };
        // The OID may have belonged to another table, whose rows this one's rights must not open.
        if then.tree != now.tree && self.has_counter_wrapped(&past)? {
            return Ok(if is_own(now.tree) { Visibility::Current } else { Visibility::Rewritten });
        }
        // The transaction's own DETACH is no conflict.
        let committed = self.committed.table(now.oid).map_or(0, |table| table.inheritance.detachments);
        if then.inheritance.detachments < committed {
            return Ok(Visibility::Detached);
        }
        if then.rewrites != now.rewrites {
            return Ok(if is_own(now.tree) { Visibility::Current } else { Visibility::Rewritten });
        }
        let own_trees_fit = now.trees().any(is_own) && self.is_unchanged(&then, &past)?;
        if then.tree == now.tree {
            let fits = |index: &Index| {
                then.indexes.iter().any(|old| old.valid && old.tree == index.tree)
                    || own_trees_fit && is_own(index.tree())
            };
            let mut table = with_indexes(now, fits);
            let differs = relax_not_null(&mut table, &then)
                || table.indexes.iter().any(|index| !index.valid)
                || now.is_partition()
                    && (then.partition_of(), &then.inheritance.bound) != (now.partition_of(), &now.inheritance.bound);
            return Ok(if differs { Visibility::Restricted(Arc::new(table)) } else { Visibility::Current });
        }
        if is_own(now.tree) && own_trees_fit {
            return Ok(Visibility::Current);
        }
        if !is_own(now.tree) && !past.scan(then.tree, KeyRange::ALL, Direction::Forward)?.advance()? {
            return Ok(empty());
        }
        Ok(Visibility::OldTrees(Arc::new(over_old_trees(now, &then))))
    }

    /// Returns whether the OID counter has wrapped around since the snapshot.
    fn has_counter_wrapped(&self, past: &store::Statement) -> Result<bool> {
        let row = past.get(self.store.catalog_tree(), &OidCycle::key().encode())?;
        Ok(OidCycle::of_row(row.as_deref())?.number < self.committed.oid_cycle)
    }

    /// Whether no commit has changed a table's rows since the snapshot. The transaction's DDL has locked out writers.
    fn is_unchanged(&self, then: &Table, past: &store::Statement) -> Result<bool> {
        let present = snapshot_reader(self.store, self.store.durable_lsn())?;
        if self.descriptor(then.oid, &present)?.is_none_or(|committed| committed.tree != then.tree) {
            return Ok(false);
        }
        let leaves = present.leaves(then.tree)?;
        Ok(leaves.iter().all(|leaf| leaf.last_change <= self.snapshot)
            && leaves.iter().map(|leaf| leaf.page).eq(past.leaves(then.tree)?.iter().map(|leaf| leaf.page)))
    }

    fn descriptor(&self, table: Oid, reader: &store::Statement) -> Result<Option<Table>> {
        let key = ObjectKey::new(ObjectKind::Table, self.committed.database_oid(), table);
        let stored = reader.get(self.store.catalog_tree(), &key.encode())?;
        Ok(match stored.map(|value| decode_row(key, &value)).transpose()? {
            Some(Object::Table(table)) => Some(table),
            _ => None,
        })
    }
}

/// A copy of a descriptor in which only some indexes may be read.
fn with_indexes(now: &Arc<Table>, is_readable: impl Fn(&Index) -> bool) -> Table {
    let mut table = Table { adapted_from: Some(now.clone()), ..Table::clone(now) };
    for index in table.indexes.iter_mut().filter(|index| !is_readable(index)) {
        Arc::make_mut(index).valid = false;
    }
    table
}

/// Removes NOT NULL where rows of the snapshot may violate it. Returns whether there was such a column.
fn relax_not_null(table: &mut Table, then: &Table) -> bool {
    let mut relaxed = false;
    for (position, column) in table.columns.iter_mut().enumerate() {
        if !then.columns.get(position).map_or(!column.missing.is_null(), |then| then.has_no_nulls()) {
            relaxed |= column.not_null.take_if(|constraint| !constraint.not_valid).is_some();
        }
    }
    relaxed
}

/// Returns a table descriptor that has the current columns, but reads the trees that the table had at the snapshot.
fn over_old_trees(now: &Arc<Table>, then: &Table) -> Table {
    let old_index = |index: &Arc<Index>| {
        let old = then.index(index.oid).filter(|old| old.valid)?;
        Some(Arc::new(Index { tree: old.tree, method: old.method, ..Index::clone(index) }))
    };
    let mut table = Table {
        tree: then.tree,
        out_of_line: then.out_of_line.or(now.out_of_line),
        primary_key: then.primary_key.clone(),
        has_opaque_keys: then.has_opaque_keys,
        // Keys that become opaque below must get a secret that was drawn after they were written.
        key_secret: if then.has_opaque_keys { then.key_secret } else { now.key_secret },
        indexes: now.indexes.iter().filter_map(old_index).collect(),
        adapted_from: Some(now.clone()),
        ..Table::clone(now)
    };
    if table.primary_key.take_if(|key| key.columns.iter().any(|column| now.columns[*column].dropped)).is_some() {
        table.indexes.clear();
        table.has_opaque_keys = true;
    }
    // CLUSTER has replaced a separate primary key, on which a GROUP BY may rely.
    table.indexes.extend(
        then.unclustered_key().filter(|key| now.primary_key.as_ref().is_some_and(|own| own.oid == key.oid)).cloned(),
    );
    relax_not_null(&mut table, then);
    table
}

/// Creates error 40001 for a schema change that is newer than the snapshot.
pub fn conflict(change: &str) -> SqlError {
    SqlError::new(SqlState::SERIALIZATION_FAILURE, "could not serialize access due to concurrent schema change")
        .with_detail(format!("{change} after the transaction took its snapshot."))
        .with_hint("The transaction might succeed if retried.")
}
