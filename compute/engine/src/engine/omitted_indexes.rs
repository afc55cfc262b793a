//! [`OmittedIndexes`]: the indexes whose writes commits leave out, while a build still owns their trees.

use std::sync::atomic::{AtomicBool, Ordering};

use alluvium_base::store::OmittedIndex;
use parking_lot::Mutex;

/// The indexes that commits do not write to, because an index build still owns their trees. There is at most one per
/// session.
#[derive(Default)]
pub(crate) struct OmittedIndexes {
    /// Whether any index's writes are suspended. This is rare, and the flag lets commits skip the mutex.
    has_any: AtomicBool,
    all: Mutex<Vec<OmittedIndex>>,
}

impl OmittedIndexes {
    pub(crate) fn set(&self, omitted: OmittedIndex, is_omitted: bool) {
        let mut all = self.all.lock();
        all.retain(|known| *known != omitted);
        all.extend(is_omitted.then_some(omitted));
        self.has_any.store(!all.is_empty(), Ordering::Release);
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        !self.has_any.load(Ordering::Acquire)
    }

    /// Returns the indexes that are omitted now.
    pub(crate) fn all(&self) -> Vec<OmittedIndex> {
        self.all.lock().clone()
    }
}
