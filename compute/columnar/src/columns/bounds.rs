//! Zone maps: the minimum and maximum of each column of a segment, for skipping segments.

use std::ops::RangeInclusive;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, RecordBatch, new_empty_array};
use arrow::datatypes::{DataType, SchemaRef};
use datafusion_common::{Result, ScalarValue};
use datafusion_expr::Operator;
use datafusion_functions_aggregate_common::min_max::{max_batch, min_batch};
use datafusion_physical_expr::expressions::{BinaryExpr, Column, Literal};
use datafusion_physical_expr_common::physical_expr::PhysicalExpr;

/// The position of the minimum in an array that [`bounds`] returns. `GREATEST` is the position of the maximum.
const LEAST: usize = 0;
const GREATEST: usize = 1;
/// The maximum length of a text that is kept as a segment's minimum or maximum. These bounds are never evicted from
/// memory.
const LONGEST_BOUND_BYTES: usize = 1024;

/// Returns an array with the minimum and the maximum of `values`. Both are NULL if all values are NULL. The array is
/// empty if the bounds are unknown.
pub(crate) fn bounds(values: &ArrayRef) -> Result<ArrayRef> {
    let unknown = || new_empty_array(values.data_type());
    if *values.data_type() == DataType::BinaryView && values.null_count() < values.len() {
        return Ok(unknown());
    }
    let both = ScalarValue::iter_to_array([min_batch(values)?, max_batch(values)?])?;
    let mut texts = both.as_string_view_opt().into_iter().flatten().flatten();
    Ok(if texts.any(|text| text.len() > LONGEST_BOUND_BYTES) { unknown() } else { both.clone() })
}

/// Whether [`bounds`] are those of a column that has only NULLs.
pub(crate) fn are_of_nulls(bounds: &ArrayRef) -> bool {
    bounds.null_count() > 0
}

/// A zone map test: a condition on a segment's minimum and maximum that must hold for any of its rows to pass a filter.
pub(crate) struct Test {
    column: usize,
    bound: usize,
    /// The condition, which reads only the column's bounds.
    passes: Arc<dyn PhysicalExpr>,
}

/// A filter as column, operator and constant, in this order.
fn comparison(filter: &Arc<dyn PhysicalExpr>) -> Option<(&Arc<dyn PhysicalExpr>, Operator, &Arc<dyn PhysicalExpr>)> {
    let comparison = filter.downcast_ref::<BinaryExpr>()?;
    let left = comparison.left();
    let right = comparison.right();
    let is_constant = |side: &Arc<dyn PhysicalExpr>| side.downcast_ref::<Literal>().is_some();
    let is_column = |side: &Arc<dyn PhysicalExpr>| side.downcast_ref::<Column>().is_some();
    match comparison.op() {
        operator if is_column(left) && is_constant(right) => Some((left, *operator, right)),
        operator if is_constant(left) && is_column(right) => Some((right, operator.swap()?, left)),
        _ => None,
    }
}

/// The numbers that pass a filter which compares a column with a constant. Both sides of a comparison have the same type and scale.
pub(crate) fn passing_numbers(filter: &Arc<dyn PhysicalExpr>) -> Option<RangeInclusive<i128>> {
    let (_, operator, constant) = comparison(filter)?;
    let number: i128 = match *constant.downcast_ref::<Literal>()?.value() {
        ScalarValue::Int16(number) => number?.into(),
        ScalarValue::Int32(number) | ScalarValue::Date32(number) => number?.into(),
        ScalarValue::Int64(number) | ScalarValue::TimestampMicrosecond(number, _) => number?.into(),
        ScalarValue::Decimal128(mantissa, ..) => mantissa?,
        _ => return None,
    };
    Some(match operator {
        Operator::Eq => number..=number,
        Operator::Lt => i128::MIN..=number.checked_sub(1)?,
        Operator::LtEq => i128::MIN..=number,
        Operator::Gt => number.checked_add(1)?..=i128::MAX,
        Operator::GtEq => number..=i128::MAX,
        _ => return None,
    })
}

