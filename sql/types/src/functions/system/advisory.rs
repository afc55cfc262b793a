//! Signatures of the advisory lock functions. The session implements them (`sql/session/src/functions/locks.rs`).

use crate::DataType as T;
use crate::functions::framework::define::session;
use crate::functions::{ScalarFunction, SessionFunction as F};

macro_rules! by_one_key_or_two {
    ($($name:ident -> $result:expr),* $(,)?) => {
        &[$(
            session(F::$name, &[T::INT8], $result).volatile(),
            session(F::$name, &[T::INT4, T::INT4], $result).volatile(),
        )*]
    };
}

/// The signatures of the advisory lock functions.
pub static FUNCTIONS: &[ScalarFunction] = by_one_key_or_two![
    PgAdvisoryLock -> T::VOID,
    PgAdvisoryLockShared -> T::VOID,
    PgAdvisoryXactLock -> T::VOID,
    PgAdvisoryXactLockShared -> T::VOID,
    PgTryAdvisoryLock -> T::BOOL,
    PgTryAdvisoryLockShared -> T::BOOL,
    PgTryAdvisoryXactLock -> T::BOOL,
    PgTryAdvisoryXactLockShared -> T::BOOL,
    PgAdvisoryUnlock -> T::BOOL,
    PgAdvisoryUnlockShared -> T::BOOL,
];

/// The signature of `pg_advisory_unlock_all`, which releases all session-level advisory locks.
pub static UNLOCK_ALL: &[ScalarFunction] = &[session(F::PgAdvisoryUnlockAll, &[], T::VOID).volatile()];
