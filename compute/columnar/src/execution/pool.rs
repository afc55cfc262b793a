//! [`Pool`]: the engine's threads. Work reaches them only with a supervisor, which the tasks that DataFusion starts for it inherit.

use std::any::Any;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use alluvium_base::blocking;
use alluvium_base::budget::Need;
use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::handoff::Supervisor;
use alluvium_base::stack::STACK_BYTES;
use alluvium_base::store::Interrupt;
use alluvium_base::system::priority::lower_priority;
use datafusion_common_runtime::{JoinSetTracer, set_join_set_tracer};
use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::RecursiveRwLock;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::JoinHandle;
use tokio::task::coop::unconstrained;

/// The interval at which a query that waits for its next rows checks for an interrupt.
pub(crate) const INTERRUPT_POLL: Duration = Duration::from_millis(20);

tokio::task_local! {
    /// The running task's supervisor, through which its memory is counted and its work can be interrupted.
    static SUPERVISOR: Supervisor;
}

/// The threads of the columnar engine. All of them have low priority and as much stack as a statement needs. Work
/// reaches them only together with a supervisor.
#[derive(Clone)]
pub(crate) struct Pool {
    runtime: Handle,
    /// Whether the runtime is about to shut down. [`Pool::wait`] holds the lock during each poll, and waits can nest.
    is_stopped: Arc<RecursiveRwLock<bool>>,
}

impl Pool {
    fn of(runtime: Handle) -> Pool {
        Pool { runtime, is_stopped: Arc::default() }
    }

    /// Makes all waits fail. It must precede the shutdown of the runtime, whose timers panic if they are polled afterwards.
    pub(crate) fn stop(&self) {
        *self.is_stopped.write() = true;
    }

    /// Starts so many workers. They end with the runtime.
    pub(crate) fn start(workers: usize) -> std::io::Result<(Runtime, Pool)> {
        // It fails only if an earlier engine of this process has set it.
        let _ = set_join_set_tracer(&Inherit);
        // UNSUPERVISED: these are the threads of the pool, whose tasks are supervised one by one.
        let runtime = Builder::new_multi_thread()
            .worker_threads(workers)
            .thread_name("columnar")
            .thread_stack_size(STACK_BYTES)
            .enable_all()
            .on_thread_start(lower_priority)
            .build()?;
        let pool = Pool::of(runtime.handle().clone());
        Ok((runtime, pool))
    }

    /// The runtime of a test as a pool.
    #[cfg(test)]
    pub(crate) fn of_test() -> Pool {
        Pool::of(Handle::current())
    }

    /// Starts a task on the workers.
    pub(crate) fn hand_off<F>(&self, supervisor: &Supervisor, task: F) -> JoinHandle<F::Output>
    where
        F: Future<Output: Send> + Send + 'static,
    {
        // UNSUPERVISED: this is the hand-off itself.
        self.runtime.spawn(supervised(supervisor, task))
    }

    /// Starts work that may block, on a thread beside the workers.
    pub(crate) fn hand_off_blocking<T: Send + 'static>(
        &self,
        supervisor: Supervisor,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> JoinHandle<T> {
        // UNSUPERVISED: this is the hand-off itself.
        self.runtime.spawn_blocking(move || supervisor.run(work))
    }

    /// Waits for a future, until the statement is interrupted. The caller is parked rather than woken by the runtime's timers, which
    /// stand still while all of its threads are busy. Threads that a library starts for the future belong to this pool.
    pub(crate) fn wait<T>(&self, interrupt: &Interrupt, future: impl Future<Output = T>) -> Result<T> {
        let _runtime = self.runtime.enter();
        // The future may be granted a permit for which other queries wait. A budget delays the tasks instead of this thread.
        let _urgent = alluvium_base::supervision::urgent();
        let waker = blocking::waker();
        let mut future = std::pin::pin!(unconstrained(future));
        loop {
            interrupt.check()?;
            let is_stopped = self.is_stopped.read();
            if *is_stopped {
                return Err(SqlError::new(SqlState::ADMIN_SHUTDOWN, "the columnar engine is shutting down"));
            }
            if let Poll::Ready(done) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
                return Ok(done);
            }
            drop(is_stopped);
            blocking::park(INTERRUPT_POLL);
        }
    }
}

/// Waits while the budget of the running task's session defers its work. It is for an operator that runs long without yielding.
/// Another thread takes over the worker meanwhile, so the tasks of other sessions go on.
pub(crate) fn await_budget() -> Result<()> {
    let waited = SUPERVISOR.try_with(|supervisor| {
        let interrupt = supervisor.interrupt();
        if interrupt.budget.admits(Need::Task)? {
            return Ok(());
        }
        tokio::task::block_in_place(|| Pool::of(Handle::current()).wait(interrupt, interrupt.admission(Need::Task)))?
    });
    // Outside a task, the statement's own thread runs the expression, and its polls wait for the budget.
    waited.unwrap_or(Ok(()))
}

fn supervised<F: Future>(supervisor: &Supervisor, task: F) -> impl Future<Output = F::Output> + use<F> {
    supervisor.task(SUPERVISOR.scope(supervisor.clone(), task))
}

/// A hook that makes DataFusion's tasks inherit the supervisor (memory accounting and cancellation) of the task that
/// spawns them.
struct Inherit;

type Outcome = Box<dyn Any + Send>;

/// The supervisor of the running task. Work that an operator starts outside any task still gets a memory account.
fn inherited() -> Supervisor {
    SUPERVISOR.try_with(Supervisor::clone).unwrap_or_else(|_| Supervisor::background())
}

impl JoinSetTracer for Inherit {
    fn trace_future(&self, task: BoxFuture<'static, Outcome>) -> BoxFuture<'static, Outcome> {
        supervised(&inherited(), task).boxed()
    }

    fn trace_block(&self, work: Box<dyn FnOnce() -> Outcome + Send>) -> Box<dyn FnOnce() -> Outcome + Send> {
        let supervisor = inherited();
        Box::new(move || supervisor.run(work))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_that_outlives_the_runtime_fails() {
        let (runtime, pool) = Pool::start(1).unwrap();
        let (sender, began) = std::sync::mpsc::channel();
        let waiter = pool.clone();
        let waiting = pool.hand_off_blocking(Supervisor::background(), move || {
            waiter.wait(&Interrupt::default(), async {
                sender.send(()).unwrap();
                tokio::time::sleep(Duration::from_secs(3600)).await;
            })
        });
        began.recv().unwrap();
        pool.stop();
        drop(runtime);
        assert_eq!(waiting.now_or_never().unwrap().unwrap().unwrap_err().code(), "57P01");
    }
}
