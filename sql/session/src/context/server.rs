//! [`Server`]: the state that all sessions of one compute share.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::Store;
use alluvium_base::usage::Counters;
use alluvium_catalog::{CatalogManager, Oid, POSTGRES_DATABASE_OID, PlanPeriod};
use alluvium_executor::OperatorMemory;
use alluvium_executor::engine::Engine;
use alluvium_executor::table::RowIds;
use alluvium_monitoring::activity::Activity;
use alluvium_monitoring::audit::AuditLog;
use alluvium_monitoring::copies::RunningCopies;
use alluvium_monitoring::statement_statistics::{CountedStatement, StatementStatistics};
use alluvium_monitoring::usage::UsageStatistics;
use alluvium_notifications::Channels;
use alluvium_storage::spill::{FreeBytes, SpillSpace};
use alluvium_types::functions::system::information::EngineTable;

use super::host::{AccessFile, History, Host, NamedStores, PrimaryLink, ReadPool};
use super::service::{Service, Services};
use crate::features::exported_snapshots::{ExportedSnapshots, SnapshotExports};
use crate::plans::cache::PlanCache;

/// State shared by all sessions of one compute.
pub struct Server {
    /// The storage and transaction engine.
    pub store: Arc<dyn Store>,
    /// Newest catalog of each database.
    pub catalogs: CatalogManager,
    /// Row id counters of tables without primary key.
    pub row_ids: Arc<RowIds>,
    /// Connected sessions.
    pub activity: Activity,
    /// The lock of the thread that writes the record of the roster.
    pub(super) roster_writer: parking_lot::Mutex<()>,
    /// The clock, which returns microseconds since 2000-01-01 UTC.
    pub clock: Arc<dyn Fn() -> i64 + Send + Sync>,
    /// The memory budget for the hash tables of all statements.
    pub operator_memory: Arc<OperatorMemory>,
    /// The directory to which sorts spill.
    pub temporary_directory: Arc<Path>,
    /// When the server started.
    pub started_us: i64,
    /// The cache of repeated statements and their plans.
    pub(crate) plans: PlanCache,
    pub(crate) statements: StatementStatistics,
    pub(crate) usage: UsageStatistics,
    pub(crate) exported_snapshots: Arc<ExportedSnapshots>,
    pub(crate) copies: RunningCopies,
    pub(crate) tid_aliases: alluvium_types::SharedTidAliases,
    /// The channels of LISTEN and NOTIFY.
    pub(crate) channels: Arc<Channels>,
    /// The columnar engine, which runs queries that read much data, if it supports them.
    pub(crate) engine: Option<Arc<dyn Engine>>,
    pub(crate) host: Host,
    /// The default settings of every session. ALTER SYSTEM and the settings of the database and the role override them.
    pub(crate) defaults: Vec<(String, String)>,
    pub(crate) services: Services,
}

impl Server {
    /// Opens the catalog, writing its first objects into an empty store. `clock` gives microseconds since
    /// 2000-01-01 UTC; `temporary_directory` is where sorts and hashes spill.
    ///
    /// The server has no [`Service`] yet. The crate `node` adds all of them.
    pub fn open(
        store: Arc<dyn Store>,
        temporary_directory: PathBuf,
        clock: Arc<dyn Fn() -> i64 + Send + Sync>,
    ) -> Result<Self> {
        Ok(Self {
            catalogs: CatalogManager::open(store.clone())?,
            row_ids: Arc::default(),
            operator_memory: Arc::default(),
            activity: Activity::default(),
            roster_writer: Default::default(),
            started_us: clock(),
            plans: PlanCache::default(),
            statements: StatementStatistics::default(),
            usage: Default::default(),
            channels: Arc::default(),
            exported_snapshots: Default::default(),
            copies: Default::default(),
            tid_aliases: Default::default(),
            engine: None,
            host: Host::default(),
            defaults: Vec::new(),
            services: Services::default(),
            clock,
            temporary_directory: Arc::from(temporary_directory),
            store,
        })
    }

    /// Sets the columnar engine, which runs queries that read much data.
    pub fn with_engine(self, engine: Arc<dyn Engine>) -> Self {
        Self { engine: Some(engine), ..self }
    }

    /// Sets the default value of a setting for all sessions.
    pub fn with_default(mut self, name: &str, value: String) -> Self {
        self.defaults.push((name.to_owned(), value));
        self
    }

    /// Returns the tables of which the columnar engine has copies.
    pub fn columnar_tables(&self) -> Vec<EngineTable> {
        self.engine.as_ref().map_or_else(Vec::new, |engine| engine.tables())
    }

    /// Limits the total memory of the hash tables of all statements.
    pub fn with_operator_memory(self, bytes: usize) -> Self {
        Self { operator_memory: Arc::new(OperatorMemory::new(bytes)), ..self }
    }

    /// Sets the function that reads the free disk space. Without it, only `temp_file_limit` bounds temporary files.
    pub fn with_free_bytes(self, free_bytes: FreeBytes) -> Self {
        Self { host: Host { free_bytes, ..self.host }, ..self }
    }

