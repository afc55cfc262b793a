//! [`StripedArc`]: shared ownership with a reference count for each thread.
//!
//! Cloning an `Arc` writes to its one count. If every transaction does that, all cores wait for one cache line.

use std::ops::Deref;
use std::sync::{Arc, OnceLock};

use alluvium_base::supervision::unsupervised;
use crossbeam_utils::CachePadded;

use crate::threads::{self, STRIPES};

/// A source of [`LocalArc`]s. The value must not own its source, because that would be a cycle.
pub(crate) struct StripedArc<T> {
    shared: Arc<T>,
    stripes: Box<[OnceLock<LocalArc<T>>]>,
}

/// An owning reference whose count is shared only by the references that one thread has taken. It may move to another thread.
pub(crate) struct LocalArc<T>(Arc<CachePadded<Arc<T>>>);

impl<T> StripedArc<T> {
    pub(crate) fn new(shared: Arc<T>) -> Self {
        Self { shared, stripes: (0..STRIPES).map(|_| OnceLock::new()).collect() }
    }

    /// Returns a reference that is counted in the calling thread's stripe.
    #[inline]
    pub(crate) fn local(&self) -> LocalArc<T> {
        // A stripe outlives the statement that first needs it, and so must not count for that statement's memory.
        let first = || unsupervised(|| LocalArc::new(self.shared.clone()));
        self.stripes[threads::stripe()].get_or_init(first).clone()
    }
}

impl<T> LocalArc<T> {
    /// Creates a reference with a count of its own.
    pub(crate) fn new(shared: Arc<T>) -> Self {
        Self(Arc::new(CachePadded::new(shared)))
    }
}

impl<T> Clone for LocalArc<T> {
    #[inline]
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T> Deref for LocalArc<T> {
    type Target = Arc<T>;

    #[inline]
    fn deref(&self) -> &Arc<T> {
        &self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_changes_the_shared_count_once_and_the_last_reference_frees_the_value() {
        let shared = Arc::new(7);
        let value = Arc::downgrade(&shared);
        let striped = StripedArc::new(shared);
        let held: Vec<_> = (0..10).map(|_| striped.local()).collect();
        assert_eq!(value.strong_count(), 2);
        drop(striped);
        assert_eq!((**held[9], value.strong_count()), (7, 1));
        drop(held);
        assert_eq!(value.strong_count(), 0);
    }
}
