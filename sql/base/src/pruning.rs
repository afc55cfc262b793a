//! Schedule for pruning a map whose entries die without notice, such as those of dropped tables.

use std::sync::atomic::{AtomicUsize, Ordering};

/// The minimum number of entries at which a map is pruned of dead entries.
const MIN_ENTRIES: usize = 256;

/// A schedule that prunes a map whenever its size has doubled. The map then holds at most twice its live entries, at a
/// constant amortized cost per insertion.
#[derive(Debug, Default)]
pub struct Pruning {
    /// The number of entries that the map had after it was last pruned.
    kept: AtomicUsize,
}

impl Pruning {
    /// Returns whether the caller should now prune a map with this number of entries. Other callers get false while it
    /// does so.
    pub fn is_due(&self, entries: usize) -> bool {
        let claim = |kept: usize| (entries >= MIN_ENTRIES.max(2 * kept)).then_some(entries);
        self.kept.try_update(Ordering::Relaxed, Ordering::Relaxed, claim).is_ok()
    }

    /// Records the number of entries that remain in the map after pruning.
    pub fn done(&self, entries: usize) {
        self.kept.store(entries, Ordering::Relaxed);
    }
}
