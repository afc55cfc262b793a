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
use alluvium_storage::Lsn;
use alluvium_types::Datum;
use alluvium_types::functions::SessionFunction as F;
use alluvium_types::functions::system::replication::OriginEntry;
use parking_lot::Mutex;

use self::stored::StoredOrigins;
use crate::SessionContext;

/// The origins that the sessions of a server have set up, each with the process number of its session.
pub(crate) type ActiveOrigins = Mutex<BTreeMap<String, u32>>;

/// The origin of a session. Dropping it frees the origin for other sessions.
pub(crate) struct SessionOrigin {
    active: Arc<ActiveOrigins>,
    /// Its position is the one for the next commits, or zero. As in PostgreSQL, it outlasts the transaction that has set it.
    origin: Origin,
}

impl Drop for SessionOrigin {
    fn drop(&mut self) {
        self.active.lock().remove(&self.origin.name);
    }
}

fn not_set_up() -> SqlError {
    SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, "no replication origin is configured")
}

impl SessionContext {
    /// Answers the functions whose names begin with `pg_replication_origin_`.
    pub(crate) fn call_origin_function(&self, function: F, args: &[Datum]) -> Result<Datum> {
        self.catalog()?.require_built_in_call(self.role(), function.name(), args.len())?;
        match (function, args) {
            (F::PgReplicationOriginOid, [Datum::Text(name)]) => {
                let created = self.stored_origins()?.find(name)?.map(|origin| origin.id);
                Ok(created.or(self.subscription_of_origin(name)?).map_or(Datum::Null, Datum::Oid))
            }
            (F::PgReplicationOriginProgress, [Datum::Text(name), Datum::Bool(flush)]) => {
                self.origin_progress(name, *flush)
            }
            (F::PgReplicationOriginSessionProgress, [Datum::Bool(flush)]) => {
                self.origin_progress(&self.session_origin().ok_or_else(not_set_up)?.name, *flush)
            }
            (F::PgReplicationOriginSessionIsSetup, []) => Ok(Datum::Bool(self.session_origin().is_some())),
            _ => self.change_origin(function, args),
        }
    }

    fn change_origin(&self, function: F, args: &[Datum]) -> Result<Datum> {
        self.refuse_during_recovery(function.name())?;
        // Code of a table's owner must not hide the later commits of its caller from consumers.
        if self.frames.is_confined() {
            return Err(crate::security::identity::restricted(&format!("execute {}", function.name())));
        }
        self.note_work(false, true);
        let origins = self.stored_origins()?;
        match (function, args) {
            (F::PgReplicationOriginCreate, [Datum::Text(name)]) => {
                if name.starts_with("pg_") || ["any", "none"].iter().any(|word| name.eq_ignore_ascii_case(word)) {
                    let message = format!("replication origin name \"{name}\" is reserved");
                    return Err(SqlError::new(SqlState::RESERVED_NAME, message));
                }
                return origins.create(name).map(Datum::Oid);
            }
            (F::PgReplicationOriginDrop, [Datum::Text(name)]) => {
                self.lock_inactive_origin(&origins, name)?;
                origins.delete(name)?;
            }
            (F::PgReplicationOriginAdvance, [Datum::Text(name), Datum::PgLsn(lsn)]) => {
                origins.put(&OriginEntry { remote_lsn: *lsn, ..self.lock_inactive_origin(&origins, name)? })?;
            }
            (F::PgReplicationOriginSessionSetup, [Datum::Text(name)]) => self.set_up_origin(&origins, name)?,
            (F::PgReplicationOriginSessionReset, []) => drop(self.origin.lock().take().ok_or_else(not_set_up)?),
            // The time is not kept: a commit has its local time in the feed.
            (F::PgReplicationOriginXactSetup, [Datum::PgLsn(lsn), _]) => {
                self.origin.lock().as_mut().ok_or_else(not_set_up)?.origin.lsn = Lsn(*lsn);
            }
            (F::PgReplicationOriginXactReset, []) => {
                if let Some(own) = &mut *self.origin.lock() {
                    own.origin.lsn = Lsn::ZERO;
                }
            }
            _ => return Err(SqlError::internal(format!("unexpected arguments of {}", function.name()))),
        }
        Ok(Datum::text(""))
    }

    /// Marks a transaction that is about to commit with the session's origin, and adds the origin's new position to it.
    pub(crate) fn record_origin(&self) -> Result<()> {
        let Some(origin) = self.session_origin() else { return Ok(()) };
        let origins = self.stored_origins()?;
        let transaction = &origins.transaction;
        transaction.set_origin(origin.clone());
        // A tool may set the position before the transaction that applies its changes. So only one that writes stores it.
        if origin.lsn == Lsn::ZERO || (self.transaction_number().is_none() && !self.has_changed_catalog()) {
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
        self.note_work(false, true);
        origins.put(&OriginEntry { remote_lsn: origin.lsn.0, local_lsn: self.server.store.visible_lsn().0, ..stored })
    }

    /// The origins as the running transaction sees them.
    pub(crate) fn stored_origins(&self) -> Result<StoredOrigins> {
        let transaction = self.transaction().ok_or_else(|| SqlError::internal("origins are read in a transaction"))?;
        Ok(StoredOrigins { transaction, tree: self.catalog()?.counters() })
    }

    fn session_origin(&self) -> Option<Origin> {
        self.origin.lock().as_ref().map(|own| own.origin.clone())
    }

    fn set_up_origin(&self, origins: &StoredOrigins, name: &str) -> Result<()> {
        if self.session_origin().is_some() {
            let message = "cannot setup replication origin when one is already setup";
            return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
        let name = self.lock_inactive_origin(origins, name)?.name;
        let active = Arc::clone(&self.server.active_origins);
        let earlier = active.lock().insert(name.clone(), self.activity.process);
        assert_eq!(earlier, None, "origin {name} was set up without its lock");
        *self.origin.lock() = Some(SessionOrigin { active, origin: Origin { name, lsn: Lsn::ZERO } });
        Ok(())
    }

    /// Locks an origin and returns it. 55006 if a session has set it up.
    fn lock_inactive_origin(&self, origins: &StoredOrigins, name: &str) -> Result<OriginEntry> {
        if self.subscription_of_origin(name)?.is_some() {
            return Err(SqlError::unsupported("changing the replication origin of a subscription")
                .with_hint("Use ALTER SUBSCRIPTION ... SKIP to pass a transaction."));
        }
        origins.lock(name)?;
        if let Some(process) = self.server.active_origins.lock().get(name) {
            let message = format!("replication origin \"{name}\" is already active for PID {process}");
            return Err(SqlError::new(SqlState::OBJECT_IN_USE, message));
        }
        origins.require(name)
    }

    fn subscription_of_origin(&self, name: &str) -> Result<Option<Oid>> {
        let catalog = self.catalog()?;
        Ok(catalog.subscriptions().map(|found| found.oid).find(|oid| Subscription::origin_name(*oid) == name))
    }

    /// The position of an origin, or NULL. With `flush`, the answer waits until an asynchronous commit of it is durable.
    fn origin_progress(&self, name: &str, flush: bool) -> Result<Datum> {
        let lsn = match self.subscription_of_origin(name)? {
            Some(oid) => self.server.progress_of(oid, StatementMode::Query)?.origin.map_or(0, |origin| origin.lsn.0),
            None => self.stored_origins()?.require(name)?.remote_lsn,
        };
        if flush {
            self.server.store.block_until_durable(self.server.store.visible_lsn())?;
        }
        Ok(if lsn == 0 { Datum::Null } else { Datum::PgLsn(lsn) })
    }
}
