//! [`Session`]: the part of a session that follows the messages of its client: transaction blocks, prepared statements, portals and COPY.

mod block;
pub(crate) mod connect;
mod connection_log;
pub(crate) mod copy;
mod current_reads;
mod cursors;
mod first_password;
mod forwarded;
mod function_call;
mod log_event;
mod login_triggers;
pub(crate) mod lost_block;
mod movable;
pub(crate) mod portal;
mod prepared;
mod prospect;
pub(crate) mod resume;
mod simple;
mod spare_eval;
pub(crate) mod statement_log;
mod system_settings;
mod templates;
mod temporary;
mod timing;
pub(crate) mod utility;
mod verification;

use std::borrow::Cow;
use std::sync::Arc;

use alluvium_base::error::SqlError;
use alluvium_notifications::Notification;
use alluvium_storage::Lsn;

pub use self::block::PipelineEffect;
use self::block::{Block, TransactionStart};
use self::copy::from::CopyInProgress;
use self::copy::new_files::FailedFiles;
use self::lost_block::Loss;
use self::movable::UnplannedStatement;
use self::portal::UnnamedPortal;
use self::spare_eval::SpareEval;
use self::statement_log::LoggedRequest;
use self::timing::Uncommitted;
use crate::context::SessionContext;
use crate::features::notices::Notice;
use crate::format::{Severity, TransactionStatus};
use crate::plans::prepared::NamedStatement;

/// One client's session.
pub struct Session {
    pub(crate) context: Arc<SessionContext>,
    pub(crate) block: Block,
    /// The unnamed statement of the protocol. The named ones are in the context, where functions can list them.
    unnamed_statement: Option<Arc<NamedStatement>>,
    /// The unnamed statement that a resumed session has not used yet. It excludes `unnamed_statement`.
    unplanned_unnamed: Option<Box<UnplannedStatement>>,
    /// The unnamed portal. The named ones are in the context, where routines can open cursors.
    unnamed_portal: UnnamedPortal,
    spare_eval: SpareEval,
    /// The start of the last transaction.
    last_start: Option<TransactionStart>,
    pub(crate) copy_in: Option<CopyInProgress>,
    commit_lsn: Option<Lsn>,
    /// Whether the transaction was asked to be deferrable.
    deferrable: Option<bool>,
    /// Whether an Execute message has completed since the last Sync. Further statements are in an implicit transaction block.
    in_pipeline: bool,
    failed_files: FailedFiles,
    /// The running request, if its end may have to be logged.
    logged: Option<LoggedRequest>,
    uncommitted: Option<Uncommitted>,
    /// The catalog version at which the session last applied the values of ALTER SYSTEM.
    settings_version: u64,
    /// Whether the database had an event trigger on `login` when the session began.
    has_login_triggers: bool,
    /// Whether a portal has been made or run since the last Sync, COMMIT, ROLLBACK or error.
    has_open_work: bool,
    /// The number of fetches since the last Sync, end of a Query message, or error.
    fetches_in_group: u32,
    /// The client's knowledge of the failed block, if that was lost with another compute.
    loss: Option<Loss>,
    /// Whether statements fail because they belong to a request that cannot be repeated.
    refuses_statements: bool,
}

impl Session {
    /// The state that the statements of this session share.
    pub fn context(&self) -> &Arc<SessionContext> {
        &self.context
    }

    /// Takes the LSN of a commit that has not been acknowledged to the client. The caller must wait until it is durable
    /// before acknowledging it.
    pub fn take_commit_lsn(&mut self) -> Option<Lsn> {
        self.commit_lsn.take()
    }

    /// Whether [`Session::take_commit_lsn`] would return an LSN.
    #[inline]
    pub fn has_unacknowledged_commit(&self) -> bool {
        self.commit_lsn.is_some()
    }

    /// Notices since the last call, those below `client_min_messages` left out.
    pub fn take_notices(&mut self) -> Vec<Notice> {
        self.context.take_notices()
    }

    /// Status for ReadyForQuery.
    pub fn transaction_status(&self) -> TransactionStatus {
        match self.block.status() {
            TransactionStatus::Failed if self.loss == Some(Loss::Untold) => TransactionStatus::InTransaction,
            status => status,
        }
    }

    /// Whether some work waits until the client has its answers, such as the storing of a replication slot's position.
    #[inline]
    pub fn awaits_delivery(&self) -> bool {
        self.context.connection.extensions.list().iter().any(|extension| extension.awaits_delivery())
    }

    /// Does that work. It may block. The caller must know that the client has received all answers so far.
    pub fn confirm_delivery(&self) -> alluvium_base::error::Result<()> {
        let extensions = self.context.connection.extensions.list();
        extensions.iter().try_for_each(|extension| extension.confirm_delivery(&self.context))
    }

    /// Ends the session: rolls back, drops its temporary objects and leaves the activity table.
    pub fn close(&mut self) {
        self.count_without_commit();
        self.end_portals();
        self.copy_in = None;
        self.abort_transaction();
        self.context.close();
    }

    pub(crate) fn notify(&self, severity: Severity, notice: SqlError) {
        self.context.notify(severity, notice);
    }

    /// Whether [`Session::close`] may take more than microseconds, so that it needs a thread that may block.
    pub fn close_may_wait(&self) -> bool {
        !self.commit_is_quick() || self.context.close_may_wait()
    }

    /// Whether no transaction is running, not even an implicit one.
    pub fn is_idle(&self) -> bool {
        self.block.is_idle()
    }

    /// Whether a statement has run in the transaction, which may therefore have a snapshot.
    pub fn has_run_statement(&self) -> bool {
        self.block.has_started()
    }

    /// Whether the transaction has a savepoint.
    pub fn is_in_subtransaction(&self) -> bool {
        self.block.savepoints() > 0
    }

    /// An error that names the files which COPY with NEW_FILES has skipped as failed, if there are any. It is for a caller that cannot
    /// show warnings. `tag` is the outcome of the command, whose work has committed.
    pub fn failed_files_error(&self, tag: &str) -> Option<SqlError> {
        self.failed_files.error(tag)
    }

    /// Notifications for the client, in the order of their commits; none amid a transaction. A call returns about 1 MiB at most,
    /// and wakes the idle session again if more remain.
    pub fn take_notifications(&self) -> Vec<Notification> {
        if self.block.is_idle() { self.context.connection.listener.take() } else { Vec::new() }
    }

    /// Converts the text of a Query or Parse message to standard string syntax, which the other methods require. It
    /// changes only if the session has `standard_conforming_strings = off`.
    #[inline]
    pub fn conforming<'t>(&self, text: &'t str) -> Cow<'t, str> {
        self.context.conforming(text)
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.close();
    }
}
