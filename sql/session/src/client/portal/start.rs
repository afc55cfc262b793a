//! The start of a portal: the choice of its plan, its locks and its snapshot, or the run of its utility statement.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_executor::{Execution, Source};
use alluvium_syntax::ast::Statement;
use alluvium_types::Datum;

use super::{Fetched, is_limited};
use crate::client::Session;
use crate::client::timing::record_plan;
use crate::client::utility::{Utility, done};
use crate::features::cursors::missing_portal;
use crate::features::portal::{BoundStatement, Portal, Running, State, Strategy};
use crate::plans::decision::HeldPlan;
use crate::plans::kinds::is_plannable;
use crate::plans::prepared::{CachedPlan, HeldStatement, Prepared};
use crate::routines::nested::Nested;
use crate::runner::cursors::keep_rows;
use crate::runner::forwarding::Query;

impl Session {
    /// Returns whether a portal is streaming, so that [`Session::start_portal`] is due after its Bind message.
    pub fn is_streaming(&self, name: &str) -> bool {
        self.peek_portal(name, |portal| portal.strategy) == Some(Strategy::Streaming)
    }

    /// Locks the tables of a streaming portal and takes its snapshot. Drivers use such a portal as a cursor, and may run other
    /// statements before its first Execute message. A query that turns out to write rows begins only then.
    pub fn start_portal(&mut self, name: &str) -> Result<()> {
        self.context.interrupt.begin_work();
        let started = self.with_portal(name, |session, portal| {
            let plan = session.lock_plan(&mut portal.statement)?;
            if plan.compiled.writes_rows() {
                portal.strategy = Strategy::Materialized;
                return Ok(());
            }
            session.start_with_plan(name, portal, plan, None)
        })?;
        started.ok_or_else(|| missing_portal(name))
    }

    /// Starts a portal that its first Execute message finds ready. Returns the outcome of a statement that leaves no rows to fetch.
    #[inline]
    pub(super) fn start_to_fetch(&mut self, name: &str, portal: &mut Portal, limit: u64) -> Result<Option<Fetched>> {
        if portal.statement.ast().is_some_and(is_plannable) {
            let plan = self.lock_plan(&mut portal.statement)?;
            return self.start_with_plan(name, portal, plan, Some(limit)).map(|()| None);
        }
        self.start_utility(name, portal, limit)
    }

    fn start_utility(&mut self, name: &str, portal: &mut Portal, limit: u64) -> Result<Option<Fetched>> {
        let prepared = &*portal.statement.prepared;
        let parsed = prepared.parsed.as_ref().expect("an empty query has been answered");
        // The cursor of a FETCH, or the statement of an EXECUTE, may have been replaced since the Bind message.
        if self.borrowed_columns(prepared).is_some_and(|now| now.as_ref() != portal.columns()) {
            return Err(SqlError::result_type_changed());
        }
        if !matches!(parsed.ast, Statement::Transaction(_) | Statement::Set(_) | Statement::Execute(_)) {
            self.show_running_portal(name, portal);
        }
        let parameters = &portal.statement.parameters;
        let ran = match &parsed.ast {
            Statement::Execute(execute) => {
                self.check_acceptable(Some(&parsed.ast))?;
                let named = self.named_statement(&execute.name.name)?;
                let values = self.runner()?.execute_values(&named.prepared, execute, parsed)?;
                portal.statement.executed = Some(Box::new((HeldStatement::of_session(named), values)));
                let plan = self.lock_plan(&mut portal.statement)?;
                return self.start_with_plan(name, portal, plan, Some(limit)).map(|()| None);
            }
            Statement::Call(_) => self.run_call(prepared, parsed, parameters.clone()),
            Statement::Do(code) => {
                Nested::in_session(self, parsed)?.run_do(code, &parsed.source).and_then(|()| done("DO"))
            }
            _ => self.run_utility(parsed, parameters, &prepared.parameters),
        };
        match ran? {
            Utility::Fetched(fetched) => {
                portal.state = State::Done;
                return Ok(Some(fetched));
            }
            Utility::Running(state) => {
                portal.is_bulk = matches!(state, State::Export(_));
                self.set_started(portal, state, Some(limit))?;
            }
            Utility::Rows { rows, tag } => {
                portal.state = State::Rows { rows: rows.into(), tag, eval: self.context.eval_context() };
            }
        }
        Ok(None)
    }

    /// Chooses the plan of a statement, checks its privileges and locks its tables, unless that has been done in advance.
    #[inline]
    pub(crate) fn lock_plan(&mut self, statement: &mut BoundStatement) -> Result<HeldPlan> {
        if statement.instance.is_some() && statement.plan.is_none() {
            self.lock_template_of(statement)?;
        }
        if let Some(hints) = statement.example_hints.take() {
            self.lock_example(statement, &hints)?;
        }
        if let Some(plan) = statement.plan.take() {
            return Ok(HeldPlan::Shared(plan));
        }
        let (prepared, values) = statement.planned();
        self.runner()?.locked_plan_of(prepared, values)
    }

