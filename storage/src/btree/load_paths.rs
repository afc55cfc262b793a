//! Batched descent: the paths of many keys are read level by level, so that each level costs one round trip.

use super::PageReader;
use super::locate::first_child;
use super::read::{check_child, check_overflow, check_root};
use crate::ids::{PageNo, TreeId};
use crate::page::{EntryValue, Page};

/// The maximum number of overflow pages that are loaded at once. Loading more could evict the first pages before they
/// are read.
const MAX_VALUE_PAGES: usize = 1024;

/// The depth to which [`load_paths`] reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Depth {
    /// The pages above the leaves.
    InnerPages,
    /// The pages that a write needs: inner pages, leaves, and the first page of each out-of-line value.
    Leaves,
    /// Inner pages, leaves and, up to a limit, all pages of out-of-line values.
    Values,
}

/// A page on the paths, with the keys that belong below it.
struct Node<'a> {
    tree: TreeId,
    page: PageNo,
    /// The level of the parent page. `None` for a root.
    parent_level: Option<u8>,
    keys: &'a [&'a [u8]],
}

/// Loads the pages that lead to the keys of each tree, which ascend. A tree that does not exist at the reader's LSN is skipped.
pub fn load_paths<R: PageReader>(reader: &R, trees: &[(TreeId, Vec<&[u8]>)], depth: Depth) -> Result<(), R::Error> {
    let roots = trees.iter().map(|(tree, keys)| Node { tree: *tree, page: tree.0, parent_level: None, keys });
    let mut nodes: Vec<Node<'_>> = roots.collect();
    let mut heads = Vec::new();
    // Levels fall with every round, which `check_child` verifies.
    while !nodes.is_empty() {
        reader.load(&nodes.iter().map(|node| node.page).collect::<Vec<_>>())?;
        for node in std::mem::take(&mut nodes) {
            let page = reader.page(node.page)?;
            match node.parent_level {
                None if check_root(&page, node.tree).is_err() => continue,
                None => {}
                Some(level) => check_child(&page, node.tree, node.page, level)?,
            }
            if depth == Depth::InnerPages && page.level() <= 1 {
                continue;
            }
            if !page.is_leaf() {
                push_children(&page, &node, &mut nodes);
                continue;
            }
            for key in node.keys {
                if let Ok(EntryValue::Overflow(value)) = page.search(key).map(|slot| page.value(slot)) {
                    heads.push((node.tree, value.first));
                }
            }
        }
    }
    reader.load(&heads.iter().map(|(_, head)| *head).collect::<Vec<_>>())?;
    if depth != Depth::Values {
        return Ok(());
    }
    let mut pieces = Vec::new();
    for (tree, head) in heads {
        let page = reader.page(head)?;
        check_overflow(&page, tree, head)?;
        pieces.extend(page.overflow_pages().take(MAX_VALUE_PAGES - pieces.len()));
    }
    reader.load(&pieces)
}

/// Divides the keys of an inner page among its children.
fn push_children<'a>(page: &Page, node: &Node<'a>, children: &mut Vec<Node<'a>>) {
    let mut rest = node.keys;
    while !rest.is_empty() {
        let (slot, count) = first_child(page, rest);
        let (keys, later) = rest.split_at(count);
        children.push(Node { tree: node.tree, page: page.child(slot), parent_level: Some(page.level()), keys });
        rest = later;
    }
}
