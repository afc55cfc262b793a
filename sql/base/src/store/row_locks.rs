//! Row locks and claims of keys: the two reasons for which one writer of rows waits for another.
//!
//! **A row has one lock**, which is named by the row's key in its table's tree. It has PostgreSQL's four strengths. The check of a
//! foreign key takes the weakest one on the referenced row, whichever unique key it refers to. A statement asks for the strength that it
//! needs in one request, so it holds nothing of a row while it waits for that row.
//!
//! **A claim is the right to give a unique key to a row.** It waits only for the *writers* of that key: another claim, or a lock in one
//! of the two modes that tell that the row is being written. No row lock waits for a claim. A claim of a key that a row has is never kept.
//!
//! ```text
//!   requested \ held      KeyShare  Share  NoKeyUpdate  Exclusive  Update  Delete  claim
//!   KeyShare                                             waits              waits
//!   Share                                  waits         waits      waits   waits
//!   NoKeyUpdate, Update             waits  waits         waits      waits   waits
//!   Exclusive, Delete     waits     waits  waits         waits      waits   waits
//!   claim                                                           waits   waits   waits
//! ```

use bytes::Bytes;

/// The modes of a row's lock. The first four are PostgreSQL's strengths, weakest first, and only these are compared by their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RowLockMode {
    /// `FOR KEY SHARE`, and the check of a foreign key: the row and its keys stay.
    KeyShare,
    /// `FOR SHARE`: the row stays as it is.
    Share,
    /// `FOR NO KEY UPDATE`. It admits [`RowLockMode::KeyShare`].
    NoKeyUpdate,
    /// `FOR UPDATE`. It admits no other lock.
    Exclusive,
    /// [`RowLockMode::NoKeyUpdate`] for a row that is being written: an UPDATE that leaves the keys alone.
    Update,
    /// [`RowLockMode::Exclusive`] for a row that is being written: a DELETE, or an UPDATE of a key.
    Delete,
}

impl RowLockMode {
    /// The mode of the same strength that does not tell that the row is being written.
    pub const fn strength(self) -> Self {
        match self {
            Self::Update => Self::NoKeyUpdate,
            Self::Delete => Self::Exclusive,
            strength => strength,
        }
    }

    /// Whether the mode tells that the row is being written, so that claims wait for it.
    pub const fn is_write(self) -> bool {
        matches!(self, Self::Update | Self::Delete)
    }
}

/// The locks that a [probe](super::Transaction::keep_locks_if) may give back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProbedLocks {
    /// Row locks, claims and reservations. They are released.
    Rows,
    /// Row locks in the mode [`RowLockMode::Delete`]. They become [`RowLockMode::NoKeyUpdate`], so no waiting writer gets the row in between.
    Deletions,
    /// Table locks. They are released.
    Tables,
}

/// The outcome of [`Transaction::claim_key`](super::Transaction::claim_key).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyClaim {
    /// Nothing stands at the key. The transaction holds the claim until it ends.
    Free,
    /// This value stands at the key. The transaction holds no more than it did before.
    Taken(Bytes),
    /// Another transaction is writing the key, and the request was not to wait.
    Busy,
}
