//! The rows of a set-returning function in SQL that a select list calls. Its last query runs only as far as they are read.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_catalog::Function;
use alluvium_types::functions::{EvalContext, Routine};
use alluvium_types::{Datum, Row};

use super::frame::in_routine;
use super::nested::Nested;
use super::sql_body::{self, LastStatement};
use super::{Invocation, row_of};
use crate::context::SessionContext;
use crate::runner::Runner;

/// The rows of a set-returning SQL function that a select list calls. The function's last query runs only as far as the
/// rows are read.
pub(super) struct SqlSet {
    context: Arc<SessionContext>,
    function: Arc<Function>,
    call: Routine,
    /// The function's last statement, or `None` after the last row or an error.
    last: Option<LastStatement>,
}

impl SqlSet {
    /// Runs all statements of the body but the last, and starts the last.
    pub fn open(
        context: Arc<SessionContext>,
        function: Arc<Function>,
        call: &Routine,
        args: &[Datum],
        eval: &EvalContext,
    ) -> Result<Self> {
        let invocation = Invocation { function: &function, call, args, eval };
        let runner = Runner::for_routine(Arc::clone(&context))?;
        let last = in_routine(&context, &function, || {
            let site = context.statement.call_stack.enter(sql_body::site_of(&function, 1));
            sql_body::start(&mut Nested::new(runner, eval, invocation.snapshot()), &invocation, &site)
        })?;
        Ok(Self { context, function, call: call.clone(), last })
    }

    /// Fetches the next row. The caller runs between two rows, so each fetch enters a new frame with the routine's role
    /// and settings.
    fn fetch(&self, last: &mut LastStatement) -> Result<Option<Row>> {
        Runner::for_routine(Arc::clone(&self.context))?;
        let value = in_routine(&self.context, &self.function, || {
            let _site = self.context.statement.call_stack.enter(sql_body::site_of(&self.function, last.number));
            last.next(&self.function, &self.call)
        })?;
        value.map(|value| row_of(value, &self.call)).transpose()
    }
}

impl Iterator for SqlSet {
    type Item = Result<Row>;

    fn next(&mut self) -> Option<Result<Row>> {
        let mut last = self.last.take()?;
        let row = self.fetch(&mut last).transpose()?;
        self.last = row.is_ok().then_some(last);
        Some(row)
    }
}
