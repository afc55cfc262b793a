//! Constraints that a plan enforces on the rows it writes.

use std::sync::Arc;

use alluvium_catalog::{ForeignKey, Table};

/// The origin of a check on new rows.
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
    pub constraint: ForeignKey,
    /// The referencing table.
    pub child: Arc<Table>,
    /// The referenced table.
    pub parent: Arc<Table>,
    /// The partition of `parent` whose rows the statement changes or locks, if it is not `parent` itself.
    pub partition: Option<Arc<Table>>,
}

impl ForeignKeyLink {
    /// The link of a constraint of `child` that refers to `parent`.
    pub fn new(constraint: &ForeignKey, child: &Arc<Table>, parent: &Arc<Table>) -> Self {
        Self { constraint: constraint.clone(), child: Arc::clone(child), parent: Arc::clone(parent), partition: None }
    }
}

/// One level of a partition constraint: the row's key must lead to this partition.
#[derive(Clone, Debug)]
pub struct PartitionLevel {
    /// The key of the parent, over a row of the constrained table.
    pub key: Vec<super::Expr>,
    /// The partitions of the parent.
    pub partitions: Arc<alluvium_catalog::PartitionSet>,
    /// The constrained table, or its ancestor among the parent's partitions.
    pub partition: alluvium_catalog::Oid,
}

/// The descendants of a table whose rows a statement writes or locks. Each is planned when its first row is met.
#[derive(Clone, Debug)]
pub struct Members {
    /// The descriptors of the descendants that have been adapted to an older snapshot.
    pub adapted: Vec<Arc<Table>>,
    /// Whether writing to any descendant takes no more work than writing to the table itself.
    pub are_quick: bool,
    /// Whether any descendant has a trigger.
    pub have_triggers: bool,
    /// Whether a CHECK constraint of any descendant calls a user-defined function.
    pub checks_call_routines: bool,
    /// The kinds of changes that the statement makes.
    pub events: Vec<alluvium_catalog::TriggerEvent>,
    /// The columns of the table that the statement's updates assign.
    pub assigned: Vec<usize>,
}
