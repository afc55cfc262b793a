//! Pages at one LSN, as trees read them.

use std::cell::{Cell, RefCell};
use std::ops::Deref;
use std::ptr::NonNull;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use alluvium_storage::btree::{LongScans, PageReader};
use alluvium_storage::page::Page;
use alluvium_storage::{Lsn, PageNo};

use super::pool::{Frame, FramePool};
use super::scan_ring::ScanRing;
use super::{CacheError, PageCache};
use crate::cache::reclamation::{self, Guard};
use crate::sync::striped::LocalArc;

/// A page version that is pinned in memory, for use by a cursor or across a wait.
pub(crate) struct PinnedPage {
    pool: LocalArc<FramePool>,
    frame: Frame,
}

impl PinnedPage {
    /// Wraps a frame that is already pinned, and takes ownership of that pin.
    pub(super) fn new(cache: &PageCache, frame: Frame) -> Self {
        Self { pool: cache.pool_stripes.local(), frame }
    }
}

impl Drop for PinnedPage {
    fn drop(&mut self) {
        self.pool.unpin(self.frame);
    }
}

/// A short-lived reference to a page.
pub(crate) struct PageRef<'a> {
    page: &'a Page,
    _hold: Hold,
}

enum Hold {
    Guard(#[allow(dead_code)] Guard),
    Pin(#[allow(dead_code)] PinnedPage),
}

impl PageRef<'_> {
    /// Wraps the pin of a version at or below the sealed LSN.
    fn pinned(pin: PinnedPage) -> Self {
        // SAFETY: a sealed version never changes; the reference lives no longer than the pin beside it.
        let page = unsafe { pin.pool.page(pin.frame) };
        Self { page, _hold: Hold::Pin(pin) }
    }
}

impl Deref for PageRef<'_> {
    type Target = Page;

    #[inline]
    fn deref(&self) -> &Page {
        self.page
    }
}

/// A page version that can no longer change.
pub(crate) struct SealedPage {
    /// The page's address. A scan needs it for every row.
    page: NonNull<Page>,
    _owner: Owner,
}

/// The owner of a [`SealedPage`]'s memory.
enum Owner {
    Cache(#[allow(dead_code)] PinnedPage),
    Scan(#[allow(dead_code)] Arc<Page>),
}

// SAFETY: the pointer stands for a shared reference to a page that does not change.
unsafe impl Send for SealedPage {}
// SAFETY: as above.
unsafe impl Sync for SealedPage {}

impl SealedPage {
    /// Wraps the pin of a version at or below the sealed LSN.
    fn new(pin: PinnedPage) -> Self {
        // SAFETY: a sealed version never changes, and the pin keeps its frame.
        Self { page: NonNull::from(unsafe { pin.pool.page(pin.frame) }), _owner: Owner::Cache(pin) }
    }

    /// Wraps a scan's own copy of a page.
    fn own(page: Arc<Page>) -> Self {
        Self { page: NonNull::from(&*page), _owner: Owner::Scan(page) }
    }
}

impl Deref for SealedPage {
    type Target = Page;

    #[inline]
    fn deref(&self) -> &Page {
        // SAFETY: the page never changes, and its owner keeps the memory.
        unsafe { self.page.as_ref() }
    }
}

impl PageCache {
    /// Prefetches all that a reader first touches of the newest version of a page, if that is in memory. The misses of
    /// successive calls in the processor's cache overlap, those in the directory included.
    #[inline]
    pub(crate) fn prefetch_header(&self, page: PageNo) {
        // The first frame of the chain is usually the one. Finding out would wait for the very miss that is to be hidden.
        let first = self.directory.bucket(page).first.load(Ordering::Relaxed);
        if first != 0 {
            self.pool.prefetch(Frame(first));
        }
    }

    /// Calls `visit` with each of the given pages that is in memory, and its tag. Returns whether all are in memory.
    /// This is meant for read-ahead, and counts no read. `at` must not be above the sealed LSN, and `visit` must not
    /// block.
    #[inline]
    pub(crate) fn glance<T>(
        &self,
        pages: impl Iterator<Item = (PageNo, T)>,
        at: Lsn,
        mut visit: impl FnMut(T, &Page),
    ) -> bool {
        debug_assert!(at <= self.positions.sealed());
        let guard = reclamation::pin();
        let mut has_all = true;
        for (page, tag) in pages {
            match self.find(page, at, &guard) {
                // SAFETY: it holds `at`, so it is sealed; the reference ends before the guard does.
                Some(frame) => visit(tag, unsafe { self.pool.page(frame) }),
                None => has_all = false,
            }
        }
        has_all
    }
}

/// A page reader for point lookups, which uses no reference counts. It reads at one LSN, at or below the sealed LSN. A
/// thread must not block while it holds epoch guards, so a miss returns [`CacheError::Missing`]. The caller then
/// restarts with a [`SnapshotReader`].
pub(crate) struct GuardedReader<'c> {
    cache: &'c PageCache,
    at: Lsn,
}

impl<'c> GuardedReader<'c> {
    pub(crate) fn new(cache: &'c PageCache, at: Lsn) -> Self {
        debug_assert!(at <= cache.positions.sealed());
        Self { cache, at }
    }

    fn missing<T>(&self, page: PageNo) -> Result<T, CacheError> {
        Err(CacheError::Missing { page, at: self.at })
    }
}

impl PageReader for GuardedReader<'_> {
    type Error = CacheError;
    type Ref<'a>
        = PageRef<'a>
    where
        Self: 'a;
    type Owned = SealedPage;

