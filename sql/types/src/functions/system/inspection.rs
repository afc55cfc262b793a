//! Functions with which tools inspect sequences, indexes, types and the server, and with which they restore statistics.

use alluvium_base::error::{Result, SqlError, SqlState};

use crate::functions::framework::define::{int4, oid, scalar, session};
use crate::functions::{ScalarFunction, SessionFunction as F, SessionTable, SnapshotTable, TableBody, TableFunction};
use crate::text::encoding;
use crate::{BaseType, DataType as T, Datum};

const ANY: T = T::new(BaseType::Any);
const TEXTS: T = T::array_of(BaseType::Text);

/// The signatures of the scalar functions.
pub static FUNCTIONS: &[ScalarFunction] =
    &[
        session(F::PgBasetype, &[T::REGTYPE], T::REGTYPE),
        session(F::PgClearAttributeStats, &[T::TEXT, T::TEXT, T::TEXT, T::BOOL], T::VOID).nullable().volatile(),
        session(F::PgClearRelationStats, &[T::TEXT, T::TEXT], T::VOID).nullable().volatile(),
        session(F::PgCurrentLogfile, &[], T::TEXT).volatile(),
        session(F::PgCurrentLogfile, &[T::TEXT], T::TEXT).volatile(),
        session(F::PgFilenodeRelation, &[T::OID, T::OID], T::REGCLASS),
        session(F::PgIndexColumnHasProperty, &[T::REGCLASS, T::INT4, T::TEXT], T::BOOL),
        session(F::PgIndexHasProperty, &[T::REGCLASS, T::TEXT], T::BOOL),
        session(F::PgIndexamHasProperty, &[T::OID, T::TEXT], T::BOOL),
        session(F::PgIsolationTestSessionIsBlocked, &[T::INT4, T::array_of(BaseType::Int4)], T::BOOL).volatile(),
        session(F::PgRestoreAttributeStats, &[ANY], T::BOOL).variadic().nullable().volatile(),
        session(F::PgRestoreRelationStats, &[ANY], T::BOOL).variadic().nullable().volatile(),
        session(F::PgSettingsGetFlags, &[T::TEXT], TEXTS),
        // No multixact is ever made, so the next one is always the first. The catalogs show that one or 0 as their oldest.
        scalar("mxid_age", &[T::XID], T::INT4, |_, args| {
            Ok(Datum::Int4(1_u32.wrapping_sub(oid(&args[0])?.max(1)).cast_signed()))
        })
        .stable(),
        scalar("pg_encoding_max_length", &[T::INT4], T::INT4, |_, args| {
            Ok(encoding::name_of(int4(&args[0])?)
                .map_or(Datum::Null, |name| Datum::Int4(longest_character_bytes(name))))
        }),
        scalar("pg_lsn_cmp", &[T::PG_LSN, T::PG_LSN], T::INT4, |_, args| Ok(Datum::Int4(args[0].cmp(&args[1]) as i32))),
        scalar("pg_lsn_larger", &[T::PG_LSN, T::PG_LSN], T::PG_LSN, |_, args| {
            Ok(std::cmp::max(&args[0], &args[1]).clone())
        }),
        scalar("pg_lsn_smaller", &[T::PG_LSN, T::PG_LSN], T::PG_LSN, |_, args| {
            Ok(std::cmp::min(&args[0], &args[1]).clone())
        }),
        scalar("pg_numa_available", &[], T::BOOL, |_, _| Ok(Datum::Bool(false))).stable(),
        // Only `stats_fetch_consistency = snapshot` would take a snapshot of all statistics.
        scalar("pg_stat_get_snapshot_timestamp", &[], T::TIMESTAMPTZ, |_, _| Ok(Datum::Null)).stable(),
        scalar("pg_xact_commit_timestamp", &[T::XID], T::TIMESTAMPTZ, |_, args| commit_timestamp(&args[0])).volatile(),
    ];

