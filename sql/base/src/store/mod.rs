//! The storage interface of the SQL engine: ordered trees of bytes, snapshots, locks, transactions.
//!
//! `compute` implements these traits over the page cache, the sequencer and the log; the tests here
//! run on an in-memory implementation (`testing::MemoryStore`). Everything is synchronous: a call may
//! block its thread (page miss, lock wait), so callers on an async runtime enter a blocking section for
//! anything but point work. All handles are `Send + Sync` and owned (`Arc`), so that a suspended portal
//! can keep its cursors.
//!
//! A transaction's writes are private until it commits. Rows are read and written through its statements ([`Statement`]), each of
//! which has a snapshot of its own.
//!
//! Some methods look beyond the snapshot, and can meet a commit that is not durable yet. Their callers have nothing to remember. A
//! method of a transaction records that commit in the [`SessionDependencies`], and a method of the store waits for it.

mod change_feed;
mod dependencies;
mod differences;
mod key_batch;
mod range_batch;
mod reservation;
mod row_locks;
mod statement;

use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use alluvium_storage::row::RowVersion;
use alluvium_storage::{Lsn, PageNo, TreeId};
use bytes::Bytes;

pub use self::change_feed::{
    ChangeFeed, DescriptionId, FeedChange, FeedCommit, FeedCursor, FeedDescription, MAX_ORIGIN_BYTES, NewChange, Origin,
};
pub use self::dependencies::SessionDependencies;
pub use self::differences::{changed_ranges, snapshot_reader};
pub use self::key_batch::KeyBatch;
pub use self::range_batch::RangeBatch;
pub use self::reservation::Reservation;
pub use self::row_locks::{KeyClaim, ProbedLocks, RowLockMode};
pub use self::statement::{
    LeafHint, OpenStatement, Statement, StatementId, StatementMode, StatementOutcome, Statements,
};
use crate::catalog_history::CatalogDelta;
use crate::error::{Result, SqlError};
use crate::page_reads::PageReads;

/// The first byte of the keys of statistics in the catalog tree. They affect only the speed of plans.
pub const STATISTICS_KEY_PREFIX: u8 = 5;

/// SQL isolation levels.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum IsolationLevel {
    /// A new snapshot for every statement.
    #[default]
    ReadCommitted,
    /// The same under another name, as in Postgres.
    ReadUncommitted,
    /// One snapshot for the transaction; 40001 on a row changed since.
    RepeatableRead,
    /// REPEATABLE READ, and 40001 where the dependencies among serializable transactions could form a cycle.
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
    /// Writes answer 25006, except those to temporary trees.
    pub read_only: bool,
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
    /// The number, or both, the first in the upper half.
    pub key: u64,
    /// Whether it was given as two numbers: `(0, 1)` is not `1`.
    pub pair: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum LockTarget {
    /// A table or another object of the catalog, by the name given to [`Transaction::lock_table`].
    Table(u64),
    /// A row or a key of a tree.
    Row(TreeId),
    Advisory(AdvisoryKey),
}

/// A lock that a session holds or waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockStatus {
    /// On what.
    pub target: LockTarget,
    /// The session's process number.
    pub process: u32,
    /// How strong, in table lock modes.
    pub mode: TableLockMode,
    /// False: it waits.
    pub granted: bool,
    /// Processes that it waits for.
    pub blocked_by: Vec<u32>,
}

/// The behaviour when a lock is not available.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitPolicy {
    /// Wait, bounded by lock_timeout (55P03), cancel (57014) and deadlock detection (40P01).
    Block,
    /// NOWAIT: 55P03 at once.
    Error,
    /// SKIP LOCKED: answers [`LockedRow::Skipped`].
    Skip,
}

/// The row as found once its lock is held.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LockedRow {
    /// Still what the snapshot (plus earlier own statements) shows, or never existed.
    Unchanged,
    /// Changed after the snapshot (READ COMMITTED, or see [`Statement::follow_row`]): the latest value. Re-check the predicate.
    Changed(Bytes),
    /// Deleted after the snapshot (READ COMMITTED only).
    Deleted,
    /// Already written by this statement: leave it alone.
    WrittenByThisStatement,
    /// Written by a statement that began after this one: a nested one, or any beside a cursor.
    WrittenByLaterStatement,
    /// [`WaitPolicy::Skip`] and another transaction holds it.
    Skipped,
}

