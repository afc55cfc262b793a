//! One-time filters: conditions that read no row decide whether the input runs at all.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_types::Row;

use super::{Factory, Need, Node, Operator, Sink};
use crate::{CompiledExpr, Context};

/// The compiled [`alluvium_planner::plan::Node::OneTimeFilter`].
pub(crate) struct OneTimeFilterCode {
    pub(crate) input: Node,
    pub(crate) conditions: Vec<CompiledExpr>,
}

struct OneTimeFilter {
    code: Arc<OneTimeFilterCode>,
    input: Box<dyn Operator>,
    /// Whether all conditions hold in this run. It is `None` until the first row is requested.
    holds: Option<bool>,
}

impl Factory for OneTimeFilterCode {
    fn open(self: Arc<Self>, cx: &Context) -> Box<dyn Operator> {
        Box::new(OneTimeFilter { input: self.input.open(cx), holds: None, code: self })
    }
}

impl OneTimeFilter {
    fn holds(&mut self, cx: &Context) -> Result<bool> {
        if let Some(holds) = self.holds {
            return Ok(holds);
        }
        let mut holds = true;
        for condition in &self.code.conditions {
            holds = holds && condition.test(&[], cx)?;
        }
        self.holds = Some(holds);
        Ok(holds)
    }
}

impl Operator for OneTimeFilter {
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        Ok(self.holds(cx)? && self.input.next(cx, out)?)
    }

    fn next_for(&mut self, need: Need<'_>, cx: &Context, out: &mut Row) -> Result<bool> {
        Ok(self.holds(cx)? && self.input.next_for(need, cx, out)?)
    }

    fn drain(&mut self, cx: &Context, row: &mut Row, sink: &mut Sink<'_>) -> Result<()> {
        if self.holds(cx)? { self.input.drain(cx, row, sink) } else { Ok(()) }
    }

    fn rewind(&mut self) -> bool {
        if self.holds.take() == Some(true) {
            self.code.input.rewind(&mut self.input);
        }
        true
    }
}
