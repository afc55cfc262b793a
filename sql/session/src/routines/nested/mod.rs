//! Nested statements: those that the body of a routine or of a DO block runs.
//!
//! Each call has one [`Nested`]. Its statements are planned once and kept as [`NestedStatement`]s; variables are their parameters.
//! A call that no running statement surrounds, a DO or CALL of the client, also has the session. Only there can a transaction end.

pub(crate) mod call;
mod check;
pub(crate) mod client_session;
mod cursor;
mod dynamic;
mod host;
pub(crate) mod procedural;
mod transaction;
pub(crate) mod utility;

use std::collections::VecDeque;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::Statement;
use alluvium_catalog::snapshot::older_snapshot::Caller;
use alluvium_catalog::{Catalog, Oid};
use alluvium_executor::{Execution, Source};
use alluvium_monitoring::statement_statistics::Shaped;
use alluvium_planner::StatementKind;
use alluvium_planner::dependencies::PlanEnvironment;
use alluvium_planner::plan::OutputColumn;
use alluvium_plpgsql::{CallHistory, RowVersions};
use alluvium_syntax::ast::ParsedStatement;
use alluvium_types::functions::EvalContext;
use alluvium_types::{Datum, Row};

use self::client_session::ClientSession;
use crate::context::lifecycle::Savepoint;
use crate::features::cursors::Fetching;
use crate::plans::kinds::is_plannable;
use crate::plans::nested_statement::NestedStatement;
use crate::plans::prepared::{CachedPlan, Prepared};
use crate::routines::Invocation;
use crate::runner::Runner;
use crate::runner::timing::NestedTiming;

/// The snapshot that the statements inside a routine see.
#[derive(Clone)]
pub(crate) enum Snapshot {
    /// Each statement takes its own snapshot, and may write. This applies to VOLATILE routines.
    PerStatement,
    /// The snapshot of the calling statement, if there is one. Nothing may be written. This applies to STABLE and
    /// IMMUTABLE routines.
    Caller(Option<Statement>),
}

/// The result of a nested statement. A query runs as its rows are read; any other statement has finished.
pub(crate) struct NestedRows {
    /// The result columns, or `None` if the statement returns no rows.
    pub columns: Option<Arc<[OutputColumn]>>,
    rows: Rows,
    timing: Option<Box<NestedTiming>>,
}

enum Rows {
    /// The rows of a plan, and the tables that the query keeps in use.
    Plan {
        source: Source,
        _tables: Option<Arc<[Oid]>>,
    },
    Fetch(Fetching),
    Loop {
        fetching: Fetching,
        _pin: cursor::Pin,
    },
    /// Rows that are already computed, and the number of rows that the statement has processed.
    Listed(VecDeque<Row>, Option<u64>),
}

impl NestedRows {
    fn new(columns: Option<Arc<[OutputColumn]>>, rows: Rows) -> Self {
        Self { columns, rows, timing: None }
    }

    /// Creates a result from rows that are already computed.
    pub fn listed(columns: Option<Arc<[OutputColumn]>>, rows: Vec<Row>) -> Self {
        Self::new(columns, Rows::Listed(rows.into(), None))
    }

    /// The result of a statement that returns no rows, and has processed `count` of them.
    pub fn done(count: Option<u64>) -> Self {
        Self::new(None, Rows::Listed(VecDeque::new(), count))
    }

    pub fn of(columns: Option<Arc<[OutputColumn]>>, source: Source) -> Self {
        Self::new(columns, Rows::Plan { source, _tables: None })
    }

    /// Puts the next row into `row`; false at the end.
    pub fn next(&mut self, row: &mut Row) -> Result<bool> {
        let has_row = NestedTiming::measure(&mut self.timing, || match &mut self.rows {
            Rows::Plan { source, .. } => source.next(row),
            Rows::Fetch(fetching) | Rows::Loop { fetching, .. } => fetching.next(row),
            Rows::Listed(rows, _) => Ok(rows.pop_front().map(|next| *row = next).is_some()),
        })?;
        if has_row
            && self.timing.is_some()
            && self.rows_affected().is_none()
            && let Some(timing) = &mut self.timing
        {
            timing.call.rows += 1;
        }
        Ok(has_row)
    }

