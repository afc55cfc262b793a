//! Plans for readers whose snapshot is older than the catalog. [`alluvium_catalog::snapshot::older_snapshot`] has the rules.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlState};
use alluvium_catalog::Catalog;
use alluvium_catalog::snapshot::older_snapshot::{AdaptedCatalog, Caller, Reader, conflict};
use alluvium_planner::PlanContext;
use alluvium_planner::binder::VariableScope;

use super::Runner;
use super::planning::have_same_description;
use crate::plans::kinds::dml_of;
use crate::plans::prepared::{CachedPlan, Prepared};

impl Runner {
    /// Returns `plan` if the definitions of its tables fit the snapshot at which it will read, and otherwise a plan that does.
    /// `caller` is the statement through which the plan will read, unless it begins its own.
    pub(super) fn plan_for_snapshot(
        &self,
        prepared: &Prepared,
        plan: Arc<CachedPlan>,
        catalog: &Arc<Catalog>,
        caller: Option<Caller<'_>>,
    ) -> Result<Arc<CachedPlan>> {
        if plan.planned.tables.is_empty() {
            return Ok(plan);
        }
        let Some(caller) = caller else {
            let reader = Reader::NewStatement(&*self.transaction);
            return Ok(self.adapted_plan(prepared, &plan, catalog, reader)?.unwrap_or(plan));
        };
        let context = &self.context;
        let snapshot = caller.statement.join_snapshot()?;
        let has_own_ddl = snapshot.has_later_trees || context.has_changed_catalog();
        if !has_own_ddl && context.server.store.schema_version() <= snapshot.lsn.0 {
            return Ok(plan);
        }
        let known = context.adapted_plans().get(snapshot.statement, catalog, &plan);
        if let Some(known) = known {
            return Ok(known.unwrap_or(plan));
        }
        let adapted = self.adapted_plan(prepared, &plan, catalog, Reader::Caller(caller, snapshot))?;
        context.adapted_plans().insert(snapshot.statement, catalog, &plan, adapted.clone());
        Ok(adapted.unwrap_or(plan))
    }

    /// Plans a statement again for a reader, or returns `None` if `plan` suits that reader.
    fn adapted_plan(
        &self,
        prepared: &Prepared,
        plan: &CachedPlan,
        catalog: &Arc<Catalog>,
        reader: Reader<'_>,
    ) -> Result<Option<Arc<CachedPlan>>> {
        let changes = &self.context.connection.changes;
        let server = &self.context.server;
        if let Reader::Caller(caller, _) = reader
            && server.store.is_standby()
            && !changes.lock().is_pinned()
        {
            let then = server.catalogs.catalog_of_caller(catalog, caller.statement, changes)?;
            let has_same_rows = plan.planned.tables.iter().all(|(oid, _)| catalog.has_same_rows_as(&then, *oid));
            if !has_same_rows || !plan.dependencies.holds(&plan.dependencies.environment, &then) {
                match self.plan_with(prepared, plan, AdaptedCatalog { catalog: then, allows_columnar: false }) {
                    // The routine already expects something new, such as a column in `*`. The newest definitions can still read its rows.
                    Err(error) if has_same_rows && error.state() == SqlState::SERIALIZATION_FAILURE => {}
                    outcome => return outcome.map(Some),
                }
            }
        }
        let adapted = plan.planned.adapt_to_snapshot(&server.catalogs, catalog, reader, changes)?;
        adapted.map(|adapted| self.plan_with(prepared, plan, adapted)).transpose()
    }

    /// Makes the replacement of `plan` with another catalog. Fails with 40001 if the statement does not fit that catalog.
    fn plan_with(&self, prepared: &Prepared, plan: &CachedPlan, adapted: AdaptedCatalog) -> Result<Arc<CachedPlan>> {
        let parsed = prepared.parsed.as_ref().expect("an empty query has no plan");
        let hints: Vec<_> = prepared.parameters.iter().copied().map(Some).collect();
        let variables = prepared.variables.as_deref().map_or(VariableScope::None, VariableScope::Parameters);
        let adapted_catalog = Arc::clone(&adapted.catalog);
        let planned = self.in_context_of(plan, &parsed.source, |context| {
            let context = PlanContext { parameter_hints: &hints, variables, ..context };
            alluvium_planner::plan_adapted(dml_of(parsed)?, adapted, context)
        })?;
        // In the catalog of a snapshot, the names of the statement may mean other objects.
        adapted_catalog.require_access(self.context.role(), &planned.access)?;
        let adapted = CachedPlan::new(planned, plan.dependencies.clone(), &self.context.eval_context())?;
        if !have_same_description(adapted.columns().as_deref(), plan.columns().as_deref()) {
            return Err(conflict("The columns of the query's result were changed"));
        }
        Ok(Arc::new(adapted))
    }
}
