//! [`LeafFinder`]: the leaves of ascending keys, those ahead asked for together.

use super::PageReader;
use super::read::{check_child, check_root};
use super::read_ahead::ReadAhead;
use crate::ids::{PageNo, TreeId};

/// A leaf as of a reader's LSN, and where its keys end.
pub struct LeafAt<P> {
    pub number: PageNo,
    pub page: P,
    /// The exclusive upper bound of the leaf's keys. `None` for the rightmost leaf.
    pub upper: Option<Vec<u8>>,
}

/// A helper that finds the leaves of ascending keys, and prefetches the leaves ahead. Calls may use different readers,
/// but must use the same tree.
#[derive(Debug, Default)]
pub struct LeafFinder {
    read_ahead: ReadAhead,
}

impl LeafFinder {
    /// Returns the leaf that `key` belongs to. `key` must not be below the key of the previous call.
    pub fn find<R: PageReader>(&mut self, reader: &R, tree: TreeId, key: &[u8]) -> Result<LeafAt<R::Owned>, R::Error> {
        let mut number = tree.0;
        let mut upper = None;
        let mut parent_level = None;
        loop {
            let page = reader.page_owned(number)?;
            match parent_level {
                None => check_root(&page, tree)?,
                Some(level) => check_child(&page, tree, number, level)?,
            }
            if page.is_leaf() {
                return Ok(LeafAt { number, page, upper });
            }
            let slot = page.child_slot(key);
            if slot + 1 < page.slot_count() {
                let mut separator = Vec::new();
                page.read_key(slot + 1, &mut separator);
                upper = Some(separator);
            }
            if page.level() == 1 {
                self.read_ahead.pass(reader, number, &page, slot, true, None);
            }
            parent_level = Some(page.level());
            number = page.child(slot);
        }
    }
}