    /// The rows that the statement has changed or processed, if these are not the rows that it returns.
    pub fn rows_affected(&self) -> Option<u64> {
        match &self.rows {
            Rows::Plan { source, .. } => source.rows_affected(),
            Rows::Fetch(_) | Rows::Loop { .. } => None,
            Rows::Listed(_, count) => *count,
        }
    }
}

/// The environment in which the statements of one routine call or DO block run.
pub(crate) struct Nested<'s> {
    pub runner: Runner,
    /// The evaluation context. `Nested::refresh` updates it after changes to the settings and the catalog.
    pub eval: Arc<EvalContext>,
    snapshot: Snapshot,
    /// The value of [`Caller::keeps_old_rows`] for the running routine.
    pub keeps_old_rows: bool,
    session: Option<&'s mut (dyn ClientSession + 'static)>,
    /// Whether the callers allow COMMIT and ROLLBACK.
    may_commit: bool,
    /// Whether the running statement, such as EXECUTE, forbids COMMIT and ROLLBACK in the procedure that it calls.
    forbids_commit: bool,
    /// The savepoints of the running blocks that have exception handlers, innermost last.
    subtransactions: Vec<Savepoint>,
    /// The settings change counter and the catalog for which `eval` was created.
    seen: (u64, Option<Arc<Catalog>>),
    /// The catalog at the beginning of the call, whose row types the arguments and variables have.
    first_catalog: Option<Arc<Catalog>>,
    /// The attributes that row types have had during the call. The variables can hold rows of each version.
    row_type_history: CallHistory,
    /// The value of [`CallHistory::changes`] at the last refresh.
    seen_row_type_changes: u64,
    /// Counts the changes of `eval`.
    pub generation: u64,
    /// The plan environment, if it has been requested since `eval` last changed.
    environment: Option<Arc<PlanEnvironment>>,
}

impl Nested<'static> {
    /// Creates the environment for a routine that a running statement calls.
    pub fn new(runner: Runner, caller: &EvalContext, snapshot: Snapshot) -> Self {
        Self::with_session(runner, caller.statement_timestamp_us, snapshot, None)
    }
}

