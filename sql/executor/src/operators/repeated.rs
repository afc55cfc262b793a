//! Work that is repeated after its error has been dropped.
//!
//! The choice of a plan and the columnar engine drop errors, and leave them to a plan of the row engine. That plan calls the same
//! routines again. If their statements used the columnar engine too, each level of a recursion would double the work.

use alluvium_base::error::Result;
use alluvium_types::Row;

use super::{Need, Node, Operator};
use crate::Context;

/// Opens a plan that repeats failed work. If the plan may call routines, they and the plan itself use only the row engine.
pub(super) fn open(plan: &Node, cx: &Context) -> Box<dyn Operator> {
    let operator = plan.open(cx);
    if cx.calls_routines { Box::new(InRowEngine(operator)) } else { operator }
}

struct InRowEngine(Box<dyn Operator>);

impl Operator for InRowEngine {
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        cx.statement().interrupt().using_only_row_engine(|| self.0.next(cx, out))
    }

    fn next_for(&mut self, need: Need<'_>, cx: &Context, out: &mut Row) -> Result<bool> {
        cx.statement().interrupt().using_only_row_engine(|| self.0.next_for(need, cx, out))
    }
}
