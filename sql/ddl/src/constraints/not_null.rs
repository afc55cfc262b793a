//! The names of NOT NULL constraints, as PostgreSQL 18 has them. `pg_constraint` does not show these constraints.
//!
//! A name is stored only if it was given, or can no longer be derived from the names of the table and the column. A derived name gives
//! way to every other constraint: `CHECK (a IS NOT NULL)` is often named `t_a_not_null` on PostgreSQL 15.
//!
//! A constraint that is NOT VALID or NO INHERIT is stored as a marked check. Validation turns the former into that of the column.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::{Table, class};

use super::constraint::find_constraint;
use crate::transaction::{DdlTransaction, generated_name};

/// Returns the name of a column's NOT NULL constraint, or `None` if the column is nullable.
pub(crate) fn name_of(table: &Table, at: usize) -> Option<String> {
    let column = Some(&table.columns[at]).filter(|column| column.not_null)?;
    let is_free = |name: &str| find_constraint(table, name).is_none() && given(table, name).is_none();
    let derived = || generated_name(&table.name, &column.name, "not_null", is_free);
    Some(column.tuning.not_null_name.clone().unwrap_or_else(derived))
}

/// Returns the column whose NOT NULL constraint has `name` as its stored name.
pub(crate) fn given(table: &Table, name: &str) -> Option<usize> {
    table.columns.iter().position(|column| column.not_null && column.tuning.not_null_name.as_deref() == Some(name))
}

/// Returns the column whose NOT NULL constraint is called `name`, unless a constraint of another kind has that name.
pub(crate) fn find(table: &Table, name: &str) -> Option<usize> {
    let found = (0..table.columns.len()).find(|at| name_of(table, *at).as_deref() == Some(name));
    found.filter(|_| find_constraint(table, name).is_none())
}

/// Returns a copy of a table in which the derived names of NOT NULL constraints are stored. This preserves them across
/// a change that would derive different names.
pub(crate) fn with_stored_names(table: &Table) -> Table {
    let mut changed = table.clone();
    for (at, column) in changed.columns.iter_mut().enumerate() {
        column.tuning.not_null_name = name_of(table, at);
    }
    changed
}

impl DdlTransaction<'_> {
    /// Replaces the inheritable CHECK that represents a column's NOT NULL by a real NOT NULL constraint. The column
    /// must contain no NULLs.
    pub(crate) fn settle_not_null(&mut self, table: &mut Table, at: usize) -> Result<()> {
        let found = table.checks.iter().position(|check| {
            check.is_not_null && check.expression.reads(at) && !table.inheritance.private_checks.contains(&check.oid)
        });
        let Some(found) = found.filter(|_| !table.columns[at].not_null) else { return Ok(()) };
        let check = table.checks.remove(found);
        table.columns[at].not_null = true;
        table.columns[at].tuning.not_null_name = Some(check.name);
        self.delete_comments(class::CONSTRAINT, check.oid)
    }

    /// Removes the checks that stand for a column's NOT NULL. 42P16 for an inherited one.
    pub(crate) fn drop_not_null_checks(&mut self, table: &mut Table, at: usize) -> Result<()> {
        while let Some(found) = table.checks.iter().position(|check| check.is_not_null && check.expression.reads(at)) {
            let check = table.checks.remove(found);
            if self.catalog.check_inheritance_count(table, &check.name) > 0 {
                let message =
                    format!("cannot drop inherited constraint \"{}\" of relation \"{}\"", check.name, table.name);
                return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
            }
            self.delete_comments(class::CONSTRAINT, check.oid)?;
        }
        Ok(())
    }

    /// Marks a column NOT NULL in a table's descriptor. Fails with 42710 if `name` is taken, and with 55000 if the
    /// column's constraint already has a different name.
    pub(crate) fn attach_not_null(&self, table: &mut Table, at: usize, name: Option<String>) -> Result<()> {
        let column = &table.columns[at];
        let known = column.tuning.not_null_name.as_ref().filter(|_| column.not_null);
        let is_new = self.catalog.table(table.oid).is_none();
        match (&name, known) {
            (None, _) => {}
            (Some(name), Some(known)) if name == known => {}
            // A new table's own name replaces the one of its parent.
            (Some(name), Some(known)) if is_new && table.inheritance.parents.is_empty() => {
                let message = format!("conflicting not-null constraint names \"{known}\" and \"{name}\"");
                return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
            }
            (Some(name), _) => {
                self.require_free_constraint(table, name)?;
                if let Some(known) = name_of(table, at).filter(|known| !is_new && known != name) {
                    let message = format!(
                        "cannot create not-null constraint \"{name}\" on column \"{}\" of table \"{}\"",
                        column.name, table.name
                    );
                    return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message).with_detail(
                        format!("A not-null constraint named \"{known}\" already exists for this column."),
                    ));
                }
            }
        }
        table.columns[at].tuning.not_null_name = name.or(known.cloned());
        table.columns[at].not_null = true;
        Ok(())
    }

    /// Renames a column's NOT NULL constraint.
    pub(crate) fn rename_not_null(&mut self, old: &Table, at: usize, to: String) -> Result<()> {
        self.require_free_constraint(old, &to)?;
        let mut table = old.clone();
        table.columns[at].tuning.not_null_name = Some(to);
        self.put_table(table)
    }
}
