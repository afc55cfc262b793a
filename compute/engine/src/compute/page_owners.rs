//! Finding the trees that own given pages, so that a report of damage can name tables.

use std::ops::RangeInclusive;

use alluvium_base::error::Result;
use alluvium_pageserver_api::client::PageError;
use alluvium_storage::btree::PageReader;
use alluvium_storage::page::{EntryValue, FLAG_OVERFLOW, Page};
use alluvium_storage::{Lsn, PageNo, TreeId};

use super::Compute;
use crate::cache::{CacheError, SnapshotReader};

/// The result of checking whether a tree owns any of a set of pages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Ownership {
    /// The tree has none of the pages.
    None,
    /// The tree has some of the pages, and the page servers can serve all of those.
    Readable,
    /// The tree has one of the pages, and the page servers report it as damaged.
    Unreadable,
}

struct Walk<'a> {
    compute: &'a Compute,
    reader: SnapshotReader,
    at: Lsn,
    pages: &'a [RangeInclusive<PageNo>],
    interrupted: &'a dyn Fn() -> Result<()>,
    found: Ownership,
}

impl Compute {
    /// Whether a tree has any of `pages` now. Reads its inner pages, and its leaves only if it has values out of line. An error of
    /// `interrupted` ends the search.
    pub fn ownership(
        &self,
        tree: TreeId,
        pages: &[RangeInclusive<PageNo>],
        interrupted: &dyn Fn() -> Result<()>,
    ) -> Result<Ownership> {
        let at = self.engine().positions.durable();
        let reader = SnapshotReader::new(self.engine().cache.clone(), at);
        let mut walk = Walk { compute: self, reader, at, pages, interrupted, found: Ownership::None };
        if let Some(root) = walk.open(tree.0)?.filter(|root| root.is_slotted()) {
            walk.below(&root, root.flags() & FLAG_OVERFLOW != 0)?;
        }
        Ok(walk.found)
    }
}

impl Walk<'_> {
    fn note(&mut self, page: PageNo) -> Result<()> {
        if self.found != Ownership::Unreadable && self.pages.iter().any(|pages| pages.contains(&page)) {
            (self.interrupted)()?;
            // Past the cache, which may still have a page that is lost.
            self.found = match self.compute.engine().cache.read_stored(&[page], self.at).pop() {
                Some(Err(CacheError::Page(PageError::Damaged { .. }))) => Ownership::Unreadable,
                Some(Err(error)) => return Err(error.into()),
                _ => Ownership::Readable,
            };
        }
        Ok(())
    }

    /// Reads a page. Returns `None` if the page is damaged or the result of the search is already known.
    fn open(&mut self, page: PageNo) -> Result<Option<<SnapshotReader as PageReader>::Owned>> {
        (self.interrupted)()?;
        self.note(page)?;
        if self.found == Ownership::Unreadable {
            return Ok(None);
        }
        match self.reader.page_owned(page) {
            Err(CacheError::Page(PageError::Damaged { .. })) => Ok(None),
            page => Ok(Some(page?)),
        }
    }

    fn below(&mut self, page: &Page, has_values: bool) -> Result<()> {
        for slot in 0..page.slot_count() {
            if page.is_leaf() {
                let EntryValue::Overflow(value) = page.value(slot) else { continue };
                let mut next = Some(value.first);
                while let Some(head) = next.take().map(|head| self.open(head)).transpose()?.flatten() {
                    head.overflow_pages().try_for_each(|piece| self.note(piece))?;
                    next = head.overflow_next();
                }
            } else if page.level() == 1 && !has_values {
                self.note(page.child(slot))?;
            } else if let Some(child) = self.open(page.child(slot))?
                && child.is_slotted()
                && child.level() < page.level()
            {
                self.below(&child, has_values)?;
            }
        }
        Ok(())
    }
}
