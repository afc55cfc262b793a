//! The bounds against a map: never too low, rarely too high, and small at the size of a terabyte.

use std::collections::HashMap;

use alluvium_storage::page::PAGE_SIZE_BYTES;
use alluvium_storage::testing::Random;

use super::rounded::Generations;
use super::*;

const OPENED_AT: Lsn = Lsn(100);
const TERABYTE_PAGES: u64 = (1 << 40) / PAGE_SIZE_BYTES as u64;

fn memory_bytes(changes: &LastChanges) -> usize {
    let of_group = |group: &Group| {
        let rounded = if matches!(group.rounded, RoundedBounds::Mixed(_)) { size_of::<Generations>() } else { 0 };
        // A node of the map is at least half full.
        2 * size_of::<(u64, Group)>() + rounded + 2 * group.offsets.capacity() + 8 * group.lsns.capacity()
    };
    changes.shards.iter().map(|shard| shard.lock().groups.values().map(of_group).sum::<usize>()).sum()
}

/// Records uniform changes of some pages. Checks that no bound is too low, and that few pages wrongly seem to have changed lately.
fn check(pages: u64, limit: usize, count: u64) -> LastChanges {
    const UNDURABLE: u64 = 100;
    let changes = LastChanges::new(limit, OPENED_AT);
    let mut random = Random(7);
    let mut model = HashMap::new();
    let end = 2 * UNDURABLE + count;
    for lsn in 2 * UNDURABLE..end {
        let page = PageNo(random.below(pages));
        changes.record(page, Lsn(lsn), Lsn(lsn - UNDURABLE));
        model.insert(page, Lsn(lsn));
    }
    assert!(model.iter().all(|(page, lsn)| changes.get(*page) >= *lsn));
    for age in [limit / 2, limit, 2 * limit] {
        let since = Lsn(end - age as u64);
        let mut listed = Vec::new();
        changes.list_after(since, &mut listed);
        let listed: HashMap<PageNo, Lsn> = listed.into_iter().collect();
        let changed: Vec<&PageNo> = model.iter().filter(|(_, lsn)| **lsn > since).map(|(page, _)| page).collect();
        assert!(changed.iter().all(|page| listed.contains_key(page)));
        assert!(listed.len() <= 2 * changed.len(), "{} pages are listed for {} changes", listed.len(), changed.len());
    }
    changes
}

#[test]
fn updates_all_over_a_terabyte_take_little_memory() {
    const LIMIT: usize = 1 << 12;
    let changes = check(TERABYTE_PAGES, LIMIT, 24 * LIMIT as u64);
    assert!(memory_bytes(&changes) < 20 * LIMIT + (75 << 20), "{} bytes", memory_bytes(&changes));
}

#[test]
fn old_bounds_do_not_follow_the_changes_of_their_neighbours() {
    const LIMIT: usize = 1 << 13;
    check(SHARDS * GROUP_PAGES as u64, LIMIT, 50 * LIMIT as u64);
}

#[test]
fn loaded_pages_soon_take_next_to_no_memory() {
    let changes = LastChanges::new(1 << 20, OPENED_AT);
    let of_group =
        |number: u64| (0..GROUP_PAGES as u64).map(move |offset| number * SHARDS * GROUP_PAGES as u64 + offset);
    for (page, lsn) in (0..100).flat_map(of_group).zip((1000..).step_by(PAGE_SIZE_BYTES)) {
        changes.record(PageNo(page), Lsn(lsn), Lsn(lsn));
    }
    assert!(memory_bytes(&changes) < 200 << 10, "{} bytes", memory_bytes(&changes));
}

#[test]
fn undurable_bounds_stay_exact() {
    let changes = LastChanges::new(0, OPENED_AT);
    (0..100).for_each(|page| changes.record(PageNo(page), Lsn(300 + page), Lsn(200)));
    assert_eq!([0, 99, 100].map(|page| changes.get(PageNo(page))), [Lsn(300), Lsn(399), OPENED_AT]);
    (100..200).for_each(|page| changes.record(PageNo(page), Lsn(400 + page), Lsn(400)));
    assert_eq!([0, 100, 199, 200].map(|page| changes.get(PageNo(page))), [Lsn(399), Lsn(500), Lsn(599), OPENED_AT]);
}
