//! Scans by primary key or secondary index.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{Cursor, Direction, KeyBatch, KeyRange};
use alluvium_types::{Datum, Place, Row, SearchEnd, place};

use super::scan::RowOutput;
use crate::operators::{Factory, Operator};
use crate::read_ahead::Window;
use crate::table::{
    IndexAccess, IndexCursor, KeyColumn, RunContext, TableAccess, ValueRange, key_range, scan_in_key_order, stored_key,
};
use crate::{CompiledExpr, Context};

/// A compiled [`alluvium_planner::plan::IndexRange`].
pub(crate) struct RangeCode {
    pub(crate) equal: Box<[SearchKey]>,
    pub(crate) lower: Option<RangeEndCode>,
    pub(crate) upper: Option<RangeEndCode>,
}

/// A value to search by.
pub(crate) struct SearchKey {
    pub(crate) value: CompiledExpr,
    /// It is of another type than its column.
    pub(crate) foreign: bool,
    /// It finds the rows where the column is NULL.
    pub(crate) null: bool,
}

/// A compiled [`alluvium_planner::plan::RangeEnd`].
pub(crate) struct RangeEndCode {
    pub(crate) values: Box<[SearchKey]>,
    pub(crate) included: bool,
}

/// One end of a range when its values are known.
enum End {
    /// No row lies within it.
    Nothing,
    /// There is no such end.
    Absent,
    /// All values lie within it, NULL does not.
    Open,
    At(Row, bool),
}

impl End {
    fn known(&self) -> Option<(&[Datum], bool)> {
        match self {
            End::Nothing | End::Absent => None,
            End::Open => Some((&[], true)),
            End::At(values, included) => Some((values, *included)),
        }
    }
}

impl RangeEndCode {
    fn eval(&self, side: SearchEnd, columns: &[KeyColumn], row: &[Datum], cx: &Context) -> Result<End> {
        let mut values = Row::with_capacity(self.values.len());
        for (key, column) in self.values.iter().zip(columns) {
            let value = key.value.eval(row, cx)?;
            let place = match value {
                // `(a, b) > (1, NULL)` is true where `a > 1`, and else not known.
                Datum::Null if values.is_empty() => return Ok(End::Nothing),
                Datum::Null => return Ok(End::At(values, false)),
                value if key.foreign => place(&value, column.data_type, side, cx.eval()),
                value => Place::At(value),
            };
            let lower = side == SearchEnd::Lower;
            match place {
                Place::At(value) => values.push(value),
                Place::Above(value) => {
                    values.push(value);
                    return Ok(End::At(values, !lower));
                }
                Place::Below(value) => {
                    values.push(value);
                    return Ok(End::At(values, lower));
                }
                Place::First | Place::Last => {
                    let inside = lower == matches!(place, Place::First);
                    return Ok(match (values.is_empty(), inside) {
                        (true, true) => End::Open,
                        (true, false) => End::Nothing,
                        (false, inside) => End::At(values, inside),
                    });
                }
            }
        }
        Ok(End::At(values, self.included))
    }
}

/// The target and conditions of an index search.
pub(crate) struct Searched {
    /// `None`: the table itself, by its primary key.
    pub(crate) index: Option<IndexAccess>,
    pub(crate) range: RangeCode,
    /// The range names one key: every column of the primary key, or of a unique index, by equality.
    pub(crate) point: bool,
    pub(crate) backward: bool,
    /// The consumer may stop before the last row.
    pub(crate) is_limited: bool,
}

impl Searched {
    fn columns<'a>(&'a self, access: &'a TableAccess) -> &'a [KeyColumn] {
        self.index.as_ref().map_or(access.key_columns(), IndexAccess::columns)
    }

