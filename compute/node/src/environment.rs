//! [`Environment`]: everything in which a simulated node differs from a real one.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_objects::RetryPolicy;
use alluvium_protocol::client::Network;
use futures::FutureExt;
use futures::future::{AbortHandle, BoxFuture, abortable};
use tokio::sync::oneshot;

/// The clocks, the randomness, the threads and the outgoing connections of a node. Timers are those of the tokio runtime.
pub trait Environment: Send + Sync + 'static {
    /// Returns the wall clock, which gives microseconds since 2000-01-01 UTC. Each statement reads it several times.
    fn clock(&self) -> Arc<dyn Fn() -> i64 + Send + Sync>;

    /// Returns a clock that gives the CPU time of the thread that reads it, in microseconds.
    fn cpu_clock(&self) -> Arc<dyn Fn() -> i64 + Send + Sync>;

    /// Returns a number that no other call returns, in this process or another, except by chance.
    fn random(&self) -> u64;

    /// Runs a task in the background. The task never blocks.
    fn spawn(&self, task: BoxFuture<'static, ()>);

    /// Runs work on a thread that may block and that has a stack for SQL statements. The thread has entered the runtime.
    fn spawn_blocking(&self, work: Box<dyn FnOnce() + Send>);

    /// Returns the network through which subscriptions reach their publishers.
    fn network(&self) -> Arc<dyn Network>;

    /// Returns the policy by which requests to named stores are repeated.
    fn retry_policy(&self) -> RetryPolicy;
}

/// A background task that ends when this value is dropped.
pub(crate) struct Task(AbortHandle);

impl Task {
    pub(crate) fn spawn(environment: &dyn Environment, task: impl Future<Output = ()> + Send + 'static) -> Task {
        let (task, handle) = abortable(task);
        // UNSUPERVISED: each caller gives its reason.
        environment.spawn(task.map(drop).boxed());
        Task(handle)
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Starts one round of a service on a thread that may block. The future fails if the round has panicked.
pub(crate) fn spawn_round<T: Send + 'static>(
    environment: &dyn Environment,
    round: impl FnOnce() -> T + Send + 'static,
) -> BoxFuture<'static, Result<T>> {
    let (sender, outcome) = oneshot::channel();
    // UNSUPERVISED: each caller gives its reason.
    environment.spawn_blocking(Box::new(move || drop(sender.send(round()))));
    Box::pin(async { outcome.await.map_err(|_| SqlError::internal("the round has ended abnormally")) })
}
