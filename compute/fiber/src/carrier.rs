//! A carrier: one thread and its fibers.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::task::{Wake, Waker};
use std::time::{Duration, Instant};

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::fiber::{self, Fiber, Until};
use alluvium_base::interrupt::{Interrupt, Wait};
use corosensei::stack::{DefaultStack, Stack};
use corosensei::{Coroutine, CoroutineResult, Yielder};
use parking_lot::{Condvar, Mutex};
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use crate::run_queue::{FiberId, RunQueue};
use crate::ticker::Ticker;

/// The stacks that a carrier keeps for its next fibers.
const SPARE_STACKS: usize = 4;

/// A carrier is *stalled* once its running fiber has kept a new one from starting for this long, in a step without a poll.
pub(crate) const STALL: Duration = Duration::from_millis(250);

/// The outcome of [`Carrier::withdraw_if_stalled`].
pub(crate) enum Withdrawal {
    HasStarted,
    IsQueued,
    Done(Job),
}

/// The work of one fiber.
pub(crate) struct Job {
    /// It does not unwind.
    pub work: Box<dyn FnOnce() + Send>,
    /// Used or dropped only after `work` has been dropped. An error means that the work has not started.
    pub done: oneshot::Sender<Result<()>>,
}

/// The part of a carrier that other threads use.
pub(crate) struct Carrier {
    /// The timers and the spawned tasks of the fibers.
    runtime: Handle,
    pub ticker: Arc<Ticker>,
    stack_bytes: usize,
    origin: Instant,
    /// Never held while a fiber runs.
    state: Mutex<State>,
    has_work: Condvar,
    /// Copies of [`RunQueue::len`] and [`RunQueue::active`].
    fibers: AtomicUsize,
    active: AtomicUsize,
    is_preempted: AtomicBool,
    is_stalled: AtomicBool,
}

#[derive(Default)]
struct State {
    queue: RunQueue,
    interrupts: HashMap<FiberId, Arc<Interrupt>>,
    unstarted: HashMap<FiberId, Job>,
    is_ticking: bool,
    resumed_at: Duration,
}

/// A fiber that has started. If it is dropped, the fields' order unwinds the stack before the caller hears of it.
struct Started {
    coroutine: Coroutine<(), Until, (), DefaultStack>,
    done: oneshot::Sender<Result<()>>,
}

impl Carrier {
    #[expect(clippy::disallowed_methods, reason = "time slices are in real time")]
    pub fn new(runtime: Handle, ticker: Arc<Ticker>, stack_bytes: usize) -> Arc<Self> {
        Arc::new(Self {
            runtime,
            ticker,
            stack_bytes,
            origin: Instant::now(),
            state: Mutex::default(),
            has_work: Condvar::new(),
            fibers: AtomicUsize::new(0),
            active: AtomicUsize::new(0),
            is_preempted: AtomicBool::new(false),
            is_stalled: AtomicBool::new(false),
        })
    }

    /// The number of its fibers that do not wait for a lock, and the number of all.
    pub fn load(&self) -> (usize, usize) {
        (self.active.load(Ordering::Relaxed), self.fibers.load(Ordering::Relaxed))
    }

    /// Whether it has been found stalled, and its running fiber has not given way since.
    pub fn is_stalled(&self) -> bool {
        self.is_stalled.load(Ordering::Relaxed)
    }

    /// Queues a new fiber, whose work polls `interrupt`.
    pub fn add(self: &Arc<Self>, job: Job, interrupt: Arc<Interrupt>) -> FiberId {
        self.change(|state, now| {
            let id = state.queue.add(now);
            state.interrupts.insert(id, interrupt);
            state.unstarted.insert(id, job);
            id
        })
    }

    /// Gives back a job that was added at least [`STALL`] ago, if the carrier has run one fiber for all that time.
    pub fn withdraw_if_stalled(self: &Arc<Self>, id: FiberId) -> Withdrawal {
        self.change(|state, now| {
            let is_stalled = state.queue.running().is_some() && now - state.resumed_at >= STALL;
            let Entry::Occupied(job) = state.unstarted.entry(id) else { return Withdrawal::HasStarted };
            if !is_stalled {
                return Withdrawal::IsQueued;
            }
            self.is_stalled.store(true, Ordering::Relaxed);
            state.queue.remove(id);
            state.interrupts.remove(&id);
            Withdrawal::Done(job.remove())
        })
    }

    /// Ends the waits whose time is over, and preempts the running fiber if that is due.
    pub fn tick(self: &Arc<Self>) {
        self.change(|state, _| state.is_ticking = false);
    }

    /// Runs fibers on the calling thread. Each time that there has been none for `idle_limit`, `retire` says whether to return.
    pub fn serve(self: &Arc<Self>, idle_limit: Duration, retire: impl Fn() -> bool) {
        let _runtime = self.runtime.enter();
        let (mut started, mut stacks) = (HashMap::<FiberId, Started>::new(), Vec::new());
        loop {
            let Some((id, job)) = self.next(idle_limit) else { if retire() { return } else { continue } };
            if let Some(Job { work, done }) = job {
                match stacks.pop().map_or_else(|| new_stack(self.stack_bytes), Ok) {
                    Ok(stack) => _ = started.insert(id, Started { coroutine: self.coroutine(id, stack, work), done }),
                    Err(error) => {
                        drop(work);
                        self.end(id, done, Err(error));
                        continue;
                    }
                }
            }
            match started.get_mut(&id).expect("it has started").coroutine.resume(()) {
                CoroutineResult::Yield(until) => self.suspend(id, until),
                CoroutineResult::Return(()) => {
                    let Started { coroutine, done } = started.remove(&id).expect("it has started");
                    self.end(id, done, Ok(()));
                    if stacks.len() < SPARE_STACKS {
                        stacks.push(coroutine.into_stack());
                    }
                }
            }
        }
    }

