//! Compilation of window functions: one operator for each run of calls that have the same window.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_planner::plan::{Expr, Plan, SortKey, WindowCall, WindowFunction};
use alluvium_types::functions::Comparison;

use super::{Compiler, identity};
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
        let filter = self.window_filters.remove(&identity(input));
        let mut width = input.columns.len();
        let mut input = self.limited(self.is_limited || run_condition.is_some(), |inner| inner.boxed(input))?;
        let window = |call: &WindowCall| format!("{:?} {:?}", call.partition_by, call.order_by);
        let mut runs = calls.chunk_by(|a, b| window(a) == window(b)).peekable();
        while let Some(calls) = runs.next() {
            let WindowCall { partition_by, order_by, .. } = &calls[0];
            let keys =
                partition_by.iter().map(|expr| SortKey { expr: expr.clone(), descending: false, nulls_first: false });
            let keys: Vec<SortKey> = keys.chain(order_by.iter().cloned()).collect();
            // A later window must get all rows.
            let bound =
                filter.as_ref().filter(|_| runs.peek().is_none()).and_then(|filter| rank_bound(filter, calls, width));
            let code = Arc::new(WindowCode {
                rank_bound: bound.map(|(column, most)| self.expr(most).map(|most| (column, most))).transpose()?,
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

/// Returns a column of a window that only ranks, and the upper bound that a filter puts on it. The calls begin at the column `first`.
fn rank_bound<'e>(filter: &'e Expr, calls: &[WindowCall], first: usize) -> Option<(usize, &'e Expr)> {
    use WindowFunction::{DenseRank, Rank, RowNumber};
    if !calls.iter().all(|call| matches!(call.function, RowNumber | Rank | DenseRank)) {
        return None;
    }
    let terms = if let Expr::And(terms) = filter { terms.as_slice() } else { std::slice::from_ref(filter) };
    terms.iter().find_map(|term| {
        let Expr::Call { function, args, .. } = term else { return None };
        let (column, comparison, bound) = match args.as_slice() {
            [Expr::Column { index, .. }, bound] => (*index, function.comparison()?, bound),
            [bound, Expr::Column { index, .. }] => (*index, function.comparison()?.commutator(), bound),
            _ => return None,
        };
        let is_upper = comparison.is_upper_bound() || comparison == Comparison::Equal;
        let is_fixed = matches!(bound, Expr::Literal { .. } | Expr::Parameter { .. });
        (is_upper && is_fixed && column >= first).then_some((column, bound))
    })
}
