//! Read-ahead of operators: the keys that rows will need are loaded together ([`Statement::load`]).
//!
//! An operator works row by row while its pages are in memory. Once it has read from the disk cache or the network, it
//! looks at a [`Window`] of the coming rows, loads their pages, and goes on row by row. No result depends on this.

use std::collections::VecDeque;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::store::{CacheStatus, Direction, KeyBatch, KeyRange, Statement};
use alluvium_types::Row;
use alluvium_types::functions::EvalContext;
use alluvium_types::value::hash::row_bytes;

use crate::Context;
use crate::table::{Entry, IndexAccess, TableAccess};

/// The initial read-ahead window, in rows, of an operator that is read to its end.
const FIRST_ROWS: u32 = 128;
/// The initial number of rows to read ahead below LIMIT or EXISTS, where later rows may never be needed.
pub(crate) const FIRST_ROWS_IF_LIMITED: u32 = 4;
const GROWTH: u32 = 8;

/// Decides when to read ahead, and how far.
pub struct Window {
    /// The thread's count of round trips and disk reads at the last check. If the statement moves to another thread,
    /// one read-ahead window is missed or loaded needlessly.
    waits: u64,
    next_rows: u32,
    /// The number of rows until the next check of whether to read ahead.
    covered: u32,
}

impl Window {
    /// Creates a read-ahead window. `is_limited` says whether the consumer may stop early.
    #[inline]
    pub fn new(is_limited: bool) -> Self {
        Self { waits: u64::MAX, next_rows: if is_limited { FIRST_ROWS_IF_LIMITED } else { FIRST_ROWS }, covered: 0 }
    }

    /// To be called before each row. Returns the number of rows to load now, if the last ones have missed pages.
    #[inline]
    pub fn advance(&mut self, store: &dyn CacheStatus) -> Option<usize> {
        if self.is_due() { self.check(store) } else { None }
    }

    /// Counts a row, and returns whether the next read-ahead check is due.
    #[inline]
    pub(crate) fn is_due(&mut self) -> bool {
        let is_due = self.covered == 0;
        self.covered = self.covered.saturating_sub(1);
        is_due
    }

    /// Counts rows that need no read-ahead themselves.
    #[inline]
    pub(crate) fn skip(&mut self, rows: usize) {
        self.covered = self.covered.saturating_sub(u32::try_from(rows).unwrap_or(u32::MAX));
    }

    /// Returns the number of rows to load now, if pages were missed since the last check. This is the second half of
    /// [`Window::advance`].
    pub(crate) fn check(&mut self, store: &dyn CacheStatus) -> Option<usize> {
        let now = store.page_reads().waits();
        if std::mem::replace(&mut self.waits, now) >= now {
            return None;
        }
        let rows = (self.next_rows as usize).min(store.batch_pages());
        self.next_rows = self.next_rows.saturating_mul(GROWTH);
        Some(rows)
    }

    /// Begins a new series of rows. The series is loaded immediately if pages were missed since the thread's wait count
    /// was `waits`.
    pub(crate) fn renew(&mut self, waits: u64) {
        self.waits = self.waits.min(waits);
        self.covered = 0;
    }

    /// Schedules the next check after `rows` rows, including the current row.
    pub fn cover(&mut self, rows: usize) {
        self.covered = u32::try_from(rows.saturating_sub(1)).unwrap_or(u32::MAX);
    }
}

/// The rows that an operator has taken from its input ahead of time. The input must have no side effects.
pub(crate) struct LookAheadBuffer {
    window: Window,
    rows: VecDeque<Row>,
    /// The emptied buffers of rows that have been returned.
    spare: Vec<Row>,
    is_at_end: bool,
    /// The input's error, which is raised after the rows before it.
    error: Option<SqlError>,
}

impl LookAheadBuffer {
    #[inline]
    pub(crate) fn new(is_limited: bool) -> Self {
        Self {
            window: Window::new(is_limited),
            rows: VecDeque::new(),
            spare: Vec::new(),
            is_at_end: false,
            error: None,
        }
    }

    /// Produces the next row of `input`. `load` loads the pages for a prefix of the rows that it is given, and returns
    /// the length of that prefix.
    #[inline]
    pub(crate) fn next(
        &mut self,
        cx: &Context,
        out: &mut Row,
        mut input: impl FnMut(&mut Row) -> Result<bool>,
        load: impl FnOnce(&[Row]) -> Result<usize>,
    ) -> Result<bool> {
        if let Some(wanted) = self.window.advance(&*cx.exec().store) {
            self.fill(wanted, cx.exec().work_mem_bytes, &mut input);
            if self.rows.len() > 1 {
                self.window.cover(load(self.rows.make_contiguous())?);
            }
        }
        if let Some(row) = self.rows.pop_front() {
            out.clear();
            self.spare.push(std::mem::replace(out, row));
            return Ok(true);
        }
        if self.is_at_end { self.error.take().map_or(Ok(false), Err) } else { input(out) }
    }

    /// Returns whether rows have been taken from the input, and not returned yet.
    #[inline]
    pub(crate) fn has_rows(&self) -> bool {
        !self.rows.is_empty()
    }

    /// Takes up to `wanted` rows from `input`, and shows the rows that [`LookAheadBuffer::next`] will return first.
    pub(crate) fn peek(
        &mut self,
        wanted: usize,
        cx: &Context,
        input: &mut dyn FnMut(&mut Row) -> Result<bool>,
    ) -> &VecDeque<Row> {
        self.fill(wanted, cx.exec().work_mem_bytes, input);
        &self.rows
    }

