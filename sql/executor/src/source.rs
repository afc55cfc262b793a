//! [`Source`]: the rows of a plan that has been started.

use alluvium_base::error::Result;
use alluvium_types::Row;

use crate::{Execution, Finished};

/// The rows of a statement that has been started.
pub enum Source {
    /// A query, which runs as rows are asked for. Its statement stays open, whatever others run beside it.
    Execution(Execution),
    /// A statement that writes rows, and has done all its work first.
    Finished(Finished),
}

impl Source {
    /// Puts the next row into `row`. Returns false at the end.
    #[inline]
    pub fn next(&mut self, row: &mut Row) -> Result<bool> {
        match self {
            Self::Execution(execution) => execution.next(row),
            Self::Finished(finished) => finished.next(row),
        }
    }

    /// The number of rows that the statement has changed, if it is a data change.
    #[inline]
    pub fn rows_affected(&self) -> Option<u64> {
        match self {
            Self::Execution(execution) => execution.rows_affected(),
            Self::Finished(finished) => finished.rows_affected(),
        }
    }
}
