//! Signatures of the functions of large objects. The session implements them (`sql/session/src/functions/large_objects.rs`).

use crate::DataType as T;
use crate::functions::framework::define::session;
use crate::functions::{Body, ScalarFunction, SessionFunction as F};

pub(crate) static FUNCTIONS: &[ScalarFunction] = &[
    session(F::LoCreat, &[T::INT4], T::OID).volatile(),
    session(F::LoCreate, &[T::OID], T::OID).volatile(),
    session(F::LoFromBytea, &[T::OID, T::BYTEA], T::OID).volatile(),
    session(F::LoUnlink, &[T::OID], T::INT4).volatile(),
    session(F::LoGet, &[T::OID], T::BYTEA).volatile(),
    session(F::LoGet, &[T::OID, T::INT8, T::INT4], T::BYTEA).volatile(),
    session(F::LoPut, &[T::OID, T::INT8, T::BYTEA], T::VOID).volatile(),
    session(F::LoOpen, &[T::OID, T::INT4], T::INT4).volatile(),
    session(F::LoClose, &[T::INT4], T::INT4).volatile(),
    session(F::Loread, &[T::INT4, T::INT4], T::BYTEA).volatile(),
    session(F::Lowrite, &[T::INT4, T::BYTEA], T::INT4).volatile(),
    session(F::LoLseek, &[T::INT4, T::INT4, T::INT4], T::INT4).volatile(),
    session(F::LoLseek64, &[T::INT4, T::INT8, T::INT4], T::INT8).volatile(),
    session(F::LoTell, &[T::INT4], T::INT4).volatile(),
    session(F::LoTell64, &[T::INT4], T::INT8).volatile(),
    session(F::LoTruncate, &[T::INT4, T::INT4], T::INT4).volatile(),
    session(F::LoTruncate64, &[T::INT4, T::INT8], T::INT4).volatile(),
    session(F::LoImport, &[T::TEXT], T::OID).volatile(),
    session(F::LoImport, &[T::TEXT, T::OID], T::OID).volatile(),
    session(F::LoExport, &[T::OID, T::TEXT], T::INT4).volatile(),
    session(F::HasLargeobjectPrivilege, &[T::NAME, T::OID, T::TEXT], T::BOOL),
    session(F::HasLargeobjectPrivilege, &[T::OID, T::TEXT], T::BOOL),
    session(F::HasLargeobjectPrivilege, &[T::OID, T::OID, T::TEXT], T::BOOL),
];

/// Returns whether a function is one of the large object functions.
pub fn is_large_object_function(function: F) -> bool {
    FUNCTIONS.iter().any(|own| matches!(own.body, Body::Session(tag) if tag == function))
}
