//! [`LeafFinder`]: the leaves of ascending keys, those ahead asked for together.

use super::PageReader;
use super::read::{check_child, check_root};
use super::read_ahead::ReadAhead;
use crate::ids::{PageNo, TreeId};

/// A leaf as of a reader's LSN, and where its keys end.
pub struct LeafAt<P> {
    pub number: PageNo,
    pub page: P,
    /// The first key that is not its own; none at the tree's right edge.
    pub upper: Option<Vec<u8>>,
}

/// See the module. Readers may change from call to call, the tree may not.
#[derive(Debug, Default)]
pub struct LeafFinder {
    read_ahead: ReadAhead,
}

impl LeafFinder {
    /// The leaf of `key`, which lies at or above that of the last call.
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
