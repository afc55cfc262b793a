//! Signatures of `has_table_privilege` and similar functions, with and without the role, by name and by OID.

use crate::DataType as T;
use crate::functions::framework::define::{catalog, session};
use crate::functions::{CatalogFunction as C, ScalarFunction, SessionFunction as F};

macro_rules! on_object {
    ($($define:ident($tag:expr) $([$column:expr])?),* $(,)?) => {
        &[$(
            $define($tag, &[T::TEXT, $($column,)? T::TEXT], T::BOOL),
            $define($tag, &[T::OID, $($column,)? T::TEXT], T::BOOL),
            $define($tag, &[T::NAME, T::TEXT, $($column,)? T::TEXT], T::BOOL),
            $define($tag, &[T::NAME, T::OID, $($column,)? T::TEXT], T::BOOL),
            $define($tag, &[T::OID, T::TEXT, $($column,)? T::TEXT], T::BOOL),
            $define($tag, &[T::OID, T::OID, $($column,)? T::TEXT], T::BOOL),
        )*]
    };
}

/// The signatures of `has_table_privilege` and similar functions.
pub static FUNCTIONS: &[ScalarFunction] = on_object![
    catalog(C::HasTablePrivilege),
    catalog(C::HasAnyColumnPrivilege),
    catalog(C::HasColumnPrivilege)[T::TEXT],
    catalog(C::HasColumnPrivilege)[T::INT2],
    catalog(C::HasSequencePrivilege),
    // The primary's session may have an empty temporary schema, which a replica does not know.
    session(F::HasSchemaPrivilege),
    catalog(C::HasDatabasePrivilege),
    catalog(C::HasFunctionPrivilege),
    catalog(C::HasTypePrivilege),
    catalog(C::HasTablespacePrivilege),
    catalog(C::HasLanguagePrivilege),
];

/// The signatures of the functions that test role membership.
pub static MEMBERSHIP: &[ScalarFunction] = &[
    catalog(C::PgHasRole, &[T::NAME, T::TEXT], T::BOOL),
    catalog(C::PgHasRole, &[T::OID, T::TEXT], T::BOOL),
    catalog(C::PgHasRole, &[T::NAME, T::NAME, T::TEXT], T::BOOL),
    catalog(C::PgHasRole, &[T::NAME, T::OID, T::TEXT], T::BOOL),
    catalog(C::PgHasRole, &[T::OID, T::NAME, T::TEXT], T::BOOL),
    catalog(C::PgHasRole, &[T::OID, T::OID, T::TEXT], T::BOOL),
];
