//! The storage interface of the SQL engine: ordered trees of bytes, snapshots, locks, transactions.
//!
//! The compute engine implements these traits over the page cache, the sequencer and the log. Everything is synchronous: a call may
//! block its thread (page miss, lock wait), so callers on an async runtime enter a blocking section for
//! anything but point work. All handles are `Send + Sync` and owned (`Arc`), so that a suspended portal
//! can keep its cursors.
//!
//! A [`Store`] begins a [`Transaction`], whose writes are private until it commits. Rows are read and written through its statements
//! ([`Statement`]), each of which has a snapshot of its own. Each of the three consists of small traits:
//!
//! | subject | store | transaction | statement |
//! |---|---|---|---|
//! | rows | [`ImmediateRows`] | [`UniqueKeys`] | [`StatementReads`], [`StatementWrites`] |
//! | locks | [`SessionLocks`] | [`ObjectLocks`], [`RowLocks`] | [`StatementLocks`] |
//! | visibility | [`Durability`], [`Receipts`] | [`SnapshotControl`], [`Savepoints`] | |
//! | trees and pages | [`TreeStatus`], [`OnlineDdl`] | [`TreeLifecycle`], [`TreeSizes`] | [`StatementPages`] |
//! | changes | [`ChangeTracking`], [`CatalogVersions`] | [`ChangeCapture`] | |
//! | status | [`CacheStatus`], [`ReplicationStatus`] | | |
//!
//! A `&dyn Store` or a `&dyn Transaction` converts to a reference to any of its parts. No method has a default body, so a wrapper
//! that forgets to pass a call on does not compile.
//!
//! Some methods look beyond the snapshot, and can meet a commit that is not durable yet. Their callers have nothing to remember. A
//! method of a transaction records that commit in the [`SessionDependencies`], and a method of the store waits for it.

mod cache_status;
mod catalog;
mod change_feed;
mod change_tracking;
mod cursor;
mod dependencies;
mod differences;
mod durability;
mod immediate_rows;
mod key_batch;
mod locks;
mod lookups;
mod online_ddl;
mod queued_lock;
mod range_batch;
mod receipts;
mod replication_status;
mod reservation;
mod row_locks;
mod savepoints;
mod snapshots;
mod statement;
mod transaction;
mod trees;
mod unique_keys;

use std::sync::Arc;

use alluvium_storage::Lsn;

pub use self::cache_status::CacheStatus;
pub use self::catalog::{CatalogDelta, CatalogVersions, STATISTICS_KEY_PREFIX};
// Clippy finds this path of `clippy.toml` only if it has a statement of its own.
pub use self::change_feed::ChangeFeed;
pub use self::change_feed::{
    ChangeCapture, DescriptionId, FeedChange, FeedCommit, FeedCursor, FeedDescription, MAX_ORIGIN_BYTES, NewChange,
    Origin,
};
pub use self::change_tracking::{ChangeTracking, ChangedKeys};
pub use self::cursor::{Cursor, Direction, KeyRange, PeekVisitor};
pub use self::dependencies::SessionDependencies;
pub use self::differences::{changed_ranges, snapshot_reader};
pub use self::durability::Durability;
pub use self::immediate_rows::ImmediateRows;
pub use self::key_batch::KeyBatch;
pub use self::locks::{
    AdvisoryKey, AwaitedLock, LockStatus, LockStep, LockTarget, ObjectLocks, Patience, SessionLocks, TableLockMode,
    WaitPolicy,
};
pub use self::lookups::{Answer, Answers, Lookups};
pub use self::online_ddl::{OmittedIndex, OnlineDdl};
pub use self::queued_lock::{LockWait, QueuePlace, QueuedLock};
pub use self::range_batch::RangeBatch;
pub use self::receipts::{FoundReceipts, MAX_RECEIPT_BYTES, Receipt, Receipts};
pub use self::replication_status::{LogLimit, ReplayStatus, ReplicaStatus, ReplicationStatus};
pub use self::reservation::Reservation;
pub use self::row_locks::{ProbedLocks, RowLockMode, RowLocker, RowLocks};
pub use self::savepoints::{SavepointId, Savepoints};
pub use self::snapshots::SnapshotControl;
pub use self::statement::{
    CursorMark, JoinedSnapshot, Leaf, LeafChoice, LeafHint, LeafSample, LockedRow, OpenStatement, PageProblem,
    Statement, StatementId, StatementLocks, StatementMode, StatementOutcome, StatementPages, StatementReads,
    StatementWrites, Statements, YoungerRows, YoungerTrees,
};
pub use self::transaction::{IsolationLevel, Transaction, TransactionOptions};
pub use self::trees::{BulkLoader, BulkPush, TreeLifecycle, TreeSizes, TreeStatus};
pub use self::unique_keys::{KeyClaim, UniqueKeys};
use crate::error::Result;
pub use crate::interrupt::{Interrupt, InterruptReason};

/// The interface through which SQL reaches the storage and transaction engine of one compute. Code that needs only one
/// of its parts takes that trait instead.
pub trait Store:
    Durability
    + ImmediateRows
    + TreeStatus
    + CatalogVersions
    + SessionLocks
    + ReplicationStatus
    + CacheStatus
    + ChangeTracking
    + OnlineDdl
    + Receipts
    + Send
    + Sync
{
    /// Begins a transaction. `interrupt` is the session's; it outlives its transactions.
    fn begin(&self, options: TransactionOptions, interrupt: Arc<Interrupt>) -> Result<Arc<dyn Transaction>>;
    /// Drops the temporary trees of a session that has ended.
    fn drop_temporary_trees(&self, session: &Interrupt);
    /// The LSNs at which open transactions read, ascending.
    fn snapshots_in_use(&self) -> Vec<Lsn>;
}
