//! [`Savepoints`]: points in a transaction to which it can return.

/// The savepoints of a transaction.
pub trait Savepoints {
    /// Marks a point to return to.
    fn savepoint(&self) -> SavepointId;
    /// Drops all writes after the point, which stays, ends the statements begun since and gives back the locks taken since.
    fn rollback_to(&self, savepoint: SavepointId);
    /// Forgets the point and those after it; their writes stay.
    fn release(&self, savepoint: SavepointId);
}

/// A point to return to: a position in the sequence that also numbers the transaction's statements.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SavepointId(pub u64);
