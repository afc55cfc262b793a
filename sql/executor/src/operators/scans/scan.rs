//! Sequential scans, and what all scans share: projecting the requested columns of a stored row.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::{Cursor, Direction, KeyBatch, KeyRange, RangeBatch};
use alluvium_base::usage::{AccessPath, Counter};
use alluvium_storage::page::MAX_KEY_BYTES;
use alluvium_types::value::in_place::set_width;
use alluvium_types::{Datum, Row};

use super::leaf_scan::{Counting, LeafScan};
use crate::expr::{ScanFilter, Tested};
use crate::operators::{Factory, Need, Operator, Sink, passes};
use crate::read_ahead::{RowLoader, Window};
use crate::table::{ColumnDecoder, ScanColumns, TableAccess, scan_in_key_order, version_of};
use crate::{CompiledExpr, Context};

/// The number of rows that a scan reads between two checks for long values.
const ROWS_BETWEEN_CHECKS: usize = 16;

/// The output columns and the filter of a table scan. A column is decoded before the filter only if a term needs its decoded
/// value. The other columns are decoded after the row has passed, and only if the consumer has a [`Need`] for them.
pub(crate) struct RowOutput {
    pub(crate) access: Arc<TableAccess>,
    /// Whether the last output column is the row's locator, which contains its key.
    pub(super) with_key: bool,
    /// The filter reads the key.
    key_first: bool,
    pub(super) filter: ScanFilter,
    /// The output positions and decoders of the columns. First come the columns that the terms after the filter's conditions
    /// read, then those that only the conditions read, and then all others.
    columns: Vec<(usize, ColumnDecoder)>,
    /// The number of columns that the terms after the conditions read.
    read_after_conditions: usize,
    /// The number of columns that the whole filter reads.
    read_by_filter: usize,
    /// Table positions of the columns whose long values are read ahead for every row, whatever the filter says.
    long_columns: Vec<usize>,
}

impl RowOutput {
    /// Creates the output of a scan whose filter is the conjunction of `terms`. For each term, `reads` lists the columns that it
    /// reads, or has `None` if it may read any. `start` is the number of columns in a join's left row, which precede the output columns.
    /// `all` has the decoders of the output columns, in their order.
    pub(crate) fn new(
        access: Arc<TableAccess>,
        all: Vec<ColumnDecoder>,
        with_key: bool,
        terms: Vec<CompiledExpr>,
        reads: &[Option<Vec<usize>>],
        start: usize,
    ) -> Self {
        let filter = ScanFilter::new(terms, ScanColumns { start, codec: access.codec(), decoders: &all });
        let later_reads = &reads[reads.len() - filter.remaining(Tested::Conditions).len()..];
        let is_read = |reads: &[Option<Vec<usize>>], at: usize| {
            reads.iter().any(|columns| columns.as_ref().is_none_or(|columns| columns.contains(&(start + at))))
        };
        let key_first = with_key && is_read(reads, all.len());
        // Most rows that a join finds pass its filter.
        let always = all.iter().enumerate().filter(|(at, _)| reads.is_empty() || start > 0 || is_read(reads, *at));
        let long = always.filter(|(_, decoder)| access.codec().reads_out_of_line(decoder));
        let long_columns = long.map(|(_, decoder)| decoder.column).collect();
        let (mut columns, unread): (Vec<_>, Vec<_>) =
            all.into_iter().enumerate().partition(|(at, _)| is_read(reads, *at));
        let read_by_filter = columns.len();
        let of_conditions: Vec<_> = columns.extract_if(.., |(at, _)| !is_read(later_reads, *at)).collect();
        let read_after_conditions = columns.len();
        columns.extend(of_conditions.into_iter().chain(unread));
        Self { access, with_key, key_first, filter, columns, read_after_conditions, read_by_filter, long_columns }
    }

    #[inline]
    fn has_filter(&self) -> bool {
        !self.filter.remaining(Tested::Nothing).is_empty()
    }

    /// Whether long values are read ahead for every row.
    #[inline]
    pub(crate) fn reads_long_values(&self) -> bool {
        !self.long_columns.is_empty()
    }

    /// Returns a loader that reads ahead the row data that the output needs.
    pub(crate) fn loader<'a>(&'a self, cx: &'a Context) -> RowLoader<'a> {
        let statement = cx.statement();
        let batch_pages = cx.exec().store.batch_pages();
        RowLoader { statement, access: &self.access, long_columns: &self.long_columns, batch_pages }
    }

    /// Returns the access path under which sequential scans of the table are counted in the statistics.
    #[inline]
    pub(crate) fn path(&self) -> AccessPath {
        AccessPath::of_table(self.access.table().oid)
    }

    /// Loads rows with [`RowLoader::load_rows`], and counts the pages in the table's statistics.
    pub(crate) fn load_rows(&self, rows: &KeyBatch, cx: &Context) -> Result<usize> {
        cx.tally.in_table(self.path(), || self.loader(cx).load_rows(rows))
    }

