//! Sums of one integer column with many constants: `sum(x + n)` is `sum(x) + n * count(x)`, so they share their states.
//!
//! The operator is still applied to the least and the greatest `x` of each group. It overflows for one of them if it does for any row.

use std::cmp::Ordering;
use std::collections::HashMap;

use alluvium_base::error::Result;
use alluvium_planner::plan::{AggregateCall, Expr};
use alluvium_types::functions::Intrinsic;
use alluvium_types::{BaseType, DataType};
use arrow::datatypes::SchemaRef;

use super::calls::Calls;
use super::forms::{Operand, decimal};
use super::{Output, Physical, Translator, has_one_value};
use crate::copies::layout::refused;
use crate::expressions::function::{Function, number};
use crate::operators::aggregates::Primitive;

/// The minimum number of sums over one column for sharing states. Fewer sums cost less than the four states that they
/// would share.
const MIN_SUMS: usize = 4;

/// An aggregate such as `sum(x + n)`, `sum(x - n)` or `sum(x * n)`, where `x` is a column and `n` is a constant.
pub(super) struct ShiftedSum<'p> {
    operator: Intrinsic,
    operands: &'p [Expr],
    /// The position of the column among the operands. `column` is its index in the input.
    side: usize,
    column: usize,
    /// The type of the arithmetic expression being summed. `result` is the type of the sum.
    term: DataType,
    result: DataType,
}

impl<'p> ShiftedSum<'p> {
    /// Returns each aggregate as a shifted sum, if it is one and there are enough such sums over the same column.
    pub(super) fn among(aggregates: &'p [AggregateCall]) -> Vec<Option<Self>> {
        let sums: Vec<_> = aggregates.iter().map(Self::of).collect();
        let mut counts: HashMap<usize, usize> = HashMap::new();
        sums.iter().flatten().for_each(|sum| *counts.entry(sum.column).or_default() += 1);
        sums.into_iter().map(|sum| sum.filter(|sum| counts[&sum.column] >= MIN_SUMS)).collect()
    }

    fn of(call: &'p AggregateCall) -> Option<Self> {
        let [Expr::Call { function, args, data_type }] = &call.args[..] else { return None };
        let operator = function.intrinsic()?;
        let is_plain = !call.distinct && call.filter.is_none() && call.order_by.is_empty();
        let is_linear = matches!(operator, Intrinsic::Add | Intrinsic::Subtract | Intrinsic::Multiply);
        if call.function.intrinsic() != Some(Intrinsic::Sum) || !is_plain || !is_linear || args.len() != 2 {
            return None;
        }
        let side = 1 - args.iter().position(|arg| is_integer(arg) && has_one_value(arg))?;
        let column = integer_column(&args[side])?;
        Some(Self { operator, operands: args, side, column, term: *data_type, result: call.data_type })
    }
}

fn is_integer(expr: &Expr) -> bool {
    [DataType::INT2, DataType::INT4, DataType::INT8].contains(&expr.data_type())
}

/// The index of an integer column, which may be cast to other integer types.
fn integer_column(expr: &Expr) -> Option<usize> {
    match expr {
        _ if !is_integer(expr) => None,
        Expr::Column { index, .. } => Some(*index),
        Expr::Cast { expr, .. } => integer_column(expr),
        _ => None,
    }
}

impl Translator<'_> {
    /// Adds the states of a sum to `calls`, and returns its result as an expression over their columns.
    pub(super) fn shifted_sum(
        &self,
        sum: &ShiftedSum<'_>,
        outputs: &[Output],
        schema: &SchemaRef,
        calls: &mut Calls,
    ) -> Result<Physical> {
        let unsupported = || refused("the argument of a sum requires the row engine");
        let operands = self.operands(sum.operands, outputs, schema)?;
        let value = &operands[sum.side];
        let mut constant = operands[1 - sum.side].expr.clone();
        if sum.operator != Intrinsic::Multiply {
            let factors = vec![constant, calls.count(Some(&value.expr), &None)?];
            constant = number::arithmetic(Intrinsic::Multiply, factors).ok_or_else(unsupported)?;
        }
        let mut totals = vec![constant];
        totals.insert(sum.side, calls.sum(value, &None)?);
        let total = number::arithmetic(sum.operator, totals).ok_or_else(unsupported)?;
        let mut computed = vec![number::unary("whole sum".to_owned(), total, decimal(38, 0), Some)];
        for end in [Ordering::Less, Ordering::Greater] {
            let expr = calls.add(Primitive::Extreme(end, value.of), &[&value.expr], &None)?;
            let mut at_end = operands.clone();
            at_end[sum.side] = Operand { expr, ..value.clone() };
            computed.push(self.arithmetic(sum.operator, &at_end, sum.operands, sum.term).ok_or_else(unsupported)?);
        }
        let total = Function::nullable("checked sum", computed, decimal(38, 0), |arrays| Ok(arrays[0].clone()));
        Ok(if sum.result.base == BaseType::Int8 { number::to_integer(total) } else { total })
    }
}
