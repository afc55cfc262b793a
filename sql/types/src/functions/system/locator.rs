//! The system columns that are computed from a row's *locator*, which scans put out.
//!
//! ```text
//! locator   the row's key · whether it has long values, u8, if its table can have any · its version
//! ```

use alluvium_base::error::{Result, SqlError};
use alluvium_storage::row::RowVersion;

use crate::functions::ScalarFunction;
use crate::functions::framework::define::{boolean, bytea, scalar};
use crate::{BaseType, DataType as T, Datum, TidScheme, tid_of_row};

/// The type of an argument that may hold a table's secret. SQL cannot write such a constant, and EXPLAIN does not show it.
pub const HIDDEN_ARGUMENT: T = T::new(BaseType::Internal);

/// The internal function that computes `ctid`. It cannot be called by name. Its arguments are the row's locator (key
/// and version), whether a byte follows the key in the locator, and the encoded [`TidScheme`].
pub static ROW_POSITION: ScalarFunction = scalar("ctid", &[T::BYTEA, T::BOOL, HIDDEN_ARGUMENT], T::TID, |_, args| {
    position(bytea(&args[0])?, boolean(&args[1])?, TidScheme::split(bytea(&args[2])?)?.0)
});

/// The function that returns the `xmin` of a locator or a member locator.
pub static ROW_WRITER: ScalarFunction =
    scalar("xmin", &[T::BYTEA], T::XID, |_, args| Ok(Datum::Oid(split_locator(bytea(&args[0])?)?.1.writer)));

/// Splits a row locator into the leading bytes, which hold the row's key, and the row's version.
#[inline]
pub fn split_locator(locator: &[u8]) -> Result<(&[u8], RowVersion)> {
    RowVersion::split(locator).map_err(|_| SqlError::internal("a row locator has no version"))
}

/// Computes a row's `ctid` from its locator, for [`ROW_POSITION`]. `is_marked` says that a flag byte follows the key.
pub(super) fn position(locator: &[u8], is_marked: bool, scheme: TidScheme) -> Result<Datum> {
    let (key, version) = split_locator(locator)?;
    let key = &key[..key.len().saturating_sub(usize::from(is_marked))];
    Ok(Datum::Bytea(tid_of_row(key, scheme, version.revision)))
}
