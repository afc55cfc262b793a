//! [`Reopened`]: stands in for an operator that cannot rewind, so that the operators above it can.

use alluvium_base::error::Result;
use alluvium_types::Row;

use super::{Need, Node, Operator, Sink};
use crate::Context;

/// An operator that is opened anew at the first row of each run.
pub(super) struct Reopened {
    node: Node,
    running: Option<Box<dyn Operator>>,
}

impl Reopened {
    pub(super) fn new(node: Node) -> Self {
        Self { node, running: None }
    }

    fn running(&mut self, cx: &Context) -> &mut dyn Operator {
        &mut **self.running.get_or_insert_with(|| self.node.open(cx))
    }
}

impl Operator for Reopened {
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        self.running(cx).next(cx, out)
    }

    fn next_for(&mut self, need: Need<'_>, cx: &Context, out: &mut Row) -> Result<bool> {
        self.running(cx).next_for(need, cx, out)
    }

    fn drain(&mut self, cx: &Context, row: &mut Row, sink: &mut Sink<'_>) -> Result<()> {
        self.running(cx).drain(cx, row, sink)
    }

    fn rewind(&mut self) -> bool {
        self.running = None;
        true
    }
}
