//! `+`, `-` and `*` of decimals that fit in 64 bits, as nearly all do: such results fit in 128 bits without looking. Others go the slow way,
//! which checks each.

use std::fmt;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, Decimal128Array, RecordBatch};
use arrow::buffer::NullBuffer;
use arrow::datatypes::{DataType, Decimal128Type, Schema};
use datafusion_common::{Result, ScalarValue};
use datafusion_expr::{ColumnarValue, Operator};
use datafusion_physical_expr::expressions::{BinaryExpr, Column};
use datafusion_physical_expr_common::physical_expr::PhysicalExpr;

/// A fast path for `+`, `-` and `*` of decimals that fit in 64 bits, whose results need no overflow check. `checked` is
/// the operation that is computed.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(crate) struct DecimalArithmetic {
    checked: BinaryExpr,
}

/// The numbers of one operand, with their scale.
enum Side {
    Many(ArrayRef, i8),
    One(i64, i8),
}

impl Side {
    /// Converts an operand, or returns `None` if a number does not fit in 64 bits.
    fn new(value: ColumnarValue) -> Option<Side> {
        match value {
            ColumnarValue::Scalar(ScalarValue::Decimal128(Some(value), _, scale)) => {
                Some(Side::One(value.try_into().ok()?, scale))
            }
            ColumnarValue::Array(array) => {
                let &DataType::Decimal128(_, scale) = array.data_type() else { return None };
                let values = array.as_primitive::<Decimal128Type>().values();
                let fit = values.iter().fold(true, |fit, value| fit & (i128::from(*value as i64) == *value));
                fit.then_some(Side::Many(array, scale))
            }
            ColumnarValue::Scalar(_) => None,
        }
    }

    fn scale(&self) -> i8 {
        let (Side::Many(_, scale) | Side::One(_, scale)) = self;
        *scale
    }
}

fn compute(left: &Side, right: &Side, with: impl Fn(i128, i128) -> i128) -> Option<(Vec<i128>, Option<NullBuffer>)> {
    let values = |array: &'_ ArrayRef| array.as_primitive::<Decimal128Type>().values().clone();
    Some(match (left, right) {
        (Side::Many(left, _), Side::Many(right, _)) => {
            let both = values(left).iter().zip(&values(right)).map(|(left, right)| with(*left, *right)).collect();
            (both, NullBuffer::union(left.nulls(), right.nulls()))
        }
        (Side::Many(left, _), Side::One(right, _)) => {
            let right = i128::from(*right);
            (values(left).iter().map(|left| with(*left, right)).collect(), left.nulls().cloned())
        }
        (Side::One(left, _), Side::Many(right, _)) => {
            let left = i128::from(*left);
            (values(right).iter().map(|right| with(left, *right)).collect(), right.nulls().cloned())
        }
        (Side::One(..), Side::One(..)) => return None,
    })
}

impl DecimalArithmetic {
    pub(crate) fn new(checked: BinaryExpr) -> DecimalArithmetic {
        DecimalArithmetic { checked }
    }

    fn operands(&self, batch: &RecordBatch) -> Result<[ColumnarValue; 2]> {
        Ok([self.checked.left().evaluate(batch)?, self.checked.right().evaluate(batch)?])
    }

    /// Computes the operation with overflow checks. It takes the evaluated operands, because evaluating them again
    /// would double the work at each level of an expression.
    fn slowly(&self, [left, right]: [ColumnarValue; 2], rows: usize) -> Result<ColumnarValue> {
        let both = RecordBatch::try_from_iter([("left", left.into_array(rows)?), ("right", right.into_array(rows)?)])?;
        let left = Arc::new(Column::new("left", 0));
        let right = Arc::new(Column::new("right", 1));
        BinaryExpr::new(left, *self.checked.op(), right).with_fail_on_overflow(true).evaluate(&both)
    }