impl<'s> Nested<'s> {
    fn with_session(
        runner: Runner,
        started_us: i64,
        snapshot: Snapshot,
        session: Option<&'s mut (dyn ClientSession + 'static)>,
    ) -> Self {
        let seen = (runner.context.connection.settings.changes(), runner.context.catalog().ok());
        let eval = eval_context(&runner, started_us, &snapshot, seen.1.as_ref());
        let row_type_history = CallHistory::begin(&runner.context.statement.row_type_history);
        Self {
            runner,
            eval,
            snapshot,
            session,
            keeps_old_rows: false,
            may_commit: false,
            forbids_commit: false,
            environment: None,
            subtransactions: Vec::new(),
            first_catalog: seen.1.clone(),
            row_type_history,
            seen_row_type_changes: 0,
            seen,
            generation: 0,
        }
    }

    /// Creates the environment for a client's DO or CALL. Outside a transaction block, that statement may end the
    /// transaction.
    pub fn in_session(session: &'s mut (dyn ClientSession + 'static), parsed: &ParsedStatement) -> Result<Self> {
        let runner = session.runner()?.clone();
        let may_commit = !session.is_in_block(parsed);
        let now = runner.context.eval_context();
        // Outside a block, the statement and its transaction begin together.
        let started_us = if may_commit { now.transaction_timestamp_us } else { now.statement_timestamp_us };
        Ok(Self { may_commit, ..Self::with_session(runner, started_us, Snapshot::PerStatement, Some(session)) })
    }

    /// Creates the environment for a nested DO or CALL. Call `Nested::refresh` when that statement has ended.
    pub fn inner(&mut self, may_commit: bool) -> Nested<'_> {
        let may_commit = may_commit && self.may_commit && !self.forbids_commit;
        let runner = self.runner.clone();
        let started_us = self.eval.statement_timestamp_us;
        let inner = Nested::with_session(runner, started_us, self.snapshot.clone(), self.session.as_deref_mut());
        Nested { may_commit, ..inner }
    }

    /// Picks up the changes that nested code has made to the transaction, the settings and the catalog.
    pub fn refresh(&mut self) {
        let mut changed = false;
        if let Some(runner) = self.session.as_ref().and_then(|session| session.current_runner())
            && !Arc::ptr_eq(&runner.transaction, &self.runner.transaction)
        {
            self.runner = runner.clone();
            changed = true;
        }
        let context = &self.runner.context;
        let now = (context.connection.settings.changes(), context.catalog().ok());
        let is_new_catalog = now.1.as_ref().map(Arc::as_ptr) != self.seen.1.as_ref().map(Arc::as_ptr);
        if is_new_catalog && let (Some(before), Some(after)) = (&self.seen.1, &now.1) {
            self.row_type_history.record(before, after);
        }
        // The count also shows the changes that a routine below this call has made and rolled back.
        let row_type_changes = self.row_type_history.changes();
        if changed || is_new_catalog || now.0 != self.seen.0 || row_type_changes != self.seen_row_type_changes {
            self.seen_row_type_changes = row_type_changes;
            self.eval = eval_context(&self.runner, self.eval.statement_timestamp_us, &self.snapshot, now.1.as_ref());
            (self.seen, self.generation, self.environment) = (now, self.generation + 1, None);
        }
    }

    /// Counts the changes of row types since the catalog of the calling statement as changes during this call, because the arguments and
    /// the expected result still have the attributes of that catalog. Returns the upgraded arguments, or `None` if no type has changed.
    pub(super) fn catch_up(&mut self, caller: &Catalog, invocation: &Invocation<'_>) -> Result<Option<Vec<Datum>>> {
        let Some(first) = self.first_catalog.as_deref().filter(|first| !std::ptr::eq(*first, caller)) else {
            return Ok(None);
        };
        self.row_type_history.record(caller, first);
        let Some(versions) = self.row_versions()? else { return Ok(None) };
        let typed = invocation.args.iter().zip(&invocation.call.args);
        typed
            .map(|(value, data_type)| versions.upgraded_if_possible(value.clone(), *data_type))
            .collect::<Result<_>>()
            .map(Some)
    }

    /// The statement through which the routine reads, unless its statements begin their own.
    fn caller(&self) -> Option<Caller<'_>> {
        let Snapshot::Caller(Some(statement)) = &self.snapshot else { return None };
        Some(Caller { statement, keeps_old_rows: self.keeps_old_rows })
    }

    /// Returns the cached prepared form of a routine's statement. If `again` is true, the statement is prepared anew.
    fn prepare(&self, statement: &NestedStatement, again: bool) -> Result<Arc<Prepared>> {
        if let Some(prepared) = statement.prepared.lock().as_ref().filter(|_| !again) {
            return Ok(prepared.clone());
        }
        let values = Arc::from([]);
        let wanted = statement.wanted.get().copied().unwrap_or_default();
        let prepared =
            Arc::new(self.runner.prepare_for(statement.parsed.clone(), statement.parameters(&values), wanted)?);
        *statement.prepared.lock() = Some(prepared.clone());
        Ok(prepared)
    }

    /// The generic plan of a query or data change, for the catalog as it is now.
    pub fn generic_plan(&self, statement: &NestedStatement) -> Result<Arc<CachedPlan>> {
        let context = &self.runner.context;
        let mut again = false;
        loop {
            let prepared = self.prepare(statement, again)?;
            if let Some(plan) = context.generic_plan(&prepared, &*context.held_catalog()?) {
                // PL/pgSQL evaluates a simple expression without locking its plan.
                context.admit_plan(&plan, &[])?;
                return Ok(plan);
            }
            context.interrupt.check()?;
            again = true;
        }
    }

    /// The result columns of a query or data change, without running it. `None` without RETURNING, and for other statements.
    pub fn columns(&self, statement: &NestedStatement) -> Result<Option<Arc<[OutputColumn]>>> {
        if is_plannable(&statement.parsed.ast) { Ok(self.generic_plan(statement)?.columns()) } else { Ok(None) }
    }

    /// Starts a statement of a routine's body, of any kind.
    pub fn run(&mut self, statement: &NestedStatement, values: Arc<[Datum]>) -> Result<NestedRows> {
        self.timed(statement, |nested| nested.run_untimed(statement, values))
    }

    /// Starts a statement by calling `start`. The statement is counted in `pg_stat_statements` if nested statements are
    /// tracked.
    #[inline]
    fn timed(
        &mut self,
        statement: &NestedStatement,
        start: impl FnOnce(&mut Self) -> Result<NestedRows>,
    ) -> Result<NestedRows> {
        let shaped = || statement.shaped.get_or_init(|| Shaped::new(&statement.parsed.text)).clone();
        let mut timing = NestedTiming::new(&self.runner.context, shaped);
        let mut rows = NestedTiming::measure(&mut timing, || start(self))?;
        if let Some(mut timing) = timing {
            timing.call.rows = rows.rows_affected().unwrap_or(0);
            rows.timing = Some(timing);
        }
        Ok(rows)
    }

    fn run_untimed(&mut self, statement: &NestedStatement, mut values: Arc<[Datum]>) -> Result<NestedRows> {
        alluvium_base::stack::check()?;
        if !is_plannable(&statement.parsed.ast) {
            self.upgrade_rows(statement, &mut values)?;
            let rebound = statement.rebound(&values);
            let rows = self.run_utility(rebound.as_ref().unwrap_or(statement), &values);
            self.refresh();
            return rows;
        }
        self.note_started()?;
        let (prepared, plan) = self.locked_plan(statement, &mut values)?;
        Ok(NestedRows::new(prepared.columns.clone(), self.start(&plan, values)?))
    }

    /// Plans a statement and locks its tables. The rows in `values` get the attributes that the plan expects.
    fn locked_plan(
        &mut self,
        statement: &NestedStatement,
        values: &mut Arc<[Datum]>,
    ) -> Result<(Arc<Prepared>, Arc<CachedPlan>)> {
        self.upgrade_rows(statement, values)?;
        let mut again = false;
        loop {
            let row_type_changes = self.seen_row_type_changes;
            let rebound = statement.rebound(values);
            let prepared = self.prepare(rebound.as_ref().unwrap_or(statement), again)?;
            let plan = self.runner.locked_plan_if_same(&prepared, values, self.caller())?;
            // The statement may have waited for the lock of a table that another transaction has changed.
            self.refresh();
            // A plan can contain the values of its parameters, so it is made again if they change.
            let is_upgraded = self.upgrade_rows(statement, values)?;
            again = plan.is_none();
            // The statement will run with the catalog of the refresh, so the plan must not have older row types.
            let has_newer_types = self.seen_row_type_changes != row_type_changes;
            let is_outdated = |plan: &CachedPlan| is_upgraded || has_newer_types && plan.dependencies.has_named_rows();
            if let Some(plan) = plan.filter(|plan| !is_outdated(plan)) {
                return Ok((prepared, plan));
            }
        }
    }

    /// Gives the rows among a statement's parameters the present attributes of their types, and returns whether one has changed. Fails
    /// with 40001 if the statement would misread a row.
    fn upgrade_rows(&self, statement: &NestedStatement, values: &mut Arc<[Datum]>) -> Result<bool> {
        if !statement.takes_rows() {
            return Ok(false);
        }
        let Some(versions) = self.row_versions()? else { return Ok(false) };
        let mut is_upgraded = false;
        for (at, data_type) in statement.types.iter().enumerate().take(values.len()) {
            if let Some(upgraded) = versions.upgraded(&values[at], *data_type)? {
                Arc::make_mut(values)[at] = upgraded;
                is_upgraded = true;
            }
        }
        Ok(is_upgraded)
    }

    /// Returns the versions of the row types, if one has changed during the call.
    fn row_versions(&self) -> Result<Option<RowVersions<'_>>> {
        let now = self.runner.context.catalog()?;
        let history = &self.row_type_history;
        // The catalog may have changed since the last refresh.
        if let Some(seen) = self.seen.1.as_ref().filter(|seen| !Arc::ptr_eq(seen, &now)) {
            history.record(seen, &now);
        }
        Ok((history.changes() > 0).then_some(RowVersions { history, now }))
    }

    /// Records the unnamed portal for `pg_cursors`, if the plan reads that view.
    fn list_portals(&self, plan: &CachedPlan) {
        if plan.lists_portals {
            match &self.session {
                Some(session) => session.list_portals(),
                None => *self.runner.context.statement.unnamed_portal.lock() = None,
            }
        }
    }

    /// Starts a plan whose tables are locked.
    fn start(&mut self, plan: &CachedPlan, values: Arc<[Datum]>) -> Result<Rows> {
        self.list_portals(plan);
        let runner = &self.runner;
        let eval = self.eval.clone();
        let source = match &self.snapshot {
            Snapshot::Caller(_) if plan.planned.writes => {
                let locks = plan.planned.kind == StatementKind::Select && !plan.compiled.writes_rows();
                return Err(not_volatile(if locks { "SELECT FOR UPDATE" } else { plan.tag() }));
            }
            Snapshot::Caller(Some(statement)) => {
                let context = runner.exec_context(statement.clone(), values, eval)?;
                Source::Execution(Execution::open(&plan.compiled, context)?)
            }
            _ => runner.start(plan, values, eval)?,
        };
        let reads = matches!(source, Source::Execution(_)) && !plan.planned.tables.is_empty();
        Ok(Rows::Plan { _tables: reads.then(|| runner.use_tables_of(plan)), source })
    }

    /// Marks the beginning of a block with exception handlers.
    pub fn begin_subtransaction(&mut self) {
        self.subtransactions.push(self.runner.context.savepoint());
        if let Some(session) = &mut self.session {
            session.count_subtransaction(1);
        }
    }

    /// Ends the innermost subtransaction. Unless it is kept, its work is undone and its cursors are closed.
    pub fn end_subtransaction(&mut self, keep: bool) {
        let savepoint = self.subtransactions.pop().expect("every subtransaction that ends has begun");
        if let Some(session) = &mut self.session {
            session.count_subtransaction(-1);
        }
        if !keep {
            self.runner.context.rollback_to(&savepoint);
            self.refresh();
        }
        self.runner.context.release(&savepoint);
    }
}

/// Returns a current evaluation context, within a client's statement that began at `started_us`.
fn eval_context(
    runner: &Runner,
    started_us: i64,
    snapshot: &Snapshot,
    catalog: Option<&Arc<Catalog>>,
) -> Arc<EvalContext> {
    let mut eval = runner.context.eval_context();
    if let Some(catalog) = catalog {
        eval.begin_with(catalog);
    }
    let context = Arc::make_mut(&mut eval);
    context.set_timestamps(context.transaction_timestamp_us, started_us);
    if let Snapshot::Caller(statement) = snapshot {
        context.set_statement(statement.clone());
    }
    eval
}

fn not_volatile(command: &str) -> SqlError {
    SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, format!("{command} is not allowed in a non-volatile function"))
}
