//! Interrupts: query cancellation, timeouts and the memory limit. Running code polls one flag, and waiting code is woken by one
//! mechanism.

use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use parking_lot::Mutex;

use crate::budget::{self, Budget};
use crate::error::{Result, SqlError, SqlState};
use crate::memory::{self, Account};
use crate::store::SessionDependencies;
use crate::usage::{CpuMeter, Usage};
pub use crate::wait::Wait;

/// The state of the interrupt flag that makes the next poll check the memory limit, the budget and whether the statement is
/// overdue. Its value is lower than that of every interrupt reason.
const EXAMINE: u8 = 1;
/// The state of the interrupt flag when the statement has exceeded the memory limit.
const OUT_OF_MEMORY: u8 = 2;

/// The reasons for the state [`EXAMINE`], as bits: the memory has grown, the governor has asked for a check, or a check could not sleep.
const DUE_MEMORY: u8 = 1;
const DUE_BUDGET: u8 = 2;
const DUE_SLEEP: u8 = 4;

/// Why a statement must stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum InterruptReason {
    /// A cancel request of the user.
    UserCancel = 3,
    /// statement_timeout passed.
    StatementTimeout = 4,
    /// `alluvium.budget_time` passed. No exception handler catches its error.
    BudgetTime = 5,
    /// The server is stopping or the session was terminated.
    Shutdown = 6,
    /// transaction_timeout passed, which ends the session.
    TransactionTimeout = 7,
    /// The client has disconnected.
    ClientGone = 8,
}

/// The database and role of a session. A serializable transaction that keeps failing gets a turn to run alone, and the
/// login determines which other sessions that turn may delay.
#[derive(Clone, Copy, Debug, Default)]
pub struct Login {
    /// The OID of the database.
    pub database: u32,
    /// The OID of the login role.
    pub role: u32,
    /// Whether the login role is a superuser.
    pub is_superuser: bool,
}

/// An event that a session reports to its connection, through the [observer](Interrupt::set_observer) of its interrupt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Announcement {
    /// The client is to get the finished answers and the notices now, without waiting for the running statement.
    Output,
    /// The session is about to wait.
    Wait(Wait),
    /// The running statement is about to use its thread for more than a fraction of a millisecond.
    LongWork,
}

/// The work that an interrupt belongs to.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Owner {
    Session,
    /// Work that a statement has handed to other threads.
    Delegate,
    /// Such work from an urgent section, which the budget does not delay.
    UrgentDelegate,
}

/// A session's interrupt flag. Cheap to poll; a lock wait registers a waker.
pub struct Interrupt {
    /// The session's process number, or 0 if the interrupt belongs to no session.
    process: u32,
    login: Mutex<Option<Login>>,
    owner: Owner,
    reason: AtomicU8,
    /// The checks that the next poll must make.
    due: AtomicU8,
    /// The budget of the session, which the work that it hands off shares.
    pub budget: Arc<Budget>,
    /// Whether the last refusal of memory was that of the budget, and not that of the server's limit.
    is_over_budget: AtomicBool,
    /// Whether a thread is supervised with this interrupt. It has no meaning for work that was handed off.
    pub(crate) is_working: AtomicBool,
    /// The memory that the session holds.
    pub(crate) account: Arc<Account>,
    /// The interrupts of the work that the running statement has handed to other threads.
    delegates: Mutex<Vec<Weak<Interrupt>>>,
    /// The [`Wait`] of the running statement; 0 is none.
    wait: AtomicU8,
    /// lock_timeout in force, milliseconds; 0 is none.
    lock_timeout_ms: AtomicU64,
    /// deadlock_timeout in force, milliseconds.
    deadlock_timeout_ms: AtomicU64,
    /// The setting `log_lock_waits`.
    logs_lock_waits: AtomicBool,
    /// Whether the session is the victim of any deadlock that its lock waits are part of.
    loses_deadlocks: AtomicBool,
    /// Whether the row engine runs the subplans that were planned for the columnar engine.
    uses_only_row_engine: AtomicBool,
    waker: Mutex<Option<Box<dyn Fn() + Send>>>,
    /// Wakes the session while it waits for its client.
    idle_waker: OnceLock<Box<dyn Fn() + Send + Sync>>,
    observer: OnceLock<Box<dyn Fn(Announcement) + Send + Sync>>,
    /// Whether the next interrupt check must report to the connection that the statement is long-running.
    is_overdue: AtomicBool,
    /// Whether the statement has been reported as long-running since [`Interrupt::begin_work`].
    has_run_long: AtomicBool,
    /// The commits on which the session's snapshots and answers depend.
    pub dependencies: SessionDependencies,
    /// The session's counters of reads and writes.
    pub usage: Usage,
    /// Counts the CPU time of the columnar engine's threads for this session, once it is set.
    pub worker_cpu: OnceLock<Arc<CpuMeter>>,
}

