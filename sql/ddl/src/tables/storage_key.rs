//! Changes of the key by which a table's rows are stored.
//!
//! A primary key is either the key of the table's tree or a separate index. Dropping the first kind leaves the rows where
//! they are, under [opaque keys](Table::has_opaque_keys). CLUSTER turns the second kind into the first.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::TableLockMode;
use alluvium_catalog::{Index, Oid, PrimaryKey, Table, class};

use crate::transaction::DdlTransaction;

impl DdlTransaction<'_> {
    /// Removes from a descriptor the primary key by which the rows are stored. No row or index entry changes.
    pub(crate) fn drop_storage_key(&mut self, table: &mut Table) -> Result<()> {
        let Some(key) = table.primary_key.take() else { return Ok(()) };
        table.has_opaque_keys = !table.is_partitioned();
        self.delete_comments(class::RELATION, key.oid)?;
        self.delete_comments(class::CONSTRAINT, key.constraint_oid)
    }

    /// Returns whether a locked table is new or empty, so that storing it by another key delays no other transaction.
    pub(crate) fn is_new_or_empty(&mut self, table: &Arc<Table>) -> Result<bool> {
        self.next_step_at_newest()?;
        let is_new = self.context.manager.committed(self.context.database)?.table(table.oid).is_none();
        Ok(is_new || self.is_empty(table)?)
    }

    /// Rewrites a table in the order of an index, if that is a separate primary key by which rows can be stored.
    pub(crate) fn cluster_by_key(&mut self, table: Oid, index: Oid) -> Result<()> {
        let candidate = |work: &Self| {
            let found = work.catalog.table(table)?;
            (work.storable_key(found)?.oid == index).then(|| Arc::clone(found))
        };
        let Some(found) = candidate(self) else { return Ok(()) };
        if !self.is_temporary(found.schema) {
            self.require_primary()?;
        }
        self.lock(table, TableLockMode::AccessExclusive)?;
        self.refresh()?;
        let Some(old) = candidate(self) else { return Ok(()) };
        self.require_unused(&old, "CLUSTER")?;
        self.next_step_at_newest()?;
        let mut new = Table::clone(&old);
        self.store_by_primary_key(&mut new)?;
        self.recluster(&old, new)
    }

    /// Makes a separate primary key the key of the table's tree, if it can be, and drops its own tree. The key keeps its
    /// OIDs. The caller rewrites the rows, if there are any.
    pub(crate) fn store_by_primary_key(&self, table: &mut Table) -> Result<()> {
        let Some(index) = self.storable_key(table).cloned() else { return Ok(()) };
        self.context.transaction.drop_tree(index.tree())?;
        let Index { oid, constraint_oid, name, columns, include, options, .. } = Arc::unwrap_or_clone(index);
        let columns = columns.iter().map(|key| key.column).collect();
        table.indexes.retain(|other| other.oid != oid);
        table.primary_key = Some(PrimaryKey { oid, constraint_oid, name, columns, include, options });
        table.has_opaque_keys = false;
        Ok(())
    }

    /// Returns [`Table::unclustered_key`], unless a field within one of its columns has a nondeterministic collation.
    fn storable_key<'t>(&self, table: &'t Table) -> Option<&'t Arc<Index>> {
        let index = table.unclustered_key()?;
        index.columns.iter().all(|key| !self.is_nondeterministic(&table.columns[key.column])).then_some(index)
    }
}
