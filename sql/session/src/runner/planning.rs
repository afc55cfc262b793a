//! Planning: the choice of a prepared statement's plan, and the locks of its tables.
//!
//! Every statement has a generic plan, which knows no values of parameters. `variants` decides whether an execution runs another.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::plan_options::{EngineUse, OperatorMethods, ScanMethods};
use alluvium_base::store::{TableLockMode, WaitPolicy};
use alluvium_catalog::snapshot::older_snapshot::Caller;
use alluvium_catalog::{Access, Catalog, HeldCatalog, Oid};
use alluvium_executor::engine::Engine;
use alluvium_planner::binder::{Bound, VariableScope, Variables};
use alluvium_planner::dependencies::PlanDependencies;
use alluvium_planner::plan::OutputColumn;
use alluvium_planner::table_sizes::TableSizes;
use alluvium_planner::{OtherEngine, PlanContext, PlannedStatement, WantedRows};
use alluvium_syntax::ast::{ParsedStatement, Statement, TransactionControl};
use alluvium_types::{DataType, Datum};

use super::Runner;
use crate::context::SessionContext;
use crate::plans::cache::KeyRef;
use crate::plans::kinds::dml_of;
use crate::plans::nested_statement::Parameters;
use crate::plans::prepared::{CachedPlan, DescribedPlan, Prepared, hinted_types, oids};
use crate::plans::variants::Variants;

impl Runner {
    /// Plans a query or a data change. `hints` are the known types of its parameters.
    pub fn prepare(&self, parsed: ParsedStatement, hints: &[Option<DataType>]) -> Result<Prepared> {
        self.prepare_as(parsed, hints, None, false, WantedRows::All)
    }

    /// Plans a query or a data change whose parameters are known.
    pub(crate) fn prepare_with(&self, parsed: ParsedStatement, parameters: Parameters<'_>) -> Result<Prepared> {
        self.prepare_for(parsed, parameters, WantedRows::All)
    }

    /// Plans a statement like [`Runner::prepare_with`], for a caller that is expected to read the `wanted` rows.
    pub(crate) fn prepare_for(
        &self,
        parsed: ParsedStatement,
        parameters: Parameters<'_>,
        wanted: WantedRows,
    ) -> Result<Prepared> {
        let hints: Vec<_> = parameters.types.iter().copied().map(Some).collect();
        self.prepare_as(parsed, &hints, parameters.variables.cloned(), false, wanted)
    }

    /// Plans a query or a data change. If `unchecked`, neither privileges nor row security policies apply.
    fn prepare_as(
        &self,
        parsed: ParsedStatement,
        hints: &[Option<DataType>],
        variables: Option<Arc<Variables>>,
        unchecked: bool,
        wanted: WantedRows,
    ) -> Result<Prepared> {
        let plan = self.make_plan_as(&parsed, hints, variables.as_deref(), unchecked, wanted)?;
        let prepared = Prepared {
            parameters: plan.planned.parameters.clone(),
            columns: plan.columns(),
            dependencies: Some(plan.dependencies.clone()),
            described_plan: Some(DescribedPlan::from(&plan)),
            variables,
            unchecked,
            wanted,
            ..Prepared::new(Some(parsed))
        };
        prepared.keep_plan(Arc::new(plan));
        Ok(prepared)
    }

    /// Prepares a statement that the server has generated, without privilege checks. The statement is kept in the plan
    /// cache, and is run through [`Runner::locked_plan_on`].
    pub(crate) fn prepare_unchecked(&self, text: &str, types: &[DataType]) -> Result<Arc<Prepared>> {
        let types = oids(types);
        let environment = self.context.environment();
        let key = KeyRef { text, types: &types, internal: true, environment: &environment };
        if let Some(prepared) = self.context.server.plans.get(key)
            && prepared.still_means(&environment, &self.context.catalog()?)
        {
            return Ok(prepared);
        }
        let parsed = parse_internal(text)?;
        let prepared = Arc::new(self.prepare_as(
            parsed,
            &hinted_types(&types, &self.context.eval_context())?,
            None,
            true,
            WantedRows::All,
        )?);
        keep_known(&self.context, text, &types, true, &prepared);
        Ok(prepared)
    }

