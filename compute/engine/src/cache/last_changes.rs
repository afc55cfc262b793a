//! [`LastChanges`]: upper bounds on the LSNs of the pages that have changed and left memory.
//!
//! The bound tells whether a copy in a lower tier is current, and up to which LSN a page server must have replayed the log. A bound
//! that is too high costs a cache miss or a repeated step. A bound that is too low would give an old row.
//!
//! The bounds of recently changed pages are exact. When these are too many, some are folded into one bound for their group of
//! adjacent pages. A database therefore costs about 4 MiB for each terabyte that has been written, besides the exact bounds.

use std::collections::BTreeMap;

use alluvium_storage::page::PAGE_SIZE_BYTES;
use alluvium_storage::{Lsn, PageNo};

use crate::sync::Mutex;

/// The number of adjacent pages that share a folded bound (32 MiB).
const GROUP_PAGES: u64 = 1 << 12;
/// The number of independent parts. Folding locks one of them, and so delays a commit only briefly.
const SHARDS: u64 = 128;
/// The most log within which the pages of a group count as written together, as by a load.
const TOGETHER_BYTES: u64 = 8 * GROUP_PAGES * PAGE_SIZE_BYTES as u64;

/// Upper bounds on the LSNs of pages, within a bounded amount of memory.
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
    /// The count below which no folding is tried, after an attempt has found too few durable bounds.
    retry_count: usize,
}

#[derive(Default)]
struct Group {
    /// The bound of the pages that have no exact one.
    folded: Lsn,
    /// The positions within the group of the pages with exact bounds, in ascending order.
    offsets: Vec<u16>,
    /// The exact bounds, in the order of `offsets`. Each is above `folded`.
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

    /// Records that a page has changed at `lsn`. Bounds above `durable` stay exact, because they mean that a fetch must wait.
    pub(super) fn record(&self, page: PageNo, lsn: Lsn, durable: Lsn) {
        if lsn <= self.opened_at {
            return;
        }
        let (number, offset) = place_of(page);
        let mut shard = self.shards[(number % SHARDS) as usize].lock();
        let is_added = shard.groups.entry(number).or_default().raise(offset, lsn);
        shard.count += usize::from(is_added);
        if shard.count > self.shard_limit.max(shard.retry_count) {
            shard.fold(self.shard_limit / 4 * 3, durable);
        }
    }

    /// Adds the pages whose bounds are above `since` to `changed`, in no order.
    pub(super) fn list_after(&self, since: Lsn, changed: &mut Vec<(PageNo, Lsn)>) {
        for shard in &self.shards {
            for (number, group) in &shard.lock().groups {
                let page = |offset: u16| PageNo(number * GROUP_PAGES + u64::from(offset));
                if group.folded > since {
                    changed.extend((0..GROUP_PAGES as u16).map(|offset| (page(offset), group.get(offset))));
                } else {
                    let exact = group.offsets.iter().zip(&group.lsns).filter(|(_, lsn)| **lsn > since);
                    changed.extend(exact.map(|(offset, lsn)| (page(*offset), *lsn)));
                }
            }
        }
    }
}

/// Returns the number of a page's group, and its position in the group.
fn place_of(page: PageNo) -> (u64, u16) {
    (page.0 / GROUP_PAGES, (page.0 % GROUP_PAGES) as u16)
}

impl Shard {
    /// Folds durable bounds until about `target` are left.
    fn fold(&mut self, target: usize, durable: Lsn) {
        // The pages of a load lose little precision, and must not displace the bounds of the pages that are updated beside it.
        for group in self.groups.values_mut() {
            if let Some(newest) = group.written_together_until().filter(|newest| *newest <= durable) {
                self.count -= group.fold(newest);
            }
        }
        if self.count > target {
            let mut lsns: Vec<Lsn> = self.groups.values().flat_map(|group| &group.lsns).copied().collect();
            let (_, threshold, _) = lsns.select_nth_unstable(self.count - target - 1);
            let threshold = durable.min(*threshold);
            self.count -= self.groups.values_mut().map(|group| group.fold(threshold)).sum::<usize>();
        }
        // One commit can change more pages than the limit. Without the margin, each of them would cause a futile attempt.
        self.retry_count = self.count + self.count / 4;
    }
}

impl Group {
    fn get(&self, offset: u16) -> Lsn {
        self.offsets.binary_search(&offset).map_or(self.folded, |position| self.lsns[position])
    }

