//! SERIALIZABLE by backward validation (Kung and Robinson, "On Optimistic Methods for Concurrency Control", 1981).
//!
//! A transaction runs as under REPEATABLE READ and records the keys and ranges that it reads at its snapshot. If it has written, its
//! commit is refused with 40001 when a serializable commit after the snapshot wrote to any of them. Every read of a committed writer
//! is thus still true at its commit, and the order of the log is a serial order. Any snapshot is a prefix of that order, so a
//! transaction that only reads needs no validation, on the primary or on a replica.
//!
//! As in PostgreSQL, the guarantee holds among serializable transactions only. Both the read sets and the history are bounded;
//! beyond the bounds they count whole trees, which can only refuse more.

mod history;
mod read_set;
mod recording_cursor;

use std::sync::atomic::{AtomicU64, Ordering};

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_storage::Lsn;

pub(crate) use self::history::WriteHistory;
pub(crate) use self::read_set::ReadSet;
pub(crate) use self::recording_cursor::RecordingCursor;

/// The reads of a committing transaction.
pub(crate) struct Validation {
    reads: ReadSet,
    /// Commits up to this LSN are in the snapshot, or have been found not to conflict.
    validated: AtomicU64,
}

impl Validation {
    pub(crate) fn new(mut reads: ReadSet, snapshot: Lsn) -> Self {
        reads.merge_ranges();
        Self { reads, validated: AtomicU64::new(snapshot.0) }
    }

    /// Checks the commits since the last call. The last call is made by the sequencer's holder; earlier ones keep it short.
    pub(crate) fn run(&self, history: &WriteHistory) -> Result<()> {
        let after = Lsn(self.validated.load(Ordering::Relaxed));
        let until = history.validate(&self.reads, after).ok_or_else(|| conflict("during commit attempt"))?;
        self.validated.store(until.0, Ordering::Relaxed);
        Ok(())
    }
}

/// The error of a transaction that has read what a later commit changed.
#[cold]
pub(crate) fn conflict(when: &str) -> SqlError {
    metrics::counter!("alluvium_compute_serialization_failures_total").increment(1);
    let text = "could not serialize access due to read/write dependencies among transactions";
    SqlError::new(SqlState::SERIALIZATION_FAILURE, text)
        .with_detail(format!("Reason code: Canceled on conflict out to a committed transaction, {when}."))
        .with_hint("The transaction might succeed if retried.")
}
