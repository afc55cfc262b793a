//! The end of trees that were retired beside their writers.

use std::time::{Duration, Instant};

use alluvium_base::store::{Durability, IsolationLevel, TableLockMode, TreeStatus, WaitPolicy};
use alluvium_storage::TreeId;

use super::{World, put, rows};

const TABLE: u64 = 7;

fn retired_tree(world: &World) -> TreeId {
    let tree = world.tree();
    world.put(tree, &[("a", "0")]);
    let transaction = world.begin();
    transaction.retire_tree(tree);
    world.commit(&transaction).expect("commit");
    tree
}

/// Whether a tree is free once all that can be reclaimed has been.
fn is_reclaimed(world: &World, tree: TreeId) -> bool {
    let began = Instant::now();
    while !world.compute.reclaiming_is_done() {
        assert!(began.elapsed() < Duration::from_secs(60), "reclamation does not end");
        std::thread::sleep(Duration::from_millis(5));
    }
    world.runtime.block_on(world.compute.wait_durable(world.compute.positions().0)).expect("durable");
    world.compute.is_freed(tree).expect("a readable root")
}

#[test]
fn an_abandoned_tree_is_freed_after_its_last_writer() {
    let world = World::new(256);
    let tree = retired_tree(&world);
    let earlier = world.begin();
    let cancelled = world.begin();
    let later = world.begin();
    earlier.lock_table(TABLE, TableLockMode::RowExclusive, WaitPolicy::Error).expect("free");
    cancelled.abandon_tree(tree, TABLE);
    cancelled.rollback();
    later.lock_table(TABLE, TableLockMode::RowExclusive, WaitPolicy::Error).expect("not held up");
    assert!(!is_reclaimed(&world, tree));
    put(&earlier, tree, "b", "0");
    world.commit(&earlier).expect("commit");
    assert!(is_reclaimed(&world, tree));
}

#[test]
fn a_tree_that_is_adopted_to_be_dropped_stays_in_older_snapshots() {
    let world = World::new(256);
    let tree = retired_tree(&world);
    let reader = world.begin_at(IsolationLevel::RepeatableRead);
    let dropper = world.begin();
    assert_eq!(rows(&reader, tree).len(), 1);
    dropper.adopt_tree(tree).expect("adopt");
    dropper.drop_tree(tree).expect("drop");
    world.commit(&dropper).expect("commit");
    assert!(is_reclaimed(&world, tree));
    assert_eq!(rows(&reader, tree).len(), 1);
}
