//! Table descriptors adapted to a snapshot that is older than their definition.
//!
//! Statements are planned with the newest catalog, but two kinds of [`Reader`] have an older snapshot: a REPEATABLE READ transaction,
//! and a STABLE routine, which reads through the statement that has called it. The store refuses them a tree that was built later.
//! So a table's descriptor is compared with the one at the snapshot, and if necessary the statement is planned again with an
//! adapted one. Such a plan is never shared.
//!
//! | since the snapshot | reads | writes and row locks |
//! |---|---|---|
//! | new index, new NOT NULL | do not rely on it | maintain it |
//! | CREATE TABLE, TRUNCATE | find no rows, as in PostgreSQL, but see [`Caller::keeps_old_rows`] | go ahead |
//! | ATTACH PARTITION, a new partition | do not prune | go ahead |
//! | DETACH PARTITION, NO INHERIT: for the former ancestors | 40001; under READ COMMITTED, without that table | 40001 |
//! | the same rows in new trees: another primary key | use the old trees | 40001 |
//! | rows computed anew: ALTER TYPE, a volatile default | 40001; under READ COMMITTED, the old rows | 40001 |
//! | new trees, and another type or collation of a column | the same | 40001 |
//! | a materialized view is created or refreshed | the new rows, as in PostgreSQL | |
//! | new trees, and the OID counter has wrapped | 40001 | 40001 |
//!
//! The transaction's own DDL works on the newest rows. Its indexes and keys are treated alike if those differ from the
//! snapshot's. Rows that it has computed anew are its own writes.
//!
//! Old rows that no current descriptor fits are read with the [whole catalog](CatalogManager::catalog_of_caller) of the snapshot.
//! A replica uses that catalog after any change, because no lock keeps a table from being changed between two calls of a routine.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{
    self, Direction, JoinedSnapshot, KeyRange, Store, Transaction, YoungerRows, snapshot_reader,
};
use alluvium_storage::{Lsn, TreeId};
use alluvium_types::BaseType;
use hashbrown::HashMap;
use parking_lot::Mutex;

use super::pinned::PinnedCatalog;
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
    /// and its rows have been declared to the store.
    Younger(Arc<Table>),
    /// The table is read with this descriptor, whose trees have been dropped since the snapshot.
    OldTrees(Arc<Table>),
    /// The table can be read only with the whole catalog of the snapshot, because its rows have been replaced.
    Replaced,
    /// The table cannot be read, because it has been rewritten.
    Rewritten,
    /// The table cannot be read, because it has lost a child whose rows belong to it at the snapshot.
    Detached,
}

/// A catalog in which the tables of one statement are adapted to its snapshot.
pub struct AdaptedCatalog {
    /// The catalog to plan with.
    pub catalog: Arc<Catalog>,
    /// Whether all row trees exist both now and at the snapshot, as columnar copies require.
    pub allows_columnar: bool,
}

/// The statement through which a plan will read.
#[derive(Clone, Copy)]
pub enum Reader<'a> {
    /// A statement of this transaction that begins after the plan's tables have been locked.
    NewStatement(&'a dyn Transaction),
    /// A statement that began earlier.
    Caller(Caller<'a>, JoinedSnapshot),
}

/// The statement that has called a STABLE or IMMUTABLE routine.
#[derive(Clone, Copy)]
pub struct Caller<'a> {
    /// The statement, through which the routine reads.
    pub statement: &'a store::Statement,
    /// Whether the routine reads the old rows of a table that was truncated, or whose name was given to another table, after the
    /// snapshot. This holds for the SQL functions that PostgreSQL tries to inline. It locks their tables before it takes the
    /// snapshot, so they never find a reloaded table empty.
    pub keeps_old_rows: bool,
}

