//! [`JobLauncher`]: the thread that drives the scheduler of a primary, and gives each due job a thread.

use std::sync::Arc;
use std::time::Duration;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::thread::Thread;
use alluvium_session::Server;
use tokio::runtime::Handle;

use crate::{JobRun, Scheduler, job_statuses};

/// The time between two ticks of the scheduler.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The time between scheduler ticks after [`IDLE_ROUNDS`] ticks without a job or a schema change.
const IDLE_INTERVAL: Duration = Duration::from_millis(500);
const IDLE_ROUNDS: u64 = 100;

/// Runs the jobs of a primary until it is dropped, which interrupts the running ones.
pub struct JobLauncher {
    scheduler: Arc<Scheduler>,
    thread: Thread,
}

impl JobLauncher {
    /// Starts the thread. It must be called within the runtime that drives the server's store.
    pub fn start(server: &Arc<Server>) -> Result<Self> {
        let scheduler = Arc::new(Scheduler::new(server.clone()));
        let own = scheduler.clone();
        let thread = start_thread("scheduler", move || run_scheduler(&own))?;
        Ok(Self { scheduler, thread })
    }

    /// Whether a job is running or may run. The compute must not be suspended then.
    pub fn has_work(&self) -> bool {
        self.scheduler.has_work()
    }
}

impl Drop for JobLauncher {
    fn drop(&mut self) {
        self.scheduler.stop();
        self.thread.thread().unpark();
    }
}

fn run_scheduler(scheduler: &Scheduler) {
    let mut seen_version = None;
    let mut idle_rounds = 0;
    while !scheduler.interrupt.ends_session() {
        let version = scheduler.server.store.schema_version();
        let is_idle = seen_version.replace(version) == Some(version) && job_statuses(&scheduler.server).is_empty();
        idle_rounds = if is_idle { idle_rounds + 1 } else { 0 };
        scheduler.tick().into_iter().for_each(start_job);
        std::thread::park_timeout(if idle_rounds < IDLE_ROUNDS { POLL_INTERVAL } else { IDLE_INTERVAL });
    }
}

fn start_job(run: JobRun) {
    // A run that gets no thread is dropped, and the scheduler repeats it after a pause.
    if let Err(error) = start_thread("job", move || run.run()) {
        tracing::warn!(%error, "cannot start the thread of a job");
    }
}

/// Starts a thread that can run SQL, within the caller's runtime.
fn start_thread(name: &str, work: impl FnOnce() + Send + 'static) -> Result<Thread> {
    let runtime = Handle::current();
    let builder = std::thread::Builder::new().name(name.to_owned()).stack_size(alluvium_base::stack::STACK_BYTES);
    // UNSUPERVISED: the thread runs sessions of its own, and supervises them.
    let started = Thread::spawn(builder, move || {
        let _runtime = runtime.enter();
        work();
    });
    started
        .map_err(|error| SqlError::new(SqlState::INSUFFICIENT_RESOURCES, format!("could not start a thread: {error}")))
}
