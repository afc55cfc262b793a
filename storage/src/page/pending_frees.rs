//! Pages to free after a crash: those reserved by unfinished loads, and those of dropped trees.
//!
//! It is an ordinary tree ([`crate::page::meta::PENDING_FREES_TREE`]); this file defines its rows.
//!
//! | key | value | meaning |
//! |---|---|---|
//! | `01` first page u64 BE | pages u64 BE | a run handed to a bulk load or a new tree that is not attached yet |
//! | `02` root page u64 BE | | a dropped tree whose pages are being given back |
//!
//! A row of the first kind is written in the batch that takes the numbers, and deleted in the batch that
//! attaches them. A new primary finds in the rows left over what its predecessor did not finish:
//! nothing points to those pages, so they are freed.
//!
//! Keys from `03` on are other state of the branch: its safe snapshot, and the directory of its change feed.

use crate::ids::{PageNo, TreeId};
use crate::varint::{DecodeError, Input};

const RUN: u8 = 1;
const DROPPED: u8 = 2;

/// A record of pages that must still be freed, left by an unfinished bulk load or a dropped tree. It is stored as a row
/// of a dedicated tree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PendingFree {
    /// A range of page numbers that are reserved but not yet attached to a tree.
    Run { first: PageNo, pages: u64 },
    /// A tree to be given back by [`crate::btree::reclaim_step`].
    Dropped { tree: TreeId },
}

impl PendingFree {
    /// The row's key.
    pub fn key(&self) -> [u8; 9] {
        let (tag, page) = match *self {
            PendingFree::Run { first, .. } => (RUN, first),
            PendingFree::Dropped { tree } => (DROPPED, tree.0),
        };
        let mut key = [tag; 9];
        key[1..].copy_from_slice(&page.0.to_be_bytes());
        key
    }

    /// The row's value.
    pub fn value(&self) -> Vec<u8> {
        match self {
            PendingFree::Run { pages, .. } => pages.to_be_bytes().to_vec(),
            PendingFree::Dropped { .. } => Vec::new(),
        }
    }

    /// Inverse of [`PendingFree::key`] and [`PendingFree::value`].
    pub fn decode(key: &[u8], value: &[u8]) -> Result<Self, DecodeError> {
        let mut key = Input::new(key);
        let mut value = Input::new(value);
        let tag = key.byte()?;
        let page = PageNo(key.u64()?.swap_bytes());
        let row = match tag {
            RUN => PendingFree::Run { first: page, pages: value.u64()?.swap_bytes() },
            DROPPED => PendingFree::Dropped { tree: TreeId(page) },
            _ => return Err(DecodeError("unknown pending_frees row")),
        };
        if key.is_empty() && value.is_empty() {
            Ok(row)
        } else {
            Err(DecodeError("trailing bytes after a pending_frees row"))
        }
    }
}

#[cfg(test)]
#[path = "pending_frees_tests.rs"]
mod tests;
