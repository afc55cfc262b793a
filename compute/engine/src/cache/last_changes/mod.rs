//! [`LastChanges`]: upper bounds on the LSNs of the pages that have changed and left memory.
//!
//! The bound tells whether a copy in a lower tier is current, and up to which LSN a page server must have replayed the log. A bound
//! that is too low would give an old row. A bound that is too high costs a cache miss, or makes a large commit or a columnar copy read
//! the page again. So the pages that seem to have changed since any LSN must not be many more than those that have.
//!
//! The bounds of recently changed pages are exact. When these are too many, the oldest are [rounded up](rounded). A rounded bound takes
//! half a byte, which is 70 MiB for a terabyte that is updated all over. Pages that were loaded and never updated take about 4 MiB a terabyte.

mod rounded;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use alluvium_storage::{Lsn, PageNo};
use rounded::{GROUP_PAGES, RoundedBounds};

use crate::sync::Mutex;

/// The number of independent parts. Rounding locks one of them, and so delays a commit only briefly.
const SHARDS: u64 = 128;

/// Upper bounds on the LSNs of pages.
pub(super) struct LastChanges {
    shards: Box<[Mutex<Shard>]>,
    /// The number of exact bounds that a shard keeps.
    shard_limit: usize,
    /// The bound of the pages that have no other.
    opened_at: Lsn,
}

#[derive(Default)]
struct Shard {
    groups: BTreeMap<u64, Group>,
    /// The number of exact bounds in all groups.
    count: usize,
    /// The count up to which no rounding is tried, after an attempt has found too few durable bounds.
    retry_count: usize,
}

/// The bounds of [`GROUP_PAGES`] adjacent pages.
#[derive(Default)]
struct Group {
    /// The bounds of the pages that have no exact one.
    rounded: RoundedBounds,
    /// The positions within the group of the pages with exact bounds, in ascending order.
    offsets: Vec<u16>,
    /// The exact bounds, in the order of `offsets`.
    lsns: Vec<Lsn>,
}

impl LastChanges {
    /// Creates a table that keeps about `limit` exact bounds, of 10 to 20 bytes each. No page has changed after `opened_at` yet.
    pub(super) fn new(limit: usize, opened_at: Lsn) -> Self {
        let shards = (0..SHARDS).map(|_| Mutex::new(Shard::default())).collect();
        Self { shards, shard_limit: limit.div_ceil(SHARDS as usize), opened_at }
    }

    /// Returns an LSN that is not below any recorded change of the page, nor below `opened_at`.
    pub(super) fn get(&self, page: PageNo) -> Lsn {
        let (number, offset) = place_of(page);
        let shard = self.shards[(number % SHARDS) as usize].lock();
        shard.groups.get(&number).map_or(Lsn::ZERO, |group| group.get(offset)).max(self.opened_at)
    }

    /// Records that a page has changed at `lsn`. No bound is rounded to above `durable`, because that would make fetches wait.
    pub(super) fn record(&self, page: PageNo, lsn: Lsn, durable: Lsn) {
        if lsn <= self.opened_at {
            return;
        }
        let (number, offset) = place_of(page);
        let mut shard = self.shards[(number % SHARDS) as usize].lock();
        let is_added = shard.groups.entry(number).or_default().raise(offset, lsn);
        shard.count += usize::from(is_added);
        if shard.count > self.shard_limit.max(shard.retry_count) {
            shard.round_oldest(self.shard_limit / 4 * 3, durable);
        }
    }

    /// Adds the pages whose bounds are above `since` to `changed`, in no order. A page may also be added with a lower bound.
    pub(super) fn list_after(&self, since: Lsn, changed: &mut Vec<(PageNo, Lsn)>) {
        for shard in &self.shards {
            for (number, group) in &shard.lock().groups {
                let exact = group.offsets.iter().copied().zip(group.lsns.iter().copied());
                let bounds = exact.filter(|(_, lsn)| *lsn > since).chain(group.rounded.after(since));
                changed
                    .extend(bounds.map(|(offset, lsn)| (PageNo(number * GROUP_PAGES as u64 + u64::from(offset)), lsn)));
            }
        }
    }
}

/// Returns the number of a page's group, and its position in the group.
fn place_of(page: PageNo) -> (u64, u16) {
    (page.0 / GROUP_PAGES as u64, (page.0 % GROUP_PAGES as u64) as u16)
}

impl Shard {
    /// Rounds the oldest durable bounds, until about `target` exact ones are left.
    fn round_oldest(&mut self, target: usize, durable: Lsn) {
        let mut lsns: Vec<Lsn> = self.groups.values().flat_map(|group| &group.lsns).copied().collect();
        let (_, threshold, _) = lsns.select_nth_unstable(self.count - target - 1);
        let threshold = durable.min(*threshold);
        self.count -= self.groups.values_mut().map(|group| group.round(threshold, durable)).sum::<usize>();
        // One commit can change more pages than the limit. Without the margin, each of them would cause a futile attempt.
        self.retry_count = self.count + self.count / 4;
    }
}

impl Group {
    fn get(&self, offset: u16) -> Lsn {
        self.offsets.binary_search(&offset).map_or_else(|_| self.rounded.get(offset), |position| self.lsns[position])
    }

    /// Raises the bound of a page to `lsn`. Returns whether that has added an exact bound.
    fn raise(&mut self, offset: u16, lsn: Lsn) -> bool {
        match self.offsets.binary_search(&offset) {
            Ok(position) => self.lsns[position] = lsn.max(self.lsns[position]),
            Err(position) if lsn > self.rounded.get(offset) => {
                self.offsets.insert(position, offset);
                self.lsns.insert(position, lsn);
                return true;
            }
            Err(_) => {}
        }
        false
    }

    /// Rounds the exact bounds up to `threshold`, and returns their number.
    fn round(&mut self, threshold: Lsn, now: Lsn) -> usize {
        let Some(newest) = self.lsns.iter().copied().filter(|lsn| *lsn <= threshold).max() else {
            if self.lsns.is_empty() {
                self.rounded.collapse_if_old(now);
            }
            return 0;
        };
        let bounds = || self.offsets.iter().copied().zip(self.lsns.iter().copied());
        self.rounded.set(bounds().filter(|(_, lsn)| *lsn <= threshold).map(|(offset, _)| offset), newest, now);
        let before = self.lsns.len();
        (self.offsets, self.lsns) = bounds().filter(|(_, lsn)| *lsn > threshold).unzip();
        before - self.lsns.len()
    }
}
