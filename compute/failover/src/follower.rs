//! [`Follower`]: decides which of the primary's pages a standby fetches.
//!
//! While its caches have room, a standby fetches every new list. Once they are full, it fetches only pages that the primary has
//! kept for a whole period. A primary with more data in use than fits its caches replaces pages all the time, and a standby that
//! copied this would double the load on the page servers without getting any warmer.

use alluvium_pagecache::page_list::PageList;
use alluvium_storage::PageNo;

/// The number of polls in the period for which the primary must keep a page before a standby with full caches fetches
/// it.
pub(crate) const PERIOD_POLLS: u32 = 10;

/// The policy that decides which of the primary's cached pages a standby fetches.
#[derive(Default)]
pub(crate) struct Follower {
    newest: PageList,
    /// Whether some pages of the primary's newest page list have not been fetched yet.
    is_pending: bool,
    /// The pages that have appeared in every list of this period.
    steady: PageList,
    /// Whether a page list has arrived from the primary in the current period.
    has_changed: bool,
    polls: u32,
}

impl Follower {
    /// Accepts a new list of the pages that the primary has cached.
    pub(crate) fn receive(&mut self, list: PageList) {
        let is_listed =
            |page: &PageNo| list.memory.binary_search(page).is_ok() || list.disk.binary_search(page).is_ok();
        self.steady.memory.retain(is_listed);
        self.steady.disk.retain(is_listed);
        self.newest = list;
        self.is_pending = true;
        self.has_changed = true;
    }

    /// Returns the pages to fetch now. `is_full` states that they would evict other pages.
    pub(crate) fn poll(&mut self, is_full: bool) -> Option<PageList> {
        if !self.is_pending {
            return None;
        }
        self.polls += 1;
        if is_full && self.polls < PERIOD_POLLS {
            return None;
        }
        let steady = std::mem::replace(&mut self.steady, self.newest.clone());
        self.is_pending = is_full && self.has_changed;
        self.polls = 0;
        self.has_changed = false;
        Some(if is_full { steady } else { self.newest.clone() })
    }

    /// Records that the pages returned by the last poll could not be fetched.
    pub(crate) fn failed(&mut self) {
        self.is_pending = true;
    }
}
