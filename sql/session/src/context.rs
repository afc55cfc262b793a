//! [`SessionContext`]: the session state shared by statements, functions and system views.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::interrupt::{Interrupt, Login};
use alluvium_base::store::Transaction;
use alluvium_catalog::{Catalog, CatalogChanges, Oid, SequenceSession, TemporaryObjects};
use alluvium_settings::{SettingRole, Settings};
use alluvium_storage::row::RowVersion;
use alluvium_storage::spill::SpillSpace;
use alluvium_syntax::StatementText;
use alluvium_types::functions::EvalContext;
use alluvium_types::functions::system::information::{CursorEntry, PreparedStatementEntry};
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};

use super::monitoring::usage::Source;
use super::notifications::{Announcements, Inbox};
use super::statements::plan_dependencies::{PlanEnvironment, PlanningReads};
use super::transactions::advisory::AdvisoryLocks;
use super::transactions::deferred::Deferred;
use super::{Notice, Server, SessionActivity, Severity};

/// Memory for the notices of a statement that have not been sent. More are dropped.
const MAX_NOTICE_BYTES: usize = 32 << 20;

/// Shared by everything that runs for a session.
pub struct SessionContext {
    /// The compute's shared state.
    pub server: Arc<Server>,
    pub settings: Mutex<Settings>,
    /// Cancel and timeouts.
    pub interrupt: Arc<Interrupt>,
    /// The session as others see it.
    pub activity: Arc<SessionActivity>,
    /// The role that connected.
    pub(super) login_role: SettingRole,
    /// The routines, triggers and security-restricted operations that are running.
    pub(super) frames: super::security::frames::Frames,
    /// OID of the database.
    pub database: Oid,
    /// Values that this session took from sequences.
    pub sequences: Mutex<SequenceSession>,
    /// Catalog changes of the current transaction, and the definitions of temporary objects.
    pub changes: Mutex<CatalogChanges>,
    /// The temporary schema and its ON COMMIT actions.
    pub temporary: TemporaryObjects,
    /// Whether DDL is running, so that definitions may be half changed.
    pub(super) is_in_ddl: AtomicBool,
    /// Its temporary files, with the default bound.
    spill_space: Arc<SpillSpace>,
    state: Mutex<State>,
    /// With their size in bytes.
    notices: Mutex<(Vec<Notice>, usize)>,
    /// See [`SessionContext::without_notices`].
    discards_notices: AtomicBool,
    /// The rows of `pg_prepared_statements` and `pg_cursors`, captured when a statement that reads them starts.
    pub(super) listed: Mutex<(Vec<PreparedStatementEntry>, Vec<CursorEntry>)>,
    /// The running calls of PL/pgSQL.
    pub(super) call_stack: alluvium_plpgsql::CallStack,
    pub(super) instances: super::nested::Instances,
    pub(super) cursors: super::cursors::open_cursors::Cursors,
    /// The large objects that the running transaction has open.
    pub(super) descriptors: Mutex<super::transactions::large_objects::descriptors::Descriptors>,
    /// The session as the server's usage counters know it.
    pub(super) usage: Arc<Source>,
    pub(super) hypothetical: Mutex<super::monitoring::advisor::hypothetical::Hypothetical>,
    /// The statements that PREPARE has made, by name.
    pub(super) sql_statements: Mutex<std::collections::BTreeMap<String, super::statements::prepared::NamedStatement>>,
    /// The environment that statements are planned in.
    environment: Mutex<KnownEnvironment>,
    pub(super) validated_plans: Mutex<super::statements::prepared::ValidatedPlans>,
    /// The last version of the store's catalog for which the database's catalog was found to have been read.
    catalog_read_at: AtomicU64,
    /// The number of constants such as `'now'` that have been read.
    pub(super) clock_reads: AtomicU64,
    /// Session state read by the statement that is being planned.
    planning: Mutex<Option<PlanningReads>>,
    pub(super) advisory: Mutex<AdvisoryLocks>,
    pub(super) audited: super::security::audit::Audited,
    /// Channel actions to apply when the transaction commits.
    pub(super) announcements: Mutex<Announcements>,
    pub(super) inbox: Arc<Inbox>,
    /// Whether the running transaction has exported a snapshot.
    pub(super) has_exported: AtomicBool,
    pub(super) slots: Mutex<super::replication::send::SessionSlots>,
    /// The replication origin that the session has set up.
    pub(super) origin: Mutex<Option<super::replication::origins::SessionOrigin>>,
    /// Whether `alluvium.as_of` has ever had a value.
    pub(super) uses_past: AtomicBool,
    pub(super) past: Mutex<super::transactions::history::PastState>,
    /// This context, for methods that need an [`EvalContext`] and have only a reference.
    pub(super) own: Weak<SessionContext>,
    /// Whether the running transaction has done more than point work.
    pub(super) heavy: AtomicBool,
    /// The steps of vector indexes that the transaction owes. It is heavy if there are any.
    pub(super) owed_steps: Mutex<crate::maintenance::vector_indexes::OwedSteps>,
    /// Whether the session replays a recorded statement, whose names may have come to mean other objects.
    pub(super) is_replay: AtomicBool,
    /// Whether it has written or locked something: others may wait for its end.
    pub(super) holds_locks: AtomicBool,
    /// See [`alluvium_catalog::Database::lock_space`].
    pub(super) lock_space: u64,
    /// Made when the first one is needed.
    pub(super) tid_aliases: OnceLock<alluvium_types::TidAliases>,
    pub(super) generator: alluvium_types::functions::Generator,
    /// The tables of each query that stays open beside other statements.
    pub(super) tables_in_use: Mutex<Vec<Weak<[Oid]>>>,
}

