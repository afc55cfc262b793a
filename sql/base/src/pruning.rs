//! Schedule for pruning a map whose entries die without notice, such as those of dropped tables.

use std::sync::atomic::{AtomicUsize, Ordering};

/// No map below this size is pruned.
const MIN_ENTRIES: usize = 256;

/// A map is pruned whenever it has doubled. It then holds at most twice its live entries, at a constant cost for each insertion.
#[derive(Debug, Default)]
pub struct Pruning {
    /// Entries after the last pruning.
    kept: AtomicUsize,
}

impl Pruning {
    /// Whether the caller is to prune a map of so many entries now. Other callers are not asked to meanwhile.
    pub fn is_due(&self, entries: usize) -> bool {
        let claim = |kept: usize| (entries >= MIN_ENTRIES.max(2 * kept)).then_some(entries);
        self.kept.fetch_update(Ordering::Relaxed, Ordering::Relaxed, claim).is_ok()
    }

    /// Notes the entries that a pruning has left.
    pub fn done(&self, entries: usize) {
        self.kept.store(entries, Ordering::Relaxed);
    }
}
