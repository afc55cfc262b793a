//! Cost units, as Postgres names them: one is reading a page in sequence.
//!
//! Pages come from a cache and indexes are trees like tables are, so a lookup costs about as much as
//! twenty rows of a scan, not four disk reads. A table that exceeds the cache adds the cost of its misses.

use crate::plan::{MAX_COLUMNAR_HEAP_ROWS, Node, Plan};

/// Handling one row.
pub(crate) const ROW: f64 = 0.01;
/// Evaluating one operator or function.
pub(crate) const OPERATOR: f64 = 0.0025;
/// Reading a page of a scan.
pub(crate) const PAGE: f64 = 1.0;
/// Finding one key in a tree.
pub(crate) const LOOKUP: f64 = 0.25;
/// The cost of finding a row in the same leaf page as the previous row.
pub(crate) const FETCH: f64 = 0.04;
/// The cost of moving to another leaf page to fetch a row.
pub(crate) const LEAF: f64 = 0.08;
/// Fetching a page that is not in memory, as one of a batch of scattered pages.
pub(crate) const RANDOM_MISS: f64 = 4.0;
/// The cost of fetching a page that is not in memory during a scan, which fetches neighbouring pages together.
pub(crate) const SEQUENTIAL_MISS: f64 = 2.0;
/// The maximum cost of a scan that may replace an index search. It corresponds to a few hundred rows.
pub(crate) const SMALL_SCAN: f64 = 5.0;
/// Putting a row into a hash table.
pub(crate) const HASH_BUILD: f64 = 0.02;
/// Probing a hash table with a row.
pub(crate) const HASH_PROBE: f64 = 0.01;
/// Bytes of rows in a page, as filled on average.
pub(crate) const PAGE_BYTES: f64 = 6_000.0;
/// Rows of a table of which nothing is known.
pub const UNKNOWN_ROWS: f64 = 1_000.0;
/// The assumed number of rows that a set-returning function returns.
pub(crate) const FUNCTION_ROWS: f64 = 100.0;
/// Distinct values of a column of which nothing is known.
pub(crate) const UNKNOWN_DISTINCT: f64 = 200.0;
/// The cost of starting a subplan in the columnar engine: translating it, updating its table copies to the snapshot,
/// and waking the threads.
pub(crate) const COLUMNAR_STARTUP: f64 = 200.0;
/// How many times faster the columnar engine is assumed to run the same operators.
const COLUMNAR_SPEEDUP: f64 = 20.0;

/// Returns the cost of running a subplan in the columnar engine, given its cost `by_rows` in the row engine. It
/// includes buffering the result and converting it to `rows` rows of one column.
pub(crate) fn columnar(by_rows: f64, rows: f64) -> f64 {
    COLUMNAR_STARTUP + by_rows / COLUMNAR_SPEEDUP + rows * 2.0 * ROW
}

/// Returns the cost of running a plan in the columnar engine. Its top-N heaps and the conversion of its result work on
/// one row at a time, so they are no faster than the row engine.
pub(crate) fn columnar_plan(plan: &Plan) -> f64 {
    let further_values = plan.rows * plan.columns.len().saturating_sub(1) as f64;
    let mut cost = columnar(plan.total_cost, plan.rows) + further_values * OPERATOR;
    let mut pending = vec![plan];
    while let Some(plan) = pending.pop() {
        if let Node::Sort { input, limit: Some(_), .. } = &plan.node
            && plan.rows <= MAX_COLUMNAR_HEAP_ROWS as f64
        {
            cost += sort(heap_insertions(input.rows, plan.rows), Some(plan.rows));
        }
        plan.for_each_input(&mut |input| pending.push(input));
    }
    cost
}

/// Returns how many of `rows` rows in random order enter a heap of the best `kept` rows. Once the heap is full, the
/// n-th row enters with the probability `kept / n`.
fn heap_insertions(rows: f64, kept: f64) -> f64 {
    kept * (1.0 + (rows / kept.max(1.0)).max(1.0).ln())
}

/// Cost of sorting, first row included; `limit` rows of it are wanted.
pub(crate) fn sort(rows: f64, limit: Option<f64>) -> f64 {
    let rows = rows.max(2.0);
    let kept = limit.unwrap_or(rows).clamp(2.0, rows);
    rows * kept.log2() * OPERATOR * 2.0
}

/// Starting the inner side of a nested loop again.
pub(crate) const RESCAN: f64 = 0.04;
/// The upper limit of row estimates. Costs are limited to its square, so that products stay finite.
pub(crate) const MAX_ROWS: f64 = 1e100;

/// The rows of a path and its costs. The cost between start-up and total is taken to be spread evenly over the rows.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Estimate {
    pub rows: f64,
    /// Cost before the first row.
    pub startup: f64,
    /// Cost of all rows, start-up included.
    pub total: f64,
}

impl Estimate {
    pub fn new(rows: f64, startup: f64, total: f64) -> Self {
        let total = total.min(MAX_ROWS * MAX_ROWS);
        Self { rows: rows.min(MAX_ROWS), startup: startup.min(total), total }
    }

    pub fn of(plan: &Plan) -> Self {
        Self::new(plan.rows, plan.startup_cost, plan.total_cost)
    }

    /// Returns the estimate for a streaming operator above this one, which outputs `rows` rows and adds `cost`.
    pub fn streamed(self, rows: f64, cost: f64) -> Self {
        Self::new(rows, self.startup, self.total + cost)
    }

    /// Returns the fraction of all rows that the first `limit` rows make up.
    pub fn share(self, limit: Option<f64>) -> f64 {
        limit.map_or(1.0, |limit| (limit / self.rows.max(1.0)).min(1.0))
    }

    /// Returns the cost of producing the given fraction of the rows.
    pub fn cost_of(self, share: f64) -> f64 {
        if share < 1.0 { self.startup + (self.total - self.startup) * share } else { self.total }
    }

    /// The cost of the first `limit` rows, or of all.
    pub fn cost_to(self, limit: Option<f64>) -> f64 {
        self.cost_of(self.share(limit))
    }
}
