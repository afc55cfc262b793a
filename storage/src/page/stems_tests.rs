//! Pages with stems: against a map, against an exhaustive choice of stems, and under damage.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::slot::stored_bytes;
use super::tests::touch_everything;
use super::*;
use crate::record::RedoOp;
use crate::record::redo::redo;

const TREE_ID: TreeId = TreeId(PageNo(9));

/// Keys that share beginnings at several depths, begin with each other, and end on both sides of the limits of a slot.
fn key() -> impl Strategy<Value = Vec<u8>> {
    let part = (0_u8..2, prop::sample::select(&[1_usize, 1, 2, 3, 6, 123][..])).prop_map(|(byte, len)| vec![byte; len]);
    prop::collection::vec(part, 0..6).prop_map(|parts| parts.concat())
}

fn leaf_of(keys: &[Vec<u8>]) -> Box<Page> {
    let mut builder = PageBuilder::with_prefix(0, Vec::new());
    keys.iter().for_each(|key| builder.push(key, &[], false));
    let mut page = Page::unused();
    builder.write_to(&mut page, 0, TREE_ID).expect("the keys fit");
    page
}

/// The fewest bytes for keys that share `depth` bytes, found by trying a stem of every length.
fn fewest_bytes(keys: &[Vec<u8>], depth: usize) -> usize {
    let with_stem = 2 + depth + keys.iter().map(|key| stored_bytes(key.len() - depth, 0)).sum::<usize>();
    let groups = keys.chunk_by(|left, right| left.get(depth) == right.get(depth));
    let size =
        |keys: &[Vec<u8>]| if keys[0].len() == depth { stored_bytes(depth, 0) } else { fewest_bytes(keys, depth + 1) };
    with_stem.min(groups.map(size).sum())
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, ..ProptestConfig::default() })]

    #[test]
    fn no_choice_of_stems_is_smaller(keys in prop::collection::btree_set(key(), 0..24)) {
        let keys: Vec<_> = keys.into_iter().collect();
        let page = leaf_of(&keys);
        prop_assert_eq!(page.check(), Ok(()));
        prop_assert_eq!(page.used_bytes(), PREFIX_START - HEADER_BYTES + fewest_bytes(&keys, 0));
    }

    #[test]
    fn a_page_with_stems_behaves_like_a_map(
        level in 0_u8..2,
        steps in prop::collection::vec((0_u8..10, key(), prop::sample::select(&[0_usize, 0, 1, 3, 700][..])), 1..120),
    ) {
        let mut page = Page::unused();
        redo(&mut page, &RedoOp::Format { level, flags: 0, tree: TREE_ID, prefix: &[] }).unwrap();
        let first = usize::from(level);
        if level > 0 {
            page.insert_entry(0, EntryBytes { suffix: &[], value: &[1; 8], out_of_line: false }).unwrap();
        }
        let mut model = BTreeMap::<Vec<u8>, Vec<u8>>::new();
        for (action, key, len) in steps {
            let value = vec![action; if level == 0 { len } else { 8 }];
            let below = model.range(..key.clone()).count();
            let slot = first + below;
            prop_assert_eq!(page.search(&key), if model.contains_key(&key) { Ok(slot) } else { Err(slot) });
            if action == 0 {
                let planned = page.size_with_prefix(0);
                prop_assert!(planned <= page.used_bytes());
                page.rebuild(0).unwrap();
                prop_assert_eq!(page.used_bytes(), planned);
            } else if action == 1 {
                let count = len.min(6).min(model.len() - below);
                page.remove_entries(slot, count).unwrap();
                let removed: Vec<_> = model.keys().skip(below).take(count).cloned().collect();
                model.retain(|key, _| !removed.contains(key));
            } else if action == 2 && model.pop_first().is_some() {
                page.remove_entries(0, 1).unwrap();
            } else if let Some(old) = model.values_mut().nth(below).filter(|_| action == 3) {
                let fits = page.value_growth_bytes(slot, value.len()) <= page.free_bytes();
                prop_assert_eq!(page.replace_value(slot, &value, false).is_ok(), fits);
                if fits {
                    *old = value;
                }
            } else {
                let fits = page.fit(&key, value.len()) == Fit::Yes && !model.contains_key(&key);
                let entry = EntryBytes { suffix: &key, value: &value, out_of_line: false };
                prop_assert_eq!(page.insert_entry(slot, entry).is_ok(), fits);
                if fits {
                    model.insert(key.clone(), value);
                }
            }
            prop_assert_eq!(page.check(), Ok(()));
            prop_assert_eq!(page.slot_count(), first + model.len());
            let (start, end) = page.hole();
            prop_assert!(page.bytes()[start..end] == [0; PAGE_SIZE_BYTES][start..end]);
            let mut read = Vec::new();
            for (slot, (stored, value)) in (first..).zip(&model) {
                page.read_key(slot, &mut read);
                prop_assert_eq!((&read, page.raw_value(slot).0), (stored, &value[..]));
                prop_assert_eq!(page.compare_key(slot, &key), stored.cmp(&key));
            }
        }
    }
}

/// Three stems, and keys without a stem around them.
fn sample() -> Box<Page> {
    let long = "z".repeat(130);
    let keys = [
        "a",
        "b-private-1",
        "b-private-2",
        "c",
        "d-repeated",
        "d-repeated-and-more",
        "e-common-1",
        "e-common-2",
        &long,
    ];
    let page = leaf_of(&keys.map(|key| key.as_bytes().to_vec()));
    assert_eq!(page.stem_count(), 3);
    page
}

#[test]
fn a_stem_is_stored_once_and_erased_with_its_last_key() {
    let mut page = sample();
    let copies = |page: &Page| page.bytes().windows(4).filter(|bytes| bytes == b"priv").count();
    for expected in [1, 1, 0] {
        assert_eq!(copies(&page), expected);
        page.remove_entries(1, 1).expect("the entry exists");
    }
}

#[test]
fn damaged_stems_and_slots_are_refused_or_harmless() {
    let mut page = sample();
    for at in (SLOTS..page.slots_end()).chain(page.heap_start()..PAGE_SIZE_BYTES) {
        for mask in 1..=u8::MAX {
            page.bytes_mut()[at] ^= mask;
            if page.check().is_ok() {
                touch_everything(&page);
            }
            page.bytes_mut()[at] ^= mask;
        }
    }
}

#[test]
fn a_full_page_of_pairs_has_a_stem_for_each() {
    let key = |number: u16| [&(number / 2).to_be_bytes()[..], b"-same", &[number as u8]].concat();
    let page = leaf_of(&(0..740).map(key).collect::<Vec<_>>());
    assert_eq!((page.check(), page.stem_count()), (Ok(()), 370));
    touch_everything(&page);
}
