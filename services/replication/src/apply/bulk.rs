//! New trees for the initial copy into an empty table. They are loaded in bulk, so the rows need no room in the overlay.
//!
//! Writers wait for the whole copy. Readers use the old trees meanwhile, and wait only for the commit, which drops those.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::{Direction, KeyRange, ProbedLocks, TableLockMode, WaitPolicy};
use alluvium_catalog::{Oid, Table};
use alluvium_session::Runner;

/// Gives new trees to a table, or to its partitions, if it is empty. If so, [`lock_out_readers`] must precede the commit.
pub(super) fn renew_trees_if_empty(runner: &Runner, table: Oid) -> Result<bool> {
    // The first look holds up no writer. Its locks are released, because another copy into the table may have to lock out readers.
    let mut seems_empty = false;
    runner.transaction.keep_locks_if(ProbedLocks::Tables, &mut || {
        seems_empty = is_empty_under(runner, table, TableLockMode::AccessShare)?;
        Ok(false)
    })?;
    if !seems_empty
        || !runner
            .transaction
            .keep_locks_if(ProbedLocks::Tables, &mut || is_empty_under(runner, table, TableLockMode::Exclusive))?
    {
        return Ok(false);
    }
    for stored in lock_stored(runner, table, TableLockMode::Exclusive)? {
        runner.with_ddl(|context| alluvium_ddl::refill(stored.oid, context))?;
    }
    Ok(true)
}

/// Takes the locks that the commit of new trees needs.
pub(super) fn lock_out_readers(runner: &Runner, table: Oid) -> Result<()> {
    lock_stored(runner, table, TableLockMode::AccessExclusive).map(drop)
}

fn is_empty_under(runner: &Runner, table: Oid, mode: TableLockMode) -> Result<bool> {
    let tables = lock_stored(runner, table, mode)?;
    let statement = runner.transaction.begin_statement_at_newest()?;
    for stored in tables {
        if statement.scan(stored.tree, KeyRange::ALL, Direction::Forward)?.advance()? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Locks a table and then its partitions, as a query does. Returns those that store rows.
fn lock_stored(runner: &Runner, table: Oid, mode: TableLockMode) -> Result<Vec<Arc<Table>>> {
    let mut waiting = vec![table];
    let mut stored = Vec::new();
    while let Some(oid) = waiting.pop() {
        runner.transaction.lock_table(runner.context.lock_space | u64::from(oid), mode, WaitPolicy::Block)?;
        let catalog = runner.context.catalog()?;
        match catalog.table(oid) {
            Some(found) if found.is_partitioned() => waiting.extend(catalog.children(oid).map(|child| child.oid)),
            found => stored.extend(found.cloned()),
        }
    }
    Ok(stored)
}
