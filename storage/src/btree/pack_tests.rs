//! Packing against a model of the rows, and its batches against replay.

use super::tests::{Model, Writes, apply_to_model, check, write};
use super::{Effort, Packing, check_tree, measure_packing, pack, plan_packing};
use crate::btree::PageWriter;
use crate::bulk::BulkBuilder;
use crate::ids::TreeId;
use crate::testing::MemoryPages;

/// Builds a tree whose leaves are filled to `fill_percent`.
fn tree_of(model: &Model, fill_percent: u8) -> (MemoryPages, TreeId) {
    if fill_percent < 50 {
        // A bulk load fills at least half of a leaf, so longer values are loaded and then shortened.
        let padded_bytes = |key: &[u8]| (key.len() + 105) * 90 / usize::from(fill_percent) - key.len() - 5;
        let padded = model.keys().map(|key| (key.clone(), vec![0; padded_bytes(key).min(1500)])).collect();
        let (mut pages, tree) = tree_of(&padded, 90);
        write(&mut pages, tree, &model.iter().map(|(key, value)| (key.clone(), Some(value.clone()))).collect());
        return (pages, tree);
    }
    let mut pages = MemoryPages::new();
    let tree = pages.create_tree().expect("room");
    let built = pages.commit(|pages| {
        let mut builder = BulkBuilder::new(tree, fill_percent);
        for (key, value) in model {
            builder.push(pages, key, value)?;
        }
        let built = builder.finish(pages)?;
        pages.apply(tree.0, &built.attach_op())
    });
    built.expect("the rows are valid");
    (pages, tree)
}

fn rows(count: u32, key: impl Fn(u32) -> Vec<u8>) -> Model {
    (0..count).map(|row| (key(row), vec![row as u8; if row % 500 == 7 { 9000 } else { 100 }])).collect()
}

fn plain_key(row: u32) -> Vec<u8> {
    row.to_be_bytes().to_vec()
}

fn leaf_count(pages: &MemoryPages, tree: TreeId) -> u64 {
    check_tree(pages, tree).expect("readable").leaf_pages
}

fn apply(pages: &mut MemoryPages, packing: &Packing) {
    let bound = measure_packing(pages, packing).expect("resident").expect("the leaves are adjacent");
    let lsn = pages.iter().map(|(_, page)| page.lsn()).max();
    pages.commit(|pages| pack(pages, packing)).expect("the plan applies");
    let changed = pages.iter().filter(|(_, page)| Some(page.lsn()) > lsn && page.is_slotted()).count();
    assert!(changed <= bound, "{changed} pages have changed, {bound} were announced");
}

/// Packs a whole tree, and returns the number of leaves that the steps have passed.
fn pack_all(pages: &mut MemoryPages, tree: TreeId, window_leaves: usize, effort: Effort) -> u64 {
    let mut passed_leaves = 0;
    let mut from = Some(Vec::new());
    while let Some(key) = from {
        let step = plan_packing(pages, tree, &key, window_leaves, effort).expect("readable");
        assert!(step.next.as_ref().is_none_or(|next| *next > key), "the step has not advanced");
        step.packing.iter().for_each(|packing| apply(pages, packing));
        passed_leaves += step.passed_leaves as u64;
        from = step.next;
    }
    passed_leaves
}

#[test]
fn leaves_are_packed_if_that_gains_enough() {
    let model = rows(6000, plain_key);
    let (pages, tree) = tree_of(&model, 90);
    let dense = leaf_count(&pages, tree);
    let cases = [
        (30, Effort::Background, true),
        (60, Effort::Background, false),
        (30, Effort::Full, true),
        (70, Effort::Full, true),
        (85, Effort::Full, false),
    ];
    for (fill_percent, effort, is_packed) in cases {
        let (mut pages, tree) = tree_of(&model, fill_percent);
        let before = leaf_count(&pages, tree);
        assert_eq!(pack_all(&mut pages, tree, 32, effort), before);
        let after = leaf_count(&pages, tree);
        let expected = if is_packed { dense..=dense + dense / 16 } else { before - 1..=before };
        assert!(expected.contains(&after), "{fill_percent} %, {effort:?}: {after} of {before} leaves, at best {dense}");
        check(&pages, tree, &model);
    }
}

#[test]
fn inner_pages_split_and_merge_while_leaves_are_packed() {
    // Separators are long within a group of keys, and short between two groups. So new leaves may need longer separators than old ones.
    for group_rows in [1, 2, 3, 50] {
        let key = |row: u32| [&(row / group_rows).to_be_bytes()[..], &[0; 900], &row.to_be_bytes()].concat();
        let model = rows(1500, key);
        for window_leaves in [2, 3, 64] {
            let (mut pages, tree) = tree_of(&model, 30);
            let before = leaf_count(&pages, tree);
            pack_all(&mut pages, tree, window_leaves, Effort::Full);
            assert!(leaf_count(&pages, tree) < before, "groups of {group_rows}, a window of {window_leaves}");
            check(&pages, tree, &model);
        }
    }
}

#[test]
fn the_root_takes_over_the_only_packed_leaf() {
    let model = rows(50, plain_key);
    let (mut pages, tree) = tree_of(&model, 30);
    assert!(leaf_count(&pages, tree) > 1);
    pack_all(&mut pages, tree, 8, Effort::Background);
    assert!(pages.latest(tree.0).expect("resident").is_leaf());
    check(&pages, tree, &model);
}

#[test]
fn a_plan_is_refused_after_a_leaf_has_come_between_its_leaves() {
    let mut model = rows(600, |row| plain_key(row * 1000));
    let (mut pages, tree) = tree_of(&model, 30);
    let packing = plan_packing(&pages, tree, &[], 8, Effort::Full).expect("readable").packing.expect("sparse leaves");
    let writes: Writes = (30_001..30_200).map(|row| (plain_key(row), Some(vec![1; 100]))).collect();
    write(&mut pages, tree, &writes);
    apply_to_model(&mut model, &writes);
    assert_eq!(measure_packing(&pages, &packing), Ok(None));
    check(&pages, tree, &model);
}
