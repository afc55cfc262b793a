//! Backpressure on the writers of vector indexes. Every search reads all pending entries, so these must not grow without bound.
//!
//! A transaction *owes* one step for every [`STEP_ROWS`] entries that it adds. After its commit it runs them, as long as more than
//! [`MAX_PENDING_ROWS`] are pending and no other step is running. It has no locks then, and no failure reaches its client.

use std::collections::BTreeMap;

use alluvium_base::error::Result;
use alluvium_catalog::Oid;
use alluvium_ddl::settle_temporary_index;
use alluvium_vector::{MAX_PENDING_ROWS, STEP_ROWS, Step};

use super::step_session::{STEP_TIMEOUT_US, StepSession};
use crate::{Session, SessionContext};

/// Rows that a writer places for each that it has added, at most. It makes up for the writers that found a step running.
const REPAYMENT: usize = 2;

/// The number of steps that a transaction owes, by table and index.
pub(crate) type OwedSteps = BTreeMap<(Oid, Oid), usize>;

impl SessionContext {
    pub(crate) fn owe_step(&self, table: Oid, index: Oid) {
        // The commit must leave the socket's thread.
        self.note_work(true, false);
        *self.owed_steps.lock().entry((table, index)).or_default() += 1;
    }

    /// Ends the debts of the running transaction, and returns them.
    pub(crate) fn take_owed_steps(&self) -> OwedSteps {
        if self.is_heavy() { std::mem::take(&mut *self.owed_steps.lock()) } else { OwedSteps::new() }
    }

    /// Runs the steps of a transaction that has committed.
    pub(crate) fn run_owed_steps(&self, owed: OwedSteps) {
        for ((table, index), steps) in owed {
            if let Err(error) = self.repay(table, index, steps) {
                // The background task meets the same error, and logs it.
                tracing::debug!(index, sqlstate = error.code(), "a writer's step of a vector index failed");
            }
        }
    }

    fn repay(&self, table: Oid, index: Oid, steps: usize) -> Result<()> {
        let session = StepSession::open(&self.server, (self.database, table, index), &self.interrupt, STEP_TIMEOUT_US)?;
        let Some(mut session) = session else { return Ok(()) };
        // A split counts as one row.
        let (mut rows_left, mut has_placed) = (steps.saturating_mul(STEP_ROWS * REPAYMENT), true);
        while rows_left > 0 && self.interrupt.reason().is_none() {
            if has_placed && !session.has_more_pending_than(MAX_PENDING_ROWS)? {
                break;
            }
            let rows;
            (rows, has_placed) = match session.step()? {
                Step::Placed { rows } => (rows.max(1), true),
                Step::Reshaped => (1, false),
                Step::Idle | Step::Busy | Step::Stuck(_) => break,
            };
            rows_left = rows_left.saturating_sub(rows);
        }
        Ok(())
    }
}

impl Session {
    /// Runs the steps that are owed to temporary tables, before the commit: no other session can read these.
    pub(crate) fn settle_temporary_indexes(&mut self) -> Result<()> {
        let owed: Vec<(Oid, Oid)> = self.context.owed_steps.lock().keys().copied().collect();
        for (table, index) in owed {
            let catalog = self.context.catalog()?;
            if catalog.table(table).is_some_and(|table| catalog.is_temporary(table.schema)) {
                self.context.owed_steps.lock().remove(&(table, index));
                self.runner()?.with_ddl(|context| settle_temporary_index(context, table, index))?;
            }
        }
        Ok(())
    }
}