    /// Waits for a fiber that is ready, and returns its job if it is new.
    fn next(self: &Arc<Self>, idle_limit: Duration) -> Option<(FiberId, Option<Job>)> {
        let mut state = self.state.lock();
        loop {
            let now = self.origin.elapsed();
            if let Some(id) = state.queue.start_next(now) {
                self.is_preempted.store(false, Ordering::Relaxed);
                state.resumed_at = now;
                let job = state.unstarted.remove(&id);
                self.publish(state);
                return Some((id, job));
            }
            let longest = state.queue.next_deadline().map_or(idle_limit, |deadline| deadline - now);
            if self.has_work.wait_for(&mut state, longest).timed_out() && state.queue.len() == 0 {
                return None;
            }
        }
    }

    fn coroutine(
        self: &Arc<Self>,
        id: FiberId,
        stack: DefaultStack,
        work: Box<dyn FnOnce() + Send>,
    ) -> Coroutine<(), Until, (), DefaultStack> {
        let (address, stack_end) =
            (Arc::new(Address { carrier: self.clone(), id }), stack.base().get() - self.stack_bytes);
        Coroutine::with_stack(stack, move |yielder, ()| fiber::run(&Running { yielder, address }, stack_end, work))
    }

    fn suspend(self: &Arc<Self>, id: FiberId, until: Until) {
        if until == Until::NextTurn {
            metrics::counter!("alluvium_fiber_preemptions_total").increment(1);
        }
        let mut state = self.state.lock();
        let is_for_lock = state.interrupts[&id].wait() == Some(Wait::Lock);
        state.queue.suspend(until, is_for_lock, self.origin.elapsed());
        self.publish(state);
    }

    /// The load falls before the caller hears of the end, so that its next statement finds this carrier free.
    fn end(self: &Arc<Self>, id: FiberId, done: oneshot::Sender<Result<()>>, outcome: Result<()>) {
        let mut state = self.state.lock();
        state.queue.end(self.origin.elapsed());
        let _interrupt = state.interrupts.remove(&id);
        self.publish(state);
        _ = done.send(outcome);
    }

    /// Changes the queue from any thread. Then wakes the carrier, or preempts its running fiber if that is due.
    fn change<T>(self: &Arc<Self>, change: impl FnOnce(&mut State, Duration) -> T) -> T {
        let mut state = self.state.lock();
        let now = self.origin.elapsed();
        let outcome = change(&mut state, now);
        let running = state.queue.running();
        if let Some(running) = running.filter(|_| state.queue.must_preempt(now)) {
            self.is_preempted.store(true, Ordering::Relaxed);
            state.interrupts[&running].request_poll();
        }
        self.publish(state);
        if running.is_none() {
            self.has_work.notify_one();
        }
        outcome
    }

    /// Publishes the load, and sets the timer if the running fiber could keep another from its turn.
    fn publish(self: &Arc<Self>, mut state: parking_lot::MutexGuard<'_, State>) {
        self.fibers.store(state.queue.len(), Ordering::Relaxed);
        self.active.store(state.queue.active(), Ordering::Relaxed);
        if state.queue.running().is_none() {
            return self.is_stalled.store(false, Ordering::Relaxed);
        }
        if state.queue.len() < 2 || std::mem::replace(&mut state.is_ticking, true) {
            return;
        }
        drop(state);
        self.ticker.schedule(self.clone());
    }
}

/// 53200 if the system has no room for it.
fn new_stack(bytes: usize) -> Result<DefaultStack> {
    let stack = DefaultStack::new(bytes).map_err(|error| {
        SqlError::new(SqlState::OUT_OF_MEMORY, format!("could not allocate a stack for the statement: {error}"))
    })?;
    // A transparent huge page would make the smallest stack 2 MiB.
    #[cfg(target_os = "linux")]
    // SAFETY: the range is the new mapping, and the advice changes no content.
    unsafe {
        libc::madvise(stack.limit().get() as _, stack.base().get() - stack.limit().get(), libc::MADV_NOHUGEPAGE);
    }
    Ok(stack)
}

/// The waker of one fiber.
struct Address {
    carrier: Arc<Carrier>,
    id: FiberId,
}

impl Wake for Address {
    fn wake(self: Arc<Self>) {
        self.carrier.change(|state, now| state.queue.wake(self.id, now));
    }
}

/// A fiber, on its own stack.
struct Running<'y> {
    yielder: &'y Yielder<(), Until>,
    address: Arc<Address>,
}

impl Fiber for Running<'_> {
    fn suspend(&self, until: Until) {
        self.yielder.suspend(until);
    }

    fn waker(&self) -> Waker {
        self.address.clone().into()
    }

    fn is_preempted(&self) -> bool {
        self.address.carrier.is_preempted.load(Ordering::Relaxed)
    }

    fn shares_thread(&self) -> bool {
        self.address.carrier.fibers.load(Ordering::Relaxed) > 1
    }
}
