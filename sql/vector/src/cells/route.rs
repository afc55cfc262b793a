//! Routing: the cells whose centres are nearest to a target, found level by level from the root.

use alluvium_base::error::Result;
use alluvium_base::supervision;

use super::Cells;
use crate::format::keys::ROOT;
use crate::format::posting::{self, BLOCK_BYTES};
use crate::math::{Estimator, Target, kernels};

/// The leaves among which a row's two cells are chosen.
const PLACEMENT_CELLS: usize = 12;
/// The children that are estimated for each cell that is wanted.
const CHILDREN_PER_CELL: usize = 32;
/// The usual length of a row's key, for the number of blocks to read ahead.
const USUAL_KEY_BYTES: usize = 16;

/// The purpose of routing, which decides its effort.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Breadth {
    /// For a row or a cell. Only centres are read.
    Placement,
    /// For a search, which goes on to read the blocks.
    Search,
}

/// A child of an opened cell.
#[derive(Clone, Copy)]
struct Candidate {
    estimate: f32,
    /// One deviation less.
    least: f32,
    cell: u32,
}

impl Cells<'_> {
    /// The exact scores and numbers of about the nearest `count` cells of a level, nearest first. Fewer only if there are no more.
    pub(crate) fn nearest(
        &mut self,
        target: Target<'_>,
        level: u8,
        count: usize,
        breadth: Breadth,
    ) -> Result<Vec<(f32, u32)>> {
        match self.find_state(ROOT)? {
            None => Ok(Vec::new()),
            Some(root) => self.descend(target, (root.level, level), count, breadth),
        }
    }

    fn descend(
        &mut self,
        target: Target<'_>,
        (top, level): (u8, u8),
        count: usize,
        breadth: Breadth,
    ) -> Result<Vec<(f32, u32)>> {
        if level >= top {
            return Ok(vec![(target.score(&self.centre(ROOT)?.to_vec()), ROOT)]);
        }
        let sizes = self.index.sizes;
        let least = if breadth == Breadth::Search { sizes.root_children } else { sizes.root_children / 4 };
        let wanted = count.saturating_mul(CHILDREN_PER_CELL).max(least);
        let mut parents = wanted.div_ceil(sizes.inner_children);
        loop {
            let opened = self.descend(target, (top, level + 1), parents, breadth)?;
            let candidates = self.estimate_children(target, &opened)?;
            if opened.len() < parents || candidates.len() >= wanted / 2 {
                let postings = if level == 0 { sizes.most_postings } else { 2 * sizes.inner_children };
                let bytes = postings * posting::bytes(USUAL_KEY_BYTES, self.index.width());
                let blocks = if breadth == Breadth::Search { bytes.div_ceil(BLOCK_BYTES).min(postings) } else { 0 };
                return self.examine(target, candidates, count, blocks as u32);
            }
            parents = parents.saturating_mul(2);
        }
    }

    fn estimate_children(&mut self, target: Target<'_>, parents: &[(f32, u32)]) -> Result<Vec<Candidate>> {
        let (mut candidates, mut estimates) = (Vec::new(), Vec::new());
        for (_, parent) in parents {
            supervision::poll()?;
            let estimator = Estimator::new(target, &self.centre(*parent)?.to_vec());
            for block in self.blocks(*parent)? {
                estimator.estimate(&block, &mut estimates).ok_or_else(|| self.index.damaged("block"))?;
                for estimate in estimates.drain(..) {
                    let cell = posting::child(&block[estimate.key]).ok_or_else(|| self.index.damaged("block"))?;
                    candidates.push(Candidate {
                        estimate: estimate.score,
                        least: estimate.score - estimate.error,
                        cell,
                    });
                }
            }
        }
        Ok(candidates)
    }

    /// Reads the centres of the best candidates, and then of all that may be among the nearest quarter of them. Codes alone cannot
    /// order cells that are close together and far from their parent's centre, as in tight clusters or few dimensions.
    fn examine(
        &mut self,
        target: Target<'_>,
        mut candidates: Vec<Candidate>,
        count: usize,
        blocks: u32,
    ) -> Result<Vec<(f32, u32)>> {
        let (mut examined, mut batch, mut centre) = (Vec::new(), count.max(1), vec![0.0; self.index.width()]);
        while !candidates.is_empty() {
            supervision::poll()?;
            let rest = candidates.len().saturating_sub(batch);
            candidates.select_nth_unstable_by(rest, |a, b| b.estimate.total_cmp(&a.estimate).then(b.cell.cmp(&a.cell)));
            self.load(candidates[rest..].iter().map(|candidate| candidate.cell), blocks)?;
            for Candidate { cell, .. } in candidates.drain(rest..) {
                self.centre(cell)?.expand(&mut centre);
                examined.push((target.score(&centre), cell));
            }
            examined.sort_unstable_by(|a, b| a.0.total_cmp(&b.0).then(a.1.cmp(&b.1)));
            let threshold = examined[(count / 4).min(examined.len() - 1)].0;
            candidates.retain(|candidate| candidate.least < threshold);
            batch = batch.saturating_mul(2);
        }
        examined.truncate(count);
        Ok(examined)
    }

    /// The leaves for a row's postings: the nearest, and a near one whose residual is at a right angle to the first. A query that
    /// misses the first then tends to find the second (SOAR: Sun and others, NeurIPS 2023). The prefix must have a root.
    pub(crate) fn choose_leaves(&mut self, point: &[f32]) -> Result<Vec<u32>> {
        let nearest = self.nearest(Target::near(point), 0, PLACEMENT_CELLS, Breadth::Placement)?;
        let (&(square, first), others) = nearest.split_first().ok_or_else(|| self.index.damaged("root"))?;
        let mut centre = self.centre(first)?.to_vec();
        let mut direction = kernels::minus(point, 1.0, &centre);
        let length = square.sqrt().max(1e-18);
        direction.iter_mut().for_each(|number| *number /= length);
        let own = kernels::dot(&direction, point);
        let mut second = None;
        for &(distance, cell) in others {
            if second.is_some_and(|(least, _)| least <= distance) {
                break;
            }
            self.centre(cell)?.expand(&mut centre);
            let along = own - kernels::dot(&direction, &centre);
            let loss = distance + along * along;
            if second.is_none_or(|(least, _)| loss < least) {
                second = Some((loss, cell));
            }
        }
        Ok(std::iter::once(first).chain(second.map(|(_, cell)| cell)).collect())
    }
}
