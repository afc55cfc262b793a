//! The timeouts of a session: timers that interrupt its work, and the limit of a wait for its client.

use std::sync::Arc;
use std::time::Duration;

use alluvium_base::error::{SqlError, SqlState};
use alluvium_base::store::{Interrupt, InterruptReason};
use alluvium_session::{SessionContext, TransactionStatus};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::Instant;

use super::Connection;

/// A task that interrupts a session when a timeout has passed. Dropping the timer cancels it.
pub(super) struct Timer(tokio::task::JoinHandle<()>);

impl Timer {
    /// Starts a timer for the transaction timeout, if one is set. It is for work that belongs to no statement.
    pub(super) fn of_transaction(context: &Arc<SessionContext>) -> Option<Self> {
        let transaction_ms = context.settings().typed().transaction_timeout_ms;
        Self::start(context, transaction_ms, 0)
    }

    /// Starts a timer, unless both timeouts are 0.
    fn start(context: &Arc<SessionContext>, transaction_ms: u64, statement_ms: u64) -> Option<Self> {
        (transaction_ms > 0 || statement_ms > 0).then(|| {
            let context = context.clone();
            // UNSUPERVISED: the task is only a timer.
            Self(tokio::spawn(async move {
                let transaction = async {
                    // A procedure may commit meanwhile, and its next transaction has the whole time again.
                    while let left_ms @ 2.. = context.transaction_time_left_ms(transaction_ms) {
                        tokio::time::sleep(Duration::from_millis(left_ms)).await;
                    }
                    context.interrupt.raise(InterruptReason::TransactionTimeout);
                };
                let statement = async {
                    tokio::time::sleep(Duration::from_millis(statement_ms)).await;
                    context.interrupt.raise(InterruptReason::StatementTimeout);
                    // The transaction can outlast this, because a routine may catch the error, or a COPY may wait for its client.
                    std::future::pending::<()>().await;
                };
                tokio::select! {
                    biased;
                    () = transaction, if transaction_ms > 0 => {}
                    () = statement, if statement_ms > 0 => {}
                }
            }))
        })
    }
}

impl Drop for Timer {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> Connection<S> {
    /// Starts a timer for the statement timeout and the transaction timeout, if either is set.
    pub(super) fn statement_timer(&self) -> Option<Timer> {
        let context = self.session.context();
        let (transaction_ms, statement_ms) = {
            let settings = context.settings();
            (settings.typed().transaction_timeout_ms, settings.typed().statement_timeout_ms)
        };
        Timer::start(context, transaction_ms, statement_ms)
    }

    /// Returns the milliseconds for which the session may still wait for its client, or 0 for no limit, and the error to report then.
    pub(super) fn idle_limit(&mut self) -> (u64, fn() -> SqlError) {
        let context = self.session.context();
        let settings = context.settings();
        let typed = settings.typed();
        let (limit_ms, too_long): (u64, fn() -> SqlError) = match self.session.transaction_status() {
            TransactionStatus::Idle => (typed.idle_session_timeout_ms, idle_session_timeout),
            TransactionStatus::InTransaction | TransactionStatus::Failed => {
                (typed.idle_in_transaction_session_timeout_ms, idle_in_transaction_timeout)
            }
        };
        let mut left_ms = 0;
        if limit_ms > 0 {
            // Notifications, late cancels and the ticks of a gateway's session interrupt the wait, and must not restart the timeout.
            let idle_time = match &self.attachment {
                Some(attachment) => attachment.idle_time(),
                None => self.idle_since.get_or_insert_with(Instant::now).elapsed(),
            };
            left_ms = limit_ms.saturating_sub(idle_time.as_millis() as u64).max(1);
        }
        // The status does not show an implicit transaction that waits for its Sync.
        if typed.transaction_timeout_ms > 0 && !self.session.is_idle() {
            let transaction_ms = context.transaction_time_left_ms(typed.transaction_timeout_ms);
            if left_ms == 0 || transaction_ms <= left_ms {
                return (transaction_ms, Interrupt::transaction_timeout);
            }
        }
        (left_ms, too_long)
    }
}

fn idle_session_timeout() -> SqlError {
    SqlError::new(SqlState::new("57P05"), "terminating connection due to idle-session timeout")
}

fn idle_in_transaction_timeout() -> SqlError {
    let text = "terminating connection due to idle-in-transaction timeout";
    SqlError::new(SqlState::IDLE_IN_TRANSACTION_SESSION_TIMEOUT, text)
}
