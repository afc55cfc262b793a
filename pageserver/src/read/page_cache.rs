//! The cache of reconstructed pages.

use alluvium_storage::{BranchId, Lsn, PageNo};
use moka::sync::Cache;

use crate::client::PageImage;

/// A page's state: right for every LSN in `[page_lsn, known_until]`, and a base for later ones.
#[derive(Clone, Debug)]
pub struct CachedPage {
    /// The page and the LSN of its last record.
    pub image: PageImage,
    /// No record lies in `(page_lsn, known_until]`.
    pub known_until: Lsn,
}

/// A size-limited cache of the newest reconstructed version of each page of each branch.
#[derive(Clone, Debug)]
pub struct PageCache {
    pages: Cache<(BranchId, PageNo), CachedPage>,
}

/// The bookkeeping overhead counted for each cached page, in bytes.
const ENTRY_OVERHEAD_BYTES: usize = 160;

impl PageCache {
    /// Creates an empty cache with a size limit.
    pub fn new(limit_bytes: u64) -> PageCache {
        let weigh =
            |page: &CachedPage| u32::try_from(page.image.bytes.len() + ENTRY_OVERHEAD_BYTES).unwrap_or(u32::MAX);
        PageCache { pages: Cache::builder().max_capacity(limit_bytes).weigher(move |_, page| weigh(page)).build() }
    }

    /// Returns the cached version of a page, if it is not newer than `at`.
    pub fn get(&self, branch: BranchId, page: PageNo, at: Lsn) -> Option<CachedPage> {
        self.pages.get(&(branch, page)).filter(|cached| cached.image.page_lsn <= at)
    }

    /// Caches a page version, unless a newer version is cached. Old versions are requested only once.
    pub fn keep(&self, branch: BranchId, page: PageNo, made: CachedPage) {
        let key = (branch, page);
        if self.pages.get(&key).is_none_or(|cached| cached.known_until < made.known_until) {
            self.pages.insert(key, made);
        }
    }
}
