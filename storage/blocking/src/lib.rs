//! Runs blocking work off the async runtime.
//!
//! On a runtime with several threads it gets a thread of its own. On a runtime with one thread it runs in place: such a
//! runtime has no other tasks to serve, or is a simulation, where everything happens in one order.

use tokio::runtime::{Handle, RuntimeFlavor};

/// Whether the runtime that drives this task has one thread only.
pub fn runs_alone() -> bool {
    Handle::current().runtime_flavor() == RuntimeFlavor::CurrentThread
}

/// Runs `work` off the async runtime. Returns `None` if it panicked or the runtime is shutting down.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
    if runs_alone() {
        return Some(work());
    }
    // UNSUPERVISED: the work reads or writes layers for all sessions.
    tokio::task::spawn_blocking(work).await.ok()
}
