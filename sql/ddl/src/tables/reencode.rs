//! `CLUSTER (REENCODE)`: a rewrite that keeps only the visible values of a table, as a dump and a restore would.
//!
//! Other rewrites copy the stored bytes of rows, and keep the keys of a table without a primary key. Those bytes can hold dropped
//! columns and dropped attributes of row types, and those keys can be the values of a dropped primary key.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::TableLockMode;
use alluvium_catalog::{Oid, Table};
use alluvium_syntax::ast::Cluster;
use alluvium_types::Datum;

use crate::transaction::DdlTransaction;

/// The name of the option.
pub(crate) const REENCODE: &str = "reencode";

/// Returns whether a statement has the option. A value that is not a boolean counts as true here, and fails when the statement runs.
pub(crate) fn reencodes(statement: &Cluster) -> bool {
    statement.options.iter().any(|option| option.name.name == REENCODE && option.boolean().unwrap_or(true))
}

impl DdlTransaction<'_> {
    /// Writes a table into new trees, with all its indexes and long values. It blocks the table's users. The partitions of a
    /// partitioned table stay as they are.
    pub(crate) fn reencode(&mut self, table: Oid) -> Result<()> {
        self.lock(table, TableLockMode::AccessExclusive)?;
        self.refresh()?;
        let old = Arc::clone(self.catalog.table(table).expect("the statement has locked the table before"));
        self.require_unused(&old, "CLUSTER")?;
        self.next_step_at_newest()?;

        let mut new = Table::clone(&old);
        // Each new row stores all its columns, so none needs the default with which a column was added.
        new.columns.iter_mut().for_each(|column| column.missing = Datum::Null);
        // The old rows do need those defaults, so an older snapshot must not read them with the new descriptor.
        new.rewrites += 1;
        if new.is_partitioned() {
            return self.put_table(new);
        }
        new.has_opaque_keys = false;
        let new = Arc::new(self.with_new_trees(&new)?);
        self.submit_reencoding(&old, &new)?;
        self.put_table(Table::clone(&new))
    }
}
