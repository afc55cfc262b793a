//! The centres of one prefix.
//!
//! A sample that fits into memory has too few rows for each cell of a large table. So it only divides the rows into groups, which
//! are sorted apart and clustered one by one.

use alluvium_base::error::{Result, SqlError};
use alluvium_base::supervision;
use alluvium_storage::spill::Sorter;

use super::spool::Spool;
use super::{Output, sorted};
use crate::cells::{Breadth, Cache, Cells};
use crate::format::Prefix;
use crate::format::keys::ROOT;
use crate::math::{Centre, Means, Points, Random, Target, cluster, kernels};

/// The minimum number of rows in a sample, regardless of their width.
const MIN_SAMPLE_ROWS: usize = 64;
/// The minimum number of sample rows for each centre.
const MIN_ROWS_PER_CENTRE: usize = 4;
/// The memory that centres may use regardless of the build's limit. If they would need more, each cell gets more rows.
const CENTRE_BYTES: usize = 256 << 20;
/// The memory overhead of a cell (a cluster of vectors), excluding its centre and its quantized code.
const CELL_BYTES: usize = 256;
/// The number of refinement passes, in which a row may move to any leaf and not only to the leaves of its group.
const REFINEMENTS: usize = 1;
/// The number of leaves whose centres a refinement pass compares.
const REFINEMENT_CELLS: usize = 6;

impl Output {
    /// Builds the cells of a prefix, without postings of rows.
    pub(super) fn train(&self, prefix: &Prefix, rows: &Spool) -> Result<Cache> {
        let sizes = self.index.sizes;
        let width = self.index.width();
        let mut random = Random::new(0);
        let capacity = (self.memory_bytes / 2 / (size_of::<f32>() * width)).max(MIN_SAMPLE_ROWS);
        let sample = rows.sample(capacity, &mut random)?;
        if rows.len() <= sizes.most_postings {
            return self.tree_of(prefix, &[sample.mean()]);
        }
        let most = self.memory_bytes.max(CENTRE_BYTES) / (width + width / 8 + CELL_BYTES);
        let count = (rows.len() / sizes.leaf_rows).min(most);
        let mut centres = if sample.len() == rows.len() {
            cluster(&sample, count, &mut random)?
        } else {
            let groups = count.isqrt().max(2 * rows.len() / capacity).min(capacity / MIN_ROWS_PER_CENTRE);
            let groups = Points::of_centres(width, &cluster(&sample, groups, &mut random)?);
            drop(sample);
            self.cluster_groups(rows, &groups, count, capacity, &mut random)?
        };
        // The sums take four bytes for each dimension.
        if size_of::<f32>() * width * centres.len() <= self.memory_bytes {
            for _ in 0..REFINEMENTS {
                centres = self.refine(prefix, rows, &centres)?;
            }
        }
        self.tree_of(prefix, &centres)
    }

    /// Computes about `count` centres from at most `capacity` rows of each group. For sorting, the rows are stored as
    /// their residuals, quantized to bytes.
    fn cluster_groups(
        &self,
        rows: &Spool,
        groups: &Points,
        count: usize,
        capacity: usize,
        random: &mut Random,
    ) -> Result<Vec<Centre>> {
        let width = self.index.width();
        let mut members = vec![0; groups.len()];
        let mut sorter = Sorter::new(self.memory_bytes / 4, self.space.clone());
        rows.for_each(&mut |_, point| {
            let (group, _) = groups.nearest(point);
            members[group] += 1;
            let residual = Centre::rounded(&kernels::minus(point, 1.0, groups.get(group)));
            sorter.push(&group.to_be_bytes(), residual.stored()).map_err(SqlError::of_spill)
        })?;
        let mut residuals = sorted(sorter)?;
        let mut centres = Vec::new();
        for (group, members) in members.into_iter().enumerate() {
            let mut points = Points::with_capacity(width, capacity.min(members));
            for left in (1..=members).rev() {
                supervision::poll()?;
                let stored = residuals.next().map_err(SqlError::of_spill)?;
                let residual = stored.and_then(|(_, stored)| Centre::decode(stored.to_vec().into(), width));
                let residual = residual.ok_or_else(|| SqlError::internal("a sorted vector is missing"))?;
                if random.takes(capacity - points.len(), left) {
                    points.push(&kernels::minus(&residual.to_vec(), -1.0, groups.get(group)));
                }
            }
            let share = (members * count + rows.len() / 2) / rows.len();
            centres.extend(cluster(&points, share.min(capacity / MIN_ROWS_PER_CENTRE), random)?);
        }
        Ok(centres)
    }

    /// Refines the cluster centres with one pass of k-means over all rows.
    fn refine(&self, prefix: &Prefix, rows: &Spool, centres: &[Centre]) -> Result<Vec<Centre>> {
        let mut cache = self.tree_of(prefix, centres)?;
        let mut means = Means::new(self.index.width(), centres.len());
        let mut cells = Cells { index: &self.index, statement: None, cache: &mut cache };
        rows.for_each(&mut |_, point| {
            let (distance, leaf) = cells.nearest(Target::near(point), 0, REFINEMENT_CELLS, Breadth::Placement)?[0];
            means.add(point, (leaf.saturating_sub(ROOT + 1) as usize, distance));
            Ok(())
        })?;
        Ok(means.centres())
    }

    /// Builds a tree whose leaves have these centres. The leaves are numbered in order after the root. A single leaf is
    /// itself the root.
    fn tree_of(&self, prefix: &Prefix, centres: &[Centre]) -> Result<Cache> {
        let mut cache = Cache::new(prefix.clone());
        let mut cells = Cells { index: &self.index, statement: None, cache: &mut cache };
        if let [only] = centres {
            cells.create_root(only);
        } else {
            let leaves = centres.iter().map(|centre| cells.create(centre, 0)).collect::<Result<_>>()?;
            cells.set_root(leaves, 0)?;
        }
        Ok(cache)
    }
}
