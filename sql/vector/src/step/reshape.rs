//! Splitting and dissolving the cells that are due.
//!
//! Reshaping makes only inner cells due. A leaf that it overfills waits for its next pending row, so every series of steps ends.

use alluvium_base::error::Result;
use alluvium_base::store::Direction;

use super::{STEP_ROWS, Stepper};
use crate::format::keys::{self, Kind, ROOT};
use crate::format::{Prefix, State};
use crate::index::Point;
use crate::math::{Centre, Points, cluster};

/// The maximum number of leaves that one leaf splits into.
const MAX_PIECES: usize = 16;
/// The factor by which the number of leaves must grow before a new anchor is created. An anchor is the centre for the
/// codes of pending entries.
const ANCHOR_GROWTH: u32 = 4;

impl Stepper<'_> {
    /// Splits or dissolves the first cluster that is marked for reshaping. Returns false if there is none.
    pub(super) fn reshape(&mut self) -> Result<bool> {
        let mut marks = self.statement.scan(self.index.tree, Kind::Due.range(), Direction::Forward)?;
        if !marks.advance()? {
            return Ok(false);
        }
        let (prefix, cell) = keys::split_due(marks.key()).ok_or_else(|| self.index.damaged("mark of a cell"))?;
        if self.cells(&prefix).is_due(cell)? {
            let is_leaf = self.cells(&prefix).state(cell)?.level == 0;
            if if is_leaf { self.reshape_leaf(&prefix, cell)? } else { self.split_inner(&prefix, cell)? } {
                self.review_inner(&prefix)?;
            } else {
                self.caches.clear();
                self.writes.clear();
                self.cells(&prefix).update(cell, State::make_room)?;
            }
        }
        self.writes.insert(marks.key().to_vec(), None);
        Ok(true)
    }

    /// Splits or dissolves a leaf, and places its rows again. Returns false if an index expression fails for one of the
    /// rows, or if the rows are indistinguishable.
    fn reshape_leaf(&mut self, prefix: &Prefix, cell: u32) -> Result<bool> {
        let members = self.cells(prefix).members(cell)?;
        let members: Vec<&[u8]> = members.iter().map(|key| &key[..]).collect();
        let state = self.cells(prefix).state(cell)?;
        let mut centres = Vec::new();
        if state.postings > state.limit {
            centres = self.train(prefix, cell, &members)?;
            if centres.len() < 2 {
                return Ok(false);
            }
        }
        let mut cells = self.cells(prefix);
        let new = centres.iter().map(|centre| cells.create(centre, 0)).collect::<Result<Vec<_>>>()?;
        if cell == ROOT { cells.set_root(new.clone(), 0) } else { cells.replace(cell, &new) }?;
        for keys in members.chunks(STEP_ROWS) {
            let Ok(rows) = self.read_rows(keys)?.into_iter().collect::<Result<Vec<_>>>() else { return Ok(false) };
            self.place_all(&keys.iter().copied().zip(rows).collect::<Vec<_>>(), Some((prefix, cell)))?;
        }
        let mut cells = self.cells(prefix);
        new.into_iter().try_for_each(|leaf| cells.update(leaf, State::make_room))?;
        cells.delete_empty_leaves()?;
        Ok(true)
    }

    /// Computes the centres of the leaves that a leaf splits into. It trains on the rows for which this leaf is the
    /// nearest cell, if there are enough of them.
    fn train(&mut self, prefix: &Prefix, cell: u32, members: &[&[u8]]) -> Result<Vec<Centre>> {
        let sizes = self.index.sizes;
        let width = self.index.width();
        let pieces = (members.len() / (2 * sizes.leaf_rows)).clamp(2, MAX_PIECES);
        let mut random = self.cells(prefix).random()?;
        let sample = random.sample(members, self.cells(prefix).sample_size().min(MAX_PIECES * sizes.most_postings));
        let mut all = Points::with_capacity(width, sample.len());
        let mut own = Points::with_capacity(width, 0);
        for (key, row) in sample.iter().zip(self.read_rows(&sample)?) {
            if let Ok(Some((row_prefix, Point::Coded(point)))) = row
                && row_prefix == *prefix
            {
                all.push(&point);
                if self.nearest_leaf(key)? == Some(cell) {
                    own.push(&point);
                }
            }
        }
        let centres = if 8 * own.len() >= all.len() { cluster(&own, pieces, &mut random)? } else { Vec::new() };
        if centres.len() < 2 { cluster(&all, pieces, &mut random) } else { Ok(centres) }
    }

    /// Splits an inner cluster, or rebuilds the root. Returns false if the children cannot be separated into groups.
    fn split_inner(&mut self, prefix: &Prefix, cell: u32) -> Result<bool> {
        let mut cells = self.cells(prefix);
        let children = cells.children(cell)?;
        let level = cells.state(cell)?.level - 1;
        if cell == ROOT {
            return cells.set_root(children, level).map(|()| true);
        }
        let Some(new) = cells.group(&children, level)? else { return Ok(false) };
        cells.replace(cell, &new).map(|()| true)
    }

    /// Marks the inner clusters that have become too large. If the prefix has grown enough, the root's centre becomes
    /// the anchor against which pending entries are quantized.
    fn review_inner(&mut self, prefix: &Prefix) -> Result<()> {
        for cell in self.cells(prefix).changed_cells() {
            let state = self.cells(prefix).state(cell)?;
            if state.level > 0 && state.postings > state.limit {
                self.mark_due(prefix, cell);
            }
        }
        let leaves = self.cells(prefix).totals()?.leaves;
        if leaves > self.header.anchor_leaves.saturating_mul(ANCHOR_GROWTH) {
            let centre = self.cells(prefix).centre(ROOT)?;
            self.header.anchor = self.header.anchor.saturating_add(1);
            self.header.anchor_leaves = leaves;
            self.writes.insert(keys::anchor(self.header.anchor), Some(centre.stored().clone()));
        }
        Ok(())
    }
}
