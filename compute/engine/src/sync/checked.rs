//! Atomics, a mutex and a condition variable that act on their shadows in loom during a race.
//!
//! Unlike loom's own types, they are cheap to make, valid in zeroed memory, and usable before and after the race.

use std::marker::PhantomData;
use std::ops::{Add, BitOr, Deref, DerefMut, Sub};
use std::ptr;
use std::sync::atomic::Ordering::{self, Relaxed};
use std::time::Duration;

use super::model;

pub(crate) type AtomicU32 = Atomic<u32>;
pub(crate) type AtomicU64 = Atomic<u64>;

/// A value of an [`Atomic`].
pub(crate) trait Word: Copy {
    fn encode(self) -> u64;
    fn decode(bits: u64) -> Self;
}

impl Word for u64 {
    fn encode(self) -> u64 {
        self
    }

    fn decode(bits: u64) -> Self {
        bits
    }
}

impl Word for u32 {
    fn encode(self) -> u64 {
        self.into()
    }

    fn decode(bits: u64) -> Self {
        bits as u32
    }
}

/// An atomic, which always holds the value that was written last.
#[derive(Debug, Default)]
pub(crate) struct Atomic<T>(std::sync::atomic::AtomicU64, PhantomData<fn() -> T>);

impl<T: Word> Atomic<T> {
    pub(crate) fn new(value: T) -> Self {
        Self(value.encode().into(), PhantomData)
    }

    /// Returns the loom atomic that mirrors this atomic, and the value from before the modelled race. The loom atomic
    /// starts at zero, so it stores each value XORed with that initial value.
    fn shadow(&self) -> Option<(&'static loom::sync::atomic::AtomicU64, u64)> {
        Some(model::current()?.atomics.of(ptr::from_ref(self), self.0.load(Relaxed)))
    }

    pub(crate) fn load(&self, order: Ordering) -> T {
        T::decode(match self.shadow() {
            Some((shadow, initial)) => shadow.load(order) ^ initial,
            None => self.0.load(order),
        })
    }

    pub(crate) fn store(&self, value: T, order: Ordering) {
        if let Some((shadow, initial)) = self.shadow() {
            shadow.store(value.encode() ^ initial, order);
        }
        self.0.store(value.encode(), order);
    }

    pub(crate) fn compare_exchange(&self, old: T, new: T, success: Ordering, failure: Ordering) -> Result<T, T> {
        let Some((shadow, initial)) = self.shadow() else {
            return self
                .0
                .compare_exchange(old.encode(), new.encode(), success, failure)
                .map(|_| old)
                .map_err(T::decode);
        };
        let exchanged = shadow.compare_exchange(old.encode() ^ initial, new.encode() ^ initial, success, failure);
        exchanged.map_err(|found| T::decode(found ^ initial))?;
        self.0.store(new.encode(), Relaxed);
        Ok(old)
    }

    fn update(&self, order: Ordering, change: impl Fn(T) -> T) -> T {
        let mut old = T::decode(self.0.load(Relaxed));
        while let Err(found) = self.compare_exchange(old, change(old), order, Relaxed) {
            old = found;
        }
        old
    }
}

/// An overflow panics.
impl<T: Word + Ord + Add<Output = T> + Sub<Output = T> + BitOr<Output = T>> Atomic<T> {
    pub(crate) fn fetch_add(&self, value: T, order: Ordering) -> T {
        self.update(order, |old| old + value)
    }

    pub(crate) fn fetch_sub(&self, value: T, order: Ordering) -> T {
        self.update(order, |old| old - value)
    }

    pub(crate) fn fetch_or(&self, value: T, order: Ordering) -> T {
        self.update(order, |old| old | value)
    }

    pub(crate) fn fetch_max(&self, value: T, order: Ordering) -> T {
        self.update(order, |old| old.max(value))
    }
}

impl AtomicU64 {
    pub(crate) fn swap(&self, value: u64, order: Ordering) -> u64 {
        self.update(order, |_| value)
    }

    pub(crate) fn fetch_and(&self, value: u64, order: Ordering) -> u64 {
        self.update(order, |old| old & value)
    }

    pub(crate) fn try_update(
        &self,
        success: Ordering,
        failure: Ordering,
        change: impl Fn(u64) -> Option<u64>,
    ) -> Result<u64, u64> {
        let mut old = self.load(failure);
        while let Err(found) = self.compare_exchange(old, change(old).ok_or(old)?, success, failure) {
            old = found;
        }
        Ok(old)
    }
}

/// A mutex that is mirrored by a loom mutex during model checking. The loom mutex is locked first and released last, so
/// that only loom blocks the modelled threads.
#[derive(Default)]
pub(crate) struct Mutex<T>(parking_lot::Mutex<T>);

/// The guard of a [`Mutex`].
pub(crate) struct MutexGuard<'a, T> {
    data: parking_lot::MutexGuard<'a, T>,
    shadow: Option<loom::sync::MutexGuard<'static, ()>>,
}

impl<T> Mutex<T> {
    pub(crate) fn new(data: T) -> Self {
        Self(parking_lot::Mutex::new(data))
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, T> {
        let shadow = model::current().map(|model| model.mutexes.of(ptr::from_ref(self), 0).0);
        let shadow = shadow.map(|shadow| shadow.lock().expect("a panic ends the model"));
        MutexGuard { data: self.0.lock(), shadow }
    }
}

impl<T> MutexGuard<'_, T> {
    pub(crate) fn unlock_fair(guard: Self) {
        parking_lot::MutexGuard::unlock_fair(guard.data);
        drop(guard.shadow);
    }
}

impl<T> Deref for MutexGuard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.data
    }
}

impl<T> DerefMut for MutexGuard<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.data
    }
}

/// A condition variable. A wait never times out during a race, so loom reports a lost notification as a deadlock.
#[derive(Default)]
pub(crate) struct Condvar(parking_lot::Condvar);

impl Condvar {
    fn shadow(&self) -> Option<&'static loom::sync::Condvar> {
        Some(model::current()?.condvars.of(ptr::from_ref(self), 0).0)
    }

    pub(crate) fn wait_for<T>(&self, guard: &mut MutexGuard<'_, T>, timeout: Duration) {
        let Some((shadow, held)) = self.shadow().zip(guard.shadow.take()) else {
            self.0.wait_for(&mut guard.data, timeout);
            return;
        };
        let held = parking_lot::MutexGuard::unlocked(&mut guard.data, || shadow.wait(held));
        guard.shadow = Some(held.expect("a panic ends the model"));
    }

    pub(crate) fn notify_all(&self) {
        match self.shadow() {
            Some(shadow) => shadow.notify_all(),
            None => _ = self.0.notify_all(),
        }
    }
}
