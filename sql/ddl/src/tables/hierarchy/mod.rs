//! DDL on partitioned tables and on inheritance.
//!
//! A statement locks a parent before its children. Every child has the columns and the inheritable checks of its parents, by name.
//! A partition also has a *part* of each index, foreign key and row trigger of its parent: an object of its own, recorded in
//! [`Inheritance::attached`](alluvium_catalog::Inheritance::attached).

mod alter;
mod bound;
mod create;
mod key;
mod link;
mod not_null;
mod parts;
mod virtual_columns;

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::stored::{Definition, Deparser};
use alluvium_catalog::{Oid, Table};
use alluvium_syntax::Print;
pub(crate) use alter::apply;

use crate::transaction::DdlTransaction;

fn error<T>(state: SqlState, message: impl Into<String>) -> Result<T> {
    Err(SqlError::new(state, message))
}

/// Returns an error for an invalid table definition (42P16).
fn invalid(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message)
}

/// Fails with an error for a wrong object type (42809).
fn wrong_kind<T>(message: impl Into<String>) -> Result<T> {
    error(SqlState::WRONG_OBJECT_TYPE, message)
}

/// Prints an expression using column names, so that the text can be compared between tables that have the same names.
fn by_names(definition: &Definition, table: &Table) -> Result<String> {
    Ok(definition.expression(Some(table))?.to_sql())
}

impl DdlTransaction<'_> {
    /// Locks the descendants of a locked table, and returns them level by level.
    pub fn lock_descendants(&mut self, table: Oid, mode: TableLockMode) -> Result<Vec<Oid>> {
        let mut locked = Vec::new();
        loop {
            let descendants = self.catalog.descendants(table).into_iter();
            let found: Vec<Oid> = descendants.map(|child| child.oid).collect();
            if found == locked {
                return Ok(locked);
            }
            found.iter().try_for_each(|child| self.lock(*child, mode))?;
            self.refresh()?;
            locked = found;
        }
    }

    /// The children of a table as they are now.
    fn children_of(&self, table: Oid) -> Vec<Oid> {
        self.catalog.children(table).map(|child| child.oid).collect()
    }

    /// A locked table as changed so far.
    fn table(&self, oid: Oid) -> Result<Arc<Table>> {
        crate::tables::alter_table::table_of(self, oid)
    }

    /// Changes the descriptor of a locked table.
    fn change_table(&mut self, oid: Oid, change: impl FnOnce(&mut Table)) -> Result<()> {
        let mut table = Table::clone(&*self.table(oid)?);
        change(&mut table);
        self.put_table(table)
    }

    fn deparser(&self) -> Deparser<'_> {
        Deparser { catalog: &self.catalog, search_path: self.context.search_path, eval: self.context.eval }
    }

    /// Prepares a table descriptor for the catalog. It rejects features that a partitioned table cannot have, and
    /// removes the inheritance marks of objects that no longer exist.
    pub fn prepare_inheritance(&self, table: &mut Table) -> Result<()> {
        let mut inheritance = std::mem::take(&mut table.inheritance);
        let has_check = |oid: &Oid| table.checks.iter().any(|check| check.oid == *oid);
        inheritance.inherited_checks.retain(has_check);
        inheritance.private_checks.retain(has_check);
        inheritance.inherited_columns.retain(|at| !table.columns[*at].dropped);
        inheritance.attached.retain(|(part, _)| parts::objects(table).any(|own| own == *part));
        table.inheritance = inheritance;
        if table.is_partitioned() { self.require_partitionable(table) } else { Ok(()) }
    }
}
