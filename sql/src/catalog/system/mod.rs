//! `pg_catalog` and `information_schema`: relations computed from a [`Catalog`] when they are scanned.
//!
//! Nothing of them is stored. Each relation is a [`SystemView`]: its columns, with Postgres 15's names and
//! types, and a function from a [`SystemContext`] to rows.

mod cluster;
mod domains;
mod empty;
mod extensions;
mod information_schema;
mod listings;
mod operator_classes;
mod privileges;
mod relations;
mod routines;
mod rows;
mod standard_empty;
mod standard_objects;
mod standard_routines;
mod statistics;
mod types;
mod wanted;

pub(super) use cluster::{DEFAULT_TABLESPACE, TABLESPACES};
pub use relations::SEQUENCE_COLUMNS;
pub(super) use routines::{function_arguments, function_result};
pub use routines::{function_by_name, function_by_signature, function_name, function_signature};
pub(super) use types::{LANGUAGES, PSEUDO_TYPES};
pub(crate) use wanted::{RelationKey, wanted_relations};

use storage::TreeId;

use super::snapshot::{INFORMATION_SCHEMA_OID, PG_CATALOG_OID};
use super::{Catalog, Oid, Sequence, SequencePosition};
use crate::engine::EngineTable;
use crate::error::{Result, SqlError};
use crate::functions::EvalContext;
use crate::store::Store;
use crate::types::{DataType, Row};

/// A relation of `pg_catalog` or `information_schema`.
pub struct SystemView {
    /// `pg_class.oid`: Postgres' own for the tables that have a fixed one.
    pub oid: Oid,
    /// Schema.
    pub schema: &'static str,
    /// Name.
    pub name: &'static str,
    /// Columns.
    pub columns: &'static [(&'static str, DataType)],
    /// Computes all rows.
    pub rows: fn(&SystemContext<'_>) -> Result<Vec<Row>>,
}

impl std::fmt::Debug for SystemView {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}.{}", self.schema, self.name)
    }
}

impl SystemView {
    /// Whether Postgres has it as a table rather than a view over tables.
    pub fn is_table(&self) -> bool {
        self.schema == "pg_catalog" && self.oid < 10_000
    }

    /// Whether everyone may read it: `pg_authid` and `pg_shadow` hold passwords, `pg_statistic` values of all tables.
    pub fn readable_by_all(&self) -> bool {
        !matches!(self.name, "pg_authid" | "pg_shadow" | "pg_statistic" | "pg_user_mapping" | "pg_largeobject")
    }

    /// OID of its schema.
    pub fn schema_oid(&self) -> Oid {
        if self.schema == "pg_catalog" { PG_CATALOG_OID } else { INFORMATION_SCHEMA_OID }
    }
}

/// What the rows of a system view are computed from.
pub struct SystemContext<'a> {
    /// The catalog as the statement sees it.
    pub catalog: &'a Catalog,
    /// The engine.
    pub store: &'a dyn Store,
    /// The statement's evaluation context; [`crate::functions::SessionFunctions::system_information`] of its
    /// session answers what is not in the catalog.
    pub eval: &'a EvalContext,
    /// The relations whose rows are asked for, ascending; none: all.
    pub wanted: Option<&'a [Oid]>,
}

impl SystemContext<'_> {
    /// Settings and identity of the session.
    pub fn information(&self) -> &dyn SystemInformation {
        self.eval.session.system_information()
    }

    fn search_path(&self) -> Vec<String> {
        self.information().search_path()
    }

    /// Name of a role, or its OID where it has been dropped.
    fn role_name(&self, oid: Oid) -> String {
        self.catalog.role(oid).map_or_else(|| oid.to_string(), |role| role.name.clone())
    }

    /// Name of the database.
    fn database_name(&self) -> &str {
        self.catalog.database(self.catalog.database_oid()).map_or("", |database| &database.name)
    }
}