    /// Begins a sequential scan with the cursor that `open` gives.
    pub(crate) fn begin_scan<T>(&self, cx: &Context, open: impl FnOnce() -> T) -> T {
        cx.tally.count(self.path(), Counter::Scans);
        cx.tally.in_table(self.path(), open)
    }

    /// Advances the cursor of a sequential scan, and counts its row.
    #[inline]
    pub(crate) fn advance(&self, cursor: &mut dyn Cursor, cx: &Context) -> Result<bool> {
        let path = self.path();
        let has_row = cx.tally.in_table(path, || cursor.advance())?;
        if has_row {
            cx.tally.count(path, Counter::Returned);
        }
        Ok(has_row)
    }

    /// To be called on each row of a scan of the table: reads the long values of the coming rows ahead.
    #[inline]
    pub(crate) fn pass(&self, cursor: &dyn Cursor, window: &mut Window, cx: &Context) -> Result<()> {
        if window.is_due() { self.load_out_of_line(cursor, window, cx) } else { Ok(()) }
    }

    /// Reads the long values of the coming rows ahead. The check of the window must be due.
    #[cold]
    pub(super) fn load_out_of_line(&self, cursor: &dyn Cursor, window: &mut Window, cx: &Context) -> Result<()> {
        if self.long_columns.is_empty() {
            window.cover(usize::MAX);
        } else if !self.access.codec().reader(cursor.value())?.has_long_fields() {
            window.cover(ROWS_BETWEEN_CHECKS);
        } else if let Some(mut rows) = window.check(&*cx.exec().store) {
            window.cover(self.loader(cx).load_out_of_line(|visit| {
                if !visit(cursor.value()) {
                    return Ok(());
                }
                cursor.peek(&mut |_, row| {
                    rows = rows.saturating_sub(1);
                    visit(row) && rows > 1
                })
            })?);
        }
        Ok(())
    }

    /// Returns whether there is no filter and the stored keys are in the table's key order.
    fn is_plain(&self) -> bool {
        !self.has_filter() && !self.access.table().may_have_long_keys()
    }

    /// Number of output columns.
    pub(crate) fn width(&self) -> usize {
        self.columns.len() + usize::from(self.with_key)
    }

    /// Whether neither the filter nor the consumer reads a row. [`RowOutput::put`] then takes any key and value.
    #[inline]
    pub(crate) fn ignores_row(&self, need: Need<'_>) -> bool {
        matches!(need, Need::Nothing) && !self.has_filter()
    }

    /// Whether a row that has been decoded elsewhere passes the filter.
    #[inline]
    pub(crate) fn passes(&self, row: &[Datum], cx: &Context) -> Result<bool> {
        self.passes_remaining(Tested::Nothing, row, cx)
    }