impl Default for Interrupt {
    fn default() -> Self {
        Self {
            process: 0,
            login: Mutex::new(None),
            owner: Owner::Session,
            reason: AtomicU8::new(0),
            due: AtomicU8::new(0),
            budget: Arc::default(),
            is_over_budget: AtomicBool::new(false),
            is_working: AtomicBool::new(false),
            account: Arc::default(),
            delegates: Mutex::default(),
            wait: AtomicU8::new(0),
            lock_timeout_ms: AtomicU64::new(0),
            // Most lock waits are over by then.
            deadlock_timeout_ms: AtomicU64::new(20),
            logs_lock_waits: AtomicBool::new(false),
            loses_deadlocks: AtomicBool::new(false),
            uses_only_row_engine: AtomicBool::new(false),
            waker: Mutex::new(None),
            idle_waker: OnceLock::new(),
            observer: OnceLock::new(),
            is_overdue: AtomicBool::new(false),
            has_run_long: AtomicBool::new(false),
            dependencies: SessionDependencies::default(),
            usage: Usage::default(),
            worker_cpu: OnceLock::new(),
        }
    }
}

/// Calls `run` while a flag is set. The flag gets its earlier value back, also after a panic.
fn with_flag<T>(flag: &AtomicBool, run: impl FnOnce() -> T) -> T {
    struct Restore<'a>(&'a AtomicBool, bool);
    impl Drop for Restore<'_> {
        fn drop(&mut self) {
            self.0.store(self.1, Ordering::Relaxed);
        }
    }
    let _restore = Restore(flag, flag.swap(true, Ordering::Relaxed));
    run()
}

/// A guard that ends the session's wait event when it is dropped.
pub struct Waiting<'a>(&'a Interrupt);

impl Drop for Waiting<'_> {
    #[inline]
    fn drop(&mut self) {
        self.0.set_wait(None);
    }
}

impl Interrupt {
    /// Creates the interrupt of the session with the given process number.
    pub fn of_process(process: u32) -> Self {
        Self { process, ..Self::default() }
    }

    /// Returns the session's process number, or 0 if the interrupt belongs to no session.
    pub fn process(&self) -> u32 {
        self.process
    }

    /// Returns the session's database and login role. Returns `None` before the first serializable transaction, and for
    /// work that belongs to no session.
    pub fn login(&self) -> Option<Login> {
        *self.login.lock()
    }

    /// Records the session's database and login role. This is called before a serializable transaction takes its
    /// snapshot.
    pub fn set_login(&self, login: Login) {
        *self.login.lock() = Some(login);
    }

    /// The wait event of the running statement.
    pub fn wait(&self) -> Option<Wait> {
        Wait::of_code(self.wait.load(Ordering::Relaxed))
    }

    /// Begins or ends a wait event. Wait events do not nest.
    #[inline]
    pub fn set_wait(&self, wait: Option<Wait>) {
        self.wait.store(wait.map_or(0, |wait| wait as u8), Ordering::Relaxed);
        if let Some(wait) = wait {
            self.announce(Announcement::Wait(wait));
        }
    }

    /// Sets the function that gets the session's announcements, on the thread that makes them. Later calls change nothing.
    pub fn set_observer(&self, observer: Box<dyn Fn(Announcement) + Send + Sync>) {
        let _ = self.observer.set(observer);
    }

    pub(crate) fn announce(&self, announcement: Announcement) {
        if let Some(observer) = self.observer.get() {
            // The observer locks the client's stream. A poll or an allocation of its own must not call it a second time.
            crate::supervision::unsupervised(|| observer(announcement));
        }
    }

    /// Asks the connection to send finished results and notices to the client now, by reporting
    /// [`Announcement::Output`].
    pub fn announce_output(&self) {
        self.announce(Announcement::Output);
    }

