//! Budgets, as a running statement meets them. The policy is a [`Governor`], which `compute/budgets` implements.
//!
//! A session's [`Interrupt`] carries its governor, and so do the interrupts of the work that it hands off. No code has to report its
//! work, because the governor is called from places that all work passes:
//!
//! | place | the governor |
//! |---|---|
//! | the start and the end of [`supervise`](crate::supervision::supervise) | counts CPU time and log |
//! | a poll of the interrupt, after [`Interrupt::request_budget_check`] | does the same, and may put the thread to sleep |
//! | each poll of a task on the columnar pool | may suspend the task |
//! | the examination of a memory account that has grown | may refuse the memory |
//!
//! A thread sleeps only in its own session's work. It never sleeps in another wait, in unsupervised work or in an
//! [`urgent`](crate::supervision::urgent) section.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::task::{Poll, Waker};
use std::time::Duration;

use crate::error::{Result, SqlError, SqlState};
use crate::interrupt::{Announcement, Interrupt, Wait};
use crate::supervision;

/// The CPU weight of a role that has none of its own.
pub const DEFAULT_WEIGHT: u32 = 100;
/// The time after which a sleeping thread checks its interrupt, even if it has not been woken.
const LONGEST_SLEEP: Duration = Duration::from_millis(100);

/// The budget of a role or a branch. Except for the weight, 0 means no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The role's share of the processor under contention, relative to other roles.
    pub cpu_weight: u32,
    /// The number of statements that may run at once.
    pub active: u32,
    /// The memory of all of the role's sessions together.
    pub memory_bytes: u64,
    /// The time for which one statement may run.
    pub time_ms: u64,
    /// The average rate at which the role may write log.
    pub log_bytes_per_s: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Self { cpu_weight: DEFAULT_WEIGHT, active: 0, memory_bytes: 0, time_ms: 0, log_bytes_per_s: 0 }
    }
}

/// The kind of work for which a session asks its budget.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// Work of some microseconds.
    Point,
    /// Any other work of a statement, on the session's own thread.
    Statement,
    /// A task that a running statement has handed to a pool of threads.
    Task,
    /// The first write of a transaction, or the next batch of a load.
    Log,
}

/// An event that a session reports to its governor, on the thread on which it happens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    /// The thread begins to work for the session.
    WorkBegins,
    /// The thread is still working for the session.
    WorkContinues,
    /// The session's own thread stops working for it.
    WorkEnds,
    /// A thread stops doing work that the session has handed off.
    DelegatedWorkEnds,
    /// A top-level statement begins.
    StatementBegins,
    /// The client's request has been answered.
    RequestEnds,
    /// The session no longer waits for the work that [`Governor::admits`] has deferred.
    WaitAbandoned,
    /// The session has ended. This event may be repeated.
    SessionEnds,
}

/// The budget of one session. No method waits.
pub trait Governor: Send + Sync {
    /// Records an event.
    fn note(&self, event: Event);

    /// Returns whether the work may run now. Otherwise the session is queued, and must ask again with a waker. That waker is woken
    /// when the answer may have changed, and soon after the session has been interrupted. Fails with 53000 if the queue is full.
    fn admits(&self, need: Need, waker: Option<&Waker>) -> Result<bool>;

    /// Returns whether the calling thread's work has taken too much CPU time to count as point work.
    fn is_long_work(&self) -> bool;

    /// Returns whether the session's group is being held to its share of the processor.
    fn is_slowed(&self) -> bool;

    /// Returns whether the session may keep its memory, and take `wanted_bytes` more.
    fn admits_memory(&self, wanted_bytes: usize) -> bool;
}

/// The connection between a session and its governor.
#[derive(Default)]
pub struct Budget {
    governor: OnceLock<Box<dyn Governor>>,
    /// Whether the governor is called. A server that uses no budgets pays only for the test of this flag.
    is_enabled: AtomicBool,
    limits_memory: AtomicBool,
    kept_bytes: AtomicUsize,
}

impl Budget {
    /// Sets the governor. It panics if there is one, because an interrupt can serve only one session with a budget.
    pub fn attach(&self, governor: Box<dyn Governor>) {
        assert!(self.governor.set(governor).is_ok(), "an interrupt enters a budget twice");
    }

    /// Decides whether the governor is called. It gets [`Event::SessionEnds`] in any case.
    pub fn set_enabled(&self, is_enabled: bool) {
        self.is_enabled.store(is_enabled, Relaxed);
    }

    /// Returns whether the governor is called.
    #[inline]
    pub fn is_enabled(&self) -> bool {
        self.is_enabled.load(Relaxed)
    }

    /// Decides whether the governor is asked when the session's memory grows.
    pub fn set_limits_memory(&self, limits_memory: bool) {
        self.limits_memory.store(limits_memory, Relaxed);
    }

    /// Records the memory that the session keeps between transactions. `count` is called only if the session has a memory limit.
    #[inline]
    pub fn report_kept_bytes(&self, count: impl FnOnce() -> usize) {
        if self.limits_memory() {
            self.kept_bytes.store(count(), Relaxed);
        }
    }

