//! Counters of sessions, each against a limit.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The number of slots that are taken.
#[derive(Default)]
pub(crate) struct Counter(Arc<AtomicUsize>);

/// A counted slot, given back when dropped.
pub(crate) struct Slot(Arc<AtomicUsize>);

impl Counter {
    /// Takes a slot, unless `limit` of them are taken.
    pub(crate) fn take(&self, limit: usize) -> Option<Slot> {
        let raised =
            self.0.try_update(Ordering::AcqRel, Ordering::Acquire, |taken| (taken < limit).then_some(taken + 1));
        raised.ok().map(|_| Slot(self.0.clone()))
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::AcqRel);
    }
}

/// The limit on the sessions of one branch. By default there is none.
pub struct ConnectionLimit {
    limit: AtomicUsize,
    pub(crate) sessions: Counter,
}

impl Default for ConnectionLimit {
    fn default() -> Self {
        Self { limit: AtomicUsize::new(usize::MAX), sessions: Counter::default() }
    }
}

impl ConnectionLimit {
    /// The limit, which is `usize::MAX` if there is none.
    pub(crate) fn get(&self) -> usize {
        self.limit.load(Ordering::Relaxed)
    }

    /// Changes the limit for later logins.
    pub fn set(&self, limit: Option<u64>) {
        self.limit.store(limit.and_then(|limit| limit.try_into().ok()).unwrap_or(usize::MAX), Ordering::Relaxed);
    }
}
