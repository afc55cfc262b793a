//! [`Scheduler`]: the thread that runs the ticks and the rounds of all branches of a process.

use std::sync::{Arc, Weak};
use std::time::Duration;

use alluvium_base::system::priority::ask_for_short_slices;
use alluvium_base::thread::Thread;
use parking_lot::Mutex;

use crate::branch::Branch;
use crate::clocks;
use crate::cpu::{Load, averaged};
use crate::groups::Groups;
use crate::publisher::LabelledGroups;
use crate::shares::divide;

/// The time between two ticks while a group is slowed. Such a group keeps a core from other groups for about this long at a time.
const TICK_US: u64 = 1_000;
/// The time between two rounds.
const ROUND_US: u64 = 10_000;
/// The time between two rounds once all sessions with a budget have been idle for [`REST_US`].
const IDLE_ROUND_US: u64 = 50_000;
/// The time between two steps while no session has a budget.
const REST_US: u64 = 1_000_000;

/// The scheduler of a process. It divides the cores among the SQL servers that it [governs](Scheduler::govern).
#[derive(Default)]
pub struct Scheduler {
    branches: Mutex<Vec<Weak<Branch>>>,
    /// The thread, which starts with the first branch and ends with the scheduler.
    thread: Mutex<Option<Thread>>,
    /// The pairs of branch and role that have metrics of their own.
    pub(crate) labelled: Arc<LabelledGroups>,
}

impl Scheduler {
    /// Schedules a branch until it is dropped. The error is that of the operating system if it refuses the thread.
    pub(crate) fn add(self: &Arc<Self>, branch: &Arc<Branch>) -> std::io::Result<()> {
        self.branches.lock().push(Arc::downgrade(branch));
        let mut thread = self.thread.lock();
        if thread.is_none() {
            let scheduler = Arc::downgrade(self);
            let runtime = tokio::runtime::Handle::current();
            let body = move || {
                // The thread may drop the last reference to a store.
                let _runtime = runtime.enter();
                run(&scheduler);
            };
            // UNSUPERVISED: the thread serves all sessions.
            *thread = Some(Thread::spawn(std::thread::Builder::new().name("budgets".to_owned()), body)?);
        }
        Ok(())
    }

    pub(crate) fn branches(&self) -> Vec<Arc<Branch>> {
        let mut branches = self.branches.lock();
        branches.retain(|branch| branch.strong_count() > 0);
        branches.iter().filter_map(Weak::upgrade).collect()
    }

    /// Ends the thread's rest, because a session has got a budget.
    pub(crate) fn wake(&self) {
        if let Some(thread) = &*self.thread.lock() {
            thread.thread().unpark();
        }
    }
}

fn run(scheduler: &Weak<Scheduler>) {
    ask_for_short_slices();
    let mut pace = Pace::new(std::thread::available_parallelism().map_or(1, usize::from));
    while let Some(branches) = scheduler.upgrade().map(|scheduler| scheduler.branches()) {
        let pause_us = pace.step(&branches, clocks::now_us());
        drop(branches);
        std::thread::park_timeout(Duration::from_micros(pause_us));
    }
}

/// The schedule of ticks and rounds.
pub(crate) struct Pace {
    cores: f64,
    /// The average number of runnable statements, up to `cores`.
    wanted_cores: f64,
    ticked_us: u64,
    /// The time of the last round, or `None` while no session has a budget.
    surveyed_us: Option<u64>,
    busy_us: u64,
}

impl Pace {
    pub fn new(cores: usize) -> Self {
        Self { cores: cores as f64, wanted_cores: 0.0, ticked_us: 0, surveyed_us: None, busy_us: 0 }
    }

    /// Does all that is due at `now_us`, and returns the time until the next step.
    pub fn step(&mut self, branches: &[Arc<Branch>], now_us: u64) -> u64 {
        let any = |holds: fn(&Groups) -> bool| branches.iter().any(|branch| holds(&branch.groups.lock()));
        let is_needed = any(Groups::has_limited_sessions);
        // The first session with a budget has arrived.
        if is_needed && self.surveyed_us.is_none() {
            self.busy_us = now_us;
        }
        // The rounds go on for a while, because a role may use a new connection for each statement.
        let is_recently_busy = self.surveyed_us.is_some() && now_us < self.busy_us + REST_US;
        if !is_needed && !is_recently_busy {
            self.surveyed_us = None;
            branches.iter().for_each(|branch| branch.update(now_us, Groups::stop_measuring));
        } else if self.surveyed_us.is_none_or(|surveyed_us| now_us >= surveyed_us + ROUND_US) {
            self.round(branches, now_us);
        }
        assert!(now_us >= self.ticked_us, "the scheduler's clock went from {} to {now_us} us", self.ticked_us);
        let elapsed_us = now_us - std::mem::replace(&mut self.ticked_us, now_us);
        branches.iter().for_each(|branch| branch.update(now_us, |groups| groups.tick(elapsed_us)));
        match self.surveyed_us {
            None => REST_US,
            Some(_) if any(Groups::has_slowed_group) => TICK_US,
            Some(_) if now_us < self.busy_us + REST_US => ROUND_US,
            Some(_) => IDLE_ROUND_US,
        }
    }

    fn round(&mut self, branches: &[Arc<Branch>], now_us: u64) {
        let elapsed_us = now_us - self.surveyed_us.replace(now_us).unwrap_or(now_us);
        let mut claims = Vec::new();
        let mut used_cores = 0.0;
        let mut runnable = 0;
        for branch in branches {
            let survey = branch.update(now_us, |groups| groups.survey(elapsed_us));
            survey.overdue.iter().for_each(|(seat, interrupt)| seat.timeout.raise(interrupt));
            claims.push(survey.claim);
            used_cores += survey.used_cores;
            runnable += survey.runnable;
            if survey.is_busy {
                self.busy_us = now_us;
            }
        }
        self.wanted_cores =
            averaged(self.wanted_cores, self.cores.min(f64::from(runnable)) * elapsed_us as f64, elapsed_us);
        let load = Load::new(self.cores, self.wanted_cores, used_cores);
        for (branch, share) in branches.iter().zip(divide(load.cores, &claims)) {
            let needs_inheritance = branch.update(now_us, |groups| {
                groups.set_share(share, load);
                groups.needs_inheritance()
            });
            // The lock table is read outside the mutex of the branch, so that no session has to wait for that.
            if needs_inheritance && let Some(store) = branch.store.as_ref().and_then(Weak::upgrade) {
                let locks = store.awaited_locks();
                branch.update(now_us, |groups| groups.inherit(&locks));
            }
        }
    }
}
