//! [`SystemInformation`]: the state of a session and of its server that system views read.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::usage::{Counters, DatabaseUsage, IoUsage};
use alluvium_storage::TreeId;
use alluvium_types::TypeLookup;
use alluvium_types::functions::system::access::RuleEntry;
use alluvium_types::functions::system::information::{
    Activity, CopyEntry, CursorEntry, EngineTable, LockEntry, PreparedStatementEntry, SequencePosition, Setting,
    StatementRemovals, StatementTotals, TableAnalyses,
};
use alluvium_types::functions::system::ingest::StoreEntry;
use alluvium_types::functions::system::progress::SchemaChangeEntry;

use super::CatalogAccess;
use crate::Oid;

/// Server state: sessions, settings, locks. Each list is a snapshot of that moment.
pub trait SystemInformation: CatalogAccess {
    /// Connected sessions, for `pg_stat_activity`.
    fn activity(&self) -> Vec<Activity>;
    /// The lines of the file of access rules as it is now, for `pg_hba_file_rules`.
    fn access_rules(&self) -> Result<Vec<RuleEntry>>;
    /// Running schema changes, for `alluvium_schema_changes` and the progress views.
    fn schema_changes(&self) -> Vec<SchemaChangeEntry>;
    /// Returns the named stores (object store locations for COPY) of the cluster.
    fn named_stores(&self) -> Result<Vec<StoreEntry>>;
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
    /// The session's settings, for `pg_settings`.
    fn settings(&self) -> Vec<Setting>;
    /// Held and awaited locks, for `pg_locks`.
    fn locks(&self) -> Result<Vec<LockEntry>>;
    /// The session's prepared statements.
    fn prepared_statements(&self) -> Vec<PreparedStatementEntry>;
    /// The session's cursors.
    fn cursors(&self) -> Vec<CursorEntry>;
    /// The number of triggers that are running, one inside the other.
    fn trigger_depth(&self) -> i32;
    /// The committed catalog of another database.
    fn catalog_of(&self, database: Oid) -> Result<Arc<dyn TypeLookup>>;
    /// Roughly how many rows a table's tree has by now.
    fn tree_rows(&self, tree: TreeId) -> Option<f64>;
    /// The runs of ANALYZE on a table of the session's database, for `pg_stat_user_tables`.
    fn table_analyses(&self, table: Oid) -> Result<TableAnalyses>;
    /// Roughly how many pages a tree has by now.
    fn tree_pages(&self, tree: TreeId) -> Option<f64>;
    /// Returns the current state of a sequence, or `None` if it has been dropped.
    fn sequence_position(&self, sequence: Oid) -> Result<Option<SequencePosition>>;
}
