//! Predicates that tell equal values apart, as `scale(n) > 0` does with 1 and 1.0. They must not move below an operator that
//! merges or matches equal values: it would then see only a part of each group.

use alluvium_types::{BaseType, DataType};

use crate::logical::scalar::{ColumnId, Scalar};

/// Whether a predicate may give different results for rows that are equal in the columns which `is_compared` selects.
pub(crate) fn tells_equal_values_apart(predicate: &Scalar, is_compared: &dyn Fn(ColumnId) -> bool) -> bool {
    let compares = match predicate {
        Scalar::Column { id, data_type } => return is_compared(*id) && has_several_forms(*data_type),
        Scalar::Call { function, .. } | Scalar::Quantified { operator: function, .. } => {
            function.comparison().is_some()
        }
        other => matches!(other, Scalar::IsNull { .. } | Scalar::InList { .. } | Scalar::Distinct { .. }),
    };
    let mut found = false;
    predicate.for_each_child(&mut |operand| {
        let is_only_compared = compares && matches!(operand, Scalar::Column { .. });
        found = found || !is_only_compared && tells_equal_values_apart(operand, is_compared);
    });
    found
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