    #[inline]
    fn passes_remaining(&self, tested: Tested, row: &[Datum], cx: &Context) -> Result<bool> {
        for term in self.filter.remaining(tested) {
            if !passes(Some(term), row, cx)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Replaces `out` by the row if it passes the filter.
    #[inline]
    pub(crate) fn put(&self, key: &[u8], value: &[u8], need: Need<'_>, cx: &Context, out: &mut Row) -> Result<bool> {
        out.clear();
        self.append(key, value, need, cx, out)
    }

    /// Appends the output columns of one stored row to `out`, and returns whether the whole passes the filter. A row that the
    /// filter's conditions reject is not decoded.
    #[inline]
    pub(crate) fn append(&self, key: &[u8], value: &[u8], need: Need<'_>, cx: &Context, out: &mut Row) -> Result<bool> {
        if !self.has_filter() {
            return self.append_tested(key, value, Tested::Conditions, need, cx, out);
        }
        let Some((_, tested)) = self.filter.select(&[value], out, cx)?.pop() else {
            cx.counters.removed.update(|count| count + 1);
            return Ok(false);
        };
        self.append_tested(key, value, tested, need, cx, out)
    }

    /// Continues [`RowOutput::append`] for a row that the conditions have not rejected.
    #[inline(always)]
    pub(super) fn append_tested(
        &self,
        key: &[u8],
        value: &[u8],
        tested: Tested,
        need: Need<'_>,
        cx: &Context,
        out: &mut Row,
    ) -> Result<bool> {
        if matches!(need, Need::Row) && !self.with_key && self.filter.remaining(tested).is_empty() {
            return self.decode_from(out.len(), value, cx, out).map(|()| true);
        }
        self.append_in_stages(key, value, tested, need, cx, out)
    }

    /// Replaces the values of `out` from position `start` on by all columns of a stored row, without its locator.
    pub(super) fn decode_from(&self, start: usize, value: &[u8], cx: &Context, out: &mut Row) -> Result<()> {
        set_width(out, start + self.columns.len());
        if self.columns.is_empty() {
            return Ok(());
        }
        let reader = self.access.codec().reader(value)?;
        let out = &mut out[start..];
        for (at, decoder) in &self.columns {
            decoder.read_into(&reader, cx, &mut out[*at])?;
        }
        Ok(())
    }

    /// Decodes each column only when the rest of the filter or the consumer needs it.
    fn append_in_stages(
        &self,
        key: &[u8],
        value: &[u8],
        tested: Tested,
        need: Need<'_>,
        cx: &Context,
        out: &mut Row,
    ) -> Result<bool> {
        if matches!(need, Need::Nothing) && self.filter.remaining(tested).is_empty() {
            return Ok(true);
        }
        let reader = self.access.codec().reader(value)?;
        let start = out.len();
        out.resize_with(start + self.width(), || Datum::Null);
        let (early, late) = self.columns.split_at(match tested {
            Tested::Nothing => self.read_by_filter,
            Tested::Conditions => self.read_after_conditions,
        });
        for (at, decoder) in early {
            decoder.read_into(&reader, cx, &mut out[start + at])?;
        }
        let key_at = start + self.columns.len();
        if self.key_first {
            out[key_at] = self.access.locator(key, version_of(value)?, reader.has_long_fields());
        }
        if !self.passes_remaining(tested, out, cx)? {
            return Ok(false);
        }
        let mut decoded = None;
        match need {
            Need::Nothing => return Ok(true),
            Need::UpTo(column, cutoff) if column < key_at => {
                if let Some((at, decoder)) = late.iter().find(|(at, _)| start + at == column) {
                    decoder.read_into(&reader, cx, &mut out[column])?;
                    decoded = Some(*at);
                }
                if cutoff.rejects(&out[column]) {
                    return Ok(true);
                }
            }
            Need::Within(column, within)
                if let Some((_, decoder)) = late.iter().find(|(at, _)| start + at == column)
                    && decoder.stored(&reader).is_some_and(|(of, stored)| within.rejects(of, stored)) =>
            {
                return Ok(true);
            }
            Need::Row | Need::UpTo(..) | Need::Within(..) => {}
        }
        for (at, decoder) in late.iter().filter(|(at, _)| decoded != Some(*at)) {
            decoder.read_into(&reader, cx, &mut out[start + at])?;
        }
        if self.with_key && !self.key_first {
            out[key_at] = self.access.locator(key, version_of(value)?, reader.has_long_fields());
        }
        Ok(true)
    }
}

/// A compiled scan of a whole table in key order.
pub(crate) struct SeqScanCode {
    pub(crate) output: RowOutput,
    /// The consumer may stop early.
    pub(crate) is_limited: bool,
}

struct SeqScan {
    code: Arc<SeqScanCode>,
    rows: Option<LeafScan>,
    /// Whether the cursor is on a row and may be replaced with a cursor that prefetches whole rows.
    may_switch: bool,
    has_switched: bool,
}

impl Factory for SeqScanCode {
    fn open(self: Arc<Self>, _: &Context) -> Box<dyn Operator> {
        Box::new(SeqScan { code: self, rows: None, may_switch: false, has_switched: false })
    }
}

impl Operator for SeqScan {
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        self.next_for(Need::Row, cx, out)
    }

    #[inline(always)]
    fn next_for(&mut self, need: Need<'_>, cx: &Context, out: &mut Row) -> Result<bool> {
        let output = &self.code.output;
        let rows = match &mut self.rows {
            Some(rows) => rows,
            empty => {
                let open = || scan_in_key_order(&output.access, KeyRange::ALL, Direction::Forward, cx);
                empty.insert(LeafScan::new(output.begin_scan(cx, open)?, self.code.is_limited))
            }
        };
        // The sort will read the vector of every further row, so the scan would mostly wait for memory.
        if std::mem::take(&mut self.may_switch) && matches!(need, Need::Within(..)) && output.is_plain() {
            let mut rest = RangeBatch::default();
            rest.push_range(&[rows.key(), &[0]].concat(), &[u8::MAX; MAX_KEY_BYTES + 1]);
            rows.continue_with(cx.statement().scan_ranges(output.access.tree(), &Arc::new(rest))?);
            self.has_switched = true;
        }
        out.clear();
        let has_row = rows.append_next(output, Counting { path: output.path(), is_search: false }, need, cx, out)?;
        self.may_switch = has_row && !self.has_switched;
        Ok(has_row)
    }

    fn drain(&mut self, cx: &Context, row: &mut Row, sink: &mut Sink<'_>) -> Result<()> {
        // The first row opens the cursor.
        if !self.next(cx, row)? {
            return Ok(());
        }
        sink(row)?;
        self.may_switch = false;
        let output = &self.code.output;
        let rows = self.rows.as_mut().expect("a row has been read");
        rows.drain(output, Counting { path: output.path(), is_search: false }, cx, row, sink)
    }

    fn rewind(&mut self) -> bool {
        self.rows = None;
        self.may_switch = false;
        self.has_switched = false;
        true
    }
}
