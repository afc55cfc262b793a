//! Functions whose answer depends on the session: settings, sequences, identity, other sessions.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use alluvium_base::blocking;
use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::interrupt::InterruptReason;
use alluvium_base::store::{TableLockMode, WaitPolicy};
use alluvium_base::usage::{Counters, DatabaseUsage, IoUsage};
use alluvium_catalog::temporary::is_temporary_oid;
use alluvium_catalog::{Catalog, Privilege, Relation, Sequence, TEMPORARY_SCHEMA_PREFIX};
use alluvium_settings::{DEFINITIONS, Kind, Scope, Settings};
use alluvium_storage::TreeId;
use alluvium_storage::row::RowVersion;
use alluvium_storage::spill::SpillSpace;
use alluvium_syntax::Disclosure;
use alluvium_types::data_type::custom::Elements;
use alluvium_types::functions::framework::define::string;
use alluvium_types::functions::system::index_advice::AdviceCall;
use alluvium_types::functions::system::information::{
    Activity, CursorEntry, EngineTable, LockEntry, PreparedStatementEntry, SequencePosition, Setting, StatementTotals,
    SystemInformation, TableAnalyses,
};
use alluvium_types::functions::system::large_object::is_large_object_function;
use alluvium_types::functions::system::replication::{OriginEntry, ReplicationFunction, SlotEntry};
use alluvium_types::functions::system::subscription_status::SubscriptionStatus;
use alluvium_types::functions::{EvalContext, FunctionRows, Routine, SessionFunction as F, SessionFunctions};
use alluvium_types::{BaseType, DataType, Datum, Inet, Parts, TypeLookup};

use super::transactions::advisory::wait_event;
use super::{ActivityState, SessionActivity, SessionContext};

impl SessionFunctions for SessionContext {
    fn interrupt(&self) -> Option<&alluvium_base::interrupt::Interrupt> {
        Some(&self.interrupt)
    }

    fn call_routine(self: Arc<Self>, routine: &Routine, args: &[Datum], context: &EvalContext) -> Result<Datum> {
        self.with_formats_followed(context, || self.clone().call_function(routine, args, context))
    }

    fn open_routine(self: Arc<Self>, routine: &Routine, args: &[Datum], context: &EvalContext) -> Result<FunctionRows> {
        self.with_formats_followed(context, || self.clone().open_function(routine, args, context))
    }

    fn open_query(self: Arc<Self>, sql: &str, context: &EvalContext) -> Result<(Vec<DataType>, FunctionRows)> {
        self.open_text(sql, context)
    }

    fn sort_space(&self) -> Result<(usize, Arc<SpillSpace>)> {
        Ok(self.work_space())
    }

    fn validate_function(self: Arc<Self>, oid: u32) -> Result<()> {
        self.check_function(oid)
    }

    fn functions_were_read(&self, name: &str) {
        self.note_read(|reads| reads.functions.push(name.into()));
    }

