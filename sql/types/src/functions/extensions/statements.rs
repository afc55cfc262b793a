//! The extension `pg_stat_statements`. Its view is a system view, which every database has.

use super::{AvailableExtension, Oids, Presence};
use crate::DataType as T;
use crate::functions::SessionFunction as F;
use crate::functions::framework::define::session;

/// The extension `pg_stat_statements`.
pub static EXTENSION: AvailableExtension = AvailableExtension {
    trusted: false,
    presence: Presence::Implicit,
    functions: &[&[
        session(F::PgStatStatementsReset, &[], T::VOID).volatile(),
        session(F::PgStatStatementsReset, &[T::OID, T::OID, T::INT8], T::VOID).volatile(),
    ]],
    oids: Oids { functions: "pg_stat_statements_reset 9091(oid,oid,int8)", ..Oids::NONE },
    ..AvailableExtension::new(
        "pg_stat_statements",
        "1.10",
        "track planning and execution statistics of all SQL statements executed",
    )
};
