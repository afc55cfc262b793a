//! Kernels for `double precision`. Unlike Arrow's, they fail on overflow, underflow and division by zero.

use std::sync::Arc;

use alluvium_types::functions::Intrinsic;
use arrow::array::{ArrayRef, AsArray};
use arrow::compute::try_binary;
use arrow::datatypes::{DataType, Float64Type, Int64Type};
use datafusion_common::Result;

use super::{Function, Physical, no_result};

/// Applies a floating-point operation with checks for overflow and underflow. `may_be_zero` identifies the operands for
/// which a result of zero is not an underflow.
fn checked(
    arrays: &[ArrayRef],
    operation: impl Fn(f64, f64) -> f64,
    may_be_zero: impl Fn(f64, f64) -> bool,
) -> Result<ArrayRef> {
    let left = arrays[0].as_primitive::<Float64Type>();
    let right = arrays[1].as_primitive::<Float64Type>();
    let results = try_binary::<_, _, _, Float64Type>(left, right, |left, right| {
        let result = operation(left, right);
        let overflows = !result.is_finite() && left.is_finite() && right.is_finite();
        if overflows || result == 0.0 && !may_be_zero(left, right) { Err(no_result()) } else { Ok(result) }
    })?;
    Ok(Arc::new(results))
}

/// `+`, `-`, `*` or `/`; none for other operators.
pub(crate) fn arithmetic(operator: Intrinsic, operands: Vec<Physical>) -> Option<Physical> {
    let kernel: fn(&[ArrayRef]) -> Result<ArrayRef> = match operator {
        Intrinsic::Add => |arrays| checked(arrays, |a, b| a + b, |_, _| true),
        Intrinsic::Subtract => |arrays| checked(arrays, |a, b| a - b, |_, _| true),
        Intrinsic::Multiply => |arrays| checked(arrays, |a, b| a * b, |a, b| a == 0.0 || b == 0.0),
        // A division by zero fails as an underflow.
        Intrinsic::Divide => |arrays| {
            let quotient = |a: f64, b: f64| if b == 0.0 && !a.is_nan() { 0.0 } else { a / b };
            checked(arrays, quotient, |a, b| b != 0.0 && (a == 0.0 || b.is_infinite()))
        },
        _ => return None,
    };
    Some(Function::total(format!("float {operator:?}"), operands, DataType::Float64, kernel))
}

/// `abs`, `ceil`, `floor`, `round` or `trunc`; none for other functions.
pub(crate) fn rounded(function: Intrinsic, value: Physical) -> Option<Physical> {
    let operation: fn(f64) -> f64 = match function {
        Intrinsic::Absolute => f64::abs,
        Intrinsic::Ceiling => f64::ceil,
        Intrinsic::Floor => f64::floor,
        Intrinsic::Round => f64::round_ties_even,
        Intrinsic::Truncate => f64::trunc,
        _ => return None,
    };
    Some(Function::total(format!("float {function:?}"), vec![value], DataType::Float64, move |arrays| {
        Ok(Arc::new(arrays[0].as_primitive::<Float64Type>().unary::<_, Float64Type>(operation)))
    }))
}

/// Applies a prepared function of floats.
pub(crate) fn mapped(
    name: String,
    value: Physical,
    map: impl Fn(f64) -> Option<f64> + Send + Sync + 'static,
) -> Physical {
    Function::total(name, vec![value], DataType::Float64, move |arrays| {
        let values = arrays[0].as_primitive::<Float64Type>();
        Ok(Arc::new(values.try_unary::<_, Float64Type, _>(|value| map(value).ok_or_else(no_result))?))
    })
}

/// The cast to `bigint`.
pub(crate) fn to_integer(value: Physical) -> Physical {
    const LIMIT: f64 = -(i64::MIN as f64);
    Function::total("float to bigint", vec![value], DataType::Int64, |arrays| {
        let integers = arrays[0].as_primitive::<Float64Type>().try_unary::<_, Int64Type, _>(|value| {
            let rounded = value.round_ties_even();
            if (-LIMIT..LIMIT).contains(&rounded) { Ok(rounded as i64) } else { Err(no_result()) }
        })?;
        Ok(Arc::new(integers))
    })
}
