//! [`Appender`]: puts a long run of new rows that follow a full leaf on whole new leaves.
//!
//! A row that is inserted by itself costs a search and a redo record, in the primary and again in every replica and page server. Its
//! leaf is also rebuilt several times as it fills. An appended leaf is laid out once and logged as one image.

use super::prepare::{Located, is_inline, locate_leaf};
use super::split::{NewEntry, insert_child, lengthen_prefix, must_split, separator_len};
use super::{PageWriter, TreeError};
use crate::ids::TreeId;
use crate::page::{BODY_BYTES, Offered, Page, PageBuilder};
use crate::record::RedoOp;

/// The number of remaining writes to a leaf's key range from which rows are appended. An image has slots and whole row versions, so
/// it can take more log than the records of its rows. Short runs therefore keep their records.
pub(super) const MIN_APPENDED_WRITES: usize = 256;

/// A new leaf that is being filled. The tree must not be changed in any other way before [`Appender::finish`].
pub(super) struct Appender {
    tree: TreeId,
    /// The rows of the leaf. There is always at least one.
    rows: PageBuilder,
    /// The leaf's key in its parent.
    separator: Vec<u8>,
    /// The key at which the next old leaf begins, if there is such a leaf.
    end: Option<Vec<u8>>,
}

impl Appender {
    /// Begins a new leaf with a row that belongs to the leaf `at`. Returns `None` unless the row would split that leaf at its right
    /// edge. A root is left to an ordinary split.
    pub(super) fn begin<W: PageWriter>(
        writer: &mut W,
        tree: TreeId,
        at: &Located,
        key: &[u8],
        value: &[u8],
    ) -> Result<Option<Self>, W::Error> {
        let leaf = writer.latest(at.leaf)?;
        let count = leaf.slot_count();
        let is_last = count > 0 && leaf.compare_key(count - 1, key).is_lt();
        let new = NewEntry { key, value, out_of_line: false };
        if !is_last || at.path.is_empty() || !is_inline(key, value) || !must_split(leaf, count, &new) {
            return Ok(None);
        }
        let mut last_key = Vec::new();
        leaf.read_key(count - 1, &mut last_key);
        let mut end = None;
        // The lowest page that has a further child gives the nearest bound.
        for &(number, slot) in &at.path {
            let page = writer.latest(number)?;
            if slot + 1 < page.slot_count() {
                page.read_key(slot + 1, end.get_or_insert_default());
            }
        }
        lengthen_prefix(writer, at.leaf)?;
        let mut rows = PageBuilder::new(0);
        rows.push(key, value, false);
        Ok(Some(Self { tree, rows, separator: key[..separator_len(&last_key, key)].to_vec(), end }))
    }

    /// Returns whether the next row of the run can be appended too.
    #[inline]
    pub(super) fn accepts(&self, key: &[u8], value: &[u8]) -> bool {
        is_inline(key, value) && self.end.as_deref().is_none_or(|end| key < end)
    }

    /// Adds a row that the appender [accepts](Appender::accepts).
    pub(super) fn push<W: PageWriter>(&mut self, writer: &mut W, key: &[u8], value: &[u8]) -> Result<(), W::Error> {
        match self.rows.offer(key, value, false, BODY_BYTES) {
            Offered::Added => {}
            Offered::OutOfOrder => return Err(TreeError::Inconsistent("appended rows are out of order").into()),
            Offered::Full => {
                self.write_leaf(writer)?;
                key[..separator_len(self.rows.last_key(), key)].clone_into(&mut self.separator);
                self.rows.clear();
                self.rows.push(key, value, false);
            }
        }
        Ok(())
    }

    /// Writes the last leaf.
    pub(super) fn finish<W: PageWriter>(self, writer: &mut W) -> Result<(), W::Error> {
        self.write_leaf(writer)
    }

    fn write_leaf<W: PageWriter>(&self, writer: &mut W) -> Result<(), W::Error> {
        let mut page = Page::unused();
        self.rows.write_to(&mut page, 0, self.tree).map_err(|error| TreeError::Inconsistent(error.0))?;
        let mut previous = locate_leaf(writer, self.tree, &self.separator)?;
        let number = writer.allocate()?;
        writer.apply(number, &RedoOp::image_of(&page))?;
        insert_child(writer, self.tree, &mut previous.path, &self.separator, number)
    }
}
