//! The hand-off of work to another thread. Supervision goes with the work: its memory is charged to an account, its polls and waits
//! read an interrupt, and its recursion is guarded.
//!
//! ```text
//! statement ─ Delegation ─ Supervisor::start_thread ─▶ a new thread        ┐ Supervisor::run
//!                        └ Supervisor::task ─────────▶ the columnar pool   ┘
//! ```
//!
//! - Work that is handed off has an interrupt of its own. A cancel of the statement raises it, and so does the end of the [`Delegation`].
//!   The session's next statement clears only the session's interrupt, so abandoned work cannot continue.
//! - Such work always runs at low priority, on a thread that serves nothing else. So it does not matter which priority the thread has
//!   inherited from the one that has started it.
//! - `tests/repository/tidy.rs` refuses every other way to start a thread or a task in the crates that statements reach, unless a
//!   comment that begins with `UNSUPERVISED:` gives the reason.

#[cfg(test)]
mod tests;

use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

use crate::budget::Need;
use crate::error::{Result, SqlError, SqlState};
use crate::interrupt::{Interrupt, InterruptReason};
use crate::stack::STACK_BYTES;
use crate::supervision;
use crate::system::priority;
use crate::thread::Thread;

/// A guard for the work that a statement, or a request of another compute, has handed to other threads. Dropping the
/// guard cancels that work.
pub struct Delegation(Supervisor);

impl Delegation {
    /// Creates a delegation whose memory is charged to the session of `statement`.
    pub fn of(statement: &Interrupt) -> Self {
        Self(Supervisor(statement.delegate(statement.account.clone())))
    }

    /// Creates a delegation with a separate memory account, which is closed with the delegation. If the work exceeds
    /// the memory limit, only that work fails. Memory that it leaves in a shared cache is charged to no session.
    pub fn apart_from(statement: &Interrupt) -> Self {
        Self(Supervisor(statement.delegate(Arc::default())))
    }

    /// Returns the supervisor, which provides the interrupt and the memory account for the delegated work.
    pub fn supervisor(&self) -> &Supervisor {
        &self.0
    }
}

impl Drop for Delegation {
    fn drop(&mut self) {
        self.0.0.raise(InterruptReason::UserCancel);
    }
}

/// The interrupt and the memory account of work on other threads.
#[derive(Clone)]
pub struct Supervisor(Arc<Interrupt>);

impl Supervisor {
    /// Creates a supervisor for background work, which outlives the statement that requested it. Only the memory limit
    /// stops such work.
    pub fn background() -> Self {
        Self(Arc::default())
    }

    /// Creates a supervisor for a session that has no connection, and runs on a thread of its own.
    pub fn of(session: Arc<Interrupt>) -> Self {
        Self(session)
    }

    /// The interrupt that the work polls.
    pub fn interrupt(&self) -> &Arc<Interrupt> {
        &self.0
    }

    /// Runs `work` on the current thread under this supervisor's interrupt and memory account. Calls must not nest.
    pub fn run<T>(&self, work: impl FnOnce() -> T) -> T {
        let _waits = supervision::interruptible(&self.0);
        supervision::supervise(&self.0, || match self.0.worker_cpu.get() {
            Some(meter) => meter.measure(work),
            None => work(),
        })
    }

    /// Starts a thread of low priority that has the stack of a statement, and ends with `work`.
    ///
    /// Errors: 53000 if the system refuses the thread.
    pub fn start_thread(&self, name: &str, work: impl FnOnce() + Send + 'static) -> Result<()> {
        let supervisor = self.clone();
        let body = move || {
            priority::lower_priority();
            supervisor.run(work);
        };
        let builder = std::thread::Builder::new().name(name.to_owned()).stack_size(STACK_BYTES);
        // UNSUPERVISED: this is the hand-off itself.
        let started = Thread::spawn(builder, body).map(drop);
        started.map_err(|error| {
            SqlError::new(SqlState::INSUFFICIENT_RESOURCES, format!("could not start a thread: {error}"))
        })
    }

    /// Wraps a task for a pool of threads, so that each of its polls runs under this supervisor's interrupt and memory
    /// account.
    pub fn task<F: Future>(&self, task: F) -> impl Future<Output = F::Output> + use<F> {
        let supervisor = self.clone();
        async move {
            let mut task = pin!(task);
            let interrupt = supervisor.interrupt();
            std::future::poll_fn(|context| {
                // A thread of the pool must not sleep for one session. An interrupted task runs, and meets the error at its next poll.
                if interrupt.has_deferrable_tasks()
                    && interrupt.poll_admission(Need::Task, context.waker()).is_pending()
                {
                    return Poll::Pending;
                }
                supervisor.run(|| task.as_mut().poll(context))
            })
            .await
        }
    }
}
