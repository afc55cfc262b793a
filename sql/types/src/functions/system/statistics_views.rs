//! The functions `pg_stat_get_…` that repeat a part of a statistics view. They give NULL where the view has no row.
//!
//! The number of a backend is its process number.

use crate::DataType as T;
use crate::functions::framework::define::snapshot;
use crate::functions::{ScalarFunction, SnapshotFunction, SnapshotTable, TableBody, TableFunction, ViewColumn};

macro_rules! columns_of_views {
    ($($view:literal by $key:literal: $key_type:ident { $($name:literal => $column:literal: $type:ident,)* })*) => {
        &[$($(
            snapshot($name, &[T::$key_type], T::$type, SnapshotFunction::ViewColumn(
                &ViewColumn { view: $view, key: $key, column: $column, data_type: T::$type },
            )),
        )*)*]
    };
}

/// The functions that return one column of a view.
pub static FUNCTIONS: &[ScalarFunction] = columns_of_views! {
    "pg_stat_activity" by "pid": INT4 {
        "pg_stat_get_backend_activity" => "query": TEXT,
        "pg_stat_get_backend_activity_start" => "query_start": TIMESTAMPTZ,
        "pg_stat_get_backend_client_addr" => "client_addr": INET,
        "pg_stat_get_backend_client_port" => "client_port": INT4,
        "pg_stat_get_backend_dbid" => "datid": OID,
        "pg_stat_get_backend_pid" => "pid": INT4,
        "pg_stat_get_backend_start" => "backend_start": TIMESTAMPTZ,
        "pg_stat_get_backend_userid" => "usesysid": OID,
        "pg_stat_get_backend_wait_event" => "wait_event": TEXT,
        "pg_stat_get_backend_wait_event_type" => "wait_event_type": TEXT,
        "pg_stat_get_backend_xact_start" => "xact_start": TIMESTAMPTZ,
    }
    "pg_stat_database" by "datid": OID {
        "pg_stat_get_db_active_time" => "active_time": FLOAT8,
        "pg_stat_get_db_blk_write_time" => "blk_write_time": FLOAT8,
        "pg_stat_get_db_checksum_failures" => "checksum_failures": INT8,
        "pg_stat_get_db_checksum_last_failure" => "checksum_last_failure": TIMESTAMPTZ,
        "pg_stat_get_db_conflict_all" => "conflicts": INT8,
        "pg_stat_get_db_idle_in_transaction_time" => "idle_in_transaction_time": FLOAT8,
        "pg_stat_get_db_parallel_workers_launched" => "parallel_workers_launched": INT8,
        "pg_stat_get_db_parallel_workers_to_launch" => "parallel_workers_to_launch": INT8,
        "pg_stat_get_db_session_time" => "session_time": FLOAT8,
        "pg_stat_get_db_sessions_abandoned" => "sessions_abandoned": INT8,
        "pg_stat_get_db_sessions_fatal" => "sessions_fatal": INT8,
        "pg_stat_get_db_sessions_killed" => "sessions_killed": INT8,
    }
    "pg_stat_database_conflicts" by "datid": OID {
        "pg_stat_get_db_conflict_bufferpin" => "confl_bufferpin": INT8,
        "pg_stat_get_db_conflict_lock" => "confl_lock": INT8,
        "pg_stat_get_db_conflict_logicalslot" => "confl_active_logicalslot": INT8,
        "pg_stat_get_db_conflict_snapshot" => "confl_snapshot": INT8,
        "pg_stat_get_db_conflict_startup_deadlock" => "confl_deadlock": INT8,
        "pg_stat_get_db_conflict_tablespace" => "confl_tablespace": INT8,
    }
    "pg_stat_all_tables" by "relid": OID {
        "pg_stat_get_total_analyze_time" => "total_analyze_time": FLOAT8,
        "pg_stat_get_total_autoanalyze_time" => "total_autoanalyze_time": FLOAT8,
        "pg_stat_get_total_autovacuum_time" => "total_autovacuum_time": FLOAT8,
        "pg_stat_get_total_vacuum_time" => "total_vacuum_time": FLOAT8,
        "pg_stat_get_tuples_newpage_updated" => "n_tup_newpage_upd": INT8,
    }
    "pg_stat_xact_all_tables" by "relid": OID {
        "pg_stat_get_xact_tuples_newpage_updated" => "n_tup_newpage_upd": INT8,
    }
    "pg_stat_user_functions" by "funcid": OID {
        "pg_stat_get_function_calls" => "calls": INT8,
        "pg_stat_get_function_self_time" => "self_time": FLOAT8,
        "pg_stat_get_function_total_time" => "total_time": FLOAT8,
    }
    "pg_stat_xact_user_functions" by "funcid": OID {
        "pg_stat_get_xact_function_calls" => "calls": INT8,
        "pg_stat_get_xact_function_self_time" => "self_time": FLOAT8,
        "pg_stat_get_xact_function_total_time" => "total_time": FLOAT8,
    }
};

/// The functions that return rows of sessions.
pub static TABLE_FUNCTIONS: &[TableFunction] = &[
    TableFunction {
        name: "pg_stat_get_activity",
        args: &[T::INT4],
        columns: ACTIVITY_COLUMNS,
        body: TableBody::Snapshot(SnapshotTable::PgStatGetActivity),
    },
    TableFunction {
        name: "pg_stat_get_backend_idset",
        args: &[],
        columns: &[("pg_stat_get_backend_idset", T::INT4)],
        body: TableBody::Snapshot(SnapshotTable::PgStatGetBackendIdset),
    },
];

/// The columns of `pg_stat_get_activity`.
pub const ACTIVITY_COLUMNS: &[(&str, T)] = &[
    ("datid", T::OID),
    ("pid", T::INT4),
    ("usesysid", T::OID),
    ("application_name", T::TEXT),
    ("state", T::TEXT),
    ("query", T::TEXT),
    ("wait_event_type", T::TEXT),
    ("wait_event", T::TEXT),
    ("xact_start", T::TIMESTAMPTZ),
    ("query_start", T::TIMESTAMPTZ),
    ("backend_start", T::TIMESTAMPTZ),
    ("state_change", T::TIMESTAMPTZ),
    ("client_addr", T::INET),
    ("client_hostname", T::TEXT),
    ("client_port", T::INT4),
    ("backend_xid", T::XID),
    ("backend_xmin", T::XID),
    ("backend_type", T::TEXT),
    ("ssl", T::BOOL),
    ("sslversion", T::TEXT),
    ("sslcipher", T::TEXT),
    ("sslbits", T::INT4),
    ("ssl_client_dn", T::TEXT),
    ("ssl_client_serial", T::NUMERIC),
    ("ssl_issuer_dn", T::TEXT),
    ("gss_auth", T::BOOL),
    ("gss_princ", T::TEXT),
    ("gss_enc", T::BOOL),
    ("gss_delegation", T::BOOL),
    ("leader_pid", T::INT4),
    ("query_id", T::INT8),
];
