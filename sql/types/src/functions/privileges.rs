//! Signatures of `has_table_privilege` and its kin, with and without the role, by name and by OID.

use super::ScalarFunction;
use super::define::session;
use crate::types::DataType as T;

macro_rules! on_object {
    ($($name:literal $([$column:expr])?),* $(,)?) => {
        &[$(
            session($name, &[T::TEXT, $($column,)? T::TEXT], T::BOOL),
            session($name, &[T::OID, $($column,)? T::TEXT], T::BOOL),
            session($name, &[T::NAME, T::TEXT, $($column,)? T::TEXT], T::BOOL),
            session($name, &[T::NAME, T::OID, $($column,)? T::TEXT], T::BOOL),
            session($name, &[T::OID, T::TEXT, $($column,)? T::TEXT], T::BOOL),
            session($name, &[T::OID, T::OID, $($column,)? T::TEXT], T::BOOL),
        )*]
    };
}

/// The signatures.
pub static FUNCTIONS: &[ScalarFunction] = on_object![
    "has_table_privilege",
    "has_any_column_privilege",
    "has_column_privilege"[T::TEXT],
    "has_column_privilege"[T::INT2],
    "has_sequence_privilege",
    "has_schema_privilege",
    "has_database_privilege",
    "has_function_privilege",
    "has_type_privilege",
    "has_tablespace_privilege",
    "has_language_privilege",
];

/// Membership in roles.
pub static MEMBERSHIP: &[ScalarFunction] = &[
    session("pg_has_role", &[T::NAME, T::TEXT], T::BOOL),
    session("pg_has_role", &[T::OID, T::TEXT], T::BOOL),
    session("pg_has_role", &[T::NAME, T::NAME, T::TEXT], T::BOOL),
    session("pg_has_role", &[T::NAME, T::OID, T::TEXT], T::BOOL),
    session("pg_has_role", &[T::OID, T::NAME, T::TEXT], T::BOOL),
    session("pg_has_role", &[T::OID, T::OID, T::TEXT], T::BOOL),
];
