//! [`WantedRows`]: the part of a query's result that its caller is expected to read.
//!
//! The expectation only guides the choice of the plan. Every plan returns all rows to a caller that goes on reading.

use alluvium_base::error::Result;

use crate::Planner;
use crate::logical::rel::Rel;
use crate::logical::scalar::ColumnId;
use crate::paths::cost;
use crate::plan::Plan;

/// The share of the rows for which a query is planned if its first row is wanted. A plan for exactly one row could cost any
/// amount if that row turns out to come late. With a share, the whole plan costs at most a hundred times as much as the best one.
const FIRST_ROW_SHARE: f64 = 0.01;

/// The rows that the caller of a query is expected to read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum WantedRows {
    /// All rows.
    #[default]
    All,
    /// The share that `cursor_tuple_fraction` names, as for a cursor or a loop that may end early.
    Leading,
    /// The first row, as for SELECT INTO.
    First,
}

impl WantedRows {
    /// Returns the share of the rows, from 0 to 1. `cursor_fraction` reads the setting `cursor_tuple_fraction`.
    pub fn share(self, cursor_fraction: impl FnOnce() -> f64) -> f64 {
        match self {
            Self::All => 1.0,
            Self::Leading => cursor_fraction(),
            Self::First => FIRST_ROW_SHARE,
        }
    }
}

impl Planner<'_> {
    /// Plans a statement for a caller that is expected to read `share` of its rows. Also returns the number of these rows, unless
    /// the caller reads all.
    pub(crate) fn plan_for_share(&mut self, rel: &Rel, output: &[ColumnId], share: f64) -> Result<(Plan, Option<f64>)> {
        let whole = self.arranged(rel, output)?;
        let limit = (share < 1.0 && whole.rows > 1.0).then(|| (whole.rows * share).max(1.0));
        // The best plan for all rows is also the best for some of them, unless it starts slowly.
        if limit.is_none() || whole.startup_cost <= cost::SMALL_SCAN {
            return Ok((whole, limit));
        }
        self.run_once.clear();
        Ok((self.arranged_for(rel, output, limit)?, limit))
    }
}
