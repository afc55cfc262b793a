//! The cache of reconstructed pages.

use std::collections::BTreeSet;
use std::sync::Arc;

use alluvium_pageserver_api::client::PageImage;
use alluvium_storage::{BranchId, Lsn, PageNo};
use moka::sync::Cache;
use parking_lot::Mutex;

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
    /// The deleted branches whose pages have not been removed yet.
    deleted: Arc<Mutex<BTreeSet<BranchId>>>,
}

/// The bookkeeping overhead counted for each cached page, in bytes.
const ENTRY_OVERHEAD_BYTES: usize = 160;
/// The number of cached pages that may be examined for each deleted branch.
const EXAMINED_PAGES: u64 = 1024;

impl PageCache {
    /// Creates an empty cache with a size limit.
    pub fn new(limit_bytes: u64) -> PageCache {
        let weigh =
            |page: &CachedPage| u32::try_from(page.image.bytes.len() + ENTRY_OVERHEAD_BYTES).unwrap_or(u32::MAX);
        let pages = Cache::builder().max_capacity(limit_bytes).weigher(move |_, page| weigh(page)).build();
        PageCache { pages, deleted: Arc::default() }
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

    /// Frees the pages of a deleted branch. Finding them takes a pass over the whole cache, so a large cache waits until several
    /// branches share the cost of that pass.
    pub(crate) fn forget_branch(&self, branch: BranchId) {
        let mut waiting = self.deleted.lock();
        waiting.insert(branch);
        if self.pages.entry_count() > waiting.len() as u64 * EXAMINED_PAGES {
            return;
        }
        let deleted = std::mem::take(&mut *waiting);
        drop(waiting);
        for (key, _) in self.pages.iter().filter(|(key, _)| deleted.contains(&key.0)) {
            self.pages.invalidate(&*key);
        }
        // The cache would otherwise keep the memory until it is used again.
        self.pages.run_pending_tasks();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deleted_branches_share_the_pass_that_frees_their_pages() {
        let cache = PageCache::new(1 << 20);
        let image = PageImage { bytes: vec![0].into(), page_lsn: Lsn(1), seal: None };
        for (branch, pages) in [(1, EXAMINED_PAGES), (2, 10), (3, 10)] {
            for page in 0..pages {
                cache.keep(BranchId(branch), PageNo(page), CachedPage { image: image.clone(), known_until: Lsn(1) });
            }
        }
        cache.pages.run_pending_tasks();
        cache.forget_branch(BranchId(2));
        assert_eq!(cache.pages.entry_count(), EXAMINED_PAGES + 20);
        cache.forget_branch(BranchId(3));
        assert_eq!(cache.pages.entry_count(), EXAMINED_PAGES);
        assert!(cache.deleted.lock().is_empty());
    }
}
