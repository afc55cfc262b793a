//! [`Runner`]: plans and runs statements in a transaction, below the session.
//!
//! The session owns what belongs to the client: transaction blocks, portals and prepared statements. The runner has the rest:
//! planning and table locks (`planning`), execution, DDL, cursors, triggers, and the checks and actions of
//! constraints. It takes `&self` and holds no lock while a statement runs, so a statement can run others. The executor
//! reaches it through [`StatementRunner`](alluvium_executor::StatementRunner).
//!
//! A nested statement is a statement of the store like any other, with its own snapshot. It runs in a [`Frame`].

pub(crate) mod by_sql;
mod catalog_update;
mod commands;
mod constraints;
mod current_of;
pub(crate) mod cursors;
mod decisions;
pub(crate) mod description;
pub(crate) mod explain;
mod explain_change;
pub(crate) mod forwarding;
mod older_snapshot;
pub(crate) mod planning;
pub(crate) mod templates;
pub(crate) mod timing;
pub(crate) mod triggers;
mod variants;

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::store::{OpenStatement, Statement, StatementMode, Transaction};
use alluvium_catalog::Oid;
use alluvium_executor::{ExecContext, Execution, Source};
use alluvium_planner::plan::Node;
use alluvium_plpgsql::CallSite;
use alluvium_types::Datum;
use alluvium_types::functions::EvalContext;

use crate::context::SessionContext;
use crate::plans::decision::HeldPlan;
use crate::plans::prepared::CachedPlan;

/// Plans and runs statements in the transaction of a session. It must not be used after that transaction has ended.
#[derive(Clone)]
pub struct Runner {
    /// The session, which holds all state.
    pub context: Arc<SessionContext>,
    /// The transaction in the storage engine.
    pub transaction: Arc<dyn Transaction>,
}

/// The environment in which statements run inside another statement.
pub(crate) struct Frame {
    /// The role that the statements run as, or `None` for the caller's role. With a role, they run as a
    /// security-restricted operation whose changes to settings are undone.
    pub role: Option<Oid>,
    /// The place that the context of an error or a notice names.
    pub site: CallSite,
}

impl Runner {
    /// Returns the statement runner of a session's transaction, for work that an execution asks for.
    pub fn of(context: Arc<SessionContext>) -> Result<Self> {
        let transaction =
            context.transaction().ok_or_else(|| SqlError::internal("a statement runs outside a transaction"))?;
        Ok(Self { context, transaction })
    }

    /// Starts a plan whose tables are locked.
    #[inline]
    pub fn start(&self, plan: &CachedPlan, parameters: Arc<[Datum]>, eval: Arc<EvalContext>) -> Result<Source> {
        self.run_opened(plan, self.open_plan(plan, parameters, eval)?)
    }

    /// Begins the statement of a plan whose tables are locked. Nothing is read yet.
    #[inline]
    pub(crate) fn open_plan(
        &self,
        plan: &CachedPlan,
        parameters: Arc<[Datum]>,
        eval: Arc<EvalContext>,
    ) -> Result<Execution> {
        let (context, statement) = self.begin_statement(plan, parameters, eval)?;
        Ok(Execution::open(&plan.compiled, context)?.owning(statement))
    }

    /// Does the work of `Runner::open_plan` with the operators of the plan's last execution, if it has kept any.
    #[inline]
    pub(crate) fn open_held_plan(
        &self,
        plan: &mut HeldPlan,
        parameters: Arc<[Datum]>,
        eval: Arc<EvalContext>,
    ) -> Result<Execution> {
        let Some(earlier) = plan.operators().map(Option::take) else { return self.open_plan(plan, parameters, eval) };
        let (context, statement) = self.begin_statement(plan, parameters, eval)?;
        Ok(Execution::open_reusable(&plan.compiled, context, earlier)?.owning(statement))
    }

