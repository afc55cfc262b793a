//! Calls of user-defined routines: privileges, the frame that a routine runs in, and the dispatch by language.

mod check;
mod frame;
mod sql_body;
mod sql_result;
mod sql_set;

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::{Catalog, Function, Language, Oid};
use alluvium_executor::Spool;
use alluvium_types::functions::{EvalContext, FunctionRows, Routine, RoutineBody, Volatility};
use alluvium_types::{DataType, Datum, Row};

use super::SessionContext;
use super::nested::{Nested, NestedStatement, Snapshot};
use super::runner::Runner;

/// One call of a routine.
pub(crate) struct Invocation<'a> {
    pub function: &'a Arc<Function>,
    /// The types of this call.
    pub call: &'a Routine,
    /// The values of the input parameters.
    pub args: &'a [Datum],
    /// The caller's context.
    pub eval: &'a EvalContext,
}

impl Invocation<'_> {
    /// The data that the routine's statements see.
    fn snapshot(&self) -> Snapshot {
        match self.function.volatility {
            Volatility::Volatile => Snapshot::PerStatement,
            _ => Snapshot::Caller(self.eval.statement.clone()),
        }
    }
}

/// Takes each value of a set.
pub(crate) type Emit<'a> = &'a mut dyn FnMut(Datum) -> Result<()>;

impl Runner {
    /// Runs a routine for a running statement. The result has the type of the call, and a row is a [`Datum::Record`]. The values
    /// of a set go to `emit` instead.
    pub fn invoke(&self, invocation: &Invocation<'_>, emit: Emit<'_>) -> Result<Datum> {
        self.context.in_routine(invocation.function, || {
            Nested::new(self.clone(), invocation.eval, invocation.snapshot()).run_routine(invocation, emit)
        })
    }
}

impl Nested<'_> {
    /// Runs the body of a routine, within its frame.
    pub fn run_routine(&mut self, invocation: &Invocation<'_>, emit: Emit<'_>) -> Result<Datum> {
        match invocation.function.language {
            Language::Sql => sql_body::call(self, invocation, emit),
            Language::Internal if invocation.function.constructed_type().is_some() => {
                alluvium_types::functions::construct_range(invocation.call.result, invocation.args, invocation.eval)
            }
            Language::Plpgsql => self.call_plpgsql(invocation, emit),
            Language::Internal => Err(SqlError::internal("an aggregate is called as a function")),
        }
    }

    /// Checks the body of a routine.
    fn validate_routine(&mut self, function: &Arc<Function>) -> Result<()> {
        match function.language {
            Language::Sql => sql_body::validate(self, function),
            Language::Plpgsql => self.validate_plpgsql(function),
            Language::Internal => Ok(()),
        }
    }
}

fn dropped(name: &str) -> SqlError {
    SqlError::new(SqlState::UNDEFINED_FUNCTION, format!("function {name} does not exist any more"))
}

impl SessionContext {
    /// Starts the query that a built-in function has been given as text.
    pub(crate) fn open_text(self: Arc<Self>, sql: &str, eval: &EvalContext) -> Result<(Vec<DataType>, FunctionRows)> {
        if self.replays_as_superuser()? {
            return Err(SqlError::new(
                SqlState::INSUFFICIENT_PRIVILEGE,
                "a superuser's replay runs no query from a text",
            ));
        }
        let Ok([parsed]) = <[_; 1]>::try_from(alluvium_syntax::parse(&self.conforming(sql))?) else {
            return Err(SqlError::new(SqlState::INVALID_CURSOR_DEFINITION, "cannot open multi-query plan as cursor"));
        };
        let statement = NestedStatement::new(
            parsed,
            Vec::new(),
            Arc::new(alluvium_planner::binder::Variables::of_arguments("", &[])),
        );
        let mut nested = Nested::new(self.routine_runner()?, eval, Snapshot::Caller(eval.statement.clone()));
        let mut rows = nested.run(&statement, Arc::from([]))?;
        let types = rows.columns.iter().flat_map(|columns| columns.iter()).map(|column| column.data_type).collect();
        let next = move || {
            let mut row = Vec::new();
            rows.next(&mut row).map(|found| found.then_some(row)).transpose()
        };
        Ok((types, Box::new(std::iter::from_fn(next))))
    }

    #[inline]
    fn replays_as_superuser(&self) -> Result<bool> {
        Ok(self.is_replay.load(std::sync::atomic::Ordering::Relaxed) && self.catalog()?.is_superuser(self.role()))
    }

