//! The lock, the snapshot and the catalog of a function that reads the trees of a table without a plan.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{OpenStatement, TableLockMode, Transaction, WaitPolicy};
use alluvium_catalog::temporary::is_temporary_oid;
use alluvium_catalog::{Catalog, Oid, Relation};

use crate::context::SessionContext;

/// Looks up a relation. Fails with 42P01 if it does not exist.
pub(super) fn relation_of(catalog: &Catalog, oid: Oid) -> Result<Relation> {
    let missing = || SqlError::new(SqlState::UNDEFINED_TABLE, format!("relation with OID {oid} does not exist"));
    catalog.relation_by_oid(oid).ok_or_else(missing)
}

/// Locks a table as a query does.
pub(super) fn lock_for_read(context: &SessionContext, table: Oid) -> Result<()> {
    if !is_temporary_oid(table) {
        let key = context.lock_space | u64::from(table);
        transaction_of(context)?.lock_table(key, TableLockMode::AccessShare, WaitPolicy::Block)?;
    }
    Ok(())
}

/// Begins a statement, and loads the catalog as of its snapshot, because the newest catalog may name trees that the
/// snapshot lacks. The loaded catalog has no temporary tables.
///
/// Fails with 25001 after the DDL of a transaction that keeps its snapshot. That DDL has worked on the newest definitions and rows,
/// so its descriptors and trees need not fit the snapshot.
pub(super) fn begin_read(context: &SessionContext) -> Result<(OpenStatement, Arc<Catalog>)> {
    let transaction = transaction_of(context)?;
    if !transaction.options().isolation.is_by_statement() && context.has_changed_catalog() {
        let message =
            "cannot inspect a table in a REPEATABLE READ or SERIALIZABLE transaction that has changed the catalog";
        return Err(SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, message)
            .with_hint("Call the function in a transaction of its own, or under READ COMMITTED."));
    }
    let statement = transaction.begin_query()?;
    let catalog = Catalog::load(&statement, &*context.server.store, context.database)?;
    Ok((statement, catalog))
}

fn transaction_of(context: &SessionContext) -> Result<Arc<dyn Transaction>> {
    context.transaction().ok_or_else(|| SqlError::internal("a statement runs outside a transaction"))
}
