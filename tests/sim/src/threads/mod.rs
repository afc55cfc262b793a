//! Deterministic threads: real threads, of which at most one runs, while the simulator's thread waits in the
//! corresponding task.
//!
//! ```text
//!   runtime ──poll──► task of the thread ──baton──► thread runs ── waits for a future that is not ready ──┐
//!      ▲                                                                                                  │
//!      └────────────────────────── pending ◄──────────────── baton ◄──────────────────────────────────────┘
//! ```
//!
//! A thread polls what it waits for with the task's own waker, so that waking one wakes the other. So every run of a thread is a
//! poll of a task in the simulation's order. A thread whose process has ended gets the baton no more: it stands where it was,
//! with all that it held, as one of a killed process does, until the seed's process ends.
//!
//! The engine reaches this module through its [`Scheduler`]. All other code reaches it through [`system_calls`].

pub mod system_calls;

use std::cell::RefCell;
use std::pin::Pin;
use std::sync::{Arc, Barrier, Condvar, Mutex};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use alluvium_compute::threads::Scheduler;
use tokio::runtime::Handle;

use self::system_calls::{simulated, unsimulated};
use crate::pages::process::Process;

const STACK_BYTES: usize = 4 << 20;
/// The maximum polling interval.
const LONGEST_PAUSE_MS: u64 = 10;
const NO_PANIC: &str = "a panic ends the seed's process";

#[derive(Clone)]
enum Turn {
    Simulation,
    Thread(Waker),
    Ended,
}

/// The right of one thread to run. It uses the standard library's mutex, because a thread may pass the baton in the middle of a wait
/// of `parking_lot`, and such waits cannot nest.
struct Baton {
    process: Arc<Process>,
    runtime: Handle,
    turn: Mutex<Turn>,
    passed: Condvar,
}

thread_local! {
    static BATON: RefCell<Option<(Arc<Baton>, Waker)>> = const { RefCell::new(None) };
}

impl Baton {
    fn new(process: &Arc<Process>) -> Arc<Baton> {
        let turn = Mutex::new(Turn::Simulation);
        Arc::new(Baton { process: process.clone(), runtime: Handle::current(), turn, passed: Condvar::new() })
    }

    /// Returns the baton of the calling thread with its waker, if the simulation schedules that thread.
    fn current() -> Option<(Arc<Baton>, Waker)> {
        BATON.try_with(|current| current.borrow().clone()).ok().flatten()
    }

    fn pass(&self, to: Turn) {
        unsimulated(|| {
            *self.turn.lock().expect(NO_PANIC) = to;
            self.passed.notify_all();
        });
    }

    fn wait_while(&self, waits: fn(&mut Turn) -> bool) -> Turn {
        unsimulated(|| self.passed.wait_while(self.turn.lock().expect(NO_PANIC), waits).expect(NO_PANIC).clone())
    }

    /// Lets the thread run until it waits, and returns whether it has ended. The simulation calls this.
    fn lend(&self, waker: &Waker) -> bool {
        system_calls::set_time(self.process.sim.now());
        self.pass(Turn::Thread(waker.clone()));
        matches!(self.wait_while(|turn| matches!(turn, Turn::Thread(_))), Turn::Ended)
    }

    /// Waits for the thread's turn. The thread calls this.
    fn take(&self) -> Waker {
        match self.wait_while(|turn| matches!(turn, Turn::Simulation)) {
            Turn::Thread(waker) => waker,
            Turn::Simulation | Turn::Ended => unreachable!("only the thread itself announces its end"),
        }
    }

    /// Runs the whole body of a new thread, which begins at its first turn.
    fn run(self: &Arc<Baton>, body: impl FnOnce()) {
        BATON.set(Some((self.clone(), self.take())));
        let inside = self.runtime.enter();
        simulated(body);
        drop(inside);
        BATON.set(None);
        self.pass(Turn::Ended);
    }

