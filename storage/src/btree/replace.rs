//! Replaces a leaf with prebuilt leaves.
//!
//! A large transaction does not change its leaves one row after another while other commits wait: it builds
//! their new contents on new pages beforehand. What is left for the commit is a pointer for each leaf: the
//! old leaf's place in its parent is taken by the first new one, the others follow it, and the old page is
//! free. The leaf itself need not be in memory.
//!
//! A leaf with few changes keeps its page instead, and the commit logs the [records](Replacement::records) of these changes.
//!
//! That is right only if the leaf still is what it was, and still stands for all keys that were written to it.
//! The former is the caller's to know (by the page's LSN), the latter is found by [`measure_replacement`].

use super::merge::lower_root;
use super::prepare::Path;
use super::read::{check_child, check_root};
use super::split::{NewEntry, insert_entry};
use super::{LeafRecords, PageReader, PageWriter, TreeError};
use crate::bulk::NewLeaf;
use crate::ids::{PageNo, TreeId};
use crate::page::{BODY_BYTES, EntryBytes, FLAG_OVERFLOW, Page};
use crate::record::RedoOp;

/// How many leaves the sorted `keys` belong to, counted no further than `most`. Reads inner pages only.
pub fn count_leaves<'k, R: PageReader>(
    reader: &R,
    tree: TreeId,
    keys: impl IntoIterator<Item = &'k [u8]>,
    most: usize,
) -> Result<usize, R::Error> {
    let mut leaves = 0;
    let mut parent: Option<(R::Owned, usize)> = None;
    let mut last = None;
    for key in keys {
        if leaves >= most {
            break;
        }
        // Still below the same parent's last separator: no descent.
        let at_hand = parent.as_ref().filter(|(page, end)| *end > 0 && page.compare_key(*end, key).is_gt());
        if at_hand.is_none() {
            let mut number = tree.0;
            let mut page = reader.page_owned(number)?;
            check_root(&page, tree)?;
            while page.level() > 1 {
                let level = page.level();
                number = page.child(page.child_slot(key));
                page = reader.page_owned(number)?;
                check_child(&page, tree, number, level)?;
            }
            if page.is_leaf() {
                return Ok(1);
            }
            let end = page.slot_count() - 1;
            parent = Some((page, end));
        }
        let (page, _) = parent.as_ref().expect("found above");
        let child = page.child(page.child_slot(key));
        if last != Some(child) {
            leaves += 1;
            last = Some(child);
        }
    }
    Ok(leaves)
}

/// Returns the number of inner pages between the root and the leaves of the sorted `keys`. Counting stops once it has reached `most`.
/// Reads the root and the pages above the parents of leaves.
pub fn count_inner_pages<R: PageReader>(
    reader: &R,
    tree: TreeId,
    keys: impl IntoIterator<Item = impl AsRef<[u8]>>,
    most: usize,
) -> Result<usize, R::Error> {
    let root = reader.page_owned(tree.0)?;
    check_root(&root, tree)?;
    let mut count = 0;
    // The page of each level on the path to the previous key.
    let mut path = vec![None; usize::from(root.level())];
    for key in keys.into_iter().take_while(|_| root.level() > 1) {
        let mut number = root.child(root.child_slot(key.as_ref()));
        for level in (1..root.level()).rev() {
            count += usize::from(path[usize::from(level)].replace(number) != Some(number));
            if level > 1 {
                let page = reader.page(number)?;
                check_child(&page, tree, number, level + 1)?;
                number = page.child(page.child_slot(key.as_ref()));
            }
        }
        if count >= most {
            break;
        }
    }
    Ok(count)
}

#[derive(Clone, Debug)]
pub struct Replacement {
    pub leaf: PageNo,
    /// The lowest key written to the leaf.
    pub first_key: Box<[u8]>,
    /// The highest key written to the leaf.
    pub last_key: Box<[u8]>,
    /// The records that change the old leaf, if it stays in the tree. The caller of [`replace_leaf`] logs them.
    pub records: Option<LeafRecords>,
    /// The new leaves. There are none if the old leaf stays, or if no row is left.
    pub leaves: Vec<NewLeaf>,
    /// The overflow pages of the values that the replacement removes.
    pub outdated: Vec<PageNo>,
    /// New rows have values out of line.
    pub has_overflow: bool,
    /// Whether the writes have shrunk the leaf so much that it may be worth [packing](super::plan_packing).
    pub is_sparse: bool,
}

