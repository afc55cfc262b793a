//! The leaves of a tree, without reading them.

use super::PageReader;
use super::read::{check_child, check_root};
use crate::ids::{PageNo, TreeId};

/// Calls `found` for each leaf in key order, with its number and the lower end of its keys, which is empty for the first leaf. Reads the
/// inner pages only.
pub fn leaves<R: PageReader>(reader: &R, tree: TreeId, found: &mut dyn FnMut(PageNo, &[u8])) -> Result<(), R::Error> {
    let root = reader.page_owned(tree.0)?;
    check_root(&root, tree)?;
    if root.is_leaf() {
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
        if *next == 0 && page.level() > 1 {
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
        if level == 1 {
            found(child, &lower);
            continue;
        }
        let page = reader.page_owned(child)?;
        check_child(&page, tree, child, level)?;
        path.push((page, 0));
    }
    Ok(())
}
