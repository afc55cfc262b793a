//! The locks that a statement takes when a client prepares it, by a Parse message or by PREPARE.
//!
//! As in PostgreSQL, the tables and views that the statement names stay locked until the transaction ends, so the description of
//! its parameters and columns holds until then. Partitions and children are locked only when the statement runs.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_catalog::{Access, Oid};
use alluvium_planner::PlannedStatement;

use super::Runner;
use super::planning::table_locks;
use crate::context::SessionContext;
use crate::plans::prepared::Prepared;

/// An attempt to prepare a statement under the locks of its tables.
pub(crate) struct DescriptionAttempt {
    /// The catalog version from before the statement was planned, or was found in the plan cache.
    version: u64,
    /// The plan whose tables the previous attempt has locked.
    locked: Option<Arc<PlannedStatement>>,
}

impl DescriptionAttempt {
    /// Begins the first attempt. It must precede the planning, and the search in the plan cache.
    pub fn begin(context: &SessionContext) -> Self {
        Self { version: context.server.store.catalog_version(), locked: None }
    }
}

impl Runner {
    /// Locks the tables and views that a prepared statement names. Returns false if their definitions may have changed since the
    /// attempt began. The caller then prepares the statement again, and passes the same `attempt`.
    pub(crate) fn lock_description(&self, prepared: &Prepared, attempt: &mut DescriptionAttempt) -> Result<bool> {
        let store = &self.context.server.store;
        // A replica has no table locks. It would hold its catalog latch instead, which must not wait for a client.
        let Some(described) = prepared.described_plan.as_ref().filter(|_| !store.is_standby()) else { return Ok(true) };
        let planned = &described.planned;
        // The same tables were locked before this plan was made. Without this test, DDL on other tables could cause endless attempts.
        if let Some(locked) = &attempt.locked
            && locked.tables == planned.tables
            && locked.relations == planned.relations
        {
            return Ok(true);
        }
        let catalog = self.context.catalog()?;
        // Missing privileges are reported when the statement runs. Until then, such a role must not hold up others.
        if catalog.require_access(self.context.role(), &planned.access).is_err() {
            return Ok(true);
        }
        for (table, mode) in table_locks(planned, &catalog).filter(|(table, _)| is_named(*table, planned)) {
            self.wait_for_table(table, mode)?;
        }
        let version = store.catalog_version();
        if version == attempt.version {
            return Ok(true);
        }
        *attempt = DescriptionAttempt { version, locked: Some(planned.clone()) };
        self.context.interrupt.check().map(|()| false)
    }
}

/// Returns whether a statement or one of its views names a table. Exactly these tables need privileges.
fn is_named(table: Oid, planned: &PlannedStatement) -> bool {
    planned.access.iter().any(|access| matches!(access, Access::Relation { relation, .. } if *relation == table))
}
