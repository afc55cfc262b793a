//! [`SessionContext`]: the state of a session that its statements, functions and system views share. It is divided by lifetime.
//!
//! | part | lasts |
//! |---|---|
//! | [`Server`] | as long as the compute |
//! | [`ConnectionState`], [`Caches`] | from the login to the end of the session |
//! | [`TransactionState`] | from BEGIN to COMMIT or ROLLBACK |
//! | [`StatementState`] | while a statement runs |
//!
//! [`lifecycle`] has all transitions. Nothing in this module plans or runs a statement, and no other module has methods of the context.

mod answers;
mod auto_traits;
pub(crate) mod budget;
pub(crate) mod checked_trees;
pub(crate) mod connection;
mod current_reads;
mod environment;
pub(crate) mod forwarding;
pub(crate) mod frames;
mod history;
pub(crate) mod host;
pub(crate) mod identity;
pub(crate) mod lifecycle;
pub(crate) mod mobility;
mod nonconforming;
pub(crate) mod prospect;
mod recovery;
mod roster;
pub(crate) mod server;
pub(crate) mod service;
mod statement;
mod templates;
mod timeouts;
mod transaction;
mod transaction_reports;
mod transaction_summary;

use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use alluvium_base::budget::Event;
use alluvium_base::error::Result;
use alluvium_base::interrupt::{Interrupt, Login};
use alluvium_catalog::reach::dispatcher_for;
use alluvium_catalog::{Catalog, HeldCatalog, Oid};
use alluvium_executor::Resources;
use alluvium_monitoring::activity::{ActivityState, SessionActivity};
use alluvium_monitoring::usage::SessionUsage;
use alluvium_settings::{SettingRole, Settings};
use alluvium_storage::spill::SpillSpace;
use alluvium_syntax::StatementText;
use alluvium_types::functions::EvalContext;
use alluvium_types::{Datum, Row};
use parking_lot::Mutex;

use self::checked_trees::CheckedTrees;
use self::connection::{Caches, ConnectionState};
use self::server::Server;
use self::service::SessionExtension;
use self::statement::StatementState;
use self::timeouts::TimerSource;
use self::transaction::TransactionState;
use self::transaction_summary::TransactionSummary;
use crate::features::portal::Portal;
use crate::features::settings::{OptionalFeature, SettingsGuard};
use crate::plans::prepared::NamedStatement;

/// The session state that is shared by everything that runs for the session.
pub struct SessionContext {
    /// The compute's shared state.
    pub server: Arc<Server>,
    /// The parts of the server that executions refer to.
    pub(crate) resources: Arc<Resources>,
    /// The server's clock, behind a reference count that only this session changes.
    clock: Arc<dyn Fn() -> i64 + Send + Sync>,
    /// The interrupt flag for cancellation and timeouts.
    pub interrupt: Arc<Interrupt>,
    /// The state of the session that other sessions can see.
    pub activity: Arc<SessionActivity>,
    /// The role that connected.
    pub login_role: SettingRole,
    /// OID of the database.
    pub database: Oid,
    /// The bits that make the OID of a relation the key of its lock: see [`alluvium_catalog::Database::lock_space`].
    pub lock_space: u64,
    /// The trees that `alluvium_check()` reads. It is set only in the session of [`Server::verify`].
    pub(crate) verified_trees: OnceLock<CheckedTrees>,
    /// Whether the compute is a replica. No session outlives a promotion.
    is_on_replica: bool,
    /// The state that outlasts transactions.
    pub connection: ConnectionState,
    pub(crate) caches: Caches,
    /// The state of the running transaction; `None` between transactions.
    transaction: Mutex<Option<TransactionState>>,
    transaction_summary: TransactionSummary,
    /// The source of timers for `transaction_timeout`. Only the session of a connection has one.
    transaction_timers: OnceLock<TimerSource>,
    pub(crate) statement: StatementState,
    /// The [`prospect::CommitProspect`] of the client's statement.
    commit_prospect: AtomicU8,
    /// This context, for methods that need an [`EvalContext`] and have only a reference.
    pub(crate) own: Weak<SessionContext>,
}

impl SessionContext {
    pub(crate) fn new(
        server: Arc<Server>,
        settings: Settings,
        activity: Arc<SessionActivity>,
        login_role: SettingRole,
        database: &alluvium_catalog::Database,
        is_client: bool,
        own: Weak<SessionContext>,
    ) -> Self {
        let clock = server.clock.clone();
        Self {
            resources: Arc::new(Resources {
                store: server.store.clone(),
                row_ids: server.row_ids.clone(),
                operator_memory: Arc::new(server.operator_memory.for_session()),
            }),
            clock: Arc::new(move || clock()),
            verified_trees: OnceLock::new(),
            connection: ConnectionState::new(&server, &activity, settings, is_client),
            caches: Caches::new(database.oid),
            transaction: Mutex::default(),
            transaction_summary: TransactionSummary::default(),
            transaction_timers: OnceLock::new(),
            statement: StatementState::default(),
            commit_prospect: AtomicU8::default(),
            interrupt: activity.interrupt.clone(),
            database: database.oid,
            lock_space: database.lock_space(),
            is_on_replica: server.store.is_standby(),
            server,
            activity,
            login_role,
            own,
        }
    }

