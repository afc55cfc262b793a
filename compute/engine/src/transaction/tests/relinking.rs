//! Commits that change more inner pages than the cache holds.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use alluvium_base::error::Result;
use alluvium_base::store::{Durability, IsolationLevel, StatementOutcome};
use alluvium_base::testing::Sequential;
use alluvium_storage::TreeId;
use bytes::Bytes;

use super::large::{Rows, assert_rows, check};
use super::{World, begin};

/// The end of the row numbers. The multiples of four have rows at first.
const ROWS: u32 = 24_000;
const CACHE_PAGES: usize = 64;

/// Returns a key that its neighbours share for 800 bytes. An inner page then has about ten children, so the tree has about a hundred.
fn key(row: u32) -> Vec<u8> {
    [&(row / 50).to_be_bytes()[..], &[7; 800], &row.to_be_bytes()].concat()
}

/// Writes a value for some rows in one statement. An empty value deletes.
fn write(transaction: &Sequential, tree: TreeId, model: &mut Rows, rows: impl Iterator<Item = u32>, value: &[u8]) {
    transaction.begin_statement().expect("statement");
    for key in rows.map(key) {
        if value.is_empty() {
            transaction.delete(tree, &key).expect("delete");
            model.remove(&key);
        } else {
            transaction.put(tree, &key, Bytes::copy_from_slice(value)).expect("put");
            model.insert(key, value.to_vec());
        }
    }
    transaction.end_statement(StatementOutcome::Keep);
}

/// Commits like [`write`], and checks that the commit was relinked.
fn commit(world: &World, tree: TreeId, model: &mut Rows, rows: impl Iterator<Item = u32>, value: &[u8]) {
    let relinked = || world.compute.engine().relinked_commits.load(Ordering::Relaxed);
    let before = relinked();
    let transaction = world.begin();
    write(&transaction, tree, model, rows, value);
    world.commit(&transaction).expect("commit");
    assert_eq!(relinked(), before + 1);
}

fn loaded() -> (World, TreeId, Rows) {
    let world = World::spilling(CACHE_PAGES, 200_000);
    let tree = world.tree();
    let mut model = Rows::new();
    let transaction = world.begin();
    write(&transaction, tree, &mut model, (0..ROWS).step_by(4), &[1; 1000]);
    world.commit(&transaction).expect("commit");
    (world, tree, model)
}

#[test]
fn every_kind_of_write_is_linked_and_no_page_is_lost() {
    let (mut world, tree, mut model) = loaded();
    let old_rows = model.clone();
    let old_reader = world.begin_at(IsolationLevel::RepeatableRead);
    old_reader.begin_statement().expect("statement");
    // The commits log records, split leaves, add values out of line, and remove them again.
    for (step, value) in [(80, &[2; 1000][..]), (38, &[3; 1500]), (80, &[4; 9000]), (80, &[])] {
        commit(&world, tree, &mut model, (0..ROWS).step_by(step), value);
    }
    assert_rows(&old_reader, tree, &old_rows);
    drop(old_reader);
    // The next primary frees the old pages that this one has left.
    world.restart(CACHE_PAGES);
    check(&world, &[tree], &[&model]);
    commit(&world, tree, &mut model, (0..ROWS).step_by(2), &[]);
    check(&world, &[tree], &[&model]);
}

#[test]
fn the_check_accepts_old_pages_that_are_not_freed_yet() {
    let (world, tree, mut model) = loaded();
    world.compute.engine().reclaim.stop();
    commit(&world, tree, &mut model, (0..ROWS).step_by(38), &[3; 1500]);
    let transaction = world.begin();
    transaction.begin_statement().expect("statement");
    let mut refuse = |problem| panic!("{problem:?}");
    transaction.statement().expect("statement").check_pages(&[tree], true, &mut refuse).expect("the check runs");
}

#[test]
fn small_commits_beside_a_relinked_one_are_kept() {
    let (world, tree, mut model) = loaded();
    let stop = AtomicBool::new(false);
    let written = thread::scope(|scope| {
        let compute = &world.compute;
        let writer = scope.spawn(|| {
            let mut written = Rows::new();
            for round in (0..3000).take_while(|_| !stop.load(Ordering::Relaxed)) {
                let transaction = begin(compute, IsolationLevel::ReadCommitted);
                // The rows are odd, so the large commits write none of them. Many of them split their leaves.
                write(&transaction, tree, &mut written, std::iter::once(round * 7_918 % ROWS + 1), &[9; 1200]);
                compute.block_until_durable(transaction.commit().expect("commit").expect("wrote")).expect("durable");
            }
            written
        });
        for round in 0..3 {
            commit(&world, tree, &mut model, (0..ROWS).step_by(38), &vec![2; 1000 + 200 * round]);
        }
        stop.store(true, Ordering::Relaxed);
        writer.join().expect("no panic")
    });
    model.extend(written);
    check(&world, &[tree], &[&model]);
}

#[test]
fn the_leaves_of_a_tree_are_listed_across_batches() {
    let world = World::spilling(256, 1 << 20);
    let tree = world.tree();
    let transaction = world.begin();
    write(&transaction, tree, &mut Rows::new(), 0..24_000, &[1; 1750]);
    world.commit(&transaction).expect("commit");
    let transaction = world.begin();
    transaction.begin_statement().expect("statement");
    let leaves =
        transaction.statement().expect("statement").leaves(tree).collect::<Result<Vec<_>>>().expect("readable");
    let engine = world.compute.engine();
    let reader = crate::cache::SnapshotReader::new(engine.cache.clone(), engine.positions.durable());
    let expected = alluvium_storage::btree::check_tree(&reader, tree).expect("readable").leaf_pages;
    assert!(expected > 4096 && leaves.is_sorted_by(|one, next| one.lower < next.lower), "{expected} leaves");
    assert_eq!(leaves.len() as u64, expected);
}

#[test]
fn large_commits_share_the_room_for_pinned_inner_pages() {
    let (mut world, tree, mut model) = loaded();
    world.restart(8 * CACHE_PAGES);
    let engine = world.compute.engine().clone();
    let transaction = world.begin();
    write(&transaction, tree, &mut model, (0..ROWS).step_by(38), &[2; 1000]);
    world.commit(&transaction).expect("commit");
    assert_eq!(engine.relinked_commits.load(Ordering::Relaxed), 0, "alone, the commit has room");
    assert_eq!(engine.pinned_inner_pages.swap(4 * CACHE_PAGES, Ordering::Relaxed), 0);
    commit(&world, tree, &mut model, (0..ROWS).step_by(38), &[3; 1000]);
    assert_eq!(engine.pinned_inner_pages.load(Ordering::Relaxed), 4 * CACHE_PAGES);
    check(&world, &[tree], &[&model]);
}
