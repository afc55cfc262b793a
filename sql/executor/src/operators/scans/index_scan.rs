//! Scans of ranges of the primary key or of a secondary index.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::store::{Answer, Direction, KeyBatch, KeyRange};
use alluvium_base::usage::AccessPath;
use alluvium_catalog::access_method::KeyColumn;
use alluvium_planner::plan::{IndexRange, KeyMatch};
use alluvium_types::{Datum, Place, Row, SearchEnd, place};

use super::key_prefixes::KeyPrefixes;
use super::leaf_scan::{Counting, LeafScan};
use super::range_ends::{Ends, SearchKey};
use super::row_lookups::{BatchPace, Finder, LookupBatch};
use super::scan::RowOutput;
use crate::Context;
use crate::operators::{Factory, Need, Operator, Sink};
use crate::read_ahead::{FIRST_ROWS_IF_LIMITED, Window};
use crate::table::{IndexAccess, IndexCursor, RunContext, TableAccess, full_row_key, scan_in_key_order, stored_key};
use crate::tally::index_path;

/// The target and conditions of an index search.
pub(crate) struct Searched {
    /// The secondary index, or `None` to search the table by its primary key.
    pub(crate) index: Option<IndexAccess>,
    /// The table and the index whose statistics count this search.
    pub(crate) path: AccessPath,
    /// The key columns of an entry. In an ordered secondary index, they end with the primary key (see
    /// [`alluvium_catalog::Table::entry_columns`]).
    pub(crate) columns: Vec<KeyColumn>,
    pub(crate) range: IndexRange<SearchKey>,
    /// Each range names one key: every column of the primary key, or of a unique index, by equality.
    pub(crate) point: bool,
    pub(crate) backward: bool,
    /// The search gives the index's entries, and does not read their rows.
    pub(crate) entries_only: bool,
    /// The consumer may stop before the last row.
    pub(crate) is_limited: bool,
}

/// A search in progress. The default value is a finished search.
#[derive(Default)]
pub(crate) struct Search {
    current: Reading,
    /// The further ranges for the current values of the leading columns, if the bounds have several intervals.
    waiting: VecDeque<KeyRange>,
    later: Option<Box<LaterRanges>>,
    /// The state of key lookups in the table. Like the state of lookups in a unique index, it is kept when the search
    /// restarts.
    rows: Finder,
    entries: Finder,
    /// The next row is only counted, so its entry is enough.
    is_skipping: bool,
    /// The rows that have been read ahead in the current range of a secondary index.
    batch: LookupBatch,
    /// The buffer of the key that was looked up or read last.
    spare_key: Vec<u8>,
}

impl Search {
    /// Leaves the current range, of which rows may remain, for another.
    #[inline]
    fn enter(&mut self, range: Reading) {
        self.batch.clear();
        self.current = range;
    }
}

/// The read state of the current key range of an index search.
#[derive(Default)]
enum Reading {
    #[default]
    Ended,
    /// The key that is still to be looked up.
    Point(Vec<u8>),
    /// A range of the primary key.
    Rows(LeafScan),
    /// A range of a secondary index.
    Entries(EntryRange),
}

struct EntryRange {
    /// The index cursor, or `None` once a batch has taken the last entry.
    cursor: Option<IndexCursor>,
    window: Window,
    pace: BatchPace,
}

/// The key ranges that an IN-list search or a skip scan has not started yet.
struct LaterRanges {
    prefixes: KeyPrefixes,
    window: Window,
    /// Prefixes that have been taken for read-ahead.
    ahead: VecDeque<Vec<u8>>,
    pace: BatchPace,
    /// A range has been opened. Each further one counts as a scan of its own.
    has_begun: bool,
}

impl Searched {
    #[inline]
    fn encode(&self, at: usize, value: &Datum, key: &mut Vec<u8>) -> Result<()> {
        match &self.index {
            Some(index) if !index.is_ordered() => index.put_prefix(std::iter::once(value), key),
            _ => self.columns[at].encode(value, key),
        }
    }

