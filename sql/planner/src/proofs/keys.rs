//! The unique keys of tables.
//!
//! An index makes its columns a key of the table only under all these conditions:
//!
//! - It is unique at every moment. The index of a deferrable constraint is not.
//! - It is valid. One that is still being built, or whose build has failed, may lack rows.
//! - It has no condition and no expression. A search of a partial index can rely on [`unique_width`], because the index is
//!   searched only where the query implies its condition.
//! - Every partition has a valid part of it. `CREATE INDEX … ON ONLY` and `ALTER TABLE ONLY` make none.
//!
//! Rows with a NULL in a key may repeat. A key does not span the children of a table that is not partitioned.

use alluvium_catalog::{Catalog, Index, Oid, Table};

use crate::logical::column_set::ColumnSet;
use crate::logical::rel::Scan;

/// Whether no two rows of a scan have equal values, other than NULL, in all of these columns.
pub(crate) fn includes_key(catalog: &Catalog, scan: &Scan, columns: &ColumnSet) -> bool {
    let reads_children = scan.inherit && !scan.table.is_partitioned();
    !reads_children && has_key_among(catalog, &scan.table, |position| columns.contains(scan.first + position))
}

/// Whether the column at a position is a key of its table by itself. The table's partitions count, but not its children.
pub fn is_unique_column(catalog: &Catalog, table: &Table, position: usize) -> bool {
    has_key_among(catalog, table, |other| other == position)
}

/// Returns whether a table has a unique key whose column positions all satisfy `is_given`.
fn has_key_among(catalog: &Catalog, table: &Table, is_given: impl Fn(usize) -> bool) -> bool {
    let primary = table.primary_key.iter().filter(|key| key.columns.iter().all(|position| is_given(*position)));
    let secondary =
        table.indexes.iter().filter(|index| index.is_key() && index.columns.iter().all(|key| is_given(key.column)));
    let mut candidates = primary.map(|key| key.oid).chain(secondary.map(|index| index.oid));
    candidates.any(|index| is_valid_in_partitions(catalog, table, index))
}

/// Whether an index has an entry for every row of its table, or of the table's partitions.
pub(crate) fn has_all_rows(catalog: &Catalog, table: &Table, index: &Index) -> bool {
    index.valid && index.predicate.is_none() && is_valid_in_partitions(catalog, table, index.oid)
}

/// Returns whether every partition at every level has a valid index attached to the given partitioned index or primary
/// key.
pub fn is_valid_in_partitions(catalog: &Catalog, table: &Table, index: Oid) -> bool {
    let has_valid_part = |partition: &Table| {
        partition.part_of(index).is_some_and(|part| {
            // The part of a primary key is not among the indexes, and is always valid.
            partition.index(part).is_none_or(|own| own.valid) && is_valid_in_partitions(catalog, partition, part)
        })
    };
    !table.is_partitioned() || catalog.children(table.oid).all(|partition| has_valid_part(partition))
}

/// Returns the number of leading keys that uniquely identify an entry of an index, or of the table's own tree if
/// `index` is `None`. Uniqueness holds for non-NULL keys, as the index compares them.
pub(crate) fn unique_width(table: &Table, index: Option<&Index>) -> Option<usize> {
    match index {
        Some(index) => index.unique.then_some(index.columns.len()),
        None => table.primary_key.as_ref().map(|key| key.columns.len()),
    }
}

/// The columns of the primary key, if it can be the arbiter of ON CONFLICT.
pub(crate) fn primary_arbiter<'t>(catalog: &Catalog, table: &'t Table) -> Option<&'t [usize]> {
    let key = table.primary_key.as_ref().filter(|key| catalog.is_index_complete(table, key.oid))?;
    Some(&key.columns)
}

/// Returns whether ON CONFLICT can infer an index as its arbiter. The caller compares the index's expressions and
/// predicate. The indexes of partitions need only exist. They count as invalid under an older snapshot, but writers
/// check their newest state.
pub(crate) fn is_arbiter(catalog: &Catalog, table: &Table, index: &Index) -> bool {
    index.unique && index.valid && catalog.is_index_complete(table, index.oid)
}

/// Returns whether the table has a non-deferrable PRIMARY KEY whose column positions all satisfy `is_given`. SQL then
/// lets a grouped query read the other columns. This language rule also applies to a table with children.
pub(crate) fn declares_primary_key_among(table: &Table, is_given: impl Fn(usize) -> bool) -> bool {
    let is_immediate = |index: &Index| index.is_key() || index.without_overlaps && !index.deferral.is_deferrable();
    let mut indexes = table.indexes.iter().filter(|index| index.primary && is_immediate(index));
    table.primary_key.as_ref().is_some_and(|key| key.columns.iter().all(|position| is_given(*position)))
        || indexes.any(|index| index.columns.iter().all(|key| is_given(key.column)))
}