    fn call(&self, function: F, args: &[Datum], context: &EvalContext) -> Result<Datum> {
        match (function, args) {
            (F::Nextval, [Datum::Oid(oid)]) => {
                self.require_on_sequence(*oid, &[Privilege::Usage, Privilege::Update])?;
                self.nextval(*oid).map(Datum::Int8)
            }
            (F::IdentityNextval, [Datum::Oid(oid)]) => self.nextval(*oid).map(Datum::Int8),
            (F::Currval, [Datum::Oid(oid)]) => {
                let sequence = self.sequence(*oid)?;
                self.require_on_sequence(*oid, &[Privilege::Usage, Privilege::Select])?;
                self.sequences.lock().currval(&sequence).map(Datum::Int8)
            }
            (F::Lastval, []) => {
                let catalog = self.catalog()?;
                let last = self.sequences.lock().last_used();
                if let Some(oid) = last.filter(|oid| catalog.sequence(*oid).is_some()) {
                    self.require_on_sequence(oid, &[Privilege::Usage, Privilege::Select])?;
                }
                self.sequences.lock().lastval(|oid| catalog.sequence(oid).is_some()).map(Datum::Int8)
            }
            (F::Setval, [Datum::Oid(oid), Datum::Int8(value), rest @ ..]) => {
                let is_called = !matches!(rest, [Datum::Bool(false)]);
                self.require_on_sequence(*oid, &[Privilege::Update])?;
                self.setval(*oid, SequencePosition { last_value: *value, is_called }).map(Datum::Int8)
            }
            (F::CurrentUser | F::User | F::CurrentRole, []) => self.role_name(self.role()).map(Datum::text),
            (F::SessionUser, []) => self.role_name(self.session_role()).map(Datum::text),
            (F::CurrentDatabase | F::CurrentCatalog, []) => Ok(Datum::text(&self.activity.database)),
            (F::CurrentSchema, []) => {
                let catalog = self.catalog()?;
                let path = self.search_path().into_iter().filter(|name| !name.starts_with(TEMPORARY_SCHEMA_PREFIX));
                let existing = path.into_iter().find(|name| catalog.schema_oid(name).is_some());
                Ok(existing.map_or(Datum::Null, Datum::text))
            }
            (F::CurrentSchemas, [Datum::Bool(implicit)]) => {
                let catalog = self.catalog()?;
                let mut path = self.search_path();
                path.retain(|name| {
                    catalog.schema_oid(name).is_some() && (*implicit || !name.starts_with(TEMPORARY_SCHEMA_PREFIX))
                });
                if *implicit && !path.iter().any(|name| name == "pg_catalog") {
                    let temporary = path.first().is_some_and(|name| name.starts_with(TEMPORARY_SCHEMA_PREFIX));
                    path.insert(usize::from(temporary), "pg_catalog".to_owned());
                }
                let elements: Vec<_> = path.into_iter().map(Datum::text).collect();
                Ok(Parts::of(elements)?.into_list(DataType::NAME))
            }
            (F::Version, []) => Ok(Datum::text(format!(
                "PostgreSQL {} (Alluvium {})",
                alluvium_settings::definitions::SERVER_VERSION,
                env!("CARGO_PKG_VERSION")
            ))),
            (F::CurrentQuery, []) => Ok(Datum::text(self.activity.now.lock().query.show(Disclosure::Whole))),
            (F::PgStatStatementsReset, ids) => {
                self.catalog()?.require_built_in_call(self.role(), function.name(), ids.len())?;
                let id = |at: usize| match ids.get(at) {
                    Some(Datum::Oid(oid)) => i64::from(*oid),
                    Some(Datum::Int8(id)) => *id,
                    _ => 0,
                };
                self.server.statements.reset([id(0), id(1), id(2)]);
                self.server.samples.reset([id(0), id(1), id(2)]);
                Ok(Datum::Null)
            }
            (F::PgStatReset | F::PgStatResetShared | F::PgStatResetSingleTableCounters, _) => {
                self.reset_usage(function, args)
            }
            // The counts of every transaction are visible when it has ended, so there is nothing to force.
            (F::PgStatClearSnapshot | F::PgStatForceNextFlush, []) => Ok(self.clear_usage_snapshot()),
            (F::AlluviumForgetFile, [Datum::Oid(table), Datum::Text(url)]) => {
                self.forget_file(*table, url).map(Datum::Bool)
            }
            (F::AlluviumHome, []) => self.home().map(Datum::text),
            (F::AlluviumInvoker, []) => self.role_name(self.invoker()).map(Datum::text),
            (F::AlluviumSkipFiles, [Datum::Oid(table), Datum::Array(urls)]) => {
                self.skip_files(*table, &urls.elements).map(Datum::Int8)
            }
            (F::PgBackendPid, []) => Ok(Datum::Int4(self.activity.process as i32)),
            (F::CurrentSetting, [Datum::Text(name), rest @ ..]) => match self.settings.lock().show(name) {
                Ok(value) => Ok(Datum::text(value)),
                Err(_) if matches!(rest, [Datum::Bool(true)]) => Ok(Datum::Null),
                Err(error) => Err(error),
            },
            (F::SetConfig, [Datum::Null, ..]) => {
                Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "SET requires parameter name"))
            }
            (F::SetConfig, [Datum::Text(name), value, local]) => {
                let scope = if matches!(local, Datum::Bool(true)) { Scope::Local } else { Scope::Session };
                self.set_setting(name, string(value).ok(), scope)?;
                self.settings_changed();
                let settings = self.settings.lock();
                context.formats.change(crate::context::formats_of(settings.typed()));
                settings.show(name).map(Datum::text)
            }
            (F::TxidCurrent | F::PgCurrentXactId | F::TxidCurrentIfAssigned | F::PgCurrentXactIdIfAssigned, [])
            | (F::TxidCurrentSnapshot | F::PgCurrentSnapshot | F::TxidStatus | F::PgXactStatus | F::Age, _) => {
                self.transaction_information(function, args, context)
            }
            (F::PgCurrentWalLsn | F::PgCurrentWalFlushLsn | F::PgCurrentWalInsertLsn | F::PgCreateRestorePoint, _)
                if self.server.store.is_standby() =>
            {
                let error = SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, "recovery is in progress");
                Err(error.with_hint("WAL control functions cannot be executed during recovery."))
            }
            (F::PgCurrentWalLsn | F::PgCurrentWalInsertLsn, []) => Ok(Datum::PgLsn(self.server.store.visible_lsn().0)),
            (F::PgCurrentWalFlushLsn, []) => Ok(Datum::PgLsn(self.server.store.durable_lsn().0)),
            (F::PgLastWalReplayLsn | F::PgLastWalReceiveLsn | F::PgLastXactReplayTimestamp, [])
            | (F::PgIsWalReplayPaused | F::PgGetWalReplayPauseState, []) => self.recovery_information(function),
            (F::PgCreateRestorePoint, [Datum::Text(name)]) => self.create_restore_point(name),
            (F::AlluviumHold, [Datum::Text(name)]) => self.hold_subscription(name, None),
            (F::AlluviumHold, [Datum::Text(name), Datum::PgLsn(until)]) => {
                self.hold_subscription(name, Some(alluvium_storage::Lsn(*until)))
            }
            (F::AlluviumRelease, [Datum::Text(name)]) => self.release_subscription(name),
            (F::PgDropReplicationSlot, [name]) => self.drop_replication_slot(string(name)?),
            (
                F::PgReplicationOriginAdvance
                | F::PgReplicationOriginCreate
                | F::PgReplicationOriginDrop
                | F::PgReplicationOriginOid
                | F::PgReplicationOriginProgress
                | F::PgReplicationOriginSessionIsSetup
                | F::PgReplicationOriginSessionProgress
                | F::PgReplicationOriginSessionReset
                | F::PgReplicationOriginSessionSetup
                | F::PgReplicationOriginXactReset
                | F::PgReplicationOriginXactSetup,
                _,
            ) => self.call_origin_function(function, args),
            (F::PgEventTriggerTableRewriteOid, []) => {
                Ok(Datum::Oid(self.rewrite_of_event("pg_event_trigger_table_rewrite_oid")?.0))
            }
            (F::PgEventTriggerTableRewriteReason, []) => {
                Ok(Datum::Int4(self.rewrite_of_event("pg_event_trigger_table_rewrite_reason")?.1))
            }
            (F::PgExportSnapshot, []) => self.export_snapshot(),
            (F::PgIsInRecovery, []) => Ok(Datum::Bool(self.server.store.is_standby())),
            (F::PgPostmasterStartTime, []) => Ok(Datum::Timestamptz(self.server.started_us)),
            (F::PgConfLoadTime, []) => self.configuration_time(),
            (F::PgReloadConf, []) => self.reload_configuration(),
            (F::PgCancelBackend, [Datum::Int4(process)]) => self.signal(*process, InterruptReason::UserCancel),
            (F::PgTerminateBackend, [Datum::Int4(process), Datum::Int8(wait_ms)]) => self.terminate(*process, *wait_ms),
            (F::PgTerminateBackend, [Datum::Int4(process)]) => self.signal(*process, InterruptReason::Shutdown),
            (F::PgNotify, [channel, payload]) => {
                let text = |value: &Datum| string(value).unwrap_or_default().to_owned();
                self.announce(&text(channel), &text(payload))?;
                Ok(Datum::text(""))
            }
            (F::PgLogicalEmitMessage, [Datum::Bool(is_transactional), prefix, content]) => {
                self.emit_message(*is_transactional, prefix, content)
            }
            (F::PgNotificationQueueUsage, []) => Ok(Datum::Float8(self.notification_usage())),
            (F::PgSleep, [Datum::Float8(seconds)]) => self.sleep(*seconds),
            (F::PgSleepFor, [Datum::Interval(length)]) => self.sleep(length.span_us() as f64 / 1e6),
            (F::PgSleepUntil, [Datum::Timestamptz(end)]) => {
                self.sleep(end.saturating_sub((self.server.clock)()) as f64 / 1e6)
            }
            (F::InetClientAddr, []) => Ok(client_of(&self.activity).0.map_or(Datum::Null, Datum::Inet)),
            (F::InetClientPort, []) => Ok(client_of(&self.activity).1.map_or(Datum::Null, Datum::Int4)),
            (F::InetServerAddr, []) => Ok(Inet::with_port(&self.activity.server).0.map_or(Datum::Null, Datum::Inet)),
            (F::InetServerPort, []) => Ok(Inet::with_port(&self.activity.server).1.map_or(Datum::Null, Datum::Int4)),
            (F::PgBlockingPids, [Datum::Int4(process)]) => {
                Ok(Parts::of(self.blockers_of(*process))?.into_list(DataType::INT4))
            }
            (F::ObjDescription, [Datum::Oid(oid), Datum::Text(class)]) if &**class == "pg_largeobject" => {
                self.large_object_comment(*oid)
            }
            _ if is_large_object_function(function) => self.call_large_object_function(function, args, context),
            _ => match self.advisory(function, args)? {
                Some(answer) => Ok(answer),
                None => {
                    let (catalog, path) = (self.catalog()?, self.search_path());
                    let answer = alluvium_catalog::functions::information_functions::call(
                        function, args, &catalog, &path, context,
                    )?;
                    let is_sql = function.name().starts_with("pg_get_") && function != F::PgGetUserbyid;
                    Ok(if is_sql { self.printed_definition(answer) } else { answer })
                }
            },
        }
    }

    fn relation_oid(&self, name: &str) -> Result<Option<u32>> {
        let catalog = self.server.catalogs.catalog(self.database, &mut self.changes.lock())?;
        let found = find_relation(&catalog, name, &self.search_path())?;
        self.note_read(|reads| reads.names.push((Box::from(name), found)));
        Ok(found)
    }

    fn types_catalog(&self) -> Option<Arc<dyn TypeLookup>> {
        self.note_read(|reads| reads.types = true);
        // A type may be named while the changes are being read.
        let mut changes = self.changes.try_lock()?;
        Some(self.server.catalogs.catalog(self.database, &mut changes).ok()?)
    }

    fn check_domain(&self, value: &Datum, domain: u32, elements: Elements, context: &EvalContext) -> Result<()> {
        alluvium_executor::table::check_domain_by_oid(value, domain, elements, context)
    }

    fn checks_domains_of(&self, owner: u32) -> Result<bool> {
        Ok(self.checks_constraints() && (!self.frames.is_restoring() || self.catalog()?.acts_as(owner, self.role())))
    }

    fn notice(&self, notice: SqlError) {
        self.notify(super::Severity::Notice, notice);
    }

    fn generator(&self) -> Option<&alluvium_types::functions::Generator> {
        Some(&self.generator)
    }

    #[expect(clippy::disallowed_methods, reason = "the aliases of two sessions must differ, also in tests")]
    fn tid_aliases(&self) -> Option<&alluvium_types::TidAliases> {
        Some(
            self.tid_aliases.get_or_init(|| alluvium_types::TidAliases::new(rand::RngCore::next_u64(&mut rand::rng()))),
        )
    }

    fn new_row_version(&self) -> Result<RowVersion> {
        self.row_version(None)
    }

    fn note_removed_row(&self, version: RowVersion) -> Result<()> {
        self.row_version(Some(version)).map(drop)
    }

    fn clock_was_read(&self) {
        self.note_read(|reads| reads.clock = true);
        self.clock_reads.fetch_add(1, Ordering::Relaxed);
    }

    fn clock_reads(&self) -> u64 {
        self.clock_reads.load(Ordering::Relaxed)
    }

    fn relation_name(&self, oid: u32) -> Option<String> {
        let catalog = self.catalog().ok()?;
        let relation = catalog.relation_by_oid(oid)?;
        if catalog.is_visible(oid, &self.search_path()) {
            return Some(alluvium_types::text::quote_identifier(relation.name()));
        }
        let schema = catalog.schema_name(relation.schema())?;
        let (schema, name) =
            (alluvium_types::text::quote_identifier(schema), alluvium_types::text::quote_identifier(relation.name()));
        Some(format!("{schema}.{name}"))
    }

    fn require_schema_usage(&self, name: &str) -> Result<()> {
        self.catalog()?.require_usage_of_name(self.role(), name)
    }

    fn object_oid(&self, kind: BaseType, name: &str) -> Result<Option<u32>> {
        let parts = alluvium_types::text::split_qualified_name(name)?;
        let [name] = parts.as_slice() else {
            return Err(SqlError::new(SqlState::INVALID_NAME, "invalid name syntax"));
        };
        let catalog = self.catalog()?;
        Ok(match kind {
            BaseType::Regnamespace => catalog.schema_oid(name),
            BaseType::Regrole => catalog.role_by_name(name).map(|role| role.oid),
            _ => None,
        })
    }

    fn object_name(&self, kind: BaseType, oid: u32) -> Option<String> {
        let catalog = self.catalog().ok()?;
        let name = match kind {
            BaseType::Regnamespace => catalog.schema_name(oid)?,
            BaseType::Regrole => &catalog.role(oid)?.name,
            _ => return None,
        };
        Some(alluvium_types::text::quote_identifier(name))
    }

    fn as_owner(&self, owner: u32, run: &mut dyn FnMut() -> Result<()>) -> Result<()> {
        self.maintain_as(owner, run)
    }

    fn as_index_owner(&self, owner: u32, run: &mut dyn FnMut() -> Result<()>) -> Result<()> {
        self.compute_entry_as(owner, run)
    }

    fn vector_settings(&self) -> alluvium_types::functions::VectorSettings {
        SessionContext::vector_settings(self)
    }

    fn check_routine(self: Arc<Self>, routine: u32, context: &EvalContext) -> Result<Vec<alluvium_types::Row>> {
        self.routine_runner()?.problems_of_routine(routine, context)
    }

    fn vector_recall(
        self: Arc<Self>,
        index: u32,
        samples: i32,
        neighbours: i32,
        context: &EvalContext,
    ) -> Result<Vec<alluvium_types::Row>> {
        self.measure_recall(index, (samples, neighbours), context)
    }

    fn index_advice(
        self: Arc<Self>,
        call: AdviceCall,
        args: &[Datum],
        context: &EvalContext,
    ) -> Result<Vec<alluvium_types::Row>> {
        self.answer_advice(call, args, context)
    }

    fn owe_vector_step(&self, table: u32, index: u32) {
        self.owe_step(table, index);
    }

    fn require_unrestricted(&self, action: &str) -> Result<()> {
        SessionContext::require_unrestricted(self, action)
    }

    fn vacate_database(&self, database: u32, force: bool) -> Result<usize> {
        self.vacate(database, force)
    }

    fn open_replication(
        &self,
        function: ReplicationFunction,
        args: &[Datum],
        context: &EvalContext,
    ) -> Result<FunctionRows> {
        self.call_replication(function, args, context)
    }

    fn check(&self, relation: Option<u32>, context: &EvalContext) -> Result<Vec<alluvium_types::Row>> {
        SessionContext::check(self, relation, context)
    }

    fn system_information(&self) -> &dyn SystemInformation {
        self
    }
}

