//! Calls of user-defined routines: privileges, the frame that a routine runs in, and the dispatch by language.

mod check;
pub(crate) mod extension_script;
mod frame;
pub(crate) mod nested;
mod site;
mod sql_body;
mod sql_result;
mod sql_set;

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::{Catalog, Function, Language, Oid};
use alluvium_executor::Spool;
use alluvium_plpgsql::{AddedFields, may_hold_rows};
use alluvium_types::functions::{EvalContext, FunctionRows, Routine, RoutineBody, RoutineSite, Volatility};
use alluvium_types::{Datum, Row, RowType};

use self::frame::{enter_routine, in_routine};
use self::nested::{Nested, Snapshot};
use self::site::{KeptCall, no_set};
use crate::context::SessionContext;
use crate::context::frames::FrameKind;
use crate::plans::nested_statement::NestedStatement;
use crate::runner::Runner;

/// One call of a routine.
pub(crate) struct Invocation<'a> {
    pub function: &'a Arc<Function>,
    /// The resolved call, with its argument and result types.
    pub call: &'a Routine,
    /// The values of the input parameters.
    pub args: &'a [Datum],
    /// The caller's context.
    pub eval: &'a EvalContext,
}

impl Invocation<'_> {
    /// Returns the snapshot that the routine's statements see.
    fn snapshot(&self) -> Snapshot {
        match self.function.volatility {
            Volatility::Volatile => Snapshot::PerStatement,
            _ => Snapshot::Caller(self.eval.statement().cloned()),
        }
    }
}

/// A callback that receives each value of a set-returning routine.
pub(crate) type Emit<'a> = &'a mut dyn FnMut(Datum) -> Result<()>;

impl Runner {
    /// Runs a routine for a running statement. The result has the type of the call, and a row is a [`Datum::Record`]. The values
    /// of a set go to `emit` instead.
    pub(crate) fn invoke(&self, invocation: &Invocation<'_>, emit: Emit<'_>) -> Result<Datum> {
        in_routine(&self.context, invocation.function, || {
            let mut nested = Nested::new(self.clone(), invocation.eval, invocation.snapshot());
            let call = invocation.call;
            let passes_rows = may_hold_rows(call.result) || call.args.iter().copied().any(may_hold_rows);
            let caller = passes_rows.then(|| invocation.eval.first_types());
            let Some(caller) = caller.flatten().and_then(Catalog::behind) else {
                return nested.run_routine(invocation, emit);
            };
            // A function in SQL must return exactly the fields that its caller expects, so its arguments keep theirs.
            let is_procedural = invocation.function.language == Language::Plpgsql;
            let upgraded = if is_procedural { nested.catch_up(caller, invocation)? } else { None };
            let invocation = &Invocation { args: upgraded.as_deref().unwrap_or(invocation.args), ..*invocation };
            let for_caller = |result: Datum| match may_hold_rows(call.result) {
                true => AddedFields { caller, now: &*self.context.catalog()? }.omit_from(result),
                false => Ok(result),
            };
            nested.run_routine(invocation, &mut |result| emit(for_caller(result)?)).and_then(for_caller)
        })
    }
}

impl Nested<'_> {
    /// Runs the body of a routine, within its frame.
    pub fn run_routine(&mut self, invocation: &Invocation<'_>, emit: Emit<'_>) -> Result<Datum> {
        match invocation.function.language {
            Language::Sql => {
                self.keeps_old_rows = !invocation.function.security_definer && invocation.function.settings.is_empty();
                sql_body::call(self, invocation, emit)
            }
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

/// Starts the query that a built-in function has been given as text.
pub(crate) fn open_text(
    context: Arc<SessionContext>,
    sql: &str,
    eval: &EvalContext,
) -> Result<(RowType, FunctionRows)> {
    if replays_as_superuser(&context)? {
        return Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, "a superuser's replay runs no query from a text"));
    }
    let Ok([parsed]) = <[_; 1]>::try_from(alluvium_syntax::parse(&context.conforming(sql))?) else {
        return Err(SqlError::new(SqlState::INVALID_CURSOR_DEFINITION, "cannot open multi-query plan as cursor"));
    };
    let statement =
        NestedStatement::new(parsed, Vec::new(), Arc::new(alluvium_planner::binder::Variables::of_arguments("", &[])));
    let mut nested = Nested::new(Runner::for_routine(context)?, eval, Snapshot::Caller(eval.statement().cloned()));
    let mut rows = nested.run(&statement, Arc::from([]))?;
    let columns = rows.columns.iter().flat_map(|columns| columns.iter());
    let row_type = RowType::new(None, columns.map(|column| (column.name.clone(), column.data_type)).collect());
    let next = move || {
        let mut row = Vec::new();
        rows.next(&mut row).map(|found| found.then_some(row)).transpose()
    };
    Ok((row_type, Box::new(std::iter::from_fn(next))))
}

#[inline]
fn replays_as_superuser(context: &SessionContext) -> Result<bool> {
    Ok(context.connection.is_replay.load(std::sync::atomic::Ordering::Relaxed)
        && context.catalog()?.is_superuser(context.role()))
}