    /// Starts the task that gives the thread the baton whenever it is woken, while its process runs. `join` must wait until the
    /// operating system has ended the thread.
    fn drive(self: Arc<Baton>, join: Box<dyn FnOnce() + Send>) {
        self.process.clone().spawn(async move {
            let mut gate: Option<Pin<Box<dyn Future<Output = ()> + Send>>> = None;
            std::future::poll_fn(|context| {
                if gate.is_none() && !self.process.runs() {
                    let process = self.process.clone();
                    gate = Some(Box::pin(async move { process.gate().await }));
                }
                if let Some(waiting) = &mut gate {
                    if waiting.as_mut().poll(context).is_pending() {
                        return Poll::Pending;
                    }
                    gate = None;
                }
                if self.lend(context.waker()) { Poll::Ready(()) } else { Poll::Pending }
            })
            .await;
            // Its thread-local destructors advance the page cache's epochs. Beside the simulation, they would free frames in real time.
            join();
        });
    }
}

/// Begins a thread of a process, on which the engine uses the simulation's [`Scheduler`]. The thread ends with the process.
pub fn spawn(process: &Arc<Process>, name: &'static str, body: impl FnOnce() + Send + 'static) {
    let least_pause_ms = process.sim.with(|world| world.options.thread_pause_ms);
    Threads { process: process.clone(), least_pause_ms }.start(name, Box::new(body));
}

/// Begins a thread of a process that waits as it does in a real one. The seed must have [simulated system calls](system_calls::begin).
pub fn spawn_plain(process: &Arc<Process>, name: &'static str, body: Box<dyn FnOnce() + Send>) {
    assert!(system_calls::are_simulated(), "the thread {name} would wait without passing the baton");
    start(process, name, body);
}

fn start(process: &Arc<Process>, name: &'static str, body: Box<dyn FnOnce() + Send>) {
    let baton = Baton::new(process);
    let of_thread = baton.clone();
    let builder = std::thread::Builder::new().name(name.into()).stack_size(STACK_BYTES);
    let has_started = Arc::new(Barrier::new(2));
    let own_start = has_started.clone();
    let run = move || {
        own_start.wait();
        of_thread.run(body);
    };
    #[expect(clippy::disallowed_methods, reason = "the task that drives the thread joins it")]
    let thread = unsimulated(|| builder.spawn(run)).expect("a thread can be started");
    // The standard library takes a global mutex while it starts a thread. If a simulated thread held that mutex meanwhile, its
    // simulated wake-up would never reach the new thread.
    unsimulated(|| has_started.wait());
    baton.drive(Box::new(move || thread.join().expect(NO_PANIC)));
}

/// Waits on a thread of the simulation.
pub fn block_on<F: Future>(future: F) -> F::Output {
    let mut future = std::pin::pin!(future);
    let (baton, mut waker) = Baton::current().expect("a thread of the simulation");
    let output = loop {
        if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
            break output;
        }
        baton.pass(Turn::Simulation);
        waker = baton.take();
    };
    BATON.set(Some((baton, waker)));
    output
}

/// Threads of one process.
#[derive(Clone)]
struct Threads {
    process: Arc<Process>,
    least_pause_ms: u64,
}

impl Threads {
    fn start(&self, name: &'static str, body: Box<dyn FnOnce() + Send>) {
        let scheduler = Arc::new(self.clone());
        start(&self.process, name, Box::new(move || alluvium_compute::threads::run(scheduler, body)));
    }
}

impl Scheduler for Threads {
    fn wait(&self, wait: Pin<&mut dyn Future<Output = ()>>) {
        block_on(wait);
    }

    fn pause(&self, longest: Duration) {
        let longest_ms = u64::try_from(longest.as_millis()).unwrap_or(u64::MAX);
        let pause_ms = longest_ms.min(LONGEST_PAUSE_MS).max(self.least_pause_ms);
        block_on(tokio::time::sleep(Duration::from_millis(pause_ms)));
    }

    fn spawn(&self, name: &'static str, body: Box<dyn FnOnce() + Send>) {
        if system_calls::are_simulated() {
            // The engine's thread can then wait for notifications, which is cheaper than the polling of a scheduler.
            spawn_plain(&self.process, name, body);
        } else {
            self.start(name, body);
        }
    }
}
