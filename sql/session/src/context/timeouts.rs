//! The points at which the timeouts of a session begin and end. The timers themselves belong to the session's connection.

use std::sync::atomic::Ordering;
use std::time::Duration;

use super::SessionContext;

/// A running timer, which is cancelled when it is dropped.
pub(super) type RunningTimer = Box<dyn Send>;

/// A function that starts a timer for `transaction_timeout`. The timer interrupts the session after the given time.
pub(super) type TimerSource = Box<dyn Fn(Duration) -> RunningTimer + Send + Sync>;

impl SessionContext {
    /// Sets the function that starts the timers for `transaction_timeout`. Such a timer must interrupt the session after the given
    /// time, unless it has been dropped. Only the first call has an effect.
    pub fn set_transaction_timers(&self, source: TimerSource) {
        let _ = self.transaction_timers.set(source);
    }

    /// Starts or cancels the timer of the running transaction, according to `transaction_timeout`. As in PostgreSQL, the time counts
    /// from the moment at which the setting is no longer 0, and a change to another limit leaves a running timer alone.
    pub(super) fn follow_transaction_timeout(&self) {
        let Some(start_timer) = self.transaction_timers.get() else { return };
        let limit_ms = self.settings().typed().transaction_timeout_ms;
        let is_wanted = limit_ms > 0;
        if self.transaction.lock().as_ref().is_some_and(|state| state.timer.is_some() != is_wanted) {
            let timer = is_wanted.then(|| start_timer(Duration::from_millis(limit_ms)));
            self.running().timer = timer;
        }
    }

    /// Whether the session runs work to which `statement_timeout` does not apply.
    pub fn is_statement_timeout_suspended(&self) -> bool {
        self.statement.is_timeout_suspended.load(Ordering::Relaxed)
    }

    /// Runs work to which `statement_timeout` does not apply.
    pub(crate) fn without_statement_timeout<T>(&self, work: impl FnOnce() -> T) -> T {
        let earlier = self.is_statement_timeout_suspended();
        self.statement.is_timeout_suspended.store(true, Ordering::Relaxed);
        let result = work();
        self.statement.is_timeout_suspended.store(earlier, Ordering::Relaxed);
        result
    }
}
