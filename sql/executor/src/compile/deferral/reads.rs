//! The columns whose bytes expressions read.

use alluvium_planner::plan::{self, AggregateCall, Expr, Plan, WindowFunction};
use alluvium_types::functions::Intrinsic;
use alluvium_types::{BaseType, DataType};

use super::Use;
use crate::expr::{is_byte_length, is_slice};

/// Marks the columns whose bytes the expressions of an operator read. All of them must be expressions over the same row.
pub(super) fn mark_own_reads(plan: &Plan, uses: &mut [Use]) {
    mark_own_reads_except(plan, Vec::new(), uses);
}

/// Marks columns like [`mark_own_reads`], but skips `unread`, which are expressions of the operator that are plain columns.
pub(super) fn mark_own_reads_except<'p>(plan: &'p Plan, mut unread: Vec<&'p Expr>, uses: &mut [Use]) {
    let is_count = |call: &AggregateCall| {
        call.function.intrinsic() == Some(Intrinsic::Count) && !call.distinct && call.order_by.is_empty()
    };
    match &plan.node {
        plan::Node::Aggregate { aggregates, .. } | plan::Node::GroupAggregate { aggregates, .. } => {
            unread.extend(aggregates.iter().filter(|call| is_count(call)).flat_map(|call| &call.args));
        }
        plan::Node::Window { calls, .. } | plan::Node::SortedWindow { calls, .. } => {
            for call in calls {
                if let WindowFunction::Aggregate(aggregate) = &call.function
                    && is_count(aggregate)
                {
                    unread.extend(aggregate.args.iter().chain(&call.args));
                }
            }
        }
        _ => {}
    }
    plan.for_each_expr(&mut |expr| {
        if !matches!(expr, Expr::Column { .. }) || !unread.iter().any(|argument| std::ptr::eq(*argument, expr)) {
            mark_reads(expr, uses);
        }
    });
}

/// Marks the columns whose bytes an expression reads.
pub(super) fn mark_reads(expr: &Expr, uses: &mut [Use]) {
    match expr {
        // The compilation of the expression will report that it is too deep.
        _ if alluvium_base::stack::check().is_err() => return uses.fill(Use::Now),
        Expr::Column { index, .. } => return mark(*index, uses),
        Expr::IsNull { expr, .. } if matches!(**expr, Expr::Column { .. }) => return,
        _ if is_length_of_column(expr) || is_equality_with_constant(expr) => return,
        Expr::Call { function, args, .. }
            if is_slice(function)
                && let Some((index, _)) = plain_column(&args[0]) =>
        {
            uses.get_mut(index).filter(|used| **used != Use::Now).into_iter().for_each(|used| *used = Use::Slices);
            return args[1..].iter().for_each(|bound| mark_reads(bound, uses));
        }
        Expr::Subquery(subquery) => mark_outer_reads(&subquery.plan, uses),
        _ => {}
    }
    expr.for_each_child(&mut |child| mark_reads(child, uses));
}

/// Marks the columns that a subplan may read from its outer row. Levels are not told apart, which can only mark too many.
pub(super) fn mark_outer_reads(subplan: &Plan, uses: &mut [Use]) {
    let mut pending = Vec::new();
    subplan.for_each_node(&mut |plan| plan.for_each_expr(&mut |expr| pending.push(expr)));
    while let Some(expr) = pending.pop() {
        if let Expr::Outer { index, .. } = expr {
            mark(*index, uses);
        }
        expr.for_each_child(&mut |child| pending.push(child));
    }
}

/// Marks a column as read. A position beyond `uses` is that of a locator, of a column that a recheck adds, or in another row.
fn mark(index: usize, uses: &mut [Use]) {
    if let Some(used) = uses.get_mut(index) {
        *used = Use::Now;
    }
}

/// Returns whether an expression is the length in bytes of a column.
fn is_length_of_column(expr: &Expr) -> bool {
    let Expr::Call { function, args, .. } = expr else { return false };
    matches!(args.as_slice(), [argument] if plain_column(argument).is_some_and(|(_, of)| is_byte_length(function, of)))
}

/// Returns the position and the type of the column that an argument passes on unchanged.
fn plain_column(argument: &Expr) -> Option<(usize, DataType)> {
    let column = match argument {
        Expr::Cast { expr, to: DataType::TEXT, .. } if expr.data_type().base == BaseType::Varchar => &**expr,
        other => other,
    };
    if let Expr::Column { index, data_type } = column { Some((*index, *data_type)) } else { None }
}

/// Returns whether an expression is `column = constant` or `column <> constant`, for texts or `bytea`. The lengths mostly decide it.
fn is_equality_with_constant(expr: &Expr) -> bool {
    let Expr::Call { function, args, .. } = expr else { return false };
    matches!(function.intrinsic(), Some(Intrinsic::EQUAL | Intrinsic::NOT_EQUAL))
        && matches!(args.as_slice(), [Expr::Column { .. }, Expr::Literal { .. } | Expr::Parameter { .. }])
        && [DataType::TEXT, DataType::BYTEA].into_iter().any(|of| args.iter().all(|arg| arg.data_type() == of))
}
