//! 128-bit `sum` with overflow detection. DataFusion's own wraps around silently.

use std::sync::{Arc, LazyLock};

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, Decimal128Array};
use arrow::datatypes::{DataType, Decimal128Type, Field, FieldRef, Int64Type};
use datafusion_common::{Result, ScalarValue, exec_datafusion_err};
use datafusion_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, EmitTo, GroupsAccumulator, Signature, Volatility};

use crate::expressions::function::cast::cast;

/// The decimal precision of sums.
const PRECISION: u8 = 38;

/// Returns a `sum` aggregate that detects overflow. It takes integers and decimals, and its result is a decimal of the
/// same scale.
pub(crate) fn exact_sum() -> Arc<AggregateUDF> {
    static SUM: LazyLock<Arc<AggregateUDF>> = LazyLock::new(|| {
        let signature = Signature::any(1, Volatility::Immutable);
        Arc::new(AggregateUDF::new_from_impl(ExactSum { signature }))
    });
    SUM.clone()
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct ExactSum {
    signature: Signature,
}

fn scale_of(of: &DataType) -> i8 {
    if let DataType::Decimal128(_, scale) = of { *scale } else { 0 }
}

/// Returns the values as a decimal array. `scale` must be the scale that the values already have.
fn mantissas(values: &ArrayRef, scale: i8) -> Result<ArrayRef> {
    match values.data_type() {
        DataType::Decimal128(..) => Ok(values.clone()),
        _ => Ok(cast(values, &DataType::Decimal128(PRECISION, scale))?),
    }
}

fn add(sum: i128, value: i128) -> Result<i128> {
    sum.checked_add(value).ok_or_else(|| exec_datafusion_err!("sum overflows 128 bits"))
}

fn decimals(values: Vec<Option<i128>>, scale: i8) -> ArrayRef {
    Arc::new(Decimal128Array::from(values).with_data_type(DataType::Decimal128(PRECISION, scale)))
}

impl AggregateUDFImpl for ExactSum {
    fn name(&self) -> &str {
        "exact_sum"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, arg_types: &[DataType]) -> Result<DataType> {
        Ok(DataType::Decimal128(PRECISION, scale_of(&arg_types[0])))
    }

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        Ok(Box::new(One { sum: None, scale: scale_of(args.return_field.data_type()) }))
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        let name = format!("{}[sum]", args.name);
        Ok(vec![Arc::new(Field::new(name, args.return_field.data_type().clone(), true))])
    }

    fn groups_accumulator_supported(&self, _: AccumulatorArgs) -> bool {
        true
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn GroupsAccumulator>> {
        Ok(Box::new(Many { scale: scale_of(args.return_field.data_type()), ..Many::default() }))
    }
}

/// The state of the sum without grouping.
#[derive(Debug)]
struct One {
    sum: Option<i128>,
    scale: i8,
}

impl Accumulator for One {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        // The integers of one batch cannot overflow 128 bits.
        if let Some(integers) = values[0].as_primitive_opt::<Int64Type>() {
            let sum: i128 = match integers.null_count() {
                nulls if nulls == integers.len() => return Ok(()),
                0 => integers.values().iter().copied().map(i128::from).sum(),
                _ => integers.iter().flatten().map(i128::from).sum(),
            };
            self.sum = Some(add(self.sum.unwrap_or(0), sum)?);
            return Ok(());
        }
        let values = mantissas(&values[0], self.scale)?;
        for value in values.as_primitive::<Decimal128Type>().iter().flatten() {
            self.sum = Some(add(self.sum.unwrap_or(0), value)?);
        }
        Ok(())
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        Ok(ScalarValue::Decimal128(self.sum, PRECISION, self.scale))
    }

    fn size(&self) -> usize {
        size_of::<Self>()
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(vec![self.evaluate()?])
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.update_batch(states)
    }
}

/// The state of the sum for each group.
#[derive(Default)]
struct Many {
    sums: Vec<i128>,
    /// For each group, whether it has had a value.
    seen: Vec<bool>,
    scale: i8,
}

impl GroupsAccumulator for Many {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        total: usize,
    ) -> Result<()> {
        self.sums.resize(total, 0);
        self.seen.resize(total, false);
        let values = mantissas(&values[0], self.scale)?;
        let values = values.as_primitive::<Decimal128Type>();
        if filter.is_none() && values.null_count() == 0 {
            for (value, group) in values.values().iter().zip(groups) {
                let sum = &mut self.sums[*group];
                *sum = add(*sum, *value)?;
                self.seen[*group] = true;
            }
            return Ok(());
        }
        for (row, group) in groups.iter().enumerate() {
            let is_wanted = filter.is_none_or(|filter| filter.is_valid(row) && filter.value(row));
            if is_wanted && values.is_valid(row) {
                let sum = &mut self.sums[*group];
                *sum = add(*sum, values.value(row))?;
                self.seen[*group] = true;
            }
        }
        Ok(())
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        let sums = emit_to.take_needed(&mut self.sums);
        let seen = emit_to.take_needed(&mut self.seen);
        let sums = Decimal128Array::new(sums.into(), Some(seen.into()));
        Ok(Arc::new(sums.with_data_type(DataType::Decimal128(PRECISION, self.scale))))
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        Ok(vec![self.evaluate(emit_to)?])
    }

    fn merge_batch(&mut self, values: &[ArrayRef], groups: &[usize], total: usize) -> Result<()> {
        self.update_batch(values, groups, None, total)
    }

    fn convert_to_state(&self, values: &[ArrayRef], filter: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        let values = mantissas(&values[0], self.scale)?;
        let wanted = |row: usize| filter.is_none_or(|filter| filter.is_valid(row) && filter.value(row));
        let values = values.as_primitive::<Decimal128Type>().iter().enumerate();
        Ok(vec![decimals(values.map(|(row, value)| value.filter(|_| wanted(row))).collect(), self.scale)])
    }

    fn size(&self) -> usize {
        self.sums.capacity() * size_of::<i128>() + self.seen.capacity()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn array(values: Vec<Option<i128>>) -> ArrayRef {
        decimals(values, 2)
    }

    #[test]
    fn sums_are_exact_or_refused() {
        let mut many = Many { scale: 2, ..Many::default() };
        let filter = BooleanArray::from(vec![Some(true), Some(true), None, Some(true)]);
        let values = array(vec![Some(1), None, Some(5), Some(7)]);
        many.update_batch(&[values], &[0, 1, 0, 0], Some(&filter), 3).expect("small");
        assert_eq!((&many.sums[..], &many.seen[..]), (&[8, 0, 0][..], &[true, false, false][..]));
        let states = many.convert_to_state(&[array(vec![Some(1); 4])], Some(&filter)).expect("small");
        assert_eq!(states[0].null_count(), 1);
        many.merge_batch(&[array(vec![Some(i128::MAX - 8)])], &[0], 3).expect("just fits");
        assert!(many.merge_batch(&[array(vec![Some(1)])], &[0], 3).is_err(), "beyond 128 bits");
        let sums = many.evaluate(EmitTo::All).expect("sums");
        assert_eq!(&sums, &array(vec![Some(i128::MAX), None, None]));
        let mut one = One { sum: None, scale: 0 };
        assert_eq!(one.evaluate().expect("nothing"), ScalarValue::Decimal128(None, PRECISION, 0));
        one.update_batch(&[Arc::new(arrow::array::Int64Array::from(vec![i64::MAX; 4]))]).expect("fits");
        assert_eq!(one.sum, Some(4 * i128::from(i64::MAX)));
    }
}
