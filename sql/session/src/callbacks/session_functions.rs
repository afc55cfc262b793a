//! Functions whose answer depends on the session: settings, sequences, identity, other sessions.

use std::any::Any;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::interrupt::InterruptReason;
use alluvium_catalog::{Privilege, TEMPORARY_SCHEMA_PREFIX};
use alluvium_planner::dependencies::find_relation;
use alluvium_settings::{Definition, Scope};
use alluvium_storage::row::RowVersion;
use alluvium_storage::spill::SpillSpace;
use alluvium_syntax::Disclosure;
use alluvium_types::data_type::custom::Elements;
use alluvium_types::functions::extensions::amcheck::Verification;
use alluvium_types::functions::framework::define::string;
use alluvium_types::functions::system::information::{SequencePosition, SystemInformation};
use alluvium_types::functions::system::large_object::is_large_object_function;
use alluvium_types::functions::{
    EvalContext, FunctionRows, Routine, SessionFunction as F, SessionFunctions, VectorSettings,
};
use alluvium_types::{BaseType, DataType, Datum, Inet, Parts, RowType, TypeLookup};

use crate::client::copy::ledger::{forget_file, skip_files};
use crate::context::service::ServiceCall;
use crate::context::{SessionContext, formats_of};
use crate::format::Severity;
use crate::functions::administration::{
    change_statistics, configuration_time, recovery_information, reload_configuration, reset_usage,
};
use crate::functions::check::{check_consistency, verify};
use crate::functions::extensions;
use crate::functions::large_objects::{call_large_object_function, large_object_comment};
use crate::functions::locked_rows::locked_rows;
use crate::functions::locks::{blockers_of, call_advisory_function, is_blocked};
use crate::functions::sequences::{nextval, require_on_sequence, sequence, setval};
use crate::functions::signals::{signal, sleep, terminate, vacate};
use crate::functions::transaction_numbers::{advance_transaction_ids, transaction_information};
use crate::routines::{call_function, check_function, open_function, open_text};
use crate::runner::Runner;
use crate::runner::triggers::event::rewrite_of_event;

impl SessionFunctions for SessionContext {
    fn interrupt(&self) -> Option<&alluvium_base::interrupt::Interrupt> {
        Some(&self.interrupt)
    }

    fn call_routine(self: Arc<Self>, routine: &Routine, args: &[Datum], context: &EvalContext) -> Result<Datum> {
        self.with_formats_followed(context, || call_function(self.clone(), routine, args, context))
    }

    fn open_routine(self: Arc<Self>, routine: &Routine, args: &[Datum], context: &EvalContext) -> Result<FunctionRows> {
        self.with_formats_followed(context, || open_function(self.clone(), routine, args, context))
    }

    fn open_query(self: Arc<Self>, sql: &str, context: &EvalContext) -> Result<(RowType, FunctionRows)> {
        open_text(self, sql, context)
    }

    fn sort_space(&self) -> Result<(usize, Arc<SpillSpace>)> {
        Ok(self.work_space())
    }

    fn validate_function(self: Arc<Self>, oid: u32) -> Result<()> {
        check_function(self, oid)
    }

    fn functions_were_read(&self, name: &str) {
        self.statement.note_read(|reads| reads.functions.push(name.into()));
    }

