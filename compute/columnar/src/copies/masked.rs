//! Segments with a mask of the rows that are still current, and merging these rows into new segments.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use arrow::array::{Array, BinaryArray, BooleanBufferBuilder};
use arrow::buffer::BooleanBuffer;
use arrow::compute::interleave;

use crate::columns::forms::{common_form, converted, narrowed};
use crate::columns::packed::Rows;
use crate::columns::values::compacted;
use crate::copies::layout::Layout;
use crate::copies::segment::{Range, SEGMENT_BYTES, SEGMENT_ROWS, Segment};

/// A segment with a mask of the rows that are still current. It is cheap to clone.
#[derive(Clone)]
pub(crate) struct Masked {
    pub(crate) segment: Arc<Segment>,
    /// The mask of the live rows, or `None` if all rows are live.
    pub(crate) live: Option<BooleanBuffer>,
    pub(crate) live_rows: usize,
}

impl Masked {
    pub(crate) fn whole(segment: Arc<Segment>) -> Masked {
        Masked { live: None, live_rows: segment.rows, segment }
    }

    pub(crate) fn dead_rows(&self) -> usize {
        self.segment.rows - self.live_rows
    }

    pub(crate) fn is_live(&self, row: usize) -> bool {
        self.live.as_ref().is_none_or(|live| live.value(row))
    }

    /// Masks the rows whose keys are in `ranges`, which ascend.
    pub(crate) fn remove(&mut self, ranges: &[Range]) -> Result<()> {
        if let Some(within) = self.mask_of(ranges)? {
            self.keep(!&within);
        }
        Ok(())
    }

    /// Only the rows whose keys are in `ranges`, which ascend; none if there are no such rows.
    pub(crate) fn within(&self, ranges: &[Range]) -> Result<Option<Masked>> {
        let Some(within) = self.mask_of(ranges)? else { return Ok(None) };
        let mut part = self.clone();
        part.keep(within);
        Ok((part.live_rows > 0).then_some(part))
    }

    /// Returns the number of live rows whose keys are in `ranges`, which ascend.
    pub(crate) fn live_rows_within(&self, ranges: &[Range]) -> Result<usize> {
        let count = |rows: &std::ops::Range<usize>| {
            self.live.as_ref().map_or(rows.len(), |live| live.slice(rows.start, rows.len()).count_set_bits())
        };
        Ok(self.segment.rows_within(ranges)?.iter().map(count).sum())
    }

    fn mask_of(&self, ranges: &[Range]) -> Result<Option<BooleanBuffer>> {
        let within = self.segment.rows_within(ranges)?;
        if within.is_empty() {
            return Ok(None);
        }
        let mut mask = BooleanBufferBuilder::new(self.segment.rows);
        for rows in within {
            mask.append_n(rows.start - mask.len(), false);
            mask.append_n(rows.len(), true);
        }
        mask.append_n(self.segment.rows - mask.len(), false);
        Ok(Some(mask.finish()))
    }

    fn keep(&mut self, rows: BooleanBuffer) {
        let live = match &self.live {
            Some(live) => live & &rows,
            None => rows,
        };
        self.live_rows = live.count_set_bits();
        self.live = (self.dead_rows() > 0).then_some(live);
    }
}

/// New segments with the live rows of `sources`, in key order. No key may be live in two of them. Reads no pages.
pub(crate) fn merge(sources: &[Masked], layout: &Layout) -> Result<Vec<Arc<Segment>>> {
    let mut sources: Vec<&Masked> = sources.iter().filter(|source| source.live_rows > 0).collect();
    if let [Masked { segment, live: None, .. }] = &sources[..] {
        return Ok(vec![segment.clone()]);
    }
    let mut merged = Vec::new();
    let mut next_rows = vec![0; sources.len()];
    sources.sort_by_key(|source| &source.segment.first_key);
    let rows: usize = sources.iter().map(|source| source.live_rows).sum();
    let bytes: usize = sources.iter().map(|source| source.segment.bytes / source.segment.rows * source.live_rows).sum();
    let rows_each = rows.div_ceil(rows.div_ceil(SEGMENT_ROWS).max(bytes / SEGMENT_BYTES).max(1));
    for _ in (0..rows).step_by(rows_each.max(1)) {
        merged.push(merge_next(&sources, &mut next_rows, rows_each, layout)?);
    }
    Ok(merged)
}

/// Merges the next `count` rows in key order into a new segment. `next_rows` holds the position in each source, and is
/// advanced. `sources` must be sorted by first key.
fn merge_next(sources: &[&Masked], next_rows: &mut [usize], count: usize, layout: &Layout) -> Result<Arc<Segment>> {
    // The sources that may have such keys, and the chosen rows: a place in `open`, and a row counted from that source's next one.
    let mut open: Vec<(usize, BinaryArray)> = Vec::new();
    let mut chosen: Vec<(usize, usize)> = Vec::new();
    for (at, (source, &next)) in sources.iter().zip(&*next_rows).enumerate() {
        if chosen.get(count - 1).is_some_and(|(of, row)| open[*of].1.value(*row) < &source.segment.first_key[..]) {
            break;
        }
        let left = source.segment.rows - next;
        let before = chosen.len();
        chosen.extend((0..left).filter(|row| source.is_live(next + row)).map(|row| (open.len(), row)));
        if chosen.len() > before {
            open.push((at, source.segment.keys()?.slice(next, left)));
            // Two sorted runs, which the stable sort merges in linear time.
            chosen.sort_by_key(|(of, row)| open[*of].1.value(*row));
            chosen.truncate(count);
        }
    }
    let mut taken = vec![0; open.len()];
    chosen.iter().for_each(|(of, row)| taken[*of] = row + 1);
    let failed = |error: &dyn std::fmt::Display| {
        SqlError::internal(format!("could not merge segments of a table's columnar copy: {error}"))
    };
    let arrays = layout.types.iter().map(|of| of.data_type).enumerate().map(|(column, of)| {
        let form = common_form(of, open.iter().map(|(at, _)| &sources[*at].segment.bounds[column]));
        let parts = open.iter().zip(&taken).map(|((at, _), length)| {
            let rows = Rows { from: next_rows[*at], length: *length, passing: None };
            let part = sources[*at].segment.columns[column].get()?.read(rows).map_err(|error| failed(&error))?;
            converted(&part, of, &form)
        });
        let parts = parts.collect::<Result<Vec<_>>>()?;
        let parts: Vec<&dyn Array> = parts.iter().map(|part| &**part).collect();
        let array = interleave(&parts, &chosen).map_err(|error| failed(&error))?;
        // The value that needed a wider form may be gone.
        Ok(compacted(narrowed(array, of)))
    });
    let keys = BinaryArray::from_iter_values(chosen.iter().map(|(of, row)| open[*of].1.value(*row)));
    let segment = Segment::pack(&layout.cache, keys, arrays)?;
    open.iter().zip(taken).for_each(|((at, _), taken)| next_rows[*at] += taken);
    Ok(segment)
}
