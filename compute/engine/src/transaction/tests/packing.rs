//! The packing of sparse leaves: in the background, on request, and beside writers.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use alluvium_base::store::IsolationLevel;
use alluvium_storage::TreeId;
use alluvium_storage::btree::{self, Effort};

use super::World;
use super::large::{Rows, assert_rows, check, write_numbers};
use crate::cache::SnapshotReader;

/// The number of rows, which fill about 300 leaves.
const ROWS: u32 = 10_000;

fn loaded(cache_pages: usize) -> (World, TreeId, Rows) {
    let world = World::new(cache_pages);
    let tree = world.tree();
    let mut model = Rows::new();
    commit(&world, tree, &mut model, 0..ROWS, &[1; 200]);
    (world, tree, model)
}

fn commit(world: &World, tree: TreeId, model: &mut Rows, rows: impl Iterator<Item = u32>, value: &[u8]) {
    world.commit(&write_numbers(world, tree, model, rows, value)).expect("commit");
}

/// Returns the number of leaves after the background work.
fn settled_leaves(world: &World, tree: TreeId) -> usize {
    while !world.compute.reclaiming_is_done() {
        thread::yield_now();
    }
    let engine = world.compute.engine();
    engine.block_durable(engine.positions.applied()).expect("durable");
    crate::transaction::read::leaves(engine, tree, engine.positions.durable(), &[], usize::MAX).expect("leaves").len()
}

#[test]
fn the_sparse_leaves_of_a_large_deletion_are_packed_in_the_background() {
    let (world, tree, mut model) = loaded(300);
    let full = settled_leaves(&world, tree);
    let old_rows = model.clone();
    let old_reader = world.begin_at(IsolationLevel::RepeatableRead);
    old_reader.begin_statement().expect("statement");
    commit(&world, tree, &mut model, (0..ROWS).filter(|row| row % 20 != 0), &[]);
    let remaining = settled_leaves(&world, tree);
    assert!(remaining <= full / 12, "{remaining} of {full} leaves remain");
    assert_rows(&old_reader, tree, &old_rows);
    check(&world, &[tree], &[&model]);
}

#[test]
fn background_packing_goes_on_behind_a_few_full_leaves() {
    let (world, tree, mut model) = loaded(4000);
    let full = settled_leaves(&world, tree);
    // This small commit leaves its leaves too full to be merged or noted. The second step finds only full leaves.
    commit(&world, tree, &mut model, (0..ROWS).filter(|row| row % 3 != 0 && !(100..240).contains(row)), &[]);
    assert!(settled_leaves(&world, tree) >= full * 9 / 10, "no place is known yet");
    let engine = world.compute.engine();
    engine.sequencer.sparse_leaves.note(tree, Vec::new());
    engine.reclaim.request_packing();
    let remaining = settled_leaves(&world, tree);
    assert!(remaining <= full * 2 / 3, "{remaining} of {full} leaves remain");
    check(&world, &[tree], &[&model]);
}

#[test]
fn a_leaf_is_packed_with_a_sibling_that_was_not_in_memory() {
    let (mut world, tree, mut model) = loaded(300);
    let full = settled_leaves(&world, tree);
    let engine = world.compute.engine();
    let leaves =
        crate::transaction::read::leaves(engine, tree, engine.positions.durable(), &[], usize::MAX).expect("leaves");
    for pair in leaves[10..13].windows(2) {
        world.restart(300);
        let keys = model.range(pair[0].lower.to_vec()..pair[1].lower.to_vec()).skip(1);
        let rows: Vec<u32> = keys.map(|(key, _)| u32::from_be_bytes(key[..].try_into().expect("a number"))).collect();
        commit(&world, tree, &mut model, rows.into_iter(), &[]);
        settled_leaves(&world, tree);
    }
    assert_eq!(settled_leaves(&world, tree), full - 1);
    check(&world, &[tree], &[&model]);
}

#[test]
fn a_whole_tree_is_packed_beside_a_writer() {
    let (world, tree, mut model) = loaded(300);
    let full = settled_leaves(&world, tree);
    commit(&world, tree, &mut model, (0..ROWS).step_by(3), &[]);
    assert!(settled_leaves(&world, tree) >= full - 1, "these leaves are too full for the background");
    let is_done = AtomicBool::new(false);
    let mut passed_leaves = 0;
    thread::scope(|scope| {
        let writer = scope.spawn(|| {
            for round in (0_u32..).take_while(|_| !is_done.load(Ordering::Relaxed)) {
                commit(&world, tree, &mut model, [round * 7919 % ROWS].into_iter(), &[2; 20]);
            }
        });
        let packed = world.begin().pack_tree(tree, &mut |leaves| passed_leaves += leaves);
        is_done.store(true, Ordering::Relaxed);
        writer.join().expect("no panic");
        packed.expect("packed");
    });
    let remaining = settled_leaves(&world, tree);
    assert!(remaining <= full * 4 / 5, "{remaining} of {full} leaves remain");
    assert!(passed_leaves as usize >= full * 9 / 10, "{passed_leaves} of {full} leaves were reported");
    check(&world, &[tree], &[&model]);
}

#[test]
fn a_plan_is_dropped_if_a_commit_has_changed_one_of_its_leaves() {
    let (world, tree, mut model) = loaded(300);
    commit(&world, tree, &mut model, (0..ROWS).step_by(3), &[]);
    settled_leaves(&world, tree);
    let engine = world.compute.engine();
    let at = engine.positions.durable();
    let reader = SnapshotReader::new(engine.cache.clone(), at);
    let step = btree::plan_packing(&reader, tree, &[], 16, Effort::Full).expect("readable");
    commit(&world, tree, &mut model, 100..101, &[2; 200]);
    assert_eq!(engine.sequencer.pack(&step.packing.expect("sparse leaves"), at).expect("no error"), None);
    check(&world, &[tree], &[&model]);
}
