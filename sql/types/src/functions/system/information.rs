//! Server and session state that functions and system views read: sessions, settings, locks and sizes.

use alluvium_base::error::Result;
use alluvium_base::usage::{Counters, DatabaseUsage, IoUsage};
use alluvium_storage::{Lsn, TreeId};

use crate::{DataType, TypeLookup};

type Oid = u32;

/// The superuser that a new store begins with (`postgres`), as in Postgres.
pub const BOOTSTRAP_ROLE_OID: Oid = 10;

/// Server state: sessions, settings, locks. Each list is a snapshot of that moment.
pub trait SystemInformation: Send + Sync {
    /// Connected sessions, for `pg_stat_activity`.
    fn activity(&self) -> Vec<Activity>;
    /// The lines of the file of access rules as it is now, for `pg_hba_file_rules`.
    fn access_rules(&self) -> Result<Vec<super::access::RuleEntry>>;
    /// Running schema changes, for `alluvium_schema_changes` and the progress views.
    fn schema_changes(&self) -> Vec<super::progress::SchemaChangeEntry>;
    /// Returns the named stores (object store locations for COPY) of the cluster.
    fn named_stores(&self) -> Result<Vec<super::ingest::StoreEntry>>;
    /// The rows of `alluvium_loaded_files`.
    fn loaded_files(&self, table: Oid) -> Result<crate::functions::FunctionRows>;
    /// Running COPY statements, for `pg_stat_progress_copy`.
    fn copies(&self) -> Vec<CopyEntry>;
    /// The rows of `pg_stat_statements`.
    fn statements(&self) -> Vec<StatementTotals>;
    /// The row of `pg_stat_statements_info`.
    fn statement_removals(&self) -> StatementRemovals;
    /// Tables whose columns are in memory, for `alluvium_columnar_tables`.
    fn columnar_tables(&self) -> Vec<EngineTable>;
    /// The counters of a table or an index of the session's database, from the transactions that have ended.
    fn relation_usage(&self, relation: Oid) -> Counters;
    /// The counters of a database.
    fn database_usage(&self, database: Oid) -> DatabaseUsage;
    /// The page reads of all databases.
    fn io_usage(&self) -> IoUsage;
    /// The value of a setting, as SHOW prints it.
    fn setting(&self, name: &str) -> Result<String>;
    /// The session's settings, for `pg_settings`.
    fn settings(&self) -> Vec<Setting>;
    /// Held and awaited locks, for `pg_locks`.
    fn locks(&self) -> Result<Vec<LockEntry>>;
    /// The session's prepared statements.
    fn prepared_statements(&self) -> Vec<PreparedStatementEntry>;
    /// The session's cursors.
    fn cursors(&self) -> Vec<CursorEntry>;
    /// Channels that the session listens to.
    fn listening_channels(&self) -> Vec<String>;
    /// Schemas that unqualified names are looked up in.
    fn search_path(&self) -> Vec<String>;
    /// Returns the role whose privileges currently apply.
    fn current_role(&self) -> Oid;
    /// Whether `session_replication_role` is `replica`.
    fn is_replica_session(&self) -> bool;
    /// Whether `restrict_nonsystem_relation_kind` names views.
    fn restricts_views(&self) -> bool;
    /// Whether `alluvium.check_constraints` is on.
    fn checks_constraints(&self) -> bool;
    /// Whether the running statement applies a change of a subscription. False in the routines that it calls.
    fn is_applying_change(&self) -> bool;
    /// The number of triggers that are running, one inside the other.
    fn trigger_depth(&self) -> i32;
    /// The transition table that a name means in the running trigger function.
    fn transition_table(&self, name: &str) -> Option<TransitionTable>;
    /// The old or new rows of the running trigger with this OID.
    fn transition_rows(&self, trigger: Oid, new: bool) -> Result<crate::functions::FunctionRows>;
    /// The rows of `pg_event_trigger_ddl_commands`.
    fn ddl_commands(&self, eval: &crate::functions::EvalContext) -> Result<Vec<crate::Row>>;
    /// The rows of `pg_event_trigger_dropped_objects`.
    fn dropped_objects(&self) -> Result<Vec<crate::Row>>;
    /// The rows of `pg_get_publication_tables`.
    fn publication_tables(&self, names: &[&str], eval: &crate::functions::EvalContext) -> Result<Vec<crate::Row>>;
    /// Returns whether the current role may read a column of a table, or the whole table if `column` is `None`.
    fn may_read(&self, table: Oid, column: Option<usize>) -> bool;
    /// Fails with 42501 if a relation's name is qualified by a schema that the role may not use.
    fn require_usage(&self, relation_name: &str) -> Result<()>;
    /// The committed catalog of another database.
    fn catalog_of(&self, database: Oid) -> Result<std::sync::Arc<dyn TypeLookup>>;
    /// Roughly how many rows a table's tree has by now.
    fn tree_rows(&self, tree: TreeId) -> Option<f64>;
    /// The runs of ANALYZE on a table of the session's database, for `pg_stat_user_tables`.
    fn table_analyses(&self, table: Oid) -> Result<TableAnalyses>;
    /// Roughly how many pages a tree has by now.
    fn tree_pages(&self, tree: TreeId) -> Option<f64>;
    /// Returns the state of a sequence, for a query that reads the sequence as a relation.
    fn read_sequence(&self, sequence: Oid) -> Result<SequencePosition>;
    /// Returns the current state of a sequence, or `None` if it has been dropped.
    fn sequence_position(&self, sequence: Oid) -> Result<Option<SequencePosition>>;
}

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
