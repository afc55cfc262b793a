//! The bounds of an index search: from expressions to values, and from those to the ranges of keys that lie within all of them.

use std::ops::Bound;

use alluvium_base::error::Result;
use alluvium_base::store::KeyRange;
use alluvium_catalog::access_method::KeyColumn;
use alluvium_planner::plan::{KeyBound, KeyLimit, RangeEnd, Test, equivalent_local_time};
use alluvium_storage::key::KeyReader;
use alluvium_types::{Datum, Place, Row, SearchEnd, ValueSet, place};
use bytes::Bytes;
use smallvec::SmallVec;

use crate::{CompiledExpr, Context};

/// The marker of a non-NULL column, see [`alluvium_storage::key`].
const PRESENT: u8 = 1;

/// A value to search by.
pub(crate) struct SearchKey {
    pub(crate) value: CompiledExpr,
    /// Whether the value's type may differ from the type of its column.
    pub(crate) foreign: bool,
}

/// The keys from `start` up to but not including `end`, without the columns before the bounded one.
type Interval = std::ops::Range<Vec<u8>>;
/// Disjoint intervals in ascending order.
type Intervals = SmallVec<Interval, 1>;

/// The evaluated bounds of a search.
#[derive(Default)]
pub(super) struct Ends {
    /// The position of each bounded column, in ascending order, with the intersection of the bounds that begin at it.
    of_columns: SmallVec<(usize, Intervals), 1>,
}

impl Ends {
    /// Evaluates the bounds of a search of an index with these columns. Returns `None` if no row lies within them.
    pub(super) fn eval(
        bounds: &[KeyBound<SearchKey>],
        columns: &[KeyColumn],
        row: &[Datum],
        cx: &Context,
    ) -> Result<Option<Self>> {
        let mut of_columns = SmallVec::new();
        for bounds in bounds.chunk_by(|a, b| a.column == b.column) {
            let at = bounds[0].column;
            let intervals = intersection(bounds, &columns[at..], row, cx)?;
            if intervals.is_empty() {
                return Ok(None);
            }
            of_columns.push((at, intervals));
        }
        Ok(Some(Self { of_columns }))
    }

    /// Returns the ascending ranges of the keys that begin with `prefix` and lie within the bounds. The prefix holds the first
    /// `width` of the columns, and bounds that begin after the next column are ignored.
    pub(super) fn key_ranges<'a>(
        &'a self,
        prefix: &'a [u8],
        width: usize,
        columns: &[KeyColumn],
    ) -> Result<impl DoubleEndedIterator<Item = KeyRange> + use<'a>> {
        let window = self.window(prefix, &columns[..width])?;
        let of_next = self.of_columns.iter().find(|(at, _)| *at == width).map(|(_, intervals)| &intervals[..]);
        let count = if window.is_some() { of_next.map_or(1, <[_]>::len) } else { 0 };
        Ok((0..count).filter_map(move |at| {
            let own = of_next.map(|intervals| &intervals[at]);
            let Window { start, end } = window?.within(own.map(|own| &own.start[..]), own.map(|own| &own.end[..]))?;
            let key = |rest: &[u8]| Bytes::from([prefix, rest].concat());
            if let (Some(start), Some(end)) = (start, end) {
                return Some(KeyRange { lower: Bound::Included(key(start)), upper: Bound::Excluded(key(end)) });
            }
            let whole = with_prefix(prefix.to_vec());
            let lower = start.map_or(whole.lower, |start| Bound::Included(key(start)));
            Some(KeyRange { lower, upper: end.map_or(whole.upper, |end| Bound::Excluded(key(end))) })
        }))
    }

    /// Returns whether the bounds on the columns of a prefix allow any key that begins with it.
    pub(super) fn admits(&self, prefix: &[u8], columns: &[KeyColumn]) -> Result<bool> {
        Ok(self.window(prefix, columns)?.is_some())
    }

    /// Applies the bounds on the columns of a prefix to the keys that begin with it. Returns `None` if they exclude all.
    fn window(&self, prefix: &[u8], columns: &[KeyColumn]) -> Result<Option<Window<'_>>> {
        let mut window = Some(Window { start: None, end: None });
        for (at, intervals) in self.of_columns.iter().take_while(|(at, _)| *at < columns.len()) {
            let mut reader = KeyReader::new(prefix);
            columns[..*at].iter().try_for_each(|column| column.skip(&mut reader))?;
            let values = reader.rest();
            // The intervals hold different values of the column, so at most one has keys with this prefix.
            let found = intervals.get(intervals.partition_point(|interval| &interval.end[..] <= values));
            let found = found.filter(|interval| &interval.start[..] <= values || interval.start.starts_with(values));
            // Only the end of a row comparison can reach beyond the prefix.
            window = window.zip(found).and_then(|(window, interval)| {
                window.within(interval.start.strip_prefix(values), interval.end.strip_prefix(values))
            });
        }
        Ok(window)
    }
}

/// The limits of the bytes that may follow a prefix. The start is included, and the end is not.
#[derive(Clone, Copy)]
struct Window<'a> {
    start: Option<&'a [u8]>,
    end: Option<&'a [u8]>,
}

impl<'a> Window<'a> {
    /// Narrows the window. Returns `None` if nothing remains.
    fn within(self, start: Option<&'a [u8]>, end: Option<&'a [u8]>) -> Option<Self> {
        let start = self.start.max(start);
        let end = self.end.into_iter().chain(end).min();
        (end.is_none() || start < end).then_some(Self { start, end })
    }
}

