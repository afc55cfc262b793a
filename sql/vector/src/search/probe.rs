//! [`Prober`]: the part of a search that reads the index, and fills the pool of candidates.

use std::collections::btree_map::{BTreeMap, Entry};
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::{Direction, KeyBatch, KeyRange, RangeBatch, Statement};
use alluvium_base::supervision;
use hashbrown::HashSet;

use super::pool::{Origin, Pool, least_score};
use super::{Figures, Query};
use crate::cells::{Breadth, Cache, Cells};
use crate::format::keys::{self, FIRST_BLOCK, Kind, ROOT, TOTALS};
use crate::format::{Loose, Pending, Prefix};
use crate::math::{Estimator, Target};
use crate::{Metric, VectorIndex};

/// The number of leaves above which the minimum number of probes grows with the square root of the leaf count.
const GROWTH_FROM_LEAVES: f64 = 1024.0;
/// The number of prefixes whose roots are prefetched together.
const ROOTS_AHEAD: usize = 64;

/// The progress of a search within one prefix (a value of the index's leading columns).
struct Branch {
    cache: Cache,
    probed: HashSet<u32>,
    /// Whether all leaves of the prefix have been probed.
    is_exhausted: bool,
    /// The rank of the prefix's last leaf that may have a row within the radius, whether or not that row is wanted.
    reached: usize,
}

pub(super) struct Prober {
    pub index: VectorIndex,
    pub pool: Pool,
    pub figures: Figures,
    /// The search radius as a score, or infinity if there is no radius.
    pub radius: f32,
    /// The query vector's point. Empty if the vector has no point.
    point: Vec<f32>,
    /// The search progress of each prefix, in ascending order of prefix.
    branches: Vec<Branch>,
    least_cells: usize,
    least_share: f64,
    memory_bytes: usize,
    /// The memory of the cluster caches of all searched prefixes.
    cached_bytes: usize,
}

impl Prober {
    pub(super) fn new(index: &VectorIndex, point: Vec<f32>, query: Query) -> Self {
        let Query { prefixes, least_cells, least_share, keys, memory_bytes, .. } = query;
        let mut prefixes: Vec<Prefix> = prefixes.iter().map(|prefix| Prefix::of(prefix)).collect();
        prefixes.sort_unstable();
        prefixes.dedup();
        let branch =
            |prefix| Branch { cache: Cache::new(prefix), probed: HashSet::new(), is_exhausted: false, reached: 0 };
        let branches = prefixes.into_iter().map(branch).collect();
        let mut pool = Pool::default();
        pool.filter = keys;
        let index = index.clone();
        let figures = Figures::default();
        let radius = f32::INFINITY;
        Self { index, pool, figures, radius, point, branches, least_cells, least_share, memory_bytes, cached_bytes: 0 }
    }

    pub(super) fn prefixes(&self) -> Vec<Prefix> {
        self.branches.iter().map(|branch| branch.cache.prefix.clone()).collect()
    }

    pub(super) fn is_exhausted(&self) -> bool {
        self.branches.iter().all(|branch| branch.is_exhausted)
    }

    /// Frees all but the set of returned rows.
    pub(super) fn clear(&mut self) {
        self.pool.clear();
        self.branches.clear();
    }

    fn has_room(&self) -> bool {
        self.pool.memory_bytes() + self.cached_bytes <= self.memory_bytes
    }

