//! [`locate`]: divides ascending keys among their leaves in one descent, which reads each page once.

use std::ops::Range;

use smallvec::SmallVec;

use super::prepare::{Located, Path};
use super::read::{check_child, check_overflow, check_root};
use super::{Depth, PageReader};
use crate::ids::{PageNo, TreeId};
use crate::page::{EntryValue, FLAG_OVERFLOW, Page};

/// The keys that belong to one leaf.
#[derive(Debug)]
pub struct LeafRun {
    /// The leaf and the path to it.
    pub located: Located,
    /// The positions of the keys in the list that was located.
    pub keys: Range<usize>,
}

/// The places of ascending keys in a tree, as of one LSN.
#[derive(Debug, Default)]
pub struct Location {
    /// The leaves in key order. Each key is in exactly one run.
    pub runs: SmallVec<LeafRun, 1>,
    /// The head pages of the keys' out-of-line values.
    heads: Vec<PageNo>,
}

impl Location {
    /// Returns the pages that writes to the keys will read. Each appears once.
    pub fn pages(&self) -> Vec<PageNo> {
        let mut pages = self.heads.clone();
        let mut before: &[(PageNo, usize)] = &[];
        for LeafRun { located, .. } in &self.runs {
            let shared = before.iter().zip(&located.path).take_while(|(before, step)| before.0 == step.0).count();
            pages.extend(located.inner_pages().skip(shared).chain([located.leaf]));
            before = &located.path;
        }
        pages
    }
}

/// Finds the leaves of ascending keys. Unless `depth` is [`Depth::InnerPages`], the leaves and the head pages of the keys' out-of-line
/// values are read too. A writer thereby learns whether all its pages are in memory.
pub fn locate<R: PageReader>(reader: &R, tree: TreeId, keys: &[&[u8]], depth: Depth) -> Result<Location, R::Error> {
    let root = reader.page(tree.0)?;
    check_root(&root, tree)?;
    let reads_leaves = depth != Depth::InnerPages;
    let reads_heads = reads_leaves && root.flags() & FLAG_OVERFLOW != 0;
    let mut walk =
        Walk { reader, tree, keys, reads_leaves, reads_heads, path: Path::new(), found: Location::default() };
    if root.is_leaf() {
        walk.add_leaf(tree.0, Some(&root), 0..keys.len())?;
    } else {
        walk.divide(tree.0, &root, 0..keys.len())?;
    }
    Ok(walk.found)
}

struct Walk<'a, R> {
    reader: &'a R,
    tree: TreeId,
    keys: &'a [&'a [u8]],
    reads_leaves: bool,
    reads_heads: bool,
    path: Path,
    found: Location,
}

impl<R: PageReader> Walk<'_, R> {
    /// Divides keys among the children of an inner page. The recursion ends, because `check_child` verifies that levels fall.
    fn divide(&mut self, number: PageNo, page: &Page, mut rest: Range<usize>) -> Result<(), R::Error> {
        let reader = self.reader;
        while !rest.is_empty() {
            let (slot, count) = first_child(page, &self.keys[rest.clone()]);
            let keys = rest.start..rest.start + count;
            rest.start = keys.end;
            let child = page.child(slot);
            self.path.push((number, slot));
            if page.level() > 1 {
                let inner = reader.page(child)?;
                inner.prefetch();
                check_child(&inner, self.tree, child, page.level())?;
                inner.prefetch_slots();
                self.divide(child, &inner, keys)?;
            } else {
                let leaf = self.reads_leaves.then(|| reader.page(child)).transpose()?;
                self.add_leaf(child, leaf.as_deref(), keys)?;
            }
            self.path.pop();
        }
        Ok(())
    }

    fn add_leaf(&mut self, number: PageNo, leaf: Option<&Page>, keys: Range<usize>) -> Result<(), R::Error> {
        if let Some(leaf) = leaf.filter(|_| self.reads_heads) {
            check_child(leaf, self.tree, number, 1)?;
            for key in &self.keys[keys.clone()] {
                let Ok(EntryValue::Overflow(value)) = leaf.search(key).map(|slot| leaf.value(slot)) else { continue };
                let mut next = Some(value.first);
                while let Some(head) = next {
                    let page = self.reader.page(head)?;
                    check_overflow(&page, self.tree, head)?;
                    self.found.heads.push(head);
                    next = page.overflow_next();
                }
            }
        }
        self.found
            .runs
            .push(LeafRun { located: Located { path: Path::from(self.path.as_slice()), leaf: number }, keys });
        Ok(())
    }
}

/// Returns the slot of the child to which the first of the ascending keys belongs, and the number of keys that belong to that child.
pub(super) fn first_child(page: &Page, keys: &[&[u8]]) -> (usize, usize) {
    let slot = page.child_slot(keys[0]);
    if slot + 1 == page.slot_count() {
        return (slot, keys.len());
    }
    let belongs = |key: &&[u8]| page.compare_key(slot + 1, key).is_gt();
    // The distance doubles, so that a key which is alone in its child costs one comparison.
    let mut end = 1;
    while keys.get(end).is_some_and(belongs) {
        end *= 2;
    }
    let known = end / 2 + 1;
    (slot, known + keys[known..end.min(keys.len())].partition_point(belongs))
}
