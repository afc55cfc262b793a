//! Append: the rows of several inputs, one input after the other or merged by their order. Pruning chooses the inputs when it starts.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_planner::plan::Pruning;
use alluvium_types::Row;

use super::{Factory, Node, Operator, SortOrder};
use crate::{CompiledExpr, Context};

pub(crate) struct AppendCode {
    pub(crate) inputs: Vec<Node>,
    /// The run-time partition pruning, with its compiled operands.
    pub(crate) pruning: Option<(Arc<Pruning>, Vec<CompiledExpr>)>,
    /// The sort order of the inputs, if they are merged.
    pub(crate) order: Option<SortOrder>,
}

struct Append {
    code: Arc<AppendCode>,
    /// The numbers of the inputs that have not been opened; `None` before the first row.
    waiting: Option<std::vec::IntoIter<usize>>,
    current: Option<Box<dyn Operator>>,
    /// During a merge, the other inputs with their next rows. The input with the smallest row is last.
    heads: Vec<(Row, Box<dyn Operator>)>,
}

impl Factory for AppendCode {
    fn open(self: Arc<Self>, _: &Context) -> Box<dyn Operator> {
        Box::new(Append { code: self, waiting: None, current: None, heads: Vec::new() })
    }
}

impl AppendCode {
    fn chosen_inputs(&self, cx: &Context) -> Result<Vec<usize>> {
        let Some((pruning, operands)) = &self.pruning else { return Ok((0..self.inputs.len()).collect()) };
        let values = operands.iter().map(|operand| operand.eval(&[], cx).map(Some)).collect::<Result<Vec<_>>>()?;
        pruning.choose(&values, cx.eval())
    }
}

impl Operator for Append {
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        let code = &*self.code;
        let waiting = match &mut self.waiting {
            Some(waiting) => waiting,
            empty => empty.insert(code.chosen_inputs(cx)?.into_iter()),
        };
        while let Some(mut input) =
            self.current.take().or_else(|| waiting.next().map(|number| code.inputs[number].open(cx)))
        {
            cx.poll()?;
            if !input.next(cx, out)? {
                continue;
            }
            let Some(order) = &code.order else {
                self.current = Some(input);
                return Ok(true);
            };
            order.extend(out, cx)?;
            let at = self.heads.partition_point(|(head, _)| order.compare(head, &out[..]).is_gt());
            self.heads.insert(at, (std::mem::take(out), input));
        }
        let (Some(order), Some((least, input))) = (&code.order, self.heads.pop()) else { return Ok(false) };
        *out = least;
        self.current = Some(input);
        order.strip(out);
        Ok(true)
    }
}
