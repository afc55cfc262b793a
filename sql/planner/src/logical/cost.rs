//! The cost of evaluating a scalar, counted as in PostgreSQL. The order of conditions depends on these counts.

use alluvium_types::{BaseType, DataType, Datum, cast};

use super::column_set::ColumnSet;
use super::scalar::{Scalar, SubqueryKind};
use crate::binder::calls::resolve::is_relabelling;

/// The assumed cost of a subquery that runs for each row.
const CORRELATED_SUBQUERY: f64 = 1000.0;
/// The assumed length of an array that is not written out.
const UNKNOWN_ELEMENTS: usize = 10;
/// The length from which a list of constants is hashed.
const HASHED_ELEMENTS: usize = 9;

impl Scalar {
    /// The cost of one evaluation, in units of one simple operator.
    pub(crate) fn cost(&self) -> f64 {
        let mut cost = match self {
            Scalar::Call { function, .. } => f64::from(function.cost()),
            Scalar::Cast { expr, to, .. } => cast_cost(expr.data_type(), *to),
            Scalar::Distinct { .. } | Scalar::Extremum { .. } => 1.0,
            Scalar::InList { list, .. } => comparisons(list.len(), list.iter().all(Scalar::is_stable_constant)),
            Scalar::Quantified { operator, array, .. } => {
                let length = match &**array {
                    Scalar::Literal { value: Datum::Array(array), .. } => array.elements.len(),
                    Scalar::ArrayLiteral { elements, .. } => elements.len(),
                    _ => UNKNOWN_ELEMENTS,
                };
                f64::from(operator.cost()) * comparisons(length, operator.is_equality() && array.is_stable_constant())
            }
            Scalar::Subquery(subquery) if !ColumnSet::free(&subquery.query).is_empty() => CORRELATED_SUBQUERY,
            Scalar::Subquery(subquery) if matches!(subquery.kind, SubqueryKind::Quantified { .. }) => 1.0,
            _ => 0.0,
        };
        self.for_each_child(&mut |child| cost += child.cost());
        cost
    }
}

/// Returns the number of operator calls needed to search a list. This is half of the list's length, or one hash and one
/// comparison.
fn comparisons(length: usize, may_hash: bool) -> f64 {
    if may_hash && length >= HASHED_ELEMENTS { 2.0 } else { (length as f64 / 2.0).max(1.0) }
}

/// Returns the cost of a cast. A cast through text calls an output function and an input function.
fn cast_cost(from: DataType, to: DataType) -> f64 {
    if is_relabelling(from, to) || from.base == BaseType::Citext && to.base == BaseType::Text {
        if to.modifier < 0 { 0.0 } else { 1.0 }
    } else if cast::is_listed(from.base, to.base) {
        1.0
    } else {
        2.0
    }
}
