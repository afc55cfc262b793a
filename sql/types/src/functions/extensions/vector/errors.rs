//! The checks that the three types share, with pgvector's messages. `name` is the name of the type.

use alluvium_base::error::{Result, SqlError, SqlState};

/// Creates a data exception (22000).
pub(super) fn invalid_data(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::new("22000"), message)
}

/// Creates an error for an exceeded limit (54000).
pub(super) fn beyond_limit(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message)
}

/// Creates error 22003 for a number that the type cannot hold.
pub(super) fn out_of_range(name: &str, number: &str) -> SqlError {
    SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, format!("\"{number}\" is out of range for type {name}"))
}

/// Creates error 22003 for a result: `problem` is "overflow" or "underflow".
pub(super) fn result_out_of_range(problem: &str) -> SqlError {
    SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, format!("value out of range: {problem}"))
}

/// Checks that a new value has from 1 to `most` dimensions. Fails with 22000 or 54000 otherwise.
pub(super) fn check_dimensions(name: &str, dimensions: i64, most: usize) -> Result<usize> {
    match usize::try_from(dimensions) {
        Ok(0) | Err(_) => Err(invalid_data(format!("{name} must have at least 1 dimension"))),
        Ok(found) if found > most => Err(beyond_limit(format!("{name} cannot have more than {most} dimensions"))),
        Ok(found) => Ok(found),
    }
}

/// Fails with 22000 unless two operands have the same dimensions.
#[inline]
pub(super) fn check_same_dimensions(name: &str, left: usize, right: usize) -> Result<()> {
    if left == right { Ok(()) } else { Err(invalid_data(format!("different {name} dimensions {left} and {right}"))) }
}

/// Fails with 22000 unless a value has the dimensions of a modifier or of earlier values.
pub(super) fn check_expected(expected: i64, found: usize) -> Result<()> {
    if expected == found as i64 {
        Ok(())
    } else {
        Err(invalid_data(format!("expected {expected} dimensions, not {found}")))
    }
}

/// Fails with 22000 for NaN and the infinities.
#[inline]
pub(super) fn check_finite(name: &str, element: f32) -> Result<()> {
    match element {
        _ if element.is_finite() => Ok(()),
        _ if element.is_nan() => Err(invalid_data(format!("NaN not allowed in {name}"))),
        _ => Err(invalid_data(format!("infinite value not allowed in {name}"))),
    }
}

/// Fails with 22000 unless the reserved field of the binary format is zero.
pub(super) fn check_unused(field: i32) -> Result<()> {
    if field == 0 { Ok(()) } else { Err(invalid_data(format!("expected unused to be 0, not {field}"))) }
}

/// Returns the modifier for the numbers after the type's name. Fails with 22023 if they are invalid.
pub(super) fn checked_modifier(name: &str, numbers: &[i32], most: usize) -> Result<i32> {
    let message = match *numbers {
        [..1] => format!("dimensions for type {name} must be at least 1"),
        [dimensions] if dimensions as usize > most => format!("dimensions for type {name} cannot exceed {most}"),
        [dimensions] => return Ok(dimensions),
        _ => "invalid type modifier".to_owned(),
    };
    Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message))
}
