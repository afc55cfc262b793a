//! `parking_lot`'s locks, except that a fiber gives way while it waits for one: the holder may be a suspended fiber of the same thread.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::lock_api::{self, GuardNoSend, RawMutex as _, RawMutexTimed as _, RawRwLockTimed as _};

/// A mutex that may be held across a suspension.
pub type Mutex<T> = lock_api::Mutex<RawMutex, T>;
/// The guard of a [`Mutex`].
pub type MutexGuard<'a, T> = lock_api::MutexGuard<'a, RawMutex, T>;
/// The guard of a part of a [`Mutex`].
pub type MappedMutexGuard<'a, T> = lock_api::MappedMutexGuard<'a, RawMutex, T>;
/// A reader-writer lock that may be held across a suspension.
pub type RwLock<T> = lock_api::RwLock<RawRwLock, T>;
/// The shared guard of a [`RwLock`].
pub type RwLockReadGuard<'a, T> = lock_api::RwLockReadGuard<'a, RawRwLock, T>;

/// The time for which a fiber first waits with its thread. Nearly all critical sections are shorter.
const FIRST_WAIT: Duration = Duration::from_micros(500);
/// The same for its later attempts while its thread has no other fiber. The bound lets one that arrives have its turn.
const LONE_WAIT: Duration = Duration::from_millis(5);
/// The pauses between the attempts of a fiber that shares its thread double up to this.
const LONGEST_PAUSE: Duration = Duration::from_millis(8);
/// The time after which a fiber that polls a mutex makes threads poll it too.
const STARVATION: Duration = Duration::from_millis(50);

/// Repeats `attempt`, which blocks the thread for at most the time that it is given. False once `deadline` has passed.
fn acquire_on_fiber(deadline: Option<Instant>, mut attempt: impl FnMut(Duration) -> bool) -> bool {
    let (mut wait, mut pause) = (FIRST_WAIT, FIRST_WAIT);
    while !attempt(wait) {
        if deadline.is_some_and(|deadline| super::now() >= deadline) {
            return false;
        }
        wait = LONE_WAIT;
        if super::shares_thread() {
            super::sleep(pause);
            (wait, pause) = (Duration::ZERO, (2 * pause).min(LONGEST_PAUSE));
        }
    }
    true
}

/// The state of a [`Mutex`].
pub struct RawMutex {
    inner: parking_lot::RawMutex,
    /// Set while a fiber has polled for long. Threads then stay out of the queue, since its members pass the lock on among themselves.
    is_starving: AtomicBool,
}

impl RawMutex {
    #[cold]
    fn lock_contended(&self, deadline: Option<Instant>) -> bool {
        if super::is_running() {
            return self.lock_on_fiber(deadline);
        }
        while self.is_starving.load(Ordering::Relaxed) && deadline.is_none_or(|deadline| super::now() < deadline) {
            super::sleep(FIRST_WAIT);
            if self.inner.try_lock() {
                return true;
            }
        }
        match deadline {
            Some(deadline) => self.inner.try_lock_until(deadline),
            None => {
                self.inner.lock();
                true
            }
        }
    }

    fn lock_on_fiber(&self, deadline: Option<Instant>) -> bool {
        let (began, mut has_starved) = (super::now(), false);
        let is_locked = acquire_on_fiber(deadline, |wait| {
            if !wait.is_zero() {
                return self.inner.try_lock_for(wait);
            }
            if began.elapsed() >= STARVATION {
                has_starved = true;
                self.is_starving.store(true, Ordering::Relaxed);
            }
            self.inner.try_lock()
        });
        if has_starved {
            self.is_starving.store(false, Ordering::Relaxed);
        }
        is_locked
    }
}

// SAFETY: each method reports the lock as taken only after it has taken the inner one.
unsafe impl lock_api::RawMutex for RawMutex {
    const INIT: Self = Self { inner: parking_lot::RawMutex::INIT, is_starving: AtomicBool::new(false) };
    type GuardMarker = GuardNoSend;

    #[inline]
    fn lock(&self) {
        if !self.inner.try_lock() {
            self.lock_contended(None);
        }
    }

    #[inline]
    fn try_lock(&self) -> bool {
        self.inner.try_lock()
    }

    #[inline]
    unsafe fn unlock(&self) {
        // SAFETY: the caller holds the lock.
        unsafe { self.inner.unlock() }
    }
}

// SAFETY: as for `RawMutex`.
unsafe impl lock_api::RawMutexTimed for RawMutex {
    type Duration = Duration;
    type Instant = Instant;

    fn try_lock_for(&self, timeout: Duration) -> bool {
        self.inner.try_lock() || self.lock_contended(super::now().checked_add(timeout))
    }

    fn try_lock_until(&self, deadline: Instant) -> bool {
        self.inner.try_lock() || self.lock_contended(Some(deadline))
    }
}

/// The state of a [`RwLock`].
pub struct RawRwLock(parking_lot::RawRwLock);

// SAFETY: each method reports the lock as taken only after it has taken the inner one in the same mode.
unsafe impl lock_api::RawRwLock for RawRwLock {
    const INIT: Self = Self(parking_lot::RawRwLock::INIT);
    type GuardMarker = GuardNoSend;

    #[inline]
    fn lock_shared(&self) {
        if !super::is_running() {
            self.0.lock_shared();
        } else if !self.0.try_lock_shared() {
            acquire_on_fiber(None, |wait| self.0.try_lock_shared_for(wait));
        }
    }

    #[inline]
    fn try_lock_shared(&self) -> bool {
        self.0.try_lock_shared()
    }

    #[inline]
    unsafe fn unlock_shared(&self) {
        // SAFETY: the caller holds the lock in this mode.
        unsafe { self.0.unlock_shared() }
    }

    fn lock_exclusive(&self) {
        if !super::is_running() {
            self.0.lock_exclusive();
        } else if !self.0.try_lock_exclusive() {
            // Only a waiting writer keeps new readers out, so each attempt waits.
            acquire_on_fiber(None, |wait| self.0.try_lock_exclusive_for(wait.max(FIRST_WAIT)));
        }
    }

    fn try_lock_exclusive(&self) -> bool {
        self.0.try_lock_exclusive()
    }

    unsafe fn unlock_exclusive(&self) {
        // SAFETY: the caller holds the lock in this mode.
        unsafe { self.0.unlock_exclusive() }
    }
}
