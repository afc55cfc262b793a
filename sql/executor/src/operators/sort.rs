//! ORDER BY: by a heap under a LIMIT, and otherwise by a sorter that spills.

use std::cmp::Ordering;
use std::collections::BinaryHeap;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_planner::plan::SortKey;
use alluvium_storage::key::KeyOrder;
use alluvium_types::collation::Collator;
use alluvium_types::{Datum, Row};

use super::distance_cutoff::ColumnDistance;
use super::{Factory, Need, Node, Operator};
use crate::expr::compare;
use crate::memory::owned_bytes;
use crate::spill::{RowSorter, SortedRows};
use crate::{CompiledExpr, Context, Reservation};

/// The maximum number of rows that a top-N sort keeps in a heap, regardless of the LIMIT.
pub(super) const HEAP_ROWS: u64 = 100_000;

/// How rows compare: keys are columns of the row, or values appended to it.
pub(crate) struct SortOrder {
    keys: Vec<(usize, KeyOrder)>,
    /// Keys that are not plain columns, appended to each row in this order.
    computed: Vec<CompiledExpr>,
    width: usize,
}

impl SortOrder {
    /// Creates a sort order. `codes` are the compiled keys, and `width` is the number of columns in a row.
    pub(crate) fn new(keys: &[SortKey], codes: Vec<CompiledExpr>, width: usize) -> Self {
        let mut computed = Vec::new();
        let keys = keys.iter().zip(codes).map(|(key, code)| {
            let at = match code {
                CompiledExpr::Column(index) => index,
                other => {
                    computed.push(other);
                    width + computed.len() - 1
                }
            };
            (at, KeyOrder { descending: key.descending, nulls_first: key.nulls_first })
        });
        Self { keys: keys.collect(), computed, width }
    }

    /// An order by columns of the rows.
    pub(crate) fn of_columns(keys: Vec<(usize, KeyOrder)>) -> Self {
        Self { keys, computed: Vec::new(), width: usize::MAX }
    }

    /// Returns the sort keys as positions in a row that has the computed keys appended.
    pub(crate) fn keys(&self) -> &[(usize, KeyOrder)] {
        &self.keys
    }

    /// Returns the number of columns in a row, excluding the computed sort keys.
    pub(crate) fn width(&self) -> usize {
        self.width
    }

    /// Returns the number of columns in a row, including the computed sort keys.
    pub(crate) fn extended_width(&self) -> usize {
        self.width + self.computed.len()
    }

    /// Returns the position of the first sort key in which two rows differ. Both must have their computed keys
    /// appended.
    pub(crate) fn first_difference(&self, a: &[Datum], b: &[Datum]) -> Option<usize> {
        self.keys.iter().position(|(at, _)| a[*at] != b[*at])
    }

    /// Appends the computed keys.
    pub(crate) fn extend(&self, row: &mut Row, cx: &Context) -> Result<()> {
        for code in &self.computed {
            let value = code.eval(row, cx)?;
            row.push(value);
        }
        Ok(())
    }

    /// Reads the next input row into `row` and appends its computed sort keys. Returns false at the end.
    #[inline]
    pub(super) fn read(&self, input: &mut dyn Operator, row: &mut Row, cx: &Context) -> Result<bool> {
        if !input.next(cx, row)? {
            return Ok(false);
        }
        cx.poll()?;
        self.extend(row, cx).map(|()| true)
    }

    /// Reads a row like [`SortOrder::read`], for a sort that rejects the rows after `last`. A rejected row may be
    /// skipped, or may have only its first key.
    #[inline]
    fn read_up_to(&self, input: &mut dyn Operator, row: &mut Row, last: Option<&Row>, cx: &Context) -> Result<bool> {
        match (last, self.keys.first()) {
            (Some(last), Some(&(column, order))) if self.computed.is_empty() => {
                cx.poll()?;
                input.next_for(Need::UpTo(column, &Cutoff { value: &last[column], order, collator: None }), cx, row)
            }
            (Some(last), Some(&(column, order)))
                if let [key] = &self.computed[..]
                    && column == self.width
                    && let Some(distance) = ColumnDistance::of(key)
                    && let cutoff = (Cutoff { value: &last[column], order, collator: None })
                    && cutoff.rejects_null() =>
            {
                distance.up_to(&cutoff, cx, |within| {
                    while input.next_for(Need::Within(distance.column, within), cx, row)? {
                        cx.poll()?;
                        if !row[distance.column].is_null() {
                            return self.extend(row, cx).map(|()| true);
                        }
                    }
                    Ok(false)
                })
            }
            // Only the rows that may enter the heap get sort keys. Any other computed key may fail, so no row may skip it.
            (Some(last), Some(&(key, order)))
                if key == self.width
                    && self.computed.iter().all(|code| code.keyed_column().is_some())
                    && let Some((column, collator)) = self.computed[0].keyed_column() =>
            {
                let cutoff = Cutoff { value: &last[column], order, collator: Some(collator) };
                while input.next_for(Need::UpTo(column, &cutoff), cx, row)? {
                    cx.poll()?;
                    if !cutoff.rejects(&row[column]) {
                        return self.extend(row, cx).map(|()| true);
                    }
                }
                Ok(false)
            }
            _ => self.read(input, row, cx),
        }
    }

