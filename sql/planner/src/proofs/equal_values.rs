//! Predicates that tell equal values apart, as `scale(n) > 0` does with 1 and 1.0. They must not move below an operator that
//! merges or matches equal values: it would then see only a part of each group.

use alluvium_types::{BaseType, DataType};

use crate::logical::column_set::ColumnSet;
use crate::logical::scalar::{ColumnId, Scalar};

/// Whether a predicate may give different results for rows that are equal in the columns which `is_compared` selects.
pub(crate) fn tells_equal_values_apart(predicate: &Scalar, is_compared: &dyn Fn(ColumnId) -> bool) -> bool {
    if let Scalar::Column { id, data_type } = predicate {
        return is_compared(*id) && has_several_forms(*data_type);
    }
    let mut found = false;
    predicate.for_each_child(&mut |operand| {
        let is_only_compared = compares(predicate) && matches!(operand, Scalar::Column { .. });
        found = found || !is_only_compared && tells_equal_values_apart(operand, is_compared);
    });
    found
}

/// Whether a predicate uses an equality that is stricter than that of DISTINCT and UNION.
///
/// These operators may keep any one of several equal rows, so every predicate could move below them. As in PostgreSQL, a stricter
/// equality stays above them, because its purpose is to ask which row was kept.
pub(crate) fn uses_stricter_equality(predicate: &Scalar) -> bool {
    predicate.any(&|part| match part {
        Scalar::Call { function, .. } | Scalar::Quantified { operator: function, .. } => function.compares_images(),
        _ => false,
    })
}

/// Whether a scalar that is not volatile gives one result for all rows that are equal in `keys`. `own` has the rows' columns.
pub(crate) fn depends_only_on(scalar: &Scalar, keys: &[Scalar], own: &ColumnSet) -> bool {
    let is_key = |part: &Scalar| keys.iter().any(|key| key.same(part));
    let mut holds = match scalar {
        _ if is_key(scalar) && !has_several_forms(scalar.data_type()) => return true,
        Scalar::Column { id, .. } => !own.contains(*id),
        Scalar::Subquery(subquery) => !ColumnSet::free(&subquery.query).intersects(own),
        _ => true,
    };
    scalar.for_each_child(&mut |operand| {
        holds = holds && (compares(scalar) && is_key(operand) || depends_only_on(operand, keys, own));
    });
    holds
}

/// Whether a scalar only compares its operands.
fn compares(scalar: &Scalar) -> bool {
    match scalar {
        Scalar::Call { function, .. } | Scalar::Quantified { operator: function, .. } => {
            function.comparison().is_some()
        }
        other => matches!(other, Scalar::IsNull { .. } | Scalar::InList { .. } | Scalar::Distinct { .. }),
    }
}

/// Whether two values of a type can be equal without being identical.
fn has_several_forms(data_type: DataType) -> bool {
    use BaseType::*;
    matches!(
        data_type.base,
        Numeric
            | Float4
            | Float8
            | Interval
            | Bpchar
            | Citext
            | Jsonb
            | Record
            | NumRange
            | NumMultirange
            | Range
            | Multirange
    )
}