    /// Reads the pending rows, the rows with huge vectors, and the first cells. Returns false if the index cannot serve
    /// the search at all or within the search's memory.
    pub(super) fn begin(&mut self, statement: &Statement) -> Result<bool> {
        if self.point.is_empty() {
            return Ok(false);
        }
        self.load_beginning(statement)?;
        self.index.header(statement)?;
        if !self.read_pending(statement)? {
            return Ok(false);
        }
        for at in 0..self.branches.len() {
            let mut cells =
                Cells { index: &self.index, statement: Some(statement), cache: &mut self.branches[at].cache };
            let leaves = f64::from(cells.totals()?.leaves);
            let grown = self.least_cells as f64 * (leaves / GROWTH_FROM_LEAVES).max(1.0).sqrt();
            let count = (grown.max(self.least_share * leaves).ceil() as usize).max(1);
            if !(self.read_huge(statement, at)? && self.probe(statement, at, count)?) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn load_beginning(&self, statement: &Statement) -> Result<()> {
        let mut batch = KeyBatch::default();
        let tree = self.index.tree;
        for key in [keys::HEADER, &keys::anchor(u32::MAX), &keys::pending(0), &keys::pending(u64::MAX)] {
            batch.push(tree, key);
        }
        for Branch { cache, .. } in self.branches.iter().take(ROOTS_AHEAD) {
            batch.push(tree, &keys::part(&cache.prefix, TOTALS, 0));
            batch.push(tree, &keys::loose_rows(&cache.prefix, Loose::First));
            cache.name_parts(&self.index, ROOT, 2, &mut batch);
        }
        statement.load(&batch)
    }

    fn read_pending(&mut self, statement: &Statement) -> Result<bool> {
        let target = Target { point: &self.point, is_product: self.index.metric == Metric::InnerProduct };
        let is_searched =
            |prefix: &[u8]| self.branches.binary_search_by(|branch| branch.cache.prefix.as_bytes().cmp(prefix)).is_ok();
        let mut estimators = BTreeMap::new();
        let mut entries = statement.scan(self.index.tree, Kind::Pending.range(), Direction::Forward)?;
        while entries.advance()? {
            supervision::poll()?;
            if entries.value().is_empty() {
                continue;
            }
            self.figures.pending += 1;
            let damaged = || self.index.damaged("pending entry");
            match Pending::decode(entries.value(), self.index.width()).ok_or_else(damaged)? {
                Pending::Loose { prefix, loose, key } if is_searched(prefix) => {
                    let score = if loose == Loose::First { f32::NEG_INFINITY } else { f32::INFINITY };
                    self.pool.add_loose(key, score);
                }
                Pending::Coded { prefix, anchor, posting, .. } if is_searched(prefix) => {
                    let estimator = match estimators.entry(anchor) {
                        Entry::Occupied(known) => known.into_mut(),
                        Entry::Vacant(new) => {
                            new.insert(Estimator::new(target, &self.index.anchor(statement, anchor)?))
                        }
                    };
                    let add = |estimate| {
                        self.pool.add_posting(posting, &estimate, Origin::NO_CELL);
                        Some(())
                    };
                    estimator.estimate(posting, add).ok_or_else(damaged)?;
                }
                _ => {}
            }
            if !self.has_room() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn read_huge(&mut self, statement: &Statement, at: usize) -> Result<bool> {
        let range = KeyRange::prefix(keys::loose_rows(&self.branches[at].cache.prefix, Loose::First).into());
        let mut entries = statement.scan(self.index.tree, range, Direction::Forward)?;
        while self.has_room() && entries.advance()? {
            supervision::poll()?;
            self.pool.add_loose(entries.value(), f32::NEG_INFINITY);
        }
        Ok(self.has_room())
    }

    /// Returns each prefix that has unprobed cells, with twice the number of cells probed so far.
    pub(super) fn doubled(&self) -> Vec<(usize, usize)> {
        let open = self.branches.iter().enumerate().filter(|(_, branch)| !branch.is_exhausted);
        open.map(|(at, branch)| (at, 2 * branch.probed.len())).collect()
    }

    /// Returns the doubled probe counts like `doubled`, but only for the prefixes that have not been probed far beyond
    /// the radius.
    pub(super) fn doubled_within_radius(&self, reach: f64) -> Vec<(usize, usize)> {
        let is_open = |branch: &Branch| reach * branch.reached as f64 > branch.probed.len() as f64;
        self.doubled().into_iter().filter(|(at, _)| is_open(&self.branches[*at])).collect()
    }

    /// Returns the prefixes whose results came from such late cells that further cells may hold more. Each comes with
    /// its new number of cells to probe.
    pub(super) fn widened(&mut self, rows: usize, reach: f64) -> Vec<(usize, usize)> {
        let ranks = self.pool.deepest_ranks(self.branches.len(), rows);
        let widen = |(at, (branch, rank)): (usize, (&Branch, usize))| {
            let wanted = (reach * rank as f64) as usize;
            let probed = branch.probed.len();
            (wanted > probed && !branch.is_exhausted).then_some((at, wanted.max(probed + probed / 2)))
        };
        self.branches.iter().zip(ranks).enumerate().filter_map(widen).collect()
    }

    /// Runs [`Prober::probe`] for each prefix in `wanted`, with its number of leaves.
    pub(super) fn probe_all(&mut self, statement: &Statement, wanted: &[(usize, usize)]) -> Result<bool> {
        for (at, count) in wanted {
            if !self.probe(statement, *at, *count)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Probes the nearest `count` leaf clusters of the prefix at index `at`, unless they have been probed. Returns
    /// false if the memory is used up.
    fn probe(&mut self, statement: &Statement, at: usize, count: usize) -> Result<bool> {
        let target = Target { point: &self.point, is_product: self.index.metric == Metric::InnerProduct };
        let Branch { cache, probed, is_exhausted, reached } = &mut self.branches[at];
        let bytes_before = cache.memory_bytes();
        let mut cells = Cells { index: &self.index, statement: Some(statement), cache };
        let leaves = cells.nearest(target, 0, count, Breadth::Search)?;
        *is_exhausted = leaves.len() < count;
        self.cached_bytes += cells.cache.memory_bytes() - bytes_before;
        let mut new: Vec<(u32, usize)> = Vec::new();
        for (_, leaf) in leaves {
            new.extend(probed.insert(leaf).then_some((leaf, probed.len())));
        }
        new.sort_unstable();
        self.figures.cells += new.len() as u64;
        self.pool.expect(new.len() * self.index.sizes.most_postings);
        let mut ranges = RangeBatch::default();
        new.iter().for_each(|(leaf, _)| cells.cache.push_parts(*leaf, FIRST_BLOCK, &mut ranges));
        let mut blocks = statement.scan_ranges(self.index.tree, &Arc::new(ranges))?;
        let mut centre = vec![0.0; self.index.width()];
        let mut has_block = blocks.advance()?;
        let index = &self.index;
        let pool = &mut self.pool;
        let figures = &mut self.figures;
        let radius = self.radius;
        for (leaf, rank) in new {
            supervision::poll()?;
            cells.centre(leaf)?.expand(&mut centre);
            let estimator = Estimator::new(target, &centre);
            let origin = Origin { prefix: at as u32, rank: rank as u32 };
            let mut is_reached = false;
            while has_block && keys::name_of_part(blocks.key()).is_some_and(|(cell, _)| cell == leaf) {
                let block = blocks.value();
                let add = |estimate| {
                    pool.add_posting(block, &estimate, origin);
                    is_reached |= least_score(&estimate) <= radius;
                    figures.postings += 1;
                    Some(())
                };
                estimator.estimate(block, add).ok_or_else(|| index.damaged("block"))?;
                if pool.memory_bytes() + self.cached_bytes > self.memory_bytes {
                    return Ok(false);
                }
                has_block = blocks.advance()?;
            }
            *reached = if is_reached { rank.max(*reached) } else { *reached };
        }
        if has_block { Err(index.damaged("block")) } else { Ok(true) }
    }
}
