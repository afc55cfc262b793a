//! [`InnerBuilder`]: builds the inner pages of a tree above pages that exist already.

use super::{BulkSink, BulkTree, Level, unsuited};
use crate::btree::TreeError;
use crate::ids::{PageNo, TreeId};
use crate::page::{BODY_BYTES, Offered};
use crate::record::RedoOp;
use crate::record::redo::redo;

/// The fill factor of the pages. The rest is left for the separators of later splits.
const FILL_PERCENT: usize = 90;

/// Builds inner pages from their children, which arrive in key order and may be of different levels.
#[derive(Debug)]
pub(super) struct InnerBuilder {
    tree: TreeId,
    /// The open page of each level. The element at index `n` takes the children of level `n`.
    levels: Vec<Level>,
}

impl InnerBuilder {
    pub(super) fn new(tree: TreeId) -> Self {
        Self { tree, levels: Vec::new() }
    }

    /// Links a page of the given level, whose keys begin at `lower`.
    pub(super) fn link<S: BulkSink>(
        &mut self,
        sink: &mut S,
        level: usize,
        lower: &[u8],
        page: PageNo,
    ) -> Result<(), S::Error> {
        // The open pages below hold smaller keys, so they must come first in their parents.
        (0..level.min(self.levels.len())).try_for_each(|below| self.close(sink, below))?;
        self.add(sink, level, lower, page)
    }

    /// Writes the open pages, except for the root. A tree without children is an empty leaf.
    pub(super) fn finish<S: BulkSink>(mut self, sink: &mut S, flags: u8) -> Result<BulkTree, S::Error> {
        let mut level = 0;
        while level + 1 < self.levels.len() {
            self.close(sink, level)?;
            level += 1;
        }
        let mut root = self.levels.pop().unwrap_or_else(|| Level::new(0)).page(self.tree)?;
        redo(&mut root, &RedoOp::SetFlags { flags }).map_err(unsuited)?;
        Ok(BulkTree { root, rows: 0 })
    }

    fn add<S: BulkSink>(&mut self, sink: &mut S, level: usize, lower: &[u8], page: PageNo) -> Result<(), S::Error> {
        while self.levels.len() <= level {
            self.levels.push(Level::new(self.levels.len() as u8 + 1));
        }
        let open = &mut self.levels[level];
        if open.is_empty() {
            open.restart(lower.to_vec());
        }
        match open.builder.offer(lower, &page.0.to_le_bytes(), false, BODY_BYTES * FILL_PERCENT / 100) {
            Offered::Added => Ok(()),
            Offered::OutOfOrder => Err(TreeError::Inconsistent("separators are out of order").into()),
            Offered::Full => {
                self.close(sink, level)?;
                self.add(sink, level, lower, page)
            }
        }
    }

    /// Writes the open page above the children of `level`, if it has any, and adds it to its parent.
    fn close<S: BulkSink>(&mut self, sink: &mut S, level: usize) -> Result<(), S::Error> {
        if self.levels[level].is_empty() {
            return Ok(());
        }
        let number = sink.allocate()?;
        let page = self.levels[level].page(self.tree)?;
        sink.write(number, &RedoOp::image_of(&page))?;
        let lower = self.levels[level].restart(Vec::new());
        self.add(sink, level + 1, &lower, number)
    }
}
