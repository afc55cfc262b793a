//! The statement that a thread works for. The allocator, the stack guard and functions over values have no context to ask.
//!
//! This is the only thread-local state of the SQL engine. It lasts for one call of [`supervise`], so a statement can change its
//! thread between calls. It decides when work stops and what it is charged, and never what the work computes.

use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use crate::budget::{Event, Governor};
use crate::error::Result;
use crate::interrupt::Interrupt;
use crate::log_writes::LogWrites;
use crate::page_reads::ThreadReads;
use crate::stack::{self, Depth};

thread_local! {
    /// The interrupt of this thread's statement, or null outside of [`supervise`]. Neither `CURRENT` nor `DEPTH` has a
    /// destructor, so the allocator may read them at any time.
    static CURRENT: Cell<*const Interrupt> = const { Cell::new(std::ptr::null()) };
    pub(crate) static DEPTH: Depth = const { Depth::new() };
    /// The interrupt that ends waits for pages, memory and the log. It also applies to [`unsupervised`] work.
    static WAITS: RefCell<Option<Arc<Interrupt>>> = const { RefCell::new(None) };
    /// Whether the thread is in an [`urgent`] section.
    static IS_URGENT: Cell<bool> = const { Cell::new(false) };
    /// The page reads of this thread. Only differences have a meaning.
    pub static PAGE_READS: ThreadReads = const { ThreadReads::new() };
    /// The writes of this thread to the log. Only differences have a meaning.
    pub(crate) static LOG_WRITES: Cell<LogWrites> = const { Cell::new(LogWrites { bytes: 0, records: 0, pages: 0 }) };
    /// The bytes that this thread has appended to the log, and that backpressure has not yet delayed it for.
    pub static LOG_DEBT_BYTES: Cell<u64> = const { Cell::new(0) };
}

/// Runs work for the session of `interrupt`: its memory counts for that session, and [`poll`] reads that interrupt.
#[inline]
pub fn supervise<T>(interrupt: &Interrupt, work: impl FnOnce() -> T) -> T {
    struct Restore<'a>(&'a Interrupt, *const Interrupt);
    impl Drop for Restore<'_> {
        #[inline]
        fn drop(&mut self) {
            CURRENT.set(self.1);
            if self.1.is_null() {
                stack::release(self.0);
            }
        }
    }
    interrupt.account.open();
    let _working = CURRENT.get().is_null().then(|| Working::begin(interrupt));
    let _restore = Restore(interrupt, CURRENT.replace(interrupt));
    work()
}

/// A guard that reports a thread's work to the session's budget. Work that is supervised within it counts for the same budget.
struct Working<'a> {
    interrupt: &'a Interrupt,
    /// The governor that has been told of the beginning. It is told of the end even if it has been disabled meanwhile.
    governor: Option<&'a dyn Governor>,
    was_working: bool,
}

impl<'a> Working<'a> {
    #[inline]
    fn begin(interrupt: &'a Interrupt) -> Self {
        let was_working = interrupt.is_working.load(Relaxed);
        interrupt.is_working.store(true, Relaxed);
        let governor = interrupt.budget.governor();
        if let Some(governor) = governor {
            governor.note(Event::WorkBegins);
        }
        Self { interrupt, governor, was_working }
    }
}

impl Drop for Working<'_> {
    #[inline]
    fn drop(&mut self) {
        let interrupt = self.interrupt;
        if let Some(governor) = self.governor.or_else(|| interrupt.budget.governor()) {
            governor.note(if interrupt.is_delegate() { Event::DelegatedWorkEnds } else { Event::WorkEnds });
        }
        interrupt.is_working.store(self.was_working, Relaxed);
    }
}

/// A guard that ends an [`urgent`] section when it is dropped.
#[must_use]
pub struct Urgent(bool);

impl Drop for Urgent {
    #[inline]
    fn drop(&mut self) {
        IS_URGENT.set(self.0);
    }
}

/// Begins a section for which other sessions may be waiting. The session's budget is charged for it, but does not delay it.
#[inline]
pub fn urgent() -> Urgent {
    Urgent(IS_URGENT.replace(true))
}

pub(crate) fn is_urgent() -> bool {
    IS_URGENT.get()
}

