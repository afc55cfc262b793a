//! CHECKPOINT.

use alluvium_base::error::{Result, SqlError, SqlState};

use super::{Utility, done};
use crate::{Session, Severity};

impl Session {
    /// Checks the privilege, and tells the client that there is nothing to write.
    pub(crate) fn checkpoint(&mut self) -> Result<Utility> {
        if !self.context.catalog()?.acts_as(self.context.role(), alluvium_catalog::CHECKPOINT_OID) {
            let message = "must be superuser or have privileges of pg_checkpoint to do CHECKPOINT";
            return Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
        }
        let message = "CHECKPOINT has nothing to do: a restart replays nothing";
        let notice = SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message)
            .with_detail("Commits are durable in the WAL; page servers apply it in the background.");
        self.notify(Severity::Notice, notice);
        done("CHECKPOINT")
    }
}