    /// Raises the bound of a page to `lsn`. Returns whether that has added an exact bound.
    fn raise(&mut self, offset: u16, lsn: Lsn) -> bool {
        match self.offsets.binary_search(&offset) {
            Ok(position) => self.lsns[position] = lsn.max(self.lsns[position]),
            Err(position) if lsn > self.folded => {
                self.offsets.insert(position, offset);
                self.lsns.insert(position, lsn);
                return true;
            }
            Err(_) => {}
        }
        false
    }

    /// Returns the newest bound, if most pages of the group have changed within a short stretch of the log.
    fn written_together_until(&self) -> Option<Lsn> {
        if self.lsns.len() < GROUP_PAGES as usize / 2 {
            return None;
        }
        let oldest = *self.lsns.iter().min()?;
        let newest = *self.lsns.iter().max()?;
        (newest.since(oldest) <= TOGETHER_BYTES).then_some(newest)
    }

    /// Folds the exact bounds up to `threshold`, and returns their number.
    fn fold(&mut self, threshold: Lsn) -> usize {
        let Some(folded) = self.lsns.iter().copied().filter(|lsn| *lsn <= threshold).max() else { return 0 };
        let before = self.lsns.len();
        let kept = self.offsets.iter().copied().zip(self.lsns.iter().copied()).filter(|(_, lsn)| *lsn > threshold);
        let (offsets, lsns) = kept.unzip();
        *self = Group { folded, offsets, lsns };
        before - self.lsns.len()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use alluvium_storage::testing::Random;

    use super::*;

    const OPENED_AT: Lsn = Lsn(100);
    const TERABYTE_PAGES: u64 = (1 << 40) / PAGE_SIZE_BYTES as u64;

    fn memory_bytes(changes: &LastChanges) -> usize {
        // A node of the map is at least half full.
        let of_group =
            |group: &Group| 2 * size_of::<(u64, Group)>() + 2 * group.offsets.capacity() + 8 * group.lsns.capacity();
        changes.shards.iter().map(|shard| shard.lock().groups.values().map(of_group).sum::<usize>()).sum()
    }

    #[test]
    fn updates_all_over_a_terabyte_take_bounded_memory_and_no_bound_is_too_low() {
        const LIMIT: usize = 1 << 16;
        const UNDURABLE: u64 = 1000;
        let changes = LastChanges::new(LIMIT, OPENED_AT);
        let mut random = Random(7);
        let mut model = HashMap::new();
        let end = 6 * LIMIT as u64;
        for lsn in 2 * UNDURABLE..end {
            let page = PageNo(random.below(TERABYTE_PAGES));
            changes.record(page, Lsn(lsn), Lsn(lsn - UNDURABLE));
            model.insert(page, Lsn(lsn));
        }
        for (page, lsn) in &model {
            let is_recent = lsn.0 + LIMIT as u64 / 2 > end;
            assert!(if is_recent { changes.get(*page) == *lsn } else { changes.get(*page) >= *lsn }, "page {page}");
        }
        assert!(memory_bytes(&changes) < 20 * LIMIT + (5 << 20), "{} bytes", memory_bytes(&changes));
    }

    #[test]
    fn a_load_does_not_displace_the_bounds_of_updates() {
        let changes = LastChanges::new(1 << 20, OPENED_AT);
        changes.record(PageNo(5), Lsn(200), Lsn(200));
        let loaded =
            (1..100).flat_map(|number| (0..GROUP_PAGES).map(move |offset| number * SHARDS * GROUP_PAGES + offset));
        for (page, lsn) in loaded.zip((1000..).step_by(PAGE_SIZE_BYTES)) {
            changes.record(PageNo(page), Lsn(lsn), Lsn(lsn));
        }
        assert_eq!([5, 6].map(|page| changes.get(PageNo(page))), [Lsn(200), OPENED_AT]);
        assert!(memory_bytes(&changes) < 200 << 10, "{} bytes", memory_bytes(&changes));
    }

    #[test]
    fn undurable_bounds_stay_exact_and_folded_pages_are_listed() {
        let changes = LastChanges::new(0, OPENED_AT);
        (0..100).for_each(|page| changes.record(PageNo(page), Lsn(300), Lsn(200)));
        assert_eq!([99, 100].map(|page| changes.get(PageNo(page))), [Lsn(300), OPENED_AT]);
        (100..200).for_each(|page| changes.record(PageNo(page), Lsn(400), Lsn(300)));
        assert_eq!([0, 199, 200].map(|page| changes.get(PageNo(page))), [Lsn(300), Lsn(400), Lsn(300)]);
        for (since, count) in [(299, GROUP_PAGES as usize), (300, 100), (400, 0)] {
            let mut changed = Vec::new();
            changes.list_after(Lsn(since), &mut changed);
            assert_eq!(changed.len(), count, "after {since}");
        }
    }
}
