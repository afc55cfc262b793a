//! The functions that reset and restore statistics, reload the configuration, and report a replica's progress.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_types::Datum;
use alluvium_types::functions::SessionFunction as F;

use crate::context::SessionContext;
use crate::format::Severity;
use crate::runner::Runner;

/// Implements `pg_stat_reset()` and the like. Fails with 42501 unless the role may execute the function.
pub(crate) fn reset_usage(context: &SessionContext, function: F, args: &[Datum]) -> Result<Datum> {
    context.catalog()?.require_built_in_call(context.role(), function.name(), args.len())?;
    let now_us = (context.server.clock)();
    let relation = match args {
        [Datum::Text(target)] => return context.usage().reset_shared(target, now_us).map(|()| Datum::text("")),
        // No target means all of them. Only the statistics of I/O have counters that can be reset.
        _ if function == F::PgStatResetShared => {
            return context.usage().reset_shared("io", now_us).map(|()| Datum::text(""));
        }
        [Datum::Oid(relation)] => Some(*relation),
        _ => None,
    };
    context.usage().reset_relations(relation, now_us);
    context.connection.changes.lock().temporary().analyses.reset_counts(context.database, relation);
    Ok(Datum::text(""))
}

/// Implements the functions that restore or clear the planner's statistics.
pub(crate) fn change_statistics(context: &SessionContext, function: F, args: &[Datum]) -> Result<Datum> {
    context.require_writable(&format!("{function}()"))?;
    let runner = Runner::for_routine(context.own.upgrade().expect("the session is running"))?;
    runner.with_unrepaired_ddl(|ddl| alluvium_ddl::change_statistics(function, args, ddl))
}

/// Implements `pg_reload_conf()`. Reading the catalog waits until all changes are durable, so every session's next
/// transaction has them. This compute also reloads its access rules.
pub(crate) fn reload_configuration(context: &SessionContext) -> Result<Datum> {
    context.catalog()?.require_built_in_call(context.role(), "pg_reload_conf", 0)?;
    if let Some(Err(error)) = context.server.host.access_file.as_ref().map(|file| file.reload()) {
        context.notify(Severity::Warning, error);
    }
    Ok(Datum::Bool(true))
}

/// `pg_conf_load_time()`: the last ALTER SYSTEM, or the server's start if that is later.
pub(crate) fn configuration_time(context: &SessionContext) -> Result<Datum> {
    let changed_us = context.catalog()?.system_settings().changed_us;
    let started_us = context.server.started_us;
    Ok(Datum::Timestamptz(changed_us.map_or(started_us, |changed_us| changed_us.max(started_us))))
}

/// Implements the recovery information functions.
pub(crate) fn recovery_information(context: &SessionContext, function: F) -> Result<Datum> {
    match (function, context.server.store.replay_status()) {
        (F::PgLastWalReplayLsn, Some(status)) => Ok(Datum::PgLsn(status.applied_lsn.0)),
        (F::PgLastWalReceiveLsn, Some(status)) => Ok(Datum::PgLsn(status.log_end_lsn.0)),
        (F::PgLastXactReplayTimestamp, Some(status)) => {
            Ok(status.last_commit_us.map_or(Datum::Null, Datum::Timestamptz))
        }
        // Replay cannot be paused.
        (F::PgIsWalReplayPaused, Some(_)) => Ok(Datum::Bool(false)),
        (F::PgGetWalReplayPauseState, Some(_)) => Ok(Datum::text("not paused")),
        (F::PgIsWalReplayPaused | F::PgGetWalReplayPauseState, None) => {
            Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, "recovery is not in progress")
                .with_hint("Recovery control functions can only be executed during recovery."))
        }
        _ => Ok(Datum::Null),
    }
}
