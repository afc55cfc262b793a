//! Replication origins for tools that apply another server's changes with SQL.
//!
//! A session *sets up* an origin. Its commits then carry the origin's name in the change feed, and store the position that
//! `pg_replication_origin_xact_setup` has given. After a crash or a failover, the tool resumes at the stored position.
//!
//! An origin that is set up belongs to its session: no other can set it up, move it or drop it. Each of these actions first locks
//! the origin's row, so it follows any transaction that has changed the row.

mod stored;

use std::collections::BTreeMap;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{Origin, StatementMode};
use alluvium_catalog::{Oid, Subscription};
use alluvium_session::{SessionContext, SessionExtension};
use alluvium_storage::Lsn;
use alluvium_types::Datum;
use alluvium_types::functions::SessionFunction as F;
use alluvium_types::functions::system::replication::OriginEntry;
use parking_lot::Mutex;

use self::stored::StoredOrigins;
use crate::service::ReplicationService;
use crate::subscriptions::progress::progress_of;

/// The origins that the sessions of a server have set up, each with the process number of its session.
pub(crate) type ActiveOrigins = Mutex<BTreeMap<String, u32>>;

/// The origin of a session. Dropping it frees the origin for other sessions.
pub(crate) struct SessionOrigin {
    active: Arc<ActiveOrigins>,
    /// The origin, with the position that the next commits record, or zero. As in PostgreSQL, the position outlasts the
    /// transaction that set it.
    origin: Origin,
}

impl Drop for SessionOrigin {
    fn drop(&mut self) {
        self.active.lock().remove(&self.origin.name);
    }
}

/// The origin that a session has set up, if any.
#[derive(Default)]
struct OriginSetup(Mutex<Option<SessionOrigin>>);

impl SessionExtension for OriginSetup {
    fn pin(&self, _: &SessionContext) -> Option<&'static str> {
        self.0.lock().is_some().then_some("replication origin")
    }

    fn before_commit(&self, context: &SessionContext) -> Result<()> {
        record_origin(context)
    }
}

fn not_set_up() -> SqlError {
    SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, "no replication origin is configured")
}

/// Answers the functions whose names begin with `pg_replication_origin_`.
pub(crate) fn call_origin_function(context: &SessionContext, function: F, args: &[Datum]) -> Result<Datum> {
    context.catalog()?.require_built_in_call(context.role(), function.name(), args.len())?;
    match (function, args) {
        (F::PgReplicationOriginOid, [Datum::Text(name)]) => {
            let created = stored_origins(context)?.find(name)?.map(|origin| origin.id);
            Ok(created.or(subscription_of_origin(context, name)?).map_or(Datum::Null, Datum::Oid))
        }
        (F::PgReplicationOriginProgress, [Datum::Text(name), Datum::Bool(flush)]) => {
            origin_progress(context, name, *flush)
        }
        (F::PgReplicationOriginSessionProgress, [Datum::Bool(flush)]) => {
            origin_progress(context, &session_origin(context).ok_or_else(not_set_up)?.name, *flush)
        }
        (F::PgReplicationOriginSessionIsSetup, []) => Ok(Datum::Bool(session_origin(context).is_some())),
        _ => change_origin(context, function, args),
    }
}

fn change_origin(context: &SessionContext, function: F, args: &[Datum]) -> Result<Datum> {
    context.refuse_during_recovery(function.name())?;
    // Code of a table's owner must not hide the later commits of its caller from consumers.
    context.require_unrestricted(&format!("execute {}", function.name()))?;
    context.note_work(false, true);
    let origins = stored_origins(context)?;
    match (function, args) {
        (F::PgReplicationOriginCreate, [Datum::Text(name)]) => {
            if name.starts_with("pg_") || ["any", "none"].iter().any(|word| name.eq_ignore_ascii_case(word)) {
                let message = format!("replication origin name \"{name}\" is reserved");
                return Err(SqlError::new(SqlState::RESERVED_NAME, message));
            }
            return origins.create(name).map(Datum::Oid);
        }
        (F::PgReplicationOriginDrop, [Datum::Text(name)]) => {
            lock_inactive_origin(context, &origins, name)?;
            origins.delete(name)?;
        }
        (F::PgReplicationOriginAdvance, [Datum::Text(name), Datum::PgLsn(lsn)]) => {
            origins.put(&OriginEntry { remote_lsn: *lsn, ..lock_inactive_origin(context, &origins, name)? })?;
        }
        (F::PgReplicationOriginSessionSetup, [Datum::Text(name)]) => set_up_origin(context, &origins, name)?,
        (F::PgReplicationOriginSessionReset, []) => {
            drop(context.extension::<OriginSetup>().0.lock().take().ok_or_else(not_set_up)?)
        }
        // The time is not kept: a commit has its local time in the feed.
        (F::PgReplicationOriginXactSetup, [Datum::PgLsn(lsn), _]) => {
            context.extension::<OriginSetup>().0.lock().as_mut().ok_or_else(not_set_up)?.origin.lsn = Lsn(*lsn);
        }
        (F::PgReplicationOriginXactReset, []) => {
            if let Some(own) = &mut *context.extension::<OriginSetup>().0.lock() {
                own.origin.lsn = Lsn::ZERO;
            }
        }
        _ => return Err(SqlError::internal(format!("unexpected arguments of {}", function.name()))),
    }
    Ok(Datum::text(""))
}

