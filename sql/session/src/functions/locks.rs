//! The functions of advisory locks, and the functions and views that list locks.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::interrupt::Wait;
use alluvium_base::store::{AdvisoryKey, LockTarget, WaitPolicy};
use alluvium_monitoring::locks::all_entries;
use alluvium_types::Datum;
use alluvium_types::functions::SessionFunction as F;
use alluvium_types::functions::system::information::LockEntry;

use crate::context::SessionContext;
use crate::format::Severity;

/// Calls `pg_advisory_…` and `pg_try_advisory_…`; `None` when the function is none of them.
pub(crate) fn call_advisory_function(context: &SessionContext, function: F, args: &[Datum]) -> Result<Option<Datum>> {
    if function == F::PgAdvisoryUnlockAll {
        context.connection.advisory_locks.unlock_all();
        return Ok(Some(Datum::text("")));
    }
    let Some(key) = advisory_key(context, args) else { return Ok(None) };
    let (until_commit, exclusive, wait) = match function {
        F::PgAdvisoryUnlock => return Ok(Some(Datum::Bool(unlock(context, key, true)))),
        F::PgAdvisoryUnlockShared => return Ok(Some(Datum::Bool(unlock(context, key, false)))),
        F::PgAdvisoryLock => (false, true, WaitPolicy::Block),
        F::PgAdvisoryLockShared => (false, false, WaitPolicy::Block),
        F::PgAdvisoryXactLock => (true, true, WaitPolicy::Block),
        F::PgAdvisoryXactLockShared => (true, false, WaitPolicy::Block),
        F::PgTryAdvisoryLock => (false, true, WaitPolicy::Skip),
        F::PgTryAdvisoryLockShared => (false, false, WaitPolicy::Skip),
        F::PgTryAdvisoryXactLock => (true, true, WaitPolicy::Skip),
        F::PgTryAdvisoryXactLockShared => (true, false, WaitPolicy::Skip),
        _ => return Ok(None),
    };
    let taken = if until_commit {
        let transaction =
            context.transaction().ok_or_else(|| SqlError::internal("a statement runs outside a transaction"))?;
        transaction.lock_advisory(key, exclusive, wait)?
    } else {
        context.check_room_to_keep()?;
        context.connection.advisory_locks.lock(key, exclusive, wait)?
    };
    Ok(Some(if wait == WaitPolicy::Skip { Datum::Bool(taken) } else { Datum::text("") }))
}

fn advisory_key(context: &SessionContext, args: &[Datum]) -> Option<AdvisoryKey> {
    let (key, pair) = match args {
        [Datum::Int8(key)] => (key.cast_unsigned(), false),
        [Datum::Int4(first), Datum::Int4(second)] => {
            (u64::from(first.cast_unsigned()) << 32 | u64::from(second.cast_unsigned()), true)
        }
        _ => return None,
    };
    Some(AdvisoryKey { database: context.database, key, pair })
}

fn unlock(context: &SessionContext, key: AdvisoryKey, exclusive: bool) -> bool {
    let was_held = context.connection.advisory_locks.unlock(key, exclusive);
    if !was_held {
        let mode = if exclusive { "ExclusiveLock" } else { "ShareLock" };
        let warning = SqlError::new(SqlState::WARNING, format!("you don't own a lock of type {mode}"));
        context.notify(Severity::Warning, warning);
    }
    was_held
}

/// Processes that a session waits for.
pub(crate) fn blockers_of(context: &SessionContext, process: i32) -> Vec<Datum> {
    let locks = context.server.store.locks(Some(&context.interrupt));
    let waits = locks.iter().find(|lock| !lock.granted && i64::from(lock.process) == i64::from(process));
    waits.iter().flat_map(|lock| &lock.blocked_by).map(|blocker| Datum::Int4(blocker.cast_signed())).collect()
}

/// Returns whether a session waits for a lock of one of the processes `others`, or for a safe snapshot.
pub(crate) fn is_blocked(context: &SessionContext, process: i32, others: &[Datum]) -> bool {
    let sessions = context.server.activity.sessions();
    let session = sessions.iter().find(|session| session.process.cast_signed() == process);
    session.is_some_and(|session| session.interrupt.wait() == Some(Wait::SafeSnapshot))
        || blockers_of(context, process).iter().any(|blocker| others.contains(blocker))
}

/// All locks, for `pg_locks`.
pub(crate) fn lock_entries(context: &SessionContext) -> Result<Vec<LockEntry>> {
    let own = context.catalog()?;
    let mut catalogs = vec![own.clone()];
    for database in own.databases().filter(|database| database.oid != context.database) {
        catalogs.push(context.server.catalogs.committed(database.oid)?);
    }
    // The lock that stands for new tables has no OID, and no counterpart in PostgreSQL.
    let mut locks = context.server.store.locks(Some(&context.interrupt));
    locks.retain(|lock| !lock.granted || !matches!(lock.target, LockTarget::Table(key) if key as u32 == 0));
    Ok(all_entries(&locks, &catalogs, &context.server.activity, context.server.store.visible_lsn()))
}
