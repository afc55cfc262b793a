//! Marking of constraints as NOT VALID, for `UPDATE pg_constraint SET convalidated = false`.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::{Oid, Table};

use crate::DdlContext;

/// Marks foreign keys and checks, each given by its table and its OID. 42501 unless the role is a superuser.
pub fn invalidate_constraints(constraints: &[(Oid, Oid)], context: &DdlContext<'_>) -> Result<()> {
    if context.transaction.options().read_only {
        let message = "cannot execute UPDATE in a read-only transaction";
        return Err(SqlError::new(SqlState::READ_ONLY_SQL_TRANSACTION, message));
    }
    crate::in_statement(context, |work| {
        work.require_superuser_or(|_| false, "permission denied for table pg_constraint")?;
        let unsupported = || SqlError::unsupported("marking anything but a table's foreign key or check as NOT VALID");
        for (table, constraint) in constraints {
            work.catalog.table(*table).ok_or_else(unsupported)?;
            work.lock(*table, TableLockMode::ShareUpdateExclusive)?;
            work.refresh()?;
            // The table may have been dropped while the lock was awaited.
            let Some(mut table) = work.catalog.table(*table).map(|found| Table::clone(found)) else { continue };
            let keys = table.foreign_keys.iter_mut().map(|key| (key.oid, &mut key.not_valid));
            let mut marks = keys.chain(table.checks.iter_mut().map(|check| (check.oid, &mut check.not_valid)));
            *marks.find(|(oid, _)| oid == constraint).ok_or_else(unsupported)?.1 = true;
            work.put_table(table)?;
        }
        Ok(())
    })
}
