//! [`Nesting`]: what a user's code may do while a DDL statement calls it.
//!
//! A DDL statement holds descriptors that it has yet to write, and results of scans that it does not repeat. Locks keep other sessions
//! from changing what it relies on, but they do not stop its own session. The code that it calls therefore runs no DDL, and writes to no
//! table that the statement scans. A statement admits DDL only where it is prepared for it: in the query that fills a table, in the
//! triggers of TRUNCATE, and in the script of an extension.

use std::sync::atomic::{AtomicBool, Ordering};

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::persistence::object::{ObjectKey, ObjectKind};
use alluvium_catalog::stored::Dependency;
use alluvium_catalog::{Catalog, Oid, Table};
use parking_lot::Mutex;

use crate::transaction::{DdlTransaction, duplicate_relation};

/// The limits that the running DDL statements of a session set for the statements that their functions run.
#[derive(Default)]
pub struct Nesting {
    /// Every statement reads this, so it is kept outside the mutex.
    is_in_ddl: AtomicBool,
    limits: Mutex<Limits>,
}

/// Restores the outer limits when it is dropped. A session goes on after a panic in one of its statements.
struct Scope<'a> {
    nesting: &'a Nesting,
    was_in_ddl: bool,
    outer: Limits,
}

impl Drop for Scope<'_> {
    fn drop(&mut self) {
        *self.nesting.limits.lock() = std::mem::take(&mut self.outer);
        self.nesting.is_in_ddl.store(self.was_in_ddl, Ordering::Relaxed);
    }
}

/// An inner statement begins with the limits of the statements around it, and adds its own.
#[derive(Clone, Default)]
struct Limits {
    refuses_ddl: bool,
    /// The tables whose descriptors do not fit their rows, or the rows of their descendants.
    hidden: Vec<Oid>,
    /// The tables whose rows have been indexed, checked or copied, with their ancestors.
    scanned: Vec<Oid>,
    /// The tables that are being filled by queries.
    fillings: Vec<Filling>,
}

/// A table that a query fills. The catalog does not have it yet, or has an older descriptor, so DDL cannot see what it depends on.
#[derive(Clone)]
struct Filling {
    name: String,
    /// The tables that the query uses, and the table itself.
    tables: Vec<Oid>,
    /// The objects that must not change.
    needed: Vec<Oid>,
    /// The schema and the owner, which may change but must not be dropped.
    holders: [Oid; 2],
}

impl Nesting {
    /// Runs DDL. Fails with 0A000 if a DDL statement around it admits none.
    pub fn run_ddl<T>(&self, run: impl FnOnce() -> Result<T>) -> Result<T> {
        if self.limits.lock().refuses_ddl {
            let hint = "Run the function's DDL in a statement of its own.";
            return Err(SqlError::unsupported("DDL in a function that this DDL statement calls").with_hint(hint));
        }
        let _scope = self.enter();
        self.limits.lock().refuses_ddl = true;
        self.is_in_ddl.store(true, Ordering::Relaxed);
        run()
    }

    /// Returns whether DDL is running, so that definitions may be half changed.
    pub fn is_in_ddl(&self) -> bool {
        self.is_in_ddl.load(Ordering::Relaxed)
    }

    /// Calls `run`, which may run DDL. The caller must hold nothing that this DDL could make stale.
    pub fn admitting_ddl<T>(&self, run: impl FnOnce() -> T) -> T {
        let _scope = self.enter();
        self.limits.lock().refuses_ddl = false;
        run()
    }

    /// Returns the tables that the running DDL fills by a query, and those that such a query uses.
    pub fn tables_in_use(&self) -> Vec<Oid> {
        self.limits.lock().fillings.iter().flat_map(|filling| filling.tables.iter().copied()).collect()
    }

    /// Fails with 55006 if a statement that takes these locks would use a table that is half rebuilt, or write to a table that has
    /// been scanned.
    pub fn admit_statement(&self, locks: &[(Oid, TableLockMode)], catalog: &Catalog) -> Result<()> {
        let limits = self.limits.lock();
        for (oid, mode) in locks {
            // The list also has the views of the statement.
            let Some(table) = catalog.table(*oid) else { continue };
            if limits.hidden.contains(oid) {
                let message = format!("cannot use table \"{}\" while it is being rebuilt", table.name);
                let error = SqlError::new(SqlState::OBJECT_IN_USE, message);
                return Err(error.with_detail("A function that the DDL statement calls uses the table."));
            }
            if *mode >= TableLockMode::RowExclusive && limits.scanned.contains(oid) {
                let message = format!("cannot write to table \"{}\" from a function that its DDL calls", table.name);
                return Err(SqlError::new(SqlState::OBJECT_IN_USE, message));
            }
        }
        Ok(())
    }