/// The evaluation context in which Bind has read the parameters.
pub(super) struct EarlierEval {
    pub eval: Arc<EvalContext>,
    /// Changes to the settings by then.
    pub settings_changes: u64,
}

/// A plan environment, and the inputs that it was computed from.
struct KnownEnvironment {
    /// Changes to the settings by then.
    changes: u64,
    /// Whether the session had temporary objects.
    has_temporary: bool,
    /// The catalog that has the role's rights; none if the role was a superuser and no catalog was at hand. Only its identity
    /// counts: an idle session must not keep dropped definitions in memory.
    rights: Option<std::sync::Weak<Catalog>>,
    /// The version of the committed catalog in which the role is known to be a superuser.
    superuser_at: Option<u64>,
    now: Arc<PlanEnvironment>,
}

#[derive(Default)]
struct State {
    transaction: Option<Arc<dyn Transaction>>,
    transaction_started_us: i64,
    /// Whether the client's message that has begun the transaction is still running. The two then have one timestamp.
    is_first_message: bool,
    /// The value of `txid_current()`, and the `xmin` of the transaction's rows.
    transaction_number: Option<u64>,
    /// The revision of its new rows: above those of the rows that it has removed.
    first_revision: u32,
    deferred: Deferred,
}

impl SessionContext {
    pub(super) fn new(
        server: Arc<Server>,
        settings: Settings,
        activity: Arc<SessionActivity>,
        login_role: SettingRole,
        database: &alluvium_catalog::Database,
        is_client: bool,
        own: Weak<SessionContext>,
    ) -> Self {
        let spill_space = server.new_spill_space();
        let (database, lock_space) = (database.oid, database.lock_space());
        let now = Arc::new(PlanEnvironment { database, ..PlanEnvironment::default() });
        let environment =
            KnownEnvironment { changes: u64::MAX, has_temporary: false, rights: None, superuser_at: None, now };
        Self {
            environment: Mutex::new(environment),
            validated_plans: Mutex::default(),
            catalog_read_at: AtomicU64::new(u64::MAX),
            clock_reads: AtomicU64::new(0),
            planning: Mutex::default(),
            listed: Mutex::default(),
            sql_statements: Mutex::default(),
            hypothetical: Mutex::default(),
            usage: Source::new(database, is_client, &activity.interrupt, &spill_space),
            cursors: Default::default(),
            descriptors: Mutex::default(),
            instances: Default::default(),
            call_stack: Default::default(),
            has_exported: AtomicBool::new(false),
            slots: Mutex::default(),
            origin: Mutex::default(),
            uses_past: AtomicBool::new(settings.typed().as_of.is_some()),
            past: Mutex::default(),
            own,
            heavy: AtomicBool::new(false),
            owed_steps: Mutex::default(),
            is_replay: AtomicBool::new(false),
            holds_locks: AtomicBool::new(false),
            tid_aliases: OnceLock::new(),
            generator: Default::default(),
            lock_space,
            tables_in_use: Mutex::default(),
            announcements: Mutex::default(),
            inbox: Arc::new(Inbox::new(activity.interrupt.clone(), server.new_spill_space(), server.clock.clone())),
            interrupt: activity.interrupt.clone(),
            temporary: TemporaryObjects::new(activity.process),
            is_in_ddl: AtomicBool::new(false),
            spill_space,
            server,
            settings: Mutex::new(settings),
            activity,
            login_role,
            frames: Default::default(),
            database,
            sequences: Mutex::default(),
            changes: Mutex::default(),
            state: Mutex::default(),
            notices: Mutex::default(),
            discards_notices: AtomicBool::new(false),
            advisory: Mutex::default(),
            audited: Default::default(),
        }
    }

