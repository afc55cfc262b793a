//! Counters of a running COPY, for `pg_stat_progress_copy`.

use std::sync::atomic::{AtomicU64, Ordering};

/// A counter with one writer, which other sessions read.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    /// Adds to it. With a single writer this needs no locked instruction.
    #[inline]
    pub fn add(&self, amount: u64) {
        self.0.store(self.get() + amount, Ordering::Relaxed);
    }

    /// Its value.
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
}
