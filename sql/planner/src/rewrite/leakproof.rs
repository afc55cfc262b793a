//! Leakproof predicates: those that reveal nothing about a row except by their result. An error or a side effect would.
//!
//! Only these move below a [`Rel::Barrier`], where they may become index conditions. All others stay in an operator above the
//! view's plan, so that neither engine evaluates them on a hidden row, whatever order it gives to the terms of a filter.
//!
//! A part that reads no row may still fail, and its error shows that a row has reached it: `secret = 7 AND x = fails()`. A single
//! scan tests such a predicate after the barrier's conditions. Any other barrier needs a precheck ([`super::barriers`]).

use alluvium_types::BaseType;
use alluvium_types::functions::framework::operand::PRECHECKED_OPERAND;
use alluvium_types::functions::{FunctionRef, ROW_POSITION, ROW_WRITER, ValueTest};

use super::one_time::is_one_time;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::Rel;
use crate::logical::scalar::{Scalar, SubqueryKind};
use crate::proofs::casts::is_lossless;

/// Whether a scalar is leakproof, given the [`leaky_columns`] of its input.
pub(crate) fn is_leakproof(scalar: &Scalar, leaky: &ColumnSet) -> bool {
    let mut leakproof = is_leakproof_node(scalar, leaky);
    if !leakproof {
        // It is given no value of the row.
        return scalar.is_stable_constant();
    }
    scalar.for_each_child(&mut |child| leakproof = leakproof && is_leakproof(child, leaky));
    leakproof
}

/// Whether the top node of a scalar is leakproof, whatever its operands are.
pub(super) fn is_leakproof_node(scalar: &Scalar, leaky: &ColumnSet) -> bool {
    match scalar {
        Scalar::Column { id, .. } => !leaky.contains(*id),
        Scalar::Call { function, args, .. } => {
            function.is(&ROW_POSITION)
                || function.is(&ROW_WRITER)
                || function.is(&PRECHECKED_OPERAND)
                || is_safe_call(function, args.iter())
        }
        // Arrays of arrays fail if their dimensions differ.
        Scalar::ArrayLiteral { elements, .. } => elements.iter().all(|element| !element.data_type().array),
        Scalar::Quantified { expr, operator, array, .. } => is_safe_call(operator, [&**expr, &**array].into_iter()),
        Scalar::Cast { expr, to, .. } => is_lossless(expr.data_type(), *to),
        // It learns nothing about a row. The operators of ANY and ALL would.
        Scalar::Subquery(subquery) => {
            !matches!(subquery.kind, SubqueryKind::Quantified { .. })
                && ColumnSet::free(&subquery.query).is_empty()
                && !scalar.is_volatile()
        }
        Scalar::And(_)
        | Scalar::Or(_)
        | Scalar::Not(_)
        | Scalar::IsNull { .. }
        | Scalar::BooleanTest { .. }
        | Scalar::Distinct { .. }
        | Scalar::Case { .. }
        | Scalar::Coalesce { .. }
        | Scalar::InList { .. } => true,
        _ => false,
    }
}

/// Whether a leakproof scalar has a part that may fail.
pub(super) fn has_fallible_part(scalar: &Scalar) -> bool {
    scalar.any(&|part| match part {
        Scalar::Literal { .. } | Scalar::Parameter { .. } => false,
        Scalar::Subquery(_) => true,
        other => !is_leakproof_node(other, &ColumnSet::default()),
    })
}

/// Whether all fallible parts of a leakproof predicate can be evaluated in advance, because no part that reads a row guards them.
pub(super) fn has_precheckable_operands(predicate: &Scalar) -> bool {
    let reads_row = |scalar: &Scalar| scalar.any(&|part| matches!(part, Scalar::Column { .. }));
    let mut is_guarded = false;
    predicate.for_each_child(&mut |operand| is_guarded |= has_fallible_part(operand) && reads_row(operand));
    !has_fallible_part(predicate) || is_comparison(predicate) && reads_row(predicate) && !is_guarded
}

/// Returns whether a predicate is like a comparison, in that no operand determines whether another is evaluated.
pub(super) fn is_comparison(predicate: &Scalar) -> bool {
    matches!(predicate, Scalar::Call { .. } | Scalar::Quantified { .. } | Scalar::InList { .. })
}

/// Whether all conditions of a tree are in the filter of one scan, or are tested before it starts.
pub(super) fn is_single_scan(rel: &Rel) -> bool {
    match rel {
        Rel::Filter { input, .. } if matches!(**input, Rel::Scan(_)) => true,
        Rel::Filter { input, predicates } => {
            let own = ColumnSet::output(input);
            predicates.iter().all(|predicate| is_one_time(predicate, &own)) && is_single_scan(input)
        }
        Rel::Map { input, .. } | Rel::Sort { input, .. } | Rel::Barrier { input, .. } => is_single_scan(input),
        other => matches!(other, Rel::Scan(_)),
    }
}

/// Returns whether a call is leakproof. Comparisons are leakproof unless they convert a date to a timestamp, which can
/// overflow.
fn is_safe_call<'a>(function: &FunctionRef, mut operands: impl Iterator<Item = &'a Scalar>) -> bool {
    // These only compare their arguments, and PostgreSQL searches indexes by them below a barrier too.
    let compares = |at| {
        matches!(function.value_test(at), Some(ValueTest::Compare(_) | ValueTest::StartsWith | ValueTest::InRange))
    };
    (function.is_leakproof() || (0..2).any(compares))
        && (function.comparison().is_none()
            || function.args().iter().all(|arg| arg.base == BaseType::Date)
            || operands.all(|operand| operand.data_type().base != BaseType::Date || operand.is_stable_constant()))
}

/// The columns of a tree that are computed by expressions that are not leakproof. A predicate that moves down takes the
/// definitions of its columns along, and would evaluate them before the view's conditions.
pub(crate) fn leaky_columns(rel: &Rel) -> ColumnSet {
    let mut leaky = ColumnSet::default();
    collect(rel, &mut leaky);
    leaky
}

/// Returns whether a column's expression is not leakproof or has a part that may fail. Even a fallible constant counts,
/// because it would be substituted into a predicate too late to be evaluated ahead of the security barrier.
fn is_leaky(definition: &Scalar, leaky: &ColumnSet) -> bool {
    !is_leakproof(definition, leaky) || has_fallible_part(definition)
}

fn collect(rel: &Rel, leaky: &mut ColumnSet) {
    rel.for_each_input(&mut |input| collect(input, leaky));
    match rel {
        Rel::Map { exprs, .. } | Rel::Aggregate { keys: exprs, .. } => {
            for (id, expr) in exprs {
                if is_leaky(expr, leaky) {
                    leaky.insert(*id);
                }
            }
        }
        // A single row may be pulled up like a projection.
        Rel::Values { rows, columns } if rows.len() == 1 => {
            for (id, value) in columns.iter().zip(&rows[0]) {
                if is_leaky(value, leaky) {
                    leaky.insert(*id);
                }
            }
        }
        Rel::SetOp { columns, left_columns, right_columns, .. } => {
            for ((id, left), right) in columns.iter().zip(left_columns).zip(right_columns) {
                if leaky.contains(*left) || leaky.contains(*right) {
                    leaky.insert(*id);
                }
            }
        }
        _ => {}
    }
}
