//! VACUUM FULL: packs the leaves of a table, of its long values and of its indexes.
//!
//! Unlike in PostgreSQL, the table stays readable and writable, and needs no second copy. The statement locks out only schema changes
//! and other maintenance, and only for one table at a time.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlState};
use alluvium_base::store::{TableLockMode, WaitPolicy};
use alluvium_catalog::{Oid, Relation};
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