    fn quickly(&self, [left, right]: [ColumnarValue; 2], precision: u8, scale: i8) -> Option<ArrayRef> {
        let left = Side::new(left)?;
        let right = Side::new(right)?;
        // Numbers of 64 bits with up to 18 more digits fit, and so do their sums.
        let shift = |side: &Side| {
            let digits = scale.checked_sub(side.scale()).filter(|digits| (0..=18).contains(digits))?;
            Some(10i128.pow(digits.unsigned_abs().into()))
        };
        let found = match (self.checked.op(), shift(&left), shift(&right)) {
            // The low halves are all of them.
            (Operator::Multiply, ..) if left.scale() + right.scale() == scale => {
                compute(&left, &right, |left, right| i128::from(left as i64) * i128::from(right as i64))
            }
            (Operator::Plus, Some(of_left), Some(of_right)) => {
                compute(&left, &right, |left, right| left * of_left + right * of_right)
            }
            (Operator::Minus, Some(of_left), Some(of_right)) => {
                compute(&left, &right, |left, right| left * of_left - right * of_right)
            }
            _ => None,
        };
        let (values, nulls) = found?;
        let array = Decimal128Array::new(values.into(), nulls).with_data_type(DataType::Decimal128(precision, scale));
        Some(Arc::new(array))
    }
}

impl fmt::Display for DecimalArithmetic {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.checked.fmt(formatter)
    }
}

impl PhysicalExpr for DecimalArithmetic {
    fn data_type(&self, schema: &Schema) -> Result<DataType> {
        self.checked.data_type(schema)
    }

    fn nullable(&self, schema: &Schema) -> Result<bool> {
        self.checked.nullable(schema)
    }

    fn evaluate(&self, batch: &RecordBatch) -> Result<ColumnarValue> {
        let operands = self.operands(batch)?;
        if let DataType::Decimal128(precision, scale) = self.data_type(&batch.schema())?
            && let Some(array) = self.quickly(operands.clone(), precision, scale)
        {
            return Ok(ColumnarValue::Array(array));
        }
        self.slowly(operands, batch.num_rows())
    }

    fn children(&self) -> Vec<&Arc<dyn PhysicalExpr>> {
        vec![self.checked.left(), self.checked.right()]
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Arc<dyn PhysicalExpr>>) -> Result<Arc<dyn PhysicalExpr>> {
        let checked = BinaryExpr::new(children[0].clone(), *self.checked.op(), children[1].clone());
        Ok(Arc::new(DecimalArithmetic::new(checked.with_fail_on_overflow(true))))
    }

    fn fmt_sql(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.checked.fmt_sql(formatter)
    }
}

#[cfg(test)]
mod tests {
    use arrow::datatypes::Field;
    use datafusion_physical_expr::expressions::Literal;

    use super::*;

    #[test]
    fn the_quick_way_gives_what_the_checked_one_does() {
        let column = |values: [Option<i128>; 4], scale| -> ArrayRef {
            Arc::new(Decimal128Array::from_iter(values).with_precision_and_scale(38, scale).expect("a type"))
        };
        let large = Some(i128::from(i64::MAX));
        let arrays = [
            column([Some(125), None, Some(-7), large], 2),
            column([Some(3), Some(4), None, Some(i128::from(i64::MIN))], 4),
            column([Some(3), Some(4), None, Some(i128::from(i64::MAX) + 1)], 0),
        ];
        let schema = Arc::new(Schema::new(
            (0..)
                .zip(&arrays)
                .map(|(at, array)| Field::new(format!("c{at}"), array.data_type().clone(), true))
                .collect::<Vec<_>>(),
        ));
        let batch = RecordBatch::try_new(schema, arrays.to_vec()).expect("a batch");
        let mut sides: Vec<Arc<dyn PhysicalExpr>> =
            (0..arrays.len()).map(|at| Arc::new(Column::new(&format!("c{at}"), at)) as Arc<dyn PhysicalExpr>).collect();
        sides.push(Arc::new(Literal::new(ScalarValue::Decimal128(Some(15), 3, 1))));
        let mut quick = 0;
        for operator in [Operator::Plus, Operator::Minus, Operator::Multiply] {
            for (left, right) in sides.iter().flat_map(|left| sides.iter().map(move |right| (left, right))) {
                let checked = BinaryExpr::new(left.clone(), operator, right.clone()).with_fail_on_overflow(true);
                let expected = checked.evaluate(&batch).and_then(|value| value.into_array(4));
                let found = DecimalArithmetic::new(checked);
                let DataType::Decimal128(precision, scale) = found.data_type(&batch.schema()).expect("a type") else {
                    panic!("not a decimal");
                };
                quick +=
                    usize::from(found.quickly(found.operands(&batch).expect("numbers"), precision, scale).is_some());
                let found = found.evaluate(&batch).and_then(|value| value.into_array(4));
                assert_eq!(found.ok(), expected.ok(), "{left} {operator} {right}");
            }
        }
        assert!(quick >= 20, "{quick}");
    }
}
