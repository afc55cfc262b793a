//! Casts among the three types, and between them and arrays of numbers.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::supervision::Polled;

use super::dense::{Dense, Precision};
use super::errors::invalid_data;
use super::sparse::Sparse;
use super::{HALF, SINGLE, SPARSE};
use crate::cast::CastContext::{Assignment, Implicit};
use crate::extension::Cast;
use crate::functions::framework::define::unexpected;
use crate::{BaseType, DataType, Datum, Parts};

pub(super) const INTEGERS: DataType = DataType::array_of(BaseType::Int4);
pub(super) const REALS: DataType = DataType::array_of(BaseType::Float4);
pub(super) const DOUBLES: DataType = DataType::array_of(BaseType::Float8);
pub(super) const NUMERICS: DataType = DataType::array_of(BaseType::Numeric);

pub(super) const OF_HALFVEC: &[Cast] = &[
    Cast { from: SINGLE.base, to: HALF.base, context: Implicit, convert: to_halfvec },
    Cast { from: HALF.base, to: SINGLE.base, context: Assignment, convert: to_vector },
];

pub(super) const OF_SPARSEVEC: &[Cast] = &[
    Cast { from: SINGLE.base, to: SPARSE.base, context: Implicit, convert: to_sparsevec },
    Cast { from: HALF.base, to: SPARSE.base, context: Implicit, convert: to_sparsevec },
    Cast { from: SPARSE.base, to: SINGLE.base, context: Assignment, convert: to_vector },
    Cast { from: SPARSE.base, to: HALF.base, context: Assignment, convert: to_halfvec },
];

macro_rules! with_arrays {
    ($($array:ident),*) => {
        &[
            Cast { from: SINGLE, to: REALS, context: Implicit, convert: to_reals },
            Cast { from: HALF, to: REALS, context: Assignment, convert: to_reals },
            $(
                Cast { from: $array, to: SINGLE, context: Assignment, convert: to_vector },
                Cast { from: $array, to: HALF, context: Assignment, convert: to_halfvec },
                Cast { from: $array, to: SPARSE, context: Assignment, convert: to_sparsevec },
            )*
        ]
    };
}

pub(super) const OF_ARRAYS: &[Cast<DataType>] = with_arrays!(INTEGERS, REALS, DOUBLES, NUMERICS);

pub(super) fn to_vector(value: &Datum) -> Result<Datum> {
    to_dense(Precision::Single, value)
}

pub(super) fn to_halfvec(value: &Datum) -> Result<Datum> {
    to_dense(Precision::Half, value)
}

fn to_dense(precision: Precision, value: &Datum) -> Result<Datum> {
    let Some(sparse) = Sparse::of(value) else { return precision.datum(&elements(value)?) };
    let mut elements = vec![0.0; precision.check_dimensions(sparse.dimensions() as i64)?];
    for (at, element) in sparse.elements() {
        *elements.get_mut(at as usize).ok_or_else(|| unexpected(value))? = element;
    }
    precision.datum(&elements)
}

pub(super) fn to_sparsevec(value: &Datum) -> Result<Datum> {
    let elements = elements(value)?;
    Sparse::datum(elements.len(), (0..).zip(elements))
}

pub(super) fn to_reals(value: &Datum) -> Result<Datum> {
    let elements = Dense::of(value)?.elements().map(Datum::Float4).collect();
    Ok(Parts::of(elements)?.into_list(DataType::FLOAT4))
}

/// Returns the elements of a dense vector or of an array of numbers. Can fail with 22000, 22003 or 22004.
fn elements(value: &Datum) -> Result<Vec<f32>> {
    let Datum::Array(array) = value else { return Ok(Dense::of(value)?.to_vec()) };
    if array.dimensions.len() > 1 {
        return Err(invalid_data("array must be 1-D"));
    }
    let single = |element: &Datum| match element {
        Datum::Null => Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "array must not contain nulls")),
        Datum::Int4(number) => Ok(*number as f32),
        Datum::Float4(number) => Ok(*number),
        Datum::Float8(number) => Ok(*number as f32),
        Datum::Numeric(number) => crate::text::parse_float4(&number.to_string()),
        other => Err(unexpected(other)),
    };
    array.elements.iter().map_polled(single).map(Result::flatten).collect()
}