/// Returns the current version of the routine that a call means. Fails with 42501 without the privilege to run it.
pub(crate) fn callable(context: &SessionContext, call: &Routine) -> Result<Arc<Function>> {
    let catalog: Arc<Catalog> = context.catalog()?;
    let function = catalog.function(call.oid).ok_or_else(|| dropped(&call.name))?;
    if !function.privileges.is_empty() {
        catalog.require_execute(context.role(), function)?;
    }
    if replays_as_superuser(context)? && !catalog.is_superuser(function.owner) {
        return Err(alluvium_catalog::denied(function.kind.noun(), &function.name));
    }
    Ok(Arc::clone(function))
}

/// Runs a user-defined function that returns one value.
pub(crate) fn call_function(
    context: &Arc<SessionContext>,
    call: &Routine,
    args: &[Datum],
    eval: &EvalContext,
    site: Option<&mut RoutineSite>,
) -> Result<Datum> {
    let mut state = site.map(|site| &mut site.0);
    // After an error, nothing is kept.
    if let Some(state) = &mut state
        && let Some(mut kept) = state.take()
        && let Some(current) = kept.downcast_mut::<KeptCall>().and_then(|kept| kept.is_current().then_some(kept))
    {
        let result = current.repeat(context, call, args)?;
        **state = current.has_seen_no_change().then_some(kept);
        return Ok(result);
    }
    let function = callable(context, call)?;
    let runner = Runner::for_routine(Arc::clone(context))?;
    let invocation = Invocation { function: &function, call, args, eval };
    let Some(state) = state.filter(|_| KeptCall::suits(&function, call)) else {
        return runner.invoke(&invocation, &mut no_set);
    };
    let (kept, result) = KeptCall::begin(&runner, &invocation)?;
    *state = kept.has_seen_no_change().then(|| Box::new(kept) as _);
    Ok(result)
}

/// Runs a function to its end, and keeps its rows. In a select list, a function in SQL runs as its rows are read.
pub(crate) fn open_function(
    context: Arc<SessionContext>,
    call: &Routine,
    args: &[Datum],
    eval: &EvalContext,
) -> Result<FunctionRows> {
    let function = callable(&context, call)?;
    let is_skipped = function.strict && args.iter().any(Datum::is_null);
    let is_listed = matches!(call.body, RoutineBody::Table { in_select_list: true, .. });
    if is_listed && function.language == Language::Sql && !is_skipped {
        return Ok(Box::new(sql_set::SqlSet::open(context, function, call, args, eval)?));
    }
    let (work_mem_bytes, space) = context.work_space();
    let mut rows = Spool::new(work_mem_bytes, &space);
    let mut emit = |value: Datum| rows.push(row_of(value, call)?);
    let value = match is_skipped {
        true => Datum::Null,
        false => {
            Runner::for_routine(context)?.invoke(&Invocation { function: &function, call, args, eval }, &mut emit)?
        }
    };
    if !function.returns_set {
        emit(value)?;
    }
    Ok(Box::new(rows))
}

/// Checks the body of a new routine, unless `check_function_bodies` is off.
pub(crate) fn check_function(context: Arc<SessionContext>, oid: Oid) -> Result<()> {
    let function = context.catalog()?.function(oid).cloned().ok_or_else(|| dropped(&oid.to_string()))?;
    let is_off = context.settings().raw("check_function_bodies") != "on";
    if function.body.is_none() && is_off {
        return Ok(());
    }
    let runner = Runner::for_routine(Arc::clone(&context))?;
    let is_restoring = context.statement.frames.is_restoring();
    let _frame = enter_routine(&context, None, &function.settings)?;
    // The check reads the constants of the body, and is still a part of the statement that defines it.
    let _restore = is_restoring.then(|| context.enter(FrameKind::Restore));
    let checked = Nested::new(runner, &context.eval_context(), Snapshot::PerStatement).validate_routine(&function);
    match checked {
        // A dump creates routines before the keys that their ON CONFLICT needs.
        Err(error) if is_off && error.state() == SqlState::INVALID_COLUMN_REFERENCE => Ok(()),
        other => other,
    }
}

/// Converts a function's result value to the row that a function scan returns.
fn row_of(value: Datum, call: &Routine) -> Result<Row> {
    let (RoutineBody::Table { expands, in_select_list: false }, Some(row_type)) = (&call.body, &call.row_type) else {
        return Ok(vec![value]);
    };
    let column_count = row_type.columns.len();
    let mismatch = || {
        SqlError::new(SqlState::DATATYPE_MISMATCH, "function return row and query-specified return row do not match")
    };
    match value {
        // The plan takes the columns of a named row type from the value, and would silently lose the values of those added later.
        Datum::Record(record) if record.values.len() > column_count => Err(mismatch()),
        value if !expands => Ok(vec![value]),
        Datum::Null => Ok(vec![Datum::Null; column_count]),
        Datum::Record(record) if record.values.len() == column_count => Ok(Arc::unwrap_or_clone(record).values),
        _ => Err(mismatch()),
    }
}
