//! [`Runner`]: plans and runs statements in a transaction, below the session.
//!
//! The session owns what belongs to the client: transaction blocks, portals and prepared statements. The runner has the rest:
//! planning and table locks (`prepared::planning`), execution, savepoints, DDL, referential actions (`foreign_keys`), deferred
//! constraints and DO. It takes `&self` and holds no lock while a statement runs, so a statement can run others. The executor
//! reaches it through [`StatementRunner`].
//!
//! A nested statement is a statement of the store like any other, with its own snapshot. It runs in a [`Frame`].

mod commands;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::store::{SavepointId, Statement, StatementMode, Transaction};
use alluvium_catalog::Oid;
use alluvium_executor::events::StatementEvents;
use alluvium_executor::{ExecContext, Execution, Finished, StatementRunner, TriggerCall};
use alluvium_planner::{PlanContext, PlannedStatement};
use alluvium_settings::Settings;
use alluvium_types::functions::EvalContext;
use alluvium_types::{Datum, Row};

use super::SessionContext;
use super::statements::prepared::CachedPlan;
use super::transactions::deferred::DeferredMark;

/// See the module. All state is in the session's context.
#[derive(Clone)]
pub(super) struct Runner {
    pub context: Arc<SessionContext>,
    pub transaction: Arc<dyn Transaction>,
}

/// The environment of nested statements.
pub(super) struct Frame<'a> {
    /// The role that they run as, in a security-restricted operation whose changes of settings are undone. `None`: the caller's.
    pub role: Option<Oid>,
    /// The line that is added to the context of an error.
    pub context: &'a dyn Fn() -> String,
}

/// A point to which a transaction and the state of its session can return.
pub(super) struct Savepoint {
    pub id: SavepointId,
    settings: Settings,
    is_read_only: bool,
    catalog_mark: usize,
    constraints_mark: DeferredMark,
    announcements_mark: crate::notifications::Mark,
    pub cursors_mark: u64,
    descriptors_mark: u64,
    audit_mark: u64,
}

/// The rows of a statement that has been started.
pub(super) enum Source {
    /// A query, which runs as rows are asked for. Its statement stays open, whatever others run beside it.
    Execution(Execution),
    /// A statement that writes rows, and has done all its work first.
    Finished(Finished),
}

impl Source {
    /// The next row, as [`Execution::next`].
    pub fn next(&mut self, row: &mut Row) -> Result<bool> {
        match self {
            Self::Execution(execution) => execution.next(row),
            Self::Finished(finished) => finished.next(row),
        }
    }

    pub fn rows_affected(&self) -> Option<u64> {
        match self {
            Self::Execution(execution) => execution.rows_affected(),
            Self::Finished(finished) => finished.rows_affected(),
        }
    }
}

impl StatementRunner for SessionContext {
    fn newest_catalog(&self) -> Result<Arc<alluvium_catalog::Catalog>> {
        self.catalog()
    }

    fn statement_plans(&self) -> Vec<alluvium_catalog::PlanPeriod> {
        self.server.statement_plans()
    }

    fn run_after_statement(self: Arc<Self>, events: Box<StatementEvents>) -> Result<()> {
        Runner::of(self)?.run_events(events)
    }
    fn call_trigger(self: Arc<Self>, call: &TriggerCall<'_>) -> Result<Option<Row>> {
        Runner::of(self)?.call_trigger(call)
    }
    fn fire_table_rewrite(self: Arc<Self>, tag: &str, table: Oid, reason: i32) -> Result<()> {
        Runner::of(self)?.fire_table_rewrite(tag, table, reason)
    }
    fn has_pending_triggers(&self, table: Oid) -> Result<bool> {
        self.has_deferred_triggers(table)
    }

    fn in_subtransaction(self: Arc<Self>, work: &mut dyn FnMut() -> Result<()>) -> Result<()> {
        let runner = Runner::of(self)?;
        let savepoint = runner.savepoint();
        let outcome = work().inspect_err(|_| runner.rollback_to(&savepoint));
        runner.release(&savepoint);
        outcome
    }

    fn plan_as_query(
        self: Arc<Self>,
        context: PlanContext<'_>,
        plan: Box<dyn FnOnce(PlanContext<'_>) -> Result<PlannedStatement> + '_>,
    ) -> Result<PlannedStatement> {
        Runner::of(self)?.complete_context(context, plan)
    }
}

impl Runner {
    /// The runner of a session's transaction, for work that an execution asks for.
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
    pub fn open_plan(&self, plan: &CachedPlan, parameters: Arc<[Datum]>, eval: Arc<EvalContext>) -> Result<Execution> {
        let mode = if plan.compiled.writes_rows() { StatementMode::Write } else { StatementMode::Query };
        let statement = self.transaction.begin(mode)?;
        let context = self.exec_context(statement.handle(), parameters, eval)?;
        Ok(Execution::open(plan.compiled.clone(), context)?.owning(statement))
    }

    /// The rest of [`Runner::start`].
    #[inline]
    pub fn run_opened(&self, plan: &CachedPlan, mut execution: Execution) -> Result<Source> {
        self.context.note_work(!plan.small && !plan.reads_ranges, plan.locks_rows);
        if !plan.compiled.writes_rows() {
            return Ok(Source::Execution(execution));
        }
        // Triggers and functions that it calls must not change the definitions of its tables.
        let _tables = (!plan.point).then(|| self.use_tables_of(plan));
        let finished = execution.run_out()?;
        execution.complete()?;
        Ok(Source::Finished(finished))
    }

