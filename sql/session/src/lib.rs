//! Sessions: the state of a connection between client messages. Statements, transaction blocks, prepared statements,
//! portals, cursors, settings; no sockets. The crate `wire` drives it:
//!
//! ```text
//! Query:    parse_script → for each: run_statement → fetch … → end_statement_group
//! Extended: prepare → bind → describe → fetch … → Sync: end_statement_group
//! ```
//!
//! **Transaction blocks.** Statements outside a block run in an implicit transaction that lasts until
//! [`Session::end_statement_group`] (the end of a Query message, or Sync). A commit leaves its LSN in
//! [`Session::take_commit_lsn`]: the caller awaits its durability before the client hears of it.
//!
//! Statements are planned and run by the runner (`runner`), which statements can call again.
//!
//! Calls block (locks, page misses, long statements): see [`Session::scheduling_class`].
//!
//! # Invariants
//!
//! - The current role, the restriction in force and the running triggers are one stack of frames
//!   (`sql/session/src/security/frames.rs`). Only a guard's drop pops a frame, so an error or a panic cannot leave one behind.
//! - A security-restricted operation runs only the listed kinds of statements (`sql/session/src/nested/utility.rs`). It
//!   defers no check, creates no temporary object, and sees no cursor of its caller. Its own cursors and settings end
//!   with it.
//! - A transaction under `alluvium.as_of` has one time, the catalog of that time and the rights of today
//!   (`sql/session/src/transactions/history.rs`, `sql/catalog/src/snapshot/past.rs`). Its plans are valid for that one catalog.
//! - The statements of a VOLATILE routine each have a snapshot; those of any other borrow the caller's statement and
//!   cannot write (`sql/session/src/nested/mod.rs`). Only a DO or CALL of the client has the session, so only there can a
//!   transaction end. The cursors of its loops then keep their remaining rows.
//! - Every routine runs in a frame with its role and settings (`sql/session/src/routines/frame.rs`), and announces
//!   long work. A STABLE or IMMUTABLE one reads through its caller's statement. CALL evaluates its arguments in a
//!   query that ends before the procedure begins (`sql/session/src/nested/call.rs`).
//! - A query runs only as far as rows are fetched, and keeps its statement until its portal closes. DDL on a table that
//!   an open query of the same session reads gets 55006.
//! - Sessions share one plan cache. An entry is used only while its text, parameter types, role, search path, settings
//!   and the version of each relation are unchanged (`sql/session/src/statements/plan_cache.rs`).
//! - A plan records the catalog lookups that made it (`sql/session/src/statements/plan_dependencies.rs`), including statistics and
//!   names that were not found. It is checked against the catalog of the session that uses it, so uncommitted DDL,
//!   rollback and replicas need no invalidation messages.
//! - Deferred checks and triggers share one log, and run in its order. A check reads the tables as they are when it runs. ROLLBACK TO
//!   SAVEPOINT cuts back the log, and the record of which events have run (`sql/session/src/transactions/deferred.rs`).
//! - Notifications are delivered in commit order, after their commit is durable (`sql/session/src/notifications/mod.rs`).
//!   They stay in the memory and the temporary files of one primary. A listener that falls too far behind is
//!   terminated; no commit fails because of it.

// Tests may read clocks, sleep and draw at random.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

mod auto_traits;
mod context;
mod copy;
mod cursors;
mod format;
mod jobs;
mod maintenance;
mod monitoring;
mod nested;
mod notifications;
mod replication;
mod routines;
mod runner;
mod security;
mod session_functions;
mod statements;
pub mod testing;
mod transactions;
mod triggers;
mod utility;

