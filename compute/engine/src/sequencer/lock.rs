//! [`TimedLock`]: the sequencer's mutex, which measures the time for which it is held.
//!
//! That time is the serial part of a commit, so it bounds the rate of commits on any number of cores. The clock is the runtime's,
//! which a simulation controls. Its readings go only to a metric.

use std::ops::{Deref, DerefMut};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crossbeam_utils::CachePadded;
use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

/// The number of attempts to take the lock before a thread sleeps. They take about 4 µs.
const LOCK_TRIES: u32 = 10;
/// One in this many holds is timed, and stands for all of them. The number is prime, because kinds of holds alternate in short cycles.
const HOLDS_PER_SAMPLE: u32 = 17;

/// A mutex for short holds.
pub(super) struct TimedLock<T> {
    /// The value, and the number of holds since the last one that was timed.
    state: CachePadded<Mutex<(T, u32)>>,
    sampled_ns: CachePadded<AtomicU64>,
}

/// The guard of a [`TimedLock`].
pub(crate) struct Held<'a, T> {
    sample: Option<Sample<'a>>,
    guard: MutexGuard<'a, (T, u32)>,
}

/// Adds its lifetime to a total.
struct Sample<'a> {
    began: Instant,
    total_ns: &'a AtomicU64,
}

impl Drop for Sample<'_> {
    fn drop(&mut self) {
        self.total_ns.fetch_add(self.began.elapsed().as_nanos() as u64, Ordering::Relaxed);
    }
}

impl<T> TimedLock<T> {
    pub(super) fn new(value: T) -> Self {
        Self { state: CachePadded::new(Mutex::new((value, 0))), sampled_ns: CachePadded::default() }
    }

    /// Takes the lock, spinning briefly first. Most commits hold it for a microsecond or two, which is less than the cost of
    /// sleeping and waking.
    pub(super) fn lock(&self) -> Held<'_, T> {
        let mut guard = self.spin().unwrap_or_else(|| self.state.lock());
        guard.1 = (guard.1 + 1) % HOLDS_PER_SAMPLE;
        let sample = (guard.1 == 0).then(|| Sample { began: Instant::now(), total_ns: &self.sampled_ns });
        Held { sample, guard }
    }

    fn spin(&self) -> Option<MutexGuard<'_, (T, u32)>> {
        for _ in 0..LOCK_TRIES {
            if let Some(guard) = self.state.try_lock() {
                return Some(guard);
            }
            for _ in 0..16 {
                std::hint::spin_loop();
            }
        }
        None
    }

    /// Returns an estimate of the total time for which the lock has been held.
    pub(super) fn held_time(&self) -> Duration {
        Duration::from_nanos(self.sampled_ns.load(Ordering::Relaxed)) * HOLDS_PER_SAMPLE
    }
}

impl<T> Held<'_, T> {
    /// Hands the lock to a waiting thread, if there is one.
    pub(super) fn unlock_fair(self) {
        drop(self.sample);
        MutexGuard::unlock_fair(self.guard);
    }
}

impl<T> Deref for Held<'_, T> {
    type Target = T;

    #[inline]
    fn deref(&self) -> &T {
        &self.guard.0
    }
}

impl<T> DerefMut for Held<'_, T> {
    #[inline]
    fn deref_mut(&mut self) -> &mut T {
        &mut self.guard.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_estimate_counts_holds_and_not_the_time_between_them() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        let _entered = runtime.enter();
        let pass = |millis| runtime.block_on(tokio::time::advance(Duration::from_millis(millis)));
        let lock = TimedLock::new(());
        for number in 0..2 * HOLDS_PER_SAMPLE {
            let held = lock.lock();
            pass(3);
            if number.is_multiple_of(2) {
                drop(held)
            } else {
                held.unlock_fair()
            }
            pass(100);
        }
        assert_eq!(lock.held_time(), Duration::from_millis(3) * 2 * HOLDS_PER_SAMPLE);
    }
}
