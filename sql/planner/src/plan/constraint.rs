//! Constraints that a plan enforces on the rows it writes.

use std::sync::Arc;

use crate::catalog::{ForeignKey, Table};

/// What a condition that new rows must meet comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RowCheck {
    /// A CHECK constraint of this name. NULL meets it.
    Constraint(String),
    /// WITH CHECK OPTION of this view, or of one over it.
    View(String),
    /// Row-level security: the restrictive policy of this name, or else the permissive ones together.
    Policy(PolicyCheck, Option<String>),
}

/// The row that a policy is checked on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PolicyCheck {
    /// A row that is proposed for insertion.
    Inserted,
    /// The new version of an updated row.
    Updated,
    /// The existing row that ON CONFLICT updates.
    Conflicting,
    /// The existing row that MERGE updates.
    MergeUpdate,
    /// The existing row that MERGE deletes.
    MergeDelete,
}

/// A foreign key with the two tables that it links.
#[derive(Clone, Debug)]
pub struct ForeignKeyLink {
    /// The constraint.
    pub constraint: ForeignKey,
    /// The referencing table.
    pub child: Arc<Table>,
    /// The referenced table.
    pub parent: Arc<Table>,
}

impl ForeignKeyLink {
    /// The link of a constraint of `child` that refers to `parent`.
    pub fn new(constraint: &ForeignKey, child: &Arc<Table>, parent: &Arc<Table>) -> Self {
        Self { constraint: constraint.clone(), child: Arc::clone(child), parent: Arc::clone(parent) }
    }
}
