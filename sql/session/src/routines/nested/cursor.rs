//! The cursors of PL/pgSQL: those that OPEN makes, and those behind its loops.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_syntax::ast::{Dml, FetchDirection, Statement};
use alluvium_types::Datum;

use super::utility::command_name;
use super::{Nested, NestedRows, Rows, Snapshot, not_volatile};
use crate::context::SessionContext;
use crate::features::cursors::{Cursor, Fetching};
use crate::plans::kinds::is_plannable;
use crate::plans::nested_statement::{CursorQuery, NestedStatement};
use crate::runner::cursors::CursorOptions;

/// Keeps a cursor open for a loop, and closes it when dropped.
pub(super) struct Pin {
    cursor: Arc<Cursor>,
    context: Arc<SessionContext>,
}

impl Drop for Pin {
    fn drop(&mut self) {
        let portals = &self.context.connection.portals;
        // After a rollback, the name may belong to another cursor.
        if portals.cursor(&self.cursor.name).is_some_and(|open| Arc::ptr_eq(&open, &self.cursor)) {
            portals.remove(&self.cursor.name);
        }
    }
}

fn returns_no_rows(statement: &NestedStatement) -> SqlError {
    let message = format!("cannot open {} query as cursor", command_name(&statement.parsed));
    SqlError::new(SqlState::INVALID_CURSOR_DEFINITION, message)
}

impl Nested<'_> {
    /// Opens a cursor. If `name` is `None`, a name is generated.
    pub(super) fn open_named(
        &mut self,
        name: Option<&str>,
        scroll: Option<bool>,
        statement: &NestedStatement,
        mut values: Arc<[Datum]>,
    ) -> Result<Arc<Cursor>> {
        match &statement.parsed.ast {
            Statement::Execute(execute) => {
                let (named, values) = self.executed(execute, &statement.parsed)?;
                let query = named.prepared.parsed.clone().filter(|parsed| is_plannable(&parsed.ast));
                let names = Arc::new(alluvium_planner::binder::Variables::of_arguments("", &vec![None; values.len()]));
                let query = query.ok_or_else(|| returns_no_rows(statement))?;
                let query = NestedStatement::new(query, named.prepared.parameters.clone(), names);
                return self.open_named(name, scroll, &query, values);
            }
            Statement::Explain(_) | Statement::Show(_) | Statement::Fetch(_) => {
                return Err(SqlError::unsupported(format!("a cursor for {}", command_name(&statement.parsed))));
            }
            Statement::Dml(Dml::Query(query)) if scroll == Some(true) && !query.locking.is_empty() => {
                return Err(SqlError::unsupported("DECLARE SCROLL CURSOR ... FOR UPDATE/SHARE")
                    .with_detail("Scrollable cursors must be READ ONLY."));
            }
            ast if !is_plannable(ast) => return Err(returns_no_rows(statement)),
            _ => {}
        }
        self.upgrade_rows(statement, &mut values)?;
        let rebound = statement.rebound(&values);
        let statement = rebound.as_ref().unwrap_or(statement);
        let context = &self.runner.context;
        let environment = context.environment();
        let catalog = context.catalog()?;
        let kept = statement.cursor.lock().clone().filter(|query| query.prepared.still_means(&environment, &catalog));
        let query = match kept {
            Some(query) => query,
            None => Arc::new(self.runner.prepare_cursor(&statement.parsed, statement.parameters(&values))?),
        };
        *statement.cursor.lock() = Some(query.clone());
        if let Some(cursor) = self.open_query(name, scroll, statement, &query, values.clone())? {
            return Ok(cursor);
        }
        // The query has waited for DDL that has changed its columns or the fields of a parameter.
        alluvium_base::stack::check()?;
        *statement.cursor.lock() = None;
        self.refresh();
        self.open_named(name, scroll, statement, values)
    }

    /// Opens a cursor for a prepared query. Returns `None` if the query must be prepared again.
    fn open_query(
        &mut self,
        name: Option<&str>,
        scroll: Option<bool>,
        statement: &NestedStatement,
        query: &CursorQuery,
        mut values: Arc<[Datum]>,
    ) -> Result<Option<Arc<Cursor>>> {
        if query.prepared.columns.is_none() {
            return Err(returns_no_rows(statement));
        }
        if matches!(self.snapshot, Snapshot::Caller(_))
            && let plan = self.generic_plan(statement)?
            && plan.planned.writes
        {
            return Err(not_volatile(if query.locks_rows { "SELECT FOR UPDATE" } else { plan.tag() }));
        }
        self.note_started()?;
        if statement.takes_rows() {
            // The wait for the locks can bring a change of a row type, and the cursor starts as soon as it has them.
            self.locked_plan(statement, &mut values)?;
            if statement.rebound(&values).is_some() {
                return Ok(None);
            }
        }
        let context = &self.runner.context;
        if let Some(plan) = context.generic_plan(&query.prepared, &context.catalog()?) {
            self.list_portals(&plan);
        }
        let name = name.map_or_else(|| self.runner.context.connection.portals.unused_name(), str::to_owned);
        let options =
            CursorOptions { name, scroll, statement: statement.parsed.text.clone(), ..CursorOptions::default() };
        let cursor = self.runner.open_cursor(options, query, values.clone(), self.eval.clone())?;
        // A type that the query does not lock can still have changed. This refuses the cursor if it would misread a row.
        self.upgrade_rows(statement, &mut values).map(|_| cursor)
    }

    /// The rows of a FOR loop. Where the transaction may end in the loop, they come from a cursor, which can keep them.
    pub(super) fn loop_rows(
        &mut self,
        statement: &NestedStatement,
        mut values: Arc<[Datum]>,
        may_commit: bool,
    ) -> Result<NestedRows> {
        if may_commit && self.may_commit && is_plannable(&statement.parsed.ast) {
            return self.timed(statement, |nested| {
                loop {
                    nested.upgrade_rows(statement, &mut values)?;
                    let rebound = statement.rebound(&values);
                    let statement = rebound.as_ref().unwrap_or(statement);
                    // This also prepares the statement again if its plan is out of date.
                    nested.generic_plan(statement)?;
                    let query =
                        CursorQuery { prepared: nested.prepare(statement, false)?, table: None, locks_rows: false };
                    if let Some(cursor) = nested.open_query(None, Some(false), statement, &query, values.clone())? {
                        break nested.pinned(cursor);
                    }
                }
            });
        }
        let outer = std::mem::replace(&mut self.forbids_commit, true);
        let rows = self.run(statement, values);
        self.forbids_commit = outer;
        rows.and_then(|rows| if rows.columns.is_some() { Ok(rows) } else { Err(returns_no_rows(statement)) })
    }

    /// The remaining rows of a cursor, which stays open until they are dropped.
    pub(super) fn pinned(&self, cursor: Arc<Cursor>) -> Result<NestedRows> {
        let fetching = Fetching::of(&cursor, FetchDirection::ForwardAll, false, &self.eval)?;
        let columns = cursor.columns.clone();
        cursor.pinned.store(true, Ordering::Relaxed);
        let pin = Pin { cursor, context: self.runner.context.clone() };
        Ok(NestedRows::new(Some(columns), Rows::Loop { fetching, _pin: pin }))
    }
}
