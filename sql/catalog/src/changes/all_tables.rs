//! Capture of all tables of a database, for output plugins that use no publication.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{Interrupt, TableLockMode, TransactionOptions, WaitPolicy};
use alluvium_storage::Lsn;

use crate::persistence::object::Object;
use crate::{CatalogManager, Database, Oid};

/// Returns the key of the lock that represents the tables that open transactions have created or moved to another
/// schema in a database. Those transactions hold the lock in ROW EXCLUSIVE mode, as does every transaction that has run
/// publishable DDL. The key belongs to no object, because no OID is 0.
pub fn new_tables_lock(database: Oid) -> u64 {
    u64::from(database) << Oid::BITS
}

impl CatalogManager {
    /// Sets [`Database::captures_all`] in a transaction of its own, and waits for the other sessions' transactions that
    /// may have written without it. It holds up no writer. Returns a durable position from which the feed has all
    /// changes of the database, except those that the session of `interrupt` has made already. Fails with 25006 on a
    /// replica.
    pub fn start_capturing_all(&self, database: Oid, interrupt: &Arc<Interrupt>) -> Result<Lsn> {
        self.set_captures_all(database, interrupt, &mut || Ok(true))?;
        let transaction = self.store().begin(TransactionOptions::default(), Arc::clone(interrupt))?;
        transaction.wait_for_lockers(new_tables_lock(database), TableLockMode::Share)?;
        let catalog = self.committed(database)?;
        for table in catalog.tables().filter(|table| table.is_publishable()) {
            transaction.wait_for_lockers(catalog.lock_key(table.oid), TableLockMode::Share)?;
        }
        let statement = transaction.begin_statement_at_newest()?;
        statement.snapshot_lsn()
    }

    /// Clears [`Database::captures_all`] unless `is_needed`, which is called under a lock that
    /// [`CatalogManager::start_capturing_all`] takes too. A consumer that registers itself before it starts capture is therefore safe.
    pub fn stop_capturing_all(
        &self,
        database: Oid,
        interrupt: &Arc<Interrupt>,
        is_needed: &mut dyn FnMut() -> Result<bool>,
    ) -> Result<()> {
        let is_set = || self.committed(database).map(|now| now.database(database).is_some_and(|own| own.captures_all));
        self.set_captures_all(database, interrupt, &mut || Ok(is_set()? && is_needed()?))
    }

    fn set_captures_all(
        &self,
        database: Oid,
        interrupt: &Arc<Interrupt>,
        decide: &mut dyn FnMut() -> Result<bool>,
    ) -> Result<()> {
        let store = self.store();
        if store.is_standby() {
            let message = "cannot start or stop the capture of all tables during recovery";
            return Err(SqlError::new(SqlState::READ_ONLY_SQL_TRANSACTION, message)
                .with_hint("Create the replication slot on the primary."));
        }
        let transaction = store.begin(TransactionOptions::default(), Arc::clone(interrupt))?;
        transaction.lock_table(u64::from(database), TableLockMode::Exclusive, WaitPolicy::Block)?;
        let captures_all = decide()?;
        let catalog = self.committed(database)?;
        let Some(old) = catalog.database(database).filter(|old| old.captures_all != captures_all) else {
            return Ok(());
        };
        let object = Object::Database(Database { captures_all, ..Database::clone(old) });
        let statement = transaction.begin_statement_at_newest()?;
        statement.put(store.catalog_tree(), &object.key(0).encode(), object.encode()?)?;
        statement.finish();
        transaction.commit()?.map_or(Ok(()), |lsn| store.block_until_durable(lsn))
    }
}