/// Upper bounds on the resources needed to replace leaves, accumulated over many replacements.
#[derive(Clone, Debug, Default)]
pub struct ReplacementNeeds {
    /// The number of inner pages on the paths to the leaves. Each is counted once, provided that the leaves come in key order.
    inner_pages: usize,
    /// The path to the most recent leaf.
    last_path: Path,
    /// The free bytes of the most recent parent after its new separators, or `None` if these may split it.
    parent_room_bytes: Option<usize>,
    /// The size of the new separators of the most recent parent that are not counted in `splitting_bytes`.
    parent_separator_bytes: usize,
    /// The number of parents that may split, and the size of their new separators.
    splitting_parents: usize,
    splitting_bytes: usize,
    separator_bytes: usize,
    record_bytes: usize,
    freed_pages: usize,
    height: usize,
    leaves: usize,
}

impl ReplacementNeeds {
    /// Pages that may be made or changed at most.
    pub fn pages_bound(&self) -> usize {
        let made = if self.splitting_parents == 0 {
            0
        } else {
            // A split leaves a third of a page on either side; what goes up is as long as what came. The pages above are counted with
            // each of their children, of which they have at least two on average.
            2 * (4 * self.splitting_parents + 3 * self.splitting_bytes / BODY_BYTES) + self.height + 2
        };
        made + self.inner_pages + self.freed_pages / crate::page::meta::META_CAPACITY + 8
    }

    /// Returns an approximate upper bound on the number of log bytes.
    pub fn log_bytes_bound(&self) -> usize {
        4 * self.separator_bytes
            + self.record_bytes
            + 64 * self.leaves
            + 24 * self.freed_pages
            + BODY_BYTES * self.splitting_parents / 2
    }

    /// Counts the inner pages that the replacement of the leaf at the end of `path` changes. `parent` is `None` if that leaf is the root.
    fn count_inner_pages(&mut self, path: Path, parent: Option<&Page>, new: &[NewLeaf]) {
        let known = path.iter().zip(&self.last_path).take_while(|(own, last)| own.0 == last.0).count();
        let is_new_parent = known < path.len() || parent.is_none();
        if is_new_parent {
            self.inner_pages += (path.len() - known).max(1);
            self.parent_room_bytes = Some(parent.map_or(0, Page::free_bytes));
            self.parent_separator_bytes = 0;
        }
        self.height = self.height.max(path.len());
        self.last_path = path;
        for NewLeaf { separator, .. } in new.iter().skip(1) {
            self.separator_bytes += separator.len() + 24;
            self.parent_separator_bytes += separator.len() + 24;
            if let Some(room_bytes) = self.parent_room_bytes {
                // A separator without the page's prefix makes all entries longer.
                let parent = parent.filter(|parent| separator.starts_with(parent.prefix()));
                let bytes = parent.map(|parent| parent.new_entry_bytes(separator.len(), size_of::<u64>()));
                self.parent_room_bytes = bytes.and_then(|bytes| room_bytes.checked_sub(bytes));
                self.splitting_parents += usize::from(self.parent_room_bytes.is_none());
            }
        }
        if self.parent_room_bytes.is_none() {
            self.splitting_bytes += std::mem::take(&mut self.parent_separator_bytes);
        }
    }
}

/// Returns the path to the leaf of `key`, without reading the leaf. All pages on the path must be in memory.
pub(super) fn locate_above_leaf<W: PageWriter>(
    writer: &W,
    tree: TreeId,
    key: &[u8],
) -> Result<(Path, PageNo), W::Error> {
    let mut path = Path::new();
    let mut number = tree.0;
    let mut page = writer.latest(number)?;
    check_root(page, tree)?;
    while !page.is_leaf() {
        let slot = page.child_slot(key);
        let level = page.level();
        path.push((number, slot));
        number = page.child(slot);
        if level == 1 {
            break;
        }
        page = writer.latest(number)?;
        check_child(page, tree, number, level)?;
    }
    Ok((path, number))
}

/// Returns whether a leaf can be replaced, which requires that all keys written to it still belong to it. If so, adds
/// the required resources to `needs`. Fails with [`TreeError::NotResident`] if an inner page is not in memory.
pub fn measure_replacement<W: PageWriter>(
    writer: &W,
    tree: TreeId,
    replacement: &Replacement,
    needs: &mut ReplacementNeeds,
) -> Result<bool, W::Error> {
    let (path, leaf) = locate_above_leaf(writer, tree, &replacement.first_key)?;
    if leaf != replacement.leaf || !reaches(writer, &path, &replacement.last_key)? {
        return Ok(false);
    }
    if let Some(records) = &replacement.records {
        needs.record_bytes += records.encoded.len();
        needs.freed_pages += replacement.outdated.len();
        return Ok(true);
    }
    let parent = path.last().map(|(number, _)| writer.latest(*number)).transpose()?;
    needs.count_inner_pages(path, parent, &replacement.leaves);
    needs.leaves += 1;
    needs.freed_pages += 1 + replacement.outdated.len();
    Ok(true)
}

