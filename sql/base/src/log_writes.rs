//! Counters of the writes to the log, for `pg_stat_statements`.

use std::ops::{AddAssign, Sub};

use crate::supervision::LOG_WRITES;

/// The size of some batches of the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogWrites {
    /// The bytes of the batches, including their headers.
    pub bytes: u64,
    /// The number of redo records.
    pub records: u64,
    /// The number of changed pages. A page counts once for each batch that changes it.
    pub pages: u64,
}

impl LogWrites {
    /// Returns the writes of the calling thread since it began. Only differences between two calls on one thread have a meaning.
    #[inline]
    pub fn of_thread() -> Self {
        LOG_WRITES.get()
    }

    /// Adds these writes to those of the calling thread.
    #[inline]
    pub fn add_to_thread(mut self) {
        self += Self::of_thread();
        LOG_WRITES.set(self);
    }
}

impl AddAssign for LogWrites {
    #[inline]
    fn add_assign(&mut self, other: Self) {
        self.bytes += other.bytes;
        self.records += other.records;
        self.pages += other.pages;
    }
}

impl Sub for LogWrites {
    type Output = Self;

    /// Returns the writes since an earlier state of the same counters.
    #[inline]
    fn sub(self, earlier: Self) -> Self {
        Self {
            bytes: self.bytes - earlier.bytes,
            records: self.records - earlier.records,
            pages: self.pages - earlier.pages,
        }
    }
}
