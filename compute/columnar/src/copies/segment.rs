//! Rows of a table in key order, by column.

use std::ops::Bound;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{Direction, KeyRange, Statement, Store};
use alluvium_catalog::Table;
use alluvium_executor::table::RowCodec;
use alluvium_types::Row;
use arrow::array::{Array, ArrayBuilder, ArrayRef, AsArray, BinaryArray, BinaryBuilder};
use arrow::datatypes::DataType;
use bytes::Bytes;

use crate::columns::bounds::bounds;
use crate::columns::forms::ColumnBuilder;
use crate::columns::packed::Column;
use crate::copies::cache::{CachedColumn, ColumnCache};
use crate::copies::layout::{Layout, refused};

/// The maximum number of rows in a segment. It is lower in tests, which would otherwise need large tables to get
/// several segments.
pub(crate) const SEGMENT_ROWS: usize = if cfg!(test) { 4_096 } else { 65_536 };
/// The size of keys and variable-length values at which a segment is closed early. The limit exists because segments
/// are built in memory.
pub(crate) const SEGMENT_BYTES: usize = 16 << 20;

/// Ends of a range of keys.
pub(crate) type Range = (Bound<Bytes>, Bound<Bytes>);

/// Rows of a table in key order, stored by column. A segment is immutable and never empty.
pub(crate) struct Segment {
    pub(crate) rows: usize,
    pub(crate) first_key: Bytes,
    pub(crate) last_key: Bytes,
    /// The keys of the rows. Scans do not read them, so they are the first to be evicted.
    keys: Arc<CachedColumn>,
    /// The columns, in the order of the copy's layout.
    pub(crate) columns: Vec<Arc<CachedColumn>>,
    /// The minimum and maximum of each column. They have the Arrow type that the column has in this segment.
    pub(crate) bounds: Vec<ArrayRef>,
    /// The size of the segment when all of it is in memory.
    pub(crate) bytes: usize,
}

impl Segment {
    /// A segment of packed columns. `keys`: ascending.
    pub(crate) fn new(
        cache: &Arc<ColumnCache>,
        mut keys: BinaryArray,
        columns: Vec<Column>,
        bounds: Vec<ArrayRef>,
    ) -> Result<Arc<Segment>> {
        let rows = keys.len();
        let [first_key, last_key] = [0, rows - 1].map(|row| Bytes::copy_from_slice(keys.value(row)));
        keys.shrink_to_fit();
        let keys = cache.insert(Column::Plain(Arc::new(keys)), DataType::Binary)?;
        let columns = columns.into_iter().zip(&bounds).map(|(column, of)| cache.insert(column, of.data_type().clone()));
        let columns = columns.collect::<Result<Vec<_>>>()?;
        let bytes = keys.bytes + columns.iter().map(|column| column.bytes).sum::<usize>();
        Ok(Arc::new(Segment { rows, first_key, last_key, keys, columns, bounds, bytes }))
    }

    /// Builds a segment by compressing the column arrays one at a time.
    pub(crate) fn pack(
        cache: &Arc<ColumnCache>,
        keys: BinaryArray,
        arrays: impl Iterator<Item = Result<ArrayRef>>,
    ) -> Result<Arc<Segment>> {
        let packed = arrays.map(|array| {
            let array = array?;
            let mut bounds = bounds(&array).map_err(|error| {
                SqlError::internal(format!("cannot compute the minimum and maximum of a column: {error}"))
            })?;
            bounds.shrink_to_fit();
            Ok((Column::new(array), bounds))
        });
        let (columns, bounds) = packed.collect::<Result<_>>()?;
        Segment::new(cache, keys, columns, bounds)
    }

    /// The rows' keys, ascending.
    pub(crate) fn keys(&self) -> Result<BinaryArray> {
        match &*self.keys.get()? {
            Column::Plain(keys) => Ok(keys.as_binary().clone()),
            _ => unreachable!("keys are not packed"),
        }
    }

    /// Returns the memory that the segment currently takes.
    pub(crate) fn resident_bytes(&self) -> usize {
        self.columns.iter().chain([&self.keys]).map(|column| column.resident_bytes()).sum()
    }

    /// Returns the ranges of rows whose keys are in `ranges`, which must be ascending and disjoint. No returned range
    /// is empty.
    pub(crate) fn rows_within(&self, ranges: &[Range]) -> Result<Vec<std::ops::Range<usize>>> {
        let ranges = &ranges[ranges.partition_point(|range| is_above(&self.first_key, range))..];
        let ranges = &ranges[..ranges.partition_point(|range| !is_below(&self.last_key, range))];
        match ranges {
            [] => return Ok(Vec::new()),
            [range] if !is_below(&self.first_key, range) && !is_above(&self.last_key, range) => {
                return Ok(std::iter::once(0..self.rows).collect());
            }
            _ => {}
        }
        let keys = self.keys()?;
        let mut end = 0;
        let rows = ranges.iter().map(|range| {
            let begin = gallop(&keys, end, |key| is_below(key, range));
            end = gallop(&keys, begin, |key| !is_above(key, range));
            begin..end
        });
        Ok(rows.filter(|rows| !rows.is_empty()).collect())
    }
}

fn is_below(key: &[u8], range: &Range) -> bool {
    let (lower, _) = range;
    match lower {
        Bound::Included(lower) => key < &lower[..],
        Bound::Excluded(lower) => key <= &lower[..],
        Bound::Unbounded => false,
    }
}

fn is_above(key: &[u8], range: &Range) -> bool {
    let (_, upper) = range;
    match upper {
        Bound::Included(upper) => key > &upper[..],
        Bound::Excluded(upper) => key >= &upper[..],
        Bound::Unbounded => false,
    }
}

