//! [`Pool`]: the carriers of one priority, and the choice among them.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::time::Duration;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::interrupt::{Interrupt, InterruptReason};
use alluvium_base::{fiber, priority};
use metrics::Gauge;
use parking_lot::Mutex;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::oneshot;

use crate::carrier::{Carrier, Job};
use crate::ticker::Ticker;

/// The priority that the operating system gives to the carriers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Priority {
    /// That of the process.
    Normal,
    /// Behind transactions. A thread cannot raise its priority again, so these have a pool of their own.
    Low,
}

/// The size and the priority of a [`Pool`].
#[derive(Clone, Copy, Debug)]
pub struct PoolConfig {
    /// The most carriers; at least 1.
    pub max_threads: usize,
    /// The carriers over which lock waits are spread, so that their statements can use all cores afterwards.
    pub cores: usize,
    pub priority: Priority,
    /// The time after which a carrier without fibers ends.
    pub idle_limit: Duration,
}

/// Carriers, which start when they are needed.
pub struct Pool {
    config: PoolConfig,
    runtime: Handle,
    /// Oldest first. A carrier gets fibers and leaves the list only under this mutex.
    carriers: Arc<Mutex<Vec<Arc<Carrier>>>>,
    threads_gauge: Gauge,
    fibers_gauge: Gauge,
}

impl Pool {
    /// A pool whose fibers use the timers of the current runtime.
    pub fn new(config: PoolConfig) -> Self {
        assert!(config.max_threads > 0, "a pool needs a thread");
        let priority = if config.priority == Priority::Low { "low" } else { "normal" };
        Self {
            config,
            runtime: Handle::current(),
            carriers: Arc::default(),
            threads_gauge: metrics::gauge!("alluvium_fiber_threads", "priority" => priority),
            fibers_gauge: metrics::gauge!("alluvium_fibers", "priority" => priority),
        }
    }

    /// The number of carriers.
    pub fn threads(&self) -> usize {
        self.carriers.lock().len()
    }

    /// The number of fibers that do not wait for a lock.
    #[cfg(test)]
    pub(crate) fn active(&self) -> usize {
        self.carriers.lock().iter().map(|carrier| carrier.load().0).sum()
    }

    /// Runs `work` on a fiber. It can be preempted where it polls `interrupt` under supervision. Its panic continues in the caller.
    ///
    /// If the future is dropped early, it raises [`InterruptReason::Shutdown`] and blocks until the work has ended.
    ///
    /// Errors: 53000 without a thread, 53200 without a stack. The work has not started then.
    ///
    /// # Safety
    ///
    /// Once polled, the future must be completed or dropped before anything that `work` borrows. Awaiting it in place ensures that,
    /// unless the caller's own future is leaked while its borrows end.
    pub async unsafe fn run<T: Send>(&self, interrupt: &Arc<Interrupt>, work: impl FnOnce() -> T + Send) -> Result<T> {
        let mut outcome = None;
        let work: Box<dyn FnOnce() + Send + '_> = Box::new(|| outcome = Some(catch_unwind(AssertUnwindSafe(work))));
        // SAFETY: only the lifetime changes. `Joining` lets this future neither complete nor be dropped before the box is gone.
        let work = unsafe { std::mem::transmute::<Box<dyn FnOnce() + Send + '_>, Box<dyn FnOnce() + Send>>(work) };
        self.run_erased(interrupt, work).await?;
        Ok(outcome.expect("the work has run").unwrap_or_else(|panic| resume_unwind(panic)))
    }

    async fn run_erased(&self, interrupt: &Arc<Interrupt>, work: Box<dyn FnOnce() + Send>) -> Result<()> {
        let (done, ended) = oneshot::channel();
        self.fibers_gauge.increment(1);
        let mut joining = Joining { ended, interrupt, fibers_gauge: &self.fibers_gauge };
        let submitted = self.submit(Job { work, done }, interrupt);
        let ended = (&mut joining.ended).await;
        submitted.and(ended.unwrap_or_else(|_| Err(SqlError::internal("the thread of the statement has failed"))))
    }

    fn submit(&self, job: Job, interrupt: &Arc<Interrupt>) -> Result<()> {
        let mut carriers = self.carriers.lock();
        let free = carriers.iter().find(|carrier| carrier.load() == (0, 0));
        let least_loaded = free.or_else(|| carriers.iter().min_by_key(|carrier| carrier.load())).cloned();
        let suffices = |carrier: &Carrier| match carrier.load() {
            (0, 0) => true,
            (0, _) => carriers.len() >= self.config.cores.min(self.config.max_threads),
            _ => carriers.len() >= self.config.max_threads,
        };
        let carrier = match least_loaded {
            Some(carrier) if suffices(&carrier) => carrier,
            // At the system's limit on threads, the existing ones are shared.
            existing => self.start_carrier(&mut carriers).or_else(|error| existing.ok_or(error))?,
        };
        carrier.add(job, interrupt.clone());
        Ok(())
    }

    fn start_carrier(&self, carriers: &mut Vec<Arc<Carrier>>) -> Result<Arc<Carrier>> {
        let no_thread = |error| {
            let message = format!("could not start a thread for the statement: {error}");
            SqlError::new(SqlState::INSUFFICIENT_RESOURCES, message)
        };
        let ticker = match carriers.first() {
            Some(other) => other.ticker.clone(),
            None => Arc::new(Ticker::start().map_err(no_thread)?),
        };
        let carrier = Carrier::new(self.runtime.clone(), ticker);
        let (own, all, gauge, config) =
            (carrier.clone(), self.carriers.clone(), self.threads_gauge.clone(), self.config);
        let retire = move |own: &Arc<Carrier>| {
            let mut all = all.lock();
            let is_idle = own.load() == (0, 0);
            all.retain(|other| !(is_idle && Arc::ptr_eq(other, own)));
            is_idle
        };
        let serve = move || {
            if config.priority == Priority::Low {
                priority::lower_priority();
            }
            gauge.increment(1);
            own.serve(config.idle_limit, || retire(&own));
            gauge.decrement(1);
        };
        let name = if config.priority == Priority::Low { "bulk-read" } else { "statements" };
        std::thread::Builder::new().name(name.to_owned()).spawn(serve).map_err(no_thread)?;
        carriers.push(carrier.clone());
        Ok(carrier)
    }
}

/// Waits, when it is dropped, until a fiber no longer uses what its work has borrowed.
struct Joining<'a> {
    ended: oneshot::Receiver<Result<()>>,
    interrupt: &'a Interrupt,
    fibers_gauge: &'a Gauge,
}

impl Drop for Joining<'_> {
    fn drop(&mut self) {
        if !self.ended.is_terminated() {
            self.interrupt.raise(InterruptReason::Shutdown);
            let mut wait = || _ = fiber::block_on(tokio::task::unconstrained(&mut self.ended));
            match Handle::try_current() {
                Ok(runtime) if runtime.runtime_flavor() == RuntimeFlavor::MultiThread => {
                    tokio::task::block_in_place(wait);
                }
                _ => wait(),
            }
        }
        self.fibers_gauge.decrement(1);
    }
}
