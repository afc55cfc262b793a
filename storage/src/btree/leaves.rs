//! The leaves of a tree, without reading them.

use super::PageReader;
use super::read::{check_child, check_root};
use crate::ids::{PageNo, TreeId};

/// The number of parents of leaves that are loaded together.
const LOADED_PARENTS: usize = 64;

/// Calls `found` for each leaf in key order, with its number and the lower end of its keys, which is empty for the first leaf. Reads the
/// inner pages only.
pub fn leaves<R: PageReader>(reader: &R, tree: TreeId, found: &mut dyn FnMut(PageNo, &[u8])) -> Result<(), R::Error> {
    pages_of_level(reader, tree, 0, found)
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
    pages_of_level(reader, tree, 1, &mut |_, _| parents += 1)?;
    let spread = Spread { read_parents: most_parents.clamp(1, parents), parents };
    // Each parent that is read, with the ends of its keys.
    let mut chosen: Vec<(PageNo, Vec<u8>, Option<Vec<u8>>)> = Vec::new();
    let mut position = 0;
    let mut follows_chosen = false;
    pages_of_level(reader, tree, 1, &mut |page, lower| {
        if let Some((.., upper)) = chosen.last_mut().filter(|_| follows_chosen) {
            *upper = Some(lower.to_vec());
        }
        // The tree is divided into equal stretches, and the parent in the middle of each is read.
        follows_chosen = position == (2 * chosen.len() as u64 + 1) * parents / (2 * spread.read_parents);
        if follows_chosen {
            chosen.push((page, lower.to_vec(), None));
        }
        position += 1;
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

/// Calls `found` for each page of a level in key order, with the lower end of its keys. A tree that is too low has only its root there.
/// Reads the root and the pages above that level.
fn pages_of_level<R: PageReader>(
    reader: &R,
    tree: TreeId,
    wanted_level: u8,
    found: &mut dyn FnMut(PageNo, &[u8]),
) -> Result<(), R::Error> {
    let root = reader.page_owned(tree.0)?;
    check_root(&root, tree)?;
    if root.level() <= wanted_level {
        found(tree.0, &[]);
        return Ok(());
    }
    // Inner pages from the root down, each with its next slot.
    let mut path = vec![(root, 0)];
    let mut lower = Vec::new();
    while let Some((page, next)) = path.last_mut() {
        if *next == page.slot_count() {
            path.pop();
            continue;
        }
        if *next == 0 && page.level() > wanted_level + 1 {
            reader.load(&(0..page.slot_count()).map(|slot| page.child(slot)).collect::<Vec<_>>())?;
        }
        // The first child begins where its parent does.
        if *next > 0 {
            lower.clear();
            page.read_key(*next, &mut lower);
        }
        let child = page.child(*next);
        let level = page.level();
        *next += 1;
        if level == wanted_level + 1 {
            found(child, &lower);
            continue;
        }
        let page = reader.page_owned(child)?;
        check_child(&page, tree, child, level)?;
        path.push((page, 0));
    }
    Ok(())
}
