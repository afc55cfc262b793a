//! Planning for a snapshot that is older than a table's definition: see [`alluvium_catalog::snapshot::older_snapshot`].

use alluvium_base::error::{Result, SqlState};
use alluvium_catalog::snapshot::older_snapshot::{AdaptedCatalog, Reader, conflict};
use alluvium_catalog::{Catalog, CatalogChanges, CatalogManager, Oid};
use alluvium_syntax::ast::Dml;
use parking_lot::Mutex;

use crate::plan::{Node, Plan};
use crate::{PlanContext, PlannedStatement};

impl PlannedStatement {
    /// Returns the catalog for [`plan_adapted`], or `None` if this plan is already valid for the reader's
    /// snapshot. Fails with 40001 if no plan can be valid.
    pub fn adapt_to_snapshot(
        &self,
        manager: &CatalogManager,
        catalog: &Catalog,
        reader: Reader<'_>,
        changes: &Mutex<CatalogChanges>,
    ) -> Result<Option<AdaptedCatalog>> {
        let tables = self.tables.iter().map(|(oid, _)| *oid);
        let locks_rows = |table| {
            locks_rows_of(&self.plan, table)
                || catalog.ancestors(table).iter().any(|above| locks_rows_of(&self.plan, above.oid))
        };
        manager.adapt_to_snapshot(catalog, tables, locks_rows, reader, changes)
    }
}

/// Replans a statement with a catalog adapted to an older snapshot. `context` is the planning context for the newest
/// catalog.
pub fn plan_adapted(statement: &Dml, adapted: AdaptedCatalog, context: PlanContext<'_>) -> Result<PlannedStatement> {
    let other_engine = context.other_engine.filter(|_| adapted.allows_columnar);
    let context = PlanContext { catalog: adapted.catalog, other_engine, ..context };
    crate::plan(statement, &context).map_err(|error| match error.state() {
        SqlState::GROUPING_ERROR => conflict("GROUP BY relies on a primary key that was added"),
        // The statement has been planned before, so the object exists in the newest catalog.
        SqlState::UNDEFINED_TABLE | SqlState::UNDEFINED_COLUMN | SqlState::UNDEFINED_FUNCTION => {
            conflict("An object that the query uses was created")
        }
        _ => error,
    })
}

/// Whether a plan writes or locks rows of a table.
fn locks_rows_of(plan: &Plan, table: Oid) -> bool {
    let mut found = false;
    plan.for_each_node(&mut |plan| {
        found |= match &plan.node {
            Node::LockRows { targets, .. } => targets.iter().any(|target| target.table.oid == table),
            _ => plan.result_relation().is_some_and(|target| target.table.oid == table),
        };
    });
    found
}
