//! The steps of vector indexes, which move pending rows into their cells: one at a time for the server, and all of them for VACUUM.
//!
//! A step locks its table in ROW EXCLUSIVE mode, so it keeps out only DDL. It takes no lock that a writer takes.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::{TableLockMode, WaitPolicy};
use alluvium_catalog::{Oid, Table};
use alluvium_executor::table::IndexAccess;
use alluvium_vector::{MAX_PENDING_ROWS, Step};

use crate::transaction::DdlTransaction;
use crate::{DdlContext, in_statement};

/// Moves one batch of pending rows into the clusters of a vector index, in a separate transaction. Returns
/// [`Step::Busy`] instead of waiting for a lock.
pub fn run_vector_step(context: &DdlContext<'_>, table: Oid, index: Oid) -> Result<Step> {
    in_statement(context, |work| work.vector_step(table, index, WaitPolicy::Skip))
}

/// Counts the row changes that a vector index has not yet moved into its clusters, up to `most`. Returns 0 if the index
/// has been dropped or its table is locked.
pub fn count_pending(context: &DdlContext<'_>, table: Oid, index: Oid, most: usize) -> Result<usize> {
    in_statement(context, |work| {
        if work.lock_for_step(table, WaitPolicy::Skip)? { work.count_pending(table, index, most) } else { Ok(0) }
    })
}

/// Moves the pending rows of a temporary table's vector index into its clusters, if there are too many. No other
/// session can maintain that index.
pub fn settle_temporary_index(context: &DdlContext<'_>, table: Oid, index: Oid) -> Result<()> {
    in_statement(context, |work| {
        let pending = work.count_pending(table, index, MAX_PENDING_ROWS + 1)?;
        if pending > MAX_PENDING_ROWS { work.drain(table, index, WaitPolicy::Block) } else { Ok(()) }
    })
}

impl DdlTransaction<'_> {
    /// Moves all pending rows of a table's vector indexes into their clusters. Returns whether the table has any vector
    /// index.
    pub fn drain_vector_indexes(&mut self, table: &Table, wait: WaitPolicy) -> Result<bool> {
        let indexes: Vec<Oid> = table.stepped_indexes().map(|index| index.oid).collect();
        indexes.iter().try_for_each(|index| self.drain(table.oid, *index, wait))?;
        Ok(!indexes.is_empty())
    }

    /// Runs maintenance steps for as many rows as are pending now, so that it terminates despite concurrent writers.
    /// For a permanent table, each step commits separately.
    fn drain(&mut self, table: Oid, index: Oid, wait: WaitPolicy) -> Result<()> {
        let is_temporary = self.catalog.table(table).is_some_and(|table| self.is_temporary(table.schema));
        let mut rows_left = self.apart_unless(is_temporary, |work| {
            if work.lock_for_step(table, wait)? { work.count_pending(table, index, usize::MAX) } else { Ok(0) }
        })?;
        loop {
            self.context.transaction.interrupt().check()?;
            match self.apart_unless(is_temporary, |work| work.vector_step(table, index, wait))? {
                Step::Placed { rows } if rows_left > 0 => rows_left = rows_left.saturating_sub(rows.max(1)),
                Step::Reshaped => {}
                Step::Stuck(error) => {
                    self.warning(format!("some rows stay pending in a vector index: {}", error.message()));
                    break;
                }
                Step::Placed { .. } | Step::Idle | Step::Busy => break,
            }
        }
        // Waits until those commits are durable.
        if is_temporary { Ok(()) } else { self.next_step_at_newest() }
    }

    /// Runs something in this transaction if `is_temporary`, and otherwise in one of its own.
    fn apart_unless<T>(
        &mut self,
        is_temporary: bool,
        run: impl FnOnce(&mut DdlTransaction<'_>) -> Result<T>,
    ) -> Result<T> {
        if is_temporary { run(self) } else { self.autonomous(run) }
    }

    /// Locks a table against definition changes, and reads its definition. Returns false only with
    /// [`WaitPolicy::Skip`].
    fn lock_for_step(&mut self, table: Oid, wait: WaitPolicy) -> Result<bool> {
        if self.catalog.table(table).is_some_and(|table| self.is_temporary(table.schema)) {
            return Ok(true);
        }
        let transaction = self.context.transaction;
        if !transaction.lock_table(u64::from(self.context.database), TableLockMode::AccessShare, wait)?
            || !transaction.lock_table(self.catalog.lock_key(table), TableLockMode::RowExclusive, wait)?
        {
            return Ok(false);
        }
        self.refresh().map(|()| true)
    }

    /// Returns a vector index that needs maintenance steps, with its table. Returns `None` if the index was dropped or
    /// invalidated.
    fn stepped_index(&self, table: Oid, index: Oid) -> Option<(Arc<Table>, IndexAccess)> {
        let table = self.catalog.table(table)?;
        let index = table.stepped_indexes().find(|known| known.oid == index)?;
        Some((Arc::clone(table), IndexAccess::new(table, index, self.context.eval)))
    }

    fn count_pending(&self, table: Oid, index: Oid, most: usize) -> Result<usize> {
        let Some((table, access)) = self.stepped_index(table, index) else { return Ok(0) };
        if !self.is_temporary(table.schema) {
            self.next_step_at_newest()?;
        }
        access.cells().map_or(Ok(0), |cells| cells.pending(&self.statement(), most))
    }

    fn vector_step(&mut self, table: Oid, index: Oid, wait: WaitPolicy) -> Result<Step> {
        if !self.lock_for_step(table, wait)? {
            return Ok(Step::Busy);
        }
        let Some((table, access)) = self.stepped_index(table, index) else { return Ok(Step::Idle) };
        let context = self.context;
        let mut step = Step::Idle;
        self.for_index(&table, access.index(), &mut || {
            step = access.step(&table, &**context.manager.store(), context.transaction, context.eval, wait)?;
            Ok(())
        })?;
        Ok(step)
    }
}
