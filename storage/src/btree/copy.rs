//! Copies a tree page by page.
//!
//! The copy has the shape of the original, so no key is decoded or compared. Only the page numbers within a page change: that of
//! its tree, those of its children, and those of its values out of line. The copy holds one page of each level and one value in
//! memory.

use super::read::{check_child, check_root};
use super::read_ahead::ReadAhead;
use super::{PageReader, TreeError, read_overflow, write_overflow_to};
use crate::bulk::BulkSink;
use crate::ids::{PageNo, TreeId};
use crate::page::{EntryValue, FLAG_OVERFLOW, Page};
use crate::record::RedoOp;

/// Returns whether `root` is a sound root of `tree` that leads to no other page.
pub fn is_single_page(root: &Page, tree: TreeId) -> bool {
    check_root(root, tree).is_ok() && root.is_leaf() && root.flags() & FLAG_OVERFLOW == 0
}

/// Writes the pages below the root of `from` to `sink`, as pages of `to`. Returns the content for the root of `to`.
pub fn copy_tree<R, S>(reader: &R, from: TreeId, sink: &mut S, to: TreeId) -> Result<Box<Page>, S::Error>
where
    R: PageReader,
    S: BulkSink<Error: From<R::Error>>,
{
    let root = reader.page_owned(from.0)?;
    check_root(&root, from)?;
    let has_overflow = root.flags() & FLAG_OVERFLOW != 0;
    TreeCopy { reader, from, sink, to, has_overflow, read_ahead: ReadAhead::default() }.subtree(from.0, &root)
}

/// A copy in progress.
struct TreeCopy<'a, R, S> {
    reader: &'a R,
    from: TreeId,
    sink: &'a mut S,
    to: TreeId,
    /// Whether a leaf may have values out of line.
    has_overflow: bool,
    read_ahead: ReadAhead,
}

impl<R: PageReader, S: BulkSink<Error: From<R::Error>>> TreeCopy<'_, R, S> {
    /// Writes the copies of all pages to which a page leads, and returns the copy of that page.
    fn subtree(&mut self, number: PageNo, original: &Page) -> Result<Box<Page>, S::Error> {
        let mut copy = original.copy_for(self.to);
        if !original.is_leaf() {
            self.children(number, original, &mut copy)?;
        } else if self.has_overflow {
            self.long_values(original, &mut copy)?;
        }
        Ok(copy)
    }

    fn children(&mut self, number: PageNo, original: &Page, copy: &mut Page) -> Result<(), S::Error> {
        for slot in 0..original.slot_count() {
            if original.level() == 1 {
                self.read_ahead.pass(self.reader, number, original, slot, true, None);
            }
            let old_number = original.child(slot);
            let child = self.reader.page_owned(old_number)?;
            // The level must fall with each step, which bounds the recursion also in a damaged tree.
            check_child(&child, self.from, old_number, original.level())?;
            let content = self.subtree(old_number, &child)?;
            let new_number = self.sink.allocate()?;
            self.sink.write(new_number, &RedoOp::image_of(&content))?;
            repoint(copy, slot, &new_number.0.to_le_bytes())?;
        }
        Ok(())
    }

    fn long_values(&mut self, original: &Page, copy: &mut Page) -> Result<(), S::Error> {
        let references = (0..original.slot_count()).filter_map(|slot| match original.value(slot) {
            EntryValue::Overflow(reference) => Some((slot, reference)),
            EntryValue::Inline(_) => None,
        });
        self.reader.prefetch(&mut references.clone().map(|(_, reference)| reference.first));
        let mut value = Vec::new();
        for (slot, reference) in references {
            value.clear();
            read_overflow(self.reader, self.from, reference, &mut value)?;
            repoint(copy, slot, &write_overflow_to(self.sink, self.to, &value)?.encode())?;
        }
        Ok(())
    }
}

/// Replaces the pointer in a slot, which is a child in an internal page, and the reference to a value in a leaf.
fn repoint(page: &mut Page, slot: usize, pointer: &[u8]) -> Result<(), TreeError> {
    let is_out_of_line = page.is_leaf();
    page.replace_value(slot, pointer, is_out_of_line).map_err(|error| TreeError::Inconsistent(error.0))
}