impl LockedRow {
    /// The outcome for a table's row with this [`RowVersion::origin`]: it is deleted if another row has been inserted under its key.
    #[inline]
    pub fn of_origin(self, origin: u32) -> Self {
        let is_other = |row: &[u8]| RowVersion::split(row).is_ok_and(|(_, version)| version.origin != origin);
        if matches!(&self, Self::Changed(row) if is_other(row)) { Self::Deleted } else { self }
    }
}

/// Scan direction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum Direction {
    Forward,
    Backward,
}

/// A range of keys, by bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyRange {
    /// Lower end.
    pub lower: Bound<Bytes>,
    /// Upper end.
    pub upper: Bound<Bytes>,
}

impl KeyRange {
    /// Every key.
    pub const ALL: KeyRange = KeyRange { lower: Bound::Unbounded, upper: Bound::Unbounded };

    /// One key.
    pub fn point(key: &[u8]) -> Self {
        let key = Bytes::copy_from_slice(key);
        Self { lower: Bound::Included(key.clone()), upper: Bound::Included(key) }
    }

    /// All keys that begin with `prefix`.
    pub fn prefix(prefix: Bytes) -> Self {
        let mut end = prefix.to_vec();
        while end.last() == Some(&0xFF) {
            end.pop();
        }
        let upper = match end.last_mut() {
            Some(last) => {
                *last += 1;
                Bound::Excluded(Bytes::from(end))
            }
            None => Bound::Unbounded,
        };
        Self { lower: Bound::Included(prefix), upper }
    }
}

/// Neighbouring rows of a tree, at a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leaf {
    /// The page that holds them.
    pub page: PageNo,
    /// Its keys are at or above this, and below that of the next leaf.
    pub lower: Box<[u8]>,
    /// Nothing that the snapshot shows has changed the page after this LSN.
    pub last_change: Lsn,
}

/// Some leaves of a tree, for ANALYZE.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeafSample {
    /// The keys of each chosen leaf, ascending.
    pub ranges: Vec<KeyRange>,
    /// The number of all leaves.
    pub leaves: u64,
}

/// Receives the key and value of a row that is read ahead, and returns whether it wants the next one.
pub type PeekVisitor<'a> = dyn FnMut(&[u8], &[u8]) -> bool + 'a;

/// A position in a tree, at one snapshot. Begins before the first row of its range.
pub trait Cursor: Send {
    /// Steps to the next row; false at the end. After an error the cursor is at its end.
    fn advance(&mut self) -> Result<bool>;
    /// The current key. Panics before the first [`Cursor::advance`] that gave true.
    fn key(&self) -> &[u8];
    /// The current value, large ones assembled.
    fn value(&self) -> &[u8];
    /// [`Statement::peek`] at the rows after the current one. The cursor does not move.
    fn peek(&self, visit: &mut PeekVisitor<'_>) -> Result<()> {
        let _ = visit;
        Ok(())
    }
}

/// Fills a tree that this transaction has created, bottom-up, without holding it in memory.
pub trait BulkLoader: Send {
    /// Adds one row. Keys must ascend strictly; a key not above the last answers [`BulkPush::OutOfOrder`]
    /// and is not added.
    fn push(&mut self, key: &[u8], value: &[u8]) -> Result<BulkPush>;
    /// Attaches what was pushed; visible to statements that begin afterwards and, at commit, to all.
    fn finish(self: Box<Self>) -> Result<()>;
}

/// Answer to [`BulkLoader::push`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum BulkPush {
    Added,
    OutOfOrder,
}

/// A point to return to: a position in the sequence that also numbers the transaction's statements.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SavepointId(pub u64);

/// The moment at which a cursor read its keys, for [`Transaction::find_cursor_row`].
#[derive(Clone, Copy, Debug, Default)]
pub struct CursorMark {
    /// The cursor's snapshot; `None` if key changes by other transactions are not followed.
    pub snapshot: Option<Lsn>,
    /// The transaction's own key changes until then that were recorded.
    pub recorded_moves: usize,
    /// Those that exceeded the limit.
    pub unrecorded_moves: u64,
}

/// Something wrong with a page, as [`Statement::check_pages`] finds it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PageProblem {
    /// The tree on whose way it was found; none for what belongs to the branch as a whole.
    pub tree: Option<TreeId>,
    pub page: PageNo,
    pub problem: String,
}

