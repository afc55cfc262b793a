//! [`UniqueKeys`]: claims of keys. `row_locks.rs` has the table of their conflicts with row locks.

use alluvium_storage::{Lsn, TreeId};
use bytes::Bytes;

use super::{Lookups, Reservation, RowLockMode, WaitPolicy};
use crate::error::Result;

/// The checks and key locks (claims) by which a transaction keeps unique and exclusion constraints. They look beyond
/// its snapshot.
pub trait UniqueKeys {
    /// The newest value, committed by any transaction or written by any statement of this one. It stays the newest only while this
    /// transaction holds a lock that its writers need. The transaction's later snapshots include the commit that wrote it.
    fn get_latest(&self, tree: TreeId, key: &[u8]) -> Result<Option<Bytes>>;
    /// Looks up many keys in a recent committed state, and returns the LSN of that state. It neither waits nor fetches a page, so any
    /// answer may stay unknown. The values are empty unless `with_values` is true.
    ///
    /// No result may rest on an answer before [`UniqueKeys::confirm_latest`] has confirmed it.
    fn seek_recent(&self, tree: TreeId, lookups: &mut Lookups, with_values: bool) -> Lsn;
    /// Returns whether the value that [`UniqueKeys::seek_recent`] has found for a key at `at` is known to be the one that
    /// [`UniqueKeys::get_latest`] would return now. If so, the call counts as that read.
    fn confirm_latest(&self, tree: TreeId, key: &[u8], at: Lsn) -> Result<bool>;
    /// Whether the snapshot of a REPEATABLE READ transaction has a key. `None` where only the newest state counts: under READ
    /// COMMITTED, for a key that the transaction has written, and in a tree that is newer than the snapshot.
    fn snapshot_has(&self, tree: TreeId, key: &[u8]) -> Result<Option<bool>>;
    /// Fails with 40001 if the snapshot of a REPEATABLE READ transaction still shows one of these unique keys, which
    /// are claimed and free. Writing such a key would hide the snapshot's row or index entry, while the table's other
    /// trees would still show the old row.
    fn check_key_reuse(&self, tree: TreeId, keys: &[&[u8]]) -> Result<()>;
    /// Locks a key against every other use, whether or not the key exists. The lock acts both as a claim of the key and
    /// as [`RowLockMode::Delete`].
    fn lock_key(&self, tree: TreeId, key: &[u8]) -> Result<()>;
    /// Locks a unique key for insertion, unless the key already exists. The newest state decides
    /// ([`UniqueKeys::get_latest`]), so a commit of the same key after the snapshot is a duplicate under REPEATABLE
    /// READ, too.
    fn claim_key(&self, tree: TreeId, key: &[u8], wait: WaitPolicy) -> Result<KeyClaim>;
    /// Locks the row at a key in `mode` and returns its newest value, or locks the key for insertion if there is no
    /// row. Both are one request, so the upserts of one row are served in the order in which they came.
    fn lock_or_claim(&self, tree: TreeId, key: &[u8], mode: RowLockMode) -> Result<Option<Bytes>>;
    /// Waits as a claim of the key would, but takes no lock. Returns false only with [`WaitPolicy::Skip`], if another
    /// transaction is writing the key.
    fn wait_for_writer(&self, tree: TreeId, key: &[u8], wait: WaitPolicy) -> Result<bool>;
    /// Waits like [`UniqueKeys::wait_for_writer`] for the writer of a row that was reached through another key.
    /// `is_wanted` is called after each finished writer that may have put another row at `key`. If it returns false,
    /// the wait ends and the result is false.
    fn wait_for_writer_while(&self, tree: TreeId, key: &[u8], is_wanted: &dyn Fn() -> Result<bool>) -> Result<bool>;
    /// Waits until no other transaction has locked a key, and leaves it unlocked. Errors as for [`WaitPolicy::Block`].
    fn wait_for_key(&self, tree: TreeId, key: &[u8]) -> Result<()>;
    /// Waits until no other transaction has reserved a conflicting value, and reserves this one for as long as a lock
    /// would last. Returns false only with [`WaitPolicy::Skip`].
    fn reserve(&self, request: &Reservation<'_>, wait: WaitPolicy) -> Result<bool>;
    /// Locks many unique keys for insertion without waiting, and returns whether all of them are
    /// [free](KeyClaim::Free). `keys` ascend strictly. After `false` any of them may be locked, so the caller uses
    /// [`RowLocks::keep_locks_if`](super::RowLocks::keep_locks_if).
    fn claim_absent(&self, tree: TreeId, keys: &[&[u8]]) -> Result<bool>;
    /// Locks many unique keys like [`UniqueKeys::claim_absent`], but reads no page. Returns false if one of them has another writer, or
    /// has been written by this transaction, or if the transaction has created the tree.
    ///
    /// The caller may write the keys at once, but must give them to [`UniqueKeys::first_committed`] before its statement ends.
    fn claim_unread(&self, tree: TreeId, keys: &[&[u8]]) -> Result<bool>;
    /// Returns the position and the newest committed value of the first of these claimed keys that has one. The transaction's own
    /// writes are ignored. `keys` ascend strictly. The keys before that position are checked as by [`UniqueKeys::check_key_reuse`].
    fn first_committed(&self, tree: TreeId, keys: &[&[u8]]) -> Result<Option<(usize, Bytes)>>;
}

/// The outcome of [`UniqueKeys::claim_key`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyClaim {
    /// The key does not exist. The transaction holds the claim until it ends.
    Free,
    /// The key exists and has this value. The transaction has acquired no new lock.
    Taken(Bytes),
    /// Another transaction is writing the key, and the request was not to wait.
    Busy,
}