    /// The runner for a routine that an expression calls.
    pub(crate) fn routine_runner(self: Arc<Self>) -> Result<Runner> {
        // A routine can take any time, and a plan does not show all calls: the constraint of a domain may make one.
        self.interrupt.announce_long_work();
        let outside = || SqlError::unsupported("calling a function outside of a transaction");
        Ok(Runner { transaction: self.transaction().ok_or_else(outside)?, context: self })
    }

    /// The current version of the routine that a call means. 42501 without the privilege to run it.
    pub(crate) fn callable(&self, call: &Routine) -> Result<Arc<Function>> {
        let catalog: Arc<Catalog> = self.catalog()?;
        let function = catalog.function(call.oid).ok_or_else(|| dropped(&call.name))?;
        if !function.privileges.is_empty() {
            catalog.require_execute(self.role(), function)?;
        }
        if self.replays_as_superuser()? && !catalog.is_superuser(function.owner) {
            return Err(alluvium_catalog::denied(function.kind.noun(), &function.name));
        }
        Ok(Arc::clone(function))
    }

    /// Runs a function for one value.
    pub(super) fn call_function(self: Arc<Self>, call: &Routine, args: &[Datum], eval: &EvalContext) -> Result<Datum> {
        let function = self.callable(call)?;
        let mut no_set = |_| Err(SqlError::internal("a function without SETOF returns a set"));
        self.routine_runner()?.invoke(&Invocation { function: &function, call, args, eval }, &mut no_set)
    }

    /// Runs a function to its end, and keeps its rows. In a select list, a function in SQL runs as its rows are read.
    pub(super) fn open_function(
        self: Arc<Self>,
        call: &Routine,
        args: &[Datum],
        eval: &EvalContext,
    ) -> Result<FunctionRows> {
        let function = self.callable(call)?;
        let is_skipped = function.strict && args.iter().any(Datum::is_null);
        let is_listed = matches!(call.body, RoutineBody::Table { in_select_list: true, .. });
        if is_listed && function.language == Language::Sql && !is_skipped {
            return Ok(Box::new(sql_set::SqlSet::open(self, function, call, args, eval)?));
        }
        let (work_mem_bytes, space) = self.work_space();
        let mut rows = Spool::new(work_mem_bytes, &space);
        let mut emit = |value: Datum| rows.push(row_of(value, call)?);
        let value = match is_skipped {
            true => Datum::Null,
            false => self.routine_runner()?.invoke(&Invocation { function: &function, call, args, eval }, &mut emit)?,
        };
        if !function.returns_set {
            emit(value)?;
        }
        Ok(Box::new(rows))
    }

    /// Checks the body of a new routine, unless `check_function_bodies` is off.
    pub(super) fn check_function(self: Arc<Self>, oid: Oid) -> Result<()> {
        let function = self.catalog()?.function(oid).cloned().ok_or_else(|| dropped(&oid.to_string()))?;
        let is_off = self.settings.lock().raw("check_function_bodies") != "on";
        if function.body.is_none() && is_off {
            return Ok(());
        }
        let runner = Arc::clone(&self).routine_runner()?;
        let is_restoring = self.frames.is_restoring();
        let _frame = self.enter_routine(None, &function.settings)?;
        // The check reads the constants of the body, and is still a part of the statement that defines it.
        let _restore = is_restoring.then(|| self.enter(crate::security::frames::FrameKind::Restore));
        let checked = Nested::new(runner, &self.eval_context(), Snapshot::PerStatement).validate_routine(&function);
        match checked {
            // A dump creates routines before the keys that their ON CONFLICT needs.
            Err(error) if is_off && error.state() == SqlState::INVALID_COLUMN_REFERENCE => Ok(()),
            other => other,
        }
    }
}

/// The row that a function scan makes of a value.
fn row_of(value: Datum, call: &Routine) -> Result<Row> {
    let (RoutineBody::Table { expands: true, .. }, Some(row_type)) = (&call.body, &call.row_type) else {
        return Ok(vec![value]);
    };
    match value {
        Datum::Null => Ok(vec![Datum::Null; row_type.columns.len()]),
        Datum::Record(record) if record.values.len() == row_type.columns.len() => {
            Ok(Arc::unwrap_or_clone(record).values)
        }
        _ => Err(SqlError::new(
            SqlState::DATATYPE_MISMATCH,
            "function return row and query-specified return row do not match",
        )),
    }
}
