//! Sizes of tables, as the planner reads them.

use std::cell::RefCell;
use std::sync::Arc;

use alluvium_base::store::Transaction;
use alluvium_catalog::Table;
use alluvium_storage::TreeId;
use hashbrown::HashMap;

use crate::UNKNOWN_ROWS;

/// ANALYZE's row count is trusted while the size-based estimate stays within this factor of it.
const CHANGED_BY: f64 = 4.0;

/// The estimates of table sizes for the planner. The store is asked once for each table.
pub struct TableSizes {
    transaction: Arc<dyn Transaction>,
    guessed: RefCell<HashMap<TreeId, Option<f64>>>,
}

impl TableSizes {
    /// Creates an empty set of estimates, which reads the sizes through `transaction`.
    pub fn new(transaction: Arc<dyn Transaction>) -> Self {
        Self { transaction, guessed: RefCell::default() }
    }

    /// Returns the row count estimates that were given to the planner so far.
    pub fn guesses(self) -> Vec<(TreeId, f64)> {
        self.guessed.into_inner().into_iter().filter_map(|(tree, rows)| Some((tree, rows?))).collect()
    }

    /// Returns the estimated row count of a table, or `None` if there is no better estimate than that of ANALYZE. The
    /// result is at least the default for a table of unknown size, because the plan may stay cached while the table
    /// grows.
    pub fn rows(&self, table: &Table) -> Option<f64> {
        let mut guessed = self.guessed.borrow_mut();
        // A table that cannot be read says so when the statement runs.
        let ask = || self.transaction.estimated_rows(table.tree).ok().flatten();
        let rows = guessed.entry(table.tree).or_insert_with(ask).as_ref()?.max(UNKNOWN_ROWS);
        let counted = table.statistics.as_ref().map(|statistics| statistics.rows.max(UNKNOWN_ROWS));
        let holds = counted.is_some_and(|counted| (counted / CHANGED_BY..=counted * CHANGED_BY).contains(&rows));
        (!holds).then_some(rows)
    }
}

/// Whether tables have grown or shrunk so much that a plan for the rows they had may not suit them.
pub fn have_changed(guesses: &[(TreeId, f64)], transaction: &dyn Transaction) -> bool {
    guesses.iter().any(|(tree, then)| {
        let now = transaction.estimated_rows(*tree).ok().flatten();
        let then = then.max(UNKNOWN_ROWS);
        now.is_some_and(|now| !(then / CHANGED_BY..=then * CHANGED_BY).contains(&now.max(UNKNOWN_ROWS)))
    })
}