    /// The key of a point search over `row`; false when a NULL makes it find nothing.
    #[inline]
    pub(crate) fn point_key(
        &self,
        access: &TableAccess,
        row: &[Datum],
        cx: &Context,
        key: &mut Vec<u8>,
    ) -> Result<bool> {
        key.clear();
        for (code, column) in self.range.equal.iter().zip(self.columns(access)) {
            let mut scratch = Datum::Null;
            let value = code.value.operand(row, cx, &mut scratch)?;
            if value.is_null() {
                return Ok(false);
            }
            if !code.foreign {
                column.encode(value, key)?;
                continue;
            }
            let Place::At(value) = place(value, column.data_type, SearchEnd::Equal, cx.eval()) else {
                return Ok(false);
            };
            column.encode(&value, key)?;
        }
        Ok(true)
    }

    /// The range of a search over `row`; `None` when nothing can match.
    pub(crate) fn key_range(&self, access: &TableAccess, row: &[Datum], cx: &Context) -> Result<Option<KeyRange>> {
        let columns = self.columns(access);
        let mut equal = Row::with_capacity(self.range.equal.len());
        for (key, column) in self.range.equal.iter().zip(columns) {
            let value = key.value.eval(row, cx)?;
            let place = match value {
                _ if key.null => Place::At(Datum::Null),
                Datum::Null => return Ok(None),
                value if key.foreign => place(&value, column.data_type, SearchEnd::Equal, cx.eval()),
                value => Place::At(value),
            };
            let Place::At(value) = place else { return Ok(None) };
            equal.push(value);
        }
        if let Some(index) = self.index.as_ref().filter(|index| index.is_hashed()) {
            return index.hash_range(&equal).map(Some);
        }
        let end = |end: &Option<RangeEndCode>, side| match end {
            Some(end) => end.eval(side, &columns[equal.len()..], row, cx),
            None => Ok(End::Absent),
        };
        let (lower, upper) = (end(&self.range.lower, SearchEnd::Lower)?, end(&self.range.upper, SearchEnd::Upper)?);
        if matches!(lower, End::Nothing) || matches!(upper, End::Nothing) {
            return Ok(None);
        }
        key_range(columns, &ValueRange { equal: &equal, lower: lower.known(), upper: upper.known() }).map(Some)
    }

    /// Loads the pages of the searches over some rows, and returns for how many. Each search is expected to read at most
    /// `most_rows` from the table. An error of a key is left to its search.
    pub(crate) fn load(&self, output: &RowOutput, rows: &[Row], most_rows: usize, cx: &Context) -> Result<usize> {
        let mut key = Vec::new();
        let range = |row: &Row| match self.point {
            true => self.point_key(&output.access, row, cx, &mut key).ok()?.then(|| KeyRange::point(&stored_key(&key))),
            false => self.key_range(&output.access, row, cx).ok()?,
        };
        let ranges: Vec<_> = rows.iter().map(range).collect();
        output.loader(cx).load_searches(self.index.as_ref(), &ranges, self.direction(), most_rows)
    }

    fn direction(&self) -> Direction {
        if self.backward { Direction::Backward } else { Direction::Forward }
    }

    /// Starts a search over `row`.
    pub(crate) fn start(
        &self,
        access: &Arc<TableAccess>,
        row: &[Datum],
        cx: &Context,
        search: &mut Search,
    ) -> Result<()> {
        if self.point {
            let mut key = Vec::with_capacity(32);
            let found = self.point_key(access, row, cx, &mut key)?;
            *search = if found { Search::Point(key) } else { Search::Ended };
            return Ok(());
        }
        let direction = self.direction();
        let window = Window::new(self.is_limited);
        *search = match (self.key_range(access, row, cx)?, &self.index) {
            (None, _) => Search::Ended,
            (Some(range), None) => Search::Range(scan_in_key_order(access, range, direction, cx)?, window),
            (Some(range), Some(index)) => {
                Search::Entries(IndexCursor::open(cx.statement(), index, range, direction)?, window)
            }
        };
        Ok(())
    }

