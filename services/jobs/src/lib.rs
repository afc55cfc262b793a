//! The scheduler of `pg_cron`. It has no thread and no timer: a [`JobLauncher`] calls [`Scheduler::tick`] several times a second, and gives
//! each [`JobRun`] a thread. The tables and their functions are in `sql/ddl/src/databases/pg_cron.sql`.
//!
//! ```text
//! start    commits the run's number, and advances the schedule
//! command  in a session of the job's role; each of its commits also writes the run's receipt
//! finish   commits the outcome, and deletes the receipt
//! ```
//!
//! A run that has started and not finished is due. Its receipt tells the next primary what has become of it: without one, nothing has
//! committed and the command runs again. The log refuses a former primary, so no part of a run commits twice.

mod launcher;
mod receipt;
mod run;
mod service;
mod status;
mod tables;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use alluvium_base::interrupt::{Interrupt, InterruptReason};
use alluvium_base::supervision;
use alluvium_catalog::Oid;
use alluvium_session::Server;
use alluvium_types::datetime::SECOND_US;
use parking_lot::Mutex;

pub use self::launcher::JobLauncher;
use self::run::RunControl;
pub use self::run::{EndedRun, JobRun};
pub use self::service::JobService;
use self::status::Survey;
pub use self::status::{JobStatus, job_statuses};

/// The maximum number of concurrent job runs. Further runs wait, and the longest overdue starts first.
pub const MAX_RUNS: usize = 16;
/// The maximum number of concurrent runs of one role, so that its long commands do not delay the jobs of all other
/// roles.
pub const MAX_RUNS_OF_ROLE: usize = MAX_RUNS / 2;
/// The pause after the tables could not be read or written.
const RETRY_US: i64 = 2 * SECOND_US;
/// A clock that goes back by more than this has been corrected, and schedules begin again at the new time. After a smaller step they
/// wait, so that no time has two runs. The limit is that of cron.
const CLOCK_CORRECTION_US: i64 = 3 * 3600 * SECOND_US;
/// A process number that no client gets.
const PROCESS: u32 = u32::MAX - 1;

/// Whether a pause of [`RETRY_US`] that ends at `until_us` is in progress. A clock that goes back can at most double it.
fn is_pausing(until_us: i64, now_us: i64) -> bool {
    (until_us.saturating_sub(2 * RETRY_US)..until_us).contains(&now_us)
}

/// Decides which jobs of one primary run.
pub struct Scheduler {
    server: Arc<Server>,
    interrupt: Arc<Interrupt>,
    survey: Mutex<Survey>,
    /// Whether the last survey has read the jobs of every database.
    knows_jobs: AtomicBool,
    /// The runs in progress, by database and job. An abandoned run stays here until its retry delay is over.
    runs: Mutex<BTreeMap<(Oid, i64), Arc<RunControl>>>,
}

impl Scheduler {
    /// Creates a scheduler that has not read any job yet.
    pub fn new(server: Arc<Server>) -> Self {
        Self {
            server,
            interrupt: Arc::new(Interrupt::of_process(PROCESS)),
            survey: Mutex::default(),
            knows_jobs: AtomicBool::new(false),
            runs: Mutex::default(),
        }
    }

    /// Supervises the runs in progress, and returns those that are to begin. It reads tables only if they have changed, and then
    /// needs the stack of a statement.
    pub fn tick(&self) -> Vec<JobRun> {
        let now_us = (self.server.clock)();
        self.runs.lock().retain(|_, run| !run.is_over(now_us));
        let _waits = supervision::interruptible(&self.interrupt);
        self.knows_jobs.store(self.survey.lock().refresh(&self.server, &self.interrupt), Ordering::Release);
        let jobs = job_statuses(&self.server);
        let mut runs = self.runs.lock();
        if self.interrupt.ends_session() {
            return Vec::new();
        }
        for (key, run) in runs.iter() {
            run.supervise(now_us, jobs.iter().any(|job| job.key() == *key));
        }
        let mut due: Vec<&JobStatus> =
            jobs.iter().filter(|job| job.is_due(now_us) && !runs.contains_key(&job.key())).collect();
        due.sort_by_key(|job| job.due_us());
        let mut begun = Vec::new();
        for job in due {
            if runs.len() == MAX_RUNS || runs.values().filter(|run| run.role == job.role).count() == MAX_RUNS_OF_ROLE {
                continue;
            }
            let control = Arc::new(RunControl::new(&self.server, job.role.clone()));
            runs.insert(job.key(), control.clone());
            begun.push(JobRun::new(self.server.clone(), job.clone(), control));
        }
        begun
    }

    /// Whether a job is running or may run. The compute must not be suspended then, because only a client would wake it.
    pub fn has_work(&self) -> bool {
        !self.knows_jobs.load(Ordering::Acquire) || job_statuses(&self.server).iter().any(|job| job.due_us().is_some())
    }

    /// Interrupts the running jobs, which the next primary completes. Later ticks start no runs.
    pub fn stop(&self) {
        self.interrupt.raise(InterruptReason::Shutdown);
        self.runs.lock().values().for_each(|run| run.stop());
    }
}
