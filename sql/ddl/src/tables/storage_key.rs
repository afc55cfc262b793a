//! Changes of the key by which a table's rows are stored.
//!
//! A primary key is either the key of the table's tree or a separate index. Dropping the first kind leaves the rows where
//! they are, under [opaque keys](Table::has_opaque_keys). CLUSTER turns the second kind into the first.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::TableLockMode;
use alluvium_catalog::{Index, Oid, PrimaryKey, Table, class};
use alluvium_types::KeySecret;

use crate::transaction::DdlTransaction;

impl DdlTransaction<'_> {
    /// Returns the descriptor of a new table without columns, with its own tree and secret.
    pub(crate) fn new_table(&mut self, oid: Oid, schema: Oid, name: String) -> Result<Table> {
        let mut table = Table::new(oid, schema, name, Vec::new(), self.create_tree_in(schema)?);
        table.key_secret = self.new_key_secret();
        Ok(table)
    }

    fn new_key_secret(&self) -> KeySecret {
        let mut secret = KeySecret::NONE;
        (self.context.random)(&mut secret.0);
        secret
    }

    /// Records that the rows stay under the keys of a primary key that has been removed from the descriptor.
    pub(crate) fn make_keys_opaque(&self, table: &mut Table) {
        table.has_opaque_keys = !table.is_partitioned();
        table.key_secret = self.new_key_secret();
    }

    /// Removes from a descriptor the primary key by which the rows are stored. Its order index goes with it, but no row or other
    /// index entry changes.
    pub(crate) fn drop_storage_key(&mut self, table: &mut Table) -> Result<()> {
        let Some(key) = table.primary_key.take() else { return Ok(()) };
        self.make_keys_opaque(table);
        self.provide_order_index(table)?;
        self.delete_comments(class::RELATION, key.oid)?;
        self.delete_comments(class::CONSTRAINT, key.constraint_oid)
    }

    /// Keeps the conflicts among serializable transactions if the new descriptor of a table lacks keys of the old one. Reads and
    /// writes are recorded by key, so a later writer would miss a reader of a key that it no longer writes.
    pub(crate) fn transfer_conflicts(&self, new: &Table) {
        let is_shared = !self.requests.is_rehearsal() && !new.tree.is_temporary();
        let Some(old) = self.catalog.table(new.oid).filter(|_| is_shared) else { return };
        let has_other_keys = old.tree != new.tree || old.primary_key.is_some() != new.primary_key.is_some();
        let lost = old.indexes.iter().filter(|index| new.indexes.iter().all(|kept| kept.tree != index.tree));
        for tree in has_other_keys.then_some(old.tree).into_iter().chain(lost.map(|index| index.tree())) {
            self.context.transaction.transfer_conflicts(tree, new.tree);
        }
    }

    /// Returns whether a locked table is new or empty, so that storing it by another key delays no other transaction.
    pub(crate) fn is_new_or_empty(&mut self, table: &Arc<Table>) -> Result<bool> {
        self.next_step_at_newest()?;
        let is_new = self.context.manager.committed(self.context.database)?.table(table.oid).is_none();
        Ok(is_new || self.is_empty(table)?)
    }

    /// Rewrites a table in the order of an index, if that is a primary key by which rows can be stored. A table that is stored
    /// by it already gets a compact tree, whose interior pages hold no keys of deleted rows.
    pub(crate) fn cluster_by_key(&mut self, table: Oid, index: Oid) -> Result<()> {
        let candidate = |work: &Self| {
            let found = work.catalog.table(table)?;
            let present_key = found.primary_key.as_ref().filter(|_| !found.is_partitioned()).map(|key| key.oid);
            let key = present_key.or_else(|| Some(work.storable_key(found)?.oid))?;
            (key == index).then(|| Arc::clone(found))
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
