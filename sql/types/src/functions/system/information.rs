//! The records of server and session state that system views show: sessions, settings, locks and sizes.

use alluvium_storage::Lsn;

use crate::DataType;

type Oid = u32;

/// The superuser that a new store begins with (`postgres`), as in Postgres.
pub const BOOTSTRAP_ROLE_OID: Oid = 10;

/// A transition table of a trigger.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TransitionTable {
    pub trigger: Oid,
    /// The table that defines the transition table's columns.
    pub table: Oid,
    /// Whether the transition table holds the new rows rather than the old rows.
    pub new: bool,
}

/// Totals over all executions of a statement; times are in milliseconds.
#[derive(Clone, Debug, Default)]
#[allow(missing_docs)]
pub struct StatementTotals {
    pub role: Oid,
    pub database: Oid,
    pub id: i64,
    /// Whether the statement was run by routines, triggers or referential actions rather than by a client.
    pub is_nested: bool,
    pub text: std::sync::Arc<str>,
    pub calls: i64,
    pub rows: i64,
    pub total_ms: f64,
    /// The shortest time. It is infinite if there has been no execution since the extremes were reset.
    pub least_ms: f64,
    pub most_ms: f64,
    pub mean_ms: f64,
    /// The sum of the squared deviations of the execution times from their mean.
    pub squares: f64,
    pub reads: alluvium_base::page_reads::PageReads,
    pub writes: alluvium_base::log_writes::LogWrites,
    /// The time of the first counted execution, in microseconds since 2000-01-01 UTC.
    pub since_us: i64,
    /// The time at which `least_ms` and `most_ms` were last reset.
    pub extremes_reset_us: Option<i64>,
}

/// The removals of statements from `pg_stat_statements`.
#[derive(Clone, Copy, Debug, Default)]
pub struct StatementRemovals {
    /// The number of times that statements have been evicted for lack of room since the last reset.
    pub evictions: u64,
    /// The last reset of all statements, in microseconds since 2000-01-01 UTC.
    pub reset_us: Option<i64>,
}

impl StatementTotals {
    /// Standard deviation of an execution's time.
    pub fn deviation_ms(&self) -> f64 {
        if self.calls > 0 { (self.squares / self.calls as f64).sqrt() } else { 0.0 }
    }
}

/// A session, as `pg_stat_activity` shows it. Times: microseconds since 2000-01-01 UTC.
#[derive(Clone, Debug, Default)]
#[allow(missing_docs)]
pub struct Activity {
    pub pid: i32,
    pub database: Oid,
    pub role: Oid,
    pub application_name: String,
    pub client_address: Option<std::sync::Arc<crate::Inet>>,
    pub client_port: Option<i32>,
    pub encryption: Option<alluvium_base::connection::Encryption>,
    pub backend_start_us: i64,
    /// The ID of the running transaction, if it has been assigned one.
    pub xid: Option<u32>,
    pub transaction_start_us: Option<i64>,
    pub query_start_us: Option<i64>,
    pub state_change_us: Option<i64>,
    /// `active`, `idle`, `idle in transaction`, `idle in transaction (aborted)`.
    pub state: String,
    pub wait_event: Option<(String, String)>,
    /// The sender's progress, if this is a replication connection.
    pub sender: Option<super::replication::SenderProgress>,
    /// The `backend_type`, if this is one of the server's internal sessions.
    pub worker: Option<&'static str>,
    /// Whether the client is connected through a gateway.
    pub has_gateway: bool,
    /// The reason why the session of a gateway cannot move to another compute.
    pub pin: Option<&'static str>,
    pub query: String,
}

/// A COPY statement, as `pg_stat_progress_copy` shows it.
#[derive(Clone, Debug, Default)]
#[allow(missing_docs)]
pub struct CopyEntry {
    pub process: u32,
    pub database: Oid,
    pub role: Oid,
    /// The OID of the table, or 0 if a query is copied.
    pub table: Oid,
    pub command: &'static str,
    /// `FILE` or `PIPE`.
    pub endpoint: &'static str,
    pub bytes_processed: u64,
    pub bytes_total: u64,
    pub rows_processed: u64,
    pub rows_excluded: u64,
    pub rows_skipped: u64,
}

