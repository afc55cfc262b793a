//! Subscripts of shapes, from 0: the coordinates of a point, the coefficients of a line, and the points of a segment or a box.

use alluvium_base::error::{Result, SqlError, SqlState};

use super::POINT;
use crate::extension::Extension;
use crate::{BaseType, DataType, Datum};

/// The type that a subscript of a shape gives; `None` for any type without such parts.
pub fn part_type(whole: DataType) -> Option<DataType> {
    match whole.base {
        _ if whole.array => None,
        BaseType::Point | BaseType::Line => Some(DataType::FLOAT8),
        BaseType::Lseg | BaseType::Box => Some(DataType::new(BaseType::Point)),
        _ => None,
    }
}

/// Creates error 0A000 for a slice of a geometric value.
pub fn no_slices() -> SqlError {
    SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "slices of fixed-length arrays not implemented")
}

/// Returns the byte range of the component at subscript `index` in the stored form of a geometric value.
fn place(shape: &Extension, index: i64) -> Option<std::ops::Range<usize>> {
    let length = part_type(DataType::new(shape.of.info.base))?.length() as usize;
    let index = usize::try_from(index).ok().filter(|index| *index < shape.bytes.len() / length)?;
    Some(index * length..(index + 1) * length)
}

/// Returns the component of a geometric value at a subscript; NULL if there is none.
pub fn part(shape: &Extension, index: i64) -> Datum {
    let Some(bytes) = place(shape, index).map(|place| &shape.bytes[place]) else { return Datum::Null };
    bytes.try_into().map_or_else(|_| POINT.datum(bytes), |number| Datum::Float8(f64::from_be_bytes(number)))
}

/// Replaces one component of a geometric value. If the value or the new component is NULL, the value is unchanged.
/// Fails with 2202E unless there is exactly one subscript and it is in range.
pub(crate) fn with_part(whole: &Datum, indexes: &[i64], new: &Datum) -> Result<Datum> {
    let (shape, new) = match (whole, new) {
        (Datum::Extension(shape), Datum::Float8(number)) => (shape, &number.to_be_bytes()[..]),
        (Datum::Extension(shape), Datum::Extension(point)) => (shape, &point.bytes[..]),
        _ => return Ok(whole.clone()),
    };
    let refusal = |message| SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message);
    let [index] = indexes else { return Err(refusal("wrong number of array subscripts")) };
    let place = place(shape, *index).ok_or_else(|| refusal("array subscript out of range"))?;
    Ok(shape.of.datum([&shape.bytes[..place.start], new, &shape.bytes[place.end..]].concat()))
}
