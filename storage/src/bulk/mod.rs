//! Building a tree bottom-up from rows in order.
//!
//! Pages are filled one after another and handed out when they are full; nothing points to them until the
//! caller writes the root's content to the tree's root page ([`BulkTree::attach_op`]), which is one record.
//! At hand are one page a level and the entries of the pages being filled.

mod discarded;
mod inner;
mod leaves;
mod rebuild;
mod relink;
#[cfg(test)]
mod relink_tests;
#[cfg(test)]
mod tests;

pub use discarded::Discarded;
pub use leaves::{LeafBuilder, NewLeaf, SpareLeaf};
pub use rebuild::LeafRebuilder;
pub use relink::{Relinked, relink};

use crate::btree::{TreeError, check_limits, separator_len, write_overflow_to};
use crate::ids::{PageNo, TreeId};
use crate::page::{
    BODY_BYTES, FLAG_OVERFLOW, MAX_INLINE_ENTRY_BYTES, MAX_INLINE_VALUE_BYTES, Offered, Page, PageBuilder,
};
use crate::record::RedoOp;
use crate::record::redo::redo;

/// Where page numbers come from and finished pages go.
pub trait BulkSink {
    type Error: From<TreeError>;
    /// Allocates a page number that belongs to the bulk load.
    fn allocate(&mut self) -> Result<PageNo, Self::Error>;
    /// Writes a finished page, which `op` initializes.
    fn write(&mut self, page: PageNo, op: &RedoOp<'_>) -> Result<(), Self::Error>;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pushed {
    /// The row was added.
    Added,
    /// The row was not added, because its key is not above the previous key.
    OutOfOrder,
}

/// A tree under construction.
#[derive(Debug)]
pub struct BulkBuilder {
    tree: TreeId,
    /// Pages are closed before they use more than this.
    limit_bytes: usize,
    /// The tree's levels, from the leaves up. The last level has a single page, which becomes the root.
    levels: Vec<Level>,
    rows: u64,
    flags: u8,
}

/// A bulk-loaded tree whose pages have all been written, except for the root.
#[derive(Debug)]
pub struct BulkTree {
    root: Box<Page>,
    /// The number of rows that were loaded. It is zero for a tree that was built from existing leaves.
    pub rows: u64,
}

impl BulkTree {
    /// The record that attaches the tree when it is applied to the tree's root page.
    pub fn attach_op(&self) -> RedoOp<'_> {
        RedoOp::image_of(&self.root)
    }
}

/// The page of one level that is being filled.
#[derive(Debug)]
struct Level {
    builder: PageBuilder,
    /// The page's key in its parent; meaningless for a level's first page.
    separator: Vec<u8>,
}

impl BulkBuilder {
    /// A builder for `tree`, whose pages are to be filled to `fill_percent` (50 to 100).
    pub fn new(tree: TreeId, fill_percent: u8) -> Self {
        let percent = usize::from(fill_percent.clamp(50, 100));
        Self { tree, limit_bytes: BODY_BYTES * percent / 100, levels: vec![Level::new(0)], rows: 0, flags: 0 }
    }

    /// Rows so far.
    pub fn rows(&self) -> u64 {
        self.rows
    }

    /// The greatest key so far; empty before the first.
    pub fn last_key(&self) -> &[u8] {
        self.levels[0].builder.last_key()
    }

    /// Adds a row. Keys ascend strictly.
    pub fn push<S: BulkSink>(&mut self, sink: &mut S, key: &[u8], value: &[u8]) -> Result<Pushed, S::Error> {
        check_limits(key, Some(value))?;
        let mut stored = [0; 16];
        let inline = value.len() <= MAX_INLINE_VALUE_BYTES && key.len() + value.len() <= MAX_INLINE_ENTRY_BYTES;
        if !inline {
            // A row that is refused must leave no overflow pages behind.
            if self.rows > 0 && key <= self.last_key() {
                return Ok(Pushed::OutOfOrder);
            }
            self.flags |= FLAG_OVERFLOW;
            stored = write_overflow_to(sink, self.tree, value)?.encode();
        }
        let stored = if inline { value } else { &stored };
        match self.levels[0].builder.offer(key, stored, !inline, self.limit_bytes) {
            Offered::Added => {}
            Offered::OutOfOrder => return Ok(Pushed::OutOfOrder),
            Offered::Full => {
                let separator = key[..separator_len(self.last_key(), key)].to_vec();
                self.close(sink, 0, separator)?;
                self.levels[0].builder.push(key, stored, !inline);
            }
        }
        self.rows += 1;
        Ok(Pushed::Added)
    }

    /// Writes the pages still open, the root's content excepted.
    pub fn finish<S: BulkSink>(mut self, sink: &mut S) -> Result<BulkTree, S::Error> {
        let mut level = 0;
        while level + 1 < self.levels.len() {
            self.close(sink, level, Vec::new())?;
            level += 1;
        }
        let mut root = self.levels[level].page(self.tree)?;
        if self.flags != 0 {
            redo(&mut root, &RedoOp::SetFlags { flags: self.flags }).map_err(unsuited)?;
        }
        Ok(BulkTree { root, rows: self.rows })
    }

    /// Writes the current page of a level to `sink`, and adds it to the level above. The next page begins at
    /// `separator`.
    fn close<S: BulkSink>(&mut self, sink: &mut S, level: usize, separator: Vec<u8>) -> Result<(), S::Error> {
        let number = sink.allocate()?;
        let page = self.levels[level].page(self.tree)?;
        sink.write(number, &RedoOp::image_of(&page))?;
        let own = self.levels[level].restart(separator);
        if level + 1 == self.levels.len() {
            self.levels.push(Level::new(level as u8 + 1));
        }
        let child = number.0.to_le_bytes();
        match self.levels[level + 1].builder.offer(&own, &child, false, self.limit_bytes) {
            Offered::Added => {}
            Offered::OutOfOrder => return Err(TreeError::Inconsistent("separators are out of order").into()),
            Offered::Full => {
                // The child opens its parent's next page, so its separator moves one level up.
                self.close(sink, level + 1, own.clone())?;
                self.levels[level + 1].builder.push(&own, &child, false);
            }
        }
        Ok(())
    }
}

impl Level {
    fn new(level: u8) -> Self {
        Self { builder: PageBuilder::new(level), separator: Vec::new() }
    }

    fn is_empty(&self) -> bool {
        self.builder.entry_count() == 0
    }

    /// Builds a page from the current entries. Its structure is checked when its image is applied.
    fn page(&self, tree: TreeId) -> Result<Box<Page>, TreeError> {
        let mut page = Page::unused();
        self.builder.write_to(&mut page, 0, tree).map_err(unsuited)?;
        Ok(page)
    }

    /// Clears the level for a page that begins at `separator`. Returns the separator of the previous page.
    fn restart(&mut self, separator: Vec<u8>) -> Vec<u8> {
        self.builder.clear();
        std::mem::replace(&mut self.separator, separator)
    }
}

fn unsuited(error: crate::record::redo::RedoError) -> TreeError {
    TreeError::Inconsistent(error.0)
}