/// The tests that follow from filters which compare a column with a constant.
pub(crate) fn tests(filters: &[Arc<dyn PhysicalExpr>]) -> Vec<Test> {
    let mut tests = Vec::new();
    for filter in filters {
        let Some((column, operator, constant)) = comparison(filter) else { continue };
        let Some(column) = column.downcast_ref::<Column>().map(Column::index) else { continue };
        let mut add = |bound, operator| {
            let passes = Arc::new(BinaryExpr::new(Arc::new(Column::new("bounds", 0)), operator, constant.clone()));
            tests.push(Test { column, bound, passes });
        };
        match operator {
            Operator::Lt | Operator::LtEq => add(LEAST, operator),
            Operator::Gt | Operator::GtEq => add(GREATEST, operator),
            Operator::Eq => {
                add(LEAST, Operator::LtEq);
                add(GREATEST, Operator::GtEq);
            }
            _ => {}
        }
    }
    tests
}

/// Returns whether a segment may contain a row that passes all filters, judging by the minimum and maximum of each
/// column in `schema`.
pub(crate) fn may_pass(tests: &[Test], schema: &SchemaRef, bounds: &[ArrayRef]) -> Result<bool> {
    for test in tests {
        let bounds = &bounds[test.column];
        if bounds.is_empty() || bounds.data_type() != schema.field(test.column).data_type() {
            continue;
        }
        let bounds = RecordBatch::try_from_iter([("bounds", bounds.clone())])?;
        let passing = test.passes.evaluate(&bounds)?.into_array(bounds.num_rows())?;
        let passing = passing.as_boolean();
        if passing.is_null(test.bound) || !passing.value(test.bound) {
            return Ok(false);
        }
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use arrow::array::Int32Array;
    use arrow::datatypes::{Field, Schema};

    use super::*;

    #[test]
    fn segments_are_skipped_only_when_no_row_can_pass() {
        let schema: SchemaRef = Arc::new(Schema::new(vec![Field::new("a", DataType::Int32, true)]));
        let passes = |values: &[Option<i32>], operator, constant: i32, is_swapped| {
            let column: Arc<dyn PhysicalExpr> = Arc::new(Column::new("a", 0));
            let constant: Arc<dyn PhysicalExpr> = Arc::new(Literal::new(ScalarValue::Int32(Some(constant))));
            let (left, right) = if is_swapped { (constant, column) } else { (column, constant) };
            let filter: Arc<dyn PhysicalExpr> = Arc::new(BinaryExpr::new(left, operator, right));
            let values: ArrayRef = Arc::new(Int32Array::from(values.to_vec()));
            may_pass(&tests(&[filter]), &schema, &[bounds(&values).expect("bounds")]).expect("an answer")
        };
        let values = [Some(7), None, Some(3), Some(5)];
        for operator in [Operator::Lt, Operator::LtEq, Operator::Eq, Operator::GtEq, Operator::Gt, Operator::NotEq] {
            for constant in 1..9 {
                for is_swapped in [false, true] {
                    let one = |value: i32| {
                        let (left, right) = if is_swapped { (constant, value) } else { (value, constant) };
                        match operator {
                            Operator::Lt => left < right,
                            Operator::LtEq => left <= right,
                            Operator::GtEq => left >= right,
                            Operator::Gt => left > right,
                            // Between the bounds there may be any value.
                            Operator::Eq => (3..=7).contains(&constant),
                            _ => true,
                        }
                    };
                    let expected = values.iter().flatten().any(|value| one(*value));
                    let found = passes(&values, operator, constant, is_swapped);
                    assert_eq!(found, expected, "{operator} {constant} {is_swapped}");
                }
            }
        }
        assert!(!passes(&[None, None], Operator::Lt, 5, false), "NULL passes no comparison");
    }
}
