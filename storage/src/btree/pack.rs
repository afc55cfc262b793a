//! Packing: adjacent sparse leaves are rewritten as fewer leaves. No row changes.
//!
//! [`plan_packing`] reads a window of leaves below one parent at a snapshot, and builds their new contents in memory. [`pack`] then
//! writes these contents over the first leaves of the run, frees the other leaves, and corrects the parent. It reads no leaf.
//!
//! The plan is right only if none of its leaves has changed since the snapshot, and if they are still adjacent. The caller knows the
//! former by the LSNs of the pages. [`measure_packing`] finds out the latter.

use std::ops::Range;

use super::merge::{lower_root, settle_leaf};
use super::prepare::Located;
use super::read::{check_child, check_root};
use super::replace::{insert_leaves, locate_above_leaf};
use super::{PageReader, PageWriter, TreeError};
use crate::bulk::{BulkSink, LeafBuilder, NewLeaf};
use crate::ids::{PageNo, TreeId};
use crate::page::{BODY_BYTES, Page};
use crate::record::RedoOp;
use crate::record::redo::redo;

/// The size to which packed leaves are filled. It leaves as much room for updates as a bulk load does.
const PACKED_BYTES: usize = BODY_BYTES * 9 / 10;

/// The gain from which leaves are worth packing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effort {
    /// Leaves are packed if that frees half of them. Splits alone never make leaves so sparse.
    Background,
    /// Leaves are packed if that frees an eighth of them.
    Full,
}

impl Effort {
    /// Returns whether a leaf of this used size may begin or end a run that is packed.
    pub(crate) fn is_sparse(self, used_bytes: usize) -> bool {
        match self {
            Self::Background => used_bytes < BODY_BYTES / 2,
            Self::Full => used_bytes < BODY_BYTES * 4 / 5,
        }
    }

    /// Returns the first and longest run of leaves with these used sizes that is worth packing.
    fn choose_run(self, sizes: &[usize]) -> Option<Range<usize>> {
        let is_worthwhile = |run: &Range<usize>| {
            let packed = sizes[run.clone()].iter().sum::<usize>().div_ceil(PACKED_BYTES).max(1);
            let freed = run.len().saturating_sub(packed);
            freed * if self == Self::Background { 2 } else { 8 } >= run.len()
        };
        let sparse = || (0..sizes.len()).filter(|at| self.is_sparse(sizes[*at]));
        sparse().find_map(|first| {
            sparse().rev().take_while(|last| *last > first).map(|last| first..last + 1).find(is_worthwhile)
        })
    }
}

/// The outcome of [`plan_packing`].
#[derive(Debug, Default)]
pub struct PackingStep {
    /// The plan, if some leaves of the window are worth packing.
    pub packing: Option<Packing>,
    /// The number of leaves from the starting key up to `next`.
    pub passed_leaves: usize,
    /// The key from which the next step goes on. It is above the starting key, and `None` at the end of the tree.
    pub next: Option<Vec<u8>>,
}

/// The new contents of a run of adjacent leaves.
#[derive(Debug)]
pub struct Packing {
    tree: TreeId,
    /// A key that belongs to the first leaf.
    first_key: Vec<u8>,
    old: Vec<PageNo>,
    /// The new leaves. They are fewer than the old leaves, and have the numbers of the first of them.
    new: Vec<NewLeaf>,
    images: Vec<Box<Page>>,
}

impl Packing {
    /// Returns the leaves that are rewritten or freed.
    pub fn leaves(&self) -> &[PageNo] {
        &self.old
    }
}

/// Examines at most `window_leaves` leaves: the leaf of the key `from`, its left sibling, and its right siblings. The left sibling
/// may be the last leaf of the previous step, which is filled further.
pub fn plan_packing<R: PageReader>(
    reader: &R,
    tree: TreeId,
    from: &[u8],
    window_leaves: usize,
    effort: Effort,
) -> Result<PackingStep, R::Error> {
    assert!(window_leaves >= 2, "a window of {window_leaves} leaves would not advance");
    let mut parent = reader.page_owned(tree.0)?;
    check_root(&parent, tree)?;
    if parent.is_leaf() {
        return Ok(PackingStep { passed_leaves: 1, ..PackingStep::default() });
    }
    let mut parent_end = None;
    while parent.level() > 1 {
        let slot = parent.child_slot(from);
        parent_end = key_of(&parent, slot + 1).or(parent_end);
        let child = reader.page_owned(parent.child(slot))?;
        check_child(&child, tree, parent.child(slot), parent.level())?;
        parent = child;
    }
    let slot = parent.child_slot(from);
    let first_slot = slot.saturating_sub(1);
    let end_slot = parent.slot_count().min(first_slot + window_leaves);
    let numbers: Vec<PageNo> = (first_slot..end_slot).map(|slot| parent.child(slot)).collect();
    reader.load(&numbers)?;
    let mut sizes = Vec::with_capacity(numbers.len());
    for &number in &numbers {
        let leaf = reader.page(number)?;
        check_child(&leaf, tree, number, 1)?;
        sizes.push(leaf.used_bytes());
    }
    let run = effort.choose_run(&sizes);
    let next_slot = run.as_ref().map_or(end_slot, |run| first_slot + run.end);
    let packing = run.map(|run| build(reader, tree, &numbers[run])).transpose()?.flatten();
    Ok(PackingStep { packing, passed_leaves: next_slot - slot, next: key_of(&parent, next_slot).or(parent_end) })
}