/// Returns whether `key` belongs to the leaf that `path` leads to. `key` must be above the key for which the path was
/// found.
fn reaches<W: PageWriter>(writer: &W, path: &Path, key: &[u8]) -> Result<bool, W::Error> {
    for &(number, slot) in path.iter().rev() {
        let page = writer.latest(number)?;
        if slot + 1 < page.slot_count() {
            return Ok(page.compare_key(slot + 1, key).is_gt());
        }
    }
    Ok(true)
}

/// Replaces the old leaf with the new leaves. The caller must have called `measure_replacement` with the same writer,
/// and may only have replaced other leaves since.
pub fn replace_leaf<W: PageWriter>(writer: &mut W, tree: TreeId, replacement: &Replacement) -> Result<(), W::Error> {
    if replacement.has_overflow {
        let flags = writer.latest(tree.0)?.flags();
        if flags & FLAG_OVERFLOW == 0 {
            writer.apply(tree.0, &RedoOp::SetFlags { flags: flags | FLAG_OVERFLOW })?;
        }
    }
    if replacement.records.is_some() {
        return writer.free(&replacement.outdated);
    }
    let (path, leaf) = locate_above_leaf(writer, tree, &replacement.first_key)?;
    if leaf != replacement.leaf {
        return Err(TreeError::Inconsistent("a leaf to be replaced is not at the expected position").into());
    }
    let Some((first, others)) = replacement.leaves.split_first() else {
        remove_leaf(writer, tree, path, leaf)?;
        return writer.free(&replacement.outdated);
    };
    let value = first.page.0.to_le_bytes();
    match path.last() {
        Some(&(parent, slot)) => {
            writer.apply(parent, &RedoOp::Update { slot: slot as u16, value: &value, out_of_line: false })?;
            writer.free(&[leaf])?;
        }
        None => {
            // The root was the leaf, and stays the root.
            let flags = writer.latest(tree.0)?.flags();
            writer.apply(tree.0, &RedoOp::Format { level: 1, flags, tree, prefix: &[] })?;
            let entry = EntryBytes { suffix: &[], value: &value, out_of_line: false };
            writer.apply(tree.0, &RedoOp::Insert { slot: 0, entry })?;
        }
    }
    insert_leaves(writer, tree, others)?;
    writer.free(&replacement.outdated)
}

/// Inserts consecutive leaves, all of which belong between the same two adjacent leaves.
pub(super) fn insert_leaves<W: PageWriter>(writer: &mut W, tree: TreeId, leaves: &[NewLeaf]) -> Result<(), W::Error> {
    // Where the leaf before stands, as long as that is known.
    let mut at: Option<Path> = None;
    for leaf in leaves {
        let mut path = match at.take() {
            Some(path) => path,
            None => locate_above_leaf(writer, tree, &leaf.separator)?.0,
        };
        let (parent, slot) = path.pop().expect("the root is above the leaves");
        let mut above = path.clone();
        let value = leaf.page.0.to_le_bytes();
        let new = NewEntry { key: &leaf.separator, value: &value, out_of_line: false };
        if insert_entry(writer, tree, &mut above, parent, slot + 1, new)? {
            path.push((parent, slot + 1));
            at = Some(path);
        }
    }
    Ok(())
}

/// Takes a leaf without rows out of the tree, and the pages above it that it leaves empty.
fn remove_leaf<W: PageWriter>(writer: &mut W, tree: TreeId, mut path: Path, leaf: PageNo) -> Result<(), W::Error> {
    let mut gone = leaf;
    if path.is_empty() {
        let flags = writer.latest(tree.0)?.flags();
        return writer.apply(tree.0, &RedoOp::Format { level: 0, flags, tree, prefix: &[] });
    }
    while let Some((parent, slot)) = path.pop() {
        writer.apply(parent, &RedoOp::Delete { slot: slot as u16, count: 1 })?;
        writer.free(&[gone])?;
        if writer.latest(parent)?.slot_count() > 0 {
            break;
        }
        gone = parent;
    }
    Ok(())
}

/// Lowers a root that is left with at most one child. Must be called after the last leaf replacement in a tree, before
/// any other operation on the tree.
///
/// It must not be called while a leaf lacks its [records](Replacement::records), because the root could take over the old rows of
/// that leaf. The call is not needed then, since the root still has a child.
pub fn finish_replacing<W: PageWriter>(writer: &mut W, tree: TreeId) -> Result<(), W::Error> {
    lower_root(writer, tree)
}
