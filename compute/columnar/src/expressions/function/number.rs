//! Kernels for `numeric`, by the row engine's arithmetic.
//!
//! An operand is an array of integers, of decimals with one scale, or of [`BYTES`], in which each value has its own scale.

use std::sync::Arc;

use alluvium_types::Numeric;
use alluvium_types::functions::{Comparison, Intrinsic};
use arrow::array::{Array, ArrayRef, ArrowPrimitiveType, AsArray, BinaryViewArray, BooleanArray, PrimitiveArray};
use arrow::buffer::{BooleanBuffer, NullBuffer};
use arrow::datatypes::{DataType, Decimal128Type, Float64Type, Int16Type, Int32Type, Int64Type};
use datafusion_common::{Result, internal_err};

use super::{Function, Physical, no_result};
use crate::columns::numeric_bytes::{ViewBuilder, number_at};
use crate::columns::values::BYTES;
use crate::columns::word::Word;

/// The dividend, in units of the divisor's last digit, below which a quotient's own rounding cannot move it to an integer or to the
/// middle between two. A quotient has at least 16 significant digits.
const EXACT_DIVIDEND: u64 = 10u64.pow(15);
/// The bounds on a larger dividend, such as a time in microseconds, and on its quotient, within which 64 bits suffice.
const LARGEST_DIVIDEND: u64 = 1 << 62;
const SMALL_QUOTIENT: i64 = 10i64.pow(9);

