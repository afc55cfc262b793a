//! The bytes that an index entry takes, and the share of keys that a search cannot tell apart by their slots.

use super::{PageWriter, check_tree, write_sorted};
use crate::bulk::BulkBuilder;
use crate::ids::TreeId;
use crate::key::{KeyOrder, KeyWriter, put_bytes, put_fixed, put_i64};
use crate::page::PAGE_SIZE_BYTES;
use crate::testing::MemoryPages;

const ROWS: i64 = 24_000;

fn column(write: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut key = Vec::new();
    KeyWriter::new(&mut key).value(KeyOrder::ASCENDING, write);
    key
}

fn bigint(number: i64) -> Vec<u8> {
    column(|key| put_i64(key, number))
}

fn timestamp(minutes: i64) -> Vec<u8> {
    bigint(789_000_000_000_000 + minutes * 60_000_000)
}

fn text(number: i64) -> Vec<u8> {
    column(|key| put_bytes(key, format!("{number} is one of the repeated values").as_bytes()))
}

fn uuid(number: i64) -> Vec<u8> {
    let mix = |bits: u128| (bits ^ bits >> 61).wrapping_mul(0x9E37_79B9_7F4A_7C15_F39C_C060_5CED_C835);
    column(|key| put_fixed(key, &mix(mix(number as u128 + 1)).to_be_bytes()))
}

/// Makes a tree of the keys by a bulk load, or by inserting them one at a time.
fn tree_of(mut keys: Vec<Vec<u8>>, is_built: bool) -> (MemoryPages, TreeId) {
    let mut pages = MemoryPages::new();
    let tree = pages.create_tree().expect("room");
    let written = pages.commit(|pages| {
        if !is_built {
            return keys.iter().try_for_each(|key| write_sorted(pages, tree, [(&key[..], Some(&[][..]))]));
        }
        keys.sort();
        let mut builder = BulkBuilder::new(tree, 90);
        for key in &keys {
            builder.push(pages, key, &[])?;
        }
        let built = builder.finish(pages)?;
        pages.apply(tree.0, &built.attach_op())
    });
    written.expect("the keys are valid");
    (pages, tree)
}

/// Checks the bytes of leaves for each entry after a build and after single inserts, the log of the build, and the heads.
fn check(built_bytes: f64, inserted_bytes: f64, entry: fn(i64) -> [Vec<u8>; 2]) {
    for (is_built, limit) in [(true, built_bytes), (false, inserted_bytes)] {
        let (pages, tree) = tree_of((0..ROWS).map(|row| entry(row).concat()).collect(), is_built);
        let report = check_tree(&pages, tree).expect("readable");
        assert_eq!((report.rows, &report.problems[..]), (ROWS as u64, &[][..]));
        let bytes = report.leaf_pages as f64 * PAGE_SIZE_BYTES as f64 / ROWS as f64;
        assert!(bytes <= limit, "built {is_built}: {bytes:.1} bytes for an entry");
        let logged = pages.log.len() as f64 / ROWS as f64;
        assert!(!is_built || logged <= limit, "{logged:.1} bytes of log for an entry");
        let leaves = pages.iter().map(|(_, page)| page).filter(|page| page.is_leaf());
        let tied: usize =
            leaves.map(|page| (0..page.slot_count()).filter(|slot| page.has_tied_head(*slot)).count()).sum();
        assert!(tied <= if is_built { 0 } else { ROWS as usize / 50 }, "built {is_built}: {tied} tied heads");
    }
}

#[test]
fn a_uuid_foreign_key_is_stored_once() {
    check(28.5, 40.0, |row| [uuid(row % (ROWS / 4)), uuid(ROWS + row)]);
}

#[test]
fn an_integer_foreign_key_is_stored_once() {
    check(11.5, 15.0, |row| [bigint(row * 1009 % (ROWS / 5)), bigint(row)]);
}

#[test]
fn a_repeated_text_is_stored_once() {
    check(11.5, 16.0, |row| [text(row % 1000), bigint(row)]);
}

#[test]
fn a_composite_key_has_heads_that_differ() {
    check(9.5, 14.0, |row| [bigint(row % 300), timestamp(row / 300)]);
}

#[test]
fn a_page_that_never_fills_gets_heads_that_differ() {
    let (pages, tree) = tree_of((0..100).map(|row| [bigint(row % 3), bigint(row)].concat()).collect(), false);
    let root = pages.latest(tree.0).expect("resident");
    assert!((0..100).all(|slot| !root.has_tied_head(slot)));
}

#[test]
fn runs_that_grow_at_their_ends_fill_their_pages() {
    check(9.5, 9.5, |row| [text(row % 3), bigint(row)]);
}