    fn call(&self, function: F, args: &[Datum], context: &EvalContext) -> Result<Datum> {
        match (function, args) {
            (F::Nextval, [Datum::Oid(oid)]) => {
                require_on_sequence(self, *oid, &[Privilege::Usage, Privilege::Update])?;
                nextval(self, *oid).map(Datum::Int8)
            }
            (F::IdentityNextval, [Datum::Oid(oid)]) => nextval(self, *oid).map(Datum::Int8),
            (F::Currval, [Datum::Oid(oid)]) => {
                let sequence = sequence(self, *oid)?;
                require_on_sequence(self, *oid, &[Privilege::Usage, Privilege::Select])?;
                self.connection.sequences.lock().currval(&sequence).map(Datum::Int8)
            }
            (F::Lastval, []) => {
                let catalog = self.catalog()?;
                let last = self.connection.sequences.lock().last_used();
                if let Some(oid) = last.filter(|oid| catalog.sequence(*oid).is_some()) {
                    require_on_sequence(self, oid, &[Privilege::Usage, Privilege::Select])?;
                }
                self.connection.sequences.lock().lastval(|oid| catalog.sequence(oid).is_some()).map(Datum::Int8)
            }
            (F::Setval, [Datum::Oid(oid), Datum::Int8(value), rest @ ..]) => {
                let is_called = !matches!(rest, [Datum::Bool(false)]);
                require_on_sequence(self, *oid, &[Privilege::Update])?;
                setval(self, *oid, SequencePosition { last_value: *value, is_called }).map(Datum::Int8)
            }
            (F::CurrentUser | F::User | F::CurrentRole, []) => self.role_name(self.role()).map(Datum::text),
            (F::SessionUser, []) => self.role_name(self.session_role()).map(Datum::text),
            (F::SystemUser, []) => Ok(self.activity.system_user.as_ref().map_or(Datum::Null, Datum::text)),
            (F::CurrentDatabase | F::CurrentCatalog, []) => Ok(Datum::text(&self.activity.database)),
            (F::CurrentSchema, []) => {
                let catalog = self.catalog()?;
                let names_temporary = self.settings().typed().search_path.iter().any(|name| name == "pg_temp");
                // The temporary schema is created when it is needed.
                let existing = self.search_path().into_iter().find(|name| {
                    if name.starts_with(TEMPORARY_SCHEMA_PREFIX) {
                        names_temporary
                    } else {
                        catalog.schema_oid(name).is_some()
                    }
                });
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
                alluvium_base::postgres_version::text(),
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
                let wanted = [id(0), id(1), id(2)];
                let now_us = (self.server.clock)();
                if matches!(ids.get(3), Some(Datum::Bool(true))) {
                    self.server.statements.reset_extremes(wanted, now_us);
                } else {
                    self.server.statements.reset(wanted, now_us);
                    self.server.services.iter().for_each(|service| service.reset_statements(wanted));
                }
                Ok(Datum::Timestamptz(now_us))
            }
            (F::PgStatReset | F::PgStatResetShared | F::PgStatResetSingleTableCounters, _) => {
                reset_usage(self, function, args)
            }
            // The counts of every transaction are visible when it has ended, so there is nothing to force.
            (F::PgStatClearSnapshot | F::PgStatForceNextFlush, []) => Ok(self.usage().clear_usage_snapshot()),
            (F::AlluviumForgetFile, [Datum::Oid(table), Datum::Text(url)]) => {
                forget_file(self, *table, url).map(Datum::Bool)
            }
            (F::AlluviumStoreExtensionFile, [Datum::Text(name), Datum::Text(text)]) => {
                extensions::store_file(self, name, text)
            }
            (F::AlluviumReadExtensionFile, [Datum::Text(name)]) => extensions::read_file(self, name),
            (F::AlluviumRemoveExtensionFile, [Datum::Text(name)]) => extensions::remove_file(self, name),
            (F::PgExtensionConfigDump, [Datum::Oid(relation), Datum::Text(condition)]) => {
                extensions::mark_configuration(self, *relation, condition)
            }
            (F::AlluviumInvoker, []) => self.role_name(self.invoker()).map(Datum::text),
            (F::AlluviumSkipFiles, [Datum::Oid(table), Datum::Array(urls)]) => {
                skip_files(self, *table, &urls.elements).map(Datum::Int8)
            }
            (F::PgBackendPid, []) => Ok(Datum::Int4(self.activity.process as i32)),
            (F::CurrentSetting, [Datum::Text(name), rest @ ..]) => match self.show_setting(name) {
                Ok(value) => Ok(Datum::text(value)),
                Err(_) if matches!(rest, [Datum::Bool(true)]) && Definition::find(name).is_none() => Ok(Datum::Null),
                Err(error) => Err(error),
            },
            (F::SetConfig, [Datum::Null, ..]) => {
                Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "SET requires parameter name"))
            }
            (F::SetConfig, [Datum::Text(name), value, local]) => {
                let scope = if matches!(local, Datum::Bool(true)) { Scope::Local } else { Scope::Session };
                self.set_setting(name, string(value).ok(), scope)?;
                self.settings_changed();
                let settings = self.settings();
                context.formats.change(formats_of(settings.typed()));
                settings.show(name).map(Datum::text)
            }
            (F::AlluviumAdvanceTransactionIds, [last]) => advance_transaction_ids(self, last),
            (F::TxidCurrent | F::PgCurrentXactId | F::TxidCurrentIfAssigned | F::PgCurrentXactIdIfAssigned, [])
            | (F::TxidCurrentSnapshot | F::PgCurrentSnapshot | F::TxidStatus | F::PgXactStatus | F::Age, _) => {
                transaction_information(self, function, args, context)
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
            | (F::PgIsWalReplayPaused | F::PgGetWalReplayPauseState, []) => recovery_information(self, function),
            (F::PgCreateRestorePoint, [Datum::Text(name)]) => self.create_restore_point(name),
            (F::PgEventTriggerTableRewriteOid, []) => {
                Ok(Datum::Oid(rewrite_of_event(self, "pg_event_trigger_table_rewrite_oid")?.0))
            }
            (F::PgEventTriggerTableRewriteReason, []) => {
                Ok(Datum::Int4(rewrite_of_event(self, "pg_event_trigger_table_rewrite_reason")?.1))
            }
            (F::PgExportSnapshot, []) => self.export_snapshot(),
            (F::PgIsInRecovery, []) => Ok(Datum::Bool(self.server.store.is_standby())),
            (F::PgPostmasterStartTime, []) => Ok(Datum::Timestamptz(self.server.started_us)),
            (F::PgConfLoadTime, []) => configuration_time(self),
            (F::PgReloadConf, []) => reload_configuration(self),
            (F::PgCancelBackend, [Datum::Int4(process)]) => signal(self, *process, InterruptReason::UserCancel),
            (F::PgTerminateBackend, [Datum::Int4(process), Datum::Int8(wait_ms)]) => {
                terminate(self, *process, *wait_ms)
            }
            (F::PgTerminateBackend, [Datum::Int4(process)]) => signal(self, *process, InterruptReason::Shutdown),
            (F::PgNotify, [channel, payload]) => {
                let text = |value: &Datum| string(value).unwrap_or_default().to_owned();
                self.announce(&text(channel), &text(payload))?;
                Ok(Datum::text(""))
            }
            (F::PgNotificationQueueUsage, []) => Ok(Datum::Float8(self.server.channels.usage())),
            (F::PgSleep, [Datum::Float8(seconds)]) => sleep(self, *seconds),
            (F::PgSleepFor, [Datum::Interval(length)]) => sleep(self, length.span_us() as f64 / 1e6),
            (F::PgSleepUntil, [Datum::Timestamptz(end)]) => {
                sleep(self, end.saturating_sub((self.server.clock)()) as f64 / 1e6)
            }
            (F::InetClientAddr, []) => Ok(self.activity.client_address().0.map_or(Datum::Null, Datum::Inet)),
            (F::InetClientPort, []) => Ok(self.activity.client_address().1.map_or(Datum::Null, Datum::Int4)),
            (F::InetServerAddr, []) => Ok(Inet::with_port(&self.activity.server).0.map_or(Datum::Null, Datum::Inet)),
            (F::InetServerPort, []) => Ok(Inet::with_port(&self.activity.server).1.map_or(Datum::Null, Datum::Int4)),
            (F::PgBlockingPids, [Datum::Int4(process)]) => {
                Ok(Parts::of(blockers_of(self, *process))?.into_list(DataType::INT4))
            }
            (F::PgIsolationTestSessionIsBlocked, [Datum::Int4(process), Datum::Array(others)]) => {
                Ok(Datum::Bool(is_blocked(self, *process, &others.elements)))
            }
            (F::PgSettingsGetFlags, [Datum::Text(name)]) => match Definition::find(name) {
                Some(found) => {
                    Ok(Parts::of(found.flags().iter().copied().map(Datum::text).collect())?.into_list(DataType::TEXT))
                }
                None => Ok(Datum::Null),
            },
            (
                F::PgRestoreRelationStats
                | F::PgRestoreAttributeStats
                | F::PgClearRelationStats
                | F::PgClearAttributeStats,
                _,
            ) => change_statistics(self, function, args),
            (F::ObjDescription, [Datum::Oid(oid), Datum::Text(class)]) if &**class == "pg_largeobject" => {
                large_object_comment(self, *oid)
            }
            _ if is_large_object_function(function) => call_large_object_function(self, function, args, context),
            _ if let Some(handler) = self.server.services.function(function) => handler(self, function, args),
            _ => match call_advisory_function(self, function, args)? {
                Some(answer) => Ok(answer),
                None => {
                    let catalog = self.catalog()?;
                    let path = self.search_path();
                    let answer = alluvium_catalog::functions::information_functions::call(
                        function, args, &catalog, &path, context,
                    )?;
                    let is_sql = function.name().starts_with("pg_get_") && function != F::PgGetUserbyid;
                    Ok(if is_sql { self.printed_definition(answer) } else { answer })
                }
            },
        }
    }

    fn call_for_record(
        &self,
        function: F,
        args: &[Datum],
        context: &EvalContext,
    ) -> Result<Option<alluvium_types::Row>> {
        crate::functions::records::call(self, function, args, context)
    }

    fn relation_oid(&self, name: &str) -> Result<Option<u32>> {
        let catalog = self.server.catalogs.catalog(self.database, &mut self.connection.changes.lock())?;
        let found = find_relation(&catalog, name, &self.search_path())?;
        self.statement.note_read(|reads| reads.names.push((Box::from(name), found)));
        Ok(found)
    }

    fn types_catalog(&self) -> Option<Arc<dyn TypeLookup>> {
        self.statement.note_read(|reads| reads.types = true);
        // A type may be named while the changes are being read.
        let mut changes = self.connection.changes.try_lock()?;
        Some(self.server.catalogs.catalog(self.database, &mut changes).ok()?)
    }

    fn check_domain(&self, value: &Datum, domain: u32, elements: Elements, context: &EvalContext) -> Result<()> {
        alluvium_executor::table::check_domain_by_oid(value, domain, elements, context)
    }

    fn checks_domains_of(&self, owner: u32) -> Result<bool> {
        Ok(self.checks_constraints()
            && (!self.statement.frames.is_restoring() || self.catalog()?.acts_as(owner, self.role())))
    }

    fn notice(&self, notice: SqlError) {
        self.notify(Severity::Notice, notice);
    }

    fn warn_once(&self, warning: SqlError) {
        self.warn_if_first(warning);
    }

    fn generator(&self) -> Option<&alluvium_types::functions::Generator> {
        Some(&self.connection.generator)
    }

    fn tid_aliases(&self) -> Option<&alluvium_types::TidAliases> {
        let new = || alluvium_types::TidAliases::new(self.server.tid_aliases.clone(), self.database);
        Some(self.connection.tid_aliases.get_or_init(new))
    }

    fn loads_foreign_data(&self) -> bool {
        let settings = self.settings();
        // Every script of pg_dump begins by turning the first setting off.
        settings.raw("check_function_bodies") != "on" || settings.raw("session_replication_role") == "replica"
    }

    fn new_row_version(&self) -> Result<RowVersion> {
        self.row_version(None)
    }

    fn note_removed_row(&self, version: RowVersion) -> Result<()> {
        self.row_version(Some(version)).map(drop)
    }

    fn clock_was_read(&self) {
        self.statement.note_read(|reads| reads.clock = true);
        self.statement.clock_reads.fetch_add(1, Ordering::Relaxed);
    }

    fn clock_reads(&self) -> u64 {
        self.statement.clock_reads.load(Ordering::Relaxed)
    }

    fn relation_name(&self, oid: u32) -> Option<String> {
        let catalog = self.catalog().ok()?;
        catalog.relation_name(oid, &self.search_path())
    }

    fn require_schema_usage(&self, name: &str) -> Result<()> {
        self.catalog()?.require_usage_of_name(self.role(), name)
    }

    fn object_oid(&self, kind: BaseType, name: &str) -> Result<Option<u32>> {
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

    fn vector_settings(&self) -> VectorSettings {
        let settings = self.settings();
        let number = |name: &str| settings.raw(name).parse::<u32>().expect("the setting has been checked");
        let build_bytes = number("maintenance_work_mem") as usize * 1024;
        VectorSettings { ef_search: number("hnsw.ef_search"), probes: number("ivfflat.probes"), build_bytes }
    }

    fn check_routine(self: Arc<Self>, routine: u32, context: &EvalContext) -> Result<Vec<alluvium_types::Row>> {
        Runner::for_routine(self)?.problems_of_routine(routine, context)
    }

    fn require_unrestricted(&self, action: &str) -> Result<()> {
        SessionContext::require_unrestricted(self, action)
    }

    fn scripted_extension(&self) -> Option<u32> {
        self.statement.frames.extension()
    }

    fn vacate_database(&self, database: u32, force: bool) -> Result<usize> {
        vacate(self, database, force)
    }

    fn check(&self, relation: Option<u32>, context: &EvalContext) -> Result<Vec<alluvium_types::Row>> {
        check_consistency(self, relation, context)
    }

    fn verify(&self, call: Verification, context: &EvalContext) -> Result<Vec<String>> {
        verify(self, call, context)
    }

    fn locked_rows(&self, table: u32) -> Result<Vec<alluvium_types::Row>> {
        locked_rows(self, table)
    }

    fn ask_service(
        self: Arc<Self>,
        request: &dyn Any,
        args: &[Datum],
        eval: &EvalContext,
    ) -> Result<Option<Box<dyn Any>>> {
        self.server.services.answer(request, ServiceCall { context: &self, args, eval })
    }

    fn system_information(&self) -> Result<&dyn SystemInformation> {
        Ok(self)
    }
}
