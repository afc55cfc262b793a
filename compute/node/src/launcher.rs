//! [`Launcher`]: the threads that services run on a primary.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_jobs::JobLauncher;
use alluvium_replication::SubscriptionLauncher;
use alluvium_session::Server;

/// Runs the subscriptions and the jobs of a primary until it is dropped, which interrupts them.
pub struct Launcher {
    subscriptions: SubscriptionLauncher,
    jobs: JobLauncher,
}

impl Launcher {
    /// Starts the threads of a primary, or returns `None` for a replica. It must be called within the runtime that drives the server's store.
    pub fn start(server: &Arc<Server>) -> Result<Option<Self>> {
        if server.store.is_standby() {
            return Ok(None);
        }
        Ok(Some(Self { subscriptions: SubscriptionLauncher::start(server)?, jobs: JobLauncher::start(server)? }))
    }

    /// Whether a subscription is running or retrying, or a job is scheduled. The compute must not be suspended then.
    pub fn has_workers(&self) -> bool {
        self.subscriptions.has_workers() || self.jobs.has_work()
    }
}