/// Address and port of a session's client.
fn client_of(session: &SessionActivity) -> (Option<Arc<Inet>>, Option<i32>) {
    Inet::with_port(&session.client)
}

/// The relation that the text of a regclass literal means.
pub(super) fn find_relation(catalog: &Catalog, text: &str, search_path: &[String]) -> Result<Option<u32>> {
    let relation = match alluvium_types::text::split_qualified_name(text)?.as_slice() {
        [name] => catalog.relation(None, name, search_path),
        [schema, name] => catalog.relation(Some(schema), name, search_path),
        // With the name of this database before it.
        [_, _, _] => catalog.relation_by_text(text, search_path),
        _ => None,
    };
    let composite = || {
        Some(
            catalog
                .custom_type(catalog.type_of_text(text, search_path).filter(|found| !found.array)?.custom)?
                .composite()?
                .relation,
        )
    };
    Ok(relation.map(|relation| relation.oid()).or_else(composite))
}

impl SessionContext {
    fn sequence(&self, oid: u32) -> Result<Arc<alluvium_catalog::Sequence>> {
        let catalog = self.catalog()?;
        match catalog.relation_by_oid(oid) {
            Some(Relation::Sequence(sequence)) => Ok(sequence),
            Some(other) => {
                Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{}\" is not a sequence", other.name())))
            }
            None => Err(SqlError::new(SqlState::UNDEFINED_TABLE, format!("relation with OID {oid} does not exist"))),
        }
    }

    fn position_of(&self, sequence: &Sequence) -> Result<SequencePosition> {
        if is_temporary_oid(sequence.oid) {
            return Ok(self.changes.lock().temporary().sequences.position(sequence));
        }
        let (store, counters) = (&*self.server.store, self.catalog()?.counters());
        match self.transaction().filter(|transaction| store.is_standby() || transaction.reads_history()) {
            Some(transaction) => sequence.logged_position(store, &*transaction.begin_query()?, counters),
            None => self.server.catalogs.sequences().position(store, counters, sequence),
        }
    }

    /// A sequence that is about to move. ALTER SEQUENCE copies the position, so a value drawn beside it would be drawn again.
    fn locked_sequence(&self, oid: u32) -> Result<Arc<Sequence>> {
        if !is_temporary_oid(oid)
            && let Some(transaction) = self.transaction()
        {
            transaction.lock_table(self.lock_space | u64::from(oid), TableLockMode::RowExclusive, WaitPolicy::Block)?;
        }
        self.sequence(oid)
    }

    fn nextval(&self, oid: u32) -> Result<i64> {
        let (sequence, catalog) = (self.locked_sequence(oid)?, self.catalog()?);
        if is_temporary_oid(oid) {
            return self.changes.lock().temporary().sequences.nextval(&sequence, &mut self.sequences.lock());
        }
        self.require_writable("nextval()")?;
        let server = &self.server;
        let mut session = self.sequences.lock();
        server.catalogs.sequences().nextval(&*server.store, catalog.counters(), &sequence, &mut session)
    }

    pub(crate) fn setval(&self, oid: u32, position: SequencePosition) -> Result<i64> {
        let (sequence, catalog) = (self.locked_sequence(oid)?, self.catalog()?);
        if is_temporary_oid(oid) {
            return self.changes.lock().temporary().sequences.setval(&sequence, position, &mut self.sequences.lock());
        }
        self.require_writable("setval()")?;
        let server = &self.server;
        let mut session = self.sequences.lock();
        server.catalogs.sequences().setval(&*server.store, catalog.counters(), &sequence, position, &mut session)
    }

    /// 25006 in a read-only transaction.
    pub(crate) fn require_writable(&self, function: &str) -> Result<()> {
        if !self.transaction().is_some_and(|transaction| transaction.options().read_only) {
            return Ok(());
        }
        let message = format!("cannot execute {function} in a read-only transaction");
        Err(SqlError::new(SqlState::READ_ONLY_SQL_TRANSACTION, message))
    }

    /// 42501 unless the role has one of these privileges on a sequence.
    fn require_on_sequence(&self, oid: u32, enough: &[Privilege]) -> Result<()> {
        self.catalog()?.require_one_of(self.role(), oid, enough)
    }

    /// Sleeps on the waker of the session's interrupt: a cancel ends it at once.
    fn sleep(&self, seconds: f64) -> Result<Datum> {
        /// The watchdog's request to give a worker away takes effect only at a poll.
        const POLL_US: u64 = 200_000;
        if seconds.is_nan() || seconds <= 0.0 {
            return Ok(Datum::text(""));
        }
        let _wait = self.interrupt.waiting(alluvium_base::interrupt::Wait::Sleep);
        let waker = blocking::waker();
        self.interrupt.set_waker(Some(Box::new(move || waker.wake_by_ref())));
        let microseconds = |seconds: f64| (seconds * 1e6) as i64;
        let end_us = (self.server.clock)().saturating_add(microseconds(seconds));
        let result = loop {
            if let Err(error) = self.interrupt.check() {
                break Err(error);
            }
            let left_us = end_us.saturating_sub((self.server.clock)());
            match u64::try_from(left_us) {
                Ok(left_us) if left_us > 0 => blocking::park(std::time::Duration::from_micros(left_us.min(POLL_US))),
                _ => break Ok(Datum::text("")),
            }
        };
        self.interrupt.set_waker(None);
        result
    }
}