/// Marks a transaction that is about to commit with the session's origin, and adds the origin's new position to it.
fn record_origin(context: &SessionContext) -> Result<()> {
    let Some(origin) = session_origin(context) else { return Ok(()) };
    let origins = stored_origins(context)?;
    let transaction = &origins.transaction;
    transaction.set_origin(origin.clone());
    // A tool may set the position before the transaction that applies its changes. So only one that writes stores it.
    if origin.lsn == Lsn::ZERO || (context.transaction_number().is_none() && !context.has_changed_catalog()) {
        return Ok(());
    }
    // The transaction may have become read-only after its writes. One that began so stays so, and has applied nothing.
    transaction.set_read_only(false);
    if transaction.options().read_only {
        return Ok(());
    }
    origins.lock(&origin.name)?;
    let stored = origins.require(&origin.name)?;
    if origin.lsn.0 <= stored.remote_lsn {
        return Ok(());
    }
    context.note_work(false, true);
    origins.put(&OriginEntry { remote_lsn: origin.lsn.0, local_lsn: context.server.store.visible_lsn().0, ..stored })
}

/// The origins as the running transaction sees them.
pub(crate) fn stored_origins(context: &SessionContext) -> Result<StoredOrigins> {
    let transaction = context.transaction().ok_or_else(|| SqlError::internal("origins are read in a transaction"))?;
    Ok(StoredOrigins { transaction, tree: context.catalog()?.counters() })
}

fn session_origin(context: &SessionContext) -> Option<Origin> {
    context.extension::<OriginSetup>().0.lock().as_ref().map(|own| own.origin.clone())
}

fn set_up_origin(context: &SessionContext, origins: &StoredOrigins, name: &str) -> Result<()> {
    if session_origin(context).is_some() {
        let message = "cannot setup replication origin when one is already setup";
        return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
    }
    let name = lock_inactive_origin(context, origins, name)?.name;
    let active = Arc::clone(&ReplicationService::of(&context.server).active_origins);
    let earlier = active.lock().insert(name.clone(), context.activity.process);
    assert_eq!(earlier, None, "origin {name} was set up without its lock");
    *context.extension::<OriginSetup>().0.lock() =
        Some(SessionOrigin { active, origin: Origin { name, lsn: Lsn::ZERO } });
    Ok(())
}

/// Locks an origin and returns it. 55006 if a session has set it up.
fn lock_inactive_origin(context: &SessionContext, origins: &StoredOrigins, name: &str) -> Result<OriginEntry> {
    if subscription_of_origin(context, name)?.is_some() {
        return Err(SqlError::unsupported("changing the replication origin of a subscription")
            .with_hint("Use ALTER SUBSCRIPTION ... SKIP to pass a transaction."));
    }
    origins.lock(name)?;
    if let Some(process) = ReplicationService::of(&context.server).active_origins.lock().get(name) {
        let message = format!("replication origin \"{name}\" is already active for PID {process}");
        return Err(SqlError::new(SqlState::OBJECT_IN_USE, message));
    }
    origins.require(name)
}

fn subscription_of_origin(context: &SessionContext, name: &str) -> Result<Option<Oid>> {
    let catalog = context.catalog()?;
    Ok(catalog.subscriptions().map(|found| found.oid).find(|oid| Subscription::origin_name(*oid) == name))
}

/// The position of an origin, or NULL. With `flush`, the answer waits until an asynchronous commit of it is durable.
fn origin_progress(context: &SessionContext, name: &str, flush: bool) -> Result<Datum> {
    let lsn = match subscription_of_origin(context, name)? {
        Some(oid) => progress_of(&context.server, oid, StatementMode::Query)?.origin.map_or(0, |origin| origin.lsn.0),
        None => stored_origins(context)?.require(name)?.remote_lsn,
    };
    if flush {
        context.server.store.block_until_durable(context.server.store.visible_lsn())?;
    }
    Ok(if lsn == 0 { Datum::Null } else { Datum::PgLsn(lsn) })
}
