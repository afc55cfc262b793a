//! Blocking waits in synchronous code. On a runtime worker, its other tasks first move to another thread.
//!
//! **Interrupts.** A cancel, a timeout, the end of the session or of its client must also end waits deep in the engine:
//! for a page, for memory, for the log. A session names its statement's [`Interrupt`] with `interruptible` for as
//! long as it runs on this thread; waits ask [`alluvium_base::supervision`] for it instead of handing it through every call. Work that must not
//! be given up half way is done under `shielded`; threads of the engine's own have none.

use std::sync::Arc;
use std::time::Duration;

use alluvium_base::error::Result;
use alluvium_base::interrupt::Wait;
use alluvium_base::store::Interrupt;
use alluvium_base::supervision::wait_interrupt;
use tokio::runtime::{Handle, RuntimeFlavor};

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

/// Waits for a future from synchronous code, until the statement of this thread is interrupted: the future is
/// dropped then. The engine is never run on a current-thread runtime's own thread, where this would wait for itself.
pub fn block_on<F: Future>(runtime: &Handle, future: F) -> Result<F::Output> {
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
async fn interrupted(interrupt: &Interrupt, raised: &tokio::sync::Notify) -> alluvium_base::error::SqlError {
    loop {
        raised.notified().await;
        if let Err(error) = interrupt.check() {
            return error;
        }
    }
}