    /// [`SessionContext::use_tables`] for the tables of a plan.
    pub fn use_tables_of(&self, plan: &CachedPlan) -> Arc<[Oid]> {
        self.context.use_tables(plan.planned.tables.iter().map(|(oid, _)| *oid))
    }

    /// The context of an execution in one of the transaction's statements.
    pub fn exec_context(
        &self,
        statement: Statement,
        params: Arc<[Datum]>,
        eval: Arc<EvalContext>,
    ) -> Result<ExecContext> {
        let server = &self.context.server;
        let (work_mem_bytes, spill_space) = self.context.work_space();
        let spread = self.context.settings.lock().typed().distributed;
        Ok(ExecContext {
            statement,
            runner: Some(self.context.clone()),
            store: server.store.clone(),
            catalog: self.context.catalog()?,
            params,
            eval,
            row_ids: server.row_ids.clone(),
            work_mem_bytes,
            spread,
            operator_memory: server.operator_memory.clone(),
            spill_space,
        })
    }

    /// Runs nested statements. 54001 when they nest too deeply.
    pub fn in_frame<T>(&self, frame: Frame<'_>, run: impl FnOnce() -> Result<T>) -> Result<T> {
        alluvium_base::stack::check()?;
        self.context.interrupt.check()?;
        let result = match frame.role.filter(|role| *role != self.context.role()) {
            Some(role) => self.context.with_restriction(role, false, run),
            None => run(),
        };
        result.map_err(|error| error.add_context((frame.context)()))
    }

    /// Marks a point to return to.
    pub fn savepoint(&self) -> Savepoint {
        let context = &self.context;
        let settings = context.settings.lock().clone();
        let announcements_mark = context.announcements.lock().mark();
        let (catalog_mark, constraints_mark) = (context.catalog_mark(), context.deferred().savepoint());
        let (id, cursors_mark) = (self.transaction.savepoint(), context.cursors.mark());
        let is_read_only = self.transaction.options().read_only;
        let descriptors_mark = context.descriptors.lock().mark();
        Savepoint {
            id,
            settings,
            is_read_only,
            catalog_mark,
            constraints_mark,
            announcements_mark,
            cursors_mark,
            descriptors_mark,
            audit_mark: context.audited.mark(),
        }
    }

    /// Undoes everything since a savepoint, which stays. The statements begun since then end.
    pub fn rollback_to(&self, savepoint: &Savepoint) {
        self.context.cursors.rollback_to(savepoint.cursors_mark);
        self.context.descriptors.lock().rollback_to(savepoint.descriptors_mark);
        self.transaction.rollback_to(savepoint.id);
        self.context.settings.lock().rollback_to(&savepoint.settings);
        self.restore_access_mode(savepoint);
        self.context.settings_changed();
        self.context.rollback_catalog_to(savepoint.catalog_mark);
        self.context.audit_end(savepoint.audit_mark, false);
        self.context.deferred().rollback_to(savepoint.constraints_mark);
        self.context.announcements.lock().rollback_to(savepoint.announcements_mark);
    }

    /// Forgets a savepoint and those after it.
    pub fn release(&self, savepoint: &Savepoint) {
        self.transaction.release(savepoint.id);
        self.context.deferred().release(savepoint.constraints_mark);
        self.restore_access_mode(savepoint);
    }

    /// Undoes a SET TRANSACTION READ ONLY since a savepoint. As in PostgreSQL, it lasts only as long as its subtransaction.
    fn restore_access_mode(&self, savepoint: &Savepoint) {
        if !savepoint.is_read_only && self.transaction.options().read_only {
            self.transaction.set_read_only(false);
            let shown = if self.transaction.options().read_only { "on" } else { "off" };
            self.context.settings.lock().overwrite("transaction_read_only", shown);
        }
    }
}

impl SessionContext {
    /// Notes that the transaction does more than point work, or takes locks that others may wait for.
    #[inline]
    pub(super) fn note_work(&self, heavy: bool, locks: bool) {
        if heavy {
            self.heavy.store(true, Ordering::Relaxed);
        }
        if locks {
            self.holds_locks.store(true, Ordering::Relaxed);
        }
    }

    /// Whether the transaction has done more than point work: its commit may take long.
    pub(super) fn is_heavy(&self) -> bool {
        self.heavy.load(Ordering::Relaxed)
    }

    /// Whether the transaction may have something to commit.
    pub(super) fn may_have_written(&self) -> bool {
        self.is_heavy() || self.holds_locks.load(Ordering::Relaxed)
    }

    /// Protects tables from the session's own DDL while a query over them stays open: until the result is dropped.
    pub(super) fn use_tables(&self, tables: impl Iterator<Item = Oid>) -> Arc<[Oid]> {
        let tables: Arc<[Oid]> = tables.collect();
        let mut used = self.tables_in_use.lock();
        used.retain(|tables| tables.strong_count() > 0);
        used.push(Arc::downgrade(&tables));
        tables
    }

    /// The tables that open queries read, and those whose triggers are running.
    pub(super) fn tables_in_use(&self) -> Vec<Oid> {
        self.tables_in_use
            .lock()
            .iter()
            .filter_map(|tables| tables.upgrade())
            .flat_map(|tables| tables.to_vec())
            .chain(self.triggering_tables())
            .collect()
    }
}
