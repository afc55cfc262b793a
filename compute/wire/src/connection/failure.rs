//! The failure of a statement: its rollback, and the error that the client is told.

use alluvium_base::error::{SqlError, SqlState};
use alluvium_base::store::InterruptReason;
use alluvium_session::Severity;
use tokio::io::{AsyncRead, AsyncWrite};

use super::{Connection, End};
use crate::backend;

impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> Connection<S> {
    /// Fails the running statement, and tells the client. An error after which the session cannot go on ends it.
    ///
    /// The future is boxed, so that it does not enlarge those of statements that succeed.
    pub(super) fn fail_statement(&mut self, error: SqlError) -> impl Future<Output = Result<(), End>> + Send {
        Box::pin(async move {
            if self.must_abandon(&error) {
                return Err(End::Closed);
            }
            // The portals of a lost block are gone too, and the client must hear of the cause instead.
            let error = self.session.error_of_lost_block().filter(|_| !ends_session(&error)).unwrap_or(error);
            self.session.fail_request(&error);
            crate::logins::count_error(&error);
            // An error can tell of any commit that the session has seen, also in a transaction that holds locks.
            self.hooks.interrupt.dependencies.require_all();
            if self.hooks.interrupt.reason() == Some(InterruptReason::ClientGone) {
                return Err(End::Closed);
            }
            // The session's state is unknown after a panic, so nothing more runs in it.
            if self.hooks.has_panicked() {
                self.withdraw_all_answers();
                self.tell_notices();
                return Err(End::Fatal(error));
            }
            let error = self.roll_back_and_confirm(error).await;
            self.tell_notices();
            if ends_session(&error) {
                return Err(End::Fatal(error));
            }
            backend::error(&mut self.output, Severity::Error, &error, self.encoding);
            self.note_end_of_answer();
            Ok(())
        })
    }

    /// Rolls the statement back, and waits for the commits on which its error may depend. Returns the error to report:
    /// `error`, or the reason why the wait failed.
    pub(super) async fn roll_back_and_confirm(&mut self, error: SqlError) -> SqlError {
        // The rollback clears the interrupt. It comes first, so that other sessions do not wait for its locks meanwhile.
        let interrupted = self.hooks.interrupt.check();
        if self.session.commit_is_quick() {
            self.session.statement_failed();
        } else {
            // The writes and locks of a large transaction take long to free.
            tokio::task::block_in_place(|| self.session.statement_failed());
        }
        if self.session.context().may_answer() {
            return error;
        }
        // No other error may hide that the outcome of the session's own commit is unknown.
        if error.state() == SqlState::TRANSACTION_RESOLUTION_UNKNOWN {
            self.withdraw_all_answers();
            return error;
        }
        // A statement that has been cancelled or has timed out must not begin another wait.
        if let Err(reason) = interrupted {
            self.withdraw_answer();
            return reason;
        }
        // The statement's own timer has ended with it.
        let _timer = self.statement_timer();
        self.await_dependencies().await.err().unwrap_or(error)
    }
}

/// Whether the session cannot go on after an error.
fn ends_session(error: &SqlError) -> bool {
    matches!(
        error.state(),
        SqlState::ADMIN_SHUTDOWN
            | SqlState::TRANSACTION_TIMEOUT
            | SqlState::DATABASE_DROPPED
            | SqlState::TRANSACTION_RESOLUTION_UNKNOWN
    )
}
