//! Locks on the rows that a statement has read, which may have changed since its snapshot.

use alluvium_storage::row::RowVersion;
use alluvium_storage::{Lsn, TreeId};
use bytes::Bytes;

use crate::error::Result;
use crate::store::{QueuePlace, RowLockMode, Statement, StatementId, WaitPolicy};

/// The row locks of a statement. The engine implements this trait, and other code calls it through [`Statement`].
#[allow(missing_docs)]
pub trait StatementLocks {
    fn lock_row(
        &self,
        id: StatementId,
        tree: TreeId,
        key: &[u8],
        mode: RowLockMode,
        wait: WaitPolicy,
    ) -> Result<LockedRow>;
    fn lock_name(
        &self,
        id: StatementId,
        tree: TreeId,
        name: &[u8],
        mode: RowLockMode,
        wait: WaitPolicy,
    ) -> Result<bool>;
    fn follow_row(
        &self,
        id: StatementId,
        tree: TreeId,
        key: &mut Bytes,
        origin: u32,
        mode: RowLockMode,
        wait: WaitPolicy,
    ) -> Result<LockedRow>;
    fn follow_row_or_queue(
        &self,
        id: StatementId,
        tree: TreeId,
        key: &mut Bytes,
        origin: u32,
        mode: RowLockMode,
        place: &QueuePlace,
    ) -> Result<Option<LockedRow>>;
    fn has_key_update(&self, id: StatementId, tree: TreeId, key: &[u8]) -> Result<bool>;
    fn mark_cursor(&self, id: StatementId, locks_rows: bool) -> Result<CursorMark>;
}

impl Statement {
    /// Locks the row at a key until the transaction ends and returns what became of the row since
    /// the statement began. Raises 40001 under REPEATABLE READ when another transaction changed it.
    #[inline]
    pub fn lock_row(&self, tree: TreeId, key: &[u8], mode: RowLockMode, wait: WaitPolicy) -> Result<LockedRow> {
        self.transaction.lock_row(self.id, tree, key, mode, wait)
    }

    /// Takes a lock like [`Statement::lock_row`], but does not read the tree, so `name` need not be the key of a row.
    /// Returns false if the lock was skipped.
    pub fn lock_name(&self, tree: TreeId, name: &[u8], mode: RowLockMode, wait: WaitPolicy) -> Result<bool> {
        self.transaction.lock_name(self.id, tree, name, mode, wait)
    }

    /// [`Statement::lock_row`] for the row that the snapshot shows at `key`. If commits have moved it since, it is locked at its
    /// new key, which replaces `key`, and is [`LockedRow::Changed`]. 40001 when it cannot be followed.
    ///
    /// Under READ COMMITTED, a row that no longer has its [`origin`](LockedRow::of_origin) is deleted, and a deleted row is left
    /// unlocked. Under REPEATABLE READ, [`RowLockMode::KeyShare`] gets a changed row: the caller raises 40001 if its keys have changed.
    #[inline]
    pub fn follow_row(
        &self,
        tree: TreeId,
        key: &mut Bytes,
        origin: u32,
        mode: RowLockMode,
        wait: WaitPolicy,
    ) -> Result<LockedRow> {
        self.transaction.follow_row(self.id, tree, key, origin, mode, wait)
    }

    /// [`Statement::follow_row`] with [`WaitPolicy::Block`], but without blocking on the lock. `None`: the request waits in `place`.
    /// The caller must then do nothing in the transaction but repeat the call with the same arguments, or drop the place.
    #[inline]
    pub fn follow_row_or_queue(
        &self,
        tree: TreeId,
        key: &mut Bytes,
        origin: u32,
        mode: RowLockMode,
        place: &QueuePlace,
    ) -> Result<Option<LockedRow>> {
        self.transaction.follow_row_or_queue(self.id, tree, key, origin, mode, place)
    }

    /// Whether a commit since the snapshot has updated a row while it held [`RowLockMode::Exclusive`] on it. As in PostgreSQL, that counts
    /// as a change of the row's keys. The store's memory of such updates is bounded, so the caller must also compare the keys.
    pub fn has_key_update(&self, tree: TreeId, key: &[u8]) -> Result<bool> {
        self.transaction.has_key_update(self.id, tree, key)
    }

    /// Marks the statement, which has just begun, as the query of a cursor. `locks_rows`: it has FOR UPDATE or the like.
    pub fn mark_cursor(&self, locks_rows: bool) -> Result<CursorMark> {
        self.transaction.mark_cursor(self.id, locks_rows)
    }
}

/// The row as found once its lock is held.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LockedRow {
    /// The row is still as the snapshot and the transaction's earlier statements show it, or it never existed.
    Unchanged,
    /// The row was changed after the snapshot, and this is its latest value. The caller must recheck its predicate.
    /// This occurs under READ COMMITTED and with [`Statement::follow_row`].
    Changed(Bytes),
    /// The row was deleted after the snapshot. This occurs only under READ COMMITTED.
    Deleted,
    /// This statement has already written the row, and must not change it again.
    WrittenByThisStatement,
    /// The row was written by a statement that began later: a nested statement, or any statement that ran while this
    /// cursor was open.
    WrittenByLaterStatement,
    /// Another transaction holds the row's lock, and the policy is [`WaitPolicy::Skip`].
    Skipped,
}

impl LockedRow {
    /// Adjusts the outcome for the table row with this [`RowVersion::origin`]. The row counts as deleted if a different
    /// row has been inserted under its key.
    #[inline]
    pub fn of_origin(self, origin: u32) -> Self {
        let is_other = |row: &[u8]| RowVersion::split(row).is_ok_and(|(_, version)| version.origin != origin);
        if matches!(&self, Self::Changed(row) if is_other(row)) { Self::Deleted } else { self }
    }
}

/// The moment at which a cursor read its keys, for [`RowLocks::find_cursor_row`](crate::store::RowLocks::find_cursor_row).
#[derive(Clone, Copy, Debug, Default)]
pub struct CursorMark {
    /// The cursor's snapshot; `None` if key changes by other transactions are not followed.
    pub snapshot: Option<Lsn>,
    /// The number of the transaction's own key changes that had been recorded when the cursor read its keys.
    pub recorded_moves: usize,
    /// The number of the transaction's key changes that were not recorded, because they exceeded the limit.
    pub unrecorded_moves: u64,
}