    /// Begins the statement of a portal with a plan whose tables are locked. `limit` is that of the fetch which follows at once.
    /// Without one, the portal is left suspended before its first row.
    pub(crate) fn start_with_plan(
        &mut self,
        name: &str,
        portal: &mut Portal,
        mut plan: HeldPlan,
        limit: Option<u64>,
    ) -> Result<()> {
        if plan.recorded.get().is_none() {
            record_plan(&self.context, &portal.statement, &plan);
        }
        // The plan for an older snapshot may lack the index that makes the cached one quick.
        if !plan.point && !plan.reads_ranges {
            self.context.interrupt.announce_long_work();
        }
        if plan.reads_ranges {
            portal.statement.prepared.note_range_read();
        }
        if let Some(named) = portal.statement.planned().0.named() {
            named.runs.note(&plan);
        }
        if plan.lists_portals {
            self.show_running_portal(name, portal);
        }
        let execution = self.open_plan(&mut plan, portal.statement.planned().1.clone())?;
        let runner = self.block.runner().expect("an execution has a transaction");
        let mut running = match limit {
            Some(limit) if runner.wants_to_forward(&plan).is_ok() => {
                self.forward_opened(&portal.statement, &plan, execution, limit)?
            }
            _ => self.run_opened(&plan, execution, limit.is_some())?,
        };
        if limit.is_none() {
            self.suspend(&mut running, &plan)?;
        }
        self.set_started(portal, State::Running(running), limit)?;
        portal.is_bulk = plan.bulk;
        portal.meter.plan = Some(plan);
        Ok(())
    }

    /// Gives a portal the state in which it has started. A rollback to any savepoint that exists now ends its statement.
    ///
    /// A materialized portal stores its rows if a limit could suspend it. It thus has all its effects, even if the client never asks
    /// for the remaining rows. Without a limit, the fetch itself runs it to its end.
    #[inline]
    fn set_started(&self, portal: &mut Portal, mut state: State, limit: Option<u64>) -> Result<()> {
        if portal.strategy == Strategy::Materialized && limit.is_some_and(is_limited) {
            self.store_rows(&mut state)?;
        }
        portal.state = state;
        portal.number = self.context.connection.portals.take_number();
        portal.settings_changes = Some(self.context.connection.settings.changes());
        Ok(())
    }

    #[cold]
    fn store_rows(&self, state: &mut State) -> Result<()> {
        match state {
            State::Fetch(fetching) if !fetching.moves => fetching.run_out(&self.context)?,
            State::Running(running) if matches!(running.source, Source::Execution(_)) => {
                running.source = Source::Finished(keep_rows(&self.context, |row| running.source.next(row))?);
                running.tables = None;
            }
            _ => {}
        }
        Ok(())
    }

    /// Prepares a query to stay open while other statements run: its snapshot becomes final, and its tables are in use.
    pub(super) fn suspend(&self, running: &mut Running, plan: &CachedPlan) -> Result<()> {
        if let Some(statement) = running.statement() {
            statement.fix_snapshot()?;
            let tables = plan.planned.tables.iter().map(|(oid, _)| *oid);
            running.tables.get_or_insert_with(|| self.context.statement.use_tables(tables));
        }
        Ok(())
    }

    /// Starts the query or the data change inside a utility statement.
    pub(crate) fn start_plan(&mut self, prepared: &Prepared, parameters: Arc<[Datum]>) -> Result<Box<Running>> {
        let mut plan = HeldPlan::Shared(self.runner()?.locked_plan(prepared, &parameters)?);
        let execution = self.open_plan(&mut plan, parameters)?;
        self.run_opened(&plan, execution, false)
    }

    fn open_plan(&mut self, plan: &mut HeldPlan, parameters: Arc<[Datum]>) -> Result<Execution> {
        self.foresee_plan(plan);
        if plan.lists_portals {
            self.list_portals();
        }
        // The context takes its timestamps from the transaction, which must therefore have begun.
        self.runner()?;
        let eval = Arc::clone(self.spare_eval.renew(&self.context));
        self.block.runner().expect("the transaction has begun").open_held_plan(plan, parameters, eval)
    }

    fn run_opened(&self, plan: &CachedPlan, execution: Execution, is_fetched_at_once: bool) -> Result<Box<Running>> {
        let runner = self.block.runner().expect("an execution has a transaction");
        let eval = execution.eval();
        let source = if is_fetched_at_once {
            runner.run_opened_to_fetch(plan, execution)?
        } else {
            runner.run_opened(plan, execution)?
        };
        let tables = (!plan.point && matches!(source, Source::Execution(_))).then(|| runner.use_tables_of(plan));
        Ok(Box::new(Running { source, eval, tag: plan.tag(), tables }))
    }

    /// Lets a read replica run the query of a new portal. If none does, the execution runs here, at the same snapshot.
    #[cold]
    fn forward_opened(
        &self,
        bound: &BoundStatement,
        plan: &CachedPlan,
        execution: Execution,
        limit: u64,
    ) -> Result<Box<Running>> {
        let runner = self.block.runner().expect("an execution has a transaction");
        let (text, prepared, values) = match (bound.executed.as_deref(), &bound.instance) {
            (Some((prepared, values)), _) => (prepared.text(), prepared, values.clone()),
            (None, Some(instance)) => (instance.text(), &bound.prepared, instance.client_values()),
            (None, None) => (bound.text(), &bound.prepared, bound.parameters.clone()),
        };
        let eval = execution.eval();
        let query = Query {
            text,
            explain: None,
            parameters: &prepared.parameters,
            values: &values,
            plan,
            statement: execution.statement(),
            eval: &eval,
            is_fetched_in_parts: is_limited(limit),
        };
        let Ok(rows) = runner.forward(&query)?.rows() else { return self.run_opened(plan, execution, true) };
        let source = Source::Finished(rows);
        Ok(Box::new(Running { source, eval, tag: plan.tag(), tables: None }))
    }
}
