//! The rule that a child computes a virtual column as its parents do.
//!
//! In PostgreSQL, a query of a parent applies the parent's expression to the rows of all children. Here each table stores the values
//! of its own expression, so the answers agree only if the expressions do.

use std::collections::BTreeSet;

use alluvium_base::error::{Result, SqlError};
use alluvium_catalog::Table;

use super::by_names;
use crate::transaction::DdlTransaction;

impl DdlTransaction<'_> {
    /// Fails with 0A000 if a table that the statement has written breaks the rule. The check comes at the end of a statement, because
    /// ALTER TABLE changes the tables of a hierarchy one at a time.
    pub(crate) fn require_same_virtual_columns(&mut self) -> Result<()> {
        for oid in BTreeSet::from_iter(std::mem::take(&mut self.tables_with_virtual_columns)) {
            let Some(table) = self.catalog.table(oid) else { continue };
            self.catalog.parents(table).try_for_each(|parent| require_same_expressions(parent, table))?;
            self.catalog.children(oid).try_for_each(|child| require_same_expressions(table, child))?;
        }
        Ok(())
    }
}

fn require_same_expressions(parent: &Table, child: &Table) -> Result<()> {
    for (_, column) in parent.live_columns().filter(|(_, column)| column.is_virtual) {
        let name = &column.name;
        let expression = |table: &Table| {
            let generated = table.column(name).and_then(|at| table.columns[at].generated.as_ref());
            generated.map(|generated| by_names(generated, table)).transpose()
        };
        if expression(parent)? != expression(child)? {
            let detail = format!("Column \"{name}\" differs between \"{}\" and \"{}\".", parent.name, child.name);
            return Err(SqlError::unsupported("a virtual generated column with another expression in a child table")
                .with_detail(detail)
                .with_hint("Use the same expression, or a STORED column."));
        }
    }
    Ok(())
}