    #[inline]
    fn page(&self, page: PageNo) -> Result<PageRef<'_>, CacheError> {
        let guard = reclamation::pin();
        let Some(frame) = self.cache.find(page, self.at, &guard) else { return self.missing(page) };
        self.cache.counters.reads.hit();
        // SAFETY: it holds `at`, so it is sealed; the reference lives no longer than the guard beside it.
        Ok(PageRef { page: unsafe { self.cache.pool.page(frame) }, _hold: Hold::Guard(guard) })
    }

    fn page_owned(&self, page: PageNo) -> Result<SealedPage, CacheError> {
        match self.cache.pin_version(page, self.at) {
            Some(pin) => Ok(SealedPage::new(pin)),
            None => self.missing(page),
        }
    }

    #[inline]
    fn prefetch_headers(&self, pages: &[PageNo]) {
        pages.iter().for_each(|page| self.cache.prefetch_header(*page));
    }
}

/// A reader of pages as of one LSN, which pins pages and fetches missing ones. The LSN must not exceed the sealed LSN,
/// above which page versions can still change.
#[derive(Clone)]
pub(crate) struct SnapshotReader {
    cache: Arc<PageCache>,
    at: Lsn,
}

impl SnapshotReader {
    pub(crate) fn new(cache: Arc<PageCache>, at: Lsn) -> Self {
        debug_assert!(at <= cache.positions.sealed());
        Self { cache, at }
    }
}

impl PageReader for SnapshotReader {
    type Error = CacheError;
    type Ref<'a> = PageRef<'a>;
    type Owned = SealedPage;

    fn page(&self, page: PageNo) -> Result<PageRef<'_>, CacheError> {
        self.cache.load(page, self.at).map(PageRef::pinned)
    }

    fn page_owned(&self, page: PageNo) -> Result<SealedPage, CacheError> {
        self.cache.load(page, self.at).map(SealedPage::new)
    }

    fn prefetch(&self, pages: &mut dyn Iterator<Item = PageNo>) {
        self.cache.prefetch(pages, self.at);
    }

    fn long_scans(&self) -> Option<&LongScans> {
        Some(&self.cache.long_scans)
    }

    fn prefetch_leaves(&self, leaves: &[PageNo]) -> usize {
        self.cache.prefetch_leaves(leaves, self.at)
    }

    fn load(&self, pages: &[PageNo]) -> Result<(), CacheError> {
        self.cache.load_batch(pages, self.at)
    }
}

/// The reader of a statement's cursor. It reads as a [`SnapshotReader`] does, but a seek writes neither to the cache's reference count
/// nor to the frames of the inner pages, which all scans of a tree share.
pub(crate) struct ScanReader {
    cache: LocalArc<PageCache>,
    at: Lsn,
    /// Whether the cursor is on its way from the root to its first leaf.
    is_descending: Cell<bool>,
    ring: RefCell<ScanRing>,
}

impl ScanReader {
    pub(crate) fn new(cache: LocalArc<PageCache>, at: Lsn) -> Self {
        debug_assert!(at <= cache.positions.sealed());
        Self { cache, at, is_descending: Cell::new(false), ring: RefCell::default() }
    }

    pub(crate) fn cache(&self) -> &LocalArc<PageCache> {
        &self.cache
    }

    /// Protects the pages before the next leaf by epoch guards instead of pins. A thread must not block under a guard, so the
    /// caller must release each page before it requests the next. The seek of a cursor does that, but its step to another leaf
    /// does not.
    pub(crate) fn begin_descent(&self) {
        self.is_descending.set(true);
    }
}

impl PageReader for ScanReader {
    type Error = CacheError;
    type Ref<'a> = PageRef<'a>;
    type Owned = SealedPage;

    fn page(&self, page: PageNo) -> Result<PageRef<'_>, CacheError> {
        if self.is_descending.get() {
            debug_assert!(!reclamation::is_pinned(), "a descent holds a page while it requests page {page}");
            let guard = reclamation::pin();
            if let Some(frame) = self.cache.find(page, self.at, &guard) {
                self.cache.count_read(frame);
                // SAFETY: it holds `at`, so it is sealed; the reference lives no longer than the guard beside it.
                return Ok(PageRef { page: unsafe { self.cache.pool.page(frame) }, _hold: Hold::Guard(guard) });
            }
        }
        self.cache.load(page, self.at).map(PageRef::pinned)
    }

    fn page_owned(&self, page: PageNo) -> Result<SealedPage, CacheError> {
        self.is_descending.set(false);
        if let Some(own) = self.ring.borrow_mut().take(&self.cache, page) {
            return Ok(SealedPage::own(own));
        }
        self.cache.load(page, self.at).map(SealedPage::new)
    }

    fn prefetch(&self, pages: &mut dyn Iterator<Item = PageNo>) {
        self.cache.prefetch(pages, self.at);
    }

    fn long_scans(&self) -> Option<&LongScans> {
        Some(&self.cache.long_scans)
    }

    fn prefetch_leaves(&self, leaves: &[PageNo]) -> usize {
        let others = self.ring.borrow_mut().announce(&self.cache, leaves, self.at);
        self.cache.prefetch_leaves(&others, self.at)
    }

    fn load(&self, pages: &[PageNo]) -> Result<(), CacheError> {
        self.cache.load_batch(pages, self.at)
    }
}