    fn fill(&mut self, wanted: usize, limit_bytes: usize, input: &mut dyn FnMut(&mut Row) -> Result<bool>) {
        let mut bytes: usize = self.rows.iter().map(|row| row_bytes(row)).sum();
        while !self.is_at_end && self.rows.len() < wanted && bytes < limit_bytes {
            let mut row = self.spare.pop().unwrap_or_default();
            match input(&mut row) {
                Ok(true) => {
                    bytes += row_bytes(&row);
                    self.rows.push_back(row);
                }
                outcome => (self.is_at_end, self.error) = (true, outcome.err()),
            }
        }
    }
}

/// Prefetches the pages where `rows` belong in the table's plain unique keys, and the existing rows with those keys.
/// Keys that contain NULL or cannot be encoded are skipped.
pub fn load_by_unique_keys(
    statement: &Statement,
    access: &TableAccess,
    rows: &[Row],
    eval: &EvalContext,
) -> Result<()> {
    let mut row_keys = KeyBatch::default();
    let mut key = Vec::new();
    for row in rows.iter().filter(|row| access.key_columns().iter().all(|part| !row[part.column].is_null())) {
        key.clear();
        if matches!(access.primary_key(row, &mut key), Ok(true)) {
            row_keys.push(access.tree(), &key);
        }
    }
    statement.load(&row_keys)?;
    let loader = RowLoader { statement, access, long_columns: &[], batch_pages: rows.len() };
    for index in access.indexes().iter().filter(|index| index.index().is_key()) {
        let range = |row: &Row| {
            key.clear();
            matches!(index.entry_key(eval, row, &[], &mut key), Ok(Entry::Exclusive)).then(|| KeyRange::point(&key))
        };
        loader.load_searches(Some(index), &Vec::from_iter(rows.iter().map(range)), Direction::Forward, 1)?;
    }
    Ok(())
}

/// Loads the rows of a table, and the long values of some of their columns.
#[derive(Clone, Copy)]
pub(crate) struct RowLoader<'a> {
    pub(crate) statement: &'a Statement,
    pub(crate) access: &'a TableAccess,
    pub(crate) long_columns: &'a [usize],
    /// The maximum number of leaf pages to prefetch at once, so that they stay cached until used (see
    /// [`CacheStatus::batch_pages`]).
    pub(crate) batch_pages: usize,
}

impl RowLoader<'_> {
    /// Loads the rows that searches of an index will find, or of the primary key if `index` is `None`. A range of
    /// `None` finds nothing. Each search stops after `most_rows`. Returns the number of leading searches whose rows fit
    /// in one batch.
    pub(crate) fn load_searches(
        &self,
        index: Option<&IndexAccess>,
        ranges: &[Option<KeyRange>],
        direction: Direction,
        most_rows: usize,
    ) -> Result<usize> {
        let (rows, covered) = self.load_entries(index, ranges, direction, most_rows)?;
        self.load_rows(&rows)?;
        Ok(covered)
    }

    /// The first half of [`RowLoader::load_searches`]: loads the entries, and also returns the keys of the rows that are still to load.
    pub(crate) fn load_entries(
        &self,
        index: Option<&IndexAccess>,
        ranges: &[Option<KeyRange>],
        direction: Direction,
        most_rows: usize,
    ) -> Result<(KeyBatch, usize)> {
        let tree = index.map_or(self.access.tree(), IndexAccess::tree);
        let mut ends = KeyBatch::default();
        ranges.iter().flatten().for_each(|range| ends.push_ends(tree, range));
        self.statement.load(&ends)?;
        if most_rows == 0 || index.is_none() && self.long_columns.is_empty() {
            return Ok((KeyBatch::default(), ranges.len()));
        }
        let mut rows = KeyBatch::default();
        let mut covered = 0;
        for range in ranges {
            if rows.len() >= self.batch_pages {
                break;
            }
            if let Some(range) = range {
                let full = rows.len().saturating_add(most_rows).min(self.batch_pages);
                self.statement.peek_in(tree, range, direction, &mut |key, value| {
                    let row_key = index.map_or(Ok(key), |index| index.row_key(key, value));
                    row_key.map(|key| rows.push(self.access.tree(), key)).is_ok() && rows.len() < full
                })?;
            }
            covered += 1;
        }
        Ok((rows, covered))
    }

    /// Loads rows by their keys. Returns the number of rows, from the first on, whose long values fit into one batch.
    pub(crate) fn load_rows(&self, rows: &KeyBatch) -> Result<usize> {
        self.statement.load(rows)?;
        if self.long_columns.is_empty() {
            return Ok(rows.len());
        }
        self.load_out_of_line(|visit| {
            let mut goes_on = true;
            for (tree, key) in rows.iter() {
                self.statement.peek(tree, &KeyRange::point(key), &mut |_, row| {
                    goes_on = visit(row);
                    false
                })?;
                if !goes_on {
                    break;
                }
            }
            Ok(())
        })
    }

    /// Loads the long values of the stored rows that `rows` visits, until a batch is full. Returns the number of these rows.
    pub(crate) fn load_out_of_line(
        &self,
        rows: impl FnOnce(&mut dyn FnMut(&[u8]) -> bool) -> Result<()>,
    ) -> Result<usize> {
        let mut values = KeyBatch::default();
        let mut pages = 0;
        let mut covered = 0;
        rows(&mut |row| {
            pages += self.access.codec().add_out_of_line(row, self.long_columns, &mut values);
            covered += 1;
            pages < self.batch_pages
        })?;
        self.statement.load(&values)?;
        Ok(covered)
    }
}
