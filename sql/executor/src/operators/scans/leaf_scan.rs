//! [`LeafScan`]: reads a range of a table in batches of rows that stay in their leaf.
//!
//! The conditions of the [filter](crate::expr::ScanFilter) select rows of a batch, and the cursor steps from one selected row to
//! the next. It is never ahead of the last returned row. So the statistics, EXPLAIN ANALYZE and SERIALIZABLE count exactly the rows
//! that a scan of single rows would have read.
//!
//! A batch is at most as large as the number of rows read before it. That bounds the wasted tests of every consumer that stops
//! early, be it a LIMIT or a client's cursor.
//!
//! A consumer of all rows [drains](LeafScan::drain) the scan. The cursor then moves, and the rows are counted, once for each batch.

use alluvium_base::error::Result;
use alluvium_base::store::Cursor;
use alluvium_base::usage::{AccessPath, Counter};
use alluvium_storage::row::announces_long_fields;
use alluvium_types::{Datum, Row};

use super::scan::RowOutput;
use crate::Context;
use crate::expr::{MAX_BATCH_ROWS, Selection};
use crate::operators::{Need, Sink};
use crate::read_ahead::Window;

/// The size of the first batch. The rows before it are read singly, because a batch costs a search for the end of the range.
const MIN_BATCH_ROWS: usize = 4;

/// The way in which the rows of a scan are counted.
#[derive(Clone, Copy)]
pub(super) struct Counting {
    pub(super) path: AccessPath,
    /// Whether the plan may have assumed that the range is short.
    pub(super) is_search: bool,
}

impl Counting {
    /// Counts rows that the cursor has reached, of which the conditions have rejected `rejected`.
    #[inline(always)]
    fn add(self, rows: usize, rejected: usize, cx: &Context) {
        cx.tally.update(self.path, |counters| {
            counters[Counter::Returned] += rows as u64;
            counters[Counter::Fetched] += if self.path.index == 0 { 0 } else { rows as u64 };
        });
        cx.counters.removed.update(|count| count + rejected as u64);
        if self.is_search {
            cx.count_searched_rows(rows as u32);
        }
    }
}

/// A scan of one range of a table.
pub(super) struct LeafScan {
    pub(super) cursor: Box<dyn Cursor>,
    pub(super) window: Window,
    /// The number of rows of the batch that are still ahead of the cursor.
    pending: usize,
    /// The selected rows among those that are pending.
    selection: Selection,
    /// The size of the next batch.
    batch_rows: usize,
    /// Whether the cursor has reached its row by a step within a batch.
    has_stepped: bool,
}

impl LeafScan {
    /// Begins a scan. `is_limited` says whether the consumer may stop early.
    pub(super) fn new(cursor: Box<dyn Cursor>, is_limited: bool) -> Self {
        let window = Window::new(is_limited);
        Self { cursor, window, pending: 0, selection: Selection::default(), batch_rows: 0, has_stepped: false }
    }

    /// Returns the key of the row that was returned last.
    pub(super) fn key(&mut self) -> &[u8] {
        if self.has_stepped { self.cursor.step_in_leaf(0, true).0 } else { self.cursor.key() }
    }

    /// Reads the further rows from another cursor.
    pub(super) fn continue_with(&mut self, cursor: Box<dyn Cursor>) {
        self.cursor = cursor;
        self.discard_batch();
    }

    fn discard_batch(&mut self) {
        self.pending = 0;
        self.selection = Selection::default();
        self.batch_rows = 0;
    }

    /// Appends the next row that passes the filter to `out`, which is empty or holds the left row of a join. Returns false at
    /// the end of the range, and `out` is then unchanged.
    pub(super) fn append_next(
        &mut self,
        output: &RowOutput,
        counting: Counting,
        need: Need<'_>,
        cx: &Context,
        out: &mut Row,
    ) -> Result<bool> {
        let start = out.len();
        loop {
            cx.poll()?;
            if self.pending == 0 && self.batch_rows >= MIN_BATCH_ROWS {
                self.select(output, counting, out, cx)?;
            }
            self.has_stepped = self.pending > 0;
            let passes = if let Some((rows, tested)) = self.selection.pop() {
                self.pending -= rows;
                counting.add(rows, rows - 1, cx);
                let (mut key, mut value) = self.cursor.step_in_leaf(rows, output.with_key);
                self.window.skip(rows - 1);
                if !output.ignores_row(need) && self.window.is_due() {
                    output.load_out_of_line(&*self.cursor, &mut self.window, cx)?;
                    (key, value) = self.cursor.step_in_leaf(0, output.with_key);
                }
                output.append_tested(key, value, tested, need, cx, out)?
            } else if self.pending > 0 {
                self.skip_pending(counting, cx);
                continue;
            } else {
                // The scan has just begun, or the next row is in another leaf, in overflow pages or among the own writes.
                if !self.advance(output, counting, need, cx)? {
                    return Ok(false);
                }
                output.append(self.cursor.key(), self.cursor.value(), need, cx, out)?
            };
            // The other terms, or the consumer of this row, may change the settings with which the batch was tested.
            if output.filter.reads_settings() && (passes || self.has_stepped) {
                self.discard_batch();
            }
            if passes {
                return Ok(true);
            }
            out.truncate(start);
        }
    }