/// Returns whether this thread is supervised with `interrupt`.
pub(crate) fn is_current(interrupt: &Interrupt) -> bool {
    std::ptr::eq(CURRENT.get(), interrupt)
}

/// Runs work whose result all sessions share. Its memory counts for no session, and [`poll`] does not stop it.
pub fn unsupervised<T>(work: impl FnOnce() -> T) -> T {
    struct Restore(*const Interrupt);
    impl Drop for Restore {
        fn drop(&mut self) {
            CURRENT.set(self.0);
        }
    }
    let _restore = Restore(CURRENT.replace(std::ptr::null()));
    work()
}

/// Calls `read` with the interrupt of this thread's statement, if there is one.
#[inline]
pub(crate) fn with_current<T>(read: impl FnOnce(&Interrupt) -> T) -> Option<T> {
    // SAFETY: the pointer is set only while `supervise` borrows the interrupt, further up this thread's stack.
    unsafe { CURRENT.get().as_ref() }.map(read)
}

/// Returns an error if this thread's statement was cancelled, has timed out or exceeds the memory limit. A loop whose
/// time or memory is not linear in its input must call this in each iteration. Later calls return the error again, so
/// ignoring it only delays it.
#[inline]
pub fn poll() -> Result<()> {
    // SAFETY: as in `with_current`.
    match unsafe { CURRENT.get().as_ref() } {
        Some(interrupt) => interrupt.check(),
        None => Ok(()),
    }
}

/// Reports that this thread's statement, if there is one, is long-running. It calls [`Interrupt::announce_long_work`].
pub fn announce_long_work() {
    with_current(Interrupt::announce_long_work);
}

/// Checks the stack depth ([`stack::check`]) and the interrupt ([`poll`]). It is called at each level of a recursion
/// that may take long.
#[inline]
pub fn descend() -> Result<()> {
    stack::check()?;
    poll()
}

/// A guard that restores the thread's previous wait interrupt when it is dropped.
pub struct Scope(Option<Arc<Interrupt>>);

impl Drop for Scope {
    fn drop(&mut self) {
        let before = self.0.take();
        WAITS.with(|current| *current.borrow_mut() = before);
    }
}

/// Makes this thread's waits end when `interrupt` is raised, until the returned scope is dropped.
pub fn interruptible(interrupt: &Arc<Interrupt>) -> Scope {
    Scope(WAITS.with(|current| current.borrow_mut().replace(interrupt.clone())))
}

/// Makes this thread's waits uninterruptible until the returned scope is dropped.
pub fn shielded() -> Scope {
    Scope(WAITS.with(|current| current.borrow_mut().take()))
}

/// Returns an error if the interrupt that [`interruptible`] has installed for this thread has been raised. The error
/// ends a wait.
pub fn check_interrupt() -> Result<()> {
    // The check may call the session's observer, so the borrow ends before it.
    let raised = WAITS.with_borrow(|current| current.as_ref().filter(|interrupt| interrupt.is_raised()).cloned());
    // Waits make this check under the mutex of their condition.
    let _urgent = urgent();
    raised.map_or(Ok(()), |interrupt| interrupt.check())
}

/// Returns the interrupt that ends this thread's waits, if [`interruptible`] has installed one.
pub fn wait_interrupt() -> Option<Arc<Interrupt>> {
    WAITS.with(|current| current.borrow().clone())
}

/// Iterator methods that check for an interrupt with [`poll`] before each item.
pub trait Polled: Iterator + Sized {
    /// Maps the items like [`Iterator::map`], polling for interrupts before each item.
    fn map_polled<T>(self, mut map: impl FnMut(Self::Item) -> T) -> impl Iterator<Item = Result<T>> {
        self.map(move |item| poll().map(|()| map(item)))
    }

    /// Returns whether any item passes a fallible test, polling for interrupts before each item.
    fn any_polled(self, mut test: impl FnMut(Self::Item) -> Result<bool>) -> Result<bool> {
        for item in self {
            poll()?;
            if test(item)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns whether all items pass a fallible test, polling for interrupts before each item.
    fn all_polled(self, mut test: impl FnMut(Self::Item) -> Result<bool>) -> Result<bool> {
        Ok(!self.any_polled(|item| Ok(!test(item)?))?)
    }
}

impl<I: Iterator> Polled for I {}