impl SystemInformation for SessionContext {
    fn current_role(&self) -> u32 {
        self.role()
    }

    fn checks_constraints(&self) -> bool {
        self.settings.lock().typed().checks_constraints
    }

    fn is_replica_session(&self) -> bool {
        self.settings.lock().typed().is_replica_session
    }

    fn is_applying_change(&self) -> bool {
        self.frames.is_apply()
    }

    fn replication_origins(&self) -> Result<Vec<OriginEntry>> {
        self.stored_origins()?.list()
    }

    fn subscriptions(&self) -> Result<Vec<SubscriptionStatus>> {
        self.server.subscription_statuses()
    }

    fn is_subscription_detached(&self, subscription: u32) -> Result<bool> {
        self.catalog()?.subscription(subscription).map_or(Ok(false), |found| self.server.is_detached(found))
    }

    fn trigger_depth(&self) -> i32 {
        self.frames.trigger_depth() as i32
    }

    fn transition_table(&self, name: &str) -> Option<alluvium_types::functions::system::information::TransitionTable> {
        self.transition_names().into_iter().find(|(known, _)| known == name).map(|(_, table)| table)
    }

    fn ddl_commands(&self, eval: &EvalContext) -> Result<Vec<alluvium_types::Row>> {
        self.commands_of_event(eval)
    }