    /// Creates a space for the temporary files of one session, with the default size limit.
    pub(crate) fn new_spill_space(&self) -> Arc<SpillSpace> {
        SpillSpace::sharing(&*self.temporary_directory, self.host.free_bytes)
    }

    /// Whether a role is a superuser; false for an unknown one.
    pub fn is_superuser(&self, role: &str) -> Result<bool> {
        let catalog = self.catalogs.committed(POSTGRES_DATABASE_OID)?;
        Ok(catalog.role_by_name(role).is_some_and(|role| role.superuser))
    }

    /// Whether a role is a superuser, or can become one by SET ROLE; false for an unknown one.
    pub fn reaches_superuser(&self, role: &str) -> Result<bool> {
        let catalog = self.catalogs.committed(POSTGRES_DATABASE_OID)?;
        let Some(role) = catalog.role_by_name(role) else { return Ok(false) };
        Ok(catalog.roles().any(|other| other.superuser && catalog.is_member(role.oid, other.oid)))
    }

    /// Adds a service, by which another crate extends the server. It panics if the service registers something that
    /// another one has registered.
    pub fn with_service(mut self, service: impl Service) -> Self {
        self.services.add(service);
        self
    }

    /// Returns the service of the type `S`, if the server has it.
    pub fn service<S: Service>(&self) -> Option<&S> {
        self.services.find()
    }

    /// Creates an empty set of exported snapshots, for a transaction in a database.
    pub fn begin_exports(&self, database: Oid) -> SnapshotExports {
        self.exported_snapshots.begin(database)
    }

    /// Sets the file that `pg_hba_file_rules` shows and `pg_reload_conf()` reloads.
    pub fn with_access_file(self, access_file: Option<Arc<dyn AccessFile>>) -> Self {
        Self { host: Host { access_file, ..self.host }, ..self }
    }

    /// Gives the server access to the history of its branch.
    pub fn with_history(self, history: Arc<dyn History>) -> Self {
        Self { host: Host { history: Some(history), ..self.host }, ..self }
    }

    pub(super) fn history(&self, feature: &str) -> Result<&dyn History> {
        self.host
            .history
            .as_deref()
            .ok_or_else(|| SqlError::unsupported(format!("{feature} on a server without history")))
    }

    /// Sets the named object stores of the server.
    pub fn with_stores(self, stores: Arc<dyn NamedStores>) -> Self {
        Self { host: Host { stores: Some(stores), ..self.host }, ..self }
    }

    /// Sets the directory in which COPY TO may write files, as an absolute path. Without a directory, COPY TO writes no
    /// files.
    pub fn with_export_directory(self, export_directory: Option<PathBuf>) -> Self {
        Self { host: Host { export_directory, ..self.host }, ..self }
    }

    /// Sets the replicas to which the server may forward queries.
    pub fn with_read_pool(self, read_pool: Arc<dyn ReadPool>) -> Self {
        Self { host: Host { read_pool: Some(read_pool), ..self.host }, ..self }
    }

    /// Sets the way by which a replica asks its primary about transactions.
    pub fn with_primary(self, primary: Arc<dyn PrimaryLink>) -> Self {
        Self { host: Host { primary: Some(primary), ..self.host }, ..self }
    }

    /// Sets the audit log of the server.
    pub fn with_audit_log(self, audit_log: Option<Arc<dyn AuditLog>>) -> Self {
        Self { host: Host { audit_log, ..self.host }, ..self }
    }

    /// The audit log, if there is one.
    pub fn audit_log(&self) -> Option<&dyn AuditLog> {
        self.host.audit_log.as_deref()
    }

    /// Delivers the notifications of the commits that are now durable. Call this when a commit has become durable.
    pub fn pass_on_notifications(&self) {
        self.channels.pass_on(self.store.durable_lsn());
    }

    /// The plans of clients' statements, without constants. Those of a statement are adjacent, the oldest first.
    pub fn statement_plans(&self) -> Vec<PlanPeriod> {
        self.statements.flush_all();
        self.statements.plans.all()
    }

    /// The counters of some tables and indexes of a database, and the time since which all of its counters have been kept, in
    /// microseconds since 2000-01-01 UTC.
    pub fn relation_usage(&self, database: Oid, relations: &[Oid]) -> (Vec<Counters>, i64) {
        let (counters, reset_us) = self.usage.of_relations(database, relations, &self.catalogs);
        (counters, reset_us.unwrap_or(self.started_us))
    }

    /// The statistics of clients' statements since startup or the last reset.
    pub fn statement_totals(&self) -> Vec<CountedStatement> {
        self.statements.of_clients()
    }

    /// Returns the OID of a database. Fails with 3D000 for an unknown one. May wait for pages.
    pub fn database_oid(&self, database: &str) -> Result<u32> {
        let oid = self.catalogs.committed(POSTGRES_DATABASE_OID)?.database_by_name(database).map(|found| found.oid);
        oid.ok_or_else(|| {
            SqlError::new(SqlState::INVALID_CATALOG_NAME, format!("database \"{database}\" does not exist"))
        })
    }
}
