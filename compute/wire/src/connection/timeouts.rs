//! The timeouts of a session: timers that interrupt its work, and the limit of a wait for its client.

use std::time::Duration;

use alluvium_base::error::{SqlError, SqlState};
use alluvium_base::store::InterruptReason;
use alluvium_session::{OptionalFeature, SessionContext, TransactionStatus};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::runtime::Handle;
use tokio::time::Instant;

use super::Connection;

/// A task that interrupts a session when a timeout has passed. Dropping the timer cancels it.
pub(super) struct Timer(tokio::task::JoinHandle<()>);

impl Timer {
    /// Lets a session start a timer for each transaction to which the transaction timeout applies.
    pub(super) fn provide_for_transactions(context: &SessionContext) {
        let interrupt = context.interrupt.clone();
        // A transaction may begin on a thread outside the runtime.
        let runtime = Handle::current();
        context.set_transaction_timers(Box::new(move |limit| {
            let interrupt = interrupt.clone();
            // UNSUPERVISED: the task is only a timer.
            Box::new(Self(runtime.spawn(async move {
                tokio::time::sleep(limit).await;
                interrupt.raise(InterruptReason::TransactionTimeout);
            })))
        }));
    }
}

impl Drop for Timer {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> Connection<S> {
    /// Starts a timer for the statement timeout, if one is set.
    #[inline]
    pub(super) fn statement_timer(&self) -> Option<Timer> {
        if self.session.context().uses(OptionalFeature::StatementTimeout) { self.start_statement_timer() } else { None }
    }

    #[inline(never)]
    fn start_statement_timer(&self) -> Option<Timer> {
        let context = self.session.context();
        let limit_ms = context.settings().typed().statement_timeout_ms;
        (limit_ms > 0).then(|| {
            let context = context.clone();
            // UNSUPERVISED: the task is only a timer.
            Timer(tokio::spawn(async move {
                // The timer goes on after deferred work, because the commit may then wait for the log.
                while {
                    tokio::time::sleep(Duration::from_millis(limit_ms)).await;
                    context.is_statement_timeout_suspended()
                } {}
                context.interrupt.raise(InterruptReason::StatementTimeout);
            }))
        })
    }

    /// Returns the milliseconds for which the session may still wait for its client, or 0 for no limit, and the error to report then.
    pub(super) fn idle_limit(&mut self) -> (u64, fn() -> SqlError) {
        let context = self.session.context();
        if !context.uses(OptionalFeature::IdleTimeout) {
            return (0, idle_session_timeout);
        }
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
