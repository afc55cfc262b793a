//! The normal form of a condition, in which NOT stands only above tests that have no opposite.
//!
//! The form has the same value as the condition, also where that is NULL. Only the boolean structure at the top changes, so the
//! operands of its tests still match the expressions of indexes.

use alluvium_types::functions::Comparison;

use crate::binder::expressions::constant::{and, known, not, or, with_subplans};
use crate::logical::scalar::Scalar;

/// Returns the normal form of a condition.
pub(crate) fn normal_form(condition: Scalar) -> Scalar {
    signed(condition, false)
}

/// Returns the normal form of NOT `condition`.
pub(crate) fn negation(condition: Scalar) -> Scalar {
    signed(condition, true)
}

fn signed(condition: Scalar, is_negated: bool) -> Scalar {
    let each = |terms: Vec<Scalar>| terms.into_iter().map(|term| signed(term, is_negated)).collect();
    match condition {
        Scalar::Not(inner) => signed(*inner, !is_negated),
        Scalar::And(terms) if is_negated => or(each(terms)),
        // PostgreSQL makes no joins of these subqueries, which shows when a changed row is checked again.
        Scalar::Or(terms) if is_negated => with_subplans(and(each(terms))),
        Scalar::And(terms) => and(each(terms)),
        Scalar::Or(terms) => or(each(terms)),
        Scalar::Call { function, mut args, data_type } => {
            let comparison = function.comparison().map(|own| if is_negated { own.negator() } else { own });
            if let Some((at, value)) = comparison.and_then(|comparison| truth_test(comparison, &args)) {
                return with_subplans(signed(args.swap_remove(at), !value));
            }
            match is_negated.then(|| function.negator()) {
                None => Scalar::Call { function, args, data_type },
                Some(Some(function)) => Scalar::Call { function, args, data_type },
                Some(None) => not(Scalar::Call { function, args, data_type }),
            }
        }
        other if !is_negated => other,
        Scalar::BooleanTest { expr, value, negated } => Scalar::BooleanTest { expr, value, negated: !negated },
        Scalar::Quantified { expr, operator, array, all } => match operator.negator() {
            Some(operator) => Scalar::Quantified { expr, operator, array, all: !all },
            None => not(Scalar::Quantified { expr, operator, array, all }),
        },
        other => not(other),
    }
}

/// Recognizes a comparison such as `(a < b) = false`. Returns the position of the inner condition, and the value that it must have.
fn truth_test(comparison: Comparison, args: &[Scalar]) -> Option<(usize, bool)> {
    let (at, value) = (0..2).find_map(|at| Some((at, known(&args[1 - at])??)))?;
    match comparison {
        // The equality of a stored value stays, because proofs of uniqueness and of equivalence read it.
        Comparison::Equal if matches!(args[at], Scalar::Column { .. } | Scalar::Cast { .. }) => None,
        Comparison::Equal => Some((at, value)),
        Comparison::NotEqual => Some((at, !value)),
        _ => None,
    }
}
