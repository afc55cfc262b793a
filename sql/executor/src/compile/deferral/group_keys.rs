//! The keys of a grouping that may be references.
//!
//! `SELECT d.*, count(*) … GROUP BY d.id` groups by all columns of `d`. Equal values can have different references, but not in the
//! same stored row. So references give the same groups as values if the keys include the primary key from the same scan.

use alluvium_catalog::Table;
use alluvium_planner::plan::{Expr, Node, Plan, identity};

/// A column of a table, as one scan has read it.
struct Origin<'p> {
    /// The identity of the scan.
    scan: usize,
    table: &'p Table,
    column: usize,
}

/// Returns for each key whether it is a column of a stored row that the keys identify.
pub(super) fn dependent(input: &Plan, keys: &[Expr]) -> Vec<bool> {
    let origins = Vec::from_iter(keys.iter().map(|key| origin(input, position(key)?)));
    let is_identified = |own: &Origin<'_>| {
        let is_key =
            |column: &usize| origins.iter().flatten().any(|other| (other.scan, other.column) == (own.scan, *column));
        own.table.primary_key.as_ref().is_some_and(|key| key.columns.iter().all(is_key))
    };
    origins.iter().map(|own| own.as_ref().is_some_and(is_identified)).collect()
}

fn position(expr: &Expr) -> Option<usize> {
    if let Expr::Column { index, .. } = expr { Some(*index) } else { None }
}

/// Follows an output column down to its scan, through operators that keep the columns of a stored row together.
fn origin(mut plan: &Plan, mut at: usize) -> Option<Origin<'_>> {
    loop {
        plan = match &plan.node {
            Node::Project { input, exprs } => {
                at = position(&exprs[at])?;
                input
            }
            Node::Filter { input, .. }
            | Node::OneTimeFilter { input, .. }
            | Node::Precheck { input, .. }
            | Node::Memoize { input, .. }
            | Node::Sort { input, .. }
            | Node::IncrementalSort { input, .. }
            | Node::Limit { input, .. } => input,
            Node::NestedLoopJoin { left, .. }
            | Node::HashJoin { left, .. }
            | Node::MergeJoin { left, .. }
            | Node::IndexJoin { left, .. }
                if at < left.columns.len() =>
            {
                left
            }
            Node::NestedLoopJoin { left, right, .. }
            | Node::HashJoin { left, right, .. }
            | Node::MergeJoin { left, right, .. } => {
                at -= left.columns.len();
                right
            }
            other => {
                let (table, output, _) = other.table_scan()?;
                let start = if let Node::IndexJoin { left, .. } = other { left.columns.len() } else { 0 };
                return Some(Origin { scan: identity(plan), table, column: *output.columns.get(at - start)? });
            }
        };
    }
}
