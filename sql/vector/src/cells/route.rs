//! Routing: the cells whose centres are nearest to a target, found level by level from the root.

use alluvium_base::error::Result;
use alluvium_base::supervision;

use super::Cells;
use crate::format::keys::ROOT;
use crate::format::posting;
use crate::math::{Estimate, Estimator, Target, kernels};

/// The number of leaves among which a row's two cells are chosen.
const PLACEMENT_CELLS: usize = 12;
/// The number of children whose distances are estimated for each requested cell.
const CHILDREN_PER_CELL: usize = 32;

/// The purpose of a search for the nearest clusters, which determines how thorough the search is.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Breadth {
    /// Routing to place a row or a cell. Only centres are read.
    Placement,
    /// Routing for a search, which then also reads the blocks.
    Search,
}

/// A child cluster that the search for the nearest clusters has found in a visited parent.
#[derive(Clone, Copy)]
struct Candidate {
    /// The candidate's sort key. The high half is the estimate as an order-preserving integer, and the low half is the
    /// cell's number.
    rank: u64,
    /// The estimated distance score minus one standard deviation.
    least: f32,
}

impl Candidate {
    #[inline(always)]
    fn new(estimate: &Estimate, cell: u32) -> Self {
        let bits = estimate.score.to_bits();
        let ordered = bits ^ ((bits.cast_signed() >> 31).cast_unsigned() | 1 << 31);
        Self { rank: u64::from(ordered) << 32 | u64::from(cell), least: estimate.score - estimate.error }
    }
}

/// Returns the `count` smallest ranks, in any order. `count` must be at least 1. Few candidates beat the best ranks so
/// far, so most need only one comparison.
fn least_ranks(candidates: &[Candidate], count: usize) -> Vec<u64> {
    let shorten = |ranks: &mut Vec<u64>| {
        let greatest = *ranks.select_nth_unstable(count - 1).1;
        ranks.truncate(count);
        greatest
    };
    let room = count.saturating_mul(2);
    let mut greatest = u64::MAX;
    let mut ranks = Vec::with_capacity(room.min(candidates.len()));
    for candidate in candidates {
        if candidate.rank <= greatest {
            ranks.push(candidate.rank);
            if ranks.len() == room {
                greatest = shorten(&mut ranks);
            }
        }
    }
    if ranks.len() > count {
        shorten(&mut ranks);
    }
    ranks
}

impl Cells<'_> {
    /// Returns the approximately nearest `count` cells of a level, nearest first, with their exact scores. Returns
    /// fewer only if the level has no more cells.
    pub(crate) fn nearest(
        &mut self,
        target: Target<'_>,
        level: u8,
        count: usize,
        breadth: Breadth,
    ) -> Result<Vec<(f32, u32)>> {
        match self.find_state(ROOT)? {
            None => Ok(Vec::new()),
            Some(root) => self.descend(target, root.level, level, count, breadth),
        }
    }

    fn descend(
        &mut self,
        target: Target<'_>,
        top: u8,
        level: u8,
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
            let opened = self.descend(target, top, level + 1, parents, breadth)?;
            let candidates = self.estimate_children(target, &opened)?;
            if opened.len() < parents || candidates.len() >= wanted / 2 {
                return self.examine(target, candidates, count, breadth);
            }
            parents = parents.saturating_mul(2);
        }
    }

    fn estimate_children(&mut self, target: Target<'_>, parents: &[(f32, u32)]) -> Result<Vec<Candidate>> {
        self.read_whole(parents.iter().map(|(_, parent)| *parent))?;
        let mut candidates = Vec::with_capacity(self.index.sizes.root_children);
        for (_, parent) in parents {
            supervision::poll()?;
            let estimator = Estimator::new(target, &self.centre(*parent)?.to_vec());
            self.for_each_block(*parent, |block| {
                estimator.estimate(block, |estimate| {
                    candidates.push(Candidate::new(&estimate, posting::child(&block[estimate.key.clone()])?));
                    Some(())
                })
            })?;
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
        breadth: Breadth,
    ) -> Result<Vec<(f32, u32)>> {
        let mut examined = Vec::new();
        let mut batch = count.max(1);
        let mut centre = vec![0.0; self.index.width()];
        while !candidates.is_empty() {
            supervision::poll()?;
            let ranks = least_ranks(&candidates, batch);
            let cells = ranks.iter().map(|rank| *rank as u32);
            self.read_centres(cells.clone(), breadth)?;
            for cell in cells {
                self.centre(cell)?.expand(&mut centre);
                examined.push((target.score(&centre), cell));
            }
            examined.sort_unstable_by(|a, b| a.0.total_cmp(&b.0).then(a.1.cmp(&b.1)));
            let threshold = examined[(count / 4).min(examined.len() - 1)].0;
            let last = ranks.into_iter().max().unwrap_or(u64::MAX);
            candidates.retain(|candidate| candidate.least < threshold && candidate.rank > last);
            batch = batch.saturating_mul(2);
        }
        examined.truncate(count);
        Ok(examined)
    }

    /// Chooses the leaf clusters in which a row is stored: the nearest leaf, and a nearby leaf whose residual is
    /// orthogonal to that of the first. A query that misses the first then tends to find the second (SOAR: Sun and
    /// others, NeurIPS 2023). The tree of clusters must have a root.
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