/// One running transaction.
///
/// Dropping the last handle of an unfinished transaction rolls it back.
pub trait Transaction: Statements + Send + Sync {
    /// The snapshot of a REPEATABLE READ transaction, once it has taken one.
    fn transaction_snapshot(&self) -> Result<Option<Lsn>>;
    /// The snapshot of the newest open statement, which is final from now on and stays readable until the transaction ends.
    /// Waits until it is durable.
    fn retain_snapshot(&self) -> Result<Lsn>;
    fn options(&self) -> TransactionOptions;
    /// Refuses writes from now on, or accepts them again. A transaction that began read-only, or reads history, stays so.
    fn set_read_only(&self, read_only: bool);
    /// A cell that gets the LSN of the transaction's commit before any snapshot can see that commit.
    fn commit_lsn(&self) -> Arc<std::sync::OnceLock<Lsn>>;
    /// Makes a REPEATABLE READ transaction in which no statement has begun read at an older LSN. Whether history still
    /// reaches it is told by the first read.
    fn read_at(&self, lsn: Lsn) -> Result<()>;
    /// Gives a read-only serializable transaction without a snapshot one at which it cannot fail; does nothing for any other. Waits
    /// until there is one that holds all commits so far on a primary, or those up to `at_least` on a replica.
    fn take_safe_snapshot(&self, at_least: Lsn) -> Result<()>;
    /// [`Transaction::read_at`] for a transaction whose trees are those of that LSN. It is read-only.
    fn read_history(&self, lsn: Lsn) -> Result<()> {
        Err(SqlError::unsupported(format!("reading a store without history as of {lsn}")))
    }
    /// Whether [`Transaction::read_history`] has been called.
    fn reads_history(&self) -> bool {
        false
    }
    /// Marks a point to return to.
    fn savepoint(&self) -> SavepointId;
    /// Drops all writes after the point, which stays, ends the statements begun since and gives back the locks taken since.
    fn rollback_to(&self, savepoint: SavepointId);
    /// Forgets the point and those after it; their writes stay.
    fn release(&self, savepoint: SavepointId);

    /// The newest value, committed by any transaction or written by any statement of this one. It stays the newest only while this
    /// transaction holds a lock that its writers need. The transaction's later snapshots include the commit that wrote it.
    fn get_latest(&self, tree: TreeId, key: &[u8]) -> Result<Option<Bytes>>;
    /// Whether the snapshot of a REPEATABLE READ transaction has a key. `None` where only the newest state counts: under READ
    /// COMMITTED, for a key that the transaction has written, and in a tree that is newer than the snapshot.
    fn snapshot_has(&self, tree: TreeId, key: &[u8]) -> Result<Option<bool>>;

    /// 40001 if the snapshot of a REPEATABLE READ transaction still shows one of these unique keys, which are claimed and free. A write
    /// would hide the snapshot's row or entry, while the table's other trees went on showing theirs.
    fn check_key_reuse(&self, tree: TreeId, keys: &[&[u8]]) -> Result<()>;

