//! Values in rows and keys: [`Datum`] over the primitives of [`alluvium_storage::row`] and [`alluvium_storage::key`].
//!
//! Rows keep values exactly. Keys keep their order, and not always their representation: see [`key_is_exact`].

#[cfg(test)]
mod composite_tests;
mod key;
mod range;
mod record_key;
mod row;
mod shape;
#[cfg(test)]
mod tests;

use alluvium_base::error::{SqlError, SqlState};
pub(crate) use key::collated_json;
pub use key::{decode_key, encode_key, key_is_exact, put_json, skip_key};
pub use range::decode_row as decode_ranges;
pub(crate) use row::decode_short_numeric;
pub use row::{column_width, decode_value, encode_value};
pub use shape::{Shape, ShapedField, decode_shaped, encode_shaped};

use super::{DataType, Datum};

#[cold]
fn corrupted(what: impl std::fmt::Display) -> SqlError {
    SqlError::new(SqlState::DATA_CORRUPTED, format!("stored value is malformed: {what}"))
}

#[cold]
fn mismatch(value: &Datum, data_type: DataType) -> SqlError {
    SqlError::internal(format!("value {value:?} is not of type {}", data_type.builtin_name()))
}
