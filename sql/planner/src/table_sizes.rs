//! Sizes of tables, as the planner reads them.
//!
//! The count of ANALYZE is used until the table has clearly changed. The store's estimate, which tells that, extrapolates from one
//! leaf. It can be far off if the rows differ in width, so it overrules ANALYZE only if other evidence agrees.

use std::cell::RefCell;
use std::sync::Arc;

use alluvium_base::store::Transaction;
use alluvium_catalog::{Table, TableStatistics};
use alluvium_storage::TreeId;
use hashbrown::HashMap;

use crate::UNKNOWN_ROWS;
use crate::paths::cost::PAGE_BYTES;

/// The factor within which two sizes count as the same.
const CHANGED_BY: f64 = 4.0;
/// The factor within which the pages of a table confirm the size that ANALYZE found.
const PAGES_CHANGED_BY: f64 = 2.5;
/// The number of uncommitted rows up to which any plan is good enough.
const FEW_ROWS: f64 = 100.0;

/// The size of a table at the time when a plan was made.
#[derive(Clone, Copy)]
pub struct PlannedSize {
    tree: TreeId,
    /// The size that the store reported.
    measured: Measured,
    /// The number of rows that the planner was given in place of the count of ANALYZE.
    corrected: Option<f64>,
    /// The number of rows that the plan assumes.
    assumed: f64,
}

/// The store's knowledge of the size of a table.
#[derive(Clone, Copy)]
struct Measured {
    /// The estimated number of rows, if there is an estimate.
    rows: Option<f64>,
    /// The number of rows that the transaction has written.
    uncommitted: f64,
}

impl Measured {
    fn of(tree: TreeId, transaction: &dyn Transaction) -> Self {
        // A table that cannot be read says so when the statement runs.
        let stored = transaction.estimated_rows(tree).ok().flatten();
        let uncommitted = transaction.uncommitted_rows(tree) as f64;
        // The writes may be updates, so the sum could count rows twice.
        let rows = if uncommitted > stored.unwrap_or(FEW_ROWS) { Some(uncommitted) } else { stored };
        Self { rows, uncommitted }
    }

    /// Returns whether the transaction has written far more than `rows` rows.
    fn has_outgrown(self, rows: f64) -> bool {
        self.uncommitted > FEW_ROWS.max(rows * CHANGED_BY)
    }
}

/// The estimates of table sizes for the planner. The store is asked once for each table.
pub struct TableSizes {
    transaction: Arc<dyn Transaction>,
    guessed: RefCell<HashMap<TreeId, PlannedSize>>,
}

impl TableSizes {
    /// Creates an empty set of estimates, which reads the sizes through `transaction`.
    pub fn new(transaction: Arc<dyn Transaction>) -> Self {
        Self { transaction, guessed: RefCell::default() }
    }

    /// Returns the sizes of the tables that the planner has asked for so far.
    pub fn guesses(self) -> Vec<PlannedSize> {
        self.guessed.into_inner().into_values().collect()
    }

    /// Returns the estimated row count of a table, or `None` if there is no better estimate than that of ANALYZE. The
    /// result is at least the default for a table of unknown size, because the plan may stay cached while the table
    /// grows.
    pub fn rows(&self, table: &Table) -> Option<f64> {
        self.guessed.borrow_mut().entry(table.tree).or_insert_with(|| self.measure(table)).corrected
    }

    fn measure(&self, table: &Table) -> PlannedSize {
        let tree = table.tree;
        let measured = Measured::of(tree, &*self.transaction);
        let valid = table.statistics.as_ref().filter(|statistics| self.still_holds(statistics, tree, measured));
        let corrected = measured.rows.filter(|_| valid.is_none()).map(|rows| rows.max(UNKNOWN_ROWS));
        let assumed = corrected.or(valid.map(|statistics| statistics.rows)).unwrap_or(UNKNOWN_ROWS);
        PlannedSize { tree, measured, corrected, assumed }
    }

    /// Returns whether a table still has about the rows that ANALYZE counted.
    fn still_holds(&self, statistics: &TableStatistics, tree: TreeId, measured: Measured) -> bool {
        let Some(rows) = measured.rows else { return true };
        if measured.has_outgrown(statistics.rows) {
            return false;
        }
        // An estimate that was as wrong at the time of ANALYZE shows no change.
        let then = statistics.fingerprint.estimated_rows;
        if are_similar(rows, statistics.rows) || then > 0.0 && are_similar(rows, then) {
            return true;
        }
        // A few writes can put an unusual leaf in the middle of the tree. The number of leaves comes from the inner pages.
        let expected = statistics.rows * statistics.row_bytes / PAGE_BYTES;
        let pages = self.transaction.estimated_pages(tree).ok().flatten();
        pages.is_some_and(|pages| (expected / PAGES_CHANGED_BY..=expected * PAGES_CHANGED_BY).contains(&pages))
    }
}

/// Returns whether two numbers of rows call for the same plans.
fn are_similar(rows: f64, other: f64) -> bool {
    let other = other.max(UNKNOWN_ROWS);
    (other / CHANGED_BY..=other * CHANGED_BY).contains(&rows.max(UNKNOWN_ROWS))
}

/// Whether tables have grown or shrunk so much that a plan for the rows they had may not suit them.
pub fn have_changed(sizes: &[PlannedSize], transaction: &dyn Transaction) -> bool {
    sizes.iter().any(|then| {
        let now = Measured::of(then.tree, transaction);
        now.has_outgrown(then.assumed)
            || now.rows.is_some_and(|rows| !are_similar(rows, then.measured.rows.unwrap_or(then.assumed)))
    })
}
