//! Signatures of advisory locks. The session takes them (`session::advisory`).

use super::ScalarFunction;
use super::define::session;
use crate::types::DataType as T;

macro_rules! by_one_key_or_two {
    ($($name:literal -> $result:expr),* $(,)?) => {
        &[$(
            session($name, &[T::INT8], $result).volatile(),
            session($name, &[T::INT4, T::INT4], $result).volatile(),
        )*]
    };
}

/// The signatures.
pub static FUNCTIONS: &[ScalarFunction] = by_one_key_or_two![
    "pg_advisory_lock" -> T::VOID,
    "pg_advisory_lock_shared" -> T::VOID,
    "pg_advisory_xact_lock" -> T::VOID,
    "pg_advisory_xact_lock_shared" -> T::VOID,
    "pg_try_advisory_lock" -> T::BOOL,
    "pg_try_advisory_lock_shared" -> T::BOOL,
    "pg_try_advisory_xact_lock" -> T::BOOL,
    "pg_try_advisory_xact_lock_shared" -> T::BOOL,
    "pg_advisory_unlock" -> T::BOOL,
    "pg_advisory_unlock_shared" -> T::BOOL,
];

/// Gives back all of the session's.
pub static UNLOCK_ALL: &[ScalarFunction] = &[session("pg_advisory_unlock_all", &[], T::VOID).volatile()];