/// Returns the separator in a slot of an inner page, or `None` beyond the last slot.
fn key_of(page: &Page, slot: usize) -> Option<Vec<u8>> {
    (slot < page.slot_count()).then(|| {
        let mut key = Vec::new();
        page.read_key(slot, &mut key);
        key
    })
}

/// Builds the packed form of some leaves. Returns `None` if it is no shorter, because their keys compress worse together.
fn build<R: PageReader>(reader: &R, tree: TreeId, old: &[PageNo]) -> Result<Option<Packing>, R::Error> {
    let mut images = Images::default();
    let mut builder = LeafBuilder::new(tree, PACKED_BYTES);
    let mut first_key = None;
    let mut key = Vec::new();
    for &number in old {
        let leaf = reader.page_owned(number)?;
        for slot in 0..leaf.slot_count() {
            leaf.read_key(slot, &mut key);
            first_key.get_or_insert_with(|| key.clone());
            let (stored, out_of_line) = leaf.raw_value(slot);
            builder.push_stored(&mut images, &key, stored, out_of_line)?;
        }
    }
    let mut new = builder.finish(&mut images)?;
    let Some(first_key) = first_key.filter(|_| new.len() < old.len()) else { return Ok(None) };
    new.iter_mut().zip(old).for_each(|(leaf, number)| leaf.page = *number);
    Ok(Some(Packing { tree, first_key, old: old.to_vec(), new, images: images.0 }))
}

/// A sink that keeps pages in memory. The contents of a page do not depend on its number.
#[derive(Default)]
struct Images(Vec<Box<Page>>);

impl BulkSink for Images {
    type Error = TreeError;

    fn allocate(&mut self) -> Result<PageNo, TreeError> {
        Ok(PageNo(self.0.len() as u64))
    }

    fn write(&mut self, _: PageNo, op: &RedoOp<'_>) -> Result<(), TreeError> {
        let mut page = Page::unused();
        redo(&mut page, op).map_err(|error| TreeError::Inconsistent(error.0))?;
        self.0.push(page);
        Ok(())
    }
}

/// Returns an upper bound on the pages that [`pack`] makes or changes, or `None` if the leaves are no longer adjacent children of one
/// parent. Fails with [`TreeError::NotResident`] if an inner page is not in memory.
pub fn measure_packing<W: PageWriter>(writer: &W, packing: &Packing) -> Result<Option<usize>, W::Error> {
    writer.latest(crate::page::meta::META_PAGE)?;
    let (path, _) = locate_above_leaf(writer, packing.tree, &packing.first_key)?;
    let Some(&(parent, slot)) = path.last() else { return Ok(None) };
    let parent = writer.latest(parent)?;
    let children = (slot..parent.slot_count()).map(|slot| parent.child(slot));
    if !children.take(packing.old.len()).eq(packing.old.iter().copied()) {
        return Ok(None);
    }
    // The new separators may be longer than the old ones. A split leaves a third of a page on either side, and passes a separator up.
    let separator_bytes: usize = packing.new.iter().map(|leaf| leaf.separator.len() + 24).sum();
    let splits = path.len() * (2 + 3 * separator_bytes / BODY_BYTES) + 1;
    // Each inner page of the path may change, and may merge with a sibling. The meta page and its lists change too.
    Ok(Some(packing.new.len() + splits + 2 * path.len() + 4))
}

/// Applies a plan that [`measure_packing`] has accepted with the same writer.
pub fn pack<W: PageWriter>(writer: &mut W, packing: &Packing) -> Result<(), W::Error> {
    let Packing { tree, first_key, old, new, images } = packing;
    let (path, leaf) = locate_above_leaf(writer, *tree, first_key)?;
    let Some(&(parent, slot)) = path.last().filter(|_| leaf == old[0]) else {
        return Err(TreeError::Inconsistent("the leaves to be packed are not at the expected position").into());
    };
    for (leaf, image) in new.iter().zip(images) {
        writer.apply(leaf.page, &RedoOp::image_of(image))?;
    }
    writer.apply(parent, &RedoOp::Delete { slot: slot as u16 + 1, count: old.len() as u16 - 1 })?;
    insert_leaves(writer, *tree, &new[1..])?;
    writer.free(&old[new.len()..])?;
    // The parent has lost children, and may have been split for longer separators.
    let (mut path, _) = locate_above_leaf(writer, *tree, first_key)?;
    let (parent, _) = path.pop().expect("the root is above the leaves");
    settle_leaf(writer, *tree, Located { path, leaf: parent })?;
    lower_root(writer, *tree)
}