    /// Plans an internal statement, to which neither privileges nor policies apply. No other session gets its plan.
    /// It is run through [`Runner::locked_plan_on`].
    pub fn prepare_private(&self, text: &str, types: &[DataType]) -> Result<Prepared> {
        let hints: Vec<_> = types.iter().copied().map(Some).collect();
        self.prepare_as(parse_internal(text)?, &hints, None, true, WantedRows::All)
    }

    fn scan_methods(&self) -> ScanMethods {
        self.context.settings().typed().scans
    }

    fn operator_methods(&self) -> OperatorMethods {
        self.context.settings().typed().operators
    }

    fn other_engine<'e>(&self, engine: &'e Option<Arc<dyn Engine>>) -> Option<OtherEngine<'e>> {
        let used = self.context.settings().typed().columnar;
        let engine = engine.as_deref().filter(|_| used != EngineUse::Off && !self.transaction.reads_history())?;
        Some(OtherEngine { engine, used })
    }

    /// Calls `plan` with a context to which the sizes of tables, the planner's settings and the columnar engine have been added.
    pub fn complete_context<T>(&self, context: PlanContext<'_>, plan: impl FnOnce(PlanContext<'_>) -> T) -> T {
        let sizes = TableSizes::new(self.transaction.clone());
        plan(PlanContext {
            row_estimate: Some(&|table| sizes.rows(table.newest())),
            cache_pages: Some(self.context.server.store.cache_pages()),
            other_engine: self.other_engine(&self.context.server.engine),
            scans: self.scan_methods(),
            operators: self.operator_methods(),
            ..context
        })
    }

    /// Binds and plans a statement without regard to its parameters' values.
    pub(crate) fn make_plan(&self, parsed: &ParsedStatement, hints: &[Option<DataType>]) -> Result<CachedPlan> {
        self.make_plan_as(parsed, hints, None, false, WantedRows::All)
    }

    fn make_plan_as(
        &self,
        parsed: &ParsedStatement,
        hints: &[Option<DataType>],
        variables: Option<&Variables>,
        unchecked: bool,
        wanted: WantedRows,
    ) -> Result<CachedPlan> {
        let bind = if unchecked { alluvium_planner::bind_without_policies } else { alluvium_planner::bind };
        let wanted_share = wanted
            .share(|| self.context.settings().raw("cursor_tuple_fraction").parse().expect("the value was checked"));
        self.make_generic_plan(&parsed.source, hints, variables, &mut |context| {
            Ok(Bound { wanted_share, ..bind(dml_of(parsed)?, context)? })
        })
    }

    /// Plans the statement that `bind` returns, and records what both steps depend on.
    pub(super) fn make_generic_plan(
        &self,
        source: &str,
        hints: &[Option<DataType>],
        variables: Option<&Variables>,
        bind: &mut dyn FnMut(&PlanContext<'_>) -> Result<Bound>,
    ) -> Result<CachedPlan> {
        let catalog = self.repaired_catalog()?;
        let environment = self.context.environment();
        let sizes = TableSizes::new(self.transaction.clone());
        let engine = self.context.server.engine.clone();
        let eval = self.context.eval_context();
        let context = PlanContext {
            catalog: Arc::clone(&catalog),
            search_path: &environment.search_path,
            eval: Arc::clone(&eval).into(),
            parameter_hints: hints,
            variables: variables.map_or(VariableScope::None, VariableScope::Parameters),
            source,
            row_estimate: Some(&|table| sizes.rows(table.newest())),
            cache_pages: Some(self.context.server.store.cache_pages()),
            other_engine: self.other_engine(&engine),
            scans: self.scan_methods(),
            operators: self.operator_methods(),
        };
        let held_bytes = alluvium_base::memory::held_bytes();
        let (made, reads) = self.context.statement.observed(|| -> Result<_> {
            let bound = bind(&context)?;
            let again = (!bound.parameters.is_empty()).then(|| bound.clone());
            Ok((alluvium_planner::plan_bound(bound, &context)?, again))
        });
        let (planned, bound) = made?;
        let dependencies = PlanDependencies::new(&planned, reads, environment.clone(), &catalog);
        let mut plan = CachedPlan::new(planned, Arc::new(dependencies), &eval)?;
        plan.variants = bound.and_then(|bound| Variants::of(&plan, bound));
        plan.sizes = sizes.guesses();
        plan.bytes = alluvium_base::memory::held_bytes().saturating_sub(held_bytes);
        self.context.server.plans.note_plan(plan.bytes);
        Ok(plan)
    }

    /// Makes an alternative to a statement's generic plan by calling `plan`.
    pub(crate) fn make_variant(
        &self,
        prepared: &Prepared,
        generic: &CachedPlan,
        plan: impl FnOnce(&PlanContext<'_>) -> Result<PlannedStatement>,
    ) -> Result<CachedPlan> {
        let held_bytes = alluvium_base::memory::held_bytes();
        let planned = self.in_context_of(generic, prepared.source(), |context| plan(&context))?;
        let mut variant = CachedPlan::new(planned, generic.dependencies.clone(), &self.context.eval_context())?;
        variant.custom = true;
        variant.bytes = alluvium_base::memory::held_bytes().saturating_sub(held_bytes);
        Ok(variant)
    }

    /// Calls `work` with a context like the one in which a valid plan was made.
    pub(super) fn in_context_of<T>(
        &self,
        generic: &CachedPlan,
        source: &str,
        work: impl FnOnce(PlanContext<'_>) -> Result<T>,
    ) -> Result<T> {
        let sizes = TableSizes::new(self.transaction.clone());
        let engine = self.context.server.engine.clone();
        let eval = self.context.eval_context();
        let context = PlanContext {
            catalog: self.context.catalog()?,
            search_path: &generic.dependencies.environment.search_path,
            eval: Arc::clone(&eval).into(),
            parameter_hints: &[],
            variables: Default::default(),
            source,
            row_estimate: Some(&|table| sizes.rows(table.newest())),
            cache_pages: Some(self.context.server.store.cache_pages()),
            other_engine: self.other_engine(&engine),
            scans: self.scan_methods(),
            operators: self.operator_methods(),
        };
        work(context)
    }

    /// Chooses the plan for these parameter values and the current catalog. Returns `None` if the statement's result
    /// columns have changed since it was prepared.
    fn choose_plan(
        &self,
        prepared: &Prepared,
        values: &[Datum],
        catalog: &Arc<Catalog>,
    ) -> Result<Option<Arc<CachedPlan>>> {
        let parsed = prepared.parsed.as_ref().expect("an empty query has no plan");
        let transaction = &self.transaction;
        let usable = self.context.generic_plan(prepared, catalog);
        let generic = match usable.filter(|plan| plan.still_fits_sizes(&**transaction)) {
            Some(plan) => plan,
            None => {
                let hints: Vec<_> = prepared.parameters.iter().copied().map(Some).collect();
                let plan = Arc::new(self.make_plan_as(
                    parsed,
                    &hints,
                    prepared.variables.as_deref(),
                    prepared.unchecked,
                    prepared.wanted,
                )?);
                if !have_same_description(plan.columns().as_deref(), prepared.columns.as_deref()) {
                    return Ok(None);
                }
                prepared.keep_plan(plan.clone());
                plan
            }
        };
        self.choose_variant(prepared, generic, values).map(Some)
    }

    /// Chooses the plan to run and locks its tables. This is repeated until the catalog does not change between
    /// planning and locking. Without `values`, the generic plan is chosen.
    pub fn locked_plan(&self, prepared: &Prepared, values: &[Datum]) -> Result<Arc<CachedPlan>> {
        self.locked_plan_if_same(prepared, values, None)?.ok_or_else(SqlError::result_type_changed)
    }

    /// Chooses and locks the plan of an internal statement, whose privileges are not checked. Returns `None` if the statement
    /// uses any relation other than `tables`.
    ///
    /// The text of a statement is resolved again after a wait for a lock. By then, a name in it may belong to a view of any table.
    /// A lock on the intended table does not prevent this, because the table's schema can still be renamed.
    pub fn locked_plan_on(
        &self,
        tables: &[Oid],
        prepared: &Prepared,
        values: &[Datum],
    ) -> Result<Option<Arc<CachedPlan>>> {
        let is_foreign =
            |access: &Access| matches!(access, Access::Relation { relation, .. } if !tables.contains(relation));
        let locked = self.lock_chosen_plan(prepared, values, |catalog| {
            let plan = self.choose_plan(prepared, values, catalog)?.ok_or_else(SqlError::result_type_changed)?;
            Ok((!plan.planned.access.iter().any(is_foreign)).then_some(plan))
        })?;
        // Internal statements read the newest rows, so the plan is not adapted to the transaction's snapshot.
        Ok(locked.map(|(plan, _)| plan))
    }

    /// Chooses the plan to run and locks its tables. Returns `None` if the types of the result have changed. `caller` is the
    /// statement through which the plan will read, unless it begins its own.
    pub(crate) fn locked_plan_if_same(
        &self,
        prepared: &Prepared,
        values: &[Datum],
        caller: Option<Caller<'_>>,
    ) -> Result<Option<Arc<CachedPlan>>> {
        assert!(!prepared.is_template, "a template has no plan without an instance: {}", prepared.text());
        assert!(!prepared.unchecked, "an internal statement must be confined to its tables: {}", prepared.text());
        let locked = self.lock_chosen_plan(prepared, values, |catalog| self.choose_plan(prepared, values, catalog))?;
        locked.map(|(plan, catalog)| self.plan_for_snapshot(prepared, plan, &catalog, caller)).transpose()
    }

    /// Checks the privileges of the plan that `choose` returns, and locks its tables. Returns the plan with the catalog
    /// that was still current after the locking.
    pub(super) fn lock_chosen_plan(
        &self,
        prepared: &Prepared,
        values: &[Datum],
        choose: impl Fn(&Arc<Catalog>) -> Result<Option<Arc<CachedPlan>>>,
    ) -> Result<Option<(Arc<CachedPlan>, HeldCatalog)>> {
        let transaction = &self.transaction;
        self.context.pin_catalog(transaction)?;
        let read_only = transaction.options().read_only;
        let mut before_wait: Option<HeldCatalog> = None;
        loop {
            let version = self.context.server.store.catalog_version();
            let catalog = self.repaired_catalog()?;
            // The values of the parameters have been made before the wait.
            if let Some(then) = &before_wait {
                alluvium_plpgsql::require_same_fields(&prepared.parameters, then, &catalog)?;
            }
            let Some(plan) = choose(&catalog)? else { return Ok(None) };
            self.context.admit_plan(&plan, values)?;
            if self.context.statement.nesting.is_in_ddl() {
                self.context.statement.nesting.admit_statement(&plan.planned.tables, &catalog)?;
            }
            if read_only && plan.planned.writes && !writes_only_temporary(&plan.planned, &catalog) {
                let message = format!("cannot execute {} in a read-only transaction", plan.tag());
                return Err(SqlError::new(SqlState::READ_ONLY_SQL_TRANSACTION, message));
            }
            if !prepared.unchecked {
                catalog.require_access(self.context.role(), &plan.planned.access)?;
            }
            self.take_plan_locks(&plan, table_locks(&plan.planned, &catalog), values)?;
            if self.context.server.store.catalog_version() == version || Arc::ptr_eq(&self.context.catalog()?, &catalog)
            {
                return Ok(Some((plan, catalog)));
            }
            before_wait = Some(catalog);
        }
    }

    /// Takes the `locks` of a plan, and then those of the partitions that its values choose.
    #[inline]
    pub(super) fn take_plan_locks(
        &self,
        plan: &CachedPlan,
        locks: impl Iterator<Item = (Oid, TableLockMode)>,
        values: &[Datum],
    ) -> Result<()> {
        for (table, mode) in locks {
            self.wait_for_table(table, mode)?;
        }
        for partitions in &plan.partitions {
            partitions
                .for_each(values, &self.context.eval_context(), |table, mode| self.wait_for_table(table, mode))?;
        }
        Ok(())
    }

    /// Locks a table or a view until the transaction ends.
    #[inline]
    pub(super) fn wait_for_table(&self, table: Oid, mode: TableLockMode) -> Result<()> {
        self.transaction.lock_table(self.context.lock_space | u64::from(table), mode, WaitPolicy::Block).map(drop)
    }
}

/// Returns the locks that a plan needs whatever the values of its parameters are, in the order in which to take them.
///
/// A view is locked before its tables. The statement could otherwise use a table that a new query of the view leaves behind.
#[inline]
pub(super) fn table_locks(planned: &PlannedStatement, catalog: &Catalog) -> impl Iterator<Item = (Oid, TableLockMode)> {
    let views = planned.relations.iter().filter(|oid| catalog.view(**oid).is_some());
    views.map(|oid| (*oid, TableLockMode::AccessShare)).chain(planned.tables.iter().copied())
}

fn parse_internal(text: &str) -> Result<ParsedStatement> {
    alluvium_syntax::parse(text)?.pop().ok_or_else(|| SqlError::internal("an internal statement is empty"))
}

/// Returns whether two results have the same column names and types.
pub(crate) fn have_same_description(left: Option<&[OutputColumn]>, right: Option<&[OutputColumn]>) -> bool {
    left.map(shape) == right.map(shape)
}

/// The column names and types as described to the client.
fn shape(columns: &[OutputColumn]) -> Vec<(&str, DataType)> {
    columns.iter().map(|column| (column.name.as_str(), column.data_type)).collect()
}

/// Puts a statement into the plan cache if it has been seen before. Returns whether it has done so.
pub(crate) fn keep_known(
    context: &SessionContext,
    text: &str,
    types: &[u32],
    internal: bool,
    prepared: &Arc<Prepared>,
) -> bool {
    let always_the_same = match (&prepared.dependencies, &prepared.parsed) {
        (Some(dependencies), _) => dependencies.may_be_shared() && !context.has_changed_catalog(),
        (None, Some(parsed)) => matches!(
            parsed.ast,
            Statement::Transaction(
                TransactionControl::Begin { .. }
                    | TransactionControl::Commit { .. }
                    | TransactionControl::Rollback { .. }
            ) | Statement::Set(_)
        ),
        (None, None) => false,
    };
    let environment = context.environment();
    let key = KeyRef { text, types, internal, environment: &environment };
    let plans = &context.server.plans;
    let is_kept = always_the_same && plans.comes_again(key);
    if is_kept {
        plans.insert(key, prepared.clone());
    }
    is_kept
}

/// Whether all rows that a statement writes or locks are in temporary tables, as a read-only transaction requires.
pub(crate) fn writes_only_temporary(planned: &PlannedStatement, catalog: &Catalog) -> bool {
    let mut written = planned.tables.iter().filter(|(_, mode)| *mode > TableLockMode::AccessShare);
    written.all(|(oid, _)| catalog.relation_by_oid(*oid).is_some_and(|found| catalog.is_temporary(found.schema())))
}
