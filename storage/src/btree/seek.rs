//! [`seek_many`]: lookups of many keys in any order, whose misses in the processor's cache overlap.
//!
//! A single descent is a chain of misses, each of which waits for the one before. Here a group of keys descends level by level. At each
//! level, the group passes three stages: the headers of its pages, their slots, and the entries. Each stage prefetches for the next one.

use std::ops::ControlFlow;

use smallvec::SmallVec;

use super::PageReader;
use super::read::{check_child, check_root};
use crate::ids::{PageNo, TreeId};
use crate::page::{EntryValue, Page};

/// The number of keys that descend together.
const GROUP_KEYS: usize = 16;
/// The size of a group after many keys were found in one leaf. Its first key may lie in the gap before the next leaf.
const ORDERED_GROUP_KEYS: usize = 2;

/// A function that gets the position of a key and its value in the leaf, if it has one. It may end the lookups.
pub type SeekVisitor<'a> = dyn FnMut(usize, Option<EntryValue<'_>>) -> ControlFlow<()> + 'a;

/// Looks up keys, which need be neither sorted nor distinct, and calls `found` for each in the given order. After an error, `found`
/// has been called for some leading keys.
pub fn seek_many<R: PageReader>(
    reader: &R,
    tree: TreeId,
    keys: &[&[u8]],
    found: &mut SeekVisitor<'_>,
) -> Result<(), R::Error> {
    let mut next = 0;
    let mut group_keys = GROUP_KEYS;
    // The distinct pages of the current level.
    let mut pages = SmallVec::<R::Ref<'_>, GROUP_KEYS>::new();
    while next < keys.len() {
        let group = &keys[next..keys.len().min(next + group_keys)];
        // For each key, the position of its page in `pages`, and the result of its search in that page.
        let mut places = [0; GROUP_KEYS];
        let mut slots = [Err(0); GROUP_KEYS];
        pages.clear();
        pages.push(reader.page(tree.0)?);
        check_root(&pages[0], tree)?;
        loop {
            search_all(&places.map(|place| &*pages[place]), group, &mut slots);
            let level = pages[0].level();
            if level == 0 {
                break;
            }
            let mut children = SmallVec::<PageNo, GROUP_KEYS>::new();
            for (slot, place) in slots[..group.len()].iter().zip(&mut places) {
                let child = pages[*place].child(slot.unwrap_or_else(|slot| slot.saturating_sub(1)));
                *place = children.iter().rposition(|known| *known == child).unwrap_or(children.len());
                if *place == children.len() {
                    children.push(child);
                }
            }
            reader.prefetch_headers(&children);
            pages.clear();
            for child in children {
                let page = reader.page(child)?;
                check_child(&page, tree, child, level)?;
                if page.is_leaf() {
                    page.prefetch_slots();
                }
                pages.push(page);
            }
        }
        for (slot, place) in slots[..group.len()].iter().zip(places) {
            if found(next, slot.ok().map(|slot| pages[place].value(slot))).is_break() {
                return Ok(());
            }
            next += 1;
        }
        let last = group.len() - 1;
        let (Ok(slot) | Err(slot)) = slots[last];
        let ControlFlow::Continue(end) = seek_in_leaf(&pages[places[last]], slot, keys, next, found) else { break };
        group_keys = if end - next >= GROUP_KEYS / 2 { ORDERED_GROUP_KEYS } else { GROUP_KEYS };
        next = end;
    }
    Ok(())
}

/// Searches for each key of a group in its page.
fn search_all(pages: &[&Page; GROUP_KEYS], keys: &[&[u8]], slots: &mut [Result<usize, usize>; GROUP_KEYS]) {
    let mut searches = [Default::default(); GROUP_KEYS];
    for ((page, key), search) in pages.iter().zip(keys).zip(&mut searches) {
        *search = page.begin_search(key);
        page.prefetch_found(*search);
    }
    for ((page, search), slot) in pages.iter().zip(&searches[..keys.len()]).zip(slots) {
        *slot = page.finish_search(*search);
        if let Ok(slot) = *slot
            && page.is_leaf()
        {
            page.prefetch_rest_of_value(slot);
        }
    }
}

/// Looks up the keys from position `first` on while they lie in one leaf, and returns the position of the first other key. The key
/// before them was at `slot`. Consecutive rows, in either direction, cost one comparison each.
fn seek_in_leaf(
    leaf: &Page,
    mut slot: usize,
    keys: &[&[u8]],
    first: usize,
    found: &mut SeekVisitor<'_>,
) -> ControlFlow<(), usize> {
    let mut step = 1;
    for (position, key) in keys.iter().enumerate().skip(first) {
        let guess = slot.wrapping_add_signed(step);
        let is_guessed = guess < leaf.slot_count() && leaf.compare_key(guess, key).is_eq();
        let result = if is_guessed { Ok(guess) } else { leaf.search(key) };
        if result == Err(0) || result == Err(leaf.slot_count()) {
            return ControlFlow::Continue(position);
        }
        if is_guessed && position == first + 2 {
            // The keys follow the rows, so most entries of the leaf will be read.
            leaf.prefetch_entries();
        }
        let (Ok(reached) | Err(reached)) = result;
        step = reached.cast_signed() - slot.cast_signed();
        slot = reached;
        found(position, result.ok().map(|slot| leaf.value(slot)))?;
    }
    ControlFlow::Continue(keys.len())
}

/// Returns whether a key lies between the first and the last key of a page.
#[inline]
pub fn encloses(page: &Page, key: &[u8]) -> bool {
    let first = page.first_key_slot();
    let count = page.slot_count();
    first < count && page.compare_key(count - 1, key).is_ge() && page.compare_key(first, key).is_le()
}
