//! Trees that are younger than a statement: committed after its snapshot, or created by a later statement of its transaction.
//!
//! Such a tree may hold rows that the statement should see, as a new index does. Reading it is therefore an internal error, unless
//! code that knows the tree's definition has declared what the statement finds there.

use alluvium_storage::{Lsn, TreeId};

use crate::error::Result;
use crate::store::{Statement, StatementId};

/// The committed rows that a snapshot finds in a tree that is younger.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum YoungerRows {
    /// No rows, as after CREATE TABLE or TRUNCATE.
    None,
    /// The rows that the tree has at this durable LSN, as after REFRESH MATERIALIZED VIEW.
    AsOf(Lsn),
}

/// The ages of trees. The engine implements this trait. [`Statement`] documents the methods that take a statement.
#[allow(missing_docs)]
pub trait YoungerTrees {
    /// Declares what the transaction's statements at `snapshot` find in a younger tree. The first declaration stays in force, so
    /// that reads are repeatable, and is returned.
    fn declare_younger(&self, snapshot: Lsn, tree: TreeId, rows: YoungerRows) -> YoungerRows;
    fn predates(&self, id: StatementId, tree: TreeId) -> Result<bool>;
    fn assume_empty_if_younger(&self, id: StatementId, tree: TreeId) -> Result<()>;
    fn join_snapshot(&self, id: StatementId) -> Result<JoinedSnapshot>;
}

/// The age of a statement through which a further plan is about to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JoinedSnapshot {
    /// The statement.
    pub statement: StatementId,
    /// The statement's snapshot. It may not be durable yet, so it must not leave the transaction.
    pub lsn: Lsn,
    /// Whether a later statement of the transaction has created a tree.
    pub has_later_trees: bool,
}

impl Statement {
    /// Returns whether a tree is younger than the statement.
    pub fn predates(&self, tree: TreeId) -> Result<bool> {
        self.transaction.predates(self.id, tree)
    }

    /// Lets the statement read a tree that holds nothing from before its own creation.
    pub fn assume_empty_if_younger(&self, tree: TreeId) -> Result<()> {
        self.transaction.assume_empty_if_younger(self.id, tree)
    }

    /// Takes the place of beginning a statement, for a plan that has locked its tables and reads through this statement. The
    /// snapshot becomes final, and a replica no longer holds back DDL for the plan.
    pub fn join_snapshot(&self) -> Result<JoinedSnapshot> {
        self.transaction.join_snapshot(self.id)
    }
}
