//! Blocking waits in synchronous code. On a runtime worker, its other tasks first move to another thread.
//!
//! **Interrupts.** A cancel, a timeout, the end of the session or of its client must also end waits deep in the engine:
//! for a page, for memory, for the log. A session names its statement's [`Interrupt`] with `interruptible` for as
//! long as it runs on this thread; waits ask [`alluvium_base::supervision`] for it instead of handing it through every call. Work that must not
//! be given up half way is done under `shielded`; threads of the engine's own have none.
//!
//! **Priority.** A future may start a thread of the runtime's pool: a library does so to read a file or to resolve a name. That thread
//! inherits the priority of the one that polls the future, cannot raise it, and later serves transactions. So a thread of low priority
//! never polls a future here. It leaves the future to a task, and waits for that.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::interrupt::Wait;
use alluvium_base::store::Interrupt;
use alluvium_base::supervision::wait_interrupt;
use alluvium_base::system::priority::has_low_priority;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::JoinHandle;

use crate::threads;

/// How often a wait without a wake-up checks whether it has been interrupted.
pub(crate) const INTERRUPT_POLL: Duration = Duration::from_millis(20);

/// Ends a wait event when it is dropped.
pub(crate) struct Waiting(Option<Arc<Interrupt>>);

impl Drop for Waiting {
    fn drop(&mut self) {
        if let Some(interrupt) = &self.0 {
            interrupt.set_wait(None);
        }
    }
}

/// Shows a wait event of this thread's statement until the result is dropped.
#[must_use]
pub(crate) fn waiting(wait: Wait) -> Waiting {
    Waiting(wait_interrupt().inspect(|interrupt| interrupt.set_wait(Some(wait))))
}

/// Runs `wait`, which may block the thread for long.
pub fn blocking<R>(wait: impl FnOnce() -> R) -> R {
    match Handle::try_current() {
        Ok(handle) if handle.runtime_flavor() == RuntimeFlavor::MultiThread => tokio::task::block_in_place(wait),
        _ => wait(),
    }
}

/// Runs a read of the disk cache that must wait for the device, and shows it as a wait event.
///
/// Only such reads count as waits. A wait event sends the held answers of a pipeline, and moves the connection to a thread of its
/// own. Both cost more than a read from the kernel's cache.
pub fn wait_for_disk<R>(read: impl FnOnce() -> R) -> R {
    let _wait = waiting(Wait::PageRead);
    blocking(read)
}

/// Waits for a future from synchronous code. The future is dropped if this thread's statement is interrupted. The call
/// would deadlock on the thread of a current-thread runtime, where the engine never runs.
pub fn block_on<F: Future<Output: Send> + Send>(runtime: &Handle, future: F) -> Result<F::Output> {
    if has_low_priority() { wait_for_task(runtime, future) } else { wait_here(runtime, future) }
}

/// A task that borrows from the waiting thread. The task has ended by the time this value has been dropped.
struct BorrowingTask<'a> {
    runtime: &'a Handle,
    /// The task's join handle. `None` once the task has ended.
    handle: Option<JoinHandle<()>>,
}

impl Drop for BorrowingTask<'_> {
    fn drop(&mut self) {
        if let Some(handle) = self.handle.take() {
            handle.abort();
            let _ = blocking(|| threads::block_on(self.runtime, handle));
        }
    }
}

/// Blocks on a future that the runtime's workers poll, until it completes or the statement is interrupted.
fn wait_for_task<F: Future<Output: Send> + Send>(runtime: &Handle, future: F) -> Result<F::Output> {
    type Work<'a> = Pin<Box<dyn Future<Output = ()> + Send + 'a>>;
    let mut output = None;
    let work: Work<'_> = Box::pin(async { output = Some(future.await) });
    // SAFETY: only the lifetime changes. A handle resolves after its task's future has been dropped, and neither a return nor an
    // unwinding leaves this function before that: `task` waits for it when it is dropped.
    let work = unsafe { std::mem::transmute::<Work<'_>, Work<'static>>(work) };
    // UNSUPERVISED: the task only waits for another tier, and ends with the statement's wait.
    let mut task = BorrowingTask { runtime, handle: Some(runtime.spawn(work)) };
    let ended = wait_here(runtime, task.handle.as_mut().expect("the task has just begun"))?;
    task.handle = None;
    if let Err(error) = ended
        && error.is_panic()
    {
        std::panic::resume_unwind(error.into_panic());
    }
    output.ok_or_else(|| SqlError::new(SqlState::ADMIN_SHUTDOWN, "the server is shutting down"))
}

/// Blocks on a future that the calling thread polls, until it completes or the statement is interrupted.
fn wait_here<F: Future>(runtime: &Handle, future: F) -> Result<F::Output> {
    let Some(interrupt) = wait_interrupt() else {
        return Ok(blocking(|| threads::block_on(runtime, future)));
    };
    let raised = Arc::new(tokio::sync::Notify::new());
    let wake = raised.clone();
    interrupt.set_waker(Some(Box::new(move || wake.notify_one())));
    let outcome = interrupt.check().and_then(|()| {
        blocking(|| {
            threads::block_on(runtime, async {
                tokio::select! {
                    biased;
                    output = future => Ok(output),
                    error = interrupted(&interrupt, &raised) => Err(error),
                }
            })
        })
    });
    interrupt.set_waker(None);
    outcome
}

/// Resolves when the interrupt has been raised.
async fn interrupted(interrupt: &Interrupt, raised: &tokio::sync::Notify) -> SqlError {
    loop {
        raised.notified().await;
        if let Err(error) = interrupt.check() {
            return error;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use alluvium_base::handoff::Delegation;
    use alluvium_base::store::InterruptReason;

    use super::*;

    fn at_low_priority(test: fn(&Handle, &Interrupt)) {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).build().unwrap();
        let statement = Arc::new(Interrupt::default());
        let delegation = Delegation::of(&statement);
        let handle = runtime.handle().clone();
        let (sender, has_passed) = std::sync::mpsc::sync_channel(1);
        let work = move || {
            test(&handle, &statement);
            sender.send(()).unwrap();
        };
        delegation.supervisor().start_thread("test", work).unwrap();
        has_passed.recv().expect("the thread has not panicked");
    }

    #[test]
    fn no_thread_of_the_pool_inherits_a_low_priority() {
        at_low_priority(|runtime, _| {
            let request = async { tokio::task::spawn_blocking(has_low_priority).await.unwrap() };
            assert!(!block_on(runtime, request).unwrap());
        });
    }

    #[test]
    fn an_interrupted_wait_has_dropped_its_future() {
        struct NotesDrop<'a>(&'a AtomicBool);
        impl Drop for NotesDrop<'_> {
            fn drop(&mut self) {
                self.0.store(true, Ordering::Relaxed);
            }
        }
        at_low_priority(|runtime, statement| {
            let is_dropped = AtomicBool::new(false);
            let borrowed = NotesDrop(&is_dropped);
            let request = async move {
                let _borrowed = borrowed;
                statement.raise(InterruptReason::UserCancel);
                std::future::pending::<()>().await;
            };
            assert_eq!(block_on(runtime, request).unwrap_err().code(), "57014");
            assert!(is_dropped.load(Ordering::Relaxed));
        });
    }
}