    /// Takes the computed keys off again.
    pub(crate) fn strip(&self, row: &mut Row) {
        row.truncate(self.width);
    }

    /// Compares two rows that have their computed sort keys appended.
    #[inline]
    pub(crate) fn compare(&self, a: &[Datum], b: &[Datum]) -> Ordering {
        for (at, key) in &self.keys {
            let order = compare_keys(&a[*at], &b[*at], *key);
            if order.is_ne() {
                return order;
            }
        }
        Ordering::Equal
    }
}

#[inline]
fn compare_keys(a: &Datum, b: &Datum, order: KeyOrder) -> Ordering {
    let of_null = if order.nulls_first { Ordering::Less } else { Ordering::Greater };
    match (a, b) {
        (Datum::Null, Datum::Null) => Ordering::Equal,
        (Datum::Null, _) => of_null,
        (_, Datum::Null) => of_null.reverse(),
        _ if order.descending => compare(b, a),
        _ => compare(a, b),
    }
}

/// The first key of the last row that a top-N sort holds.
pub(crate) struct Cutoff<'a> {
    value: &'a Datum,
    order: KeyOrder,
    /// The collator, if the rows are sorted by the sort keys of these values.
    collator: Option<&'a Collator>,
}

impl Cutoff<'_> {
    /// Whether a row with this first key is rejected, whatever its other keys are.
    #[inline]
    pub(crate) fn rejects(&self, value: &Datum) -> bool {
        match self.collator {
            Some(collator) if !value.is_null() && !self.value.is_null() => {
                let beyond = if self.order.descending { Ordering::Less } else { Ordering::Greater };
                collator.compare_short(value, self.value) == Some(beyond)
            }
            _ => compare_keys(value, self.value, self.order).is_gt(),
        }
    }

    /// Whether NULL can stand for the first key of a row that is rejected.
    #[inline]
    pub(crate) fn rejects_null(&self) -> bool {
        !self.order.nulls_first && !self.value.is_null()
    }
}

/// The state of a top-N sort by a distance, as the vector scans below it see it.
#[derive(Clone, Copy)]
pub(crate) struct SortBound {
    /// The number of rows that the sort keeps.
    pub(crate) rows: u64,
    /// The distance of the last row that the sort keeps. It is infinite until `rows` rows with a distance have been
    /// seen, and it never increases.
    pub(crate) distance: f64,
}

impl SortBound {
    /// The bound under which a scan gives all rows.
    pub(crate) const NONE: Self = Self { rows: u64::MAX, distance: f64::INFINITY };
}

pub(crate) struct SortCode {
    /// Whether the input has vector scans whose distance is the first sort key.
    pub(crate) shares_bound: bool,
    pub(crate) input: Node,
    pub(crate) order: Arc<SortOrder>,
    pub(crate) limit: Option<CompiledExpr>,
}

impl SortCode {
    /// The value of the limit; `u64::MAX` without one.
    pub(super) fn wanted_rows(&self, cx: &Context) -> Result<u64> {
        let limit = self.limit.as_ref().map(|limit| row_count(limit, cx, false)).transpose()?;
        Ok(limit.flatten().unwrap_or(u64::MAX))
    }

    /// Sorts the rows of a running input. Those beyond `limit` may be left out.
    pub(super) fn run(&self, input: &mut dyn Operator, limit: u64, cx: &Context) -> Result<SortedRows> {
        let read = |row: &mut Row, last: Option<&Row>| self.order.read_up_to(&mut *input, row, last, cx);
        match self.shares_bound {
            true => sort_with_bound(&self.order, limit, read, cx),
            false => sort_rows(&self.order, limit, read, cx),
        }
    }
}

struct Sort {
    code: Arc<SortCode>,
    input: Box<dyn Operator>,
    sorted: Option<SortedRows>,
    /// The rows that may still be put out.
    rows_left: u64,
}

impl Factory for SortCode {
    fn open(self: Arc<Self>, cx: &Context) -> Box<dyn Operator> {
        Box::new(Sort { input: self.input.open(cx), code: self, sorted: None, rows_left: u64::MAX })
    }
}

impl Operator for Sort {
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        if self.sorted.is_none() {
            self.rows_left = self.code.wanted_rows(cx)?;
            self.sorted = Some(self.code.run(&mut *self.input, self.rows_left, cx)?);
        }
        cx.poll()?;
        let more = self.rows_left > 0 && self.sorted.as_mut().expect("sorted above").next(out)?;
        if more {
            self.rows_left -= 1;
        } else {
            // Operators above may need the memory.
            self.sorted = Some(SortedRows::plain(Vec::new(), 0, Reservation::private(0)));
        }
        Ok(more)
    }

    fn rewind(&mut self) -> bool {
        self.code.input.rewind(&mut self.input);
        self.sorted = None;
        true
    }
}