/// Evaluates and intersects the bounds that begin at the first of `columns`.
fn intersection(
    bounds: &[KeyBound<SearchKey>],
    columns: &[KeyColumn],
    row: &[Datum],
    cx: &Context,
) -> Result<Intervals> {
    let column = &columns[0];
    let mut between = Between::default();
    let mut sets = Vec::new();
    for bound in bounds {
        let (end, side) = match &bound.limit {
            KeyLimit::Lower(end) => (end, SearchEnd::Lower),
            KeyLimit::Upper(end) => (end, SearchEnd::Upper),
            KeyLimit::Within(restriction) => {
                let arguments = &mut |test: &Test<SearchKey>| test.argument.value.eval(row, cx).map(Some);
                sets.push(restriction.values(column.data_type, column.collator.as_ref(), cx.eval(), arguments)?);
                continue;
            }
        };
        let Some(end) = eval_end(end, side, columns, row, cx)? else { return Ok(Intervals::new()) };
        between.narrow(&end.values, end.included, side, columns)?;
    }
    if sets.is_empty() {
        return Ok(between.interval().into_iter().collect());
    }
    let has_only_sets = sets.len() == bounds.len();
    let values = ValueSet::intersection(sets);
    let mut intervals = Intervals::new();
    for span in values.spans() {
        cx.poll()?;
        let mut own = between.clone();
        for (bound, side) in [(&span.lower, SearchEnd::Lower), (&span.upper, SearchEnd::Upper)] {
            if let Bound::Included(value) | Bound::Excluded(value) = bound {
                own.narrow(std::slice::from_ref(value), matches!(bound, Bound::Included(_)), side, columns)?;
            }
        }
        intervals.extend(own.interval());
    }
    if has_only_sets && values.contains(&Datum::Null) {
        let mut null = Vec::new();
        column.encode(&Datum::Null, &mut null)?;
        intervals.push(null.clone()..successor(null));
    }
    intervals.sort_unstable_by(|a, b| a.start.cmp(&b.start));
    Ok(intervals)
}

/// The tightest of some ends, in the order of the keys.
#[derive(Clone, Default)]
struct Between {
    start: Option<Vec<u8>>,
    end: Option<Vec<u8>>,
}

impl Between {
    /// Adds an end with values for the first of `columns`.
    fn narrow(&mut self, values: &[Datum], included: bool, side: SearchEnd, columns: &[KeyColumn]) -> Result<()> {
        if values.is_empty() {
            return Ok(());
        }
        let mut key = Vec::with_capacity(32);
        columns.iter().zip(values).try_for_each(|(column, value)| column.encode(value, &mut key))?;
        let is_start = (side == SearchEnd::Lower) != columns[0].order.descending;
        let key = if included == is_start { key } else { successor(key) };
        match is_start {
            true => self.start = self.start.take().max(Some(key)),
            false => self.end = self.end.take().into_iter().chain([key]).min(),
        }
        Ok(())
    }

    /// Returns the keys between the ends, if there can be any. Their first column is never NULL.
    fn interval(self) -> Option<Interval> {
        let start = self.start.unwrap_or_else(|| vec![PRESENT]);
        let end = self.end.unwrap_or_else(|| vec![PRESENT + 1]);
        (start < end).then_some(start..end)
    }
}

/// Returns the first byte string after all that begin with some encoded columns.
fn successor(mut key: Vec<u8>) -> Vec<u8> {
    while key.pop_if(|byte| *byte == u8::MAX).is_some() {}
    *key.last_mut().expect("the marker of a column is at most 2") += 1;
    key
}

/// Evaluates one bound of a range. Returns `None` if no row can satisfy the bound.
fn eval_end(
    end: &RangeEnd<SearchKey>,
    side: SearchEnd,
    columns: &[KeyColumn],
    row: &[Datum],
    cx: &Context,
) -> Result<Option<RangeEnd<Datum>>> {
    let mut values = Row::with_capacity(end.values.len());
    let is_lower = side == SearchEnd::Lower;
    for (key, column) in end.values.iter().zip(columns) {
        let place = match key.value.eval(row, cx)? {
            Datum::Null => None,
            value if key.foreign => {
                let value = equivalent_local_time(&value, column.data_type, cx.eval()).unwrap_or(value);
                Some(place(&value, column.data_type, side, cx.eval()))
            }
            value => Some(Place::At(value)),
        };
        let (last, included) = match place {
            Some(Place::At(value)) => {
                values.push(value);
                continue;
            }
            // `(a, b) > (1, NULL)` is true where `a > 1`, and else not known.
            None => (None, false),
            Some(Place::Above(value)) => (Some(value), !is_lower),
            Some(Place::Below(value)) => (Some(value), is_lower),
            Some(Place::First) => (None, is_lower),
            Some(Place::Last) => (None, !is_lower),
        };
        values.extend(last);
        return Ok((included || !values.is_empty()).then_some(RangeEnd { values, included }));
    }
    Ok(Some(RangeEnd { values, included: end.included }))
}

/// The keys that begin with some bytes.
pub(super) fn with_prefix(prefix: Vec<u8>) -> KeyRange {
    if prefix.is_empty() { KeyRange::ALL } else { KeyRange::prefix(prefix.into()) }
}

/// The lower bound behind every key that begins with `prefix`.
pub(super) fn after(prefix: Bytes) -> Bound<Bytes> {
    match KeyRange::prefix(prefix).upper {
        Bound::Excluded(end) => Bound::Included(end),
        // Only 0xFF bytes: impossible behind the marker of a column, which is at most 2.
        other => other,
    }
}
