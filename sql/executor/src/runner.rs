//! [`StatementRunner`]: the interface through which the executor runs nested statements.

use std::sync::Arc;

use super::{Context, DeletedKeys};
use crate::error::{Result, SqlError};

/// Runs statements on behalf of an execution, in its transaction and on its thread. They share its interrupt and its memory limit.
/// The execution's own statement may still be open; it does not see their writes.
pub trait StatementRunner: Send + Sync {
    /// Runs the referential actions for the keys that a statement has written, and checks or defers its deferrable constraints.
    fn run_after_statement(self: Arc<Self>, keys: DeletedKeys) -> Result<()>;
}

impl Context {
    /// Hands the work that an execution leaves for its end to the runner.
    #[inline]
    pub(crate) fn run_after_statement(&self) -> Result<()> {
        let Some(keys) = self.take_deleted_keys() else { return Ok(()) };
        let runner = self.exec().runner.clone();
        runner.ok_or_else(|| SqlError::internal("referential actions need a session"))?.run_after_statement(keys)
    }
}
