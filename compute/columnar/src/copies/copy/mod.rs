//! A table's copy by column, as of one snapshot.
//!
//! ```text
//!   segments   [ a … f ][ g … m ][ n … z ]     the table when they were built; changed rows are masked
//!   patches    [ b h k x ][ c k ]              changed rows as they were read later; masked again when they change again
//! ```
//!
//! Every row of the table is live in exactly one segment or patch. Patching costs as much as has changed, and a scan reads patches like
//! any segment. Small patches are merged like the runs of an LSM tree, and compaction merges them into the segments.

#[cfg(test)]
mod tests;

use std::ops::Bound;
use std::sync::Arc;

use alluvium_base::error::Result;
use bytes::Bytes;

use crate::copies::layout::Layout;
use crate::copies::masked::{Masked, merge};
use crate::copies::segment::{Range, SEGMENT_BYTES, SEGMENT_ROWS, Segment, SegmentWriter, VisibleTable};

/// A segment is rebuilt when more than 1 / `REBUILT_FROM` of its rows have changed.
const REBUILT_FROM: usize = 32;

/// The columnar copy of a table, as of one snapshot. A clone shares all values.
#[derive(Clone)]
pub(crate) struct TableCopy {
    pub(crate) layout: Arc<Layout>,
    /// The segments in key order. Their key ranges do not overlap.
    pub(crate) segments: Vec<Masked>,
    /// The patches, which hold the changed rows, oldest first. Each has live rows.
    pub(crate) patches: Vec<Masked>,
}

impl TableCopy {
    pub(crate) fn new(layout: impl Into<Arc<Layout>>, segments: Vec<Arc<Segment>>) -> TableCopy {
        let segments = segments.into_iter().map(Masked::whole).collect();
        TableCopy { layout: layout.into(), segments, patches: Vec::new() }
    }

    /// Reads the columns of all rows at a transaction's snapshot.
    pub(crate) fn read(source: VisibleTable<'_>, layout: Layout, limit_bytes: usize) -> Result<TableCopy> {
        let mut writer = SegmentWriter::new(source, &layout, limit_bytes);
        writer.read(&(Bound::Unbounded, Bound::Unbounded))?;
        let segments = writer.finish()?;
        Ok(TableCopy::new(layout, segments))
    }

    /// Iterates over the copy's base segments and its patches, which hold the rows changed since.
    pub(crate) fn all(&self) -> impl Iterator<Item = &Masked> {
        self.segments.iter().chain(&self.patches)
    }

    pub(crate) fn rows(&self) -> usize {
        self.all().map(|masked| masked.live_rows).sum()
    }

    /// Returns the size of the copy when all of it is in memory.
    pub(crate) fn bytes(&self) -> usize {
        self.all().map(|masked| masked.segment.bytes).sum()
    }

    /// Returns the size of the table column at `position`, including its `jsonb` paths.
    pub(crate) fn column_bytes(&self, position: usize) -> usize {
        let columns = self.all().flat_map(|masked| self.layout.columns.iter().zip(&masked.segment.columns));
        columns.filter(|(id, _)| id.position == position).map(|(_, column)| column.bytes).sum()
    }

    /// Returns the number of rows added by patches or the number marked obsolete in the base segments, whichever is
    /// larger.
    pub(crate) fn changed_rows(&self) -> usize {
        changed_rows(&self.segments, &self.patches)
    }

    /// Returns the keys of the rows added by patches or marked obsolete in the base segments. A key may appear twice.
    pub(crate) fn changed_keys(&self) -> Result<Vec<Bytes>> {
        let masked = self.segments.iter().filter(|masked| masked.dead_rows() > 0).map(|masked| (masked, false));
        let mut changed = Vec::new();
        for (masked, is_live) in masked.chain(self.patches.iter().map(|patch| (patch, true))) {
            let keys = masked.segment.keys()?;
            let rows = (0..masked.segment.rows).filter(|row| masked.is_live(*row) == is_live);
            changed.extend(rows.map(|row| Bytes::copy_from_slice(keys.value(row))));
        }
        Ok(changed)
    }

