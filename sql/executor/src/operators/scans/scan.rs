//! Sequential scans, and what all scans share: projecting the requested columns of a stored row.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::{Cursor, Direction, KeyBatch, KeyRange, RangeBatch};
use alluvium_base::usage::{AccessPath, Counter};
use alluvium_planner::plan::ScanOutput;
use alluvium_storage::page::MAX_KEY_BYTES;
use alluvium_types::{Datum, Row};

use crate::operators::{Factory, Need, Operator, passes};
use crate::read_ahead::{RowLoader, Window};
use crate::table::{ColumnDecoder, TableAccess, decode_columns, scan_in_key_order, version_of};
use crate::{CompiledExpr, Context};

/// The number of rows that a scan reads between two checks for long values.
const ROWS_BETWEEN_CHECKS: usize = 16;

/// The output columns and the filter of a table scan. Columns that the filter does not read are decoded only after the
/// row has passed it, and only if the consumer has a [`Need`] for them.
pub(crate) struct RowOutput {
    pub(crate) access: Arc<TableAccess>,
    with_key: bool,
    /// The filter reads the key.
    key_first: bool,
    filter: Option<CompiledExpr>,
    /// Position in the output and decoder of the columns that the filter reads.
    early: Vec<(usize, ColumnDecoder)>,
    /// The output positions and decoders of the columns that the filter does not read.
    late: Vec<(usize, ColumnDecoder)>,
    all: Vec<ColumnDecoder>,
    /// Table positions of the columns whose long values are read ahead for every row, whatever the filter says.
    long_columns: Vec<usize>,
}

