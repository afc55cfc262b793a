//! Classification of point plans: those that touch a handful of rows, by their shape or by the planner's estimate. Only
//! these may start on a thread that other connections need. Estimates can be wrong, so a search that reads many rows announces
//! long work (`sql/executor/src/context.rs`).

use alluvium_catalog::terms::TermClass;

use super::{Expr, IndexRange, KeyMatch, Node, Plan, RowSearch, SubqueryKind};

/// The maximum number of VALUES rows or listed keys in a statement that counts as point work.
const MAX_ROWS: usize = 64;
/// Maximum estimated cost of a point query: some hundred rows in key order, or ten index lookups.
const MAX_COST: f64 = 3.0;
/// The maximum size of a constant in a statement that counts as point work.
const MAX_BYTES: usize = 8 << 10;

impl Plan {
    /// Returns whether the plan may fire a trigger, which can do unbounded work.
    pub fn fires_triggers(&self) -> bool {
        let mut fires = false;
        self.for_each_node(&mut |plan| {
            fires |= plan.result_relation().is_some_and(|target| !target.triggers.is_empty())
        });
        fires
    }

    /// Returns whether the plan touches only a few rows and calls nothing that waits. Triggers are not considered.
    pub fn is_point(&self) -> bool {
        let mut point = true;
        let cheap = self.total_cost <= MAX_COST;
        self.for_each_node(&mut |plan| {
            point &= plan.node_is_point() || cheap && plan.searches();
            plan.for_each_expr(&mut |expr| point &= !waits(expr));
        });
        point
    }

    /// Returns whether the plan's shape guarantees that it touches only a few rows, for any parameter values.
    pub fn has_point_shape(&self) -> bool {
        let mut is_point = true;
        self.for_each_node(&mut |plan| is_point &= plan.node_is_point());
        is_point
    }

    /// Returns whether the plan is read-only and would be point work if its index scans found few rows. A range between
    /// two parameters is estimated as a fraction of the table, so only execution reveals its size.
    pub fn is_range_read(&self) -> bool {
        let mut is_range_read = !self.locks_rows() && !self.is_bulk();
        self.for_each_node(&mut |plan| {
            is_range_read &= plan.node_is_point()
                || matches!(plan.node, Node::IndexScan { .. } | Node::Distinct { .. })
                || matches!(&plan.node, Node::IndexJoin { range, .. } if range.is_single())
                || plan.searches_window()
                || matches!(&plan.node, Node::Append { inputs, .. } if inputs.len() <= MAX_ROWS);
            plan.for_each_expr(&mut |expr| is_range_read &= !waits(expr));
        });
        is_range_read
    }

    /// Returns whether the plan finds its rows through an index.
    fn searches(&self) -> bool {
        matches!(&self.node, Node::IndexScan { range, .. } if !range.leading.is_empty() && range.is_single())
    }

    /// Returns whether the plan finds its rows through spatial columns of an index. Such a search counts the entries
    /// that it reads.
    fn searches_window(&self) -> bool {
        let Node::KeyScan { table, search: RowSearch::Conditions { index, conditions }, .. } = &self.node else {
            return false;
        };
        let columns = table.key_columns(Some(index));
        conditions.iter().all(|own| columns[own.column].class.is_some_and(|class| class.terms == TermClass::Extent))
    }

    fn node_is_point(&self) -> bool {
        match &self.node {
            Node::Append { pruning, .. } => pruning.as_ref().is_some_and(|pruning| pruning.is_single),
            Node::Values { rows } => rows.len() <= MAX_ROWS,
            Node::Constant { rows } => rows.len() <= MAX_ROWS,
            Node::IndexScan { table, index, range, .. } => {
                range.names_unique_keys(table, index.as_deref()) && most_ranges(range) <= MAX_ROWS
            }
            Node::IndexJoin { table, index, range, .. } => {
                range.names_unique_keys(table, index.as_deref()) && range.is_single()
            }
            Node::Aggregate { aggregates, .. } | Node::GroupAggregate { aggregates, .. } => {
                aggregates.iter().all(|call| call.function.is_quick())
            }
            Node::Filter { .. }
            | Node::OneTimeFilter { .. }
            | Node::Choice { .. }
            | Node::Precheck { .. }
            | Node::Project { .. }
            | Node::Limit { .. }
            | Node::Sort { .. }
            | Node::IncrementalSort { .. }
            | Node::Memoize { .. }
            | Node::NestedLoopJoin { .. }
            | Node::LockRows { .. } => true,
            // What is done about rows that refer to a key taken away has no bound.
            Node::Insert(_) | Node::Update(_) | Node::Delete(_) | Node::Merge(_) => {
                self.result_relation().is_some_and(|target| target.referenced.is_empty())
                    && !self.writes_deferrable_key()
                    && self
                        .result_relation()
                        .is_some_and(|target| target.members.as_ref().is_none_or(|members| members.are_quick))
            }
            Node::SystemScan { .. }
            | Node::SeqScan { .. }
            | Node::KeyScan { .. }
            | Node::NearestScan { .. }
            | Node::VectorScan { .. }
            | Node::FunctionScan { .. }
            | Node::ProjectSet { .. }
            | Node::HashJoin { .. }
            | Node::MergeJoin { .. }
            | Node::Window { .. }
            | Node::SortedWindow { .. }
            | Node::Distinct { .. }
            | Node::SetOp { .. }
            | Node::With { .. }
            | Node::Columnar { .. }
            | Node::CteScan { .. } => false,
        }
    }
}

/// The greatest number of ranges that a search can read.
fn most_ranges(range: &IndexRange) -> usize {
    let counts = range.leading.iter().map(|values| match values {
        KeyMatch::Equal(_) | KeyMatch::Null | KeyMatch::Paired(_) => 1,
        KeyMatch::List(list) => list.len(),
        KeyMatch::Array(_) | KeyMatch::Skip => usize::MAX,
    });
    counts.fold(1, usize::saturating_mul)
}

/// Whether the expression may wait or run long.
fn waits(expr: &Expr) -> bool {
    let here = match expr {
        Expr::Call { function, .. } | Expr::Quantified { operator: function, .. } => !function.is_quick(),
        Expr::Subquery(subquery) => matches!(&subquery.kind, SubqueryKind::Quantified { operators, .. }
            if operators.iter().any(|operator| !operator.is_quick())),
        // What was folded may be long, however short the statement is.
        Expr::Literal { value, .. } => value.heap_bytes() > MAX_BYTES,
        _ => false,
    };
    let mut below = false;
    expr.for_each_child(&mut |child| below |= waits(child));
    here || below
}
