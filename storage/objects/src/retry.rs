//! Bounded retries. How long to wait, and by what randomness, is decided outside.

use std::fmt;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use alluvium_storage::object::ObjectError;
use futures::future::BoxFuture;

/// The number of attempts, and the way to wait before retry `n` (counted from 1).
#[derive(Clone)]
pub struct RetryPolicy {
    attempts: u32,
    pause: Arc<dyn Fn(u32) -> BoxFuture<'static, ()> + Send + Sync>,
}

impl fmt::Debug for RetryPolicy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RetryPolicy").field("attempts", &self.attempts).finish_non_exhaustive()
    }
}

impl RetryPolicy {
    /// Creates a policy with `attempts` attempts in total (at least one). `pause(n)` is awaited before retry `n`.
    pub fn new(attempts: u32, pause: impl Fn(u32) -> BoxFuture<'static, ()> + Send + Sync + 'static) -> RetryPolicy {
        RetryPolicy { attempts: attempts.max(1), pause: Arc::new(pause) }
    }

    /// Returns a policy that never retries.
    pub fn none() -> RetryPolicy {
        RetryPolicy::new(1, |_| Box::pin(std::future::ready(())))
    }

    /// Retries at once: for tests.
    pub fn immediate(attempts: u32) -> RetryPolicy {
        RetryPolicy::new(attempts, |_| Box::pin(std::future::ready(())))
    }

    /// Returns a policy with exponential backoff. The wait before retry `n` is `base × 2^(n-1)`, capped at `most`, and
    /// multiplied by `jitter()`. `jitter` returns a value between 0 and 1.
    pub fn exponential(
        attempts: u32,
        base: Duration,
        most: Duration,
        jitter: impl Fn() -> f64 + Send + Sync + 'static,
    ) -> RetryPolicy {
        RetryPolicy::new(attempts, move |n| {
            let ceiling = base.saturating_mul(1 << n.saturating_sub(1).min(20)).min(most);
            let wait = ceiling.mul_f64(jitter().clamp(0.0, 1.0));
            Box::pin(tokio::time::sleep(wait))
        })
    }

    /// Returns the total number of attempts.
    pub(super) fn attempts(&self) -> u32 {
        self.attempts
    }

    /// Waits before retry `n`.
    pub(super) async fn wait(&self, n: u32) {
        (self.pause)(n).await;
    }

    /// Runs an idempotent operation until it succeeds, fails permanently, or has used all attempts.
    pub(super) async fn run<T, F, Fut>(&self, mut operation: F) -> Result<T, ObjectError>
    where
        F: FnMut() -> Fut,
        Fut: Future<Output = Result<T, ObjectError>>,
    {
        let mut trial = 1;
        loop {
            match operation().await {
                Err(error) if error.is_transient() && trial < self.attempts => {
                    self.wait(trial).await;
                    trial += 1;
                }
                outcome => return outcome,
            }
        }
    }
}
