//! The errors that several modules raise. PostGIS has the same messages, but reports most of them as XX000.

use alluvium_base::error::{Result, SqlError, SqlState};

use crate::Header;

/// Creates the error for input that is not a shape.
#[cold]
pub(crate) fn malformed(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, message)
}

/// Creates the error for an argument that a function cannot take.
#[cold]
pub(crate) fn invalid(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

/// Creates the error for NaN or infinity in a computation that needs numbers.
#[cold]
pub(crate) fn not_finite() -> SqlError {
    invalid("Geometry contains invalid coordinates")
}

/// Fails unless two arguments of `function` have the same SRID.
pub(crate) fn same_srid(function: &str, a: Header, b: Header) -> Result<()> {
    if a.srid == b.srid {
        return Ok(());
    }
    let [a, b] = [a, b].map(|header| format!("({}, {})", header.kind.name(), header.srid));
    Err(invalid(format!("{function}: Operation on mixed SRID geometries {a} != {b}")))
}
