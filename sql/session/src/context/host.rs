//! [`Host`]: the resources that the program gives to a server. A server in a test has none of them.

use std::path::PathBuf;
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_catalog::Catalog;
use alluvium_catalog::persistence::transaction_number::TransactionReport;
use alluvium_monitoring::audit::AuditLog;
use alluvium_storage::Lsn;
use alluvium_storage::object::StoreHandle;
use alluvium_storage::spill::FreeBytes;
use alluvium_types::functions::system::access::RuleEntry;
use alluvium_types::functions::system::ingest::StoreEntry;

/// The resources that the host program provides to the SQL server. The `with_…` methods of the server set them.
pub(crate) struct Host {
    /// Reads the free space of the temporary directory.
    pub free_bytes: FreeBytes,
    pub history: Option<Arc<dyn History>>,
    pub stores: Option<Arc<dyn NamedStores>>,
    /// The directory in which COPY TO may write files.
    pub export_directory: Option<PathBuf>,
    pub access_file: Option<Arc<dyn AccessFile>>,
    pub audit_log: Option<Arc<dyn AuditLog>>,
    pub read_pool: Option<Arc<dyn ReadPool>>,
    pub primary: Option<Arc<dyn PrimaryLink>>,
}

impl Default for Host {
    fn default() -> Self {
        Self {
            free_bytes: |_| None,
            history: None,
            stores: None,
            export_directory: None,
            access_file: None,
            audit_log: None,
            read_pool: None,
            primary: None,
        }
    }
}

/// The history of the branch that a server serves. Calls may block, and end when the thread's statement is interrupted.
pub trait History: Send + Sync {
    /// Returns the LSN of the last commit at or before a time, in microseconds since 2000-01-01 UTC. Fails with 72000
    /// if it is no longer kept.
    fn lsn_at(&self, time_us: i64) -> Result<Lsn>;

    /// Checks that the state at an LSN can be read. Fails with 72000 if it is no longer kept, and with 22023 if the durable log ends
    /// before it.
    fn require_readable(&self, lsn: Lsn) -> Result<()>;

    /// Creates a named restore point at the end of the durable log, and returns its LSN. Fails with 42710 if the name
    /// is taken.
    fn create_restore_point(&self, name: &str) -> Result<Lsn>;
}

/// Access to the cluster's named stores, which are object store locations for COPY. No credentials pass through this
/// interface.
pub trait NamedStores: Send + Sync {
    /// Returns all named stores, ordered by name.
    fn list(&self) -> Result<Vec<StoreEntry>>;
    /// Looks up a named store, and opens its object store. `None` means the server's own store. Fails with 42704 if the store has been
    /// removed, and with 42501 if the server's branch may not use it in this way.
    fn open(&self, name: &str, is_export: bool) -> Result<Option<(StoreEntry, StoreHandle)>>;
    /// Returns the current catalog of `main`, if its privileges on stores limit those of this branch.
    fn limiting_catalog(&self) -> Result<Option<Arc<Catalog>>>;
    /// Returns the directory below `exports/` in the server's own store to which the branch writes, unless that is `exports/` itself.
    fn separate_exports(&self) -> Option<String>;
}

/// The file with the rules by which a listener admits clients.
pub trait AccessFile: Send + Sync {
    /// Returns the current lines of the file, which need not be the rules in force. Fails if the file cannot be read.
    fn entries(&self) -> Result<Vec<RuleEntry>>;

    /// Puts the file's rules in force. After an error, the earlier rules remain.
    fn reload(&self) -> Result<()>;
}

/// The way from a replica to the primary of its branch. Calls may block, and end when the thread's statement is interrupted.
pub trait PrimaryLink: Send + Sync {
    /// Returns the answer of the primary's `Server::report_transactions`. Fails with 55000 if no primary answers.
    fn report_transactions(&self, at: Lsn, number: Option<u64>) -> Result<TransactionReport>;
}

/// The read replicas to which a primary forwards queries. Calls may block, and end when the thread's statement is interrupted.
pub trait ReadPool: Send + Sync {
    /// Starts a query on a replica, and returns the parts of its answer. After a failure, they end early. Dropping them cancels the
    /// query. The error is the reason why no replica has accepted it. `gives_up` is called regularly during the query, and ends the
    /// parts early by returning true.
    fn start<'a>(
        &'a self,
        call: PoolCall,
        gives_up: &'a dyn Fn() -> bool,
    ) -> Result<Box<dyn Iterator<Item = Vec<u8>> + 'a>, String>;

    /// Counts the outcome of an attempt to forward a query.
    fn count(&self, outcome: &'static str);
}

/// A query for the [`ReadPool`].
pub struct PoolCall {
    /// The request for `Server::run_forwarded`.
    pub request: Vec<u8>,
    /// The LSN that the replica must have applied.
    pub snapshot: Lsn,
    /// A number for the query's largest table. Queries with the same number prefer the same replica, which has its columnar copy.
    pub affinity: u64,
    /// Whether `alluvium.forward` is `force`.
    pub is_forced: bool,
}