/// What only the server knows: sessions, settings, locks. Each list is a snapshot of that moment.
#[allow(unused_variables)]
pub trait SystemInformation: Send + Sync {
    /// Connected sessions, for `pg_stat_activity`.
    fn activity(&self) -> Vec<Activity> {
        Vec::new()
    }
    /// What statements have cost, for `pg_stat_statements`.
    fn statements(&self) -> Vec<StatementTotals> {
        Vec::new()
    }
    /// Tables whose columns are in memory, for `alluvium_columnar_tables`.
    fn columnar_tables(&self) -> Vec<EngineTable> {
        Vec::new()
    }
    /// Transactions that have committed and been rolled back in a database since the server started.
    fn transactions(&self, database: Oid) -> Option<(i64, i64)> {
        None
    }
    /// The value of a setting, as SHOW prints it.
    fn setting(&self, name: &str) -> Result<String> {
        Err(SqlError::unsupported("reading a setting without a session"))
    }
    /// The session's settings, for `pg_settings`.
    fn settings(&self) -> Vec<Setting> {
        Vec::new()
    }
    /// Held and awaited locks, for `pg_locks`.
    fn locks(&self) -> Vec<LockEntry> {
        Vec::new()
    }
    /// The session's prepared statements.
    fn prepared_statements(&self) -> Vec<PreparedStatementEntry> {
        Vec::new()
    }
    /// The session's cursors.
    fn cursors(&self) -> Vec<CursorEntry> {
        Vec::new()
    }
    /// Channels that the session listens to.
    fn listening_channels(&self) -> Vec<String> {
        Vec::new()
    }
    /// Schemas that unqualified names are looked up in.
    fn search_path(&self) -> Vec<String> {
        Vec::new()
    }
    /// The role whose rights count.
    fn current_role(&self) -> Oid {
        super::BOOTSTRAP_ROLE_OID
    }
    /// Whether that role may read a column of a table, or with `None` the whole table.
    fn may_read(&self, table: Oid, column: Option<usize>) -> bool {
        true
    }
    /// 42501 if a relation's name is qualified by a schema that the role may not use.
    fn require_usage(&self, relation_name: &str) -> Result<()> {
        Ok(())
    }
    /// The committed catalog of another database.
    fn catalog_of(&self, database: Oid) -> Result<std::sync::Arc<Catalog>> {
        Err(SqlError::unsupported("reading another database without a session"))
    }
    /// Roughly how many rows a table's tree has by now.
    fn tree_rows(&self, tree: TreeId) -> Option<f64> {
        None
    }
    /// Roughly how many pages a tree has by now.
    fn tree_pages(&self, tree: TreeId) -> Option<f64> {
        None
    }
    /// Where a sequence stands, for the reader of the sequence as a relation.
    fn read_sequence(&self, sequence: Oid) -> Result<SequencePosition> {
        Err(SqlError::unsupported("reading a sequence without a session"))
    }
    /// Where a sequence stands.
    fn sequence_position(&self, sequence: &Sequence) -> Option<SequencePosition> {
        None
    }
}

/// Answers nothing: for contexts without a session.
pub struct NoSystemInformation;

impl SystemInformation for NoSystemInformation {}

/// What all executions of a statement have cost, in milliseconds.
#[derive(Clone, Debug, Default)]
#[allow(missing_docs)]
pub struct StatementTotals {
    pub role: Oid,
    pub database: Oid,
    pub id: i64,
    pub text: std::sync::Arc<str>,
    pub calls: i64,
    pub rows: i64,
    pub total_ms: f64,
    pub least_ms: f64,
    pub most_ms: f64,
    pub mean_ms: f64,
    /// Sum of the squares of what executions differed from the mean.
    pub squares: f64,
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
    pub client_address: Option<std::sync::Arc<crate::types::Inet>>,
    pub client_port: Option<i32>,
    /// Version of the protocol and cipher that encrypt the connection.
    pub encryption: Option<(String, String)>,
    pub backend_start_us: i64,
    pub transaction_start_us: Option<i64>,
    pub query_start_us: Option<i64>,
    pub state_change_us: Option<i64>,
    /// `active`, `idle`, `idle in transaction`, `idle in transaction (aborted)`.
    pub state: String,
    pub wait_event: Option<(String, String)>,
    pub query: String,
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
    /// `relation`, `tuple`, `object` or `advisory`.
    pub kind: String,
    pub database: Option<Oid>,
    pub relation: Option<Oid>,
    /// `classid`, `objid` and `objsubid` of an object or an advisory lock.
    pub object: Option<(u32, u32, i16)>,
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

/// Views of what only the running session has: `pg_prepared_statements` and `pg_cursors`.
pub const SESSION_VIEWS: [Oid; 2] = [12095, 12077];

/// All system views.
static VIEWS: &[&[SystemView]] = &[
    relations::VIEWS,
    types::VIEWS,
    cluster::VIEWS,
    routines::VIEWS,
    operator_classes::VIEWS,
    listings::VIEWS,
    privileges::VIEWS,
    statistics::VIEWS,
    empty::VIEWS,
    extensions::VIEWS,
    information_schema::VIEWS,
    standard_routines::VIEWS,
    standard_objects::VIEWS,
    domains::VIEWS,
    standard_empty::VIEWS,
];

/// All system views.
pub fn views() -> impl Iterator<Item = &'static SystemView> {
    VIEWS.iter().flat_map(|group| group.iter())
}

/// A system view by schema and name.
pub(super) fn find(schema: Oid, name: &str) -> Option<&'static SystemView> {
    if schema != PG_CATALOG_OID && schema != INFORMATION_SCHEMA_OID {
        return None;
    }
    views().find(|view| view.name == name && view.schema_oid() == schema)
}

/// A system view by OID.
pub(super) fn find_by_oid(oid: Oid) -> Option<&'static SystemView> {
    views().find(|view| view.oid == oid)
}
