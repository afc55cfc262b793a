//! The run queue with a clock of the test's own, and fibers on real threads.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use alluvium_base::error::{Result, SqlState};
use alluvium_base::fiber::{self, Condvar, Mutex, RwLock, Until};
use alluvium_base::interrupt::{Interrupt, Wait};
use alluvium_base::stack;
use alluvium_base::supervision::{self, PAGE_READS};
use tokio::task::JoinHandle;

use crate::run_queue::RunQueue;
use crate::{Pool, PoolConfig, Priority};

const fn ms(milliseconds: u64) -> Duration {
    Duration::from_millis(milliseconds)
}

#[test]
fn a_wake_up_is_kept_until_the_fiber_waits_for_one() {
    let mut queue = RunQueue::default();
    let id = queue.add(ms(0));
    queue.start_next(ms(0));
    queue.wake(id, ms(0));
    queue.suspend(Until::Elapsed(ms(5)), false, ms(0));
    assert_eq!((queue.start_next(ms(4)), queue.next_deadline()), (None, Some(ms(5))));
    assert_eq!(queue.start_next(ms(5)), Some(id));
    queue.suspend(Until::Woken(None), true, ms(5));
    assert_eq!(queue.start_next(ms(5)), Some(id));
    queue.suspend(Until::Woken(Some(Duration::MAX)), true, ms(5));
    assert_eq!((queue.start_next(ms(1000)), queue.len(), queue.active()), (None, 1, 0));
    queue.wake(id, ms(1000));
    assert_eq!((queue.start_next(ms(1000)), queue.next_deadline(), queue.active()), (Some(id), None, 1));
    queue.end(ms(1000));
    queue.wake(id, ms(1000));
    assert_eq!((queue.start_next(ms(1000)), queue.len()), (None, 0));
}

#[test]
fn an_hour_of_waiting_gives_the_next_turn_and_no_more() {
    let mut queue = RunQueue::default();
    let (waiter, long) = (queue.add(ms(0)), queue.add(ms(0)));
    queue.start_next(ms(0));
    queue.suspend(Until::Woken(None), true, ms(0));
    assert_eq!(queue.start_next(ms(0)), Some(long));
    let hour = ms(3_600_000);
    assert!(!queue.must_preempt(hour));
    queue.wake(waiter, hour);
    assert!(queue.must_preempt(hour));
    queue.suspend(Until::NextTurn, false, hour);
    assert_eq!(queue.start_next(hour), Some(waiter));
    assert!(!queue.must_preempt(hour + ms(2)) && queue.must_preempt(hour + ms(3)));
}

#[test]
fn a_stream_of_short_fibers_does_not_starve_a_long_one() {
    let mut queue = RunQueue::default();
    let (long, mut now, mut own) = (queue.add(ms(0)), ms(0), ms(0));
    queue.add(now);
    while now < ms(1000) {
        if queue.start_next(now) == Some(long) {
            (now, own) = (now + ms(4), own + ms(4));
            queue.suspend(Until::NextTurn, false, now);
        } else {
            now += Duration::from_micros(100);
            queue.end(now);
            queue.add(now);
        }
    }
    assert!((ms(400)..ms(600)).contains(&own), "{own:?}");
}

fn config(max_threads: usize, cores: usize) -> PoolConfig {
    let (priority, stack_bytes) = (Priority::Normal, stack::STACK_BYTES);
    PoolConfig { max_threads, cores, priority, stack_bytes, idle_limit: ms(60_000) }
}

fn pool(max_threads: usize, cores: usize) -> Arc<Pool> {
    Arc::new(Pool::new(config(max_threads, cores)))
}

/// Starts supervised work.
fn start<T: Send + 'static>(
    pool: &Arc<Pool>,
    work: impl FnOnce(&Interrupt) -> T + Send + 'static,
) -> JoinHandle<Result<T>> {
    let (pool, interrupt) = (pool.clone(), Arc::new(Interrupt::default()));
    tokio::spawn(async move {
        // SAFETY: the task owns what the work borrows.
        unsafe { pool.run(&interrupt, || supervision::supervise(&interrupt, || work(&interrupt))) }.await
    })
}

async fn result<T>(fiber: JoinHandle<Result<T>>) -> T {
    tokio::time::timeout(ms(60_000), fiber).await.expect("it ends").expect("no panic").expect("it starts")
}

async fn until(is_true: impl Fn() -> bool) {
    let wait = async {
        while !is_true() {
            tokio::time::sleep(ms(1)).await;
        }
    };
    tokio::time::timeout(ms(60_000), wait).await.expect("it comes true");
}

/// A wait without a timeout, which ends for all at once.
#[derive(Default)]
struct Gate {
    is_open: Mutex<bool>,
    opened: Condvar,
    arrivals: AtomicUsize,
}

