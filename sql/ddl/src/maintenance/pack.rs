//! VACUUM FULL: packs the leaves of a table, of its long values and of its indexes.
//!
//! Unlike in PostgreSQL, the table stays readable and writable, and needs no second copy. The statement locks out only schema changes
//! and other maintenance, and only for one table at a time. The exception is a table that still stores the values of a dropped column
//! or primary key. Users run VACUUM FULL to erase those, so the table is rewritten.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlState};
use alluvium_base::store::{Direction, KeyRange, TableLockMode, WaitPolicy};
use alluvium_catalog::{Oid, Relation, Table};
use alluvium_executor::table::RowCodec;
use alluvium_storage::row::Field;
use alluvium_types::functions::system::progress::{Phase, SchemaChangeEntry};

use crate::transaction::DdlTransaction;

/// The options of VACUUM FULL that have an effect.
#[derive(Clone, Copy)]
pub(super) struct PackOptions {
    pub wait: WaitPolicy,
    /// Whether rows and indexes are packed, and not only long values (PROCESS_MAIN).
    pub processes_main: bool,
}

/// Packs a relation. Returns false if it is skipped with a WARNING, in which case it is not analyzed either.
pub(super) fn pack_relation(work: &mut DdlTransaction<'_>, relation: &Relation, options: PackOptions) -> Result<bool> {
    let name = relation.name();
    let table = match relation {
        Relation::Table(table) => table,
        // System catalogs are computed when they are read.
        Relation::System(_) => return Ok(true),
        _ => {
            work.warning(format!("skipping \"{name}\" --- cannot vacuum non-tables or special system tables"));
            return Ok(false);
        }
    };
    if !super::may_maintain(work, table) {
        work.warning(format!("permission denied to vacuum \"{name}\", skipping it"));
        return Ok(false);
    }
    // The rows of a temporary table are not in pages.
    if work.is_temporary(table.schema) {
        return Ok(true);
    }
    let is_packed = work.autonomous(|work| pack_table(work, table.oid, options))?;
    if !is_packed {
        work.warning_of(SqlState::LOCK_NOT_AVAILABLE, format!("skipping vacuum of \"{name}\" --- lock not available"));
    }
    Ok(is_packed)
}

/// Locks a table, and packs its trees. Returns false if the lock is not available.
fn pack_table(work: &mut DdlTransaction<'_>, table: Oid, options: PackOptions) -> Result<bool> {
    let transaction = work.context.transaction;
    if !transaction.lock_table(work.catalog.lock_key(table), TableLockMode::ShareUpdateExclusive, options.wait)? {
        return Ok(false);
    }
    work.refresh()?;
    // The table may have been dropped during the wait. The partitions of a partitioned table are listed separately.
    let Some(table) = work.catalog.table(table).filter(|table| !table.is_partitioned()).map(Arc::clone) else {
        return Ok(true);
    };
    if options.processes_main && stores_dropped_values(work, &table)? {
        let is_locked =
            transaction.lock_table(work.catalog.lock_key(table.oid), TableLockMode::AccessExclusive, options.wait)?;
        if is_locked {
            work.reencode(table.oid)?;
        }
        return Ok(is_locked);
    }
    let _progress = work.report_change("VACUUM FULL", SchemaChangeEntry::PACKING, std::slice::from_ref(&table), 0)?;
    work.report_phase(Phase::Scanning);
    if options.processes_main {
        transaction.pack_tree(table.tree, &mut |leaves| work.report_steps(|steps| steps.pages_done += leaves))?;
    }
    table.out_of_line.map_or(Ok(()), |tree| transaction.pack_tree(tree, &mut |_| ()))?;
    work.report_phase(Phase::PackingIndexes);
    // The tree of an unfinished build may be provisional, and then the table's lock does not keep it from being freed.
    for index in table.indexes.iter().filter(|index| options.processes_main && index.valid) {
        transaction.pack_tree(index.tree(), &mut |_| ())?;
        work.report_steps(|steps| steps.indexes_done += 1);
    }
    Ok(true)
}

/// Returns whether a table's rows hold values of a dropped column, or are stored by a dropped primary key.
fn stores_dropped_values(work: &DdlTransaction<'_>, table: &Table) -> Result<bool> {
    let dropped: Vec<usize> = (0..table.columns.len()).filter(|at| table.columns[*at].dropped).collect();
    if table.has_opaque_keys || dropped.is_empty() {
        return Ok(table.has_opaque_keys);
    }
    work.next_step_at_newest()?;
    let statement = work.statement();
    let codec = RowCodec::new(table);
    let mut cursor = statement.scan(table.tree, KeyRange::ALL, Direction::Forward)?;
    while cursor.advance()? {
        statement.interrupt().check()?;
        let reader = codec.reader(cursor.value())?;
        // A damaged field counts as a value, so the rewrite removes or reports it.
        if dropped.iter().any(|at| !matches!(reader.field(*at), Ok(Field::Null | Field::Absent))) {
            return Ok(true);
        }
    }
    Ok(false)
}
