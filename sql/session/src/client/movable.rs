//! The calls by which the connection of a gateway keeps its session able to move to another compute.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_syntax::ast::TransactionModes;

use super::Session;
use super::block::Block;
use crate::context::mobility::{ReceiptWriter, StateChanges};

/// The unnamed statement of a resumed session, before its first use. Most clients replace it without using it again.
pub(super) struct UnplannedStatement {
    text: String,
    hints: Vec<u32>,
    signature: u32,
}

impl Session {
    /// Makes each later commit of the session carry a receipt from `receipts`. It may be called only once.
    pub fn make_movable(&mut self, receipts: Arc<dyn ReceiptWriter>) {
        self.context.set_receipt_writer(receipts);
    }

    /// Returns the changes of the session's state since the last call, as if the open transaction had been rolled back. It may be
    /// called between any two statements or fetches, and does not block.
    pub fn export_changes(&mut self) -> StateChanges {
        self.note_block_modes();
        self.context.export_changes()
    }

    /// Records the modes of the open transaction block, for an AND CHAIN on another compute.
    pub(super) fn note_block_modes(&self) {
        if let Some(mobility) = self.context.connection.mobility.get()
            && let (Block::Explicit(_), Some(runner)) = (&self.block, self.block.runner())
        {
            let options = runner.transaction.options();
            let isolation = Some(options.isolation);
            let read_only = Some(options.read_only);
            *mobility.modes.lock() = TransactionModes { isolation, read_only, deferrable: self.deferrable };
        }
    }

    /// Whether, outside a transaction block, a portal has been bound or run since the last Sync and no commit has followed.
    /// Another compute could not continue the session from this point.
    pub fn has_unfinished_work(&self) -> bool {
        let Self {
            block,
            has_open_work,
            fetches_in_group: _,
            // These belong to a block or to open work.
            unnamed_portal: _,
            copy_in: _,
            // These are exported.
            context: _,
            deferrable: _,
            // The gateway keeps these.
            unnamed_statement: _,
            unplanned_unnamed: _,
            loss: _,
            refuses_statements: _,
            // These are transient.
            commit_lsn: _,
            in_pipeline: _,
            failed_files: _,
            logged: _,
            uncommitted: _,
            settings_version: _,
            spare_eval: _,
            last_start: _,
            has_login_triggers: _,
        } = self;
        *has_open_work && matches!(block, Block::Idle | Block::Implicit(_))
    }

    /// Returns a hash of the parameter and result types of the unnamed statement, if there is one. All releases agree on it.
    pub fn unnamed_signature(&self) -> Option<u32> {
        let planned = self.unnamed_statement.as_ref().map(|named| named.prepared.signature());
        planned.or_else(|| Some(self.unplanned_unnamed.as_ref()?.signature))
    }

    /// Restores the unnamed statement from its Parse message. It is planned at its first use, which fails with 0A000 unless it
    /// still has this signature.
    pub fn restore_unnamed(&mut self, text: &str, hints: &[u32], signature: u32) {
        self.unnamed_statement = None;
        self.unplanned_unnamed =
            Some(Box::new(UnplannedStatement { text: text.to_owned(), hints: hints.to_vec(), signature }));
    }

    /// Whether Bind or Describe of a statement would have to plan it first, which may block.
    #[inline]
    pub fn must_plan(&self, statement: &str) -> bool {
        statement.is_empty() && self.unplanned_unnamed.is_some()
    }

    /// Plans the restored unnamed statement. After an error it stays as it was.
    #[cold]
    pub(super) fn plan_unnamed(&mut self) -> Result<()> {
        let Some(unplanned) = self.unplanned_unnamed.take() else { return Ok(()) };
        let mut outcome = self.prepare("", &unplanned.text, &unplanned.hints);
        if outcome.is_ok() && self.unnamed_signature() != Some(unplanned.signature) {
            outcome = Err(SqlError::result_type_changed());
        }
        if outcome.is_err() {
            self.unnamed_statement = None;
            self.unplanned_unnamed = Some(unplanned);
        }
        outcome
    }
}
