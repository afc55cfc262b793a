//! Arrays, and concatenation of text with anything.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::supervision::Polled;

use super::super::containers::array::{append, prepend};
use super::super::framework::define::typed;
use super::super::{ScalarFunction, ValueContext, Volatility};
use super::{mistyped, operator};
use crate::{Array, BaseType, DataType, Datum, Parts};

const ANY_ARRAY: DataType = DataType::new(BaseType::AnyArray);
const COMPATIBLE_ARRAY: DataType = DataType::new(BaseType::AnyCompatibleArray);
const COMPATIBLE: DataType = DataType::new(BaseType::AnyCompatible);

fn arrays<'a>(name: &str, args: &'a [Datum]) -> Result<(&'a Array, &'a Array)> {
    match args {
        [Datum::Array(left), Datum::Array(right)] => left.require_equality().map(|()| (&**left, &**right)),
        _ => Err(mistyped(name, args)),
    }
}

/// Returns whether an array contains an element. NULL is not equal to anything.
fn has(array: &Array, element: &Datum) -> Result<bool> {
    Ok(!element.is_null()
        && array.elements.iter().any_polled(|own| Ok(!own.is_null() && own.compare(element).is_eq()))?)
}

fn contains(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    let (left, right) = arrays("@>", args)?;
    Ok(Datum::Bool(right.elements.iter().all_polled(|element| has(left, element))?))
}

fn contained(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    let (left, right) = arrays("<@", args)?;
    Ok(Datum::Bool(left.elements.iter().all_polled(|element| has(right, element))?))
}

fn overlaps(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    let (left, right) = arrays("&&", args)?;
    Ok(Datum::Bool(left.elements.iter().any_polled(|element| has(right, element))?))
}

/// Concatenates two arrays. They must have the same number of dimensions, or one must have the shape of an element of
/// the other.
pub fn concatenate_arrays(left: &Arc<Array>, right: &Arc<Array>) -> Result<Datum> {
    if left.elements.is_empty() {
        return Ok(Datum::Array(right.clone()));
    }
    if right.elements.is_empty() {
        return Ok(Datum::Array(left.clone()));
    }
    let incompatible = || {
        SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, "cannot concatenate incompatible arrays")
            .with_detail("Arrays with differing dimensions are not compatible for concatenation.")
    };
    let lengths = |dimensions: &[(u32, i32)]| dimensions.iter().map(|dimension| dimension.0).collect::<Vec<_>>();
    let left_lengths = lengths(&left.dimensions);
    let right_lengths = lengths(&right.dimensions);
    let dimensions = if left_lengths.len() == right_lengths.len() {
        if left_lengths[1..] != right_lengths[1..] {
            return Err(incompatible());
        }
        let mut dimensions = left.dimensions.clone();
        dimensions[0].0 += right_lengths[0];
        dimensions
    } else if left_lengths[1..] == right_lengths[..] {
        let mut dimensions = left.dimensions.clone();
        dimensions[0].0 += 1;
        dimensions
    } else if right_lengths[1..] == left_lengths[..] {
        let mut dimensions = right.dimensions.clone();
        dimensions[0].0 += 1;
        dimensions
    } else {
        return Err(incompatible());
    };
    let elements = Parts::concat([&left.elements[..], &right.elements[..]])?;
    elements.into_array(left.element, dimensions)
}

fn array_with_array(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    match args {
        [Datum::Array(left), Datum::Array(right)] => concatenate_arrays(left, right),
        // NULL is the empty array here.
        [Datum::Null, other] | [other, Datum::Null] => Ok(other.clone()),
        _ => Err(mistyped("||", args)),
    }
}

/// Adds an element at the end or the beginning of a one-dimensional array.
pub fn with_element(array: &Array, element: Datum, at_end: bool) -> Result<Datum> {
    if array.dimensions.len() > 1 {
        return Err(SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, "argument must be empty or one-dimensional array"));
    }
    let lower = array.dimensions.first().map_or(1, |dimension| dimension.1);
    let added = std::slice::from_ref(&element);
    let elements = Parts::concat(if at_end { [&array.elements[..], added] } else { [added, &array.elements[..]] })?;
    let length = u32::try_from(elements.len())
        .map_err(|_| SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "array size exceeds the maximum allowed"))?;
    elements.into_array(array.element, vec![(length, lower)])
}

const fn lenient(mut function: ScalarFunction) -> ScalarFunction {
    function.strict = false;
    function.volatility = Volatility::Immutable;
    function
}

/// Array operators.
pub const OPERATORS: &[ScalarFunction] = &[
    operator("@>", &[ANY_ARRAY, ANY_ARRAY], DataType::BOOL, contains),
    operator("<@", &[ANY_ARRAY, ANY_ARRAY], DataType::BOOL, contained),
    operator("&&", &[ANY_ARRAY, ANY_ARRAY], DataType::BOOL, overlaps),
    lenient(operator("||", &[COMPATIBLE_ARRAY, COMPATIBLE_ARRAY], COMPATIBLE_ARRAY, array_with_array)),
    lenient(typed("||", &[COMPATIBLE_ARRAY, COMPATIBLE], COMPATIBLE_ARRAY, append).infix()),
    lenient(typed("||", &[COMPATIBLE, COMPATIBLE_ARRAY], COMPATIBLE_ARRAY, prepend).infix()),
];
