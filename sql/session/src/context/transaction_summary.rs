//! [`TransactionSummary`]: the few facts about the running transaction that every statement reads. They need no lock.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicI64};

use super::SessionContext;

/// The time and the weight of the running transaction. All flags are false between transactions.
#[derive(Default)]
pub(super) struct TransactionSummary {
    is_running: AtomicBool,
    /// The value of `transaction_timestamp()`.
    started_us: AtomicI64,
    /// Whether the client message that began the transaction is still running. The message and the transaction then have the same
    /// timestamp.
    is_first_message: AtomicBool,
    /// Whether the transaction has done more than work that takes microseconds, such as lookups by key.
    is_heavy: AtomicBool,
    /// Whether the transaction has written or locked something, so that others may wait for its end.
    holds_locks: AtomicBool,
}

impl TransactionSummary {
    /// Begins the summary of a transaction with this start time, or ends the summary if there is none.
    #[inline]
    pub fn reset(&self, now_us: Option<i64>) {
        let Self { is_running, started_us, is_first_message, is_heavy, holds_locks } = self;
        is_running.store(now_us.is_some(), Relaxed);
        started_us.store(now_us.unwrap_or(0), Relaxed);
        is_first_message.store(now_us.is_some(), Relaxed);
        is_heavy.store(false, Relaxed);
        holds_locks.store(false, Relaxed);
    }

    #[inline]
    pub fn end_first_message(&self) {
        self.is_first_message.store(false, Relaxed);
    }
}

impl SessionContext {
    /// Runs `work` with another value of `transaction_timestamp()`. The caller must be in a transaction.
    pub fn at_transaction_time<T>(&self, time_us: i64, work: impl FnOnce() -> T) -> T {
        let summary = &self.transaction_summary;
        assert!(summary.is_running.load(Relaxed), "a transaction is running");
        let own_us = summary.started_us.swap(time_us, Relaxed);
        let result = work();
        summary.started_us.store(own_us, Relaxed);
        result
    }

    /// The timestamps of the transaction and of a statement that starts now.
    #[inline]
    pub(crate) fn timestamps_us(&self) -> (i64, i64) {
        let summary = &self.transaction_summary;
        let started_us = summary.started_us.load(Relaxed);
        if summary.is_first_message.load(Relaxed) {
            return (started_us, started_us);
        }
        let now_us = (self.server.clock)();
        (if summary.is_running.load(Relaxed) { started_us } else { now_us }, now_us)
    }

    /// Records that the transaction does work that takes more than microseconds (`heavy`), or takes locks that others
    /// may wait for (`locks`).
    #[inline]
    pub fn note_work(&self, heavy: bool, locks: bool) {
        let summary = &self.transaction_summary;
        let is_running = summary.is_running.load(Relaxed);
        if heavy && is_running {
            summary.is_heavy.store(true, Relaxed);
        }
        if locks && is_running {
            summary.holds_locks.store(true, Relaxed);
        }
    }

    /// Returns whether the transaction has done more than work that takes microseconds, so that its commit may take
    /// long.
    #[inline]
    pub(crate) fn is_heavy(&self) -> bool {
        self.transaction_summary.is_heavy.load(Relaxed)
    }

    /// Whether other transactions may wait for the end of this one.
    #[inline]
    pub(crate) fn holds_locks(&self) -> bool {
        self.transaction_summary.holds_locks.load(Relaxed)
    }

    /// Whether the transaction may have something to commit.
    #[inline]
    pub(crate) fn may_have_written(&self) -> bool {
        self.is_heavy() || self.holds_locks()
    }
}