    /// Records for [`Statement::follow_row`] that a row gets another key. The caller holds the locks of both.
    /// An empty `to` records a move to another tree, which cannot be followed.
    fn note_move(&self, tree: TreeId, from: &[u8], to: &[u8]);
    /// The key at which the next statement finds the row that a cursor read at `key`, unless it was deleted; `None` if another row has
    /// moved there. A row that other transactions could still move is locked in `mode`. 40001 or 54000 when it cannot be followed.
    fn find_cursor_row(&self, tree: TreeId, key: &[u8], mark: CursorMark, mode: RowLockMode) -> Result<Option<Bytes>>;
    /// Locks a key against every other use, whether or not something stands at it: it is both a claim and [`RowLockMode::Delete`].
    fn lock_key(&self, tree: TreeId, key: &[u8]) -> Result<()>;
    /// Claims a unique key, unless something stands at it. The newest state decides ([`Transaction::get_latest`]), so a commit of the
    /// same key after the snapshot is a duplicate under REPEATABLE READ, too.
    fn claim_key(&self, tree: TreeId, key: &[u8], wait: WaitPolicy) -> Result<KeyClaim>;
    /// Locks the row at a key in `mode` and returns its newest value, or claims the key if there is no row. Both are one request, so
    /// the upserts of one row are served in the order in which they came.
    fn lock_or_claim(&self, tree: TreeId, key: &[u8], mode: RowLockMode) -> Result<Option<Bytes>>;
    /// Waits as a claim of the key would, and takes nothing. False only with [`WaitPolicy::Skip`], if the key has another writer.
    fn wait_for_writer(&self, tree: TreeId, key: &[u8], wait: WaitPolicy) -> Result<bool>;
    /// [`Transaction::wait_for_writer`] for a row that was reached through another key. Whenever a writer has gone that may have put
    /// another row at `key`, `is_wanted` is asked. If it answers false, the wait ends and the result is false.
    fn wait_for_writer_while(&self, tree: TreeId, key: &[u8], is_wanted: &dyn Fn() -> Result<bool>) -> Result<bool>;
    /// Waits for the lock of a row that was reached through another key. False if `is_wanted` has ended the wait, as in
    /// [`Transaction::wait_for_writer_while`].
    fn lock_while(
        &self,
        tree: TreeId,
        key: &[u8],
        mode: RowLockMode,
        is_wanted: &dyn Fn() -> Result<bool>,
    ) -> Result<bool>;
    /// Locks the newest version of a row as [`RowLockMode::KeyShare`]. Under READ COMMITTED the row may be gone once the lock is held.
    /// Under REPEATABLE READ, 40001 if a commit since the snapshot has deleted it, put another row at its key, or
    /// [updated its keys](Statement::has_key_update). False only with [`WaitPolicy::Skip`], if the row is locked.
    fn lock_referenced(&self, tree: TreeId, key: &[u8], wait: WaitPolicy) -> Result<bool>;
    /// Records for [`Statement::has_key_update`] that a locked row is updated.
    fn note_update(&self, tree: TreeId, key: &[u8]);
    /// Reduces the lock of a row to its [strength](RowLockMode::strength), unless the transaction has written the row. A statement calls
    /// this when it has locked a row in order to write it, and then leaves it as it is.
    fn withdraw_write(&self, tree: TreeId, key: &[u8]) -> Result<()>;
    /// Runs `probe`, which must not write. Unless it returns true, the locks of one kind that it took are given back. Any other lock
    /// stays, because the code that took it may have noted it as held. Calls do not nest.
    fn keep_locks_if(&self, kind: ProbedLocks, probe: &mut dyn FnMut() -> Result<bool>) -> Result<bool>;
    /// Waits until no other transaction has locked a key, and leaves it unlocked. Errors as for [`WaitPolicy::Block`].
    fn wait_for_key(&self, tree: TreeId, key: &[u8]) -> Result<()>;
    /// Waits until no other transaction has reserved a conflicting value, and reserves this one for as long as a lock would last.
    /// False only with [`WaitPolicy::Skip`].
    fn reserve(&self, request: &Reservation<'_>, wait: WaitPolicy) -> Result<bool>;
    /// Takes an advisory lock until the transaction ends. False only with [`WaitPolicy::Skip`].
    fn lock_advisory(&self, key: AdvisoryKey, exclusive: bool, wait: WaitPolicy) -> Result<bool>;
    /// Locks a table (by any stable 64-bit name: its oid) until the transaction ends. False only with
    /// [`WaitPolicy::Skip`].
    fn lock_table(&self, table: u64, mode: TableLockMode, wait: WaitPolicy) -> Result<bool>;
    /// [`Transaction::lock_table`] that leaves the queue and returns false after `patience_ms`. It never causes a deadlock.
    fn lock_table_within(&self, table: u64, mode: TableLockMode, patience_ms: u64) -> Result<bool>;
    /// Waits until the transactions that hold a table's lock in conflict with `mode` now have released it. Takes no lock, and holds up no
    /// other request. Errors as for [`WaitPolicy::Block`].
    fn wait_for_lockers(&self, table: u64, mode: TableLockMode) -> Result<()>;

    /// Claims many keys without waiting, and returns whether all of them are [free](KeyClaim::Free). `keys` ascend strictly. After
    /// `false` any of them may be claimed, so the caller uses [`Transaction::keep_locks_if`].
    fn claim_absent(&self, tree: TreeId, keys: &[&[u8]]) -> Result<bool> {
        for key in keys {
            if self.claim_key(tree, key, WaitPolicy::Skip)? != KeyClaim::Free {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// A new empty tree, which exists for others once this transaction commits.
    fn create_tree(&self) -> Result<TreeId>;
    /// A new empty tree that only this session can use, also on a replica. Writes to it commit and roll back with the others, but are
    /// not logged. It lasts until it is dropped, or until [`Store::drop_temporary_trees`].
    fn create_temporary_tree(&self) -> Result<TreeId>;
    /// Marks a tree that this transaction created as provisional. After the commit other transactions can write to it, but the next primary
    /// frees it unless a transaction that [adopts](Transaction::adopt_tree) it has committed.
    fn make_provisional(&self, tree: TreeId);
    /// Makes an existing tree provisional at commit, for its remaining writers. A later transaction must drop or abandon it.
    fn retire_tree(&self, tree: TreeId);
    /// Frees a committed provisional tree in the background, once the present holders of a table's lock have released it. A rollback
    /// does not undo this.
    fn abandon_tree(&self, tree: TreeId, table: u64);
    /// Takes over a committed provisional tree. It becomes an ordinary tree at commit, and is freed by a rollback.
    fn adopt_tree(&self, tree: TreeId) -> Result<()>;
    /// Drops a tree at commit; its pages are given back afterwards, in the background.
    fn drop_tree(&self, tree: TreeId) -> Result<()>;
    /// Whether no concurrent transaction can see the tree: this one created it, or it is temporary.
    fn is_own_tree(&self, tree: TreeId) -> bool {
        let _ = tree;
        false
    }
    /// Whether this transaction has written to a tree.
    fn has_written_to(&self, tree: TreeId) -> bool;
    /// Roughly how many rows a tree has by now, for planning; `None` where that is not known cheaply.
    fn estimated_rows(&self, tree: TreeId) -> Result<Option<f64>> {
        let _ = tree;
        Ok(None)
    }
    /// Roughly how many pages a tree has by now; `None` where that is not known cheaply.
    fn estimated_pages(&self, tree: TreeId) -> Result<Option<f64>> {
        let _ = tree;
        Ok(None)
    }
    /// Loads into a tree created by this transaction and still empty. No other statement may write to it before the load is finished.
    fn bulk_load(&self, tree: TreeId) -> Result<Box<dyn BulkLoader>>;

    /// Adds a change to those that the commit appends to the [`ChangeFeed`]. It is undone like a write. A store without a feed has
    /// nothing to do.
    fn capture(&self, _change: NewChange<'_>) -> Result<()> {
        Ok(())
    }
    /// Sets the origin that the commit has in the feed, at any time before it. Its name is cut to [`MAX_ORIGIN_BYTES`].
    fn set_origin(&self, _origin: Origin) {}

    /// Lets the commit become visible before it is durable. If [`Store::visible_lsn`] then holds it, it may be acknowledged at once.
    /// A store whose commits are durable at once has nothing to do.
    fn allow_asynchronous_commit(&self) {}
    /// Validates, applies and logs. `None`: nothing was written. The commit may be acknowledged once
    /// [`Store::wait_durable`] has answered for the LSN. The transaction is over, whatever comes back.
    fn commit(&self) -> Result<Option<Lsn>>;
    /// Drops all writes and locks. Idempotent, and harmless after a commit.
    fn rollback(&self);
    /// The handle for cancellation and timeouts.
    fn interrupt(&self) -> &Arc<Interrupt>;
}

/// A follower of the log that is so far behind that writers are slowed down, as `alluvium_log_rate` shows it.
#[derive(Clone, Debug, PartialEq)]
pub struct LogLimit {
    pub component: String,
    /// Of what it is behind, for people.
    pub reason: String,
    /// How far.
    pub lag_bytes: u64,
    /// How far it should be at most; writers are slowed from a quarter of it on.
    pub limit_bytes: u64,
    /// The component's recent throughput, if known.
    pub drain_bytes_per_second: Option<u64>,
    /// The recent rate of appends to the log.
    pub append_bytes_per_second: u64,
    /// For how long a writer waits for each KiB that it appends, microseconds.
    pub delay_us_per_kib: f64,
}

/// A read replica, as `pg_stat_replication` shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaStatus {
    /// The address at which it serves clients.
    pub name: String,
    /// End of what it has applied.
    pub applied_lsn: Lsn,
    /// How long it takes until what is durable is applied.
    pub lag: Duration,
}

/// The progress of a read replica, as it knows it itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplayStatus {
    /// End of the applied log.
    pub applied_lsn: Lsn,
    /// End of the durable log as last reported; `applied_lsn` when no commit is left to apply.
    pub log_end_lsn: Lsn,
    /// Time of the last applied commit, microseconds since 2000-01-01 UTC; `None` before the first one.
    pub last_commit_us: Option<i64>,
    /// Time since the log service last answered.
    pub silence: Duration,
}

/// Which keys commits have written, for those who keep rows in another form.
pub trait ChangedKeys: Send + Sync {
    /// Notes the keys that are written to a tree from now on. Snapshots that hold every commit applied by now can be kept up to date.
    fn watch(&self, tree: TreeId) -> Result<()>;
    /// Notes nothing more about a tree, and forgets what was noted.
    fn unwatch(&self, tree: TreeId);
    /// [`ChangedKeys::watch`] for a while: it lasts until [`ChangedKeys::unfollow`], whatever else watches or unwatches the tree.
    fn follow(&self, tree: TreeId) -> Result<()>;
    /// Ends one [`ChangedKeys::follow`].
    fn unfollow(&self, tree: TreeId);
    /// Calls `found` with each key that commits after `after` and up to `until` have written, some of them several times. False when
    /// that is not known any more: the rows have to be read anew.
    fn between(&self, tree: TreeId, after: Lsn, until: Lsn, found: &mut dyn FnMut(&[u8])) -> bool;
    /// Forgets what commits up to `until` have written, but for what the snapshot of a running transaction may ask for.
    fn forget(&self, tree: TreeId, until: Lsn);
}

/// An index that writers already maintain while its build still owns the tree. A commit that writes to both trees leaves out its
/// writes to the index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OmittedIndex {
    pub table: TreeId,
    pub index: TreeId,
    /// The table lock that such a commit takes first, in ROW EXCLUSIVE mode. A stronger mode pauses these commits.
    pub lock: u64,
}

/// The engine of one compute.
pub trait Store: Send + Sync {
    /// Finds out which pages have changed after `since`, an LSN from before this compute began, so that [`Statement::leaves`] tells it. An
    /// error when that cannot be known any more.
    fn learn_changes(&self, since: Lsn) -> Result<()> {
        let _ = since;
        Err(SqlError::unsupported("listing earlier changes in a store without a log"))
    }

