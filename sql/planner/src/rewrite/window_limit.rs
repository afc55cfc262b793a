//! Window limits: an upper bound on `row_number()` or `rank()` becomes a limit on the sorted input of the window.
//!
//! All calls must have the same order and no partitions, and none may read beyond the peers of the current row. The condition stays
//! above the window, so the limit may pass more rows than are needed. Nothing depends on the order of the window's output.

use alluvium_types::functions::{Comparison, EvalContext, Intrinsic};
use alluvium_types::{DataType, Datum};

use super::constant_folding::fold;
use super::leakproof::has_fallible_part;
use super::simplify::{may_substitute, substitute};
use crate::logical::rel::{Rel, WindowCall, WindowFunction};
use crate::logical::scalar::{ColumnId, Order, Scalar};
use crate::plan::{FrameBound, FrameUnits, WindowFunction as Plain};

/// The last row in sort order that a window function's result depends on.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Reach {
    CurrentRow,
    LastPeer,
    Beyond,
}

/// Limits the input of a filtered window. Any other operator is left as it is.
pub(super) fn limit_input(rel: &mut Rel, eval: &EvalContext) {
    let Rel::Filter { input: window, predicates } = rel else { return };
    let Rel::Window { input, calls } = window.as_mut() else { return };
    let Some((bound, kept, keys)) = calls.iter().find_map(|(id, call)| {
        let kept = match call.function {
            WindowFunction::Plain(Plain::RowNumber) => Reach::CurrentRow,
            WindowFunction::Plain(Plain::Rank) => Reach::LastPeer,
            _ => return None,
        };
        Some((predicates.iter().find_map(|predicate| upper_bound(predicate, *id))?, kept, &call.order_by))
    }) else {
        return;
    };
    let ties = match calls.iter().map(|(_, call)| reach(call, keys)).fold(kept, Reach::max) {
        Reach::CurrentRow => Vec::new(),
        Reach::LastPeer if !keys.is_empty() => keys.clone(),
        _ => return,
    };
    // The sort and the window each evaluate the keys.
    if keys.iter().any(|key| key.expr.is_volatile() || key.expr.has_subquery()) || input.locks_rows() {
        return;
    }
    let limit = row_count(bound, eval);
    if matches!(input.as_ref(), Rel::Limit { limit: Some(present), .. } if present.same(&limit)) {
        return;
    }
    let rows = input.take();
    let sorted = if keys.is_empty() { rows } else { Rel::Sort { input: Box::new(rows), keys: keys.clone() } };
    **input = Rel::Limit { input: Box::new(sorted), limit: Some(limit), offset: None, ties };
}

/// Limits the input of the window in `SELECT rank() OVER (ORDER BY distance) … ORDER BY distance LIMIT k`, so that a vector index can
/// serve it. A rank depends only on the rows before its own. Any other operator is left as it is.
pub(super) fn limit_ranked_neighbours(rel: &mut Rel, eval: &EvalContext) {
    let Rel::Limit { input, limit: Some(limit), offset, ties } = rel else { return };
    let is_fixed = |bound: &Scalar| bound.is_stable_constant() && !has_fallible_part(bound);
    let Rel::Sort { input, keys } = input.as_mut() else { return };
    if !ties.is_empty() || !offset.iter().chain([&*limit]).all(is_fixed) {
        return;
    }
    let mut below = input.as_mut();
    let mut keys = keys.clone();
    while let Rel::Map { input, exprs } = below {
        if exprs.iter().any(|(_, expr)| expr.is_volatile()) || !keys.iter().all(|key| may_substitute(&key.expr, exprs))
        {
            return;
        }
        keys.iter_mut().for_each(|key| substitute(&mut key.expr, exprs));
        below = input.as_mut();
    }
    let Rel::Window { input, calls } = below else { return };
    let is_distance = keys.first().is_some_and(|key| {
        matches!(&key.expr, Scalar::Call { function, .. } if matches!(function.intrinsic(), Some(Intrinsic::VectorDistance(_))))
    });
    let is_rank = |call: &WindowCall| reach(call, &keys) == Reach::CurrentRow;
    let is_repeatable = !keys.iter().any(|key| key.expr.is_volatile() || key.expr.has_subquery());
    if !is_distance || !is_repeatable || !calls.iter().all(|(_, call)| is_rank(call)) || input.locks_rows() {
        return;
    }
    let rows = offset.as_ref().map_or(Some(limit.clone()), |offset| crate::binder::fetched_rows(limit, offset, eval));
    if rows.is_some() {
        let sorted = Rel::Sort { input: Box::new(input.take()), keys };
        **input = Rel::Limit { input: Box::new(sorted), limit: rows, offset: None, ties: Vec::new() };
    }
}

/// An integer that a column does not exceed where a predicate holds. It can be evaluated before any row is read.
pub(crate) fn upper_bound(predicate: &Scalar, column: ColumnId) -> Option<&Scalar> {
    let Scalar::Call { function, args, .. } = predicate else { return None };
    let (comparison, bound) = match args.as_slice() {
        [Scalar::Column { id, .. }, bound] if *id == column => (function.comparison()?, bound),
        [bound, Scalar::Column { id, .. }] if *id == column => (function.comparison()?.commutator(), bound),
        _ => return None,
    };
    let is_upper = comparison.is_upper_bound() || comparison == Comparison::Equal;
    let is_integer = [DataType::INT2, DataType::INT4, DataType::INT8].contains(&bound.data_type());
    (is_upper && is_integer && bound.is_stable_constant() && !has_fallible_part(bound)).then_some(bound)
}

/// A bound as the argument of LIMIT: zero if it is negative or NULL.
pub(crate) fn row_count(bound: &Scalar, eval: &EvalContext) -> Scalar {
    let data_type = DataType::INT8;
    let literal = |count| Scalar::Literal { value: Datum::Int8(count), data_type };
    let mut bound = Scalar::Cast { expr: Box::new(bound.clone()), to: data_type, explicit: false };
    fold(&mut bound, eval);
    match bound {
        Scalar::Literal { value, .. } => literal(value.as_i64().unwrap_or(0).max(0)),
        bound => Scalar::Extremum { args: vec![bound, literal(0)], greatest: true, data_type },
    }
}

/// Returns how far ahead of the current row a window call reads, when the rows are sorted by `keys`.
fn reach(call: &WindowCall, keys: &[Order]) -> Reach {
    let has_order = call.order_by.len() == keys.len() && call.order_by.iter().zip(keys).all(|(a, b)| a.same(b));
    let is_backward = |offset: &Scalar| matches!(offset, Scalar::Literal { value, .. } if value.as_i64() >= Some(0));
    match &call.function {
        _ if !has_order || !call.partition_by.is_empty() => Reach::Beyond,
        WindowFunction::Plain(Plain::RowNumber | Plain::Rank | Plain::DenseRank) => Reach::CurrentRow,
        WindowFunction::Plain(Plain::Lag) if call.args.get(1).is_none_or(is_backward) => Reach::CurrentRow,
        WindowFunction::Plain(function) if !function.uses_frame() => Reach::Beyond,
        _ => match call.frame.end {
            FrameBound::Unbounded | FrameBound::Offset { preceding: false, .. } => Reach::Beyond,
            _ if call.frame.units == FrameUnits::Rows => Reach::CurrentRow,
            _ => Reach::LastPeer,
        },
    }
}