    /// Appends a search value for the column at position `at`. Returns false if no row can equal the value. `foreign`
    /// says that the value's type may differ from the column's (see [`SearchKey`]).
    #[inline]
    pub(super) fn put_value(
        &self,
        at: usize,
        value: &Datum,
        foreign: bool,
        cx: &Context,
        key: &mut Vec<u8>,
    ) -> Result<bool> {
        if value.is_null() {
            return Ok(false);
        }
        if !foreign {
            return self.encode(at, value, key).map(|()| true);
        }
        match place(value, self.columns[at].data_type, SearchEnd::Equal, cx.eval()) {
            Place::At(value) => self.encode(at, &value, key).map(|()| true),
            _ => Ok(false),
        }
    }

    /// Appends the search values of some leading columns. From a list, the value at position `number` is taken. Returns
    /// false if no row can equal the values.
    #[inline]
    pub(super) fn put_leading(
        &self,
        columns: Range<usize>,
        number: usize,
        row: &[Datum],
        cx: &Context,
        key: &mut Vec<u8>,
    ) -> Result<bool> {
        for at in columns {
            let code = match &self.range.leading[at] {
                KeyMatch::Equal(code) => code,
                KeyMatch::List(list) | KeyMatch::Paired(list) => &list[number],
                KeyMatch::Null => {
                    self.encode(at, &Datum::Null, key)?;
                    continue;
                }
                KeyMatch::Array(_) | KeyMatch::Skip => {
                    return Err(SqlError::internal("a column of an index search has no value of its own"));
                }
            };
            let mut scratch = Datum::Null;
            if !self.put_value(at, code.value.operand(row, cx, &mut scratch)?, code.foreign, cx, key)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Encodes the key prefix of a single-range index search. Returns `None` if nothing can match.
    #[inline]
    pub(crate) fn prefix(&self, row: &[Datum], cx: &Context) -> Result<Option<Vec<u8>>> {
        let mut key = Vec::with_capacity(32);
        Ok(self.put_leading(0..self.range.leading.len(), 0, row, cx, &mut key)?.then_some(key))
    }

    /// Evaluates the bounds of the search. Returns `None` if no row lies within them.
    pub(super) fn ends(&self, row: &[Datum], cx: &Context) -> Result<Option<Ends>> {
        Ends::eval(&self.range.bounds, &self.columns, row, cx)
    }

    /// Returns the range that the search reads first for the values of its leading columns.
    fn first_range(&self, prefix: &[u8], ends: &Ends) -> Result<Option<KeyRange>> {
        if self.point {
            return Ok(Some(KeyRange::point(&stored_key(prefix))));
        }
        let mut ranges = ends.key_ranges(prefix, self.range.leading.len(), &self.columns)?;
        Ok(if self.backward { ranges.next_back() } else { ranges.next() })
    }

    /// Opens the first range for the values of the leading columns, and puts the others into `waiting`.
    fn open_prefix(
        &self,
        access: &Arc<TableAccess>,
        prefix: &[u8],
        ends: &Ends,
        waiting: &mut VecDeque<KeyRange>,
        cx: &Context,
    ) -> Result<Reading> {
        let mut ascending = ends.key_ranges(prefix, self.range.leading.len(), &self.columns)?;
        let mut ranges = std::iter::from_fn(|| if self.backward { ascending.next_back() } else { ascending.next() });
        let Some(first) = ranges.next() else { return Ok(Reading::Ended) };
        waiting.extend(ranges);
        self.open(access, first, cx)
    }

    fn direction(&self) -> Direction {
        if self.backward { Direction::Backward } else { Direction::Forward }
    }

    /// Loads the pages that the searches for `rows` will read, and returns the number of rows covered. Each search is
    /// expected to read at most `most_rows` table rows.
    pub(crate) fn load(&self, output: &RowOutput, rows: &[Row], most_rows: usize, cx: &Context) -> Result<usize> {
        // For each row, the number of ranges up to its last.
        let mut ranges = Vec::new();
        let mut counts = Vec::with_capacity(rows.len());
        for row in rows {
            // An error of a key is left to its search.
            _ = self.add_ranges(&output.access, row, cx, &mut ranges);
            counts.push(ranges.len());
            if ranges.len() >= cx.exec().store.batch_pages() {
                break;
            }
        }
        let loaded = self.load_ranges(output, &ranges, most_rows, cx)?;
        Ok(counts.partition_point(|count| *count <= loaded).max(1))
    }

    /// Adds the ranges of a search that are known without reading the index, until a batch is full.
    fn add_ranges(
        &self,
        access: &Arc<TableAccess>,
        row: &[Datum],
        cx: &Context,
        ranges: &mut Vec<Option<KeyRange>>,
    ) -> Result<()> {
        if self.range.is_single() {
            let Some(ends) = self.ends(row, cx)? else { return Ok(()) };
            ranges.push(self.prefix(row, cx)?.map_or(Ok(None), |prefix| self.first_range(&prefix, &ends))?);
            return Ok(());
        }
        let mut prefixes = KeyPrefixes::new(self, row, cx)?;
        while !prefixes.has_probes()
            && ranges.len() < cx.exec().store.batch_pages()
            && let Some(prefix) = prefixes.next(self, access, cx)?
        {
            ranges.push(self.first_range(&prefix, &prefixes.ends)?);
        }
        Ok(())
    }

    fn load_ranges(
        &self,
        output: &RowOutput,
        ranges: &[Option<KeyRange>],
        most_rows: usize,
        cx: &Context,
    ) -> Result<usize> {
        let most_rows = if self.entries_only { 0 } else { most_rows };
        let loader = output.loader(cx);
        let (rows, covered) =
            self.in_searched(cx, || loader.load_entries(self.index.as_ref(), ranges, self.direction(), most_rows))?;
        cx.tally.in_table(self.path, || loader.load_rows(&rows))?;
        Ok(covered)
    }

    /// Runs work that reads the searched tree.
    #[inline]
    fn in_searched<T>(&self, cx: &Context, read: impl FnOnce() -> T) -> T {
        cx.tally.in_key(self.path, self.index.is_none(), read)
    }

    /// Starts an index search, evaluating its search values against `row`.
    #[inline]
    pub(crate) fn start(&self, access: &Arc<TableAccess>, row: &[Datum], cx: &Context) -> Result<Search> {
        let mut search = Search::default();
        self.restart(&mut search, access, row, cx)?;
        Ok(search)
    }

    /// Ends a search, and releases its cursors and batches. A search of a single range remembers the leaves of its lookups.
    pub(crate) fn end(&self, search: &mut Search) {
        if self.range.is_single() {
            search.enter(Reading::Ended);
            search.waiting.clear();
            search.rows.forget_expected();
            search.entries.forget_expected();
            super::row_lookups::free_if_large(&mut search.spare_key);
        } else {
            *search = Search::default();
        }
    }

    /// Restarts an index search, evaluating its search values against `row`.
    #[inline]
    pub(crate) fn restart(
        &self,
        search: &mut Search,
        access: &Arc<TableAccess>,
        row: &[Datum],
        cx: &Context,
    ) -> Result<()> {
        cx.count_index_search(self.path);
        search.waiting.clear();
        if !self.range.is_single() {
            let prefixes = KeyPrefixes::new(self, row, cx)?;
            let window = Window::new(self.is_limited);
            let later =
                LaterRanges { prefixes, window, ahead: VecDeque::new(), pace: BatchPace::default(), has_begun: false };
            search.enter(Reading::Ended);
            search.later = Some(Box::new(later));
            return Ok(());
        }
        let key = &mut search.spare_key;
        key.clear();
        key.reserve(32);
        let range = if !self.put_leading(0..self.range.leading.len(), 0, row, cx, key)? {
            Reading::Ended
        } else if self.point {
            Reading::Point(std::mem::take(key))
        } else if let Some(ends) = self.ends(row, cx)? {
            self.open_prefix(access, key, &ends, &mut search.waiting, cx)?
        } else {
            Reading::Ended
        };
        search.enter(range);
        Ok(())
    }

    /// Restarts the search for a single key, which [`Searched::prefix`] has encoded.
    #[inline]
    pub(crate) fn restart_at(&self, search: &mut Search, key: Option<Vec<u8>>, cx: &Context) {
        assert!(self.point && search.later.is_none(), "the search is not for a single key");
        cx.count_index_search(self.path);
        search.current = key.map_or(Reading::Ended, Reading::Point);
    }

    /// Looks up the keys that a search for points will be given next, and the rows of the entries that it finds.
    pub(crate) fn seek_points(
        &self,
        access: &TableAccess,
        search: &mut Search,
        keys: &mut dyn Iterator<Item = &Vec<u8>>,
        cx: &Context,
    ) -> Result<()> {
        let Search { rows, entries, is_skipping, .. } = search;
        let stored = keys.map(|key| stored_key(key));
        let Some(index) = &self.index else {
            return cx.tally.in_table(self.path, || rows.seek_ahead(access.tree(), stored, cx).map(drop));
        };
        let entries = cx.tally.in_index(self.path, || entries.seek_ahead(index.tree(), stored, cx))?;
        if self.entries_only || *is_skipping {
            return Ok(());
        }
        // A damaged entry is reported when the search reaches it.
        let row_keys = entries.pending().filter_map(|(key, answer)| match answer {
            Answer::Value(value) => index.row_key(key, value).ok(),
            Answer::Absent | Answer::Unknown => None,
        });
        cx.tally.in_table(self.path, || rows.seek_ahead(access.tree(), row_keys, cx).map(drop))
    }

    /// To be called before each key of a list: looks up the coming keys together, when a batch is due.
    fn seek_listed(&self, access: &Arc<TableAccess>, search: &mut Search, cx: &Context) -> Result<()> {
        let Some(mut later) = search.later.take_if(|later| !later.prefixes.has_probes()) else { return Ok(()) };
        if let Some(count) = later.pace.advance(!later.ahead.is_empty(), self.is_limited, cx) {
            // After a miss, the pages of all these keys are loaded at once.
            let count = count.min(cx.exec().store.batch_pages());
            while later.ahead.len() < count
                && let Some(key) = later.prefixes.next(self, access, cx)?
            {
                later.ahead.push_back(key);
            }
            self.seek_points(access, search, &mut later.ahead.iter(), cx)?;
        }
        search.later = Some(later);
        Ok(())
    }

    fn open(&self, access: &Arc<TableAccess>, range: KeyRange, cx: &Context) -> Result<Reading> {
        let direction = self.direction();
        let window = Window::new(self.is_limited);
        self.in_searched(cx, || {
            Ok(match &self.index {
                None => Reading::Rows(LeafScan::new(scan_in_key_order(access, range, direction, cx)?, self.is_limited)),
                Some(index) => {
                    let cursor = Some(IndexCursor::open(cx.statement(), index, range, direction)?);
                    Reading::Entries(EntryRange { cursor, window, pace: BatchPace::of_range(self.is_limited) })
                }
            })
        })
    }

    /// The first full key of a range, in the direction of the scan.
    pub(super) fn first_key(
        &self,
        access: &Arc<TableAccess>,
        range: KeyRange,
        cx: &Context,
    ) -> Result<Option<Vec<u8>>> {
        cx.poll()?;
        cx.count_searched_row();
        if let Some(index) = &self.index {
            let mut cursor =
                self.in_searched(cx, || IndexCursor::open(cx.statement(), index, range, self.direction()))?;
            return Ok(next_entry(&mut cursor, index, access, cx)?.map(|(key, _)| key.to_vec()));
        }
        let mut cursor = self.in_searched(cx, || scan_in_key_order(access, range, self.direction(), cx))?;
        if !self.in_searched(cx, || cursor.advance())? {
            return Ok(None);
        }
        Ok(Some(full_row_key(access.table(), cursor.key(), cx.statement())?.into_owned()))
    }

    /// The next row or entry found: `each` gets its key and value and returns whether it qualifies.
    #[inline]
    pub(crate) fn next(
        &self,
        output: &RowOutput,
        cx: &Context,
        search: &mut Search,
        mut each: impl FnMut(&[u8], &[u8]) -> Result<bool>,
    ) -> Result<bool> {
        let fetches = !self.entries_only && self.path.index != 0;
        let mut each = |key: &[u8], value: &[u8]| {
            cx.tally.count_entry(self.path, fetches);
            each(key, value)
        };
        while !self.next_in_range(output, cx, search, &mut each)? {
            if self.point && search.later.is_some() {
                self.seek_listed(&output.access, search, cx)?;
            }
            if !self.enter_next(output, search, cx)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns whether the search reads rows in ranges of the table itself, which [`Searched::append_next`] does in batches.
    #[inline]
    pub(crate) fn scans_leaves(&self) -> bool {
        self.index.is_none() && !self.point && !self.entries_only
    }

    /// Appends the next row that passes the filter to `out`, which is empty or holds the left row of a join. The search must
    /// [scan leaves](Searched::scans_leaves), and must not also be read with [`Searched::next`].
    pub(crate) fn append_next(
        &self,
        output: &RowOutput,
        search: &mut Search,
        need: Need<'_>,
        cx: &Context,
        out: &mut Row,
    ) -> Result<bool> {
        let counting = Counting { path: self.path, is_search: true };
        loop {
            match &mut search.current {
                Reading::Rows(rows) => {
                    if rows.append_next(output, counting, need, cx, out)? {
                        return Ok(true);
                    }
                    search.current = Reading::Ended;
                }
                other => assert!(matches!(other, Reading::Ended), "the search does not scan leaves"),
            }
            if !self.enter_next(output, search, cx)? {
                return Ok(false);
            }
        }
    }

    /// Moves on from a range that has been read. Returns false if the search has ended.
    #[inline]
    fn enter_next(&self, output: &RowOutput, search: &mut Search, cx: &Context) -> Result<bool> {
        if let Some(range) = search.waiting.pop_front() {
            cx.poll()?;
            cx.count_searched_row();
            cx.count_index_search(self.path);
            search.enter(self.open(&output.access, range, cx)?);
            return Ok(true);
        }
        let Some(later) = &mut search.later else { return Ok(false) };
        match self.open_next(output, later, &mut search.waiting, cx)? {
            Some(next) => search.enter(next),
            None => search.later = None,
        }
        Ok(true)
    }

    fn open_next(
        &self,
        output: &RowOutput,
        later: &mut LaterRanges,
        waiting: &mut VecDeque<KeyRange>,
        cx: &Context,
    ) -> Result<Option<Reading>> {
        let LaterRanges { prefixes, window, ahead, has_begun, .. } = later;
        let loaded = window.advance(&*cx.exec().store);
        while ahead.len() < loaded.unwrap_or(0).max(1)
            && let Some(prefix) = prefixes.next(self, &output.access, cx)?
        {
            ahead.push_back(prefix);
        }
        if loaded.is_some() && ahead.len() > 1 {
            let ranges: Vec<_> =
                ahead.iter().map(|prefix| self.first_range(prefix, &prefixes.ends).ok().flatten()).collect();
            let most_rows = if self.is_limited { FIRST_ROWS_IF_LIMITED as usize } else { usize::MAX };
            window.cover(self.load_ranges(output, &ranges, most_rows, cx)?);
        }
        if !ahead.is_empty() && std::mem::replace(has_begun, true) {
            cx.count_index_search(self.path);
        }
        Ok(match ahead.pop_front() {
            None => None,
            Some(key) if self.point => Some(Reading::Point(key)),
            Some(prefix) => Some(self.open_prefix(&output.access, &prefix, &prefixes.ends, waiting, cx)?),
        })
    }

    #[inline]
    fn next_in_range(
        &self,
        output: &RowOutput,
        cx: &Context,
        search: &mut Search,
        each: &mut impl FnMut(&[u8], &[u8]) -> Result<bool>,
    ) -> Result<bool> {
        let table = output.access.tree();
        let reads_rows = !self.entries_only && !search.is_skipping;
        let Search { current: reading, rows, entries, batch, spare_key, .. } = search;
        let path = self.path;
        let tally = &cx.tally;
        match reading {
            Reading::Ended => return Ok(false),
            Reading::Point(_) => {
                let Reading::Point(key) = std::mem::take(reading) else { return Ok(false) };
                *spare_key = key;
                let key = &spare_key[..];
                let stored = stored_key(key);
                let Some(index) = &self.index else {
                    let row = tally.in_table(path, || rows.find(table, &stored, cx))?;
                    return row.map_or(Ok(false), |row| each(&stored, row));
                };
                return match tally.in_index(path, || entries.find(index.tree(), &stored, cx))? {
                    None => Ok(false),
                    Some(value) if !reads_rows => each(key, value),
                    Some(value) => {
                        let row_key = index.row_key(key, value)?;
                        let row = tally.in_table(path, || rows.find(table, row_key, cx))?;
                        each(row_key, row.ok_or_else(|| index.dangling_entry())?)
                    }
                };
            }
            Reading::Rows(LeafScan { cursor, window, .. }) => {
                while tally.in_table(path, || cursor.advance())? {
                    cx.poll()?;
                    cx.count_searched_row();
                    if reads_rows {
                        output.pass(&**cursor, window, cx)?;
                    }
                    if each(cursor.key(), cursor.value())? {
                        return Ok(true);
                    }
                }
            }
            Reading::Entries(range) => {
                let index = self.index.as_ref().expect("entries belong to an index");
                loop {
                    cx.poll()?;
                    if reads_rows && range.window.is_due() {
                        range.read_ahead(self, batch, spare_key, output, cx)?;
                    }
                    let (key, value) = match (batch.pop(), &mut range.cursor) {
                        (Some(taken), _) => taken,
                        (None, None) => break,
                        (None, Some(cursor)) => match next_entry(cursor, index, &output.access, cx)? {
                            None => break,
                            Some((key, value)) if reads_rows => (index.row_key(key, value)?, None),
                            Some((key, value)) => (key, Some(value)),
                        },
                    };
                    cx.count_searched_row();
                    let value = match value {
                        Some(value) => value,
                        None => {
                            tally.in_table(path, || rows.find(table, key, cx))?.ok_or_else(|| index.dangling_entry())?
                        }
                    };
                    if each(key, value)? {
                        return Ok(true);
                    }
                }
            }
        }
        search.enter(Reading::Ended);
        Ok(false)
    }
}

impl EntryRange {
    /// Loads the pages of the coming rows after a miss, and otherwise reads a batch when one is due. It must be called before each
    /// row that the window does not cover.
    fn read_ahead(
        &mut self,
        searched: &Searched,
        batch: &mut LookupBatch,
        spare_key: &mut Vec<u8>,
        output: &RowOutput,
        cx: &Context,
    ) -> Result<()> {
        let index = searched.index.as_ref().expect("entries belong to an index");
        if let Some(rows) = self.window.check(&*cx.exec().store) {
            return self.load_pages(index, batch, output, rows, cx);
        }
        let Some(cursor) = &mut self.cursor else { return Ok(()) };
        let Some(rows) = batch.advance(&mut self.pace, searched.is_limited, cx) else { return Ok(()) };
        let has_more = batch.take_keys(rows, cx, |keys| {
            let Some((key, value)) = next_entry(cursor, index, &output.access, cx)? else { return Ok(false) };
            keys.push(index.row_key(key, value)?);
            cursor.take_from_leaf(index, rows - keys.count(), spare_key, keys)?;
            Ok(true)
        })?;
        if !has_more {
            self.cursor = None;
        }
        cx.tally.in_table(searched.path, || batch.read_rows(output.access.tree(), cx))?;
        if output.loader(cx).long_columns.is_empty() {
            // The rows that have been found need no further page.
            let found = batch.pending().take_while(|(_, answer)| matches!(answer, Answer::Value(_))).count();
            self.window.cover(found);
            self.pace.skip(found.saturating_sub(1));
        }
        Ok(())
    }

    #[cold]
    fn load_pages(
        &mut self,
        index: &IndexAccess,
        batch: &LookupBatch,
        output: &RowOutput,
        rows: usize,
        cx: &Context,
    ) -> Result<()> {
        let tree = output.access.tree();
        let mut keys = KeyBatch::default();
        let path = index_path(output.access.table(), Some(index.index()));
        batch.pending().take(rows).for_each(|(key, _)| keys.push(tree, key));
        if let Some(cursor) = &self.cursor
            && keys.len() < rows
        {
            cx.tally.in_index(path, || {
                cursor.peek(&mut |key, value| {
                    index.row_key(key, value).map(|key| keys.push(tree, key)).is_ok() && keys.len() < rows
                })
            })?;
        }
        self.window.cover(output.load_rows(&keys, cx)?);
        Ok(())
    }
}

/// The next full key and value of a scan of a secondary index.
#[inline]
fn next_entry<'a>(
    cursor: &'a mut IndexCursor,
    index: &IndexAccess,
    access: &TableAccess,
    cx: &Context,
) -> Result<Option<(&'a [u8], &'a [u8])>> {
    let context = RunContext {
        statement: cx.statement(),
        table: access.table(),
        work_mem_bytes: cx.exec().work_mem_bytes,
        spill_space: cx.spill_space(),
        eval: cx.eval(),
        on_entry: &|| {
            cx.count_searched_row();
            cx.poll()
        },
    };
    cx.tally.in_index(index_path(access.table(), Some(index.index())), || cursor.next(index, &context))
}

/// A compiled scan of the primary key or of a secondary index, forward or backward.
pub(crate) struct IndexScanCode {
    pub(crate) output: RowOutput,
    pub(crate) searched: Searched,
}

struct IndexScan {
    code: Arc<IndexScanCode>,
    search: Search,
    has_begun: bool,
}

impl Factory for IndexScanCode {
    fn open(self: Arc<Self>, _: &Context) -> Box<dyn Operator> {
        Box::new(IndexScan { code: self, search: Search::default(), has_begun: false })
    }
}

impl Operator for IndexScan {
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        self.next_for(Need::Row, cx, out)
    }

    fn next_for(&mut self, need: Need<'_>, cx: &Context, out: &mut Row) -> Result<bool> {
        let IndexScanCode { output, searched } = &*self.code;
        let search = &mut self.search;
        if !self.has_begun {
            searched.restart(search, &output.access, &[], cx)?;
            self.has_begun = true;
        }
        if searched.scans_leaves() {
            out.clear();
            return searched.append_next(output, search, need, cx, out);
        }
        search.is_skipping = output.ignores_row(need);
        searched.next(output, cx, search, |key, value| output.put(key, value, need, cx, out))
    }

    fn drain(&mut self, cx: &Context, row: &mut Row, sink: &mut Sink<'_>) -> Result<()> {
        while self.next(cx, row)? {
            sink(row)?;
            let IndexScanCode { output, searched } = &*self.code;
            // The first row of each range of the primary key opens its cursor.
            if searched.scans_leaves()
                && let Reading::Rows(rows) = &mut self.search.current
            {
                rows.drain(output, Counting { path: searched.path, is_search: true }, cx, row, sink)?;
                self.search.current = Reading::Ended;
            }
        }
        Ok(())
    }

    fn rewind(&mut self) -> bool {
        self.code.searched.end(&mut self.search);
        self.has_begun = false;
        true
    }
}
