//! Signatures of `has_table_privilege` and similar functions, with and without the role, by name and by OID.

use crate::DataType as T;
use crate::functions::framework::define::session;
use crate::functions::{ScalarFunction, SessionFunction as F};

macro_rules! on_object {
    ($($name:ident $([$column:expr])?),* $(,)?) => {
        &[$(
            session(F::$name, &[T::TEXT, $($column,)? T::TEXT], T::BOOL),
            session(F::$name, &[T::OID, $($column,)? T::TEXT], T::BOOL),
            session(F::$name, &[T::NAME, T::TEXT, $($column,)? T::TEXT], T::BOOL),
            session(F::$name, &[T::NAME, T::OID, $($column,)? T::TEXT], T::BOOL),
            session(F::$name, &[T::OID, T::TEXT, $($column,)? T::TEXT], T::BOOL),
            session(F::$name, &[T::OID, T::OID, $($column,)? T::TEXT], T::BOOL),
        )*]
    };
}

/// The signatures of `has_table_privilege` and similar functions.
pub static FUNCTIONS: &[ScalarFunction] = on_object![
    HasTablePrivilege,
    HasAnyColumnPrivilege,
    HasColumnPrivilege[T::TEXT],
    HasColumnPrivilege[T::INT2],
    HasSequencePrivilege,
    HasSchemaPrivilege,
    HasDatabasePrivilege,
    HasFunctionPrivilege,
    HasTypePrivilege,
    HasTablespacePrivilege,
    HasLanguagePrivilege,
];

/// The signatures of the functions that test role membership.
pub static MEMBERSHIP: &[ScalarFunction] = &[
    session(F::PgHasRole, &[T::NAME, T::TEXT], T::BOOL),
    session(F::PgHasRole, &[T::OID, T::TEXT], T::BOOL),
    session(F::PgHasRole, &[T::NAME, T::NAME, T::TEXT], T::BOOL),
    session(F::PgHasRole, &[T::NAME, T::OID, T::TEXT], T::BOOL),
    session(F::PgHasRole, &[T::OID, T::NAME, T::TEXT], T::BOOL),
    session(F::PgHasRole, &[T::OID, T::OID, T::TEXT], T::BOOL),
];
