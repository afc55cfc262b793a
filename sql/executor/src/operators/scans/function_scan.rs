//! Set-returning functions in FROM.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_types::functions::TableFunctionRef;
use alluvium_types::{Datum, Row};

use crate::operators::{Factory, Operator};
use crate::{CompiledExpr, Context};

/// Rows of a set-returning function.
pub(crate) type FunctionRows = Box<dyn Iterator<Item = Result<Row>> + Send>;

pub(crate) struct FunctionScanCode {
    pub(crate) function: TableFunctionRef,
    pub(crate) args: Vec<CompiledExpr>,
    pub(crate) ordinality: bool,
}

struct FunctionScan {
    code: Arc<FunctionScanCode>,
    rows: Option<FunctionRows>,
    number: i64,
}

impl Factory for FunctionScanCode {
    fn open(self: Arc<Self>, _: &Context) -> Box<dyn Operator> {
        Box::new(FunctionScan { code: self, rows: None, number: 0 })
    }
}

/// Evaluates the arguments over `row` and starts the function.
pub(crate) fn start(
    function: &TableFunctionRef,
    args: &[CompiledExpr],
    row: &[Datum],
    cx: &Context,
) -> Result<FunctionRows> {
    let args = args.iter().map(|arg| arg.eval(row, cx)).collect::<Result<Vec<_>>>()?;
    function.open(cx.eval(), &args)
}

impl Operator for FunctionScan {
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        let rows = match &mut self.rows {
            Some(rows) => rows,
            empty => empty.insert(start(&self.code.function, &self.code.args, &[], cx)?),
        };
        cx.poll()?;
        let Some(row) = rows.next() else { return Ok(false) };
        *out = row?;
        self.number += 1;
        if self.code.ordinality {
            out.push(Datum::Int8(self.number));
        }
        Ok(true)
    }
}