impl RowOutput {
    /// Creates the output of a scan. `reads` lists the columns that the filter reads, or is `None` if it may read any.
    /// `start` is the number of columns in a join's left row, which precede the output columns.
    pub(crate) fn new(
        access: Arc<TableAccess>,
        output: &ScanOutput,
        filter: Option<CompiledExpr>,
        reads: Option<&[usize]>,
        start: usize,
    ) -> Self {
        let all = access.codec().decoders(&output.columns, &output.unread);
        let is_tested = |at: usize| filter.is_some() && reads.is_none_or(|reads| reads.contains(&(start + at)));
        let numbered = all.iter().cloned().enumerate();
        let (early, late): (Vec<_>, _) = numbered.partition(|(at, _)| is_tested(*at));
        let key_first = output.with_key && is_tested(all.len());
        // Most rows that a join finds pass its filter.
        let always = all.iter().enumerate().filter(|(at, _)| filter.is_none() || start > 0 || is_tested(*at));
        let long = always.filter(|(_, decoder)| access.codec().reads_out_of_line(decoder));
        let long_columns = long.map(|(_, decoder)| decoder.column).collect();
        Self { access, with_key: output.with_key, key_first, filter, early, late, all, long_columns }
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

    #[cold]
    fn load_out_of_line(&self, cursor: &dyn Cursor, window: &mut Window, cx: &Context) -> Result<()> {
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
        self.filter.is_none() && !self.access.table().may_have_long_keys()
    }

    /// Number of output columns.
    pub(crate) fn width(&self) -> usize {
        self.all.len() + usize::from(self.with_key)
    }

    /// Whether neither the filter nor the consumer reads a row. [`RowOutput::put`] then takes any key and value.
    #[inline]
    pub(crate) fn ignores_row(&self, need: Need<'_>) -> bool {
        matches!(need, Need::Nothing) && self.filter.is_none()
    }

    /// Whether a row that has been decoded elsewhere passes the filter.
    #[inline]
    pub(crate) fn passes(&self, row: &[Datum], cx: &Context) -> Result<bool> {
        passes(self.filter.as_ref(), row, cx)
    }

    /// Replaces `out` by the row if it passes the filter.
    #[inline]
    pub(crate) fn put(&self, key: &[u8], value: &[u8], need: Need<'_>, cx: &Context, out: &mut Row) -> Result<bool> {
        out.clear();
        self.append(key, value, need, cx, out)
    }

    /// Appends the output columns to `out`, and returns whether the whole passes the filter.
    #[inline]
    pub(crate) fn append(&self, key: &[u8], value: &[u8], need: Need<'_>, cx: &Context, out: &mut Row) -> Result<bool> {
        if self.ignores_row(need) {
            return Ok(true);
        }
        let reader = self.access.codec().reader(value)?;
        let start = out.len();
        out.reserve(self.width());
        if self.filter.is_none() && matches!(need, Need::Row) {
            decode_columns(&reader, &self.all, cx.statement(), out)?;
            if self.with_key {
                out.push(self.access.locator(key, version_of(value)?, reader.has_long_fields()));
            }
            return Ok(true);
        }
        out.resize_with(start + self.width(), || Datum::Null);
        for (at, decoder) in &self.early {
            out[start + at] = decoder.read(&reader, cx.statement())?;
        }
        let key_at = start + self.all.len();
        if self.key_first {
            out[key_at] = self.access.locator(key, version_of(value)?, reader.has_long_fields());
        }
        if !self.passes(out, cx)? {
            return Ok(false);
        }
        let mut decoded = None;
        match need {
            Need::Nothing => return Ok(true),
            Need::UpTo(column, cutoff) if column < key_at => {
                if let Some((at, decoder)) = self.late.iter().find(|(at, _)| start + at == column) {
                    out[column] = decoder.read(&reader, cx.statement())?;
                    decoded = Some(*at);
                }
                if cutoff.rejects(&out[column]) {
                    return Ok(true);
                }
            }
            Need::Within(column, within)
                if let Some((_, decoder)) = self.late.iter().find(|(at, _)| start + at == column)
                    && decoder.stored(&reader).is_some_and(|(of, stored)| within.rejects(of, stored)) =>
            {
                return Ok(true);
            }
            Need::Row | Need::UpTo(..) | Need::Within(..) => {}
        }
        for (at, decoder) in self.late.iter().filter(|(at, _)| decoded != Some(*at)) {
            out[start + at] = decoder.read(&reader, cx.statement())?;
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
    cursor: Option<Box<dyn Cursor>>,
    /// Whether the cursor is on a row and may be replaced with a cursor that prefetches whole rows.
    may_switch: bool,
    has_switched: bool,
    window: Window,
}

impl Factory for SeqScanCode {
    fn open(self: Arc<Self>, _: &Context) -> Box<dyn Operator> {
        Box::new(SeqScan {
            window: Window::new(self.is_limited),
            code: self,
            cursor: None,
            may_switch: false,
            has_switched: false,
        })
    }
}

impl Operator for SeqScan {
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        self.next_for(Need::Row, cx, out)
    }

    fn next_for(&mut self, need: Need<'_>, cx: &Context, out: &mut Row) -> Result<bool> {
        let output = &self.code.output;
        let cursor = match &mut self.cursor {
            Some(cursor) => cursor,
            empty => empty.insert(
                output.begin_scan(cx, || scan_in_key_order(&output.access, KeyRange::ALL, Direction::Forward, cx))?,
            ),
        };
        // The sort will read the vector of every further row, so the scan would mostly wait for memory.
        if std::mem::take(&mut self.may_switch) && matches!(need, Need::Within(..)) && output.is_plain() {
            let mut rest = RangeBatch::default();
            rest.push_range(&[cursor.key(), &[0]].concat(), &[u8::MAX; MAX_KEY_BYTES + 1]);
            *cursor = cx.statement().scan_ranges(output.access.tree(), &Arc::new(rest))?;
            self.has_switched = true;
        }
        while output.advance(&mut **cursor, cx)? {
            cx.poll()?;
            output.pass(&**cursor, &mut self.window, cx)?;
            if output.put(cursor.key(), cursor.value(), need, cx, out)? {
                self.may_switch = !self.has_switched;
                return Ok(true);
            }
        }
        Ok(false)
    }
}