    /// Reports to the connection that the statement is long-running ([`Announcement::LongWork`]), at most once after
    /// each [`Interrupt::begin_work`]. The statement continues on the same thread, but other connections no longer wait
    /// for that thread.
    #[inline]
    pub fn announce_long_work(&self) {
        if !self.has_run_long() {
            self.announce_long_work_again();
        }
    }

    #[cold]
    fn announce_long_work_again(&self) {
        self.has_run_long.store(true, Ordering::Relaxed);
        self.announce(Announcement::LongWork);
    }

    /// Begins a piece of work, such as the binding or the execution of a statement. It counts as short until it announces otherwise.
    #[inline]
    pub fn begin_work(&self) {
        self.has_run_long.store(false, Ordering::Relaxed);
    }

    /// Returns whether the statement has been reported as long-running since [`Interrupt::begin_work`].
    #[inline]
    pub fn has_run_long(&self) -> bool {
        self.has_run_long.load(Ordering::Relaxed)
    }

    /// Makes the statement report itself as long-running at its next interrupt check. Any thread may call this method,
    /// which neither allocates nor locks.
    pub fn note_overdue(&self) {
        self.is_overdue.store(true, Ordering::Relaxed);
        self.examine(DUE_MEMORY);
    }

    /// Makes the statement, and the work that it has handed off, call the governor of its budget at the next poll.
    pub fn request_budget_check(&self) {
        self.examine(DUE_BUDGET);
        self.delegates.lock().iter().filter_map(Weak::upgrade).for_each(|delegate| delegate.request_budget_check());
    }

    /// Leaves a check of the budget to the next poll, because this one cannot sleep.
    pub(crate) fn defer_budget_check(&self) {
        self.examine(DUE_SLEEP);
    }

    fn examine(&self, due: u8) {
        self.due.fetch_or(due, Ordering::AcqRel);
        self.replace_state(0, EXAMINE);
    }

    /// Returns whether the session's own thread is working for it, or is blocked in that work.
    pub fn is_working(&self) -> bool {
        self.is_working.load(Ordering::Relaxed)
    }

    /// Returns whether the statement is in a wait, with a wait event or without.
    pub(crate) fn is_waiting(&self) -> bool {
        self.wait.load(Ordering::Relaxed) != 0 || self.waker.try_lock().is_none_or(|waker| waker.is_some())
    }

    pub(crate) fn is_delegate(&self) -> bool {
        self.owner != Owner::Session
    }

    /// Returns whether the budget may suspend the tasks that run with this interrupt.
    pub(crate) fn has_deferrable_tasks(&self) -> bool {
        self.owner == Owner::Delegate
    }

    /// The estimated memory of the session, including that of handed-off work with an account of its own.
    pub fn total_bytes(&self) -> usize {
        let delegates = self.delegates.lock();
        let apart =
            delegates.iter().filter_map(Weak::upgrade).filter(|other| !Arc::ptr_eq(&other.account, &self.account));
        self.account.held_bytes() + apart.map(|other| other.total_bytes()).sum::<usize>()
    }

    /// The estimated memory of the session, without what a running statement has added.
    pub fn retained_bytes(&self, is_running: bool) -> usize {
        self.account.held_bytes().saturating_sub(if is_running { self.account.statement_bytes() } else { 0 })
    }

