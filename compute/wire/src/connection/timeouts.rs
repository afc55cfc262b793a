//! The timeouts of a session: timers that interrupt its work, and the limit of a wait for its client.

use std::sync::Arc;
use std::time::Duration;

use alluvium_base::error::{SqlError, SqlState};
use alluvium_base::store::InterruptReason;
use alluvium_session::{OptionalFeature, SessionContext, TransactionStatus};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::Instant;

use super::Connection;
use super::timers::{Timer, Timers};

/// Returns the timers of a new session, and lets it start one for each transaction to which the transaction timeout applies.
pub(super) fn provide_timers(context: &Arc<SessionContext>) -> Arc<Timers> {
    // The context keeps the timers alive.
    let weak_context = Arc::downgrade(context);
    let is_suspended = move || weak_context.upgrade().is_some_and(|context| context.is_statement_timeout_suspended());
    let timers = Timers::new(context.interrupt.clone(), Box::new(is_suspended));
    let kept = timers.clone();
    context.set_transaction_timers(Box::new(move |limit| {
        Box::new(kept.start(limit, InterruptReason::TransactionTimeout))
    }));
    timers
}

impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> Connection<S> {
    /// Starts a timer for the statement timeout, if one is set.
    #[inline]
    pub(super) fn statement_timer(&self) -> Option<Timer> {
        if self.session.context().uses(OptionalFeature::StatementTimeout) { self.start_statement_timer() } else { None }
    }

    #[inline(never)]
    fn start_statement_timer(&self) -> Option<Timer> {
        let limit_ms = self.session.context().settings().typed().statement_timeout_ms;
        (limit_ms > 0).then(|| self.timers.start(Duration::from_millis(limit_ms), InterruptReason::StatementTimeout))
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