/// An array of numerics in any form.
pub(crate) enum Numbers<'a> {
    Int16(&'a [i16]),
    Int32(&'a [i32]),
    Int64(&'a [i64]),
    Decimal(&'a [i128], u16),
    Bytes(&'a BinaryViewArray),
}

impl<'a> Numbers<'a> {
    pub(crate) fn of(array: &'a dyn Array) -> Result<Numbers<'a>> {
        Ok(match array.data_type() {
            DataType::Int16 => Numbers::Int16(array.as_primitive::<Int16Type>().values()),
            DataType::Int32 => Numbers::Int32(array.as_primitive::<Int32Type>().values()),
            DataType::Int64 => Numbers::Int64(array.as_primitive::<Int64Type>().values()),
            DataType::Decimal128(_, scale) => {
                Numbers::Decimal(array.as_primitive::<Decimal128Type>().values(), scale.unsigned_abs().into())
            }
            DataType::BinaryView => Numbers::Bytes(array.as_binary_view()),
            other => return internal_err!("unsupported numeric type {other}"),
        })
    }

    /// The value in a row that is not NULL.
    #[inline]
    pub(crate) fn at(&self, row: usize) -> Numeric {
        match self {
            Numbers::Int16(values) => Numeric::new(values[row].into(), 0),
            Numbers::Int32(values) => Numeric::new(values[row].into(), 0),
            Numbers::Int64(values) => Numeric::new(values[row].into(), 0),
            Numbers::Decimal(values, scale) => Numeric::new(values[row], *scale),
            Numbers::Bytes(array) => number_at(array, row),
        }
    }

    /// The value in a row, if it is a [`Word`]. The result for NULL is arbitrary.
    #[inline(always)]
    fn word_at(&self, row: usize) -> Option<Word> {
        match self {
            Numbers::Int16(values) => Some(Word { mantissa: values[row].into(), scale: 0 }),
            Numbers::Int32(values) => Some(Word { mantissa: values[row].into(), scale: 0 }),
            Numbers::Int64(values) => Some(Word { mantissa: values[row], scale: 0 }),
            Numbers::Decimal(values, scale) => Some(Word { mantissa: values[row].try_into().ok()?, scale: *scale }),
            Numbers::Bytes(array) => Word::of_view(array.views()[row]),
        }
    }
}

fn nulls_of(arrays: &[ArrayRef]) -> Option<NullBuffer> {
    arrays.iter().fold(None, |found, array| NullBuffer::union(found.as_ref(), array.nulls()))
}

/// Builds a `numeric` array by calling `result` for each row in which no operand is NULL.
fn each_number(arrays: &[ArrayRef], result: impl Fn(usize) -> Option<Numeric>) -> Result<ArrayRef> {
    let rows = arrays[0].len();
    let nulls = nulls_of(arrays);
    let mut results = ViewBuilder::with_capacity(rows);
    for row in 0..rows {
        match nulls.as_ref().is_some_and(|nulls| nulls.is_null(row)) {
            true => results.push_null(),
            false => results.push_number(&result(row).ok_or_else(no_result)?),
        }
    }
    Ok(results.finish())
}

/// Builds a `numeric` array like [`each_number`]. `result` is called only if `quickly` has no result for some row.
fn each_word(
    arrays: &[ArrayRef],
    quickly: impl Fn(usize) -> Option<Word>,
    result: impl Fn(usize) -> Option<Numeric>,
) -> Result<ArrayRef> {
    let nulls = nulls_of(arrays);
    let mut views = vec![0; arrays[0].len()];
    for (row, view) in views.iter_mut().enumerate() {
        if nulls.as_ref().is_none_or(|nulls| nulls.is_valid(row)) {
            let Some(found) = quickly(row).and_then(Word::view) else { return each_number(arrays, result) };
            *view = found;
        }
    }
    Ok(Arc::new(BinaryViewArray::new(views.into(), Vec::new(), nulls)))
}

/// Builds an array of a primitive type by calling `result` for each row in which no operand is NULL.
fn each<T: ArrowPrimitiveType>(
    arrays: &[ArrayRef],
    of: &DataType,
    result: impl Fn(usize) -> Option<T::Native>,
) -> Result<ArrayRef> {
    let nulls = nulls_of(arrays);
    let mut results = vec![T::Native::default(); arrays[0].len()];
    for (row, place) in results.iter_mut().enumerate() {
        if nulls.as_ref().is_none_or(|nulls| nulls.is_valid(row)) {
            *place = result(row).ok_or_else(no_result)?;
        }
    }
    Ok(Arc::new(PrimitiveArray::<T>::new(results.into(), nulls).with_data_type(of.clone())))
}

/// Builds an expression that applies `operation` to each `numeric` value. The type `result` is [`BYTES`], or a decimal
/// type if all results have its scale.
pub(crate) fn unary(
    name: String,
    value: Physical,
    result: DataType,
    operation: impl Fn(Numeric) -> Option<Numeric> + Send + Sync + 'static,
) -> Physical {
    Function::total(name, vec![value], result.clone(), move |arrays| {
        let numbers = Numbers::of(&arrays[0])?;
        match result {
            DataType::Decimal128(_, scale) => each::<Decimal128Type>(arrays, &result, |row| {
                let (mantissa, found) = operation(numbers.at(row))?.small()?;
                (i32::from(found) == i32::from(scale)).then_some(mantissa)
            }),
            _ => each_number(arrays, |row| operation(numbers.at(row))),
        }
    })
}

/// Returns an expression that converts numbers to [`BYTES`].
pub(crate) fn to_bytes(value: Physical) -> Physical {
    Function::total("numeric to bytes", vec![value], BYTES, |arrays| {
        let numbers = Numbers::of(&arrays[0])?;
        each_word(arrays, |row| numbers.word_at(row), |row| Some(numbers.at(row)))
    })
}

/// The cast of decimals to the type `to`, which has their scale.
pub(crate) fn within(value: Physical, to: DataType) -> Physical {
    let DataType::Decimal128(precision, _) = to else { unreachable!("{to} is no decimal type") };
    let limit = 10u128.pow(precision.into());
    Function::total("numeric within a precision", vec![value], to.clone(), move |arrays| {
        let values = arrays[0].as_primitive::<Decimal128Type>().values();
        each::<Decimal128Type>(arrays, &to, |row| Some(values[row]).filter(|value| value.unsigned_abs() < limit))
    })
}

/// The cast to `double precision`.
pub(crate) fn to_float(value: Physical) -> Physical {
    Function::total("numeric to float", vec![value], DataType::Float64, |arrays| {
        let numbers = Numbers::of(&arrays[0])?;
        each::<Float64Type>(arrays, &DataType::Float64, |row| {
            let number = numbers.at(row);
            let float = number.to_f64();
            (float.is_normal() || number.is_zero() || !number.is_finite()).then_some(float)
        })
    })
}

/// The cast to `bigint`.
pub(crate) fn to_integer(value: Physical) -> Physical {
    Function::total("numeric to bigint", vec![value], DataType::Int64, |arrays| {
        let numbers = Numbers::of(&arrays[0])?;
        each::<Int64Type>(arrays, &DataType::Int64, |row| numbers.at(row).to_i64())
    })
}

/// `+`, `-`, `*`, `/` or `%`, as [`BYTES`]; none for other operators.
pub(crate) fn arithmetic(operator: Intrinsic, operands: Vec<Physical>) -> Option<Physical> {
    let operation = match operator {
        Intrinsic::Add => Numeric::add,
        Intrinsic::Subtract => Numeric::sub,
        Intrinsic::Multiply => Numeric::mul,
        Intrinsic::Divide => Numeric::div,
        Intrinsic::Modulo => Numeric::rem,
        _ => return None,
    };
    Some(Function::total(format!("numeric {operator:?}"), operands, BYTES, move |arrays| {
        let left = Numbers::of(&arrays[0])?;
        let right = Numbers::of(&arrays[1])?;
        let result = |row| operation(&left.at(row), &right.at(row)).ok();
        match operator {
            Intrinsic::Add => each_word(arrays, |row| left.word_at(row)?.plus(right.word_at(row)?), result),
            Intrinsic::Subtract => each_word(arrays, |row| left.word_at(row)?.minus(right.word_at(row)?), result),
            Intrinsic::Multiply => each_word(arrays, |row| left.word_at(row)?.times(right.word_at(row)?), result),
            _ => each_number(arrays, result),
        }
    }))
}

/// Builds an expression that compares two `numeric` operands.
pub(crate) fn compare(comparison: Comparison, operands: Vec<Physical>) -> Physical {
    Function::total(format!("numeric {comparison:?}"), operands, DataType::Boolean, move |arrays| {
        let left = Numbers::of(&arrays[0])?;
        let right = Numbers::of(&arrays[1])?;
        let nulls = nulls_of(arrays);
        let holds = BooleanBuffer::collect_bool(arrays[0].len(), |row| {
            nulls.as_ref().is_none_or(|nulls| nulls.is_valid(row)) && comparison.holds(left.at(row).cmp(&right.at(row)))
        });
        Ok(Arc::new(BooleanArray::new(holds, nulls)))
    })
}

/// Applies `abs`, `ceil`, `floor`, `round` or `trunc`. The last two keep `places` digits after the point.
#[inline]
pub(crate) fn rounded(function: Intrinsic, places: i32, number: &Numeric) -> Option<Numeric> {
    match function {
        Intrinsic::Absolute => Some(number.abs()),
        Intrinsic::Ceiling => Some(number.ceil()),
        Intrinsic::Floor => Some(number.floor()),
        Intrinsic::Round => number.checked_round(places).ok(),
        _ => Some(number.trunc(places)),
    }
}

/// The quotient of two decimal arrays, [`rounded`] to the scale of `result`. It needs no further digits of the quotient.
pub(crate) fn rounded_quotient(
    function: Intrinsic,
    places: u16,
    operands: Vec<Physical>,
    result: DataType,
) -> Physical {
    Function::total(format!("{function:?} of a quotient"), operands, result.clone(), move |arrays| {
        let left = Numbers::of(&arrays[0])?;
        let right = Numbers::of(&arrays[1])?;
        let (Numbers::Decimal(dividends, left_scale), Numbers::Decimal(divisors, right_scale)) = (&left, &right) else {
            return internal_err!("the operands of a division are not decimals");
        };
        let scales = [*left_scale, right_scale + places];
        let [of_dividend, of_divisor] = scales.map(|own| 10i64.checked_pow((scales[0].max(scales[1]) - own).into()));
        let quickly = |row: usize| {
            let dividend = i64::try_from(dividends[row]).ok()?.checked_mul(of_dividend?)?;
            let divisor = i64::try_from(divisors[row]).ok()?.checked_mul(of_divisor?)?;
            let divided = |dividend: i64| match function {
                Intrinsic::Floor => dividend.div_euclid(divisor),
                Intrinsic::Ceiling => -(-dividend).div_euclid(divisor),
                Intrinsic::Round => (dividend + dividend.signum() * (divisor / 2)) / divisor,
                _ => dividend / divisor,
            };
            match dividend.unsigned_abs() {
                _ if !(1..=i64::MAX / 4).contains(&divisor) => None,
                ..EXACT_DIVIDEND => Some(divided(dividend)),
                // A small quotient has six more digits, so its own rounding moves it by less than this margin.
                EXACT_DIVIDEND..LARGEST_DIVIDEND => {
                    let margin = divisor / 65536 + 1;
                    let lowest = divided(dividend - margin);
                    (lowest.abs() < SMALL_QUOTIENT && lowest == divided(dividend + margin)).then_some(lowest)
                }
                _ => None,
            }
        };
        let exactly = |row: usize| {
            let (mantissa, scale) =
                rounded(function, places.into(), &left.at(row).div(&right.at(row)).ok()?)?.small()?;
            (scale == places).then_some(mantissa)
        };
        each::<Decimal128Type>(arrays, &result, |row| quickly(row).map(i128::from).or_else(|| exactly(row)))
    })
}
