//! The page allocation check: every allocated page is used exactly once, or free.

use super::PageReader;
use crate::ids::PageNo;
use crate::page::PageKind;
use crate::page::meta::META_PAGE;

/// A set of page numbers: a bit for each number up to the greatest, so 16 MiB for a terabyte of pages.
#[derive(Clone, Debug, Default)]
pub struct PageSet {
    words: Vec<u64>,
}

impl PageSet {
    /// The upper limit of page numbers in the set. A corrupt page may refer to any number, which must not make the set
    /// grow.
    const LIMIT: u64 = 1 << 36;

    /// Adds a page number. Returns false if it was already present or is not a valid page number.
    pub fn insert(&mut self, page: PageNo) -> bool {
        if page.0 >= Self::LIMIT {
            return false;
        }
        let word = (page.0 / 64) as usize;
        let bit = 1 << (page.0 % 64);
        if word >= self.words.len() {
            self.words.resize(word + 1, 0);
        }
        let before = self.words[word];
        self.words[word] |= bit;
        before & bit == 0
    }

    /// Returns whether the set contains a page number.
    pub fn contains(&self, page: PageNo) -> bool {
        self.words.get((page.0 / 64) as usize).is_some_and(|word| word & (1 << (page.0 % 64)) != 0)
    }
}

/// Counts the uses of each page.
#[derive(Debug)]
pub struct SpaceCheck {
    used: PageSet,
    next_page: PageNo,
}

impl SpaceCheck {
    /// Starts the check with the meta page and the free lists. A branch without a valid meta page cannot be checked. In
    /// that case, reports the problem and returns `None`.
    pub fn begin<R: PageReader>(
        reader: &R,
        problem: &mut dyn FnMut(PageNo, &'static str) -> Result<(), R::Error>,
    ) -> Result<Option<Self>, R::Error> {
        let meta = reader.page(META_PAGE)?;
        if meta.kind() != PageKind::Meta {
            problem(META_PAGE, "not a meta page")?;
            return Ok(None);
        }
        let mut check = Self { used: PageSet::default(), next_page: meta.next_page() };
        check.add(META_PAGE, problem)?;
        let number = |word: &[u8; 8]| PageNo(u64::from_le_bytes(*word));
        for page in meta.meta_pages().iter().map(number) {
            check.add(page, problem)?;
        }
        let mut free = meta.meta_pages().len() as u64;
        let mut head = meta.free_list_head();
        while let Some(list) = head {
            // A list that runs in a circle meets a page that has been added.
            if !check.add(list, problem)? {
                break;
            }
            let page = reader.page(list)?;
            if page.kind() != PageKind::FreeList {
                problem(list, "not a free-list page")?;
                break;
            }
            for page in page.free_list_pages().iter().map(number) {
                check.add(page, problem)?;
            }
            free += page.free_list_pages().len() as u64;
            head = page.free_list_next();
            free += u64::from(page.free_list_pages().is_empty());
        }
        if free != meta.free_total() {
            problem(META_PAGE, "count of free pages does not match the lists")?;
        }
        Ok(Some(check))
    }

    /// Returns whether the page number was ever allocated.
    pub fn is_known(&self, page: PageNo) -> bool {
        page < self.next_page
    }

    /// Records a use of a page. Returns false if the page was already in use.
    pub fn reach(&mut self, page: PageNo) -> bool {
        self.used.insert(page)
    }

    /// Records a use of a page. If the use is invalid, reports it to `problem` and returns false.
    pub fn add<E>(
        &mut self,
        page: PageNo,
        problem: &mut dyn FnMut(PageNo, &'static str) -> Result<(), E>,
    ) -> Result<bool, E> {
        if !self.is_known(page) {
            problem(page, "page was never allocated")?;
            return Ok(false);
        }
        if !self.used.insert(page) {
            problem(page, "page is used twice")?;
            return Ok(false);
        }
        Ok(true)
    }

    /// Reports the pages that are not used at all. Called after all uses have been recorded.
    pub fn finish<E>(self, problem: &mut dyn FnMut(PageNo, &'static str) -> Result<(), E>) -> Result<(), E> {
        for page in (0..self.next_page.0).map(PageNo) {
            if !self.used.contains(page) {
                problem(page, "page is leaked: neither used nor free")?;
            }
        }
        Ok(())
    }
}

/// Checks that every page number ever allocated is used exactly once: by the meta page, a free list, or `in_use`.
/// `in_use` lists the pages of all trees and of all runs that are still reserved. Returns the problems found.
pub fn check_space<R: PageReader>(
    reader: &R,
    in_use: impl IntoIterator<Item = PageNo>,
) -> Result<Vec<(PageNo, &'static str)>, R::Error> {
    let mut problems = Vec::new();
    let mut problem = |page, reason| {
        problems.push((page, reason));
        Ok(())
    };
    if let Some(mut check) = SpaceCheck::begin(reader, &mut problem)? {
        for page in in_use {
            check.add(page, &mut problem)?;
        }
        check.finish(&mut problem)?;
    }
    Ok(problems)
}