    /// Returns the last count of [`Budget::report_kept_bytes`].
    pub fn kept_bytes(&self) -> usize {
        self.kept_bytes.load(Relaxed)
    }

    #[inline]
    pub(crate) fn limits_memory(&self) -> bool {
        self.limits_memory.load(Relaxed)
    }

    #[inline]
    pub(crate) fn governor(&self) -> Option<&dyn Governor> {
        if self.is_enabled.load(Relaxed) { self.attached() } else { None }
    }

    /// Returns the governor even if it is disabled. The call is cold, to keep the callers' code for budgets out of their usual path.
    #[cold]
    fn attached(&self) -> Option<&dyn Governor> {
        self.governor.get().map(|governor| &**governor)
    }

    /// Reports an event to the governor.
    #[inline]
    pub fn note(&self, event: Event) {
        if (self.is_enabled.load(Relaxed) || matches!(event, Event::SessionEnds))
            && let Some(governor) = self.attached()
        {
            governor.note(event);
        }
    }

    /// Returns whether the work may run now. Otherwise the caller must await [`Interrupt::admission`].
    #[inline]
    pub fn admits(&self, need: Need) -> Result<bool> {
        self.governor().map_or(Ok(true), |governor| governor.admits(need, None))
    }

    /// Returns whether the session's group is being held to its share of the processor.
    pub fn is_slowed(&self) -> bool {
        self.governor().is_some_and(|governor| governor.is_slowed())
    }

    pub(crate) fn refuses_memory(&self, wanted_bytes: usize) -> bool {
        self.limits_memory() && self.governor().is_some_and(|governor| !governor.admits_memory(wanted_bytes))
    }
}

/// Returns the error of a statement whose role holds too much memory, 53200.
#[cold]
pub(crate) fn out_of_memory() -> SqlError {
    SqlError::new(SqlState::OUT_OF_MEMORY, "out of memory")
        .with_detail("The statement would exceed the memory budget of its role or its branch.")
}

impl Interrupt {
    /// Resolves when the budget admits the work, or fails when the statement is interrupted. The wait takes no thread.
    pub async fn admission(&self, need: Need) -> Result<()> {
        let _wait = self.waiting(Wait::Budget);
        std::future::poll_fn(|task| self.poll_admission(need, task.waker())).await
    }

    /// Blocks until the budget admits the work, or fails when the statement is interrupted. It returns at once in a place where the
    /// thread must not sleep.
    #[inline]
    pub fn await_budget(&self, need: Need) -> Result<()> {
        match self.budget.governor() {
            Some(governor) if self.may_sleep() => {
                governor.note(Event::WorkContinues);
                self.sleep_until_admitted(need)
            }
            _ => Ok(()),
        }
    }

    /// Answers [`Interrupt::request_budget_check`] at a poll of the interrupt.
    pub(crate) fn check_budget(&self, is_new_request: bool) -> Result<()> {
        let Some(governor) = self.budget.governor() else { return Ok(()) };
        if is_new_request && supervision::is_current(self) {
            governor.note(Event::WorkContinues);
        }
        if self.is_delegate() {
            return Ok(());
        }
        if !self.may_sleep() {
            // Otherwise a statement that mostly commits or waits would seldom be slowed.
            if governor.is_slowed() {
                self.defer_budget_check();
            }
            return Ok(());
        }
        governor.note(Event::WorkContinues);
        if governor.is_long_work() { self.sleep_until_admitted(Need::Statement) } else { Ok(()) }
    }

    fn may_sleep(&self) -> bool {
        !supervision::is_urgent() && supervision::is_current(self) && !self.is_delegate() && !self.is_waiting()
    }

    fn sleep_until_admitted(&self, need: Need) -> Result<()> {
        if self.budget.admits(need)? {
            return Ok(());
        }
        // The worker is given away, but the statement does not count as long. Other roles share its plan, and would lose the point path.
        self.announce(Announcement::LongWork);
        let _wait = self.waiting(Wait::Budget);
        let waker = crate::blocking::waker();
        loop {
            if let Poll::Ready(outcome) = self.poll_admission(need, &waker) {
                // This wait may have consumed the wake-up of a caller that is about to park.
                waker.wake();
                return outcome;
            }
            std::thread::park_timeout(LONGEST_SLEEP);
        }
    }

    /// Asks the governor again for work that it has deferred.
    pub(crate) fn poll_admission(&self, need: Need, waker: &Waker) -> Poll<Result<()>> {
        let Some(governor) = self.budget.governor() else { return Poll::Ready(Ok(())) };
        match self.check().and_then(|()| governor.admits(need, Some(waker))) {
            Ok(true) => Poll::Ready(Ok(())),
            Ok(false) => Poll::Pending,
            Err(error) => {
                governor.note(Event::WaitAbandoned);
                Poll::Ready(Err(error))
            }
        }
    }
}