#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use alluvium_base::error::{ErrorFields, Result, SqlError};
use alluvium_base::store::Store;
use alluvium_catalog::{CatalogManager, POSTGRES_DATABASE_OID};
use alluvium_executor::OperatorMemory;
use alluvium_executor::engine::Engine;
use alluvium_executor::table::RowIds;
use alluvium_storage::Lsn;
use alluvium_storage::spill::{FreeBytes, SpillSpace};
use alluvium_types::functions::system::information::EngineTable;
pub use context::SessionContext;
pub use copy::stores::NamedStores;
pub use format::{Format, Severity, TransactionStatus};
use hashbrown::HashMap;
pub use jobs::{JobRun, JobStatus, Scheduler};
pub use maintenance::auto_analyze::{AnalyzeRound, AutoAnalyzeSettings, AutoAnalyzer};
pub use maintenance::vector_indexes::{Lane, StepRound, VectorStepper};
pub use monitoring::activity::{Activity, ActivityState, Now, SessionActivity, TransactionCounts};
pub use monitoring::advisor::{
    Advice, Advisor, HelpedStatement, Measurement, MissingIndex, UnneededIndex, Verification, VerifiedStatement,
    Workload,
};
pub use monitoring::inspection::{CountedStatement, IndexSize, NamedLock, RunningStatement, TableSize, TableStructure};
pub use monitoring::statement_log::Request;
use monitoring::statement_statistics::StatementStatistics;
pub use notifications::Notification;
pub use replication::apply::{Applier, WorkerSession};
pub use replication::imports::ImportStatus;
pub use replication::send::{ReplicationReply, Sender};
pub use replication::subscriptions::progress::OriginProgress;
pub use replication::subscriptions::{Publisher, RelationName, SubscriptionHost};
pub use security::audit::{AuditEvent, AuditLog, AuditRecord};
pub use security::connect::{AccessFile, ConnectionRequest};
pub use statements::portal::{Fetched, RowSink, SchedulingClass};
pub use statements::prepared::{Described, Prepared};
pub use statements::simple::Columns;
pub use transactions::history::History;

/// State shared by all sessions of one compute.
pub struct Server {
    /// The engine.
    pub store: Arc<dyn Store>,
    /// Newest catalog of each database.
    pub catalogs: CatalogManager,
    /// Row id counters of tables without primary key.
    pub row_ids: Arc<RowIds>,
    /// Connected sessions.
    pub activity: Activity,
    /// Microseconds since 2000-01-01 UTC.
    pub clock: Arc<dyn Fn() -> i64 + Send + Sync>,
    /// The memory budget for the hash tables of all statements.
    pub operator_memory: Arc<OperatorMemory>,
    /// Where sorts spill.
    pub temporary_directory: Arc<Path>,
    /// Reads the free space there.
    free_bytes: FreeBytes,
    /// When the server started.
    pub started_us: i64,
    /// Statements that come again, with their plans.
    plans: statements::plan_cache::PlanCache,
    statements: StatementStatistics,
    usage: monitoring::usage::UsageStatistics,
    samples: monitoring::advisor::samples::Samples,
    exported_snapshots: transactions::snapshots::ExportedSnapshots,
    copies: copy::progress::RunningCopies,
    subscription_host: Option<Arc<dyn SubscriptionHost>>,
    subscription_monitors: replication::subscriptions::status::Monitors,
    active_origins: Arc<replication::origins::ActiveOrigins>,
    /// The jobs of `pg_cron`, as the scheduler has last read them.
    jobs: parking_lot::Mutex<Arc<Vec<JobStatus>>>,
    /// LISTEN and NOTIFY.
    channels: notifications::Channels,
    /// Runs queries that read much, where it can.
    engine: Option<Arc<dyn Engine>>,
    history: Option<Arc<dyn History>>,
    slots: Option<Arc<alluvium_decoding::slots::Slots>>,
    stores: Option<Arc<dyn NamedStores>>,
    export_directory: Option<PathBuf>,
    access_file: Option<Arc<dyn AccessFile>>,
    audit_log: Option<Arc<dyn AuditLog>>,
    /// Settings of every session, below those of ALTER SYSTEM, of its database and of its role.
    defaults: Vec<(String, String)>,
    auto_analyze: AutoAnalyzeSettings,
    step_sessions: maintenance::vector_indexes::StepSessions,
}

