//! [`SnapshotControl`]: the snapshot of a whole transaction.

use std::time::Duration;

use alluvium_storage::Lsn;

use crate::error::Result;

/// The choice of the snapshot at which a whole transaction reads.
pub trait SnapshotControl {
    /// The snapshot of a REPEATABLE READ transaction, once it has taken one.
    fn transaction_snapshot(&self) -> Result<Option<Lsn>>;
    /// Returns the snapshot of the newest open statement, after waiting until it is durable. The snapshot no longer
    /// advances, and stays readable until the transaction ends.
    fn retain_snapshot(&self) -> Result<Lsn>;
    /// Makes a REPEATABLE READ transaction read at an older LSN. No statement may have begun yet. If the history at
    /// that LSN is no longer available, the first read reports it.
    fn read_at(&self, lsn: Lsn) -> Result<()>;
    /// Takes a safe snapshot, at which a read-only serializable transaction cannot fail. Does nothing for other
    /// transactions, or if there is a snapshot already. Waits for a safe snapshot that includes all commits so far on a
    /// primary, or the commits up to `at_least` on a replica. Fails with 55000 if there is none within `limit`.
    fn take_safe_snapshot(&self, at_least: Lsn, limit: Option<Duration>) -> Result<()>;
    /// Makes the transaction read the database as of `lsn`, like [`SnapshotControl::read_at`], using the trees that
    /// existed at that LSN. The transaction is read-only.
    fn read_history(&self, lsn: Lsn) -> Result<()>;
    /// Returns whether the transaction reads a past state, because [`SnapshotControl::read_history`] has been called.
    fn reads_history(&self) -> bool;
    /// Returns whether the transaction is serializable and has no safe snapshot, so that this store must see all its reads. A
    /// statement must have begun.
    fn tracks_reads(&self) -> bool;
}
