//! Sessions on a read replica, which PostgreSQL calls a server in recovery.

use super::SessionContext;
use crate::catalog::Catalog;
use crate::error::{Result, SqlError, SqlState};
use crate::interrupt::InterruptReason;
use crate::store::{StatementOutcome, Transaction};
use crate::types::Datum;

impl SessionContext {
    /// 25006 on a replica.
    pub(super) fn refuse_during_recovery(&self, command: &str) -> Result<()> {
        if !self.server.store.is_standby() {
            return Ok(());
        }
        Err(SqlError::new(SqlState::READ_ONLY_SQL_TRANSACTION, format!("cannot execute {command} during recovery")))
    }

    /// Gives a REPEATABLE READ transaction on a replica its snapshot and the catalog as of it, unless it has them.
    pub(super) fn pin_catalog(&self, transaction: &dyn Transaction) -> Result<()> {
        let store = &*self.server.store;
        if !store.is_standby() || transaction.options().isolation.is_by_statement() || self.changes.lock().is_pinned() {
            return Ok(());
        }
        transaction.begin_statement()?;
        let mut catalog = self.server.catalogs.committed(self.database)?;
        if store.catalog_version() > transaction.snapshot_lsn().0 {
            catalog = Catalog::load(transaction, store, self.database)?;
        }
        transaction.end_statement(StatementOutcome::Keep);
        self.changes.lock().pin(catalog);
        Ok(())
    }

    /// Ends the session if its database has been dropped: the primary does not know of a replica's sessions.
    pub(super) fn require_database(&self, catalog: &Catalog) -> Result<()> {
        if !self.server.store.is_standby() || catalog.database(self.database).is_some() {
            return Ok(());
        }
        self.interrupt.raise(InterruptReason::Shutdown);
        Err(SqlError::new(SqlState::DATABASE_DROPPED, "terminating connection due to conflict with recovery")
            .with_detail("User was connected to a database that must be dropped."))
    }

    /// The recovery information functions.
    pub(super) fn recovery_information(&self, function: &str) -> Result<Datum> {
        match (function, self.server.store.replay_status()) {
            ("pg_last_wal_replay_lsn", Some(status)) => Ok(Datum::PgLsn(status.applied_lsn.0)),
            ("pg_last_wal_receive_lsn", Some(status)) => Ok(Datum::PgLsn(status.log_end_lsn.0)),
            ("pg_last_xact_replay_timestamp", Some(status)) => {
                Ok(status.last_commit_us.map_or(Datum::Null, Datum::Timestamptz))
            }
            // Replay cannot be paused.
            ("pg_is_wal_replay_paused", Some(_)) => Ok(Datum::Bool(false)),
            ("pg_get_wal_replay_pause_state", Some(_)) => Ok(Datum::text("not paused")),
            ("pg_is_wal_replay_paused" | "pg_get_wal_replay_pause_state", None) => {
                Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, "recovery is not in progress")
                    .with_hint("Recovery control functions can only be executed during recovery."))
            }
            _ => Ok(Datum::Null),
        }
    }
}