/// Defines a strict function whose record the session computes.
const fn record(
    name: &'static str,
    tag: SessionTable,
    args: &'static [T],
    columns: &'static [(&'static str, T)],
) -> TableFunction {
    TableFunction { name, args, columns, body: TableBody::Session(tag) }
}

/// The signatures of the functions that return one record.
pub static RECORD_FUNCTIONS: &[TableFunction] = &[
    record(
        "pg_get_sequence_data",
        SessionTable::PgGetSequenceData,
        &[T::REGCLASS],
        &[("last_value", T::INT8), ("is_called", T::BOOL)],
    ),
    record(
        "pg_identify_object_as_address",
        SessionTable::PgIdentifyObjectAsAddress,
        &[T::OID, T::OID, T::INT4],
        &[("type", T::TEXT), ("object_names", TEXTS), ("object_args", TEXTS)],
    ),
    record(
        "pg_sequence_parameters",
        SessionTable::PgSequenceParameters,
        &[T::OID],
        &[
            ("start_value", T::INT8),
            ("minimum_value", T::INT8),
            ("maximum_value", T::INT8),
            ("increment", T::INT8),
            ("cycle_option", T::BOOL),
            ("cache_size", T::INT8),
            ("data_type", T::OID),
        ],
    ),
    TableFunction {
        name: "pg_last_committed_xact",
        args: &[],
        columns: &[("xid", T::XID), ("timestamp", T::TIMESTAMPTZ), ("roident", T::OID)],
        body: TableBody::Plain(|_, _| no_commit_timestamps()),
    },
    TableFunction {
        name: "pg_xact_commit_timestamp_origin",
        args: &[T::XID],
        columns: &[("timestamp", T::TIMESTAMPTZ), ("roident", T::OID)],
        body: TableBody::Plain(|_, args| {
            Ok(Box::new(std::iter::once(Ok(vec![commit_timestamp(&args[0])?, Datum::Null]))))
        }),
    },
];

/// The signatures of the functions that return sets.
pub static TABLE_FUNCTIONS: &[TableFunction] = &[
    TableFunction {
        name: "pg_get_loaded_modules",
        args: &[],
        columns: &[("module_name", T::TEXT), ("version", T::TEXT), ("file_name", T::TEXT)],
        body: TableBody::Plain(|_, _| Ok(Box::new(std::iter::empty()))),
    },
    TableFunction {
        name: "pg_tablespace_databases",
        args: &[T::OID],
        columns: &[("pg_tablespace_databases", T::OID)],
        body: TableBody::Snapshot(SnapshotTable::PgTablespaceDatabases),
    },
];

/// Returns whether PostgreSQL declares the table function of this name to return one record instead of a set.
pub fn returns_record(name: &str) -> bool {
    matches!(name, "pg_get_object_address" | "pg_identify_object" | "pg_input_error_info")
        || RECORD_FUNCTIONS.iter().any(|function| function.name == name)
        || super::replication::returns_one_row(name)
}

/// Answers as PostgreSQL does with `track_commit_timestamp = off`. The bootstrap and frozen IDs never have a timestamp.
fn commit_timestamp(xid: &Datum) -> Result<Datum> {
    match xid {
        Datum::Oid(0) => {
            Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, "cannot retrieve commit timestamp for transaction 0"))
        }
        Datum::Oid(1 | 2) | Datum::Null => Ok(Datum::Null),
        _ => no_commit_timestamps(),
    }
}

fn no_commit_timestamps<R>() -> Result<R> {
    let error = SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, "could not get commit timestamp data");
    Err(error.with_hint("The configuration parameter \"track_commit_timestamp\" is always off."))
}

fn longest_character_bytes(encoding: &str) -> i32 {
    match encoding {
        "EUC_TW" | "UTF8" | "MULE_INTERNAL" | "GB18030" => 4,
        "EUC_JP" | "EUC_CN" | "EUC_KR" | "EUC_JIS_2004" | "JOHAB" => 3,
        "SJIS" | "BIG5" | "GBK" | "UHC" | "SHIFT_JIS_2004" => 2,
        _ => 1,
    }
}