/// A setting, as `pg_settings` shows it.
#[derive(Clone, Debug, Default)]
#[allow(missing_docs)]
pub struct Setting {
    pub name: String,
    pub value: String,
    pub unit: Option<String>,
    pub category: String,
    pub description: String,
    /// `user`, `superuser`, `postmaster`, `internal` …
    pub context: String,
    /// `bool`, `integer`, `real`, `string`, `enum`.
    pub kind: String,
    /// `default`, `session`, `configuration file` …
    pub source: String,
    pub min: Option<String>,
    pub max: Option<String>,
    pub enum_values: Vec<String>,
    pub boot_value: String,
    pub reset_value: String,
}

/// A lock, as `pg_locks` shows it.
#[derive(Clone, Debug, Default)]
#[allow(missing_docs)]
pub struct LockEntry {
    /// `relation`, `tuple`, `object`, `advisory`, `transactionid` or `virtualxid`.
    pub kind: String,
    pub database: Option<Oid>,
    pub relation: Option<Oid>,
    /// `classid`, `objid` and `objsubid` of an object or an advisory lock.
    pub object: Option<(u32, u32, i16)>,
    /// The ID that a lock of the kind `transactionid` stands for.
    pub transaction: Option<u32>,
    /// The position of the owning transaction among those of its session, or 0 outside a transaction.
    pub ordinal: u64,
    pub pid: i32,
    /// `AccessShareLock` …
    pub mode: String,
    pub granted: bool,
}

/// A prepared statement, as `pg_prepared_statements` shows it.
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub struct PreparedStatementEntry {
    pub name: String,
    pub statement: String,
    pub prepare_time_us: i64,
    pub parameter_types: Vec<DataType>,
    /// The types of the result's columns, or `None` if the statement returns no rows.
    pub result_types: Option<Vec<DataType>>,
    pub from_sql: bool,
    pub generic_plans: i64,
    pub custom_plans: i64,
}

/// A cursor, as `pg_cursors` shows it.
#[derive(Clone, Debug, Default)]
#[allow(missing_docs)]
pub struct CursorEntry {
    pub name: String,
    pub statement: String,
    pub holdable: bool,
    pub binary: bool,
    pub scrollable: bool,
    pub creation_time_us: i64,
}

/// The state of a sequence, as `SELECT last_value, is_called FROM sequence` shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SequencePosition {
    /// The last value that the sequence has returned, or the first value that it will return.
    pub last_value: i64,
    /// Whether `last_value` has been given out.
    pub is_called: bool,
}

/// A table that has a columnar copy, or for which a copy was requested.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EngineTable {
    /// `pg_class.oid`
    pub oid: u32,
    /// The table's name at the time when a query last read it.
    pub name: String,
    /// Columns that queries have asked for: their positions in the table, and their sizes in bytes.
    pub columns: Vec<(usize, usize)>,
    /// The live rows and the bytes of each part of the columnar copy. The segments come first, in row order, followed
    /// by the patches.
    pub segments: Vec<(usize, usize)>,
    /// The number of rows in the table's columnar copy.
    pub rows: usize,
    /// The size of the table's columnar copy, in bytes.
    pub bytes: usize,
    /// The number of bytes of the columnar copy that are in memory. The rest is on local disk.
    pub memory_bytes: usize,
    /// The LSN that the columnar copy reflects, or `None` while there is no copy.
    pub lsn: Option<Lsn>,
    /// The number of rows that have changed since `lsn`, as far as a query has determined.
    pub changed_rows: usize,
    /// The LSN of the copy in the object store, or `None` if it is not stored there.
    pub stored_lsn: Option<Lsn>,
    /// The bytes loaded from the object store when the copy was first requested. 0 if the copy was built from rows.
    pub loaded_bytes: usize,
    /// The reason why the table has no columnar copy.
    pub refusal: Option<String>,
}

/// The runs of ANALYZE on a table since the server started.
#[derive(Clone, Copy, Debug, Default)]
pub struct TableAnalyses {
    /// The number of rows inserted, updated or deleted since the last ANALYZE.
    pub changed_rows: u64,
    /// The runs started by an ANALYZE statement.
    pub manual: AnalyzeRuns,
    /// The runs of automatic ANALYZE in the background.
    pub automatic: AnalyzeRuns,
}

/// The statistics of either the manual or the automatic ANALYZE runs on a table.
#[derive(Clone, Copy, Debug, Default)]
pub struct AnalyzeRuns {
    /// The number of runs.
    pub count: i64,
    /// The end of the last run, in microseconds since 2000-01-01 UTC.
    pub last_us: Option<i64>,
}