impl CatalogManager {
    /// Returns the catalog with which to replan a statement, or `None` if its plan is valid for the reader's
    /// snapshot. Fails with 40001 if no plan can be valid. The statement's `tables` must be locked. `locks_rows_of`
    /// reports whether the statement writes or locks rows of a table.
    pub fn adapt_to_snapshot(
        &self,
        catalog: &Catalog,
        tables: impl Iterator<Item = Oid>,
        locks_rows_of: impl Fn(Oid) -> bool,
        reader: Reader<'_>,
        changes: &Mutex<CatalogChanges>,
    ) -> Result<Option<AdaptedCatalog>> {
        let store = &**self.store();
        let (transaction, caller, snapshot) = match reader {
            Reader::Caller(caller, snapshot) => {
                (&**caller.statement.transaction(), Some(caller.statement), snapshot.lsn)
            }
            Reader::NewStatement(transaction) => match transaction.transaction_snapshot()? {
                Some(snapshot) if store.schema_version() > snapshot.0 || !changes.lock().is_empty() => {
                    (transaction, None, snapshot)
                }
                // The snapshot is at least as new as the catalog, or is yet to be taken.
                _ => return Ok(None),
            },
        };
        let is_repeatable = transaction.transaction_snapshot()? == Some(snapshot);
        let comparison = Comparison {
            store,
            transaction,
            caller,
            snapshot,
            is_repeatable,
            keeps_old_rows: !is_repeatable && matches!(reader, Reader::Caller(caller, _) if caller.keeps_old_rows),
            is_pinned: catalog.is_past() || store.is_standby() && is_repeatable,
            committed: catalog.committed.as_deref().unwrap_or(catalog),
        };
        // The other relations of a plan, such as views, have no trees.
        let tables = tables.flat_map(|oid| catalog.table(oid).into_iter().chain(catalog.descendants(oid)));
        // The catalog of a snapshot lacks the transaction's own DDL, and a serializable reader must be found in the new trees.
        let caller = caller.filter(|_| transaction.options().isolation.is_by_statement() && changes.lock().is_empty());
        let mut past_reader = None;
        let mut descriptors = Vec::new();
        let mut allows_columnar = true;
        for table in tables {
            let (readable, has_both_states) = match comparison.visibility(table, changes)? {
                Visibility::Current => continue,
                Visibility::Replaced if caller.is_some() && !locks_rows_of(table.oid) => {
                    past_reader = caller;
                    continue;
                }
                Visibility::Restricted(readable) => (readable, true),
                Visibility::Younger(readable) => (readable, false),
                // A referential action may have written to the new trees. A caller that predates them does not see such writes.
                Visibility::OldTrees(readable)
                    if !locks_rows_of(table.oid) && (!is_repeatable || !transaction.has_written_to(table.tree)) =>
                {
                    // Later writers use the new tree, and must find this reader there.
                    transaction.record_whole_read(table.tree)?;
                    (readable, false)
                }
                Visibility::Detached => {
                    return Err(conflict(&format!("A partition or child of table \"{}\" was detached", table.name)));
                }
                Visibility::OldTrees(_) | Visibility::Replaced | Visibility::Rewritten => {
                    return Err(conflict(&format!("Table \"{}\" was rewritten", table.name)));
                }
            };
            allows_columnar &= has_both_states;
            descriptors.push(readable);
        }
        let mut adapted = match past_reader {
            Some(caller) => {
                // All permanent tables have their old descriptors there.
                descriptors.retain(|table| table.tree.is_temporary());
                allows_columnar = false;
                self.catalog_of_caller(catalog, caller, changes)?
            }
            None if descriptors.is_empty() => return Ok(None),
            None => Arc::new(catalog.clone()),
        };
        for table in descriptors {
            Arc::make_mut(&mut adapted).insert(Object::Table(Table::clone(&table)));
        }
        Ok(Some(AdaptedCatalog { catalog: adapted, allows_columnar }))
    }