    /// Moves the cursor by a single row, outside any batch. Returns false at the end of the range.
    #[inline]
    fn advance(&mut self, output: &RowOutput, counting: Counting, need: Need<'_>, cx: &Context) -> Result<bool> {
        if !cx.tally.in_table(counting.path, || self.cursor.advance())? {
            return Ok(false);
        }
        self.batch_rows = MAX_BATCH_ROWS.min(self.batch_rows + 1);
        counting.add(1, 0, cx);
        if !output.ignores_row(need) {
            output.pass(&*self.cursor, &mut self.window, cx)?;
        }
        Ok(true)
    }

    /// Passes all remaining rows that pass the filter to `sink`. `row` is scratch space.
    pub(super) fn drain(
        &mut self,
        output: &RowOutput,
        counting: Counting,
        cx: &Context,
        row: &mut Row,
        sink: &mut Sink<'_>,
    ) -> Result<()> {
        // A batch has no keys, and the sink may change the settings with which a batch was tested.
        if output.with_key || output.filter.reads_settings() {
            row.clear();
            while self.append_next(output, counting, Need::Row, cx, row)? {
                sink(row)?;
                row.clear();
            }
            return Ok(());
        }
        // Pending rows are still ahead of the cursor, and are tested again.
        self.discard_batch();
        loop {
            cx.poll()?;
            if self.batch_rows >= MIN_BATCH_ROWS && self.drain_batch(output, counting, cx, row, sink)? {
                continue;
            }
            if !self.advance(output, counting, Need::Row, cx)? {
                return Ok(());
            }
            if output.put(&[], self.cursor.value(), Need::Row, cx, row)? {
                sink(row)?;
            }
        }
    }

    /// Passes the rows of the next batch to `sink`. Returns whether the batch was full, so that another one may follow directly.
    fn drain_batch(
        &mut self,
        output: &RowOutput,
        counting: Counting,
        cx: &Context,
        row: &mut Row,
        sink: &mut Sink<'_>,
    ) -> Result<bool> {
        let Some(rows) = self.cursor.rows_ahead(MAX_BATCH_ROWS).filter(|rows| rows.count() > 0) else {
            return Ok(false);
        };
        let mut values: [&[u8]; MAX_BATCH_ROWS] = [&[]; MAX_BATCH_ROWS];
        let mut count = 0;
        while count < rows.count() {
            match rows.value(count) {
                Some(value) if !(output.reads_long_values() && announces_long_fields(value)) => values[count] = value,
                // The cursor must be on this row to assemble it, or to read long values ahead. Similar rows probably follow.
                _ => {
                    self.batch_rows = 0;
                    break;
                }
            }
            count += 1;
        }
        // An error can be caught, so the rows up to the error count as read. An error of a condition concerns the whole batch.
        let mut reached = count;
        let mut selected = 0;
        let outcome = output.filter.select(&values[..count], &[], cx).and_then(|mut selection| {
            reached = 0;
            while let Some((rows, tested)) = selection.pop() {
                reached += rows;
                selected += 1;
                cx.poll()?;
                let value = values[reached - 1];
                if output.filter.remaining(tested).is_empty() {
                    output.decode_from(0, value, cx, row)?;
                } else {
                    row.clear();
                    if !output.append_tested(&[], value, tested, Need::Row, cx, row)? {
                        continue;
                    }
                }
                sink(row)?;
            }
            reached = count;
            Ok(())
        });
        if reached > 0 {
            self.cursor.step_in_leaf(reached, false);
            self.window.skip(reached);
            counting.add(reached, reached - selected, cx);
        }
        outcome.map(|()| count == MAX_BATCH_ROWS)
    }

    /// Tests the next batch. The batch is empty if the cursor cannot lend the next row.
    #[inline(never)]
    fn select(&mut self, output: &RowOutput, counting: Counting, left: &[Datum], cx: &Context) -> Result<()> {
        let Some(rows) = self.cursor.rows_ahead(self.batch_rows).filter(|rows| rows.count() > 0) else { return Ok(()) };
        let mut values: [&[u8]; MAX_BATCH_ROWS] = [&[]; MAX_BATCH_ROWS];
        for value in (0..rows.count()).map_while(|row| rows.value(row)) {
            values[self.pending] = value;
            self.pending += 1;
        }
        self.batch_rows = MAX_BATCH_ROWS.min(self.batch_rows + self.pending);
        let selection = output.filter.select(&values[..self.pending], left, cx);
        // An error shows that a row has reached a condition. The error can be caught, so the batch must count as read.
        self.selection = selection.inspect_err(|_| self.skip_pending(counting, cx))?;
        Ok(())
    }

    /// Steps over the rest of the batch.
    fn skip_pending(&mut self, counting: Counting, cx: &Context) {
        let rows = std::mem::take(&mut self.pending);
        self.cursor.step_in_leaf(rows, false);
        self.window.skip(rows);
        counting.add(rows, rows, cx);
    }
}
