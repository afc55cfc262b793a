//! [`Source`]: the rows of a plan that has been started.

use alluvium_base::error::Result;
use alluvium_base::store::LockWait;
use alluvium_types::Row;

use crate::{Execution, Finished};

/// The rows of a statement that has been started.
pub enum Source {
    /// A query, which runs as rows are asked for. Its statement stays open, whatever others run beside it.
    Execution(Execution),
    /// A statement that writes rows, and does all its work when its first row is asked for. The execution owns its statement.
    Change(Execution),
    /// A statement that writes rows, and has done all its work first.
    Finished(Finished),
}

/// The outcome of [`Source::next_or_queue`].
pub enum Step {
    /// The next row has been stored.
    Row,
    /// There are no more rows.
    End,
    /// The statement has queued for a row lock. The same call continues it, after this wait or after an interrupt.
    Queued(LockWait),
}

impl Source {
    /// Puts the next row into `row`. Returns false at the end.
    #[inline]
    pub fn next(&mut self, row: &mut Row) -> Result<bool> {
        match self {
            Self::Execution(execution) => execution.next(row),
            Self::Change(execution) => {
                let finished = execution.run_out()?;
                self.complete(finished, row)
            }
            Self::Finished(finished) => finished.next(row),
        }
    }

    /// Ends a change that has run out, and returns its first row.
    fn complete(&mut self, finished: Finished, row: &mut Row) -> Result<bool> {
        let Self::Change(execution) = std::mem::replace(self, Self::Finished(finished)) else {
            unreachable!("only a change is completed")
        };
        execution.complete()?;
        self.next(row)
    }

    /// Does the work of [`Source::next`]. If `may_queue` and the plan [allows it](crate::Prepared::can_queue), it returns instead
    /// of blocking on a row lock.
    #[inline]
    pub fn next_or_queue(&mut self, row: &mut Row, may_queue: bool) -> Result<Step> {
        let execution = self.execution().filter(|execution| may_queue && execution.can_queue);
        let is_open = execution.inspect(|execution| execution.context.lock_queue.open()).is_some();
        let next = self.next(row);
        if is_open && let Some(wait) = self.execution().and_then(|execution| execution.context.lock_queue.close()) {
            assert!(next.is_err(), "an operator has ignored a queued request");
            return Ok(Step::Queued(wait));
        }
        Ok(if next? { Step::Row } else { Step::End })
    }

    /// Returns the execution, unless the statement has done its work.
    #[inline]
    pub fn execution(&self) -> Option<&Execution> {
        match self {
            Self::Execution(execution) | Self::Change(execution) => Some(execution),
            Self::Finished(_) => None,
        }
    }

    /// The number of rows that the statement has changed, if it is a data change.
    #[inline]
    pub fn rows_affected(&self) -> Option<u64> {
        match self {
            Self::Execution(execution) | Self::Change(execution) => execution.rows_affected(),
            Self::Finished(finished) => finished.rows_affected(),
        }
    }
}