    /// The next row found: `each` gets its key and value and returns whether the row qualifies.
    #[inline]
    pub(crate) fn next(
        &self,
        output: &RowOutput,
        cx: &Context,
        search: &mut Search,
        mut each: impl FnMut(&[u8], &[u8]) -> Result<bool>,
    ) -> Result<bool> {
        let access = &*output.access;
        match search {
            Search::Ended => Ok(false),
            Search::Point(_) => {
                let Search::Point(key) = std::mem::replace(search, Search::Ended) else { return Ok(false) };
                let Some(index) = &self.index else {
                    let key = stored_key(&key);
                    let found = cx.statement().get(access.tree(), &key)?;
                    return found.map_or(Ok(false), |value| each(&key, &value));
                };
                let Some(row_key) = cx.statement().get(index.tree(), &stored_key(&key))? else { return Ok(false) };
                let value = cx.statement().get(access.tree(), &row_key)?.ok_or_else(|| dangling(index))?;
                each(&row_key, &value)
            }
            Search::Range(cursor, window) => {
                while cursor.advance()? {
                    cx.poll()?;
                    cx.spend()?;
                    output.pass(&**cursor, window, cx)?;
                    if each(cursor.key(), cursor.value())? {
                        return Ok(true);
                    }
                }
                *search = Search::Ended;
                Ok(false)
            }
            Search::Entries(cursor, window) => {
                let index = self.index.as_ref().expect("entries belong to an index");
                loop {
                    if let Some(rows) = window.advance(&*cx.exec().store) {
                        window.cover(load_rows_ahead(cursor, index, output, rows, cx)?);
                    }
                    let Some((key, value)) = next_entry(cursor, index, access, cx)? else { break };
                    cx.poll()?;
                    cx.spend()?;
                    let row_key = index.row_key(key, value)?;
                    let row = cx.statement().get(access.tree(), row_key)?.ok_or_else(|| dangling(index))?;
                    if each(row_key, &row)? {
                        return Ok(true);
                    }
                }
                *search = Search::Ended;
                Ok(false)
            }
        }
    }
}

/// Loads the rows of the next entries of a scan of a secondary index, and returns for how many.
#[cold]
fn load_rows_ahead(
    cursor: &IndexCursor,
    index: &IndexAccess,
    output: &RowOutput,
    rows: usize,
    cx: &Context,
) -> Result<usize> {
    let mut keys = KeyBatch::default();
    cursor.peek(&mut |key, value| {
        index.row_key(key, value).map(|key| keys.push(output.access.tree(), key)).is_ok() && keys.len() < rows
    })?;
    output.loader(cx).load_rows(&keys)
}

/// The next full key and value of a scan of a secondary index.
#[inline]
pub(crate) fn next_entry<'a>(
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
        on_entry: &|| cx.spend(),
    };
    cursor.next(index, &context)
}

#[cold]
fn dangling(index: &IndexAccess) -> SqlError {
    let message = format!("index \"{}\" has an entry without a row", index.index().name);
    SqlError::new(SqlState::DATA_CORRUPTED, message)
}

/// A search under way.
pub(crate) enum Search {
    Ended,
    /// The key that is still to be looked up.
    Point(Vec<u8>),
    /// A range of the primary key.
    Range(Box<dyn Cursor>, Window),
    /// A range of a secondary index.
    Entries(IndexCursor, Window),
}

/// Rows by primary key or index, in its order or backward.
pub(crate) struct IndexScanCode {
    pub(crate) output: RowOutput,
    pub(crate) searched: Searched,
}

struct IndexScan {
    code: Arc<IndexScanCode>,
    search: Option<Search>,
}

impl Factory for IndexScanCode {
    fn open(self: Arc<Self>, _: &Context) -> Box<dyn Operator> {
        Box::new(IndexScan { code: self, search: None })
    }
}

impl Operator for IndexScan {
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        let IndexScanCode { output, searched } = &*self.code;
        let search = match &mut self.search {
            Some(search) => search,
            empty => {
                let search = empty.insert(Search::Ended);
                searched.start(&output.access, &[], cx, search)?;
                search
            }
        };
        searched.next(output, cx, search, |key, value| output.put(key, value, cx, out))
    }
}