    /// Returns a columnar copy in which the rows of `ranges` have been reread from `source`. The ranges must be
    /// ascending and disjoint.
    pub(crate) fn patched(self: &Arc<Self>, source: VisibleTable<'_>, ranges: &[Range]) -> Result<Arc<TableCopy>> {
        if ranges.is_empty() {
            return Ok(self.clone());
        }
        // The cache's limits bound patches.
        let mut writer = SegmentWriter::new(source, &self.layout, usize::MAX);
        ranges.iter().try_for_each(|range| writer.read(range))?;
        self.replaced(ranges, writer.finish()?).map(Arc::new)
    }

    /// The copy with `rows` instead of those in `ranges`.
    fn replaced(&self, ranges: &[Range], rows: Vec<Arc<Segment>>) -> Result<TableCopy> {
        let mut copy = self.clone();
        copy.segments.iter_mut().try_for_each(|masked| masked.remove(ranges))?;
        copy.remove_from_patches(ranges)?;
        copy.patches.extend(rows.into_iter().map(Masked::whole));
        while let [.., older, newer] = &copy.patches[..]
            && older.live_rows <= 2 * newer.live_rows
            && older.live_rows + newer.live_rows <= SEGMENT_ROWS
            && older.segment.bytes + newer.segment.bytes <= SEGMENT_BYTES
        {
            let both = copy.patches.split_off(copy.patches.len() - 2);
            copy.patches.extend(merge(&both, &self.layout)?.into_iter().map(Masked::whole));
        }
        Ok(copy)
    }

    fn remove_from_patches(&mut self, ranges: &[Range]) -> Result<()> {
        self.patches.iter_mut().try_for_each(|patch| patch.remove(ranges))?;
        self.patches.retain(|patch| patch.live_rows > 0);
        Ok(())
    }

    /// Returns a copy in which the segments with many changed rows are rebuilt.
    pub(crate) fn compacted(&self) -> Result<TableCopy> {
        self.rebuilt(|rows| rows / REBUILT_FROM)
    }

    /// Returns a copy whose segments hold only live rows.
    pub(crate) fn without_dead_rows(&self) -> Result<TableCopy> {
        self.rebuilt(|_| 0)
    }

    /// Rebuilds each segment that has too many changed rows. `tolerated` maps a segment's size to the number allowed.
    fn rebuilt(&self, tolerated: impl Fn(usize) -> usize) -> Result<TableCopy> {
        let mut copy = TableCopy { layout: self.layout.clone(), segments: Vec::new(), patches: self.patches.clone() };
        let mut rebuilt = Vec::new();
        // A segment owns the keys up to the next one; the first one also those before it. An empty table has one such range, too.
        let begin = |at: usize| self.segments.get(at).filter(|_| at > 0).map(|masked| masked.segment.first_key.clone());
        for at in 0..self.segments.len().max(1) {
            let own = self.segments.get(at..=at).unwrap_or_default();
            let range = [(
                begin(at).map_or(Bound::Unbounded, Bound::Included),
                begin(at + 1).map_or(Bound::Unbounded, Bound::Excluded),
            )];
            let patches = self.patches.iter().filter_map(|patch| patch.within(&range).transpose());
            let patches = patches.collect::<Result<Vec<_>>>()?;
            if changed_rows(own, &patches) > own.first().map_or(0, |own| tolerated(own.segment.rows)) {
                copy.segments.extend(merge(&[own, &patches].concat(), &self.layout)?.into_iter().map(Masked::whole));
                rebuilt.extend(range);
            } else {
                copy.segments.extend_from_slice(own);
            }
        }
        copy.remove_from_patches(&rebuilt)?;
        // A few live rows must not keep a large patch.
        let sparse: Vec<Masked> = copy.patches.extract_if(.., |patch| patch.dead_rows() > patch.live_rows).collect();
        copy.patches.extend(merge(&sparse, &self.layout)?.into_iter().map(Masked::whole));
        Ok(copy)
    }
}

fn changed_rows(segments: &[Masked], patches: &[Masked]) -> usize {
    segments.iter().map(Masked::dead_rows).sum::<usize>().max(patches.iter().map(|patch| patch.live_rows).sum())
}