    fn dropped_objects(&self) -> Result<Vec<alluvium_types::Row>> {
        self.drops_of_event()
    }

    fn publication_tables(&self, name: &str, eval: &EvalContext) -> Result<Vec<alluvium_types::Row>> {
        let (catalog, search_path) = (self.catalog()?, SystemInformation::search_path(self));
        alluvium_catalog::stored::Deparser { catalog: &catalog, search_path: &search_path, eval }
            .publication_tables(name)
    }

    fn transition_rows(&self, trigger: u32, new: bool) -> Result<alluvium_types::functions::FunctionRows> {
        self.rows_of_transition(trigger, new)
    }

    fn may_read(&self, table: u32, column: Option<usize>) -> bool {
        self.catalog().is_ok_and(|catalog| match column {
            _ if catalog.table(table).is_some_and(|table| catalog.is_subject_to_policies(self.role(), table)) => false,
            Some(column) => catalog.has_column_privilege(self.role(), table, column, Privilege::Select),
            None => catalog.has_privilege(self.role(), table, Privilege::Select),
        })
    }

    fn require_usage(&self, relation_name: &str) -> Result<()> {
        let catalog = self.server.catalogs.catalog(self.database, &mut self.changes.lock())?;
        catalog.require_usage_of_name(self.role(), relation_name)
    }

