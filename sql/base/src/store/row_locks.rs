//! Row locks and claims of keys: the two reasons for which one writer of rows waits for another.
//!
//! **A row has one lock**, which is named by the row's key in its table's tree. It has PostgreSQL's four strengths. The check of a
//! foreign key takes the weakest one on the referenced row, whichever unique key it refers to. A statement asks for the strength that it
//! needs in one request, so it holds nothing of a row while it waits for that row.
//!
//! **A claim is the right to give a unique key to a row.** It waits only for the *writers* of that key: another claim, or a lock in one
//! of the two modes that tell that the row is being written. No row lock waits for a claim. A claim of a key that a row has is given back.
//! Only a [claim without a read](super::UniqueKeys::claim_unread) keeps it, until its statement finds the duplicate and fails.
//!
//! ```text
//!   requested \ held      KeyShare  Share  NoKeyUpdate  Exclusive  Update  Delete  claim
//!   KeyShare                                             waits              waits
//!   Share                                  waits         waits      waits   waits
//!   NoKeyUpdate, Update             waits  waits         waits      waits   waits
//!   Exclusive, Delete     waits     waits  waits         waits      waits   waits
//!   claim                                                           waits   waits   waits
//! ```

use alluvium_storage::TreeId;
use bytes::Bytes;

use super::{CursorMark, WaitPolicy};
use crate::error::Result;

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
    /// The mode that takes the place of [`RowLockMode::NoKeyUpdate`] for a row that is being written: an UPDATE that
    /// leaves the keys alone.
    Update,
    /// The mode that takes the place of [`RowLockMode::Exclusive`] for a row that is being written: a DELETE, or an
    /// UPDATE of a key.
    Delete,
}

impl RowLockMode {
    /// Returns the mode of the same strength that does not mark the row as being written.
    pub const fn strength(self) -> Self {
        match self {
            Self::Update => Self::NoKeyUpdate,
            Self::Delete => Self::Exclusive,
            strength => strength,
        }
    }

    /// Returns whether the mode marks the row as being written, so that claims of its key must wait.
    pub const fn is_write(self) -> bool {
        matches!(self, Self::Update | Self::Delete)
    }
}

/// A transaction that holds the lock of a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RowLocker {
    /// The process number of the transaction's session, if it has a session.
    pub process: Option<u32>,
    /// The strongest mode that the transaction holds.
    pub mode: RowLockMode,
}

/// The kind of locks that [`keep_locks_if`](super::RowLocks::keep_locks_if) gives up when its callback does not return
/// true.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProbedLocks {
    /// Row locks, locks on unique keys (claims) and locks on values (reservations). They are released.
    Rows,
    /// Row locks in the mode [`RowLockMode::Delete`]. They become [`RowLockMode::NoKeyUpdate`], so no waiting writer gets the row in between.
    Deletions,
    /// Table locks. They are released.
    Tables,
}

/// The operations on row locks that need no statement. [`Statement::lock_row`](super::Statement::lock_row) locks a row that a statement has read.
pub trait RowLocks {
    /// Records for [`Statement::follow_row`](super::Statement::follow_row) that a row gets another key. The caller holds the locks of both.
    /// An empty `to` records a move to another tree, which cannot be followed.
    fn note_move(&self, tree: TreeId, from: &[u8], to: &[u8]);
    /// Records for [`RowLocks::find_cursor_row`] that the row at a primary key is deleted, so that a later row with that key is
    /// not taken for it. Does nothing unless the transaction has marked a cursor.
    fn note_deletion(&self, tree: TreeId, key: &[u8]);
    /// Returns the key at which the next statement finds the row that a cursor read at `key`, unless the row was
    /// deleted. Returns `None` if another row may have taken that key. A row that other transactions could still move is
    /// locked in `mode`. Fails with 40001 or 54000 if the row cannot be followed.
    fn find_cursor_row(&self, tree: TreeId, key: &[u8], mark: CursorMark, mode: RowLockMode) -> Result<Option<Bytes>>;
    /// Waits for the lock of a row that was reached through another key. Returns false if `is_wanted` has ended the
    /// wait, as in [`UniqueKeys::wait_for_writer_while`](super::UniqueKeys::wait_for_writer_while).
    fn lock_while(
        &self,
        tree: TreeId,
        key: &[u8],
        mode: RowLockMode,
        is_wanted: &dyn Fn() -> Result<bool>,
    ) -> Result<bool>;
    /// Locks the newest version of a row as [`RowLockMode::KeyShare`]. Under READ COMMITTED the row may be gone once
    /// the lock is held. Under REPEATABLE READ, 40001 if a commit since the snapshot has deleted it, put another row at
    /// its key, or [updated its keys](super::Statement::has_key_update). Returns false only with [`WaitPolicy::Skip`],
    /// if the row is locked.
    fn lock_referenced(&self, tree: TreeId, key: &[u8], wait: WaitPolicy) -> Result<bool>;
    /// Records for [`Statement::has_key_update`](super::Statement::has_key_update) that a locked row is updated.
    fn note_update(&self, tree: TreeId, key: &[u8]);
    /// Reduces the lock of a row to its [strength](RowLockMode::strength), unless the transaction has written the row. A statement calls
    /// this when it has locked a row in order to write it, and then leaves it as it is.
    fn withdraw_write(&self, tree: TreeId, key: &[u8]) -> Result<()>;
    /// Runs `probe`, which must not write. Unless it returns true, the locks of one kind that it took are given back. Any other lock
    /// stays, because the code that took it may have noted it as held. Only calls for table locks may nest.
    fn keep_locks_if(&self, kind: ProbedLocks, probe: &mut dyn FnMut() -> Result<bool>) -> Result<bool>;
}
