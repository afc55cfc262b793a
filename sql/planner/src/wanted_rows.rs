//! [`WantedRows`]: the part of a query's result that its caller is expected to read.
//!
//! The expectation only guides the choice of the plan. Every plan returns all rows to a caller that goes on reading.

use crate::paths::cost;
use crate::plan::{BULK_COST, Plan};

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

/// Returns the number of rows for which a query should be planned again, given the best plan for all of its rows. Returns `None`
/// if that plan also serves a caller that reads only `share` of them.
pub(crate) fn fast_start_rows(whole: &Plan, share: f64) -> Option<f64> {
    // A large plan may have columnar parts, whose start-up the estimate does not show.
    let starts_slowly = whole.startup_cost > cost::SMALL_SCAN || whole.total_cost >= BULK_COST;
    (share < 1.0 && whole.rows > 1.0 && starts_slowly).then(|| (whole.rows * share).max(1.0))
}