    fn catalog_of(&self, database: u32) -> Result<Arc<dyn TypeLookup>> {
        Ok(self.server.catalogs.committed(database)?)
    }

    fn search_path(&self) -> Vec<String> {
        SessionContext::search_path(self)
    }

    fn prepared_statements(&self) -> Vec<PreparedStatementEntry> {
        self.listed.lock().0.clone()
    }

    fn cursors(&self) -> Vec<CursorEntry> {
        let mut cursors = self.cursors.entries();
        cursors.extend(self.listed.lock().1.iter().cloned());
        cursors.sort_by(|a, b| a.name.cmp(&b.name));
        cursors
    }

    fn named_stores(&self) -> Result<Vec<alluvium_types::functions::system::ingest::StoreEntry>> {
        self.server.stores.as_ref().map_or_else(|| Ok(Vec::new()), |stores| stores.list())
    }

    fn loaded_files(&self, table: u32) -> Result<FunctionRows> {
        self.ledger_rows(table)
    }

    fn access_rules(&self) -> Result<Vec<alluvium_types::functions::system::access::RuleEntry>> {
        self.server.access_file.as_ref().map_or(Ok(Vec::new()), |file| file.entries())
    }

    fn listening_channels(&self) -> Vec<String> {
        self.listening()
    }

