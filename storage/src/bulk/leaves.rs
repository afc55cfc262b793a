//! [`LeafBuilder`]: builds the leaves that replace an existing leaf.

use super::{BulkSink, Level};
use crate::btree::{TreeError, separator_len};
use crate::ids::{PageNo, TreeId};
use crate::page::{BODY_BYTES, Offered};
use crate::record::RedoOp;

/// A new leaf that is not yet linked into its tree.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewLeaf {
    /// The leaf's separator key in its parent. Empty for the first leaf of a builder.
    pub separator: Box<[u8]>,
    /// The leaf's page number.
    pub page: PageNo,
    /// Whether the leaf is known to hold only inserted rows, none of them out of line. Its contents then do not depend
    /// on the old leaf.
    pub is_reusable: bool,
}

/// A [reusable](NewLeaf::is_reusable) leaf page, left over from an abandoned attempt to rebuild a leaf.
#[derive(Clone, Debug)]
pub struct SpareLeaf {
    pub leaf: NewLeaf,
    /// The separator key of the leaf that followed this leaf.
    pub end: Box<[u8]>,
}

/// Fills leaves with rows in order.
#[derive(Debug)]
pub struct LeafBuilder {
    tree: TreeId,
    limit_bytes: usize,
    level: Level,
    leaves: Vec<NewLeaf>,
}

impl LeafBuilder {
    /// Creates a builder for leaves of `tree`. The body of each leaf is filled to about `limit_bytes`.
    pub fn new(tree: TreeId, limit_bytes: usize) -> Self {
        Self {
            tree,
            limit_bytes: limit_bytes.clamp(BODY_BYTES / 4, BODY_BYTES),
            level: Level::new(0),
            leaves: Vec::new(),
        }
    }

    /// Adds a row whose value is already in the form that leaves store.
    pub fn push_stored<S: BulkSink>(
        &mut self,
        sink: &mut S,
        key: &[u8],
        stored: &[u8],
        out_of_line: bool,
    ) -> Result<(), S::Error> {
        match self.level.builder.offer(key, stored, out_of_line, self.limit_bytes) {
            Offered::Added => {}
            Offered::OutOfOrder => return Err(TreeError::Inconsistent("rows of new leaves are out of order").into()),
            Offered::Full => {
                let separator = key[..separator_len(self.level.builder.last_key(), key)].to_vec();
                self.close(sink, separator)?;
                self.level.builder.push(key, stored, out_of_line);
            }
        }
        Ok(())
    }

    /// Adds a finished leaf. Earlier rows lie below its separator, and later ones at or above its end.
    pub(super) fn push_leaf<S: BulkSink>(&mut self, sink: &mut S, spare: &SpareLeaf) -> Result<(), S::Error> {
        if !self.level.is_empty() {
            self.close(sink, Vec::new())?;
        }
        self.level.restart(spare.end.to_vec());
        self.leaves.push(NewLeaf { is_reusable: false, ..spare.leaf.clone() });
        Ok(())
    }

    fn close<S: BulkSink>(&mut self, sink: &mut S, separator: Vec<u8>) -> Result<(), S::Error> {
        let number = sink.allocate()?;
        let page = self.level.page(self.tree)?;
        sink.write(number, &RedoOp::image_of(&page))?;
        let own = self.level.restart(separator);
        self.leaves.push(NewLeaf { separator: own.into(), page: number, is_reusable: false });
        Ok(())
    }

    /// Writes the last leaf and returns all leaves in order. The result is empty if there were no rows.
    pub fn finish<S: BulkSink>(mut self, sink: &mut S) -> Result<Vec<NewLeaf>, S::Error> {
        if !self.level.is_empty() {
            self.close(sink, Vec::new())?;
        }
        Ok(self.leaves)
    }
}
