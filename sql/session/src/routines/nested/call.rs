//! CALL. A query evaluates the arguments, and ends before the procedure runs, so that the procedure can end the transaction.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_planner::plan::OutputColumn;
use alluvium_types::functions::Routine;
use alluvium_types::{DataType, Datum, Row};

use super::{Nested, NestedRows};
use crate::plans::nested_statement::NestedStatement;
use crate::routines::frame::in_routine;
use crate::routines::{Invocation, callable};

/// The result columns of a CALL: the output parameters.
pub(crate) fn procedure_columns(call: &Routine) -> Option<Arc<[OutputColumn]>> {
    let columns = call.row_type.as_ref()?.columns.iter().cloned();
    Some(columns.map(|(name, data_type)| OutputColumn::new(name, data_type)).collect())
}

impl Nested<'_> {
    /// Runs a CALL. Returns the call, whose
    /// [`RoutineBody::Procedure`](alluvium_types::functions::RoutineBody::Procedure) identifies the arguments for the
    /// output parameters, and the row of those parameters if there are any.
    pub fn call(
        &mut self,
        statement: &NestedStatement,
        mut values: Arc<[Datum]>,
    ) -> Result<(Arc<Routine>, NestedRows)> {
        let query = statement.arguments.as_deref().ok_or_else(|| SqlError::internal("the statement is not a CALL"))?;
        self.note_started()?;
        let (_, plan) = self.locked_plan(query, &mut values)?;
        let call = plan.procedure()?;
        let mut row = Row::new();
        let context = Arc::clone(&self.runner.context);
        let function = callable(&context, &call)?;
        NestedRows::new(None, self.start(&plan, values)?).next(&mut row)?;
        let Some(Datum::Record(args)) = row.pop() else { return Err(SqlError::internal("a CALL has no arguments")) };
        let eval = Arc::clone(&self.eval);
        let invocation = Invocation { function: &function, call: &call, args: &args.values, eval: &eval };
        // The end of a transaction would undo the role and the settings of the frame.
        let may_commit = !function.security_definer && function.settings.is_empty();
        let result =
            in_routine(&context, &function, || self.inner(may_commit).run_routine(&invocation, &mut |_| Ok(())));
        self.refresh();
        // The procedure may have added a column after it had assigned a row to an output parameter.
        let result = match (result?, self.row_versions()?) {
            (outputs, Some(versions)) => versions.upgraded_if_possible(outputs, DataType::RECORD)?,
            (outputs, None) => outputs,
        };
        let rows = match (procedure_columns(&call), result) {
            (None, _) => NestedRows::done(None),
            (columns, Datum::Record(record)) => NestedRows::listed(columns, vec![record.values.clone()]),
            _ => return Err(SqlError::new(SqlState::INTERNAL_ERROR, "procedure returned null record")),
        };
        Ok((call, rows))
    }
}
