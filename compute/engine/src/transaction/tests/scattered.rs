//! Commits that change a few rows in each of more leaves than the cache holds.

use std::thread;
use std::time::Duration;

use alluvium_base::store::{Durability, IsolationLevel};
use alluvium_storage::TreeId;

use super::World;
use super::large::{Rows, assert_rows, check, write_numbers};
use crate::cache::SnapshotReader;

/// The end of the keys. The even ones have rows, which fill about 300 leaves.
const KEYS: u32 = 20_000;

/// Returns a tree of twice the size of the cache, with its rows.
fn loaded() -> (World, TreeId, Rows) {
    let world = World::new(150);
    let tree = world.tree();
    let mut model = Rows::new();
    logged_bytes(&world, tree, &mut model, (0..KEYS).step_by(2), &[1; 200]);
    (world, tree, model)
}

/// Commits a value for some keys, and returns the bytes of log. An empty value deletes.
fn logged_bytes(world: &World, tree: TreeId, model: &mut Rows, keys: impl Iterator<Item = u32>, value: &[u8]) -> u64 {
    let positions = &world.compute.engine().positions;
    let before = positions.applied();
    world.commit(&write_numbers(world, tree, model, keys, value)).expect("commit");
    positions.applied().since(before)
}

#[test]
fn the_log_of_a_row_does_not_grow_with_its_commit() {
    let (world, tree, mut model) = loaded();
    let old_rows = model.clone();
    let old_reader = world.begin_at(IsolationLevel::RepeatableRead);
    old_reader.begin_statement().expect("statement");
    for rows in [10, 100, 500, 2500] {
        for (value, most_bytes) in [(&[2; 30][..], 45), (&[3; 31], 45), (&[], 10)] {
            let keys = (1..KEYS).step_by((KEYS / rows) as usize);
            let bytes = logged_bytes(&world, tree, &mut model, keys, value) / u64::from(rows);
            assert!(bytes <= most_bytes, "each of {rows} values of {} bytes has logged {bytes}", value.len());
        }
    }
    logged_bytes(&world, tree, &mut model, (1..KEYS).step_by(40), &[4; 30]);
    assert_rows(&old_reader, tree, &old_rows);
    check(&world, &[tree], &[&model]);
}

#[test]
fn values_out_of_line_do_not_make_their_leaves_logged() {
    let (world, tree, mut model) = loaded();
    for value in [&[2; 3000][..], &[3; 3000], &[]] {
        let bytes = logged_bytes(&world, tree, &mut model, (0..KEYS).step_by(50), value) / 400;
        assert!(bytes <= value.len() as u64 + 100, "{bytes} bytes for a value of {}", value.len());
    }
    check(&world, &[tree], &[&model]);
}

#[test]
fn leaves_beyond_the_budget_for_records_are_rebuilt() {
    let (world, tree, mut model) = loaded();
    // The records would take 0.7 MB, the budget is 0.3 MB, and all leaves take 2.1 MB.
    let bytes = logged_bytes(&world, tree, &mut model, (0..KEYS).step_by(6), &[2; 200]);
    assert!((1_200_000..2_000_000).contains(&bytes), "{bytes} bytes");
    check(&world, &[tree], &[&model]);
}

#[test]
fn the_only_remaining_leaf_keeps_its_records() {
    let (world, tree, mut model) = loaded();
    logged_bytes(&world, tree, &mut model, (0..KEYS - 4).step_by(2), &[]);
    check(&world, &[tree], &[&model]);
    logged_bytes(&world, tree, &mut model, KEYS - 4..KEYS, &[]);
    check(&world, &[tree], &[&model]);
}

#[test]
fn a_leaf_that_is_only_in_the_log_is_fetched_once_it_is_durable() {
    let (world, tree, mut model) = loaded();
    let large = write_numbers(&world, tree, &mut model, (1..KEYS).step_by(40), &[2; 30]);
    let small = write_numbers(&world, tree, &mut model, (3..KEYS).step_by(1000), &[3; 30]);
    world.log.hold(true);
    let lsn = large.commit().expect("commit").expect("wrote");
    let cache = world.compute.engine().cache.clone();
    while world.compute.engine().positions.sealed() < lsn {
        thread::yield_now();
    }
    let reading = thread::spawn(move || {
        let reader = SnapshotReader::new(cache, lsn);
        let has = |key: u32| alluvium_storage::btree::get(&reader, tree, &key.to_be_bytes()).expect("get").is_some();
        (1..KEYS).step_by(1000).all(has)
    });
    let transaction = small.statement().expect("statement").transaction().clone();
    let writing = thread::spawn(move || transaction.commit());
    // The page server of these tests has the records already, and would answer.
    thread::sleep(Duration::from_millis(100));
    assert!(!reading.is_finished() && !writing.is_finished());
    world.log.hold(false);
    assert!(reading.join().expect("no panic"));
    let lsn = writing.join().expect("no panic").expect("commit").expect("wrote");
    world.compute.block_until_durable(lsn).expect("durable");
    check(&world, &[tree], &[&model]);
}

#[test]
fn a_replica_stays_within_its_cache_when_one_commit_changes_all_its_pages() {
    let (world, tree, mut model) = loaded();
    let config = crate::ComputeConfig { memory_bytes: 3 * world.config.memory_bytes, ..world.config.clone() };
    let replica = crate::Compute::follow(config, world.log.clone(), world.pages.clone(), crate::testing::always_open());
    let replica = world.runtime.block_on(replica).expect("a replica");
    let assert_replica = |model: &Rows| {
        let transaction = super::begin(&replica, IsolationLevel::ReadCommitted);
        transaction.begin_statement().expect("statement");
        assert_rows(&transaction, tree, model);
    };
    assert_replica(&model);
    logged_bytes(&world, tree, &mut model, (1..KEYS).step_by(40), &[2; 30]);
    replica.block_until_durable(world.compute.durable_lsn()).expect("the replica follows");
    assert_replica(&model);
    let cache = &replica.engine().cache;
    // Frames are touched 256 at a time.
    assert!(cache.touched_frames() <= cache.capacity_pages() + 256, "{} frames have been used", cache.touched_frames());
}
