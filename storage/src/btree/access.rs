//! The interfaces through which trees read and write pages.

use std::ops::Deref;

use super::{LongScans, MAX_LEAVES_AHEAD};
use crate::ids::{PageNo, TreeId};
use crate::page::{Page, meta};
use crate::record::RedoOp;

/// Why a tree operation failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TreeError {
    /// A page is inconsistent with its place in the tree, or a redo record cannot be applied to it (SQLSTATE XX001).
    #[error("page {page} of B-tree {tree} is damaged: {reason}")]
    Damaged { tree: TreeId, page: PageNo, reason: &'static str },
    /// A change is inconsistent with the tree's pages, which indicates a bug (SQLSTATE XX000).
    #[error("internal error: B-tree change is inconsistent: {0}")]
    Inconsistent(&'static str),
    /// The page is not in memory, so the caller must fetch it and retry. This is never returned after a prepared change
    /// has logged its first record.
    #[error("page {page} is not in memory")]
    NotResident { page: PageNo },
    /// The key exceeds the size limit (SQLSTATE 54000).
    #[error("key of {bytes} bytes exceeds the maximum of {limit_bytes} bytes")]
    KeyTooLong { bytes: usize, limit_bytes: usize },
    /// The value exceeds the size limit (SQLSTATE 54000).
    #[error("value of {bytes} bytes exceeds the maximum of {limit_bytes} bytes")]
    ValueTooLong { bytes: usize, limit_bytes: usize },
}

/// A source of pages as of one LSN. Every read of a page returns the same contents, so readers need no latches and may
/// revisit a page at any time.
pub trait PageReader {
    /// Read errors: page misses, interrupts and tree errors.
    type Error: From<TreeError>;
    /// A short-lived page reference, held until the reader's next step.
    type Ref<'a>: Deref<Target = Page>
    where
        Self: 'a;
    /// A page reference that a cursor holds while it is positioned on the page. It may require reference counting.
    type Owned: Deref<Target = Page>;

    /// Returns a page, waiting for it if necessary.
    fn page(&self, page: PageNo) -> Result<Self::Ref<'_>, Self::Error>;
    /// Returns a page reference that the caller can keep.
    fn page_owned(&self, page: PageNo) -> Result<Self::Owned, Self::Error>;
    /// Hints that these pages will be read soon.
    fn prefetch(&self, _pages: &mut dyn Iterator<Item = PageNo>) {}
    /// Returns the count of the long scans that share this reader's memory. With `None`, a cursor prefetches at most
    /// [`MAX_LEAVES_AHEAD`] leaves, and only below their common parent.
    fn long_scans(&self) -> Option<&LongScans> {
        None
    }
    /// Hints that a long scan will read these leaves, in this order. Returns the number of leaves that the scan may keep
    /// prefetched from now on.
    fn prefetch_leaves(&self, leaves: &[PageNo]) -> usize {
        self.prefetch(&mut leaves.iter().copied());
        MAX_LEAVES_AHEAD
    }
    /// Hints that these pages will be read next. Those that are in memory are [prefetched](Page::prefetch) into the processor's
    /// cache, together with the structures that lead to them.
    fn prefetch_headers(&self, _pages: &[PageNo]) {}
    /// Loads the pages together and waits for all of them. An unreadable page causes an error only when it is requested
    /// later.
    fn load(&self, _pages: &[PageNo]) -> Result<(), Self::Error> {
        Ok(())
    }
}

impl<R: PageReader> PageReader for &R {
    type Error = R::Error;
    type Ref<'a>
        = R::Ref<'a>
    where
        Self: 'a;
    type Owned = R::Owned;

    fn page(&self, page: PageNo) -> Result<Self::Ref<'_>, Self::Error> {
        (**self).page(page)
    }

    fn page_owned(&self, page: PageNo) -> Result<Self::Owned, Self::Error> {
        (**self).page_owned(page)
    }

    fn prefetch(&self, pages: &mut dyn Iterator<Item = PageNo>) {
        (**self).prefetch(pages);
    }

    fn long_scans(&self) -> Option<&LongScans> {
        (**self).long_scans()
    }

    fn prefetch_leaves(&self, leaves: &[PageNo]) -> usize {
        (**self).prefetch_leaves(leaves)
    }

    fn prefetch_headers(&self, pages: &[PageNo]) {
        (**self).prefetch_headers(pages);
    }

    fn load(&self, pages: &[PageNo]) -> Result<(), Self::Error> {
        (**self).load(pages)
    }
}

/// The latest version of every page, with the right to change them.
///
/// The implementor of [`PageWriter::apply`] does three things, in this order: encode the record into the
/// open batch ([`crate::batch::BatchEncoder::push`]), [`crate::record::redo::redo`] it on the page (on a copy where an older
/// version must stay, on a fresh unused page where [`RedoOp::initializes_page`] and none is in memory), and
/// remember the page, to stamp it with the batch's end when that is known.
pub trait PageWriter {
    /// Write errors. An error out of `apply` cannot be undone: stop the node.
    type Error: From<TreeError>;

    /// The latest version, if it is in memory. Must not wait.
    fn resident(&self, page: PageNo) -> Option<&Page>;

    /// Logs and applies one operation. The page is resident, or the operation initializes it.
    fn apply(&mut self, page: PageNo, op: &RedoOp<'_>) -> Result<(), Self::Error>;

    /// The latest version of a page that must be in memory.
    fn latest(&self, page: PageNo) -> Result<&Page, Self::Error> {
        self.resident(page).ok_or_else(|| TreeError::NotResident { page }.into())
    }

    /// Allocates a page number.
    fn allocate(&mut self) -> Result<PageNo, Self::Error> {
        meta::allocate(self)
    }

    /// Learns that the leaf of `key` is nearly empty, and was not merged because a sibling is not in memory.
    fn note_sparse_leaf(&mut self, _tree: TreeId, _key: Vec<u8>) {}

    /// Frees page numbers for reuse.
    fn free(&mut self, pages: &[PageNo]) -> Result<(), Self::Error> {
        meta::free(self, pages)
    }
}