    /// Returns the definitions at the snapshot of a statement, with the rights and temporary objects of `newest`. The transaction
    /// must have changed no permanent object.
    pub fn catalog_of_caller(
        &self,
        newest: &Catalog,
        caller: &store::Statement,
        changes: &Mutex<CatalogChanges>,
    ) -> Result<Arc<Catalog>> {
        let snapshot = caller.snapshot_lsn()?;
        let known = changes.lock().caller_catalog.take();
        let mut pinned = match known {
            Some((at, pinned)) if at == snapshot => pinned,
            _ => PinnedCatalog::new(Catalog::load(caller, &**self.store(), newest.database_oid())?),
        };
        let permanent = pinned.with_rights_of(newest)?;
        let mut changes = changes.lock();
        changes.caller_catalog = Some((snapshot, pinned));
        match &mut changes.temporary {
            Some(temporary) => temporary.merged_aside(permanent),
            None => Ok(permanent),
        }
    }

    /// Fails with 40001 if commits have changed a materialized view since the snapshot of a REPEATABLE READ
    /// transaction. The view must be locked against writers, and their commits be durable.
    pub fn require_same_rows(&self, view: &Table, transaction: &dyn Transaction) -> Result<()> {
        let snapshot = transaction.transaction_snapshot()?.filter(|_| !transaction.is_own_tree(view.tree));
        let Some(snapshot) = snapshot else { return Ok(()) };
        let store = &**self.store();
        let past = snapshot_reader(store, snapshot)?;
        let present = snapshot_reader(store, store.durable_lsn())?;
        let refreshed = || conflict(&format!("Materialized view \"{}\" was refreshed", view.name));
        if past.predates(view.tree)? {
            return Err(refreshed());
        }
        let mut then = past.scan(view.tree, KeyRange::ALL, Direction::Forward)?;
        let mut now = present.scan(view.tree, KeyRange::ALL, Direction::Forward)?;
        loop {
            transaction.interrupt().check()?;
            match (then.advance()?, now.advance()?) {
                (false, false) => return Ok(()),
                (true, true) if then.key() == now.key() && then.value() == now.value() => {}
                _ => return Err(refreshed()),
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

impl Catalog {
    /// Returns whether a table and its descendants were the same in an earlier catalog, and no DDL has replaced their rows since.
    pub fn has_same_rows_as(&self, then: &Catalog, table: Oid) -> bool {
        let outline = |catalog: &Catalog| -> Vec<_> {
            let members = catalog.table(table).into_iter().chain(catalog.descendants(table));
            members
                .map(|member| (member.oid, member.schema, member.name.clone(), member.truncations, member.rewrites))
                .collect()
        };
        outline(self) == outline(then)
    }
}

/// Compares tables with their state at a reader's snapshot.
struct Comparison<'a> {
    store: &'a dyn Store,
    transaction: &'a dyn Transaction,
    caller: Option<&'a store::Statement>,
    snapshot: Lsn,
    /// Whether the snapshot is that of a REPEATABLE READ transaction.
    is_repeatable: bool,
    keeps_old_rows: bool,
    /// Whether the whole catalog is that of the snapshot, apart from temporary objects.
    is_pinned: bool,
    /// The newest catalog without the changes of the transaction.
    committed: &'a Catalog,
}

impl Comparison<'_> {
    fn visibility(&self, table: &Arc<Table>, changes: &Mutex<CatalogChanges>) -> Result<Visibility> {
        let visibility = match self.caller {
            _ if self.is_pinned || table.tree.is_temporary() => Visibility::Current,
            // The caller's view of the catalog includes exactly the transaction's DDL that came before it.
            Some(caller) if !self.is_repeatable => return self.compare(table, caller),
            _ => self.cached(table, changes)?,
        };
        match self.caller {
            Some(caller) => self.without_later_trees(table, visibility, caller, changes),
            None => Ok(visibility),
        }
    }

    /// Keeps a caller away from the trees that later statements of its transaction have created, as they can beside a cursor.
    fn without_later_trees(
        &self,
        now: &Arc<Table>,
        visibility: Visibility,
        caller: &store::Statement,
        changes: &Mutex<CatalogChanges>,
    ) -> Result<Visibility> {
        let readable = match &visibility {
            Visibility::Current => now,
            Visibility::Restricted(readable) => readable,
            // These use no tree that the transaction has created.
            Visibility::Younger(_)
            | Visibility::OldTrees(_)
            | Visibility::Replaced
            | Visibility::Rewritten
            | Visibility::Detached => return Ok(visibility),
        };
        if caller.predates(now.tree)? {
            if now.materialized.is_none() && !changes.lock().rebuilt_trees.contains(&now.tree) {
                return Ok(self.empty(now));
            }
            let message =
                format!("table \"{}\" was rebuilt while a query of this session that reads it was active", now.name);
            return Err(SqlError::new(SqlState::OBJECT_IN_USE, message));
        }
        let mut restricted = None;
        for (position, index) in readable.indexes.iter().enumerate() {
            if caller.predates(index.tree())? {
                let table = restricted
                    .get_or_insert_with(|| Table { adapted_from: Some(now.clone()), ..Table::clone(readable) });
                Arc::make_mut(&mut table.indexes[position]).valid = false;
            }
        }
        Ok(restricted.map_or(visibility, |table| Visibility::Restricted(Arc::new(table))))
    }

    fn cached(&self, table: &Arc<Table>, changes: &Mutex<CatalogChanges>) -> Result<Visibility> {
        if let Some((compared, visibility)) = changes.lock().snapshot_tables.get(&table.oid)
            && Arc::ptr_eq(compared, table)
        {
            return Ok(visibility.clone());
        }
        let visibility = self.compare(table, &*snapshot_reader(self.store, self.snapshot)?)?;
        changes.lock().snapshot_tables.insert(table.oid, (table.clone(), visibility.clone()));
        Ok(visibility)
    }

    /// Returns whether the transaction has created a tree that `compare` cannot find in the descriptor at the snapshot, and
    /// that the reader may nevertheless see.
    fn is_own(&self, tree: TreeId) -> bool {
        self.is_repeatable && self.transaction.is_own_tree(tree)
    }

    /// Returns whether the tree of a table's rows is that of the committed catalog.
    fn is_committed(&self, now: &Table) -> bool {
        self.committed.table(now.oid).is_some_and(|committed| committed.tree == now.tree)
    }

    /// Declares that a table has no committed rows at the snapshot.
    fn empty(&self, now: &Arc<Table>) -> Visibility {
        for tree in now.trees() {
            self.transaction.declare_younger(self.snapshot, tree, YoungerRows::None);
        }
        // An index that the transaction has built has entries for rows that it does not see.
        Visibility::Younger(Arc::new(with_indexes(now, |index| !self.transaction.is_own_tree(index.tree()))))
    }

    /// Declares that a materialized view whose rows were computed after the snapshot is read as of the catalog's commit.
    fn refreshed(&self, now: &Arc<Table>) -> Result<Visibility> {
        assert!(now.materialized.is_some(), "a snapshot must not see the later rows of table {}", now.name);
        // No committed state has the rows that the transaction itself has computed after the caller began.
        if !self.is_committed(now) {
            return Ok(Visibility::Rewritten);
        }
        let proposed = YoungerRows::AsOf(Lsn(self.committed.version()));
        let rows = self.transaction.declare_younger(self.snapshot, now.tree, proposed);
        let YoungerRows::AsOf(at) = rows else { return Ok(Visibility::Rewritten) };
        // An earlier read may have chosen an earlier LSN, at which the table had fewer indexes.
        let then = self.descriptor(now.oid, &*snapshot_reader(self.store, at)?)?;
        let then = then.ok_or_else(|| SqlError::internal("a table is missing at the version of its catalog"))?;
        for tree in then.trees() {
            self.transaction.declare_younger(self.snapshot, tree, rows);
        }
        let mut table = with_indexes(now, |index| has_valid_index(&then, index));
        relax_not_null(&mut table, &then);
        Ok(Visibility::Younger(Arc::new(table)))
    }

    /// Compares a table with its descriptor as `past` sees it.
    fn compare(&self, now: &Arc<Table>, past: &store::Statement) -> Result<Visibility> {
        let is_own = |tree| self.is_own(tree);
        let then = match self.descriptor(now.oid, past)? {
            Some(then) if then.truncations == now.truncations => then,
            _ if is_own(now.tree) => return Ok(Visibility::Current),
            _ if now.materialized.is_some() => return self.refreshed(now),
            _ if self.keeps_old_rows && self.is_committed(now) => return Ok(Visibility::Replaced),
            _ => return Ok(self.empty(now)),
        };
        // The OID may have belonged to another table, whose rows this one's rights must not open.
        if then.tree != now.tree && self.has_counter_wrapped(past)? {
            return Ok(if is_own(now.tree) { Visibility::Current } else { Visibility::Rewritten });
        }
        // The table may have been filled after the snapshot, and then have taken the name of another.
        let had_name = |table: &Table| (then.schema, &then.name) == (table.schema, &table.name);
        if self.keeps_old_rows && !had_name(now) && self.committed.table(now.oid).is_some_and(|own| !had_name(own)) {
            return Ok(Visibility::Replaced);
        }
        // The transaction's own DETACH is no conflict.
        let committed = self.committed.table(now.oid).map_or(0, |table| table.inheritance.detachments);
        if self.is_repeatable && then.inheritance.detachments < committed {
            return Ok(Visibility::Detached);
        }
        if then.rewrites != now.rewrites {
            if is_own(now.tree) {
                return Ok(Visibility::Current);
            }
            if now.materialized.is_some() {
                return self.refreshed(now);
            }
            // PostgreSQL finds a rewritten table empty here. That answer could make the caller delete rows or pass a policy.
            return Ok(Visibility::Replaced);
        }
        let own_trees_fit = now.trees().any(is_own) && self.is_unchanged(&then, past)?;
        if then.tree == now.tree {
            let fits = |index: &Index| has_valid_index(&then, index) || own_trees_fit && is_own(index.tree());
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
            return Ok(self.empty(now));
        }
        // The keys of the old trees were encoded by the old types and collations.
        if !compares_alike(now, &then) {
            return Ok(Visibility::Replaced);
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
        Ok(store::changed_ranges(past.leaves(then.tree), present.leaves(then.tree), self.snapshot)?.is_empty())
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

/// Returns whether an earlier descriptor of a table has the tree of an index, ready to be read.
fn has_valid_index(then: &Table, index: &Index) -> bool {
    then.indexes.iter().any(|old| old.valid && old.tree == index.tree)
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

/// Returns whether the columns that both descriptors have compare their values by the same rules.
fn compares_alike(now: &Table, then: &Table) -> bool {
    let mut columns = now.columns.iter().zip(&then.columns).filter(|(new, _)| !new.dropped);
    let rules = |base: BaseType| if base == BaseType::Varchar { BaseType::Text } else { base };
    columns.all(|(new, old)| new.collation == old.collation && rules(new.data_type.base) == rules(old.data_type.base))
}

/// Returns a table descriptor that has the current columns, but reads the trees that the table had at the snapshot.
fn over_old_trees(now: &Arc<Table>, then: &Table) -> Table {
    let old_index = |index: &Arc<Index>| {
        // A rebuild after an upgrade of the collators or of the text version makes other keys.
        let has_same_keys =
            |old: &Index| old.collator_version == index.collator_version && old.collators == index.collators;
        let old = then.index(index.oid).filter(|old| old.valid && has_same_keys(old))?;
        Some(Arc::new(Index {
            tree: old.tree,
            method: old.method,
            lists_empty_values: old.lists_empty_values,
            ..Index::clone(index)
        }))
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