    fn replication_slots(&self) -> Result<Vec<SlotEntry>> {
        self.server.slot_entries()
    }

    fn copies(&self) -> Vec<alluvium_types::functions::system::information::CopyEntry> {
        self.server.copies.list()
    }

    fn index_builds(&self) -> Vec<alluvium_types::functions::system::information::IndexBuildEntry> {
        self.server.catalogs.index_builds().list()
    }

    fn activity(&self) -> Vec<Activity> {
        let (clients, steps) = (self.server.activity.sessions(), self.server.step_sessions.activities());
        let locks = self.server.store.locks(None);
        let sessions = clients.iter().map(|session| (session, None));
        sessions
            .chain(steps.iter().map(|session| (session, Some("vector index worker"))))
            .map(|(session, worker)| {
                let now = session.now.lock().clone();
                let (address, port) = client_of(session);
                Activity {
                    pid: session.process as i32,
                    database: session.database_oid,
                    role: session.role_oid,
                    application_name: now.application_name.to_string(),
                    client_address: address,
                    client_port: port,
                    encryption: session.encryption.clone(),
                    backend_start_us: session.started_us,
                    transaction_start_us: now.transaction_started_us,
                    query_start_us: Some(now.query_started_us),
                    state_change_us: Some(now.query_started_us),
                    state: now.state.as_str().to_owned(),
                    wait_event: match locks.iter().find(|lock| !lock.granted && lock.process == session.process) {
                        Some(lock) => Some(wait_event(lock)),
                        None if now.state == ActivityState::Active => {
                            let event = session.interrupt.wait().map(alluvium_base::interrupt::Wait::event);
                            event.map(|(kind, name)| (kind.to_owned(), name.to_owned()))
                        }
                        None => Some(("Client".to_owned(), "ClientRead".to_owned())),
                    },
                    sender: now.sender,
                    worker,
                    query: now.query.show(Disclosure::WithoutPasswords).into_owned(),
                }
            })
            .collect()
    }

