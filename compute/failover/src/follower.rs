//! [`Follower`]: decides which of the primary's pages a standby fetches.
//!
//! A standby should be warm at a failover without repeating the work of its primary. So it does three things:
//!
//! - It fetches the pages that are *new* in the primary's list, into free memory or else into the disk cache. Once its caches are
//!   full, it waits until the primary has kept a page for a whole period. A primary with more data in use than fits its caches
//!   replaces pages all the time, and a standby that copied this would double the load on the page servers without getting warmer.
//! - It makes room in memory only for *hot* pages, which have stayed in the primary's memory for a minute. Replay keeps them current.
//! - A record outdates a page in the disk cache. The standby *refreshes* such pages in the order of their numbers, at a fixed rate.

use alluvium_pagecache::page_list::PageList;
use alluvium_storage::{Lsn, PageNo};

/// The number of polls for which the primary must keep a page before a standby with full caches fetches it.
pub(crate) const PERIOD_POLLS: u32 = 10;
/// The number of polls for which a page must stay in the primary's memory to count as hot.
pub(crate) const HOT_POLLS: u32 = 30;
/// The most pages that are examined for a refresh in one poll.
pub(crate) const MAX_EXAMINED_PAGES: usize = 8192;

/// The pages that have been in every list of a period.
#[derive(Default)]
struct Steady {
    /// The pages, ascending.
    pages: Vec<PageNo>,
    polls: u32,
    /// The number of further periods whose outcome may differ from the last one.
    open_periods: u32,
}

impl Steady {
    fn receive(&mut self, is_listed: impl Fn(&PageNo) -> bool) {
        self.pages.retain(is_listed);
        self.open_periods = 2;
    }

    /// Counts a poll. At the end of a period it returns the steady pages, and begins the next period with `listed`.
    fn poll(&mut self, period_polls: u32, listed: impl FnOnce() -> Vec<PageNo>) -> Option<Vec<PageNo>> {
        self.polls += u32::from(self.open_periods > 0);
        if self.polls < period_polls {
            return None;
        }
        self.polls = 0;
        self.open_periods -= 1;
        Some(std::mem::replace(&mut self.pages, listed()))
    }
}

/// The policy that decides which of the primary's cached pages a standby fetches.
#[derive(Default)]
pub(crate) struct Follower {
    newest: PageList,
    /// The listed pages that the standby has fetched, ascending.
    fetched: Vec<PageNo>,
    /// Whether `newest` may have pages that are not in `fetched`.
    is_pending: bool,
    kept: Steady,
    hot: Steady,
    /// The highest page that the current sweep of refreshes has examined. `None` at the start of a sweep.
    refreshed_through: Option<PageNo>,
    /// The replayed LSN at the start of the last sweep.
    swept_at: Lsn,
}

fn has(pages: &[PageNo], page: &PageNo) -> bool {
    pages.binary_search(page).is_ok()
}

/// Returns the pages of two ascending lists, ascending.
fn merged(one: &[PageNo], other: &[PageNo]) -> Vec<PageNo> {
    let mut pages = [one, other].concat();
    // The stable sort finds the two runs.
    pages.sort();
    pages
}

impl Follower {
    /// Accepts a new list of the pages that the primary has cached.
    pub(crate) fn receive(&mut self, list: PageList) {
        let is_listed = |page: &PageNo| has(&list.memory, page) || has(&list.disk, page);
        self.fetched.retain(is_listed);
        self.kept.receive(is_listed);
        self.hot.receive(|page| has(&list.memory, page));
        self.newest = list;
        self.is_pending = true;
    }

    /// Returns the new pages to fetch in this poll. `is_full` states that they would evict other pages.
    pub(crate) fn new_pages(&mut self, is_full: bool) -> Option<PageList> {
        let PageList { memory, disk } = &self.newest;
        let kept = self.kept.poll(PERIOD_POLLS, || merged(memory, disk));
        let required = if is_full { Some(kept?) } else { None };
        if !self.is_pending {
            return None;
        }
        let is_wanted =
            |page: &PageNo| !has(&self.fetched, page) && required.as_ref().is_none_or(|kept| has(kept, page));
        let wanted = |pages: &[PageNo]| pages.iter().copied().filter(is_wanted).collect();
        let new = PageList { memory: wanted(memory), disk: wanted(disk) };
        self.fetched = merged(&self.fetched, &merged(&new.memory, &new.disk));
        self.is_pending = self.fetched.len() < memory.len() + disk.len();
        (new != PageList::default()).then_some(new)
    }

    /// Returns the pages to bring into memory in this poll.
    pub(crate) fn hot_pages(&mut self) -> Vec<PageNo> {
        self.hot.poll(HOT_POLLS, || self.newest.memory.clone()).unwrap_or_default()
    }

    /// Returns the pages to examine for a refresh in this poll. A sweep begins only if the log has been replayed further.
    pub(crate) fn pages_to_examine(&mut self, replayed: Lsn) -> &[PageNo] {
        let next = self.fetched.partition_point(|page| Some(*page) <= self.refreshed_through);
        if next == self.fetched.len() {
            self.refreshed_through = None;
        }
        let rest = match self.refreshed_through {
            Some(_) => &self.fetched[next..],
            None if std::mem::replace(&mut self.swept_at, replayed) < replayed => &self.fetched[..],
            None => &[],
        };
        &rest[..rest.len().min(MAX_EXAMINED_PAGES)]
    }

    /// Records that the sweep has examined the pages up to this one.
    pub(crate) fn examined(&mut self, page: PageNo) {
        self.refreshed_through = Some(page);
    }

    /// Records that some pages could not be fetched, so that all listed pages count as new again.
    pub(crate) fn failed(&mut self) {
        self.fetched.clear();
        self.is_pending = true;
        self.kept.open_periods = 2;
        self.hot.open_periods = 2;
    }
}
