//! Counters of a running COPY, for `pg_stat_progress_copy`.

use std::sync::atomic::{AtomicU64, Ordering};

/// A counter with one writer, which other sessions read.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    /// Adds to the counter. Because there is only one writer, no locked instruction is needed.
    #[inline]
    pub fn add(&self, amount: u64) {
        self.0.store(self.get() + amount, Ordering::Relaxed);
    }

    /// Returns the value of the counter.
    #[inline]
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// The progress of one COPY.
#[derive(Debug, Default)]
pub struct CopyProgress {
    /// Bytes that were read or written.
    pub bytes_processed: Counter,
    /// The size of all files of a COPY FROM; otherwise 0.
    pub bytes_total: Counter,
    /// Rows that were inserted or written.
    pub rows_processed: Counter,
    /// Rows that WHERE has excluded.
    pub rows_excluded: Counter,
    /// Malformed rows that `ON_ERROR ignore` has skipped.
    pub rows_skipped: Counter,
}
