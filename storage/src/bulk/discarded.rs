//! [`Discarded`]: any number of pages that one record hands over to be freed later.
//!
//! The pages become the leaves of a tree that exists only to be [dropped](crate::page::pending_frees::PendingFree::Dropped). The
//! leaves of a dropped tree without out-of-line values are freed unread, so they may be pages of any kind.

use super::BulkSink;
use super::inner::InnerBuilder;
use crate::ids::{PageNo, TreeId};

/// A list of pages under construction, in the form of a tree.
#[derive(Debug)]
pub struct Discarded {
    tree: TreeId,
    builder: InnerBuilder,
    count: u64,
}

impl Discarded {
    /// Begins an empty list. The sink must give out page numbers that were never used, as the root of every tree needs.
    pub fn new<S: BulkSink>(sink: &mut S) -> Result<Self, S::Error> {
        let tree = TreeId(sink.allocate()?);
        Ok(Self { tree, builder: InnerBuilder::new(tree), count: 0 })
    }

    /// Adds a page. Nothing happens to the page unless the tree is recorded as dropped.
    pub fn push<S: BulkSink>(&mut self, sink: &mut S, page: PageNo) -> Result<(), S::Error> {
        self.count += 1;
        self.builder.link(sink, 0, &self.count.to_be_bytes(), page)
    }

    /// Writes the remaining pages of the list, and returns its tree.
    pub fn finish<S: BulkSink>(self, sink: &mut S) -> Result<TreeId, S::Error> {
        let built = self.builder.finish(sink, 0)?;
        sink.write(self.tree.0, &built.attach_op())?;
        Ok(self.tree)
    }
}
