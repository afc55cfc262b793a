//! The leaves of a tree, without reading them.

use std::ops::ControlFlow;

use super::PageReader;
use super::read::{check_child, check_root};
use crate::ids::{PageNo, TreeId};

/// The number of parents of leaves that are loaded together.
const LOADED_PARENTS: usize = 64;

/// The callback of [`leaves`]. It is given a page and the lower end of its keys, which is empty for the first page of a level.
pub type PageVisitor<'a> = dyn FnMut(PageNo, &[u8]) -> ControlFlow<()> + 'a;

/// Calls `found` for each leaf in key order, from the leaf of the key `from` on, until it breaks. Reads the inner pages only.
pub fn leaves<R: PageReader>(
    reader: &R,
    tree: TreeId,
    from: &[u8],
    found: &mut PageVisitor<'_>,
) -> Result<(), R::Error> {
    pages_of_level(reader, tree, 0, from, found)
}

/// The parents whose leaves [`spread_leaves`] visits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Spread {
    /// The number of parents that are read.
    pub read_parents: u64,
    /// The number of all parents of leaves.
    pub parents: u64,
}

/// The callback of [`spread_leaves`]. It is given the lower end of a leaf's keys, and their exclusive upper end if there is one.
pub type SpreadVisitor<'a> = dyn FnMut(Spread, &[u8], Option<&[u8]>) + 'a;

/// Calls `found` in key order for the leaves below at most `most_parents` parents, which are evenly spread over the tree. Reads these
/// parents and the pages above all parents.
pub fn spread_leaves<R: PageReader>(
    reader: &R,
    tree: TreeId,
    most_parents: u64,
    found: &mut SpreadVisitor<'_>,
) -> Result<(), R::Error> {
    let mut parents = 0;
    pages_of_level(reader, tree, 1, &[], &mut |_, _| {
        parents += 1;
        ControlFlow::Continue(())
    })?;
    let spread = Spread { read_parents: most_parents.clamp(1, parents), parents };
    // Each parent that is read, with the ends of its keys.
    let mut chosen: Vec<(PageNo, Vec<u8>, Option<Vec<u8>>)> = Vec::new();
    let mut position = 0;
    let mut follows_chosen = false;
    pages_of_level(reader, tree, 1, &[], &mut |page, lower| {
        if let Some((.., upper)) = chosen.last_mut().filter(|_| follows_chosen) {
            *upper = Some(lower.to_vec());
        }
        // The tree is divided into equal stretches, and the parent in the middle of each is read.
        follows_chosen = position == (2 * chosen.len() as u64 + 1) * parents / (2 * spread.read_parents);
        if follows_chosen {
            chosen.push((page, lower.to_vec(), None));
        }
        position += 1;
        ControlFlow::Continue(())
    })?;
    for batch in chosen.chunks(LOADED_PARENTS) {
        reader.load(&batch.iter().map(|(page, ..)| *page).collect::<Vec<_>>())?;
        for (number, first, end) in batch {
            let page = reader.page_owned(*number)?;
            if *number != tree.0 {
                check_child(&page, tree, *number, 2)?;
            }
            let mut lower = first.clone();
            let mut upper = Vec::new();
            // A root that is a leaf stands for its own parent.
            for slot in 1..if page.is_leaf() { 0 } else { page.slot_count() } {
                page.read_key(slot, &mut upper);
                found(spread, &lower, Some(&upper));
                std::mem::swap(&mut lower, &mut upper);
            }
            found(spread, &lower, end.as_deref());
        }
    }
    Ok(())
}

/// Calls `found` for each page of a level in key order, from the page of the key `from` on. A tree that is too low has only its root
/// there. Reads the root and the pages above that level.
fn pages_of_level<R: PageReader>(
    reader: &R,
    tree: TreeId,
    wanted_level: u8,
    from: &[u8],
    found: &mut PageVisitor<'_>,
) -> Result<(), R::Error> {
    let root = reader.page_owned(tree.0)?;
    check_root(&root, tree)?;
    if root.level() <= wanted_level {
        let _ = found(tree.0, &[]);
        return Ok(());
    }
    let enter = |page: R::Owned| -> Result<_, R::Error> {
        // All pages after those of the first descent lie above `from`, so this is their first slot.
        let first = page.child_slot(from);
        if page.level() > wanted_level + 1 {
            reader.load(&(first..page.slot_count()).map(|slot| page.child(slot)).collect::<Vec<_>>())?;
        }
        Ok((page, first))
    };
    // Inner pages from the root down, each with its next slot.
    let mut path = vec![enter(root)?];
    let mut lower = Vec::new();
    while let Some((page, next)) = path.last_mut() {
        if *next == page.slot_count() {
            path.pop();
            continue;
        }
        // The first child begins where its parent does.
        if *next > 0 {
            page.read_key(*next, &mut lower);
        }
        let child = page.child(*next);
        let level = page.level();
        *next += 1;
        if level > wanted_level + 1 {
            let page = reader.page_owned(child)?;
            check_child(&page, tree, child, level)?;
            path.push(enter(page)?);
        } else if found(child, &lower).is_break() {
            break;
        }
    }
    Ok(())
}
