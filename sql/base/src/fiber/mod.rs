//! Waits and locks for code that may run on a *fiber*: a stack of its own, which shares a thread with other fibers.
//!
//! `alluvium-fiber` schedules the fibers. This module is their interface, and does on a thread what `std` and `parking_lot` do.
//! A fiber never changes its thread, so values that are not `Send` may stay on its stack.
//!
//! # Rules for code that a statement can reach
//!
//! A fiber is suspended in the waits of this module, at a contended [`Mutex`] or [`RwLock`], and at a poll of its interrupt once its
//! time slice is over; [`stack::check`](crate::stack::check) may poll too. Other statements then run on the same thread. So:
//!
//! - Wait only by this module. Any other wait also stops those statements, and is a deadlock if it depends on one of them.
//! - Hold no other kind of lock across a suspension. The initialiser of a shared `OnceLock` or `LazyLock` is such a lock: it must not
//!   wait or lock, and may poll only under [`unsupervised`](supervision::unsupervised).
//! - Keep no thread-local state across a suspension, except that of [`supervision`], which is saved and restored.

mod condvar;
mod locks;

use std::pin::pin;
use std::ptr::NonNull;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::time::{Duration, Instant};

pub use condvar::Condvar;
pub use locks::{MappedMutexGuard, Mutex, MutexGuard, RawMutex, RawRwLock, RwLock, RwLockReadGuard};

use crate::supervision::{self, FIBER, SavedLocals};

/// The condition on which a suspended fiber continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Until {
    /// Its next turn.
    NextTurn,
    /// The end of this time. A wake-up is kept for a later [`Until::Woken`].
    Elapsed(Duration),
    /// A wake-up, which may have come already, or the end of this time.
    Woken(Option<Duration>),
}

/// The running fiber, as its scheduler implements it.
pub trait Fiber {
    /// Runs other fibers on this thread.
    fn suspend(&self, until: Until);
    /// Ends [`Until::Woken`], from any thread.
    fn waker(&self) -> Waker;
    /// Whether another fiber is to have its turn.
    fn is_preempted(&self) -> bool;
    /// Whether the thread has other fibers.
    fn shares_thread(&self) -> bool;
}

/// Runs `work` as the body of `fiber`. The caller is on the fiber's stack, whose lowest address is `stack_end`.
pub fn run<T>(fiber: &dyn Fiber, stack_end: usize, work: impl FnOnce() -> T) -> T {
    struct Leave;
    impl Drop for Leave {
        fn drop(&mut self) {
            drop(SavedLocals::take());
        }
    }
    assert!(!is_running(), "fibers do not nest");
    // SAFETY: only the lifetime changes, and `Leave` removes the pointer before the borrow ends.
    FIBER.set(Some(unsafe { std::mem::transmute::<NonNull<dyn Fiber + '_>, NonNull<dyn Fiber>>(fiber.into()) }));
    let _leave = Leave;
    crate::stack::enter_fiber(stack_end);
    work()
}

/// Whether the caller runs on a fiber.
#[inline]
pub fn is_running() -> bool {
    FIBER.get().is_some()
}

/// Whether the caller runs on a fiber whose thread has others.
pub fn shares_thread() -> bool {
    with_fiber(|fiber| fiber.shares_thread()).unwrap_or(false)
}

#[inline]
fn with_fiber<T>(call: impl FnOnce(&dyn Fiber) -> T) -> Option<T> {
    // SAFETY: the pointer is set only while `run` borrows the fiber, further up this stack.
    FIBER.get().map(|fiber| call(unsafe { fiber.as_ref() }))
}

/// Suspends the running fiber. False: there is none.
fn suspend(until: Until) -> bool {
    let switch = |fiber: &dyn Fiber| {
        let locals = SavedLocals::take();
        fiber.suspend(until);
        locals.restore();
    };
    with_fiber(switch).is_some()
}

/// Gives way if the fiber's time slice is over. Unsupervised work keeps its turn, and so does a statement within a wait event,
/// which may hold the mutex that its waker needs.
#[inline]
pub fn yield_if_preempted() {
    if with_fiber(|fiber| fiber.is_preempted()) == Some(true)
        && supervision::with_current(|interrupt| interrupt.wait().is_none()) == Some(true)
    {
        suspend(Until::NextTurn);
    }
}

/// A waker that ends the caller's [`park`].
pub fn waker() -> Waker {
    struct Unpark(std::thread::Thread);
    impl Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }
    with_fiber(|fiber| fiber.waker()).unwrap_or_else(|| Arc::new(Unpark(std::thread::current())).into())
}

/// Waits until the caller's [`waker`] is woken, for `longest` at most. It may return early without a reason.
pub fn park(longest: Duration) {
    if !suspend(Until::Woken(Some(longest))) {
        std::thread::park_timeout(longest);
    }
}

/// Waits for a while.
#[expect(clippy::disallowed_methods, reason = "callers poll for changes that have no wake-up")]
pub fn sleep(pause: Duration) {
    if !suspend(Until::Elapsed(pause)) {
        std::thread::sleep(pause);
    }
}

/// Waits for a future that other threads drive.
pub fn block_on<F: Future>(future: F) -> F::Output {
    let (mut future, waker) = (pin!(future), waker());
    loop {
        if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
            return output;
        }
        if !suspend(Until::Woken(None)) {
            std::thread::park();
        }
    }
}

#[expect(clippy::disallowed_methods, reason = "the timeouts of locks are in real time, as those of `parking_lot`")]
fn now() -> Instant {
    Instant::now()
}