    fn columnar_tables(&self) -> Vec<EngineTable> {
        self.server.columnar_tables()
    }

    fn statements(&self) -> Vec<StatementTotals> {
        self.server.statements.all()
    }

    fn relation_usage(&self, relation: u32) -> Counters {
        self.usage_of_relation(relation)
    }

    fn database_usage(&self, database: u32) -> DatabaseUsage {
        self.usage_of_database(database)
    }

    fn io_usage(&self) -> IoUsage {
        self.usage_of_pages()
    }

    fn setting(&self, name: &str) -> Result<String> {
        self.settings.lock().show(name)
    }

    fn settings(&self) -> Vec<Setting> {
        let settings: Settings = self.settings.lock().clone();
        DEFINITIONS
            .iter()
            .map(|definition| {
                let (kind, unit, min, max, words) = match definition.kind {
                    Kind::Bool => ("bool", None, None, None, Vec::new()),
                    Kind::Integer { min, max, unit } => {
                        ("integer", unit.as_str(), Some(min.to_string()), Some(max.to_string()), Vec::new())
                    }
                    Kind::Real => ("real", None, None, None, Vec::new()),
                    Kind::Enum(words) => {
                        ("enum", None, None, None, words.iter().map(|&word| word.to_owned()).collect())
                    }
                    Kind::Text | Kind::Lsn | Kind::Encoding | Kind::TimeZone | Kind::DateStyle | Kind::SearchPath => {
                        ("string", None, None, None, Vec::new())
                    }
                };
                let value = settings.raw(definition.name);
                Setting {
                    name: definition.name.to_owned(),
                    source: settings.source(definition.name).as_str().to_owned(),
                    value: value.to_owned(),
                    unit: unit.map(str::to_owned),
                    category: "Alluvium".to_owned(),
                    description: definition.description.to_owned(),
                    context: definition.context.as_str().to_owned(),
                    kind: kind.to_owned(),
                    min,
                    max,
                    enum_values: words,
                    boot_value: definition.default.to_owned(),
                    reset_value: settings.reset_value(definition.name).to_string(),
                }
            })
            .collect()
    }

    fn tree_rows(&self, tree: TreeId) -> Option<f64> {
        self.transaction()?.estimated_rows(tree).ok().flatten()
    }

    fn table_analyses(&self, table: u32) -> Result<TableAnalyses> {
        let (server, catalog) = (&self.server, self.catalog()?);
        let mut changes = self.changes.lock();
        let analyses = if is_temporary_oid(table) { &changes.temporary().analyses } else { server.catalogs.analyses() };
        let found = catalog.table(table).map(|table| analyses.of(table, &catalog, &*server.store));
        Ok(found.unwrap_or_default())
    }

    fn tree_pages(&self, tree: TreeId) -> Option<f64> {
        self.transaction()?.estimated_pages(tree).ok().flatten()
    }

    fn read_sequence(&self, oid: u32) -> Result<SequencePosition> {
        let sequence = self.sequence(oid)?;
        self.position_of(&sequence)
    }

    fn locks(&self) -> Vec<LockEntry> {
        self.lock_entries().unwrap_or_default()
    }

    fn sequence_position(&self, sequence: u32) -> Option<SequencePosition> {
        self.position_of(self.catalog().ok()?.sequence(sequence)?).ok()
    }
}
