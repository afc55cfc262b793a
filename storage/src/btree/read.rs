//! Lookups: descent to a leaf, and reading inline and out-of-line values.

use std::ops::{Deref, Range};

use super::{PageReader, TreeError};
use crate::ids::{PageNo, TreeId};
use crate::page::{EntryValue, OverflowRef, Page, PageKind};

/// A value, borrowed from its page or assembled from overflow pages.
pub enum Value<P> {
    /// The page and the place of the value in it.
    InPage(P, Range<usize>),
    /// The bytes of a value that was assembled from overflow pages.
    Assembled(Vec<u8>),
}

impl<P: Deref<Target = Page>> Deref for Value<P> {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            Value::InPage(page, range) => &page.bytes()[range.clone()],
            Value::Assembled(bytes) => bytes,
        }
    }
}

/// The value of `key`, if the tree has it.
pub fn get<'r, R: PageReader>(reader: &'r R, tree: TreeId, key: &[u8]) -> Result<Option<Value<R::Ref<'r>>>, R::Error> {
    let leaf = find_leaf(reader, tree, key)?;
    let Ok(slot) = leaf.search(key) else { return Ok(None) };
    match leaf.value(slot) {
        EntryValue::Inline(_) => {
            let range = leaf.value_range(slot);
            Ok(Some(Value::InPage(leaf, range)))
        }
        EntryValue::Overflow(reference) => {
            let mut value = Vec::new();
            read_overflow(reader, tree, reference, &mut value)?;
            Ok(Some(Value::Assembled(value)))
        }
    }
}

/// Estimates the number of rows in a tree, assuming that all pages have as many entries as the pages on the path to its
/// middle. The last page of a level may be almost empty, so it is sampled only if the level has no other page.
pub fn estimate_rows<R: PageReader>(reader: &R, tree: TreeId) -> Result<f64, R::Error> {
    let mut page = reader.page(tree.0)?;
    check_root(&page, tree)?;
    let mut rows = page.slot_count() as f64;
    while !page.is_leaf() {
        let number = page.child((page.slot_count() - 1) / 2);
        let level = page.level();
        page = reader.page(number)?;
        check_child(&page, tree, number, level)?;
        rows *= page.slot_count() as f64;
    }
    Ok(rows)
}

/// Estimates the number of pages in a tree, including overflow pages, by the same method as [`estimate_rows`].
pub fn estimate_pages<R: PageReader>(reader: &R, tree: TreeId) -> Result<f64, R::Error> {
    let mut page = reader.page(tree.0)?;
    check_root(&page, tree)?;
    let mut pages = 1.0;
    let mut of_level = 1.0;
    while !page.is_leaf() {
        of_level *= page.slot_count() as f64;
        pages += of_level;
        let number = page.child((page.slot_count() - 1) / 2);
        let level = page.level();
        page = reader.page(number)?;
        check_child(&page, tree, number, level)?;
    }
    let long = (0..page.slot_count()).map(|slot| match page.value(slot) {
        EntryValue::Inline(_) => 0,
        EntryValue::Overflow(value) => value.length_bytes.div_ceil(crate::page::PAGE_SIZE_BYTES as u64),
    });
    Ok(pages + of_level * long.sum::<u64>() as f64)
}

/// The leaf that `key` belongs to.
pub(super) fn find_leaf<'r, R: PageReader>(reader: &'r R, tree: TreeId, key: &[u8]) -> Result<R::Ref<'r>, R::Error> {
    let mut page = reader.page(tree.0)?;
    check_root(&page, tree)?;
    while !page.is_leaf() {
        let child = page.child(page.child_slot(key));
        let level = page.level();
        page = reader.page(child)?;
        page.prefetch();
        check_child(&page, tree, child, level)?;
    }
    page.prefetch_slots();
    Ok(page)
}

/// Appends a large value to `out`.
pub fn read_overflow<R: PageReader>(
    reader: &R,
    tree: TreeId,
    reference: OverflowRef,
    out: &mut Vec<u8>,
) -> Result<(), R::Error> {
    let damaged = |page, reason| TreeError::Damaged { tree, page, reason };
    let length = usize::try_from(reference.length_bytes).unwrap_or(usize::MAX);
    if length > super::MAX_VALUE_BYTES {
        return Err(damaged(reference.first, "value exceeds the maximum length").into());
    }
    let end = out.len() + length;
    out.reserve(length);
    let mut head = Some(reference.first);
    while let Some(number) = head {
        let page = reader.page(number)?;
        check_overflow(&page, tree, number)?;
        out.extend_from_slice(page.overflow_data());
        reader.prefetch(&mut page.overflow_pages());
        for number in page.overflow_pages() {
            let piece = reader.page(number)?;
            check_overflow(&piece, tree, number)?;
            out.extend_from_slice(piece.overflow_data());
            if out.len() > end {
                break;
            }
        }
        // Also what ends a chain that runs in a circle: every piece but the last adds bytes.
        if out.len() > end || page.overflow_data().is_empty() {
            return Err(damaged(number, "value is longer than the length in its leaf entry").into());
        }
        head = page.overflow_next();
    }
    if out.len() == end {
        Ok(())
    } else {
        Err(damaged(reference.first, "value is shorter than the length in its leaf entry").into())
    }
}

pub(crate) fn check_root(page: &Page, tree: TreeId) -> Result<(), TreeError> {
    let sound = page.is_slotted() && page.tree() == tree && (page.is_leaf() || page.slot_count() > 0);
    if sound { Ok(()) } else { Err(TreeError::Damaged { tree, page: tree.0, reason: "not the root of this tree" }) }
}

/// Checks a page reached from a parent at `level`. Levels fall with every step, so a descent ends.
#[inline]
pub(crate) fn check_child(page: &Page, tree: TreeId, number: PageNo, level: u8) -> Result<(), TreeError> {
    let sound = page.is_slotted()
        && page.tree() == tree
        && page.level() + 1 == level
        && (page.is_leaf() || page.slot_count() > 0);
    if sound {
        Ok(())
    } else {
        Err(TreeError::Damaged { tree, page: number, reason: "page does not match its parent's downlink" })
    }
}

pub(super) fn check_overflow(page: &Page, tree: TreeId, number: PageNo) -> Result<(), TreeError> {
    if page.kind() == PageKind::Overflow && page.tree() == tree {
        Ok(())
    } else {
        Err(TreeError::Damaged { tree, page: number, reason: "not an overflow page of this tree" })
    }
}
