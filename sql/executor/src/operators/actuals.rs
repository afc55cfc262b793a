//! Instrumentation of operators, for EXPLAIN ANALYZE.

use alluvium_base::error::Result;
use alluvium_types::Row;

use super::Operator;
use crate::context::Context;

/// An operator with its counters.
pub(super) struct Measured {
    inner: Box<dyn Operator>,
    identity: usize,
    begun: bool,
    got_row: bool,
}

impl Measured {
    pub(super) fn new(inner: Box<dyn Operator>, identity: usize) -> Self {
        Self { inner, identity, begun: false, got_row: false }
    }
}

impl Operator for Measured {
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        let reads_before = cx.exec().store.page_reads();
        let started_us = (cx.eval().clock)();
        let result = self.inner.next(cx, out);
        let elapsed_us = (cx.eval().clock)().saturating_sub(started_us).max(0) as u64;
        cx.measure(self.identity, |node| {
            node.loops += u64::from(!self.begun);
            node.total_us += elapsed_us;
            node.reads += cx.exec().store.page_reads() - reads_before;
            if !self.got_row {
                node.startup_us += elapsed_us;
            }
            node.rows += u64::from(matches!(result, Ok(true)));
        });
        self.begun = true;
        self.got_row |= matches!(result, Ok(true));
        result
    }
}
