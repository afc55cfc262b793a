//! The indexes that could be dropped: those that another one covers, and those that nothing has scanned.
//!
//! An index that is unique or belongs to a constraint is never listed. One is not called unused if it serves a foreign key, whose
//! searches may be rare and are very slow without it, or if it covers an index that is in use.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::supervision::poll;
use alluvium_catalog::{Catalog, Index, IndexMethod, Oid, Table, TableIndex};
use alluvium_session::Runner;
use alluvium_storage::page::PAGE_SIZE_BYTES;

use crate::workload::Workload;

/// An index that could be dropped. An index of a partitioned table also stands for the indexes of the partitions.
#[derive(Clone, Debug)]
pub struct UnneededIndex {
    /// The OID of the index.
    pub oid: Oid,
    /// The schema of the table.
    pub schema: String,
    /// The name of the table.
    pub table_name: String,
    /// The name of the index.
    pub name: String,
    /// The name of an index that answers the same searches; `None` if it is listed because it is unused.
    pub covered_by: Option<String>,
    /// The number of scans of the index.
    pub scans: u64,
    /// The estimated size of the index.
    pub bytes: u64,
}

/// Returns the indexes that are not needed according to a workload's index scans, largest first.
pub(crate) fn unneeded_indexes(runner: &Runner, workload: &Workload) -> Result<Vec<UnneededIndex>> {
    let catalog = runner.context.catalog()?;
    let mut found = Vec::new();
    for table in catalog.tables().filter(|table| !catalog.is_temporary(table.schema)) {
        let secondary = table
            .declared_indexes()
            .filter(|index| index.valid && !index.has_stale_keys() && catalog.is_index_complete(table, index.oid));
        let all = table.primary_key.iter().map(|_| None).chain(secondary.cloned().map(Some));
        let all: Vec<TableIndex> = all.map(|index| TableIndex { table: table.clone(), index }).collect();
        let scans = |index: &Index| -> u64 {
            parts(table, index, &catalog).iter().filter_map(|part| workload.scans.get(&part.oid)).sum()
        };
        let is_needed = |index: &Index| {
            scans(index) > 0 || table.foreign_keys.iter().any(|key| key.columns.contains(&index.columns[0].column))
        };
        for own in all.iter().filter(|own| is_optional(own)) {
            poll()?;
            let Some(index) = &own.index else { continue };
            let cover = all.iter().find(|other| makes_redundant(other, own));
            let mut covered = all.iter().filter(|other| is_optional(other) && makes_redundant(own, other));
            if cover.is_none()
                && (is_needed(index) || covered.any(|other| other.index.as_deref().is_some_and(is_needed)))
            {
                continue;
            }
            let mut pages = 0.0;
            for part in parts(table, index, &catalog) {
                pages += runner.transaction.estimated_pages(part.tree())?.unwrap_or(0.0);
            }
            found.push(UnneededIndex {
                oid: index.oid,
                schema: catalog.schema_name(table.schema).unwrap_or_default().to_owned(),
                table_name: table.name.clone(),
                name: index.name.clone(),
                covered_by: cover.map(|cover| cover.name().to_owned()),
                scans: scans(index),
                bytes: (pages * PAGE_SIZE_BYTES as f64) as u64,
            });
        }
    }
    found.sort_by_key(|index| (std::cmp::Reverse(index.bytes), index.oid));
    Ok(found)
}

/// Returns the indexes that store the entries of `index`: the indexes of its partitions, or else `index` itself.
fn parts<'a>(table: &'a Table, index: &Index, catalog: &'a Catalog) -> Vec<&'a Arc<Index>> {
    let own = |leaf: &'a Table| match leaf.oid == table.oid {
        true => leaf.index(index.oid),
        false => leaf.index(catalog.part_in(leaf, table.oid, index.oid)?),
    };
    catalog.sampled_tables(table).into_iter().filter_map(own).collect()
}

/// Returns whether DROP INDEX would remove the index without changing any result.
fn is_optional(found: &TableIndex) -> bool {
    found.index.as_ref().is_some_and(|index| {
        let enforces = index.unique || index.constraint || index.primary || index.is_exclusion();
        !enforces && found.table.attached_to(index.oid).is_none()
    })
}

/// Returns whether `cover` makes `index` redundant. If two indexes cover each other, the one that must stay is kept, or
/// else the older one.
fn makes_redundant(cover: &TableIndex, index: &TableIndex) -> bool {
    covers(cover, index) && (!covers(index, cover) || !is_optional(cover) || cover.oid() < index.oid())
}

/// Whether `cover` has the rows and the columns of `index`, and begins with its keys.
fn covers(cover: &TableIndex, index: &TableIndex) -> bool {
    let method = |found: &TableIndex| found.index.as_ref().map_or(IndexMethod::BTree, |index| index.method);
    let predicate = |found: &TableIndex| found.index.as_ref().and_then(|index| index.predicate.clone());
    let keys = |found: &TableIndex| -> Vec<_> {
        let columns = found.table.key_columns(found.index.as_deref()).into_iter().zip(found.columns()).enumerate();
        let key = |(at, (key, column)): (
            usize,
            (alluvium_catalog::access_method::KeyColumn, alluvium_catalog::IndexColumn),
        )| {
            let expression = found.index.as_ref().zip(column.expression());
            let value = expression.map(|(index, number)| index.expressions[number].clone()).ok_or(column.column);
            (value, column.descending, column.nulls_first, found.class(at).map(str::to_owned), key.collator)
        };
        columns.map(key).collect()
    };
    let own = keys(cover);
    let wanted = keys(index);
    let holds = |column: &usize| cover.included().contains(column) || own.iter().any(|key| key.0 == Err(*column));
    (method(cover), predicate(cover)) == (method(index), predicate(index))
        && if method(index) == IndexMethod::BTree { own.starts_with(&wanted) } else { own == wanted }
        && index.included().iter().all(holds)
}
