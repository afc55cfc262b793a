//! The order of a table's indexes. A row takes its keys in that order, so the indexes of a copy or a partition must be made in it.

use alluvium_catalog::{Oid, Table};

/// The OIDs of a table's indexes in the order in which they were made, with that of the primary key among them.
pub(crate) fn oldest_first(table: &Table) -> impl Iterator<Item = Oid> + use<> {
    let mut oids: Vec<Oid> = table.declared_indexes().map(|index| index.oid).collect();
    if let Some(key) = &table.primary_key {
        oids.insert(oids.iter().take_while(|oid| **oid < key.oid).count(), key.oid);
    }
    oids.into_iter()
}
