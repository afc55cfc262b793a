//! [`Transaction`]: its options, its parts and its end.

use std::sync::{Arc, OnceLock};

use alluvium_storage::Lsn;

use super::{
    ChangeCapture, Interrupt, ObjectLocks, Receipt, RowLocks, Savepoints, SnapshotControl, Statements, TreeLifecycle,
    TreeSizes, UniqueKeys,
};
use crate::error::Result;

/// One running transaction. Code that needs only one of its parts takes that trait instead.
///
/// Dropping the last handle of an unfinished transaction rolls it back.
pub trait Transaction:
    Statements
    + SnapshotControl
    + Savepoints
    + UniqueKeys
    + RowLocks
    + ObjectLocks
    + TreeLifecycle
    + TreeSizes
    + ChangeCapture
    + Send
    + Sync
{
    /// The isolation level, and whether writes are refused now.
    fn options(&self) -> TransactionOptions;
    /// Refuses writes from now on, or accepts them again. A transaction that began read-only, or reads history, stays so.
    fn set_read_only(&self, read_only: bool);
    /// A cell that gets the LSN of the transaction's commit before any snapshot can see that commit.
    fn commit_lsn(&self) -> Arc<OnceLock<Lsn>>;
    /// Lets the commit become visible before it is durable. If [`Durability::visible_lsn`](super::Durability::visible_lsn) then holds it, it may be acknowledged at once.
    fn allow_asynchronous_commit(&self);
    /// Marks the transaction as one that fills provisional trees. Backpressure delays it before it delays others.
    /// Its commit may be applied in several batches, so the trees must be given up if the commit fails.
    fn set_background(&self);
    /// Whether [`Transaction::commit`] may append a batch to the log. The call is cheap.
    fn has_logged_writes(&self) -> bool;
    /// Sets the receipt that the commit's batch carries. If it exceeds [`super::MAX_RECEIPT_BYTES`], the commit fails with 54000.
    fn set_receipt(&self, receipt: Receipt);
    /// Makes a switchover wait for this transaction as if it had written. Fails with 57P01 if writes have been handed over.
    fn delay_handover(&self) -> Result<()>;
    /// Validates, applies and logs the transaction's writes, and returns the commit LSN. Returns `None` if nothing was
    /// written. The commit may be acknowledged once [`Durability::wait_durable`](super::Durability::wait_durable) has
    /// returned for the LSN. The transaction is over, whatever the result.
    fn commit(&self) -> Result<Option<Lsn>>;
    /// Drops all writes and locks. Idempotent, and harmless after a commit.
    fn rollback(&self);
    /// The handle for cancellation and timeouts.
    fn interrupt(&self) -> &Arc<Interrupt>;
}

/// SQL isolation levels.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum IsolationLevel {
    /// A new snapshot for every statement.
    #[default]
    ReadCommitted,
    /// Behaves like READ COMMITTED, as in PostgreSQL.
    ReadUncommitted,
    /// The transaction uses one snapshot. A conflict with a row that has changed since that snapshot raises 40001.
    RepeatableRead,
    /// Behaves like REPEATABLE READ, and also raises 40001 where the dependencies among serializable transactions could
    /// form a cycle.
    Serializable,
}

impl IsolationLevel {
    /// Whether each statement has a snapshot of its own.
    pub fn is_by_statement(self) -> bool {
        matches!(self, Self::ReadCommitted | Self::ReadUncommitted)
    }
}

/// How a transaction begins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TransactionOptions {
    /// Isolation level.
    pub isolation: IsolationLevel,
    /// Whether the transaction is read-only. Writes then fail with 25006, except for writes to temporary trees.
    pub read_only: bool,
}
