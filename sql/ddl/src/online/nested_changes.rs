//! The changes that a user's code makes to the catalog while a DDL statement runs it.
//!
//! A statement writes its descriptors after it has computed its rows. The DDL in a function therefore does not see the new table or
//! column, and the locks of the session do not stop it. The statement makes the checks that this DDL could not make.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::persistence::object::Object;
use alluvium_catalog::{Catalog, CustomType, Oid, Table};

use crate::transaction::{DdlTransaction, duplicate_relation, duplicate_type};

impl DdlTransaction<'_> {
    /// Calls `run`, which may run a user's code, and which fills or checks the `written` tables. Fails with 55006 if that code has changed
    /// a table that this statement has locked, or a domain in a written table. Fails with 0A000 if it has changed a row type so that the
    /// written values would have to be converted.
    pub fn refusing_nested_changes<T>(&self, written: &[&Table], run: impl FnOnce() -> Result<T>) -> Result<T> {
        let mark = self.context.changes.lock().mark();
        let result = run()?;
        // The code has run no DDL, which is the usual case.
        if self.context.changes.lock().mark() == mark {
            return Ok(result);
        }
        self.requests.has_nested_changes.set(true);
        let newest = self.catalog_with_nested_changes()?;
        self.refuse_changed_tables(&newest)?;
        written.iter().try_for_each(|table| self.refuse_changed_types(table, &newest))?;
        Ok(result)
    }

    /// Fails if a user's code has dropped the schema of a table that is about to be written, or has taken the name of the table or of
    /// one of its indexes.
    pub(crate) fn refuse_lost_names(&self, table: &Table) -> Result<()> {
        if !self.requests.has_nested_changes.get() {
            return Ok(());
        }
        let newest = self.catalog_with_nested_changes()?;
        let schema = table.schema;
        if let Some(name) = self.catalog.schema_name(schema).filter(|_| newest.schema_name(schema).is_none()) {
            return Err(in_use(name));
        }
        let holder = |catalog: &Catalog, name: &str| catalog.relation_in(schema, name).map(|relation| relation.oid());
        for name in table.indexes.iter().map(|index| &index.name).chain([&table.name]) {
            if holder(&newest, name).is_some_and(|oid| Some(oid) != holder(&self.catalog, name)) {
                return Err(duplicate_relation(name));
            }
        }
        newest.custom_type_in(schema, &table.name).map_or(Ok(()), |_| Err(duplicate_type(&table.name)))
    }

    fn catalog_with_nested_changes(&self) -> Result<Arc<Catalog>> {
        self.context.manager.catalog(self.context.database, &mut self.context.changes.lock())
    }

    /// Fails with 55006 if a locked table has changed, because the statement would overwrite the new descriptor with its own.
    fn refuse_changed_tables(&self, newest: &Catalog) -> Result<()> {
        let stored = |table: &Arc<Table>| Object::Table(Table::clone(table)).encode();
        for (oid, mode) in self.requests.locks.borrow().iter() {
            let Some(table) = self.catalog.table(*oid).filter(|_| *mode >= TableLockMode::ShareUpdateExclusive) else {
                continue;
            };
            if newest.table(*oid).map(stored).transpose()? != Some(stored(table)?) {
                return Err(in_use(&table.name));
            }
        }
        Ok(())
    }

    /// Fails if the values that have been written into a table may not fit the newest definitions of their types.
    fn refuse_changed_types(&self, table: &Table, newest: &Catalog) -> Result<()> {
        let stored = |custom: &Arc<CustomType>| Object::Type(CustomType::clone(custom)).encode();
        let columns = table.live_columns().map(|(_, column)| column.data_type);
        for object in self.catalog.objects_in(columns.chain(table.key_types())) {
            if let Some(domain) = self.catalog.custom_type(object).filter(|custom| custom.domain().is_some())
                && newest.custom_type(object).map(stored).transpose()? != Some(stored(domain)?)
            {
                return Err(in_use(&domain.name));
            }
            if needs_conversion(object, &self.catalog, newest) {
                let what = format!("changing a row type while \"{}\" is being filled with its values", table.name);
                return Err(SqlError::unsupported(what));
            }
        }
        Ok(())
    }
}

/// Returns whether an attribute of an object has another type, or has been added with a default, since the catalog `before`.
fn needs_conversion(object: Oid, before: &Catalog, after: &Catalog) -> bool {
    let Some((old, new)) = before.attributes(object).zip(after.attributes(object)) else { return false };
    new.iter().any(|(number, _, data_type)| match old.iter().find(|known| known.0 == *number) {
        Some((.., old_type)) => old_type != data_type,
        None => after.table(object).is_some_and(|owner| !owner.columns[*number].missing.is_null()),
    })
}

fn in_use(name: &str) -> SqlError {
    let message = format!("cannot change \"{name}\" because it is being used by active queries in this session");
    SqlError::new(SqlState::OBJECT_IN_USE, message)
}