    #[inline]
    fn begin_statement(
        &self,
        plan: &CachedPlan,
        parameters: Arc<[Datum]>,
        eval: Arc<EvalContext>,
    ) -> Result<(ExecContext, OpenStatement)> {
        let mode = if plan.compiled.writes_rows() { StatementMode::Write } else { StatementMode::Query };
        let statement = self.transaction.begin(mode)?;
        if plan.dependencies.has_named_rows() {
            eval.begin_with(plan.dependencies.catalog_of_row_types(&self.context.catalog()?));
        }
        Ok((self.exec_context(statement.handle(), parameters, eval)?, statement))
    }

    /// Continues after `Runner::open_plan`. A plan that writes rows runs to completion, and a query is returned unread.
    #[inline]
    pub(crate) fn run_opened(&self, plan: &CachedPlan, mut execution: Execution) -> Result<Source> {
        self.note_work_of(plan);
        if !plan.compiled.writes_rows() {
            return Ok(Source::Execution(execution));
        }
        // Triggers and functions that it calls must not change the definitions of its tables.
        let _tables = (!plan.point).then(|| self.use_tables_of(plan));
        let finished = execution.run_out()?;
        // A migration that removes duplicates may run if there are none. The count does not include the writes in WITH.
        if plan.planned.orders_by_ctid
            && plan.planned.writes
            && (finished.rows_affected() != Some(0) || matches!(plan.compiled.plan().node, Node::With { .. }))
        {
            return Err(alluvium_planner::write_in_ctid_order());
        }
        execution.complete()?;
        Ok(Source::Finished(finished))
    }

    /// Does the work of `Runner::run_opened` for a caller that asks for the first row at once. A change that can queue for a row
    /// lock runs only then.
    #[inline]
    pub(crate) fn run_opened_to_fetch(&self, plan: &CachedPlan, execution: Execution) -> Result<Source> {
        if !plan.compiled.can_queue() || !plan.compiled.writes_rows() || plan.planned.orders_by_ctid {
            return self.run_opened(plan, execution);
        }
        self.note_work_of(plan);
        Ok(Source::Change(execution))
    }

    #[inline]
    fn note_work_of(&self, plan: &CachedPlan) {
        self.context.note_work(!plan.small && !plan.reads_ranges, plan.locks_rows);
    }

    /// Protects the tables of a plan from the session's own DDL until the result is dropped.
    pub fn use_tables_of(&self, plan: &CachedPlan) -> Arc<[Oid]> {
        self.context.statement.use_tables(plan.planned.tables.iter().map(|(oid, _)| *oid))
    }

    /// The context of an execution in one of the transaction's statements.
    pub fn exec_context(
        &self,
        statement: Statement,
        params: Arc<[Datum]>,
        eval: Arc<EvalContext>,
    ) -> Result<ExecContext> {
        let (work_mem_bytes, spill_space) = self.context.work_space();
        let catalog = self.context.held_catalog()?;
        eval.begin_with(&catalog);
        Ok(ExecContext {
            statement,
            runner: Some(self.context.clone()),
            resources: self.context.resources.clone(),
            catalog,
            params,
            eval,
            work_mem_bytes,
            spill_space,
        })
    }

    /// Runs nested statements. Fails with 54001 when they nest too deeply.
    pub(crate) fn in_frame<T>(&self, frame: Frame, run: impl FnOnce() -> Result<T>) -> Result<T> {
        alluvium_base::stack::check()?;
        self.context.interrupt.check()?;
        let _site = self.context.statement.call_stack.enter(frame.site.clone());
        let result = match frame.role.filter(|role| *role != self.context.role()) {
            Some(role) => self.context.with_restriction(role, false, run),
            None => run(),
        };
        result.map_err(|error| error.add_context(frame.site.to_string()))
    }

    /// Returns the statement runner for a routine that an expression calls.
    pub(crate) fn for_routine(context: Arc<SessionContext>) -> Result<Self> {
        // A routine can take any time, and a plan does not show all calls: the constraint of a domain may make one.
        context.interrupt.announce_long_work();
        let outside = || SqlError::unsupported("calling a function outside of a transaction");
        Ok(Self { transaction: context.transaction().ok_or_else(outside)?, context })
    }
}