/// The first row from `low` on whose key is not `skipped`. Exponential search, as that row is usually near.
fn gallop(keys: &BinaryArray, mut low: usize, skipped: impl Fn(&[u8]) -> bool) -> usize {
    let mut high = low;
    let mut step = 1;
    while high < keys.len() && skipped(keys.value(high)) {
        low = high + 1;
        high = keys.len().min(high + step);
        step *= 2;
    }
    while low < high {
        let middle = low.midpoint(high);
        if skipped(keys.value(middle)) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    low
}

/// A table, with the statement through which its rows are read.
#[derive(Clone, Copy)]
pub(crate) struct VisibleTable<'a> {
    pub(crate) statement: &'a Statement,
    pub(crate) table: &'a Table,
}

/// Turns rows into segments, in key order.
pub(crate) struct SegmentWriter<'t> {
    statement: &'t Statement,
    table: &'t Table,
    layout: &'t Layout,
    codec: RowCodec,
    /// The columns of the table that are read, each once.
    positions: Vec<usize>,
    row: Row,
    filling: Filling,
    segments: Vec<Arc<Segment>>,
    room_bytes: usize,
    /// The store that tells whether the table has been dropped, if no lock prevents that.
    store: Option<&'t dyn Store>,
}

#[derive(Default)]
struct Filling {
    keys: BinaryBuilder,
    builders: Vec<ColumnBuilder>,
    /// The size of the keys and of the variable-length values.
    bytes: usize,
}

impl<'t> SegmentWriter<'t> {
    /// Creates a writer that reads at the snapshot of `statement`. The segments may take `room_bytes` in total.
    pub(crate) fn new(source: VisibleTable<'t>, layout: &'t Layout, room_bytes: usize) -> SegmentWriter<'t> {
        let VisibleTable { statement, table } = source;
        let codec = RowCodec::new(table);
        let filling = Filling::default();
        let mut positions: Vec<usize> = layout.columns.iter().map(|column| column.position).collect();
        positions.dedup();
        Self {
            statement,
            table,
            layout,
            codec,
            positions,
            row: Row::new(),
            filling,
            segments: Vec::new(),
            room_bytes,
            store: None,
        }
    }

    /// Makes the writer fail once the table has been dropped, truncated or rewritten, and its pages have been freed.
    pub(crate) fn while_in(self, store: Option<&'t dyn Store>) -> SegmentWriter<'t> {
        SegmentWriter { store, ..self }
    }

    /// Adds the table's rows of a range of keys, which lies above those added before.
    pub(crate) fn read(&mut self, range: &Range) -> Result<()> {
        self.statement.interrupt().check()?;
        if let (Bound::Included(key), Bound::Included(last)) = range
            && key == last
        {
            return self.statement.get(self.table.tree, key)?.map_or(Ok(()), |value| self.push(key, &value));
        }
        let (lower, upper) = range.clone();
        let mut cursor = self.statement.scan(self.table.tree, KeyRange { lower, upper }, Direction::Forward)?;
        while cursor.advance()? {
            self.statement.interrupt().check()?;
            self.push(cursor.key(), cursor.value())?;
        }
        Ok(())
    }

    pub(crate) fn finish(mut self) -> Result<Vec<Arc<Segment>>> {
        self.end_segment()?;
        Ok(self.segments)
    }

    fn push(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        let Layout { columns, types, .. } = self.layout;
        let filling = &mut self.filling;
        self.row.clear();
        self.codec.decode(value, &self.positions, self.statement, &mut self.row)?;
        if filling.keys.is_empty() {
            filling.builders = types.iter().map(|of| ColumnBuilder::new(of.data_type)).collect();
        }
        let mut at = 0;
        let mut path_bytes = 0;
        for (builder, column) in filling.builders.iter_mut().zip(columns) {
            at += usize::from(self.positions[at] != column.position);
            filling.bytes += match &column.path {
                None => builder.push(&self.row[at])?,
                Some(path) => {
                    // Any number of paths may lead to one long value.
                    if path_bytes > SEGMENT_BYTES {
                        return Err(refused("the values extracted from a row's JSON paths are too large"));
                    }
                    let found = path.value_in(&self.row[at])?;
                    builder.push(&found).inspect(|bytes| path_bytes += bytes)?
                }
            };
        }
        filling.keys.append_value(key);
        filling.bytes += key.len();
        if filling.keys.len() == SEGMENT_ROWS || filling.bytes >= SEGMENT_BYTES {
            self.end_segment()?;
        }
        Ok(())
    }

    fn end_segment(&mut self) -> Result<()> {
        if self.filling.keys.is_empty() {
            return Ok(());
        }
        let name = &self.table.name;
        if self.store.is_some_and(|store| store.is_freed(self.table.tree).unwrap_or(false)) {
            return Err(SqlError::new(
                SqlState::UNDEFINED_TABLE,
                format!("table {name} has been dropped or rewritten"),
            ));
        }
        // The other half of the entries is for the copies that this one will replace or evict.
        if (self.segments.len() + 1) * (self.layout.columns.len() + 1) > self.layout.cache.max_entries() / 2 {
            return Err(refused(format!(
                "the columnar copy of table {name} has too many segments for --columnar-memory"
            )));
        }
        let Filling { mut keys, builders, .. } = std::mem::take(&mut self.filling);
        let arrays = builders.into_iter().map(|builder| Ok(builder.finish()));
        let segment = Segment::pack(&self.layout.cache, keys.finish(), arrays)?;
        self.room_bytes = self.room_bytes.checked_sub(segment.bytes).ok_or_else(|| {
            refused(format!("the columnar copy of table {} exceeds --columnar-disk", self.table.name))
        })?;
        self.segments.push(segment);
        Ok(())
    }
}
