//! The engine as the interpreter of PL/pgSQL sees it.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::interrupt::Interrupt;
use alluvium_catalog::Catalog;
use alluvium_planner::binder::Variables;
use alluvium_planner::plan::OutputColumn;
use alluvium_planner::{PlannedStatement, WantedRows};
use alluvium_plpgsql::{CallStack, Handle, Host, RowVersions, Rows};
use alluvium_syntax::ast::{FetchDirection, ParsedStatement, RaiseLevel};
use alluvium_types::functions::{EvalContext, RoutineBody};
use alluvium_types::{DataType, Datum, Row};

use super::{Nested, NestedRows};
use crate::features::cursors::Fetching;
use crate::format::Severity;
use crate::plans::nested_statement::NestedStatement;
use crate::plans::prepared::CachedPlan;
use crate::routines::callable;

fn statement_of(handle: &Handle) -> &NestedStatement {
    handle.downcast_ref().expect("the handle is one of a statement")
}

fn severity(level: RaiseLevel) -> Severity {
    match level {
        RaiseLevel::Debug => Severity::Debug,
        RaiseLevel::Log => Severity::Log,
        RaiseLevel::Info => Severity::Info,
        RaiseLevel::Notice => Severity::Notice,
        RaiseLevel::Warning => Severity::Warning,
        RaiseLevel::Exception => Severity::Error,
    }
}

impl Rows for NestedRows {
    fn columns(&self) -> Option<&Arc<[OutputColumn]>> {
        self.columns.as_ref()
    }

    fn next(&mut self, row: &mut Row) -> Result<bool> {
        NestedRows::next(self, row)
    }

    fn rows_affected(&self) -> Option<u64> {
        NestedRows::rows_affected(self)
    }
}

impl Nested<'_> {
    /// Checks the privileges of a plan that runs without a statement.
    fn require_access(&self, plan: &CachedPlan, catalog: &Catalog) -> Result<()> {
        match plan.planned.access.is_empty() {
            true => Ok(()),
            false => catalog.require_access(self.runner.context.role(), &plan.planned.access),
        }
    }
}

