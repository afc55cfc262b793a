//! Instrumentation of operators, for EXPLAIN ANALYZE.

use std::cell::Cell;

use alluvium_base::error::Result;
use alluvium_base::usage::{AccessPath, Counter};
use alluvium_planner::plan::Probed;
use alluvium_types::Row;

use super::{Need, Operator};
use crate::context::Context;

/// Counts of the running operator that its output does not show; see [`alluvium_planner::plan::NodeActuals`].
/// They are kept in every execution, because an increment costs less than a test for instrumentation.
#[derive(Default)]
pub(crate) struct Counters {
    pub(super) removed: Cell<u64>,
    pub(super) lookups: Cell<u64>,
    pub(super) found: Cell<u64>,
    searches: Cell<u64>,
    /// The work that a vector scan has done. The scan sets it when it ends.
    pub(super) probed: Cell<Option<Box<Probed>>>,
}

impl Counters {
    fn replace(&self, [removed, lookups, found, searches]: [u64; 4]) -> [u64; 4] {
        [
            self.removed.replace(removed),
            self.lookups.replace(lookups),
            self.found.replace(found),
            self.searches.replace(searches),
        ]
    }
}

impl Context {
    /// Counts a search of an index, for the statistics and for EXPLAIN ANALYZE.
    #[inline]
    pub(super) fn count_index_search(&self, path: AccessPath) {
        self.tally.count(path, Counter::Scans);
        self.counters.searches.update(|searches| searches + 1);
    }
}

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
        self.next_for(Need::Row, cx, out)
    }

    fn next_for(&mut self, need: Need<'_>, cx: &Context, out: &mut Row) -> Result<bool> {
        let reads_before = cx.exec().store.page_reads();
        let started_us = (cx.eval().clock)();
        let of_parent = cx.counters.replace([0; 4]);
        let result = self.inner.next_for(need, cx, out);
        let [removed, lookups, found, searches] = cx.counters.replace(of_parent);
        let elapsed_us = (cx.eval().clock)().saturating_sub(started_us).max(0) as u64;
        cx.measure(self.identity, |node| {
            node.loops += u64::from(!self.begun);
            node.removed += removed;
            node.lookups += lookups;
            node.found += found;
            node.searches += searches;
            if let Some(probed) = cx.counters.probed.take() {
                node.probed += *probed;
            }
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

    fn rewind(&mut self) -> bool {
        self.begun = false;
        self.got_row = false;
        self.inner.rewind()
    }
}
