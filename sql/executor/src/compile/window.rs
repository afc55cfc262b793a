//! Compilation of window functions: one operator for each run of calls that have the same window.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_planner::plan::{Expr, Plan, SortKey, WindowCall, WindowFunction};

use super::Compiler;
use crate::CompiledExpr;
use crate::operators::{Factory, Node, SortOrder, WindowCallCode, WindowCode, WindowFunctionCode};

impl Compiler {
    /// Compiles window function calls. `is_sorted` says whether the input already has the order that the calls need.
    pub(super) fn windows(
        &mut self,
        input: &Plan,
        calls: &[WindowCall],
        is_sorted: bool,
        run_condition: Option<&Expr>,
    ) -> Result<Arc<dyn Factory>> {
        let mut width = input.columns.len();
        let mut input = self.limited(self.is_limited || run_condition.is_some(), |inner| inner.boxed(input))?;
        let window = |call: &WindowCall| format!("{:?} {:?}", call.partition_by, call.order_by);
        let mut runs = calls.chunk_by(|a, b| window(a) == window(b)).peekable();
        while let Some(calls) = runs.next() {
            let WindowCall { partition_by, order_by, .. } = &calls[0];
            let keys =
                partition_by.iter().map(|expr| SortKey { expr: expr.clone(), descending: false, nulls_first: false });
            let keys: Vec<SortKey> = keys.chain(order_by.iter().cloned()).collect();
            let code = Arc::new(WindowCode {
                input,
                order: Arc::new(self.order(&keys, width)?),
                partition_keys: partition_by.len(),
                is_sorted: is_sorted || keys.is_empty(),
                calls: calls.iter().map(|call| self.window_call(call)).collect::<Result<_>>()?,
                run_condition: self.optional(run_condition.filter(|_| runs.peek().is_none()))?,
            });
            if runs.peek().is_none() {
                return Ok(code);
            }
            input = Node::hidden(code);
            width += calls.len();
        }
        Err(SqlError::internal("a window has no function"))
    }

    fn window_call(&mut self, call: &WindowCall) -> Result<WindowCallCode> {
        let mut is_moving = false;
        Ok(WindowCallCode {
            function: match &call.function {
                WindowFunction::RowNumber => WindowFunctionCode::RowNumber,
                WindowFunction::Rank => WindowFunctionCode::Rank,
                WindowFunction::DenseRank => WindowFunctionCode::DenseRank,
                WindowFunction::PercentRank => WindowFunctionCode::PercentRank,
                WindowFunction::CumeDist => WindowFunctionCode::CumeDist,
                WindowFunction::Ntile => WindowFunctionCode::Ntile,
                WindowFunction::Lag => WindowFunctionCode::Lag,
                WindowFunction::Lead => WindowFunctionCode::Lead,
                WindowFunction::FirstValue => WindowFunctionCode::FirstValue,
                WindowFunction::LastValue => WindowFunctionCode::LastValue,
                WindowFunction::NthValue => WindowFunctionCode::NthValue,
                WindowFunction::Aggregate(aggregate) => {
                    let (code, is_pure) = self.pure(|inner| inner.aggregate(aggregate))?;
                    // As in PostgreSQL, a volatile argument is evaluated again for each frame that has lost a row.
                    is_moving = is_pure && !call.frame.only_grows() && code.state().is_mergeable();
                    WindowFunctionCode::Aggregate(Box::new(code))
                }
            },
            is_moving,
            args: self.exprs(&call.args)?,
            frame: call.frame.try_map(&mut |expr| self.expr(expr))?,
            edges: call.order_by.first().map(|key| {
                let column =
                    SortKey { expr: Expr::Column { index: 0, data_type: key.expr.data_type() }, ..key.clone() };
                SortOrder::new(&[column], vec![CompiledExpr::Column(0)], 1)
            }),
        })
    }
}
