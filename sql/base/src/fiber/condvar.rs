//! A condition variable for threads and fibers.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Waker;
use std::time::Duration;

use super::MutexGuard;

/// A condition variable for a [`Mutex`](super::Mutex). A wait may end early without a reason.
#[derive(Default)]
pub struct Condvar {
    /// The number of waiters. It rises under the caller's mutex, so a notifier that has held that mutex since sees it.
    waiters: AtomicUsize,
    /// Never held across a suspension. A waiter takes it before it releases the caller's mutex, so no notification is lost.
    fibers: parking_lot::Mutex<Fibers>,
    threads: parking_lot::Condvar,
}

/// The waiting fibers, by the order of their arrival.
#[derive(Default)]
struct Fibers {
    arrivals: u64,
    wakers: BTreeMap<u64, Waker>,
}

impl Condvar {
    /// One without waiters.
    pub fn new() -> Self {
        Self::default()
    }

    /// Releases the mutex until a notification, for `longest` at most. Returns whether one has come.
    pub fn wait_for<T>(&self, guard: &mut MutexGuard<'_, T>, longest: Duration) -> bool {
        self.waiters.fetch_add(1, Ordering::Relaxed);
        let fibers = self.fibers.lock();
        MutexGuard::unlocked(guard, || {
            let is_notified = self.park(fibers, longest);
            self.waiters.fetch_sub(1, Ordering::Relaxed);
            is_notified
        })
    }

    fn park(&self, mut fibers: parking_lot::MutexGuard<'_, Fibers>, longest: Duration) -> bool {
        if !super::is_running() {
            return !self.threads.wait_for(&mut fibers, longest).timed_out();
        }
        fibers.arrivals += 1;
        let arrival = fibers.arrivals;
        fibers.wakers.insert(arrival, super::waker());
        drop(fibers);
        super::park(longest);
        self.fibers.lock().wakers.remove(&arrival).is_none()
    }

    /// Releases the mutex until a notification.
    pub fn wait<T>(&self, guard: &mut MutexGuard<'_, T>) {
        self.wait_for(guard, Duration::MAX);
    }

    /// Wakes one waiter, if there is one.
    pub fn notify_one(&self) {
        if self.waiters.load(Ordering::Relaxed) > 0 {
            let first = self.fibers.lock().wakers.pop_first();
            match first {
                Some((_, fiber)) => fiber.wake(),
                None => _ = self.threads.notify_one(),
            }
        }
    }

    /// Wakes all waiters.
    #[inline]
    pub fn notify_all(&self) {
        if self.waiters.load(Ordering::Relaxed) > 0 {
            self.wake_all();
        }
    }

    #[cold]
    fn wake_all(&self) {
        let fibers = std::mem::take(&mut self.fibers.lock().wakers);
        self.threads.notify_all();
        fibers.into_values().for_each(Waker::wake);
    }
}
