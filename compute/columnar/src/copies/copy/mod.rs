//! A table's copy by column, as of one snapshot.
//!
//! ```text
//!   segments   [ a … f ][ g … m ][ n … z ]     the table when they were built; changed rows are masked
//!   patches    [ b h k x ][ c k ]              changed rows as they were read later; masked again when they change again
//! ```
//!
//! Every row of the table is live in exactly one segment or patch. Patching costs as much as has changed, and a scan reads patches like
//! any segment. Small patches are merged like the runs of an LSM tree, and compaction merges them into the segments.

mod compaction;
#[cfg(test)]
mod tests;

use std::ops::Bound;
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::Store;
use bytes::Bytes;

use crate::copies::layout::Layout;
use crate::copies::masked::{Masked, merge};
use crate::copies::segment::{Range, SEGMENT_BYTES, SEGMENT_ROWS, Segment, SegmentWriter, VisibleTable};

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

    /// Reads the columns of all rows at a transaction's snapshot. If `store` is given, the reading ends when the table is gone from it.
    pub(crate) fn read(
        source: VisibleTable<'_>,
        layout: Layout,
        limit_bytes: usize,
        store: Option<&dyn Store>,
    ) -> Result<TableCopy> {
        let mut writer = SegmentWriter::new(source, &layout, limit_bytes).while_in(store);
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

    /// Returns the number of entries that the copy has in the column cache.
    pub(crate) fn cached_columns(&self) -> usize {
        // Each segment also has a column of keys.
        (self.segments.len() + self.patches.len()) * (self.layout.columns.len() + 1)
    }

    /// Returns the size of the table column at `position`, including its `jsonb` paths.
    pub(crate) fn column_bytes(&self, position: usize) -> usize {
        let columns = self.all().flat_map(|masked| self.layout.columns.iter().zip(&masked.segment.columns));
        columns.filter(|(id, _)| id.position == position).map(|(_, column)| column.bytes).sum()
    }

    /// Returns the number of rows added by patches or the number marked obsolete in the base segments, whichever is
    /// larger.
    pub(crate) fn changed_rows(&self) -> usize {
        let added: usize = self.patches.iter().map(|patch| patch.live_rows).sum();
        added.max(self.segments.iter().map(Masked::dead_rows).sum())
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
}
