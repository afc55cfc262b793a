//! Compaction of a table's copy: merging patches into the segments, and with each other.
//!
//! Updates all over a large table make patches that each span all segments. The rebuilding of one segment would then read every
//! patch. So patches that overlap deeply are merged into narrower ones first, like the runs of a tiered LSM tree.

use std::ops::{Bound, RangeInclusive};

use alluvium_base::error::Result;

use super::TableCopy;
use crate::copies::masked::{Masked, merge};

/// A segment is rebuilt when more than 1 / `REBUILT_FROM` of its rows have changed.
pub(super) const REBUILT_FROM: usize = 32;
/// The number of overlapping patches of similar width that are merged.
pub(super) const FAN_IN: usize = 8;
/// The width, in segments, below which patches are not merged with each other. Few such patches suffice to have the segments rebuilt.
const MIN_MERGED_WIDTH: usize = 2 * REBUILT_FROM;

/// A patch with the positions of the segments that own its first and its last key.
pub(super) type Spanned<'c> = (RangeInclusive<usize>, &'c Masked);

impl TableCopy {
    /// Returns a copy in which the segments with many changed rows are rebuilt.
    pub(crate) fn compacted(&self) -> Result<TableCopy> {
        self.with_narrower_patches()?.rebuilt(|rows| rows / REBUILT_FROM)
    }

    /// Returns a copy whose segments hold only live rows.
    pub(crate) fn without_dead_rows(&self) -> Result<TableCopy> {
        self.with_narrower_patches()?.rebuilt(|_| 0)
    }

    /// Returns the patches with their spans. A segment owns the keys up to the next one, and the first also those before it.
    pub(super) fn spanned_patches(&self) -> Vec<Spanned<'_>> {
        let owner =
            |key: &[u8]| self.segments.partition_point(|masked| *masked.segment.first_key <= *key).saturating_sub(1);
        self.patches
            .iter()
            .map(|patch| (owner(&patch.segment.first_key)..=owner(&patch.segment.last_key), patch))
            .collect()
    }

    /// Merges each cluster of overlapping patches of similar width that is [`FAN_IN`] patches deep on average.
    fn with_narrower_patches(&self) -> Result<TableCopy> {
        let width = |span: &RangeInclusive<usize>| span.end() + 1 - span.start();
        let tier = |span: &RangeInclusive<usize>| (width(span) / MIN_MERGED_WIDTH).checked_ilog(FAN_IN);
        let spanned = self.spanned_patches();
        let mut order: Vec<usize> = (0..spanned.len()).filter(|at| tier(&spanned[*at].0).is_some()).collect();
        order.sort_by_key(|at| (tier(&spanned[*at].0), *spanned[*at].0.start()));
        let mut is_merged = vec![false; spanned.len()];
        let mut patches = Vec::new();
        let mut rest = &order[..];
        while let Some(first) = rest.first().map(|at| &spanned[*at].0) {
            let mut end = *first.end();
            let mut widths = 0;
            let spans = rest.iter().map(|at| &spanned[*at].0);
            let members = spans.take_while(|span| {
                let is_member = tier(span) == tier(first) && *span.start() <= end;
                if is_member {
                    end = end.max(*span.end());
                    widths += width(span);
                }
                is_member
            });
            let (cluster, later) = rest.split_at(members.count());
            rest = later;
            if widths >= FAN_IN * width(&(*first.start()..=end)) {
                cluster.iter().for_each(|at| is_merged[*at] = true);
                let sources: Vec<Masked> = cluster.iter().map(|at| self.patches[*at].clone()).collect();
                patches.extend(merge(&sources, &self.layout)?.into_iter().map(Masked::whole));
            }
        }
        // The other patches keep their order, in which the newest are merged as they arrive.
        let others = self.patches.iter().zip(is_merged).filter(|(_, is_merged)| !is_merged);
        patches.extend(others.map(|(patch, _)| patch.clone()));
        Ok(TableCopy { layout: self.layout.clone(), segments: self.segments.clone(), patches })
    }

    /// Rebuilds each segment that has too many changed rows. `tolerated` maps a segment's size to the number allowed.
    fn rebuilt(&self, tolerated: impl Fn(usize) -> usize) -> Result<TableCopy> {
        let mut copy = TableCopy { layout: self.layout.clone(), segments: Vec::new(), patches: self.patches.clone() };
        let mut rebuilt = Vec::new();
        let mut ahead = self.spanned_patches();
        ahead.sort_by_key(|(span, _)| std::cmp::Reverse(*span.start()));
        let mut overlapping: Vec<Spanned<'_>> = Vec::new();
        let begin = |at: usize| self.segments.get(at).filter(|_| at > 0).map(|masked| masked.segment.first_key.clone());
        // An empty table has one range of keys, too.
        for at in 0..self.segments.len().max(1) {
            overlapping.retain(|(span, _)| span.contains(&at));
            overlapping.extend(std::iter::from_fn(|| ahead.pop_if(|(span, _)| span.contains(&at))));
            let own = self.segments.get(at..=at).unwrap_or_default();
            let range = [(
                begin(at).map_or(Bound::Unbounded, Bound::Included),
                begin(at + 1).map_or(Bound::Unbounded, Bound::Excluded),
            )];
            let added: usize =
                overlapping.iter().map(|(_, patch)| patch.live_rows_within(&range)).sum::<Result<_>>()?;
            let changed = added.max(own.first().map_or(0, Masked::dead_rows));
            if changed <= own.first().map_or(0, |own| tolerated(own.segment.rows)) {
                copy.segments.extend_from_slice(own);
                continue;
            }
            let patches = overlapping.iter().filter_map(|(_, patch)| patch.within(&range).transpose());
            let patches = patches.collect::<Result<Vec<_>>>()?;
            copy.segments.extend(merge(&[own, &patches].concat(), &self.layout)?.into_iter().map(Masked::whole));
            rebuilt.extend(range);
        }
        copy.remove_from_patches(&rebuilt)?;
        // A few live rows must not keep a large patch.
        let sparse: Vec<Masked> = copy.patches.extract_if(.., |patch| patch.dead_rows() > patch.live_rows).collect();
        copy.patches.extend(merge(&sparse, &self.layout)?.into_iter().map(Masked::whole));
        Ok(copy)
    }
}
