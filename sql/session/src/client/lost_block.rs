//! Transaction blocks and requests that were lost with another compute.
//!
//! A lost block is a failed block whose client may not know of the failure yet. Until it has been told, the block has the status
//! of a running one, and answers 40001 to everything but ROLLBACK.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TransactionOptions;

use super::Session;
use super::block::Block;
use crate::format::isolation_name;

/// The client's knowledge of a lost transaction block.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Loss {
    /// The client believes that the block is running.
    Untold,
    /// The client has got an error in the block.
    Told,
}

/// Returns the error 40001 for work that was lost with its compute, and that has had no effect.
pub fn lost_request() -> SqlError {
    SqlError::new(SqlState::SERIALIZATION_FAILURE, "transaction was rolled back because its compute was lost")
        .with_detail("The session continues on a new connection to a compute.")
        .with_hint("The transaction might succeed if retried.")
}

impl Session {
    /// Puts the session into a transaction block that was lost. `is_told` says that the client knows that the block has failed.
    pub fn enter_lost_block(&mut self, is_told: bool) -> Result<()> {
        self.abort_transaction();
        let context = &self.context;
        let options = TransactionOptions { read_only: true, ..TransactionOptions::default() };
        context.begin_transaction(context.server.store.begin(options, context.interrupt.clone())?);
        context.abort();
        self.block = Block::Failed(None);
        self.loss = Some(if is_told { Loss::Told } else { Loss::Untold });

        // AND CHAIN reads the modes of a failed block from the settings.
        let modes = *context.mobility().modes.lock();
        let mut settings = context.settings();
        let isolation = modes.isolation.unwrap_or(settings.typed().default_isolation);
        let read_only =
            context.server.store.is_standby() || modes.read_only.unwrap_or(settings.typed().default_read_only);
        settings.overwrite_transaction_modes(isolation_name(isolation), read_only);
        settings.overwrite("transaction_deferrable", if modes.deferrable == Some(true) { "on" } else { "off" });
        self.deferrable = modes.deferrable;
        Ok(())
    }

    /// Returns the error of a lost block that the client has not got yet. It must replace any other error.
    /// [`Session::statement_failed`] and ROLLBACK end this state.
    pub fn untold_loss(&self) -> Option<SqlError> {
        (self.loss == Some(Loss::Untold)).then(lost_request)
    }

    /// Makes every statement but BEGIN, COMMIT and ROLLBACK fail with [`lost_request`], or ends that.
    pub fn refuse_statements(&mut self, on: bool) {
        self.refuses_statements = on;
    }
}
