//! Table locks and advisory locks, and the terms that all kinds of lock share.

use alluvium_storage::TreeId;

use super::{Interrupt, RowLocker};
use crate::error::Result;

/// The table locks and advisory locks of a transaction.
pub trait ObjectLocks {
    /// Takes an advisory lock until the transaction ends. Returns false only with [`WaitPolicy::Skip`].
    fn lock_advisory(&self, key: AdvisoryKey, exclusive: bool, wait: WaitPolicy) -> Result<bool>;
    /// Locks a table (by any stable 64-bit name: its oid) until the transaction ends. Returns false only with
    /// [`WaitPolicy::Skip`].
    fn lock_table(&self, table: u64, mode: TableLockMode, wait: WaitPolicy) -> Result<bool>;
    /// Locks a table like [`ObjectLocks::lock_table`], but leaves the lock queue and returns false after `patience_ms`.
    /// It never causes a deadlock.
    fn lock_table_within(&self, table: u64, mode: TableLockMode, patience_ms: u64) -> Result<bool>;
    /// Waits until the transactions that hold a table's lock in conflict with `mode` now have released it. Takes no lock, and holds up no
    /// other request. Errors as for [`WaitPolicy::Block`].
    fn wait_for_lockers(&self, table: u64, mode: TableLockMode) -> Result<()>;
    /// Takes all of these table locks or none, in attempts that hold up other transactions only for a bounded time.
    /// When the patience has run out, it waits in the queues of the locks instead.
    /// `lock_timeout` bounds the sum of the waits. If `step` returns false, another attempt begins.
    fn lock_yielding(
        &self,
        locks: &[(u64, TableLockMode)],
        patience: Patience,
        step: &mut dyn FnMut(LockStep) -> Result<bool>,
    ) -> Result<()>;
    /// Returns the table locks that the transaction holds, with one entry for each mode.
    fn table_locks(&self) -> Vec<(u64, TableLockMode)>;
}

/// The times for which [`ObjectLocks::lock_yielding`] may hold up other transactions, and gives way to them.
#[derive(Clone, Copy, Debug)]
pub struct Patience {
    /// The time of the first attempts, in milliseconds.
    pub first_ms: u64,
    /// The bound for all attempts, in milliseconds.
    pub max_ms: u64,
    /// The sum of the waits after which the request stops yielding, in milliseconds.
    pub total_ms: u64,
}

/// The points of an attempt at which [`ObjectLocks::lock_yielding`] calls its caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockStep {
    /// The wait for the present holders is about to begin.
    Waiting,
    /// The locks are about to be requested.
    Approaching,
    /// The request is about to stop yielding, and to wait in the queues. Only an error of the caller prevents that.
    Queueing,
    /// All locks are held. They are given back unless the caller returns true. After `Queueing` they are kept in any case, and
    /// `Approaching` and this step are repeated under them.
    Locked,
}

/// The locks that a session holds beyond its transactions, and the list of all locks.
pub trait SessionLocks {
    /// Takes an advisory lock for a session, beside those of its transactions. Returns false only with
    /// [`WaitPolicy::Skip`]. With any policy, it then waits until the commit of the lock's last holder is visible.
    /// After an error the lock is not held.
    fn lock_for_session(
        &self,
        session: &Interrupt,
        key: AdvisoryKey,
        exclusive: bool,
        wait: WaitPolicy,
    ) -> Result<bool>;
    /// Releases an advisory lock of a session.
    fn unlock_for_session(&self, session: &Interrupt, key: AdvisoryKey, exclusive: bool);
    /// The locks of all sessions. Row locks only where a transaction waits for them: there may be millions of others.
    ///
    /// `reader` is the session whose client gets the list, if there is one. A lock may be missing because its holder has committed, so
    /// that session's later snapshots include all commits so far.
    fn locks(&self, reader: Option<&Interrupt>) -> Vec<LockStatus>;
    /// Makes the later snapshots of a session include all commits so far. Call it after the session has read state that a commit
    /// changes before it is visible.
    fn include_applied_commits(&self, reader: &Interrupt);
    /// Returns the locks for which sessions wait. The time is linear in their holders and waiters. The waits for serializable
    /// writers, such as those for a safe snapshot, appear as one more lock.
    fn awaited_locks(&self) -> Vec<AwaitedLock>;
    /// Returns the holders of a row's lock, including those whose locks are on disk. `reader` is as for [`SessionLocks::locks`].
    fn row_lockers(&self, tree: TreeId, key: &[u8], reader: &Interrupt) -> Result<Vec<RowLocker>>;
}

/// A lock that has waiters. Sessions are given by their process numbers.
#[derive(Clone, Debug)]
pub struct AwaitedLock {
    /// The sessions that hold the lock in any mode.
    pub holders: Vec<u32>,
    /// The sessions that wait for it.
    pub waiters: Vec<u32>,
}

/// Postgres' eight table lock modes, weakest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[allow(missing_docs)]
pub enum TableLockMode {
    AccessShare,
    RowShare,
    RowExclusive,
    ShareUpdateExclusive,
    Share,
    ShareRowExclusive,
    Exclusive,
    AccessExclusive,
}

/// The key of `pg_advisory_lock`: one or two application-defined numbers. Each database has its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct AdvisoryKey {
    /// The database's OID.
    pub database: u32,
    /// The lock's number. If the key has two numbers, the first is in the upper 32 bits.
    pub key: u64,
    /// Whether the key was given as two numbers. The key `(0, 1)` differs from the key `1`.
    pub pair: bool,
}

/// The object of a lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum LockTarget {
    /// A table or another object of the catalog, by the name given to [`ObjectLocks::lock_table`].
    Table(u64),
    /// A row or a key of a tree.
    Row(TreeId),
    Advisory(AdvisoryKey),
}

/// A lock that a session holds or waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockStatus {
    /// The object that the lock applies to.
    pub target: LockTarget,
    /// The session's process number.
    pub process: u32,
    /// The strength of the lock, expressed as a table lock mode.
    pub mode: TableLockMode,
    /// True if the session holds the lock, and false if it is waiting for the lock.
    pub granted: bool,
    /// The processes that the session is waiting for.
    pub blocked_by: Vec<u32>,
}

/// The behaviour when a lock is not available.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitPolicy {
    /// Wait, bounded by lock_timeout (55P03), cancel (57014) and deadlock detection (40P01).
    Block,
    /// NOWAIT: 55P03 at once.
    Error,
    /// SKIP LOCKED: answers [`LockedRow::Skipped`](super::LockedRow::Skipped).
    Skip,
}