    /// Locks the settings. A caller that changes them calls [`SessionContext::settings_changed`] afterwards.
    #[inline]
    pub fn settings(&self) -> SettingsGuard<'_> {
        self.connection.settings.lock()
    }

    /// Returns whether the settings turn an optional feature on. This takes no lock.
    #[inline]
    pub fn uses(&self, feature: OptionalFeature) -> bool {
        self.connection.settings.uses(feature)
    }

    /// Returns the state that a service (a crate that extends the server) keeps in this session. The state is created
    /// at the first call.
    pub fn extension<E: SessionExtension + Default>(&self) -> Arc<E> {
        self.connection.extensions.get_or_create()
    }

    /// Marks the session as one that replays recorded statements. A superuser then runs no query from a text, and no routine of an ordinary role.
    pub fn begin_replay(&self) {
        self.connection.is_replay.store(true, Ordering::Relaxed);
    }

    /// The counters of tables, indexes and databases as this session sees them.
    pub(crate) fn usage(&self) -> SessionUsage<'_> {
        let server = &self.server;
        SessionUsage {
            statistics: &server.usage,
            catalogs: &server.catalogs,
            sessions: &server.activity,
            source: &self.connection.usage,
            activity: &self.activity,
        }
    }

    /// Returns `work_mem` in bytes, and the session's temporary files, limited by the current `temp_file_limit`.
    pub fn work_space(&self) -> (usize, Arc<SpillSpace>) {
        if !self.uses(OptionalFeature::TemporaryFileLimit) {
            return (self.connection.settings.work_mem_bytes(), Arc::clone(&self.connection.spill_space));
        }
        let settings = self.settings();
        let typed = settings.typed();
        let limited =
            typed.temp_file_limit_bytes.map(|limit_bytes| self.connection.spill_space.with_limit(limit_bytes));
        (typed.work_mem_bytes, limited.unwrap_or_else(|| Arc::clone(&self.connection.spill_space)))
    }

    /// The catalog as the running transaction sees it.
    pub fn catalog(&self) -> Result<Arc<Catalog>> {
        self.statement.note_read(|reads| reads.catalog = true);
        let catalog = self.server.catalogs.catalog(self.database, &mut self.connection.changes.lock())?;
        self.require_database(&catalog)?;
        Ok(catalog)
    }

    /// Returns the same catalog as [`SessionContext::catalog`], usually without a write to memory that other sessions use.
    #[inline]
    pub(crate) fn held_catalog(&self) -> Result<HeldCatalog> {
        self.statement.note_read(|reads| reads.catalog = true);
        let catalog = self.server.catalogs.held_catalog(self.database, &mut self.connection.changes.lock())?;
        self.require_database(&catalog)?;
        Ok(catalog)
    }

    /// Applies the timeouts and publishes `application_name`, after the settings may have changed.
    pub fn settings_changed(&self) {
        self.follow_transaction_timeout();
        let settings = self.settings();
        self.interrupt.set_lock_timeout_ms(settings.typed().lock_timeout_ms);
        self.interrupt.set_deadlock_timeout_ms(settings.typed().deadlock_timeout_ms);
        self.interrupt.set_logs_lock_waits(settings.typed().log.lock_waits);
        let mut now = self.activity.now.lock();
        if *now.application_name != *settings.raw("application_name") {
            now.application_name = Arc::from(settings.raw("application_name"));
        }
    }

    /// Whether the running transaction has changed the catalog.
    pub fn has_changed_catalog(&self) -> bool {
        !self.connection.changes.lock().is_empty()
    }

    /// Whether the newest catalog has been read.
    pub(crate) fn is_catalog_at_hand(&self) -> bool {
        let version = self.server.store.catalog_version();
        if self.caches.catalog_read_at.load(Ordering::Relaxed) == version {
            return true;
        }
        let at_hand = self.server.catalogs.version_at_hand(self.database);
        if at_hand >= Some(version) {
            self.caches.catalog_read_at.store(version, Ordering::Relaxed);
        }
        at_hand.is_some()
    }

    /// Returns the catalog if it is already loaded.
    pub(crate) fn catalog_at_hand(&self) -> Option<HeldCatalog> {
        self.is_catalog_at_hand().then(|| self.held_catalog().ok()).flatten()
    }

    /// Runs a routine. Settings that it changes apply to the rest of the calling statement.
    pub(crate) fn with_formats_followed<T>(&self, caller: &EvalContext, run: impl FnOnce() -> T) -> T {
        let before = self.connection.settings.changes();
        let result = run();
        let settings = self.settings();
        if settings.changes() != before {
            caller.formats.change(formats_of(settings.typed()));
        }
        result
    }

    /// The evaluation context for a statement that starts now.
    pub fn eval_context(self: &Arc<Self>) -> Arc<EvalContext> {
        let (started, now) = self.timestamps_us();
        let settings = self.settings();
        let typed = settings.typed();
        let session = dispatcher_for(self.clone());
        let mut eval = EvalContext::new(session, self.clock.clone(), formats_of(typed), typed.client_encoding);
        eval.set_timestamps(started, now);
        if let Some(forwarded) = self.statement.forwarded.get() {
            forwarded.confine(&mut eval);
        }
        Arc::new(eval)
    }

    /// Gives a new portal its serial number and its creation time.
    #[inline]
    pub(crate) fn stamp_portal(&self, portal: &mut Portal) {
        portal.number = self.connection.portals.take_number();
        portal.made_us = Some((self.server.clock)());
    }

    /// Records the query that the session is starting, for `pg_stat_activity`.
    pub fn begin_activity(&self, query: &str) {
        /// The maximum length of a statement in `pg_stat_activity`, in bytes.
        const SHOWN_BYTES: usize = 1024;
        let shown = &query[..query.floor_char_boundary(SHOWN_BYTES)];
        self.transaction_summary.end_first_message();
        let is_nonconforming = self.has_nonconforming_escapes(shown);
        let now_us = (self.server.clock)();
        self.interrupt.usage.begin_statement(now_us);
        self.interrupt.budget.note(Event::StatementBegins);
        let mut now = self.activity.enter_state(ActivityState::Active, now_us);
        now.query_started_us = now_us;
        now.has_ended_transaction = false;
        if is_nonconforming {
            now.query = StatementText::nonconforming(shown);
        } else if !now.query.is(shown) {
            now.query = StatementText::new(shown);
        }
    }

    /// Passes the session's `Login` to the store, before a serializable transaction takes its snapshot.
    #[cold]
    pub(crate) fn identify_transaction(&self) {
        let role = &self.login_role;
        self.interrupt.set_login(Login { database: self.database, role: role.oid, is_superuser: role.superuser });
    }

    /// Runs SHOW for one setting, or for all if `name` is `None`. `is_idle` means that no transaction is running.
    pub(crate) fn show(&self, name: Option<&str>, is_idle: bool) -> Result<Vec<Row>> {
        let rows = if let Some(name) = name.map(str::to_ascii_lowercase) {
            // Outside a transaction they are those of the next one.
            let name = match name.as_str() {
                "transaction_isolation" if is_idle => "default_transaction_isolation",
                "transaction_read_only" if is_idle && !self.server.store.is_standby() => {
                    "default_transaction_read_only"
                }
                "transaction_deferrable" if is_idle => "default_transaction_deferrable",
                name => name,
            };
            vec![vec![Datum::text(self.show_setting(name)?)]]
        } else {
            let reads_all = self.reads_all_settings()?;
            self.settings()
                .all(reads_all)
                .map(|(definition, value)| {
                    vec![Datum::text(definition.name), Datum::text(value), Datum::text(definition.description)]
                })
                .collect()
        };
        Ok(rows)
    }

    /// Returns a statement that PREPARE has made. Fails with 26000 when there is none. A function reaches only these
    /// statements, so that it cannot replace one that the client's driver has prepared.
    pub(crate) fn sql_statement(&self, name: &str) -> Result<Arc<NamedStatement>> {
        let found = self.connection.named_statements.lock().get(name).filter(|named| named.from_sql).cloned();
        found.ok_or_else(|| crate::plans::prepared::missing_statement(name))
    }
}

/// The settings that the text of values depends on.
pub(crate) fn formats_of(typed: &alluvium_settings::Typed) -> alluvium_types::functions::Formats {
    alluvium_types::functions::Formats {
        time_zone: typed.time_zone.clone(),
        date_order: typed.date_order,
        date_format: typed.date_format,
        interval_style: typed.interval_style,
        extra_float_digits: typed.extra_float_digits,
        escapes_bytea: typed.escapes_bytea,
        xml_binary_is_hex: typed.xml_binary_is_hex,
        xml_is_document: typed.xml_is_document,
        currency_symbol: typed.currency_symbol,
    }
}
