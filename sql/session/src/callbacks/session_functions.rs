//! Functions whose answer depends on the session: settings, sequences, identity, other sessions.

use std::any::Any;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::interrupt::InterruptReason;
use alluvium_catalog::reach::{ReachesSession, SessionAccess};
use alluvium_catalog::{Privilege, TEMPORARY_SCHEMA_PREFIX};
use alluvium_settings::{Definition, Scope};
use alluvium_storage::row::RowVersion;
use alluvium_syntax::Disclosure;
use alluvium_types::functions::extensions::trigram::Measure;
use alluvium_types::functions::framework::define::string;
use alluvium_types::functions::framework::variadic::spread_in_session;
use alluvium_types::functions::system::index_advice::AdviceCall;
use alluvium_types::functions::system::information::SequencePosition;
use alluvium_types::functions::system::large_object::is_large_object_function;
use alluvium_types::functions::{EvalContext, FunctionRows, SessionFunction as F, SessionTable};
use alluvium_types::{DataType, Datum, Inet, Parts};

use crate::client::copy::ledger::{forget_file, skip_files};
use crate::context::service::ServiceCall;
use crate::context::{SessionContext, formats_of};
use crate::functions::administration::{
    change_statistics, configuration_time, recovery_information, reload_configuration, reset_usage,
};
use crate::functions::amcheck::verify_index;
use crate::functions::large_objects::{call_large_object_function, large_object_comment};
use crate::functions::locks::{blockers_of, call_advisory_function, is_blocked};
use crate::functions::sequences::{nextval, require_on_sequence, sequence, setval};
use crate::functions::signals::{signal, sleep, terminate, vacate};
use crate::functions::transaction_numbers::{advance_transaction_ids, transaction_information};
use crate::functions::{extensions, sets};
use crate::routines::check_function;
use crate::runner::triggers::event::rewrite_of_event;

impl SessionAccess for SessionContext {
    fn call(&self, function: F, args: &[Datum], context: &EvalContext) -> Result<Datum> {
        // A call of `hypopg` has at most one value.
        let advise = |call: AdviceCall| -> Result<Datum> {
            Ok(context.ask_service(call, args)?.into_iter().flatten().next().unwrap_or(Datum::Null))
        };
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
            (F::SystemUser, []) => Ok(self.activity.system_user.as_ref().map_or(Datum::Null, Datum::text)),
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
            (F::AlluviumSkipFiles, [Datum::Oid(table), Datum::Array(urls)]) => {
                skip_files(self, *table, &urls.elements).map(Datum::Int8)
            }
            (F::PgBackendPid, []) => Ok(Datum::Int4(self.activity.process as i32)),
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
            (F::SetLimit, [Datum::Float4(limit)]) => {
                let setting =
                    [Datum::text(Measure::Whole.setting()), Datum::text(limit.to_string()), Datum::Bool(false)];
                self.call(F::SetConfig, &setting, context).map(|_| Datum::Float4(*limit))
            }
            (F::Setseed, [Datum::Float8(seed)]) => self.connection.generator.seed(*seed).map(|()| Datum::text("")),
            (F::Variadic, _) => spread_in_session(context, args),
            (F::BtIndexCheck | F::BtIndexParentCheck, _) => verify_index(self, function.name(), "btree", args, context),
            (F::GinIndexCheck, _) => verify_index(self, function.name(), "gin", args, context),
            (F::HypopgDropIndex, _) => advise(AdviceCall::Drop),
            (F::HypopgGetIndexdef, _) => advise(AdviceCall::Definition),
            (F::HypopgHideIndex, _) => advise(AdviceCall::Hide),
            (F::HypopgRelationSize, _) => advise(AdviceCall::Size),
            (F::HypopgReset | F::HypopgResetIndex, _) => advise(AdviceCall::Reset),
            (F::HypopgUnhideAllIndexes, _) => advise(AdviceCall::UnhideAll),
            (F::HypopgUnhideIndex, _) => advise(AdviceCall::Unhide),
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
                    let is_sql = function.name().starts_with("pg_get_");
                    Ok(if is_sql { self.printed_definition(answer) } else { answer })
                }
            },
        }
    }

    fn open(self: Arc<Self>, function: SessionTable, args: &[Datum], eval: &EvalContext) -> Result<FunctionRows> {
        sets::open(self, function, args, eval)
    }

    fn validate_function(self: Arc<Self>, oid: u32) -> Result<()> {
        check_function(self, oid)
    }

    fn new_row_version(&self) -> Result<RowVersion> {
        self.row_version(None)
    }

    fn is_own_row(&self, version: RowVersion) -> Result<bool> {
        Ok(self.is_own_version(version))
    }

    fn note_removed_row(&self, version: RowVersion) -> Result<()> {
        self.row_version(Some(version)).map(drop)
    }

    fn as_owner(&self, owner: u32, run: &mut dyn FnMut() -> Result<()>) -> Result<()> {
        self.maintain_as(owner, run)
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

    fn pass_request(
        self: Arc<Self>,
        request: &dyn Any,
        args: &[Datum],
        eval: &EvalContext,
    ) -> Result<Option<Box<dyn Any>>> {
        self.server.services.answer(request, ServiceCall { context: &self, args, eval })
    }
}
