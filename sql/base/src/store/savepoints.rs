//! [`Savepoints`]: points in a transaction to which it can return.

/// The savepoints of a transaction.
pub trait Savepoints {
    /// Marks a point to return to.
    fn savepoint(&self) -> SavepointId;
    /// Rolls back to a savepoint, which remains valid. Discards the later writes, ends the later statements and
    /// releases the later locks.
    fn rollback_to(&self, savepoint: SavepointId);
    /// Releases a savepoint and all later savepoints. Their writes are kept.
    fn release(&self, savepoint: SavepointId);
}

/// The identifier of a savepoint. It is a position in the sequence that also numbers the transaction's statements.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SavepointId(pub u64);
