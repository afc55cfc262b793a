//! Backpressure on the writers of vector indexes. Every search reads all pending entries, so these must not grow without bound.
//!
//! A transaction *owes* one step for every [`STEP_ROWS`] entries that it adds. After its commit it runs them, as long as more than
//! [`MAX_PENDING_ROWS`] are pending and no other step is running. It has no locks then, and no failure reaches its client.

use std::collections::BTreeMap;
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_catalog::Oid;
use alluvium_ddl::settle_temporary_index;
use alluvium_executor::table::OweVectorStep;
use alluvium_session::{Runner, SessionContext, TransactionExtension};
use alluvium_vector::{MAX_PENDING_ROWS, STEP_ROWS, Step};

use super::step_session::{IndexAddress, STEP_TIMEOUT_US, StepSession};

/// The maximum number of pending rows that a writer places in the index for each row that it has added. The surplus
/// makes up for writers that found a step already running.
const REPAYMENT: usize = 2;

/// The number of vector index maintenance steps that a transaction must run, by table and index.
#[derive(Default)]
pub(crate) struct OwedSteps(BTreeMap<(Oid, Oid), usize>);

impl OwedSteps {
    pub fn add(&mut self, step: &OweVectorStep) {
        *self.0.entry((step.table, step.index)).or_default() += 1;
    }
}

impl TransactionExtension for OwedSteps {
    /// Runs the pending maintenance of vector indexes on temporary tables, which no other session can read.
    fn before_commit(&mut self, context: &Arc<SessionContext>) -> Result<()> {
        let owed: Vec<(Oid, Oid)> = self.0.keys().copied().collect();
        for (table, index) in owed {
            let catalog = context.catalog()?;
            if catalog.table(table).is_some_and(|table| catalog.is_temporary(table.schema)) {
                self.0.remove(&(table, index));
                Runner::of(context.clone())?.with_ddl(|context| settle_temporary_index(context, table, index))?;
            }
        }
        Ok(())
    }

    fn committed(self: Box<Self>, context: &SessionContext) {
        for ((table, index), steps) in self.0 {
            if let Err(error) = repay(context, table, index, steps) {
                // The background task meets the same error, and logs it.
                tracing::debug!(index, sqlstate = error.code(), "a writer's step of a vector index failed");
            }
        }
    }
}

fn repay(context: &SessionContext, table: Oid, index: Oid, steps: usize) -> Result<()> {
    let target = IndexAddress { database: context.database, table, index };
    let session = StepSession::open(&context.server, target, &context.interrupt, STEP_TIMEOUT_US)?;
    let Some(mut session) = session else { return Ok(()) };
    // A split counts as one row.
    let mut rows_left = steps.saturating_mul(STEP_ROWS * REPAYMENT);
    let mut has_placed = true;
    while rows_left > 0 && context.interrupt.reason().is_none() {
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
