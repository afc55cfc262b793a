//! [`Timers`]: the timers that interrupt one session.
//!
//! Nearly every timer is dropped long before its deadline. Its start and its drop therefore change only the session's own list, and
//! neither the runtime's tasks nor its timer wheel, which all sessions share. One task looks at the list at the earliest deadline
//! that it was given, whether or not that timer still runs. So a busy session starts a task only each time that its timeout has passed,
//! and not for each statement.

use std::sync::Arc;
use std::time::Duration;

use alluvium_base::store::{Interrupt, InterruptReason};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use tokio::time::Instant;

/// The running timers of one session.
pub(super) struct Timers {
    interrupt: Arc<Interrupt>,
    /// Tells whether the session runs work to which the statement timeout does not apply.
    is_suspended: Box<dyn Fn() -> bool + Send + Sync>,
    /// A timer may start on a thread outside the runtime.
    runtime: Handle,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    running: Vec<Running>,
    last_number: u64,
    /// It is never later than the deadline of a running timer.
    next_look: Option<Look>,
}

struct Running {
    number: u64,
    deadline: Instant,
    limit: Duration,
    reason: InterruptReason,
}

/// A task that waits for a moment, and then calls [`Timers::expire`]. Dropping it cancels the task.
struct Look {
    at: Instant,
    task: JoinHandle<()>,
}

impl Drop for Look {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// A running timer. It raises no interrupt once it has been dropped.
pub(super) struct Timer {
    timers: Arc<Timers>,
    number: u64,
}

impl Drop for Timer {
    #[inline(never)]
    fn drop(&mut self) {
        self.timers.state.lock().running.retain(|running| running.number != self.number);
    }
}

impl Timers {
    pub(super) fn new(interrupt: Arc<Interrupt>, is_suspended: Box<dyn Fn() -> bool + Send + Sync>) -> Arc<Self> {
        Arc::new(Self { interrupt, is_suspended, runtime: Handle::current(), state: Mutex::default() })
    }

    /// Starts a timer that interrupts the session after `limit`.
    pub(super) fn start(self: &Arc<Self>, limit: Duration, reason: InterruptReason) -> Timer {
        let deadline = Instant::now() + limit;
        let mut state = self.state.lock();
        state.last_number += 1;
        let number = state.last_number;
        state.running.push(Running { number, deadline, limit, reason });
        if state.next_look.as_ref().is_none_or(|look| deadline < look.at) {
            state.next_look = Some(self.look_at(deadline));
        }
        Timer { timers: self.clone(), number }
    }

    #[cold]
    fn look_at(self: &Arc<Self>, at: Instant) -> Look {
        let timers = Arc::downgrade(self);
        // UNSUPERVISED: the task is only a timer.
        let task = self.runtime.spawn(async move {
            tokio::time::sleep_until(at).await;
            timers.upgrade().inspect(Self::expire);
        });
        Look { at, task }
    }

    /// Raises the interrupts of the timers that are due, and arranges the next look.
    fn expire(self: &Arc<Self>) {
        let is_suspended = (self.is_suspended)();
        let now = Instant::now();
        let mut state = self.state.lock();
        for due in state.running.iter_mut().filter(|running| running.deadline <= now) {
            if is_suspended && due.reason == InterruptReason::StatementTimeout {
                // The timer goes on after deferred work, because the commit may then wait for the log.
                due.deadline = now + due.limit;
            } else {
                self.interrupt.raise(due.reason);
            }
        }
        state.running.retain(|running| running.deadline > now);
        state.next_look = state.running.iter().map(|running| running.deadline).min().map(|at| self.look_at(at));
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use alluvium_base::store::InterruptReason::{StatementTimeout, TransactionTimeout};

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn timers(is_suspended: &'static AtomicBool) -> Arc<Timers> {
        Timers::new(Arc::default(), Box::new(|| is_suspended.load(Ordering::Relaxed)))
    }

    static NEVER: AtomicBool = AtomicBool::new(false);

    async fn is_raised_after(timers: &Timers, milliseconds: u64) -> bool {
        tokio::time::sleep(Duration::from_millis(milliseconds)).await;
        timers.interrupt.check().is_err()
    }

    #[tokio::test(start_paused = true)]
    async fn a_timer_keeps_its_own_deadline_after_earlier_and_later_ones() {
        for earlier_limit in [SECOND / 2, SECOND, 60 * SECOND] {
            let timers = timers(&NEVER);
            drop(timers.start(earlier_limit, StatementTimeout));
            assert!(!is_raised_after(&timers, 300).await);
            let _timer = timers.start(SECOND, StatementTimeout);
            assert!(!is_raised_after(&timers, 990).await, "{earlier_limit:?}");
            assert!(is_raised_after(&timers, 20).await, "{earlier_limit:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_transaction_times_out_among_short_statements() {
        let timers = timers(&NEVER);
        let _transaction = timers.start(5 * SECOND, TransactionTimeout);
        for _ in 0..7 {
            let _statement = timers.start(SECOND, StatementTimeout);
            assert!(!is_raised_after(&timers, 700).await);
        }
        assert!(is_raised_after(&timers, 110).await);
        assert!(timers.interrupt.ends_session());
    }

    #[tokio::test(start_paused = true)]
    async fn suspended_work_postpones_only_the_statement_timeout() {
        static IS_SUSPENDED: AtomicBool = AtomicBool::new(true);
        let [statement, transaction] = [(); 2].map(|()| timers(&IS_SUSPENDED));
        let _running = [statement.start(SECOND, StatementTimeout), transaction.start(SECOND, TransactionTimeout)];
        assert!(!is_raised_after(&statement, 2500).await);
        assert!(is_raised_after(&transaction, 0).await);
        IS_SUSPENDED.store(false, Ordering::Relaxed);
        assert!(is_raised_after(&statement, 600).await);
    }

    #[tokio::test(start_paused = true)]
    async fn many_statements_share_one_task_which_ends_with_the_session() {
        let tasks = || Handle::current().metrics().num_alive_tasks();
        let timers = timers(&NEVER);
        (0..1000).for_each(|_| drop(timers.start(60 * SECOND, StatementTimeout)));
        assert_eq!(tasks(), 1);
        drop(timers);
        tokio::time::sleep(SECOND).await;
        assert_eq!(tasks(), 0);
    }
}
