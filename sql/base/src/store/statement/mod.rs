//! Statements: the values through which a transaction reads and writes rows.
//!
//! A statement reads its own snapshot, merged with the writes that its transaction made before it began. It therefore never meets its
//! own writes (no Halloween problem), nor those of later statements. Several statements may be open at once: cursors, and statements
//! nested in one that is still running.
//!
//! ```text
//! UPDATE  ├─ put a ──────────────── put c ─┤        sees none of a, b, c
//! nested           ├─ put b ─┤                      sees a
//! cursor                       ├───────────────…    sees a and b, however long it stays open
//! ```
//!
//! Statements and savepoints are numbered by one sequence. A rollback to a savepoint ends the statements that began after it, and
//! leaves the view of the others as it is. Of the open statements that may write, only the newest does.

mod locks;
mod pages;
mod reads;
mod writes;
mod younger_trees;

use std::ops::Deref;
use std::sync::Arc;

use alluvium_storage::{Lsn, TreeId};

pub use self::locks::{CursorMark, LockedRow, StatementLocks};
pub use self::pages::{Leaf, LeafChoice, LeafSample, PageProblem, StatementPages};
pub use self::reads::{LeafHint, StatementReads};
pub use self::writes::StatementWrites;
pub use self::younger_trees::{JoinedSnapshot, YoungerRows, YoungerTrees};
use crate::error::Result;
use crate::store::Transaction;

/// The identifier of a statement within its transaction. Statements and savepoints share one counter, and are numbered in
/// the order in which they begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct StatementId(pub u64);

/// The snapshot that a statement takes, and whether it may write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StatementMode {
    /// The statement reads and locks rows. It takes a new snapshot under READ COMMITTED, and otherwise uses the
    /// transaction's snapshot.
    Query,
    /// The statement may write. It takes its snapshot in the same way as `Query`.
    Write,
    /// The statement may write. Its snapshot includes every commit applied so far, regardless of the isolation level.
    WriteAtNewest,
}

impl StatementMode {
    /// Returns the mode for a writing statement that must see the newest rows of a tree. Every snapshot sees the newest
    /// rows of a temporary tree, so such a tree needs no wait for the log.
    pub fn at_newest_of(tree: TreeId) -> Self {
        if tree.is_temporary() { Self::Write } else { Self::WriteAtNewest }
    }
}

/// The way in which a statement ends, which determines whether its writes are kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StatementOutcome {
    /// The statement's writes remain part of the transaction.
    Keep,
    /// All writes since the statement began are undone, and later statements and savepoints end. Locks are kept.
    Discard,
    /// One [hold](Statement::hold) on the statement is released.
    Release,
}

/// The part of a [`Transaction`] that depends on a statement. The engine implements it; other code calls it through [`Statement`], which
/// documents the methods. A statement that has ended answers with an error.
#[allow(missing_docs)]
pub trait Statements: StatementReads + StatementLocks + StatementWrites + StatementPages + YoungerTrees {
    fn open_statement(&self, mode: StatementMode) -> Result<StatementId>;
    /// Ends a statement. Does nothing if a rollback or the end of the transaction has already ended it.
    fn close_statement(&self, id: StatementId, outcome: StatementOutcome);
    fn hold_statement(&self, id: StatementId) -> Result<()>;
    fn snapshot_lsn(&self, id: StatementId) -> Result<Lsn>;
}

impl dyn Transaction {
    /// Begins a statement.
    pub fn begin(self: &Arc<Self>, mode: StatementMode) -> Result<OpenStatement> {
        let id = self.open_statement(mode)?;
        let outcome = if mode == StatementMode::Query { StatementOutcome::Keep } else { StatementOutcome::Discard };
        Ok(OpenStatement { statement: Statement { transaction: self.clone(), id }, outcome: Some(outcome) })
    }

    /// Begins a statement that does not write.
    pub fn begin_query(self: &Arc<Self>) -> Result<OpenStatement> {
        self.begin(StatementMode::Query)
    }

    /// Begins a statement that may write.
    pub fn begin_statement(self: &Arc<Self>) -> Result<OpenStatement> {
        self.begin(StatementMode::Write)
    }

    /// Begins a statement whose snapshot holds *every* commit applied by now, waiting until they are durable. DDL calls it once it
    /// holds its table locks: locks are released before durability, so an index built at the durable LSN of that moment could miss rows.
    pub fn begin_statement_at_newest(self: &Arc<Self>) -> Result<OpenStatement> {
        self.begin(StatementMode::WriteAtNewest)
    }
}

/// The owning handle of a statement. Dropping the handle ends the statement. The statement's writes are then discarded,
/// unless it was [finished](OpenStatement::finish).
#[must_use = "dropping it ends the statement"]
pub struct OpenStatement {
    statement: Statement,
    /// How the statement ends when this handle is dropped. `None` if the statement has been detached.
    outcome: Option<StatementOutcome>,
}

impl OpenStatement {
    /// Ends the statement and keeps its writes.
    pub fn finish(mut self) {
        self.outcome = Some(StatementOutcome::Keep);
    }

    /// Leaves the statement open until its transaction ends.
    pub fn detach(mut self) -> Statement {
        self.outcome = None;
        self.handle()
    }

    /// Returns a handle for reading and writing through the statement while it is open.
    pub fn handle(&self) -> Statement {
        self.statement.clone()
    }
}

impl Deref for OpenStatement {
    type Target = Statement;

    #[inline]
    fn deref(&self) -> &Statement {
        &self.statement
    }
}

impl Drop for OpenStatement {
    fn drop(&mut self) {
        if let Some(outcome) = self.outcome {
            self.statement.transaction.close_statement(self.statement.id, outcome);
        }
    }
}

/// A handle through which a statement reads and writes rows. The statement sees its snapshot and the writes that its
/// transaction made before it began. The handle dereferences to the transaction.
#[derive(Clone)]
pub struct Statement {
    transaction: Arc<dyn Transaction>,
    id: StatementId,
}

impl Deref for Statement {
    type Target = dyn Transaction;

    #[inline]
    fn deref(&self) -> &Self::Target {
        &*self.transaction
    }
}

impl Statement {
    pub fn transaction(&self) -> &Arc<dyn Transaction> {
        &self.transaction
    }

    /// Keeps the statement's view readable after the statement has finished, until the result is dropped. A rollback
    /// still ends the statement.
    pub fn hold(&self) -> Result<OpenStatement> {
        self.transaction.hold_statement(self.id)?;
        Ok(OpenStatement { statement: self.clone(), outcome: Some(StatementOutcome::Release) })
    }

    /// Makes the snapshot final, as every read does. It may still advance before that.
    pub fn fix_snapshot(&self) -> Result<()> {
        self.hold().map(drop)
    }

    /// Returns the LSN of the statement's snapshot and makes the snapshot final. Waits until the LSN is durable,
    /// because callers label shared caches and files with it and send it to other computes.
    pub fn snapshot_lsn(&self) -> Result<Lsn> {
        self.transaction.snapshot_lsn(self.id)
    }
}
