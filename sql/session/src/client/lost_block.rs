//! Transaction blocks and requests that were lost with another compute.
//!
//! A lost block answers 40001 to everything but a full ROLLBACK, and every form of COMMIT fails in it. One error would not be enough.
//! On PostgreSQL a lost connection stays lost, so drivers ignore the errors of their own housekeeping, such as DEALLOCATE.
//!
//! The end of an inner transaction is the exception, and succeeds as if the loss had come a moment later. That is one ROLLBACK TO in
//! a block that had failed before the loss, and RELEASE as long as the client has got no error. An error there would do harm: Django
//! would swallow it and end the block without a COMMIT that could fail, and Laravel would never end the block.

use alluvium_base::connection::lost_request;
use alluvium_base::error::{Result, SqlError};
use alluvium_base::store::TransactionOptions;

use super::Session;
use super::block::Block;
use crate::format::isolation_name;

/// The client's knowledge of a lost transaction block.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Loss {
    /// The client believes that the block is running.
    Untold,
    /// The client has got an ordinary error before the loss, and has not rolled back to a savepoint since.
    AfterError,
    /// The client has got 40001 in the block.
    Told,
}

impl Session {
    /// Puts the session into a transaction block that was lost. `had_failed` says that it had failed before.
    pub fn enter_lost_block(&mut self, had_failed: bool) -> Result<()> {
        self.abort_transaction();
        let context = &self.context;
        let options = TransactionOptions { read_only: true, ..TransactionOptions::default() };
        context.begin_transaction(context.server.store.begin(options, context.interrupt.clone())?);
        context.abort();
        self.block = Block::Failed(None);
        self.loss = Some(if had_failed { Loss::AfterError } else { Loss::Untold });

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

    /// Returns the error of a lost block, until the block ends. It must replace any other error.
    pub fn error_of_lost_block(&self) -> Option<SqlError> {
        self.loss.map(|_| lost_request())
    }

    /// Whether the block is lost, and its client believes that it is running.
    pub(super) fn is_loss_untold(&self) -> bool {
        self.loss == Some(Loss::Untold)
    }

    /// Notes that the statement which fails next has been lost. If it is in a transaction block, that block is lost with it.
    pub fn lose_statement(&mut self) {
        self.loss = Some(Loss::Told);
    }

    /// Makes every statement but BEGIN, COMMIT and ROLLBACK fail with [`lost_request`], or ends that.
    pub fn refuse_statements(&mut self, on: bool) {
        self.refuses_statements = on;
    }
}
