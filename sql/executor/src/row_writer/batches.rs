//! [`BatchWrites`]: the flushes of one statement's insert batches, and the decision to check their keys in sorted runs.

use crate::Context;
use crate::table::{LoadFailure, RowBatch, UncheckedKeys};

/// The part (1/n) of a batched read that the keys of one flush may miss before the lookups are put off.
const TOLERATED_SHARE: usize = 8;

/// The state that lasts from one flush of a statement's batches to the next.
pub(crate) struct BatchWrites {
    unchecked: UncheckedKeys,
}

impl BatchWrites {
    pub(super) fn new(cx: &Context) -> Self {
        Self { unchecked: UncheckedKeys::new(&cx.exec().operator_memory, cx.exec().work_mem_bytes, cx.spill_space()) }
    }

    /// Flushes batches as [`RowBatch::flush_together`] does. If their keys have missed many pages, later keys are collected.
    pub(super) fn flush(
        &mut self,
        batches: &mut [&mut RowBatch],
        rows: impl ExactSizeIterator<Item = usize>,
        cx: &Context,
    ) -> Result<(), (usize, LoadFailure)> {
        cx.count_missed_keys(|| RowBatch::flush_together(batches, rows, &mut self.unchecked, cx.write_context()))?;
        if cx.missed_key_pages.take() > (cx.exec().store.batch_pages() / TOLERATED_SHARE) as u64 {
            self.unchecked.begin_collecting();
            cx.collects_keys.set(true);
        }
        Ok(())
    }

    /// Flushes the only batch of a statement.
    pub(super) fn flush_alone(&mut self, batch: &mut RowBatch, cx: &Context) -> Result<(), LoadFailure> {
        let rows = std::iter::repeat_n(0, batch.row_count());
        self.flush(&mut [batch], rows, cx).map_err(|(_, failure)| failure)
    }

    /// Looks up the keys that have been collected. A failure comes with the position of its batch.
    pub(super) fn check(&mut self, cx: &Context) -> Result<(), (usize, LoadFailure)> {
        cx.collects_keys.set(false);
        self.unchecked.check(cx.write_context())
    }
}

impl Context {
    /// Runs work that looks up or loads the unique keys of new rows, and counts the pages that it misses.
    pub(crate) fn count_missed_keys<T>(&self, work: impl FnOnce() -> T) -> T {
        let misses = || {
            let reads = self.exec().store.page_reads();
            reads.misses() + reads.round_trips
        };
        let before = misses();
        let outcome = work();
        self.missed_key_pages.update(|pages| pages + misses().saturating_sub(before));
        outcome
    }
}