impl Host for Nested<'_> {
    fn eval(&self) -> &Arc<EvalContext> {
        &self.eval
    }

    fn interrupt(&self) -> &Arc<Interrupt> {
        &self.runner.context.interrupt
    }

    fn call_stack(&self) -> &CallStack {
        &self.runner.context.statement.call_stack
    }

    fn catalog(&self) -> Result<Arc<Catalog>> {
        self.seen.1.clone().map_or_else(|| self.runner.context.catalog(), Ok)
    }

    fn first_catalog(&self) -> Result<Arc<Catalog>> {
        self.first_catalog.clone().map_or_else(|| self.runner.context.catalog(), Ok)
    }

    fn search_path(&self) -> Vec<String> {
        self.runner.context.search_path()
    }

    fn setting(&self, name: &str) -> String {
        self.runner.context.settings().raw(name).to_owned()
    }

    fn conforming<'t>(&self, text: &'t str) -> std::borrow::Cow<'t, str> {
        self.runner.context.conforming(text)
    }

    fn settings_version(&self) -> u64 {
        self.seen.0
    }

    fn refresh(&mut self) -> u64 {
        Nested::refresh(self);
        self.generation
    }

    fn statement(&self, parsed: ParsedStatement, types: Vec<DataType>, variables: Variables) -> Handle {
        Arc::new(NestedStatement::new(parsed, types, Arc::new(variables)))
    }

    fn expect_rows(&self, statement: &Handle, wanted: &dyn Fn() -> WantedRows) {
        statement_of(statement).wanted.get_or_init(wanted);
    }

    fn plan(&mut self, statement: &Handle) -> Result<(Arc<PlannedStatement>, Handle)> {
        let plan = self.generic_plan(statement_of(statement))?;
        self.require_access(&plan, &*self.runner.context.catalog()?)?;
        Ok((plan.planned.clone(), plan))
    }

    fn check(&mut self, statement: &Handle) -> Result<Option<Arc<[OutputColumn]>>> {
        self.check_statement(statement_of(statement))
    }

    fn is_current(&mut self, plan: &Handle) -> Result<bool> {
        let plan: &CachedPlan = plan.downcast_ref().expect("the handle is one of a plan");
        let catalog = Host::catalog(self)?;
        let environment = self.environment.get_or_insert_with(|| self.runner.context.environment());
        if !plan.holds(environment, &catalog) {
            return Ok(false);
        }
        self.runner.context.admit_plan(plan, &[])?;
        self.require_access(plan, &catalog).map(|()| true)
    }

    fn row_type_changes(&self) -> u64 {
        self.row_type_history.changes()
    }

    fn row_versions(&self) -> Result<Option<RowVersions<'_>>> {
        Nested::row_versions(self)
    }

    fn run(&mut self, statement: &Handle, values: Arc<[Datum]>, may_commit: bool) -> Result<Box<dyn Rows>> {
        let outer = std::mem::replace(&mut self.forbids_commit, !may_commit);
        let rows = Nested::run(self, statement_of(statement), values);
        self.forbids_commit = outer;
        Ok(Box::new(rows?))
    }

    fn run_dynamic(&mut self, statement: &Handle, values: Arc<[Datum]>) -> Result<Box<dyn Rows>> {
        let outer = std::mem::replace(&mut self.forbids_commit, true);
        let rows = self.run_once(statement_of(statement), values);
        self.forbids_commit = outer;
        Ok(Box::new(rows?))
    }

    fn run_for_loop(&mut self, statement: &Handle, values: Arc<[Datum]>, may_commit: bool) -> Result<Box<dyn Rows>> {
        Ok(Box::new(self.loop_rows(statement_of(statement), values, may_commit)?))
    }

    fn call_outputs(&mut self, statement: &Handle) -> Result<Vec<(String, Option<usize>)>> {
        let Some(query) = statement_of(statement).arguments.as_deref() else { return Ok(Vec::new()) };
        let call = self.generic_plan(query)?.procedure()?;
        let RoutineBody::Procedure { outputs } = &call.body else { return Ok(Vec::new()) };
        if outputs.is_empty() {
            return Ok(Vec::new());
        }
        let function = callable(&self.runner.context, &call)?;
        let parameters = function.parameters.iter().enumerate().filter(|(_, parameter)| parameter.mode.is_output());
        let names = parameters.map(|(at, parameter)| match parameter.name.as_str() {
            "" => (at + 1).to_string(),
            name => format!("\"{name}\""),
        });
        Ok(names.zip(outputs.iter().copied()).collect())
    }

    fn open_cursor(
        &mut self,
        name: Option<&str>,
        scroll: Option<bool>,
        statement: &Handle,
        values: Arc<[Datum]>,
    ) -> Result<String> {
        self.runner.context.decline("a routine opens a cursor");
        Ok(self.open_named(name, scroll, statement_of(statement), values)?.name.clone())
    }

    fn has_cursor(&self, cursor: &str) -> bool {
        self.runner.context.connection.portals.cursor(cursor).is_some()
    }

    fn fetch(&mut self, cursor: &str, direction: FetchDirection) -> Result<Box<dyn Rows>> {
        let cursor = self.runner.context.connection.portals.require_cursor(cursor)?;
        let rows = super::Rows::Fetch(Fetching::of(&cursor, direction, false, &self.eval)?);
        Ok(Box::new(NestedRows::new(Some(cursor.columns.clone()), rows)))
    }

    fn loop_over_cursor(&mut self, cursor: &str) -> Result<Box<dyn Rows>> {
        Ok(Box::new(self.pinned(self.runner.context.connection.portals.require_cursor(cursor)?)?))
    }

    fn close_cursor(&mut self, cursor: &str) -> Result<()> {
        self.runner.context.connection.portals.close_cursor(cursor)
    }

    fn begin_subtransaction(&mut self) {
        Nested::begin_subtransaction(self);
    }

    fn end_subtransaction(&mut self, error: Option<&SqlError>) {
        error.into_iter().for_each(|error| self.runner.context.note_catchable(error));
        Nested::end_subtransaction(self, error.is_none());
    }

    fn end_transaction(&mut self, commit: bool, chain: bool) -> Result<()> {
        Nested::end_transaction(self, commit, chain)
    }

    fn is_reported(&self, level: RaiseLevel) -> bool {
        level == RaiseLevel::Log || self.runner.context.is_sent(severity(level))
    }

    fn notify(&self, level: RaiseLevel, message: SqlError) {
        let context = &self.runner.context;
        if level == RaiseLevel::Log {
            tracing::info!(process = context.activity.process, text = message.message(), "RAISE LOG");
        }
        context.notify(severity(level), message);
    }
}
