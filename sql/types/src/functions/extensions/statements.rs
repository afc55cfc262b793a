//! The extension `pg_stat_statements`. Its views are system views, which every database has.

use super::{AvailableExtension, Oids, Presence};
use crate::DataType as T;
use crate::functions::SessionFunction as F;
use crate::functions::framework::define::session;

/// The extension `pg_stat_statements`.
pub static EXTENSION: AvailableExtension = AvailableExtension {
    trusted: false,
    presence: Presence::Implicit,
    functions: &[&[
        session(F::PgStatStatementsReset, &[], T::TIMESTAMPTZ).volatile(),
        session(F::PgStatStatementsReset, &[T::OID], T::TIMESTAMPTZ).volatile(),
        session(F::PgStatStatementsReset, &[T::OID, T::OID], T::TIMESTAMPTZ).volatile(),
        session(F::PgStatStatementsReset, &[T::OID, T::OID, T::INT8], T::TIMESTAMPTZ).volatile(),
        session(F::PgStatStatementsReset, &[T::OID, T::OID, T::INT8, T::BOOL], T::TIMESTAMPTZ).volatile(),
    ]],
    oids: Oids { functions: "pg_stat_statements_reset 9091(oid,oid,int8,bool)", ..Oids::NONE },
    ..AvailableExtension::new(
        "pg_stat_statements",
        "1.12",
        "track planning and execution statistics of all SQL statements executed",
    )
};
