//! The shape of a prefix's tree of cells: creating, attaching, grouping and deleting them.
//!
//! All leaves have level 0, and every inner cell has a child. A centre never changes, except that of the root.

use alluvium_base::error::Result;
use alluvium_base::supervision;

use super::{Breadth, Cells};
use crate::format::keys::{CENTRE, ROOT, STATE, TOTALS};
use crate::format::{State, posting};
use crate::math::{Centre, Points, Random, Target, cluster};

/// The maximum memory of the points that a split is trained on.
const SAMPLE_BYTES: usize = 16 << 20;
/// The number of inner cells whose centres are compared to find a cell's parent.
const PARENT_CANDIDATES: usize = 4;

impl Cells<'_> {
    /// Returns the maximum number of points that a split is trained on.
    pub(crate) fn sample_size(&self) -> usize {
        SAMPLE_BYTES / (size_of::<f32>() * self.index.width())
    }

    /// Returns a deterministic random number generator, seeded with the highest cell number so far.
    pub(crate) fn random(&mut self) -> Result<Random> {
        Ok(Random::new(self.totals()?.last_cell.into()))
    }

    fn put_cell(&mut self, cell: u32, centre: &Centre, level: u8, limit: usize) {
        self.set_part(cell, CENTRE, Some(centre.stored().clone()));
        self.set_part(cell, STATE, Some(State { level, limit, ..State::default() }.encode().into()));
    }

    /// Creates the root of an empty tree of cells (clusters of vectors), as an empty leaf.
    pub(crate) fn create_root(&mut self, centre: &Centre) {
        self.put_cell(ROOT, centre, 0, self.index.sizes.most_postings);
    }

    /// Creates an empty cell without a parent.
    pub(crate) fn create(&mut self, centre: &Centre, level: u8) -> Result<u32> {
        let mut totals = self.totals()?;
        let sizes = self.index.sizes;
        totals.last_cell = totals.last_cell.checked_add(1).ok_or_else(|| self.index.out_of_numbers())?;
        totals.leaves += u32::from(level == 0);
        self.set_part(TOTALS, 0, Some(totals.encode().into()));
        self.put_cell(
            totals.last_cell,
            centre,
            level,
            if level == 0 { sizes.most_postings } else { 2 * sizes.inner_children },
        );
        Ok(totals.last_cell)
    }

    fn attach(&mut self, child: u32, parent: u32) -> Result<()> {
        let point = self.centre(child)?.to_vec();
        let posting = self.encode(parent, &child.to_be_bytes(), &point)?;
        let slot = self.add(parent, &posting)?;
        self.update(child, |state| state.parent = slot)
    }

    /// Replaces a cell other than the root with new cells of the same level.
    pub(crate) fn replace(&mut self, cell: u32, new: &[u32]) -> Result<()> {
        let level = self.state(cell)?.level;
        for child in new {
            let point = self.centre(*child)?.to_vec();
            let parents = self.nearest(Target::near(&point), level + 1, PARENT_CANDIDATES, Breadth::Placement)?;
            self.attach(*child, parents.first().ok_or_else(|| self.index.damaged("root"))?.1)?;
        }
        self.delete(cell)
    }

    /// Removes the parts of a cell (a cluster of vectors), and returns its last state.
    fn erase(&mut self, cell: u32) -> Result<State> {
        let state = self.state(cell)?;
        for part in [CENTRE, STATE].into_iter().chain(state.blocks()) {
            self.set_part(cell, part, None);
        }
        Ok(state)
    }

    /// Deletes a cell (a cluster of vectors) with its entries, and any ancestors that are left without children.
    pub(crate) fn delete(&mut self, mut cell: u32) -> Result<()> {
        loop {
            let State { level, parent, .. } = self.erase(cell)?;
            if cell == ROOT {
                self.set_part(TOTALS, 0, None);
                return Ok(());
            }
            if level == 0 {
                let mut totals = self.totals()?;
                totals.leaves = totals.leaves.checked_sub(1).ok_or_else(|| self.index.damaged("count of cells"))?;
                self.set_part(TOTALS, 0, Some(totals.encode().into()));
            }
            self.remove(parent, &cell.to_be_bytes())?;
            if self.state(parent.cell)?.postings > 0 {
                return Ok(());
            }
            cell = parent.cell;
        }
    }

    /// Deletes the changed leaf clusters that are empty. Otherwise they would remain, because only the removal of an
    /// entry causes a leaf to be dissolved.
    pub(crate) fn delete_empty_leaves(&mut self) -> Result<()> {
        for cell in self.changed_cells() {
            if let Some(State { level: 0, postings: 0, .. }) = self.find_state(cell)? {
                self.delete(cell)?;
            }
        }
        Ok(())
    }

    /// The children of an inner cell.
    pub(crate) fn children(&mut self, cell: u32) -> Result<Vec<u32>> {
        let children: Option<Vec<u32>> = self.members(cell)?.iter().map(|key| posting::child(key)).collect();
        let children = children.filter(|children| !children.is_empty()).ok_or_else(|| self.index.damaged("block"))?;
        self.read_centres(children.iter().copied(), Breadth::Placement)?;
        Ok(children)
    }

    fn sample_centres(&mut self, cells: &[u32]) -> Result<Points> {
        let sample = self.random()?.sample(cells, self.sample_size());
        let centres = sample.into_iter().map(|cell| self.centre(cell)).collect::<Result<Vec<_>>>()?;
        Ok(Points::of_centres(self.index.width(), &centres))
    }

    /// Groups cells of one level under new parents, and returns the parents. Returns `None` and changes nothing if the
    /// cells' centres are indistinguishable.
    pub(crate) fn group(&mut self, children: &[u32], level: u8) -> Result<Option<Vec<u32>>> {
        let count = (children.len() / self.index.sizes.inner_children).max(2);
        let centres = cluster(&self.sample_centres(children)?, count, &mut self.random()?)?;
        let points = Points::of_centres(self.index.width(), &centres);
        let mut groups = vec![Vec::new(); centres.len()];
        for child in children {
            supervision::poll()?;
            groups[points.nearest(&self.centre(*child)?.to_vec()).0].push(*child);
        }
        if groups.iter().any(|group| group.len() == children.len()) {
            return Ok(None);
        }
        let mut parents = Vec::new();
        for (centre, group) in centres.iter().zip(groups).filter(|(_, group)| !group.is_empty()) {
            let parent = self.create(centre, level + 1)?;
            group.into_iter().try_for_each(|child| self.attach(child, parent))?;
            self.update(parent, State::make_room)?;
            parents.push(parent);
        }
        Ok(Some(parents))
    }

    /// Replaces the root with a new root above these cells, adding intermediate levels if there are too many cells. The
    /// root's centre is their mean. The root is due for renewal when their number has doubled, so that its centre
    /// follows the data.
    pub(crate) fn set_root(&mut self, mut children: Vec<u32>, mut level: u8) -> Result<()> {
        let most = self.index.sizes.root_children;
        while children.len() > most
            && let Some(parents) = self.group(&children, level)?
        {
            children = parents;
            level += 1;
        }
        if self.find_state(ROOT)?.is_some() {
            self.erase(ROOT)?;
        }
        let centre = self.sample_centres(&children)?.mean();
        let doubled = 2 * children.len();
        self.put_cell(ROOT, &centre, level + 1, if children.len() > most { doubled } else { doubled.min(most) });
        children.into_iter().try_for_each(|child| supervision::poll().and_then(|()| self.attach(child, ROOT)))
    }
}
