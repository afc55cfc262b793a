//! Sessions on a read replica, which PostgreSQL calls a server in recovery.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::interrupt::InterruptReason;
use alluvium_base::store::{IsolationLevel, Transaction};
use alluvium_catalog::Catalog;
use alluvium_catalog::snapshot::older_snapshot::conflict;

use super::SessionContext;

impl SessionContext {
    /// Fails with 25006 on a replica.
    pub fn refuse_during_recovery(&self, command: &str) -> Result<()> {
        if !self.server.store.is_standby() {
            return Ok(());
        }
        Err(SqlError::new(SqlState::READ_ONLY_SQL_TRANSACTION, format!("cannot execute {command} during recovery")))
    }

    /// Fixes the snapshot of a REPEATABLE READ transaction on a replica, and the catalog as of that snapshot, unless
    /// they are already fixed.
    pub fn pin_catalog(&self, transaction: &Arc<dyn Transaction>) -> Result<()> {
        if self.uses_past() {
            self.require_same_time(&**transaction)?;
        }
        let store = &*self.server.store;
        if !store.is_standby()
            || transaction.options().isolation.is_by_statement()
            || self.connection.changes.lock().is_pinned()
        {
            return Ok(());
        }
        let statement = transaction.begin_query()?;
        let mut catalog = self.server.catalogs.committed(self.database)?;
        if store.schema_version() > statement.snapshot_lsn()?.0 {
            let then = Catalog::load(&statement, store, self.database)?;
            // The safe snapshot may have advanced since `defer_snapshot` looked at it.
            if transaction.options().isolation == IsolationLevel::Serializable && !then.has_same_guards(&catalog) {
                return Err(conflict("A table, row policy, view or routine was dropped or replaced"));
            }
            catalog = then;
        }
        self.connection.changes.lock().pin(catalog);
        Ok(())
    }

    /// Ends the session if its database has been dropped: the primary does not know of a replica's sessions.
    pub(crate) fn require_database(&self, catalog: &Catalog) -> Result<()> {
        if !self.server.store.is_standby() || catalog.database(self.database).is_some() {
            return Ok(());
        }
        self.interrupt.raise(InterruptReason::Shutdown);
        Err(SqlError::new(SqlState::DATABASE_DROPPED, "terminating connection due to conflict with recovery")
            .with_detail("User was connected to a database that must be dropped."))
    }
}