    /// `work_mem` in bytes, and the session's temporary files with the bound that `temp_file_limit` now gives them.
    pub(super) fn work_space(&self) -> (usize, Arc<SpillSpace>) {
        let settings = self.settings.lock();
        let typed = settings.typed();
        let limited = typed.temp_file_limit_bytes.map(|limit_bytes| self.spill_space.with_limit(limit_bytes));
        (typed.work_mem_bytes, limited.unwrap_or_else(|| Arc::clone(&self.spill_space)))
    }

    /// The catalog as the running transaction sees it.
    pub fn catalog(&self) -> Result<Arc<Catalog>> {
        if let Some(reads) = &mut *self.planning.lock() {
            reads.catalog = true;
        }
        let catalog = self.server.catalogs.catalog(self.database, &mut self.changes.lock())?;
        self.require_database(&catalog)?;
        Ok(catalog)
    }

    /// The running transaction.
    pub fn transaction(&self) -> Option<Arc<dyn Transaction>> {
        self.state.lock().transaction.clone()
    }

    /// The deferred constraints of the running transaction. Nothing else of the context may be used while they are held.
    pub(super) fn deferred(&self) -> MappedMutexGuard<'_, Deferred> {
        MutexGuard::map(self.state.lock(), |state| &mut state.deferred)
    }

    /// The number of the running transaction, if it has written a row or asked for one.
    pub(super) fn transaction_number(&self) -> Option<u64> {
        self.state.lock().transaction_number
    }

    /// The number of the running transaction.
    pub(super) fn assign_transaction_number(&self) -> Result<u64> {
        if let Some(number) = self.transaction_number() {
            return Ok(number);
        }
        let number = self.with_numbers(|numbers, source| numbers.allocate(self.activity.process, source))?;
        self.state.lock().transaction_number = Some(number);
        Ok(number)
    }

    /// The version of the running transaction's new rows, once it has removed a row of the version `removed`.
    pub(super) fn row_version(&self, removed: Option<RowVersion>) -> Result<RowVersion> {
        let mut state = self.state.lock();
        if let Some(removed) = removed {
            state.first_revision = state.first_revision.max(removed.revision.wrapping_add(1));
        }
        let (number, revision) = (state.transaction_number, state.first_revision);
        drop(state);
        let writer = match number {
            Some(number) => number as u32,
            // A replica cannot reserve numbers, and writes nothing that another session sees.
            None if self.server.store.is_standby() => RowVersion::FROZEN.writer,
            None => self.assign_transaction_number()? as u32,
        };
        Ok(RowVersion { origin: writer, writer, revision })
    }

    /// Milliseconds until the current transaction has lasted `limit_ms`, and at least 1. One that has not begun has them all.
    pub fn transaction_time_left_ms(&self, limit_ms: u64) -> u64 {
        let started_us = self.activity.now.lock().transaction_started_us;
        let elapsed_ms = started_us.map_or(0, |started_us| ((self.server.clock)() - started_us).max(0) as u64 / 1000);
        limit_ms.saturating_sub(elapsed_ms).max(1)
    }

    pub(super) fn begin_transaction(&self, transaction: Arc<dyn Transaction>) {
        let now = (self.server.clock)();
        let transaction = Some(transaction);
        *self.state.lock() =
            State { transaction, transaction_started_us: now, is_first_message: true, ..State::default() };
        self.heavy.store(false, Ordering::Relaxed);
        self.holds_locks.store(false, Ordering::Relaxed);
        self.activity.now.lock().transaction_started_us = Some(now);
    }

    /// `commit` is the LSN of the commit, which is 0 if it wrote nothing; `None` after a rollback. Returns its changes of the catalog.
    pub(super) fn end_transaction(&self, commit: Option<alluvium_storage::Lsn>) -> CatalogChanges {
        let committed = commit.is_some();
        self.audit_end(0, committed);
        self.end_exports();
        self.close_large_objects();
        let number = std::mem::take(&mut *self.state.lock()).transaction_number;
        if let Some(number) = number {
            self.server.catalogs.transactions().end(self.activity.process, number, commit);
        }
        let changes = self.changes.lock().end(committed);
        if !committed {
            *self.announcements.lock() = Announcements::default();
        }
        self.end_settings(committed);
        self.end_counting();
        let mut now = self.activity.now.lock();
        now.transaction_started_us = None;
        let counts = &mut now.transactions;
        *(if committed { &mut counts.committed } else { &mut counts.rolled_back }) += 1;
        changes
    }

    /// Closes all descriptors of large objects. Only a heavy transaction has any.
    #[inline]
    pub(super) fn close_large_objects(&self) {
        if self.is_heavy() {
            let mut descriptors = std::mem::take(&mut *self.descriptors.lock());
            descriptors.rollback_to(0);
        }
    }

    /// Keeps or undoes the settings of a transaction, or of a group of statements that needed none.
    pub(super) fn end_settings(&self, committed: bool) {
        let changed = self.settings.lock().end_transaction(committed);
        if changed {
            self.settings_changed();
        }
    }

    /// Tells what others look at of the settings, which were possibly changed.
    pub(super) fn settings_changed(&self) {
        let settings = self.settings.lock();
        self.interrupt.set_lock_timeout_ms(settings.typed().lock_timeout_ms);
        self.interrupt.set_deadlock_timeout_ms(settings.typed().deadlock_timeout_ms);
        let mut now = self.activity.now.lock();
        if *now.application_name != *settings.raw("application_name") {
            now.application_name = Arc::from(settings.raw("application_name"));
        }
    }

    pub(super) fn catalog_mark(&self) -> usize {
        self.changes.lock().mark()
    }

    pub(super) fn rollback_catalog_to(&self, mark: usize) {
        self.changes.lock().rollback_to(mark);
    }

    /// The session state that planning reads, besides the catalog. The same `Arc` comes back as long as it is the same.
    pub(super) fn environment(&self) -> Arc<PlanEnvironment> {
        let (changes, was_superuser) = {
            let frame_role = self.frames.role().map(|frame| frame.role);
            let settings = self.settings.lock();
            (settings.changes(), frame_role.unwrap_or(settings.typed().role).superuser)
        };
        let has_temporary = self.temporary.is_used();
        // A superuser may look into every schema, until a change of the catalog takes the attribute away.
        let version = (was_superuser && !self.has_changed_catalog()).then(|| self.server.store.catalog_version());
        if version.is_some()
            && let known = self.environment.lock()
            && (known.changes, known.has_temporary, known.superuser_at) == (changes, has_temporary, version)
        {
            return known.now.clone();
        }
        let at_hand = self.catalog_at_hand();
        let superuser_at =
            version.filter(|_| at_hand.as_ref().is_some_and(|catalog| catalog.is_superuser(self.role())));
        let mut known = self.environment.lock();
        known.superuser_at = superuser_at;
        // While the newest catalog has not been read yet, the rights known so far count: planning reads the catalog first.
        let has_same_rights = match (&at_hand, &known.rights) {
            (Some(now), known) => known.as_ref().is_some_and(|known| known.as_ptr() == Arc::as_ptr(now)),
            (None, known) => known.is_some() || was_superuser,
        };
        if !has_same_rights || (known.changes, known.has_temporary) != (changes, has_temporary) {
            let rights = at_hand.or_else(|| if was_superuser { None } else { self.catalog().ok() });
            let settings = self.settings.lock().read_by_planning();
            let search_path = self.effective_search_path(rights.as_deref());
            let now = PlanEnvironment {
                database: self.database,
                role: self.role(),
                search_path,
                settings,
                transition_tables: self.transition_names(),
            };
            if *known.now != now {
                known.now = Arc::new(now);
            }
            (known.changes, known.has_temporary, known.rights) =
                (changes, has_temporary, rights.as_ref().map(Arc::downgrade));
        }
        known.now.clone()
    }

    /// [`SessionContext::environment`] for a caller that has just taken the catalog, which saves looking it up.
    pub(super) fn environment_in(&self, catalog: &Catalog) -> Arc<PlanEnvironment> {
        let changes = self.settings.lock().changes();
        let has_temporary = self.temporary.is_used();
        let known = self.environment.lock();
        if (known.changes, known.has_temporary) == (changes, has_temporary)
            && known.rights.as_ref().is_some_and(|rights| std::ptr::eq(rights.as_ptr(), catalog))
        {
            return known.now.clone();
        }
        drop(known);
        self.environment()
    }

    /// Has the plan environment computed anew when it is next needed.
    pub(super) fn forget_environment(&self) {
        self.environment.lock().changes = u64::MAX;
    }

    /// Runs `plan`, and returns what it has read of this session.
    pub(super) fn observed<T>(&self, plan: impl FnOnce() -> T) -> (T, PlanningReads) {
        // Planning may evaluate a function that plans a statement of its own.
        let outer = self.planning.lock().replace(PlanningReads::default());
        let planned = plan();
        (planned, std::mem::replace(&mut *self.planning.lock(), outer).unwrap_or_default())
    }

    /// Notes what the statement that is being planned asks for.
    pub(super) fn note_read(&self, note: impl FnOnce(&mut PlanningReads)) {
        if let Some(reads) = &mut *self.planning.lock() {
            note(reads);
        }
    }

    /// Whether the running transaction has changed the catalog.
    pub(super) fn has_changed_catalog(&self) -> bool {
        !self.changes.lock().is_empty()
    }

    /// Whether the newest catalog has been read.
    pub(super) fn is_catalog_at_hand(&self) -> bool {
        let version = self.server.store.catalog_version();
        if self.catalog_read_at.load(Ordering::Relaxed) == version {
            return true;
        }
        let at_hand = self.server.catalogs.version_at_hand(self.database);
        if at_hand >= Some(version) {
            self.catalog_read_at.store(version, Ordering::Relaxed);
        }
        at_hand.is_some()
    }

    /// The catalog, unless it must be read first.
    pub(super) fn catalog_at_hand(&self) -> Option<Arc<Catalog>> {
        self.is_catalog_at_hand().then(|| self.catalog().ok()).flatten()
    }

    /// Runs a routine. Settings that it changes apply to the rest of the calling statement.
    pub(crate) fn with_formats_followed<T>(&self, caller: &EvalContext, run: impl FnOnce() -> T) -> T {
        let before = self.settings.lock().changes();
        let result = run();
        let settings = self.settings.lock();
        if settings.changes() != before {
            caller.formats.change(formats_of(settings.typed()));
        }
        result
    }

    /// Runs `work` with another value of `transaction_timestamp()`.
    pub(super) fn at_transaction_time<T>(&self, time_us: i64, work: impl FnOnce() -> T) -> T {
        let own_us = std::mem::replace(&mut self.state.lock().transaction_started_us, time_us);
        let result = work();
        self.state.lock().transaction_started_us = own_us;
        result
    }

    /// The timestamps of the transaction and of a statement that starts now.
    fn timestamps_us(&self) -> (i64, i64) {
        let (started, is_first_message) = {
            let state = self.state.lock();
            (state.transaction.is_some().then_some(state.transaction_started_us), state.is_first_message)
        };
        let now = started.filter(|_| is_first_message).unwrap_or((self.server.clock)());
        (started.unwrap_or(now), now)
    }

    /// [`SessionContext::eval_context`], made of an earlier one if that is unused and the settings are the same.
    pub(super) fn renew_eval_context(self: &Arc<Self>, earlier: Option<EarlierEval>) -> Arc<EvalContext> {
        let Some(EarlierEval { mut eval, settings_changes }) = earlier else { return self.eval_context() };
        let has_same_settings = self.settings.lock().changes() == settings_changes;
        let Some(unused) = Arc::get_mut(&mut eval).filter(|_| has_same_settings) else { return self.eval_context() };
        (unused.transaction_timestamp_us, unused.statement_timestamp_us) = self.timestamps_us();
        unused.known_catalog.take();
        eval
    }

    /// The evaluation context for a statement that starts now.
    pub fn eval_context(self: &Arc<Self>) -> Arc<EvalContext> {
        let (started, now) = self.timestamps_us();
        let settings = self.settings.lock();
        let typed = settings.typed();
        Arc::new(EvalContext {
            transaction_timestamp_us: started,
            statement_timestamp_us: now,
            clock: self.server.clock.clone(),
            formats: formats_of(typed).into(),
            encoding: typed.client_encoding,
            known_catalog: OnceLock::new(),
            statement: None,
            session: self.clone(),
        })
    }

    /// Notes what the session does, for `pg_stat_activity`.
    pub fn begin_activity(&self, query: &str) {
        /// As much of a statement as `pg_stat_activity` shows, bytes.
        const SHOWN_BYTES: usize = 1024;
        let shown = &query[..query.floor_char_boundary(SHOWN_BYTES)];
        self.state.lock().is_first_message = false;
        let is_nonconforming = self.has_nonconforming_escapes(shown);
        let mut now = self.activity.now.lock();
        now.state = super::ActivityState::Active;
        now.query_started_us = (self.server.clock)();
        if is_nonconforming {
            now.query = StatementText::nonconforming(shown);
        } else if !now.query.is(shown) {
            now.query = StatementText::new(shown);
        }
    }

    /// Tells the store the session's [`Login`], before a serializable transaction takes its snapshot.
    #[cold]
    pub(super) fn identify_transaction(&self) {
        let role = &self.login_role;
        self.interrupt.set_login(Login { database: self.database, role: role.oid, is_superuser: role.superuser });
    }

    /// Whether the client has asked for notices of a severity.
    pub(super) fn is_sent(&self, severity: Severity) -> bool {
        use alluvium_settings::MessageLevel;
        let level = match severity {
            Severity::Debug => MessageLevel::Debug,
            Severity::Log => MessageLevel::Log,
            Severity::Notice => MessageLevel::Notice,
            Severity::Warning => MessageLevel::Warning,
            Severity::Info | Severity::Error | Severity::Fatal => MessageLevel::Error,
        };
        level >= self.settings.lock().typed().client_min_messages
    }

    /// Sends a notice to the client, if its severity is asked for.
    pub fn notify(&self, severity: Severity, notice: SqlError) {
        if !self.is_sent(severity) {
            return;
        }
        if !self.discards_notices.load(Ordering::Relaxed) {
            // The exception for the next holder of a lock does not cover notices.
            self.interrupt.dependencies.require_all();
            self.queue_notice(severity, &notice);
            // The connection then sends what it has for the client, this notice included.
            self.interrupt.announce_output();
        }
    }

    fn queue_notice(&self, severity: Severity, notice: &SqlError) {
        let (notices, bytes) = &mut *self.notices.lock();
        if *bytes >= MAX_NOTICE_BYTES {
            return;
        }
        let fields = notice.fields();
        let texts = [&fields.detail, &fields.hint, &fields.context].into_iter().flatten().chain([&fields.message]);
        *bytes += size_of::<Notice>() + texts.map(String::len).sum::<usize>();
        notices.push(Notice { severity, fields: fields.clone() });
        if *bytes >= MAX_NOTICE_BYTES {
            let warning =
                SqlError::new(SqlState::WARNING, "too many notices: further notices of this statement are suppressed");
            notices.push(Notice { severity: Severity::Warning, fields: warning.fields().clone() });
        }
    }

    /// Runs work that the client has not asked for, and discards its notices.
    pub(crate) fn without_notices<T>(&self, work: impl FnOnce() -> T) -> T {
        let earlier = self.discards_notices.swap(true, Ordering::Relaxed);
        let result = work();
        self.discards_notices.store(earlier, Ordering::Relaxed);
        result
    }

    /// The notices since the last call.
    pub fn take_notices(&self) -> Vec<Notice> {
        let mut notices = self.notices.lock();
        if notices.0.is_empty() { Vec::new() } else { std::mem::take(&mut *notices).0 }
    }

    /// [`SessionContext::take_notices`] for a caller that sends them while their statement runs. `None`: there are notices, but they
    /// [may not leave](SessionContext::may_answer) yet.
    pub fn take_notices_that_may_leave(&self) -> Option<Vec<Notice>> {
        // The queue stays locked during the check, so that no notice with a later dependency can join it.
        let mut notices = self.notices.lock();
        if notices.0.is_empty() {
            return Some(Vec::new());
        }
        self.may_answer().then(|| std::mem::take(&mut *notices).0)
    }
}

/// The settings that the text of values depends on.
pub(super) fn formats_of(typed: &alluvium_settings::Typed) -> alluvium_types::functions::Formats {
    alluvium_types::functions::Formats {
        time_zone: typed.time_zone.clone(),
        date_order: typed.date_order,
        date_format: typed.date_format,
        interval_style: typed.interval_style,
        extra_float_digits: typed.extra_float_digits,
        escapes_bytea: typed.escapes_bytea,
        xml_binary_is_hex: typed.xml_binary_is_hex,
        xml_is_document: typed.xml_is_document,
    }
}
