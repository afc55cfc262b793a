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

use crate::carrier::{Carrier, Job, STALL, Withdrawal};
use crate::run_queue::FiberId;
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
    /// The most carriers, not counting those that are stalled; at least 1.
    pub max_threads: usize,
    /// The carriers over which lock waits are spread, so that their statements can use all cores afterwards.
    pub cores: usize,
    pub priority: Priority,
    /// The address space of a fiber's stack. Memory is used only as far as the work reaches.
    pub stack_bytes: usize,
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
        // Work that never starts is dropped here. It may own a deep syntax tree, and a carrier's own stack is small.
        let (mut unstarted, mut outcome) = (Some(work), None);
        let work: Box<dyn FnOnce() + Send + '_> =
            Box::new(|| outcome = unstarted.take().map(|work| catch_unwind(AssertUnwindSafe(work))));
        // SAFETY: only the lifetime changes. `Joining` lets this future neither complete nor be dropped before the box is gone.
        let work = unsafe { std::mem::transmute::<Box<dyn FnOnce() + Send + '_>, Box<dyn FnOnce() + Send>>(work) };
        self.run_erased(interrupt, work).await?;
        Ok(outcome.expect("the work has run").unwrap_or_else(|panic| resume_unwind(panic)))
    }

    async fn run_erased(&self, interrupt: &Arc<Interrupt>, work: Box<dyn FnOnce() + Send>) -> Result<()> {
        let (done, ended) = oneshot::channel();
        self.fibers_gauge.increment(1);
        let mut joining = Joining { ended, interrupt, fibers_gauge: &self.fibers_gauge };
        let mut submitted = self.submit(Job { work, done }, interrupt);
        let ended = loop {
            let Ok(Some((carrier, id))) = &submitted else { break (&mut joining.ended).await };
            if let Ok(ended) = tokio::time::timeout(STALL, &mut joining.ended).await {
                break ended;
            }
            match carrier.withdraw_if_stalled(*id) {
                Withdrawal::HasStarted => submitted = Ok(None),
                Withdrawal::IsQueued => {}
                Withdrawal::Done(job) => submitted = self.submit(job, interrupt),
            }
        };
        submitted.and(ended.unwrap_or_else(|_| Err(SqlError::internal("the thread of the statement has failed"))))
    }

    /// Queues a job, and returns its place if other fibers may keep it from starting.
    fn submit(&self, job: Job, interrupt: &Arc<Interrupt>) -> Result<Option<(Arc<Carrier>, FiberId)>> {
        let mut carriers = self.carriers.lock();
        if let Some(free) = carriers.iter().find(|carrier| carrier.load() == (0, 0)) {
            free.add(job, interrupt.clone());
            return Ok(None);
        }
        let least_loaded = carriers.iter().min_by_key(|carrier| (carrier.is_stalled(), carrier.load())).cloned();
        let enough = match least_loaded.as_ref().map(|carrier| carrier.load()) {
            Some((0, _)) => self.config.cores.min(self.config.max_threads),
            _ => self.config.max_threads,
        };
        let carrier = match least_loaded {
            Some(carrier) if carriers.iter().filter(|carrier| !carrier.is_stalled()).count() >= enough => carrier,
            // At the system's limit on threads, the existing ones are shared.
            existing => self.start_carrier(&mut carriers).or_else(|error| existing.ok_or(error))?,
        };
        let id = carrier.add(job, interrupt.clone());
        Ok(Some((carrier, id)))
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
        let carrier = Carrier::new(self.runtime.clone(), ticker, self.config.stack_bytes);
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