impl Gate {
    fn pass(&self, interrupt: &Interrupt, wait: Wait) {
        let (_wait, mut is_open) = (interrupt.waiting(wait), self.is_open.lock());
        self.arrivals.fetch_add(1, Ordering::Relaxed);
        while !*is_open {
            self.opened.wait(&mut is_open);
        }
    }

    fn open(&self) {
        *self.is_open.lock() = true;
        self.opened.notify_all();
    }
}

/// The carriers that so many waiting fibers cause, with 2 cores and a limit of 5.
async fn threads_of(fibers: usize, wait: Wait) -> usize {
    let (pool, gate, mut waiting) = (pool(5, 2), Arc::new(Gate::default()), Vec::new());
    for count in 1..=fibers {
        let own = gate.clone();
        waiting.push(start(&pool, move |interrupt| own.pass(interrupt, wait)));
        until(|| gate.arrivals.load(Ordering::Relaxed) == count && (wait != Wait::Lock || pool.active() == 0)).await;
    }
    let threads = pool.threads();
    gate.open();
    for fiber in waiting {
        result(fiber).await;
    }
    threads
}

#[tokio::test(flavor = "multi_thread")]
async fn lock_waits_cause_a_thread_for_each_core_and_other_work_up_to_the_limit() {
    assert_eq!(threads_of(100, Wait::Lock).await, 2);
    assert_eq!(threads_of(4, Wait::PageRead).await, 4);
    assert_eq!(threads_of(100, Wait::PageRead).await, 5);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fiber_that_computes_gives_way_to_arrivals_timers_and_wake_ups() {
    let (pool, gate, is_over) = (pool(1, 1), Arc::new(Gate::default()), Arc::new(AtomicBool::new(false)));
    let (own_gate, own_over) = (gate.clone(), is_over.clone());
    let waiter = start(&pool, move |interrupt| own_gate.pass(interrupt, Wait::Lock));
    until(|| gate.arrivals.load(Ordering::Relaxed) == 1).await;
    let has_begun = Arc::new(AtomicBool::new(false));
    let begins = has_begun.clone();
    let long = start(&pool, move |_| {
        begins.store(true, Ordering::Relaxed);
        while !own_over.load(Ordering::Relaxed) {
            supervision::poll().expect("it is only preempted");
        }
    });
    until(|| has_begun.load(Ordering::Relaxed)).await;
    result(start(&pool, |_| fiber::sleep(ms(20)))).await;
    gate.open();
    result(waiter).await;
    is_over.store(true, Ordering::Relaxed);
    result(long).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_fibers_leave_a_stalled_carrier_for_one_beyond_the_limit() {
    let (pool, steps) = (pool(1, 1), Arc::new(AtomicUsize::new(0)));
    let own = steps.clone();
    let stalling = start(&pool, move |_| {
        own.store(1, Ordering::Relaxed);
        while own.load(Ordering::Relaxed) == 1 {
            std::thread::sleep(ms(1));
        }
    });
    until(|| steps.load(Ordering::Relaxed) == 1).await;
    for fiber in (0..20).map(|_| start(&pool, |_| fiber::sleep(ms(20)))).collect::<Vec<_>>() {
        result(fiber).await;
    }
    assert_eq!(pool.threads(), 2);
    steps.store(2, Ordering::Relaxed);
    result(stalling).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn work_that_cannot_start_is_dropped_by_its_caller() {
    struct Witness(Arc<Mutex<Option<String>>>);
    impl Drop for Witness {
        fn drop(&mut self) {
            *self.0.lock() = std::thread::current().name().map(str::to_owned);
        }
    }
    let config = PoolConfig { stack_bytes: 1 << 62, ..config(1, 1) };
    let (pool, dropped_on) = (Arc::new(Pool::new(config)), Arc::new(Mutex::new(None)));
    let witness = Witness(dropped_on.clone());
    let outcome = start(&pool, move |_| drop(witness)).await.expect("no panic");
    assert!(outcome.is_err_and(|error| error.state() == SqlState::OUT_OF_MEMORY));
    assert!(dropped_on.lock().as_ref().is_some_and(|thread| thread != "statements"));
}

#[tokio::test(flavor = "multi_thread")]
async fn locks_may_be_held_across_a_suspension() {
    let (pool, shared) = (pool(1, 1), Arc::new((Mutex::new(0), RwLock::new(0))));
    let add = |_| {
        let shared = shared.clone();
        start(&pool, move |_| {
            let mut first = shared.0.lock();
            fiber::sleep(ms(1));
            *first += 1;
            drop(first);
            let mut second = shared.1.write();
            fiber::sleep(ms(1));
            *second += 1;
            drop(second);
            *shared.1.read()
        })
    };
    for fiber in (0..20).map(add).collect::<Vec<_>>() {
        assert!(result(fiber).await > 0);
    }
    assert_eq!((*shared.0.lock(), *shared.1.read()), (20, 20));
    let timed = start(&pool, move |_| (shared.0.lock(), shared.0.try_lock_for(ms(10)).is_some()).1);
    assert!(!result(timed).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn threads_that_queue_for_a_mutex_do_not_starve_a_fiber() {
    let (pool, gate, is_over) = (pool(1, 1), Arc::new(Gate::default()), Arc::new(Mutex::new(false)));
    let (own_gate, rounds) = (gate.clone(), Arc::new(AtomicUsize::new(0)));
    let neighbour = start(&pool, move |interrupt| own_gate.pass(interrupt, Wait::Lock));
    let hold_in_turns = |_| {
        let (is_over, rounds) = (is_over.clone(), rounds.clone());
        std::thread::spawn(move || {
            while let guard = is_over.lock()
                && !*guard
            {
                rounds.fetch_add(1, Ordering::Relaxed);
                std::thread::sleep(ms(3));
                drop(guard);
                std::thread::sleep(ms(1));
            }
        })
    };
    let threads: Vec<_> = (0..6).map(hold_in_turns).collect();
    until(|| rounds.load(Ordering::Relaxed) > 12).await;
    result(start(&pool, move |_| *is_over.lock() = true)).await;
    threads.into_iter().for_each(|thread| thread.join().expect("no panic"));
    gate.open();
    result(neighbour).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fiber_keeps_its_own_interrupt_counters_and_stack_limit() {
    fn descend(depth: usize) -> (usize, SqlState) {
        let frame = std::hint::black_box([0_u8; 16 << 10]);
        if depth.is_multiple_of(1000) {
            fiber::sleep(ms(1));
        }
        let reached = stack::check().map_or_else(|error| (depth, error.state()), |()| descend(depth + 1));
        std::hint::black_box(&frame);
        reached
    }
    let (pool, is_over) = (pool(1, 1), Arc::new(AtomicBool::new(false)));
    let own_over = is_over.clone();
    let cancelled = start(&pool, move |interrupt| {
        interrupt.raise(alluvium_base::interrupt::InterruptReason::UserCancel);
        while !own_over.load(Ordering::Relaxed) {
            PAGE_READS.with(|reads| reads.round_trips.set(reads.round_trips.get() + 1));
            fiber::sleep(ms(1));
            assert!(supervision::poll().is_err() && stack::check().is_ok());
        }
    });
    let deep = start(&pool, |_| {
        let before = PAGE_READS.with(|reads| reads.get());
        let reached = descend(0);
        assert!(supervision::poll().is_ok() && PAGE_READS.with(|reads| reads.get()) == before);
        reached
    });
    let (depth, state) = result(deep).await;
    assert!(depth > 1000 && state == SqlState::STATEMENT_TOO_COMPLEX, "{depth}");
    is_over.store(true, Ordering::Relaxed);
    result(cancelled).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_panic_reaches_only_its_caller() {
    let pool = pool(1, 1);
    let other = start(&pool, |_| fiber::sleep(ms(50)));
    assert!(start(&pool, |_| panic!("injected")).await.is_err_and(|error| error.is_panic()));
    result(other).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_aborted_task_ends_only_after_its_fiber() {
    let (pool, steps) = (pool(1, 1), Arc::new(AtomicUsize::new(0)));
    let own = steps.clone();
    let task = start(&pool, move |interrupt| {
        own.store(1, Ordering::Relaxed);
        while !interrupt.ends_session() {
            fiber::sleep(ms(1));
        }
        fiber::sleep(ms(50));
        own.store(2, Ordering::Relaxed);
    });
    until(|| steps.load(Ordering::Relaxed) == 1).await;
    task.abort();
    assert!(task.await.is_err_and(|error| error.is_cancelled()));
    assert_eq!(steps.load(Ordering::Relaxed), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_carrier_without_fibers_ends() {
    let pool = Arc::new(Pool::new(PoolConfig { priority: Priority::Low, idle_limit: ms(5), ..config(1, 1) }));
    let gate = Arc::new(Gate::default());
    let own = gate.clone();
    let waiter = start(&pool, move |interrupt| own.pass(interrupt, Wait::Lock));
    until(|| gate.arrivals.load(Ordering::Relaxed) == 1).await;
    tokio::time::sleep(ms(50)).await;
    assert_eq!(pool.threads(), 1);
    gate.open();
    result(waiter).await;
    until(|| pool.threads() == 0).await;
    assert_eq!(result(start(&pool, |_| 7)).await, 7);
}
