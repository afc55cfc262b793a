//! The *order index* of a primary key of collated text.
//!
//! Rows are stored by the bytes of their key, so that no change of a collator can make a table unreadable. The key therefore owns an
//! index of the same columns, which gives their order and ranges under the collation. It is not unique, so a write neither reads nor
//! locks its entries.
//!
//! The order index is among [`Table::indexes`], where writers, rewrites and the planner treat it like any other. It is no object of
//! its own: it has the name of the key, and neither its name nor its OID leads to it. No answer depends on whether it exists.

use std::sync::Arc;

use super::{Index, Oid, PrimaryKey, Table};
use crate::Catalog;

impl Table {
    /// Returns the secondary indexes that the system catalogs show, which are all but the order index.
    pub fn declared_indexes(&self) -> impl Iterator<Item = &Arc<Index>> {
        self.indexes.iter().filter(|index| !index.orders_key)
    }

    /// Returns the order index, and any that an interrupted build has left.
    pub fn order_indexes(&self) -> impl Iterator<Item = &Arc<Index>> {
        self.indexes.iter().filter(|index| index.orders_key)
    }

    /// Returns the OID under which clients know an index of this table.
    pub fn shown_oid(&self, index: &Index) -> Oid {
        self.primary_key.as_ref().filter(|_| index.orders_key).map_or(index.oid, |key| key.oid)
    }
}

impl Catalog {
    /// Returns whether a table's rows are stored by a primary key whose order is not that of its bytes.
    pub fn needs_order_index(&self, table: &Table) -> bool {
        let columns = table.primary_key.iter().flat_map(|key| &key.columns).map(|at| &table.columns[*at]);
        let mut collators = columns.map(|column| self.collator_of(column.data_type, self.column_collation(column)));
        !table.is_partitioned() && collators.any(|found| matches!(found, Ok(Some(_))))
    }
}

impl Index {
    /// Returns whether queries may read the index.
    pub fn is_usable(&self) -> bool {
        self.valid && !self.has_stale_keys()
    }

    /// Returns the stored form of an index of a table with this key. An order index is stored as an index that no constraint has
    /// made, but that names the key's constraint. Version 0.4.0 maintains that as an ordinary index, and keeps the mark.
    pub(crate) fn to_stored(&self, key: Option<&PrimaryKey>) -> Self {
        match key.filter(|_| self.orders_key) {
            Some(key) => {
                Self { name: format!("pg_key_order_{}", self.oid), constraint_oid: key.constraint_oid, ..self.clone() }
            }
            None => self.clone(),
        }
    }

    /// Reverses [`Index::to_stored`].
    pub(crate) fn restored(self, key: Option<&PrimaryKey>) -> Self {
        match key.filter(|key| !self.constraint && self.constraint_oid == key.constraint_oid) {
            Some(key) => Self { name: key.name.clone(), constraint_oid: 0, orders_key: true, ..self },
            None => self,
        }
    }
}