    /// Begins a transaction. `interrupt` is the session's; it outlives its transactions.
    fn begin(&self, options: TransactionOptions, interrupt: Arc<Interrupt>) -> Result<Arc<dyn Transaction>>;
    /// The newest LSN that a majority of the log has on disk.
    fn durable_lsn(&self) -> Lsn;
    /// The LSN of new snapshots: the durable one, or that of a later asynchronous commit.
    fn visible_lsn(&self) -> Lsn {
        self.durable_lsn()
    }
    /// Resolves when `lsn` is durable; 08007 when its fate cannot be known any more.
    fn wait_durable(&self, lsn: Lsn) -> std::pin::Pin<Box<dyn Future<Output = Result<()>> + Send>>;
    /// Waits on this thread until `lsn` is durable. An engine that is driven by a runtime overrides it, so that
    /// the waiting thread is not one that the log's answer needs.
    fn block_until_durable(&self, lsn: Lsn) -> Result<()> {
        crate::blocking::block_on(self.wait_durable(lsn))
    }
    /// Resolves when new snapshots show the commit that ends at `lsn`, for a session that depends on that commit.
    ///
    /// It fails if the commit may be lost. The error is the one that a new commit would get, such as 53100 or 57P01, or else 08007.
    fn wait_visible(&self, lsn: Lsn) -> std::pin::Pin<Box<dyn Future<Output = Result<()>> + Send>>;
    /// Whether this is a read replica: all transactions are read-only.
    fn is_standby(&self) -> bool {
        false
    }
    /// How old the state is that a read replica shows, at most; zero on a primary.
    fn lag(&self) -> Duration {
        Duration::ZERO
    }
    /// The progress of a read replica; `None` on a primary.
    fn replay_status(&self) -> Option<ReplayStatus> {
        None
    }
    /// The read replicas of a primary.
    fn replicas(&self) -> Result<Vec<ReplicaStatus>> {
        Ok(Vec::new())
    }
    /// Writes one row at once and for good, outside any transaction (sequence reservations). Answers its
    /// commit LSN; a later commit is durable only after it.
    fn put_immediate(&self, tree: TreeId, key: &[u8], value: Bytes) -> Result<Lsn>;
    /// The newest committed value, outside any snapshot. Waits until the commit that wrote it is visible.
    fn get_newest(&self, tree: TreeId, key: &[u8]) -> Result<Option<Bytes>>;
    /// The newest committed last row of a permanent tree (its greatest key), for row id counters. Waits as
    /// [`Store::get_newest`] does.
    fn last_key(&self, tree: TreeId) -> Result<Option<Bytes>>;
    /// Whether a tree is known to be dropped, with its pages freed. Its id is never used again.
    fn is_freed(&self, tree: TreeId) -> Result<bool>;
    /// Drops the temporary trees of a session that has ended.
    fn drop_temporary_trees(&self, session: &Interrupt);
    /// The rows of a tree that commits have inserted, updated or deleted since this store was opened. 0 on a replica.
    fn written_rows(&self, tree: TreeId) -> u64;
    /// The tree that holds the SQL catalog; exists from the first start.
    fn catalog_tree(&self) -> TreeId;
    /// The LSN of the newest *applied* commit that wrote to the catalog tree (at start: any LSN not below
    /// it), published before that commit's locks are released. Catalog and plan caches are keyed by it:
    /// a statement that holds a table lock and finds its catalog's version here can rely on the table's definition.
    fn catalog_version(&self) -> u64;
    /// As [`Store::catalog_version`], but commits that wrote only statistics need not count.
    fn schema_version(&self) -> u64 {
        self.catalog_version()
    }
    /// Rows of the catalog tree that commits after the LSN `after`, up to `until`, have written; `None` when that is not
    /// known: then the whole tree must be read. `until` is durable.
    fn catalog_changes(&self, after: Lsn, until: Lsn) -> Option<CatalogDelta> {
        let _ = (after, until);
        None
    }
    /// Takes an advisory lock for a session, beside those of its transactions. False only with [`WaitPolicy::Skip`].
    /// With any policy, it then waits until the commit of the lock's last holder is visible. After an error the lock is not held.
    fn lock_for_session(
        &self,
        session: &Interrupt,
        key: AdvisoryKey,
        exclusive: bool,
        wait: WaitPolicy,
    ) -> Result<bool>;
    /// Gives it back.
    fn unlock_for_session(&self, session: &Interrupt, key: AdvisoryKey, exclusive: bool);
    /// The locks of all sessions. Row locks only where a transaction waits for them: there may be millions of others.
    ///
    /// `reader` is the session whose client gets the list, if there is one. A lock may be missing because its holder has committed, so
    /// that session's later snapshots include all commits so far.
    fn locks(&self, reader: Option<&Interrupt>) -> Vec<LockStatus>;
    /// The page reads of the calling thread since it began. Only differences between two calls on one thread have a meaning.
    fn page_reads(&self) -> PageReads {
        PageReads::default()
    }
    /// The number of pages that fit into memory; `None` if all do.
    fn cache_pages(&self) -> Option<usize> {
        None
    }
    /// The number of leaves that one [`Statement::load`] should need at most, so that they stay in memory until they are used.
    fn batch_pages(&self) -> usize {
        1
    }
    /// The keys that commits write; `None` if they are not tracked.
    fn changed_keys(&self) -> Option<&dyn ChangedKeys> {
        None
    }
    /// The changes that transactions have captured.
    fn change_feed(&self) -> Result<Arc<dyn ChangeFeed>> {
        Err(SqlError::unsupported("logical decoding in a store without a log"))
    }
    /// The LSNs at which open transactions read, ascending, as far as the store tracks them.
    fn snapshots_in_use(&self) -> Vec<Lsn> {
        Vec::new()
    }
    /// Makes commits leave out their writes to an index. This lasts until [`Store::keep_index_writes`] or the end of this compute.
    fn omit_index_writes(&self, _index: OmittedIndex) -> Result<()> {
        Err(SqlError::unsupported("an index build beside overlapping writers in a store without a log"))
    }
    /// Makes commits keep their writes to the index again.
    fn keep_index_writes(&self, _index: OmittedIndex) {}
    /// Runs `lock`, which must end soon, while transactions wait that would begin to write or lock rows of some tables. Those that have
    /// begun with any of them go on. `tables` are ascending lock keys. This only helps `lock` to succeed, so a store may do without.
    fn pausing_writers(&self, _tables: &[u64], lock: &mut dyn FnMut() -> Result<bool>) -> Result<bool> {
        lock()
    }
    /// The limits that throttle writers now. A store without others behind it has nothing that could.
    fn log_limits(&self) -> Vec<LogLimit> {
        Vec::new()
    }
}

pub use crate::interrupt::{Interrupt, InterruptReason};
