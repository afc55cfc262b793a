//! [`seek_many`]: lookups of many keys in any order, whose misses in the processor's cache overlap.
//!
//! A single descent is a chain of misses, each of which waits for the one before. Here a group of keys descends level by level. All pages of
//! a level are prefetched before the first is searched, and all values before the first is read.

use std::ops::ControlFlow;

use smallvec::SmallVec;

use super::PageReader;
use super::read::{check_child, check_root};
use crate::ids::{PageNo, TreeId};
use crate::page::prefetch::prefetch;
use crate::page::{EntryValue, Page};

/// The number of keys that descend together.
const GROUP_KEYS: usize = 16;
/// The length of the start of a value that is prefetched. The processor foresees the reads of the rest.
const PREFETCHED_VALUE_BYTES: usize = 256;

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
    while next < keys.len() {
        let group = &keys[next..keys.len().min(next + GROUP_KEYS)];
        // The distinct pages of the current level, and for each key the position of its page among them.
        let mut pages = SmallVec::<[R::Ref<'_>; GROUP_KEYS]>::new();
        let mut places = [0; GROUP_KEYS];
        pages.push(reader.page(tree.0)?);
        check_root(&pages[0], tree)?;
        while !pages[0].is_leaf() {
            let level = pages[0].level();
            let mut children = SmallVec::<[PageNo; GROUP_KEYS]>::new();
            for (key, place) in group.iter().zip(&mut places) {
                let page = &pages[*place];
                let child = page.child(page.child_slot(key));
                *place = children.iter().rposition(|known| *known == child).unwrap_or(children.len());
                if *place == children.len() {
                    children.push(child);
                }
            }
            pages.clear();
            for child in &children {
                pages.push(reader.page(*child)?);
            }
            pages.iter().for_each(|page| page.prefetch());
            pages.iter().zip(&children).try_for_each(|(page, child)| check_child(page, tree, *child, level))?;
        }
        let mut values = [None; GROUP_KEYS];
        for ((key, place), value) in group.iter().zip(places).zip(&mut values) {
            *value = value_of(&pages[place], key);
            if let Some(EntryValue::Inline(bytes)) = value {
                prefetch(&bytes[..bytes.len().min(PREFETCHED_VALUE_BYTES)]);
            }
        }
        // Keys that follow the order of the tree, in either direction, need no descent while they stay in the last leaf.
        let last: &Page = &pages[places[group.len() - 1]];
        let nearby = keys[next + group.len()..].iter().take_while(|key| encloses(last, key));
        for value in values[..group.len()].iter().copied().chain(nearby.map(|key| value_of(last, key))) {
            if found(next, value).is_break() {
                return Ok(());
            }
            next += 1;
        }
    }
    Ok(())
}

fn value_of<'p>(leaf: &'p Page, key: &[u8]) -> Option<EntryValue<'p>> {
    leaf.search(key).ok().map(|slot| leaf.value(slot))
}

/// Returns whether a key lies between the first and the last key of a page.
#[inline]
pub fn encloses(page: &Page, key: &[u8]) -> bool {
    let first = page.first_key_slot();
    let count = page.slot_count();
    first < count && page.compare_key(count - 1, key).is_ge() && page.compare_key(first, key).is_le()
}
