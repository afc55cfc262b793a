//! The environment of a node in a real process.

use std::sync::Arc;

use alluvium_node::Environment;
use alluvium_objects::RetryPolicy;
use alluvium_process::shell;
use alluvium_protocol::client::{Network, Tcp};
use futures::future::BoxFuture;
use tokio::runtime::Handle;

/// The system's clock and network, and the threads of the process's runtime.
pub(crate) struct System {
    pub(crate) runtime: Handle,
}

impl Environment for System {
    fn clock(&self) -> Arc<dyn Fn() -> i64 + Send + Sync> {
        Arc::new(shell::clock)
    }

    fn cpu_clock(&self) -> Arc<dyn Fn() -> i64 + Send + Sync> {
        Arc::new(shell::thread_cpu_us)
    }

    #[expect(clippy::disallowed_methods, reason = "two runs of a compute must differ, also in tests")]
    fn random(&self) -> u64 {
        rand::random()
    }

    fn spawn(&self, task: BoxFuture<'static, ()>) {
        // UNSUPERVISED: each caller gives its reason.
        self.runtime.spawn(task);
    }

    fn spawn_blocking(&self, work: Box<dyn FnOnce() + Send>) {
        // UNSUPERVISED: each caller gives its reason.
        self.runtime.spawn_blocking(work);
    }

    fn network(&self) -> Arc<dyn Network> {
        Arc::new(Tcp)
    }

    fn retry_policy(&self) -> RetryPolicy {
        shell::retry_policy()
    }
}
