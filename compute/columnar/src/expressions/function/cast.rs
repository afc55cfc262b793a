//! Casts between Arrow's numeric types.
//!
//! `arrow-cast` has a loop for every pair of Arrow's types and takes minutes to optimise, so it is built without optimisation. The
//! pairs that queries convert for each row have their loops here.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, Int64Array, PrimitiveArray};
use arrow::compute::{CastOptions, cast_with_options};
use arrow::datatypes::{
    ArrowPrimitiveType, DataType, Decimal128Type, Float32Type, Float64Type, Int16Type, Int32Type, Int64Type,
};
use arrow::error::Result;

use super::no_result;

/// Casts values to another Arrow type. Fails if a value is out of that type's range.
pub(crate) fn cast(values: &dyn Array, to: &DataType) -> Result<ArrayRef> {
    use DataType::{Boolean, Decimal128, Float32, Float64, Int16, Int32, Int64};
    let integers = || values.as_primitive::<Int64Type>();
    match (values.data_type(), to) {
        (from, to) if from == to => Ok(values.slice(0, values.len())),
        (Boolean, Int16 | Int32 | Int64) => {
            let bits = values.as_boolean().values().iter().map(i64::from);
            cast(&Int64Array::new(bits.collect(), values.nulls().cloned()), to)
        }
        (Int16, _) => cast(&values.as_primitive::<Int16Type>().unary::<_, Int64Type>(i64::from), to),
        (Int32, _) => cast(&values.as_primitive::<Int32Type>().unary::<_, Int64Type>(i64::from), to),
        (Int64, Boolean) => Ok(Arc::new(BooleanArray::from_unary(integers(), |value| value != 0))),
        (Int64, Int16) => checked::<_, Int16Type>(integers(), to, |value| value.try_into().ok()),
        (Int64, Int32) => checked::<_, Int32Type>(integers(), to, |value| value.try_into().ok()),
        (Int64, Float64) => Ok(Arc::new(integers().unary::<_, Float64Type>(|value| value as f64))),
        (Float32, Float64) => Ok(Arc::new(values.as_primitive::<Float32Type>().unary::<_, Float64Type>(f64::from))),
        (Float64, Float32) => {
            Ok(Arc::new(values.as_primitive::<Float64Type>().unary::<_, Float32Type>(|value| value as f32)))
        }
        (Int64, &Decimal128(precision, scale @ 0..)) => rescaled(integers(), to, precision, scale.unsigned_abs()),
        (&Decimal128(_, from), &Decimal128(precision, scale)) if from <= scale => {
            rescaled(values.as_primitive::<Decimal128Type>(), to, precision, scale.abs_diff(from))
        }
        _ => cast_with_options(values, to, &CastOptions { safe: false, ..CastOptions::default() }),
    }
}

/// Converts values to decimals of at most `precision` digits, multiplying each mantissa by ten to the power `zeros`.
fn rescaled<T: ArrowPrimitiveType<Native: Into<i128>>>(
    values: &PrimitiveArray<T>,
    to: &DataType,
    precision: u8,
    zeros: u8,
) -> Result<ArrayRef> {
    let power = |digits: u8| 10i128.checked_pow(digits.into()).ok_or_else(no_result);
    let factor = power(zeros)?;
    let limit = power(precision.saturating_sub(zeros))?.unsigned_abs();
    checked::<T, Decimal128Type>(values, to, |value| {
        let value: i128 = value.into();
        (value.unsigned_abs() < limit).then(|| value * factor)
    })
}

fn checked<T: ArrowPrimitiveType, U: ArrowPrimitiveType>(
    values: &PrimitiveArray<T>,
    to: &DataType,
    convert: impl Fn(T::Native) -> Option<U::Native>,
) -> Result<ArrayRef> {
    Ok(Arc::new(values.try_unary::<_, U, _>(|value| convert(value).ok_or_else(no_result))?.with_data_type(to.clone())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_and_failures_are_those_of_arrow() {
        use DataType::{Boolean, Decimal128, Float32, Float64, Int16, Int32, Int64};
        let decimals = [(3, 0), (5, 2), (2, 2), (19, 0), (38, 19), (38, 20), (38, 38)].map(|(p, s)| Decimal128(p, s));
        let types = [&[Boolean, Int16, Int32, Int64, Float32, Float64][..], &decimals].concat();
        let strict = CastOptions { safe: false, ..CastOptions::default() };
        let edges = [0, 999, i16::MAX.into(), i32::MAX.into(), 10i64.pow(18) - 1, i64::MAX - 1];
        for value in edges.into_iter().flat_map(|edge| [edge, edge + 1, -edge, -edge - 1, -edge - 2]) {
            let integers = Int64Array::from(vec![Some(0), None, Some(value)]);
            for from in types.iter().filter_map(|from| cast_with_options(&integers, from, &strict).ok()) {
                let from = from.slice(1, 2);
                for to in &types {
                    assert_eq!(cast(&from, to).ok(), cast_with_options(&from, to, &strict).ok(), "{from:?} to {to}");
                }
            }
        }
    }
}