/// Sorts the rows that `read` produces, which include their computed sort keys. Rows beyond `limit` may be omitted. For
/// that purpose, `read` receives the last row within the limit once there is one.
pub(super) fn sort_rows(
    order: &Arc<SortOrder>,
    limit: u64,
    read: impl FnMut(&mut Row, Option<&Row>) -> Result<bool>,
    cx: &Context,
) -> Result<SortedRows> {
    if limit <= HEAP_ROWS { first_rows(order, limit as usize, read, cx) } else { all_rows(order, Vec::new(), read, cx) }
}

/// Sorts like [`sort_rows`], and keeps [`Context::sort_bound`] up to date while reading.
fn sort_with_bound(
    order: &Arc<SortOrder>,
    limit: u64,
    mut read: impl FnMut(&mut Row, Option<&Row>) -> Result<bool>,
    cx: &Context,
) -> Result<SortedRows> {
    let around = cx.sort_bound.replace(SortBound { rows: limit, ..SortBound::NONE });
    let bounded = |row: &mut Row, last: Option<&Row>| {
        if let Some(Datum::Float8(distance)) = last.map(|last| &last[order.keys[0].0]) {
            cx.sort_bound.update(|bound| SortBound { distance: bound.distance.min(*distance), ..bound });
        }
        read(row, last)
    };
    let sorted = sort_rows(order, limit, bounded, cx);
    cx.sort_bound.set(around);
    sorted
}

/// Keeps the first `limit` rows in a heap whose top is the last of them. If they exceed the memory, all further rows are sorted.
fn first_rows(
    order: &Arc<SortOrder>,
    limit: usize,
    mut read: impl FnMut(&mut Row, Option<&Row>) -> Result<bool>,
    cx: &Context,
) -> Result<SortedRows> {
    let mut heap: BinaryHeap<Entry> = BinaryHeap::new();
    let mut row = Row::new();
    let mut memory = cx.work_memory();
    let mut number = 0;
    let mut fits = true;
    while limit > 0 && fits && read(&mut row, heap.peek().filter(|_| heap.len() == limit).map(|last| &last.row))? {
        number += 1;
        if heap.len() == limit {
            let mut last = heap.peek_mut().expect("the limit is above zero");
            // Of equals the earlier row stays.
            if order.compare(&row, &last.row).is_lt() {
                memory.shrink(owned_bytes(&last.row));
                fits = memory.try_grow(owned_bytes(&row));
                std::mem::swap(&mut last.row, &mut row);
                last.number = number;
            }
        } else {
            fits = memory.try_grow(owned_bytes(&row));
            heap.push(Entry { row: std::mem::take(&mut row), number, order: Arc::clone(order) });
        }
    }
    let rows: Vec<Row> = heap.into_sorted_vec().into_iter().map(|entry| entry.row).collect();
    if fits {
        return Ok(SortedRows::plain(rows, order.width, memory));
    }
    drop(memory);
    all_rows(order, rows, read, cx)
}

/// Sorts the rest of the input together with `earlier` rows.
fn all_rows(
    order: &Arc<SortOrder>,
    earlier: Vec<Row>,
    mut read: impl FnMut(&mut Row, Option<&Row>) -> Result<bool>,
    cx: &Context,
) -> Result<SortedRows> {
    let mut sorter = RowSorter::new(order, order.width, cx);
    earlier.into_iter().try_for_each(|mut row| sorter.push(&mut row, cx))?;
    let mut row = Row::new();
    while read(&mut row, None)? {
        sorter.push(&mut row, cx)?;
    }
    sorter.finish(cx)
}

/// A row in a heap. Ties go by number, which keeps sorts stable.
struct Entry {
    row: Row,
    number: usize,
    order: Arc<SortOrder>,
}

impl Ord for Entry {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        self.order.compare(&self.row, &other.row).then(self.number.cmp(&other.number))
    }
}

impl PartialOrd for Entry {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Entry {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Entry {}

/// Value of a LIMIT or OFFSET; `None` is NULL, which means none.
pub(super) fn row_count(code: &CompiledExpr, cx: &Context, offset: bool) -> Result<Option<u64>> {
    let count = match code.eval(&[], cx)? {
        Datum::Null => return Ok(None),
        Datum::Int8(count) => count,
        Datum::Int4(count) => i64::from(count),
        Datum::Int2(count) => i64::from(count),
        other => return Err(SqlError::internal(format!("LIMIT of {other:?}"))),
    };
    match u64::try_from(count) {
        Ok(count) => Ok(Some(count)),
        Err(_) if offset => {
            Err(SqlError::new(SqlState::INVALID_ROW_COUNT_IN_RESULT_OFFSET_CLAUSE, "OFFSET must not be negative"))
        }
        Err(_) => Err(SqlError::new(SqlState::INVALID_ROW_COUNT_IN_LIMIT_CLAUSE, "LIMIT must not be negative")),
    }
}
