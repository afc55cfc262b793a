//! Models: two threads, run by loom in all their schedules up to a number of preemptions, with the stale loads that their orderings allow.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::sync::Arc;

use loom::cell::UnsafeCell;
use loom::sync::atomic::AtomicU64;
use loom::sync::{Condvar, Mutex};
use loom::thread::JoinHandle;

use super::epochs::Epochs;

/// The stack size of loom's threads, in words. The default is too small for pages in an unoptimized build.
const STACK_SIZE: usize = 1 << 16;

thread_local! {
    /// The running model. Loom's threads are coroutines of one thread, so they share this variable.
    static CURRENT: Cell<Option<&'static Model>> = const { Cell::new(None) };
}

/// The loom objects of one modelled race between two threads.
pub(super) struct Model {
    pub(super) atomics: Shadows<AtomicU64>,
    pub(super) mutexes: Shadows<Mutex<()>>,
    pub(super) condvars: Shadows<Condvar>,
    cells: Shadows<UnsafeCell<()>>,
    pub(super) epochs: Mutex<Epochs>,
}

/// A pool of loom objects, each bound on first use to the address of the real object that it mirrors. The real object
/// must not move until the race ends. The pool is created in advance, because loom counts creation as a write.
pub(super) struct Shadows<T> {
    objects: Vec<T>,
    /// Addresses, each with its value at the first use.
    bound: RefCell<Vec<(usize, u64)>>,
}

impl<T> Shadows<T> {
    fn new(count: usize, make: fn() -> T) -> Self {
        Self { objects: std::iter::repeat_with(make).take(count).collect(), bound: RefCell::default() }
    }

    /// Returns the loom object that mirrors `original`, and the `value` passed on its first use.
    pub(super) fn of<O>(&self, original: *const O, value: u64) -> (&T, u64) {
        let mut bound = self.bound.borrow_mut();
        let index = bound.iter().position(|(address, _)| *address == original.addr()).unwrap_or(bound.len());
        if index == bound.len() {
            bound.push((original.addr(), value));
        }
        (self.objects.get(index).expect("the model has enough shadows"), bound[index].1)
    }
}

/// The model of the race that this thread runs. The destructors after a failure run outside it.
pub(super) fn current() -> Option<&'static Model> {
    CURRENT.get().filter(|_| !std::thread::panicking())
}

/// Notes a read of plain memory. Loom fails unless it is ordered with every write.
pub(crate) fn note_read<T>(memory: *const T) {
    if let Some(model) = current() {
        model.cells.of(memory, 0).0.with(|_| ());
    }
}

/// Notes a write of plain memory. Loom fails unless it is ordered with every other access.
pub(crate) fn note_write<T>(memory: *const T) {
    if let Some(model) = current() {
        model.cells.of(memory, 0).0.with_mut(|_| ());
    }
}

/// Runs `body` once for each execution of its [`race`], and returns its distinct results, ascending.
/// `LOOM_MAX_PREEMPTIONS` overrides `preemptions`.
pub(crate) fn check<T: Ord + Send + 'static>(
    preemptions: usize,
    body: impl Fn() -> T + Send + Sync + 'static,
) -> Vec<T> {
    struct EndRace;
    impl Drop for EndRace {
        fn drop(&mut self) {
            CURRENT.set(None);
        }
    }
    let _after_failure = EndRace;
    let mut builder = loom::model::Builder::new();
    builder.preemption_bound = builder.preemption_bound.or(Some(preemptions));
    builder.max_branches = 5_000;
    let results = Arc::new(parking_lot::Mutex::new(BTreeSet::<T>::new()));
    let body = Arc::new(body);
    let found = results.clone();
    builder.check(move || {
        let body = body.clone();
        let result = spawn(move || (*body)()).join().expect("a panic ends the model");
        found.lock().insert(result);
    });
    std::mem::take(&mut *results.lock()).into_iter().collect()
}

/// Runs two threads under loom. `first` should be the one that writes more: loom finds the other schedules from its stores.
pub(crate) fn race<S: Send + Sync + 'static, A, B: Send + 'static>(
    state: &Arc<S>,
    first: impl FnOnce(&S) -> A,
    second: impl FnOnce(&S) -> B + Send + 'static,
) -> (A, B) {
    // Guards borrow from it. It is a few kilobytes.
    let model: &'static Model = Box::leak(Box::new(Model {
        atomics: Shadows::new(80, || AtomicU64::new(0)),
        mutexes: Shadows::new(8, || Mutex::new(())),
        condvars: Shadows::new(1, Condvar::new),
        cells: Shadows::new(8, || UnsafeCell::new(())),
        epochs: Mutex::new(Epochs::default()),
    }));
    CURRENT.set(Some(model));
    let shared = Arc::clone(state);
    let other = spawn(move || second(&shared));
    let results = (first(state), other.join().expect("a panic ends the model"));
    CURRENT.set(None);
    results
}

fn spawn<T: Send + 'static>(body: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    loom::thread::Builder::new().stack_size(STACK_SIZE).spawn(body).expect("loom starts a coroutine")
}