    /// Calls `run`, whose functions cannot use these tables.
    pub(crate) fn hiding<T>(&self, tables: Vec<Oid>, run: impl FnOnce() -> T) -> T {
        // A scope would also forget the tables that `run` scans. After a panic, the scope of the whole statement restores the list.
        let outer = self.limits.lock().hidden.len();
        self.limits.lock().hidden.extend(tables);
        let result = run();
        self.limits.lock().hidden.truncate(outer);
        result
    }

    /// Fails with 55006 if a table that is being filled needs a catalog row as it is.
    pub(crate) fn admit_change(&self, key: ObjectKey, is_deletion: bool) -> Result<()> {
        // Statistics and comments describe an object, but are no part of its definition.
        if matches!(key.kind, ObjectKind::Statistics | ObjectKind::Comment) {
            return Ok(());
        }
        let needs =
            |filling: &&Filling| filling.needed.contains(&key.oid) || is_deletion && filling.holders.contains(&key.oid);
        let limits = self.limits.lock();
        let Some(filling) = limits.fillings.iter().find(needs) else { return Ok(()) };
        let message = format!("cannot change an object that \"{}\" needs while it is being filled", filling.name);
        Err(SqlError::new(SqlState::OBJECT_IN_USE, message))
    }

    fn enter(&self) -> Scope<'_> {
        Scope { nesting: self, was_in_ddl: self.is_in_ddl(), outer: self.limits.lock().clone() }
    }
}

impl DdlTransaction<'_> {
    /// Keeps the functions that the statement calls from writing to a table, until the statement ends.
    pub(crate) fn note_scanned(&self, table: Oid) {
        let tables = self.with_ancestors(table);
        self.context.nesting.limits.lock().scanned.extend(tables);
    }

    /// Calls `run`, which writes the rows of the statement's query into `table`. The query's functions may run DDL on the objects that
    /// the table does not need. Fails with 42P07 or 42710 if they have taken the name of a new table.
    pub(crate) fn filling<T>(&mut self, table: &Table, run: impl FnOnce(&Self) -> Result<T>) -> Result<T> {
        let filling = Filling {
            name: table.name.clone(),
            tables: self.requests.query_tables.iter().copied().chain([table.oid]).collect(),
            needed: needed_objects(table, &self.catalog),
            holders: [table.schema, table.owner],
        };
        let nesting = self.context.nesting;
        let mark = self.context.changes.lock().mark();
        let result = nesting.admitting_ddl(|| {
            nesting.limits.lock().fillings.push(filling);
            run(self)
        })?;
        // The functions have run no DDL, which is the usual case.
        if self.context.changes.lock().mark() == mark {
            return Ok(result);
        }
        self.refresh()?;
        if self.catalog.table(table.oid).is_none() {
            if self.catalog.relation_in(table.schema, &table.name).is_some() {
                return Err(duplicate_relation(&table.name));
            }
            self.require_free_type_name(table.schema, &table.name)?;
        }
        Ok(result)
    }

    /// Returns a table and its ancestors, because a statement may name only an ancestor of the table whose rows it uses.
    pub(crate) fn with_ancestors(&self, table: Oid) -> Vec<Oid> {
        self.catalog.ancestors(table).iter().map(|ancestor| ancestor.oid).chain([table]).collect()
    }
}

/// Returns whether an error may be a refusal by [`Nesting`]. It must reach the client, because a function has not done its work.
pub(crate) fn is_refusal(error: &SqlError) -> bool {
    [SqlState::FEATURE_NOT_SUPPORTED, SqlState::OBJECT_IN_USE].contains(&error.state())
}

/// Returns a table, the objects that its definitions name, and all parts of the types that it stores or names. Other indirect
/// dependencies need no entry, because DDL sees the objects in between.
fn needed_objects(table: &Table, catalog: &Catalog) -> Vec<Oid> {
    let mut needed = vec![table.oid];
    let mut types: Vec<_> = table.live_columns().map(|(_, column)| column.data_type).chain(table.key_types()).collect();
    for (_, dependency) in table.edges() {
        if let Dependency::Extension(name) = &dependency {
            needed.extend(catalog.extension_named(name).map(|extension| extension.oid));
        }
        let Some(oid) = dependency.object() else { continue };
        // An index is a part of its table's descriptor.
        needed.push(catalog.index_by_oid(oid).map_or(oid, |index| index.table.oid));
        if let Dependency::Type(oid) | Dependency::Values(oid) | Dependency::Attributes(oid) = dependency {
            types.extend(catalog.type_of_oid(oid));
            types.extend(catalog.attributes(oid).into_iter().flatten().map(|(.., data_type)| data_type));
        }
    }
    needed.extend(catalog.objects_in(types));
    needed
}