impl Server {
    /// Opens the catalog, writing its first objects into an empty store. `clock` gives microseconds since
    /// 2000-01-01 UTC; `temporary_directory` is where sorts and hashes spill.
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
            started_us: clock(),
            plans: statements::plan_cache::PlanCache::default(),
            statements: StatementStatistics::default(),
            usage: Default::default(),
            samples: Default::default(),
            channels: notifications::Channels::default(),
            exported_snapshots: Default::default(),
            copies: Default::default(),
            subscription_host: None,
            subscription_monitors: Default::default(),
            active_origins: Default::default(),
            jobs: Default::default(),
            engine: None,
            history: None,
            slots: None,
            stores: None,
            export_directory: None,
            access_file: None,
            audit_log: None,
            defaults: Vec::new(),
            auto_analyze: AutoAnalyzeSettings::default(),
            step_sessions: Default::default(),
            clock,
            temporary_directory: Arc::from(temporary_directory),
            free_bytes: |_| None,
            store,
        })
    }

    /// The same with an engine for queries that read much.
    pub fn with_engine(self, engine: Arc<dyn Engine>) -> Self {
        Self { engine: Some(engine), ..self }
    }

    /// The same with a default for a setting of all sessions.
    pub fn with_default(mut self, name: &str, value: String) -> Self {
        self.defaults.push((name.to_owned(), value));
        self
    }

    /// The same with other settings for an [`AutoAnalyzer`].
    pub fn with_auto_analyze(self, auto_analyze: AutoAnalyzeSettings) -> Self {
        Self { auto_analyze, ..self }
    }

    /// The tables that the engine for queries that read much has copies of.
    pub fn columnar_tables(&self) -> Vec<EngineTable> {
        self.engine.as_ref().map_or_else(Vec::new, |engine| engine.tables())
    }

    /// The same with a limit to what the hash tables of all statements may take together.
    pub fn with_operator_memory(self, bytes: usize) -> Self {
        Self { operator_memory: Arc::new(OperatorMemory::new(bytes)), ..self }
    }

    /// The same with a way to read the free space of its disk. Without one only `temp_file_limit` bounds temporary files.
    pub fn with_free_bytes(self, free_bytes: FreeBytes) -> Self {
        Self { free_bytes, ..self }
    }

    /// A space for the temporary files of one session, with the default bound.
    fn new_spill_space(&self) -> Arc<SpillSpace> {
        SpillSpace::sharing(&*self.temporary_directory, self.free_bytes)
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
}

/// A notice for the client.
#[derive(Clone, Debug)]
pub struct Notice {
    /// NOTICE or WARNING.
    pub severity: Severity,
    pub fields: ErrorFields,
}

/// One client's session.
pub struct Session {
    context: Arc<SessionContext>,
    block: transactions::block::Block,
    statements: HashMap<String, statements::prepared::NamedStatement>,
    portals: statements::portal_map::PortalMap,
    copy_in: Option<copy::from::CopyInProgress>,
    commit_lsn: Option<Lsn>,
    /// Whether the transaction was asked to be deferrable.
    deferrable: Option<bool>,
    /// The receipt that each commit writes, if the session runs a job.
    receipt: Option<Box<jobs::receipt::Receipt>>,
    failed_files: copy::new_files::FailedFiles,
    /// The running request, if its end may have to be logged.
    logged: Option<monitoring::statement_log::LoggedRequest>,
    uncommitted: Option<monitoring::timing::Uncommitted>,
    /// The version of the catalog up to which the settings have the values of ALTER SYSTEM.
    settings_version: u64,
}

impl Session {
    pub fn context(&self) -> &Arc<SessionContext> {
        &self.context
    }

    /// The LSN of a commit that the client has not been told of; await its durability first.
    pub fn take_commit_lsn(&mut self) -> Option<Lsn> {
        self.commit_lsn.take()
    }

    /// Notices since the last call, those below `client_min_messages` left out.
    pub fn take_notices(&mut self) -> Vec<Notice> {
        self.context.take_notices()
    }

    /// Status for ReadyForQuery.
    pub fn transaction_status(&self) -> TransactionStatus {
        self.block.status()
    }

    /// Ends the session: rolls back, drops its temporary objects and leaves the activity table.
    pub fn close(&mut self) {
        self.receipt = None;
        self.count_without_commit();
        self.portals.clear();
        self.context.cursors.retain(|_| false);
        self.copy_in = None;
        self.abort_transaction();
        self.drop_temporary_objects();
        self.context.close_slots();
        *self.context.origin.lock() = None;
        self.context.instances.clear();
        self.context.server.subscription_monitors.end_holds(self.context.activity.process);
        self.context.unlock_all();
        self.context.stop_listening_to_all();
        self.context.server.usage.leave(&self.context.usage, &self.context.server.catalogs);
        self.context.server.activity.leave(self.context.activity.process);
    }

    pub(crate) fn notify(&self, severity: Severity, notice: SqlError) {
        self.context.notify(severity, notice);
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.close();
    }
}