    /// Reports `wait` as the session's wait event until the returned guard is dropped.
    #[inline]
    #[must_use]
    pub fn waiting(&self, wait: Wait) -> Waiting<'_> {
        self.set_wait(Some(wait));
        Waiting(self)
    }

    /// Asks the running statement to stop and wakes it if it waits.
    pub fn raise(&self, reason: InterruptReason) {
        self.reason.fetch_max(reason as u8, Ordering::AcqRel);
        if let Some(wake) = self.waker.lock().as_ref() {
            wake();
        }
        self.wake_idle();
        for delegate in self.delegates.lock().iter().filter_map(Weak::upgrade) {
            delegate.raise(reason);
        }
    }

    /// Creates an interrupt for work on other threads, which is raised whenever `self` is raised. The new interrupt has
    /// no observer, because announcements concern the connection's thread.
    pub(crate) fn delegate(&self, account: Arc<Account>) -> Arc<Self> {
        let owner = if crate::supervision::is_urgent() { Owner::UrgentDelegate } else { Owner::Delegate };
        let budget = self.budget.clone();
        let delegate =
            Arc::new(Self { owner, account, budget, worker_cpu: self.worker_cpu.clone(), ..Self::default() });
        let mut delegates = self.delegates.lock();
        delegates.retain(|known| known.strong_count() > 0);
        delegates.push(Arc::downgrade(&delegate));
        // A raise sets its reason before it locks the list. So it finds the new entry, or its reason is seen here.
        if let Some(reason) = self.reason() {
            delegate.raise(reason);
        }
        delegate
    }

    /// Wakes the session if it is waiting for its client, because there may be a message to deliver.
    pub fn wake_idle(&self) {
        if let Some(wake) = self.idle_waker.get() {
            wake();
        }
    }

    /// Sets the callback that wakes the session while it waits for its client. Only the first call has an effect.
    pub fn set_idle_waker(&self, waker: Box<dyn Fn() + Send + Sync>) {
        let _ = self.idle_waker.set(waker);
    }

    /// Whether the session is to end, not only its statement.
    pub fn ends_session(&self) -> bool {
        self.reason.load(Ordering::Acquire) >= InterruptReason::Shutdown as u8
    }

    /// Returns whether a routine may catch an error and continue.
    pub fn allows_handlers(&self) -> bool {
        self.reason.load(Ordering::Acquire) < InterruptReason::BudgetTime as u8
    }

    /// The pending interrupt, if any.
    pub fn reason(&self) -> Option<InterruptReason> {
        match self.reason.load(Ordering::Acquire) {
            0..=OUT_OF_MEMORY => None,
            3 => Some(InterruptReason::UserCancel),
            4 => Some(InterruptReason::StatementTimeout),
            5 => Some(InterruptReason::BudgetTime),
            6 => Some(InterruptReason::Shutdown),
            7 => Some(InterruptReason::TransactionTimeout),
            _ => Some(InterruptReason::ClientGone),
        }
    }

    /// Clears a pending interrupt, unless the interrupt terminates the session. The session calls this between
    /// statements.
    pub fn clear(&self) {
        let cancel = |reason| (reason < InterruptReason::Shutdown as u8).then_some(0);
        let _ = self.reason.try_update(Ordering::AcqRel, Ordering::Acquire, cancel);
        self.is_overdue.store(false, Ordering::Relaxed);
        self.account.begin_statement();
    }

    /// Lets a statement continue after it has caught error 53200, provided that it is within the memory limit again.
    pub fn recheck_memory(&self) {
        if self.replace_state(OUT_OF_MEMORY, 0) {
            self.examine(DUE_MEMORY);
        }
    }

    /// Counts memory for the session. Neither allocates nor locks.
    pub(crate) fn charge(&self, bytes: usize) {
        if bytes >= memory::LARGE_BYTES && !self.has_run_long() {
            self.note_overdue();
        }
        if self.account.charge(bytes, self.budget.limits_memory()) {
            self.examine(DUE_MEMORY);
        }
    }

    fn replace_state(&self, from: u8, to: u8) -> bool {
        self.reason.compare_exchange(from, to, Ordering::AcqRel, Ordering::Acquire).is_ok()
    }

    /// Returns an error if an interrupt is pending. Every loop over rows must call this.
    #[inline]
    pub fn check(&self) -> Result<()> {
        match self.reason.load(Ordering::Relaxed) {
            0 => Ok(()),
            _ => self.check_raised(),
        }
    }

    /// Whether [`Interrupt::check`] would take its slow path.
    #[inline]
    pub(crate) fn is_raised(&self) -> bool {
        self.reason.load(Ordering::Relaxed) != 0
    }

    #[cold]
    fn check_raised(&self) -> Result<()> {
        if self.replace_state(EXAMINE, 0) {
            if self.is_overdue.swap(false, Ordering::Relaxed) {
                // An earlier announcement may have had no effect, so this one is made in any case.
                self.announce_long_work_again();
            }
            let due = self.due.swap(0, Ordering::AcqRel);
            if due & DUE_MEMORY != 0 && self.is_refused_memory() {
                self.reason.fetch_max(OUT_OF_MEMORY, Ordering::AcqRel);
            } else if due & (DUE_BUDGET | DUE_SLEEP) != 0 {
                self.check_budget(due & DUE_BUDGET != 0)?;
            }
        }
        let cancelled = |message| SqlError::new(SqlState::QUERY_CANCELED, message);
        Err(match self.reason() {
            None if self.reason.load(Ordering::Acquire) != OUT_OF_MEMORY => return Ok(()),
            None if self.is_over_budget.load(Ordering::Relaxed) => budget::out_of_memory(),
            None => memory::out_of_memory(),
            Some(InterruptReason::BudgetTime) => {
                cancelled("canceling statement due to the time budget of its role or its branch")
            }
            Some(InterruptReason::UserCancel) => cancelled("canceling statement due to user request"),
            Some(InterruptReason::StatementTimeout) => cancelled("canceling statement due to statement timeout"),
            Some(InterruptReason::Shutdown) => {
                SqlError::new(SqlState::ADMIN_SHUTDOWN, "terminating connection due to administrator command")
            }
            Some(InterruptReason::TransactionTimeout) => Self::transaction_timeout(),
            Some(InterruptReason::ClientGone) => {
                SqlError::new(SqlState::CONNECTION_FAILURE, "connection to client lost")
            }
        })
    }

    /// Returns whether the statement has grown beyond the server's memory limit or beyond its budget.
    fn is_refused_memory(&self) -> bool {
        let is_over_limit = self.account.examine();
        let is_over_budget = !is_over_limit && self.account.statement_bytes() > 0 && self.budget.refuses_memory(0);
        if is_over_budget {
            // Otherwise the session could go on growing by many small statements.
            self.account.examine_at_next_charge();
        }
        self.is_over_budget.store(is_over_budget, Ordering::Relaxed);
        is_over_limit || is_over_budget
    }

    /// The error that ends a session whose transaction has lasted too long.
    pub fn transaction_timeout() -> SqlError {
        SqlError::new(SqlState::TRANSACTION_TIMEOUT, "terminating connection due to transaction timeout")
    }

    /// Sets the callback that [`Interrupt::raise`] calls in addition to setting the flag. A waiter sets the callback,
    /// rechecks the flag, waits, and then removes the callback.
    pub fn set_waker(&self, waker: Option<Box<dyn Fn() + Send>>) {
        *self.waker.lock() = waker;
    }

    /// deadlock_timeout in milliseconds.
    pub fn deadlock_timeout_ms(&self) -> u64 {
        self.deadlock_timeout_ms.load(Ordering::Relaxed)
    }

    /// Returns whether a wait for a lock is logged when it outlasts deadlock_timeout.
    pub fn logs_lock_waits(&self) -> bool {
        self.logs_lock_waits.load(Ordering::Relaxed)
    }

    /// Returns whether the session is inside [`Interrupt::losing_deadlocks`].
    pub fn loses_deadlocks(&self) -> bool {
        self.loses_deadlocks.load(Ordering::Relaxed)
    }

    /// Calls `run`. If one of its lock waits is part of a deadlock, that wait fails with 40P01, whichever session
    /// finds the cycle. Calls may nest.
    pub fn losing_deadlocks<T>(&self, run: impl FnOnce() -> T) -> T {
        with_flag(&self.loses_deadlocks, run)
    }

    /// Returns whether the session is inside [`Interrupt::using_only_row_engine`].
    pub fn uses_only_row_engine(&self) -> bool {
        self.uses_only_row_engine.load(Ordering::Relaxed)
    }

    /// Calls `run`. Meanwhile, the session starts no subplan in the columnar engine, but runs its fallback. Calls may nest.
    pub fn using_only_row_engine<T>(&self, run: impl FnOnce() -> T) -> T {
        with_flag(&self.uses_only_row_engine, run)
    }

    /// Sets `log_lock_waits`.
    pub fn set_logs_lock_waits(&self, is_on: bool) {
        self.logs_lock_waits.store(is_on, Ordering::Relaxed);
    }

    /// Sets deadlock_timeout, in milliseconds.
    pub fn set_deadlock_timeout_ms(&self, milliseconds: u64) {
        self.deadlock_timeout_ms.store(milliseconds, Ordering::Relaxed);
    }

    /// lock_timeout in milliseconds; 0 is none.
    pub fn lock_timeout_ms(&self) -> u64 {
        self.lock_timeout_ms.load(Ordering::Relaxed)
    }

    /// Sets lock_timeout, in milliseconds.
    pub fn set_lock_timeout_ms(&self, milliseconds: u64) {
        self.lock_timeout_ms.store(milliseconds, Ordering::Relaxed);
    }
}
