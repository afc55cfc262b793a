//! [`UncachedReader`]: pages that are read once, and must not displace others.

use std::cell::RefCell;
use std::collections::VecDeque;

use alluvium_pageserver_api::client::{PageImage, Priority};
use alluvium_storage::btree::{MAX_LEAVES_AHEAD, PageReader};
use alluvium_storage::page::Page;
use alluvium_storage::{Lsn, PageNo};

use super::lower::Route;
use super::{CacheError, PageCache, reclamation};

/// Reads pages as of a durable LSN. It copies those that are in memory, and fetches the others without installing them.
pub(crate) struct UncachedReader<'c> {
    cache: &'c PageCache,
    at: Lsn,
    /// The pages that a scan has asked to prefetch. All are fetched when the first of them is needed.
    announced: RefCell<VecDeque<PageNo>>,
    /// The pages of the last fetch.
    fetched: RefCell<Vec<(PageNo, PageImage)>>,
}

impl<'c> UncachedReader<'c> {
    pub(crate) fn new(cache: &'c PageCache, at: Lsn) -> Self {
        Self { cache, at, announced: RefCell::default(), fetched: RefCell::default() }
    }

    fn fetch(&self, page: PageNo) -> Result<PageImage, CacheError> {
        let mut announced = self.announced.borrow_mut();
        let mut fetched = self.fetched.borrow_mut();
        if let Some(position) = fetched.iter().position(|(number, _)| *number == page) {
            return Ok(fetched.swap_remove(position).1);
        }
        let mut pages = vec![page];
        if let Some(position) = announced.iter().position(|number| *number == page) {
            pages.extend(announced.drain(..).skip(position + 1));
            fetched.clear();
        }
        let request = self.cache.request(&pages, self.at, Priority::Foreground, Route::PageServers);
        let mut answers = self.cache.round_trip(pages.len(), request)?.into_iter().map(|(answer, _)| answer);
        let image = answers.next().expect("one answer for each page")?;
        fetched.extend(pages[1..].iter().zip(answers).filter_map(|(number, answer)| Some((*number, answer.ok()?))));
        Ok(image)
    }
}

impl PageReader for UncachedReader<'_> {
    type Error = CacheError;
    type Ref<'a>
        = Box<Page>
    where
        Self: 'a;
    type Owned = Box<Page>;

    fn page(&self, page: PageNo) -> Result<Box<Page>, CacheError> {
        if let Some(copy) = self.cache.resident_copy(page, self.at) {
            return Ok(copy);
        }
        let damaged = |_| CacheError::Damaged { page, reason: "the page server returned a corrupt page" };
        Page::open(&self.fetch(page)?.bytes, self.cache.branch, page).map_err(damaged)
    }

    fn page_owned(&self, page: PageNo) -> Result<Box<Page>, CacheError> {
        self.page(page)
    }

    fn prefetch(&self, pages: &mut dyn Iterator<Item = PageNo>) {
        let guard = reclamation::pin();
        let mut announced = self.announced.borrow_mut();
        announced.extend(pages.filter(|page| self.cache.find(*page, self.at, &guard).is_none()));
        // A scan announces further leaves before it reads the next one.
        let passed = announced.len().saturating_sub(MAX_LEAVES_AHEAD + 1);
        announced.drain(..passed);
    }
}
