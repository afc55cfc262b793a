//! Thread scheduling behind an interface: the operating system runs the engine's threads, or a simulator that lets one
//! at a time go on.
//!
//! The engine waits in few places, all of them slow: a page, a lock, the log, room. Each goes through here. A thread that
//! a [`Scheduler`] runs ([`run`]) asks that one; all others wait for the operating system. Nothing else differs: a hot path
//! that does not wait does not come by.

use std::cell::{Cell, RefCell};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::{Condvar, MutexGuard};
use tokio::runtime::Handle;

/// Runs threads one at a time, for simulation.
pub trait Scheduler: Send + Sync {
    /// Returns when `wait` is ready. It is polled on the calling thread; others run in between.
    fn wait(&self, wait: Pin<&mut dyn Future<Output = ()>>);
    /// Returns after `longest`, or earlier.
    fn pause(&self, longest: Duration);
    /// Begins a thread that is scheduled as the calling one is.
    fn spawn(&self, name: &'static str, body: Box<dyn FnOnce() + Send>);
}

/// The number of parts into which state is divided so that threads write to different cache lines.
pub(crate) const STRIPES: usize = 128;

/// The number of threads that have been given a stripe.
static STRIPED_THREADS: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    static SCHEDULER: RefCell<Option<Arc<dyn Scheduler>>> = const { RefCell::new(None) };
    static STRIPE: Cell<usize> = Cell::new(1 + STRIPED_THREADS.fetch_add(1, Ordering::Relaxed) % (STRIPES - 1));
}

/// Returns the calling thread's stripe, which is below [`STRIPES`]. Another thread may have the same one.
#[inline]
pub(crate) fn stripe() -> usize {
    STRIPE.get()
}

/// Runs `body` on this thread, which belongs to `scheduler` from then on.
pub fn run(scheduler: Arc<dyn Scheduler>, body: impl FnOnce()) {
    SCHEDULER.with(|current| *current.borrow_mut() = Some(scheduler));
    // A simulated run must not depend on the number of threads that the process has had before.
    STRIPE.set(0);
    body();
}

/// The scheduler of this thread, if it is not the operating system.
fn scheduler() -> Option<Arc<dyn Scheduler>> {
    SCHEDULER.with(|current| current.borrow().clone())
}

/// Waits for a future. The runtime is never driven by the calling thread alone: others do, or the scheduler.
pub(crate) fn block_on<F: Future>(runtime: &Handle, future: F) -> F::Output {
    // UNSUPERVISED: callers come through `blocking::block_on`, which obeys the interrupt and minds the priority.
    let Some(scheduler) = scheduler() else { return runtime.block_on(future) };
    let mut output = None;
    scheduler.wait(pin!(async { output = Some(future.await) }));
    output.expect("the scheduler returns when the future is ready")
}

/// Waits for a while.
pub(crate) fn sleep(pause: Duration) {
    match scheduler() {
        Some(scheduler) => scheduler.pause(pause),
        None => alluvium_base::blocking::sleep(pause),
    }
}

/// Waits for a notification for at most `longest`. It may wake spuriously.
pub(crate) fn wait_for<T>(wake: &Condvar, guard: &mut MutexGuard<'_, T>, longest: Duration) {
    match scheduler() {
        Some(scheduler) => MutexGuard::unlocked(guard, || scheduler.pause(longest)),
        None => _ = wake.wait_for(guard, longest),
    }
}

/// Waits until notified. A scheduled thread gets no notification, and returns within `poll`.
pub(crate) fn wait<T>(wake: &Condvar, guard: &mut MutexGuard<'_, T>, poll: Duration) {
    match scheduler() {
        Some(scheduler) => MutexGuard::unlocked(guard, || scheduler.pause(poll)),
        None => wake.wait(guard),
    }
}

/// A thread of the engine's own.
pub(crate) struct Thread(Option<alluvium_base::thread::Thread>);

impl Thread {
    pub(crate) fn spawn(name: &'static str, body: impl FnOnce() + Send + 'static) -> std::io::Result<Thread> {
        match scheduler() {
            Some(scheduler) => {
                // UNSUPERVISED: these are the engine's own threads, in a simulation.
                scheduler.spawn(name, Box::new(body));
                Ok(Thread(None))
            }
            None => {
                let builder = std::thread::Builder::new().name(name.into());
                // UNSUPERVISED: these are the engine's own threads, which run no statement.
                Ok(Thread(Some(alluvium_base::thread::Thread::spawn(builder, body)?)))
            }
        }
    }

    /// The operating system's thread, to wake it from [`park`]; a scheduled one wakes by itself.
    pub(crate) fn handle(&self) -> Option<std::thread::Thread> {
        self.0.as_ref().map(|thread| thread.thread().clone())
    }

    /// Waits until the thread has ended, and returns false if it panicked. A simulated thread ends when it is next
    /// scheduled.
    pub(crate) fn join(self) -> bool {
        let Some(thread) = self.0 else { return true };
        // A thread cannot wait for itself: it ends right after.
        thread.thread().id() == std::thread::current().id() || thread.join().is_ok()
    }
}

/// Drops the owner of threads, which joins them, without blocking the runtime. Scheduled threads are not joined, and a thread
/// outside the scheduler would make a simulation depend on real time.
pub(crate) async fn stop(owner: impl Send + 'static) {
    if scheduler().is_some() {
        drop(owner);
    // UNSUPERVISED: it only joins threads when the compute stops.
    } else if tokio::task::spawn_blocking(move || drop(owner)).await.is_err() {
        tracing::error!("a background thread panicked during shutdown");
    }
}

/// Waits until [`std::thread::Thread::unpark`], `longest` at most.
pub(crate) fn park(longest: Duration) {
    match scheduler() {
        Some(scheduler) => scheduler.pause(longest),
        None => std::thread::park_timeout(longest),
    }
}
