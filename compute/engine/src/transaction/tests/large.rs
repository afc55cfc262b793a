//! Transactions that exceed memory: in writes, in pages, in the length of a value.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use alluvium_base::store::{
    Direction, Durability, IsolationLevel, KeyRange, RowLockMode, StatementOutcome, TreeStatus, WaitPolicy,
};
use alluvium_base::testing::Sequential;
use alluvium_storage::{TreeId, btree};
use bytes::Bytes;

use super::{World, begin};
use crate::transaction::locks::ROW_LOCKS;

pub(super) type Rows = BTreeMap<Vec<u8>, Vec<u8>>;

fn key(row: u32) -> Vec<u8> {
    // Neighbours are written far apart in time.
    row.wrapping_mul(2_654_435_761).to_be_bytes().to_vec()
}

/// One statement of its own.
fn statement(transaction: &Sequential, outcome: StatementOutcome, work: impl FnOnce()) {
    transaction.begin_statement().expect("statement");
    work();
    transaction.end_statement(outcome);
}

fn put(transaction: &Sequential, tree: TreeId, model: &mut Rows, row: u32, value: Vec<u8>) {
    transaction.put(tree, &key(row), Bytes::from(value.clone())).expect("put");
    model.insert(key(row), value);
}

fn contents(transaction: &Sequential, tree: TreeId) -> Rows {
    let mut cursor = transaction.scan(tree, KeyRange::ALL, Direction::Forward).expect("scan");
    let mut rows = Rows::new();
    while cursor.advance().expect("advance") {
        rows.insert(cursor.key().to_vec(), cursor.value().to_vec());
    }
    rows
}

#[track_caller]
pub(super) fn assert_rows(transaction: &Sequential, tree: TreeId, expected: &Rows) {
    let found = contents(transaction, tree);
    assert!(found == *expected, "{} rows instead of {}, or others", found.len(), expected.len());
}

/// Rows, structure, page numbers, and every page against the log replayed.
pub(super) fn check(world: &World, trees: &[TreeId], models: &[&Rows]) {
    let transaction = world.begin();
    transaction.begin_statement().expect("statement");
    trees.iter().zip(models).for_each(|(tree, model)| assert_rows(&transaction, *tree, model));
    while !world.compute.reclaiming_is_done() {
        thread::yield_now();
    }
    let engine = world.compute.engine();
    engine.block_durable(engine.positions.applied()).expect("durable");
    let mut problems = Vec::new();
    let mut add = |problem| {
        problems.push(problem);
        Ok(())
    };
    transaction.begin_statement().expect("statement");
    transaction.statement().expect("statement").check_pages(trees, true, &mut add).expect("the check runs");
    assert_eq!(problems, []);
    let reader = crate::cache::SnapshotReader::new(engine.cache.clone(), engine.positions.durable());
    for (number, expected) in alluvium_storage::testing::replay(&world.log.bytes()) {
        let cached = btree::PageReader::page(&reader, number).expect("page");
        assert_eq!(cached.bytes(), expected.bytes(), "page {number}");
    }
}

#[test]
fn a_transaction_many_times_the_cache_commits_whole() {
    // 120 pages are a megabyte.
    let world = World::spilling(120, 20_000);
    let tree = world.tree();
    let other = world.tree();
    let mut model = Rows::new();
    let mut small = Rows::new();
    let transaction = world.begin();
    for part in 0..4_u32 {
        statement(&transaction, StatementOutcome::Keep, || {
            (0..5000).for_each(|row| put(&transaction, tree, &mut model, part * 5000 + row, vec![1; 100]));
            put(&transaction, other, &mut small, part, vec![2; 10]);
        });
    }
    statement(&transaction, StatementOutcome::Discard, || {
        (0..9000).for_each(|row| put(&transaction, tree, &mut Rows::new(), row, vec![9; 100]));
    });
    transaction.begin_statement().expect("statement");
    assert_rows(&transaction, tree, &model);
    let reader = world.begin_at(IsolationLevel::RepeatableRead);
    reader.begin_statement().expect("statement");
    world.commit(&transaction).expect("commit");
    assert_rows(&reader, tree, &Rows::new());
    check(&world, &[tree, other], &[&model, &small]);

    // All rows change and grow, a tenth of them goes; an older snapshot goes on reading the old ones.
    let reader = world.begin_at(IsolationLevel::RepeatableRead);
    reader.begin_statement().expect("statement");
    let before = model.clone();
    let transaction = world.begin();
    statement(&transaction, StatementOutcome::Keep, || {
        for row in 0..20_000 {
            if row % 10 == 3 {
                transaction.delete(tree, &key(row)).expect("delete");
                model.remove(&key(row));
            } else {
                put(&transaction, tree, &mut model, row, vec![3; 130]);
            }
        }
    });
    world.commit(&transaction).expect("commit");
    assert_rows(&reader, tree, &before);
    check(&world, &[tree, other], &[&model, &small]);

    // A rollback of the same leaves nothing.
    let transaction = world.begin();
    statement(&transaction, StatementOutcome::Keep, || {
        (0..20_000).for_each(|row| put(&transaction, tree, &mut Rows::new(), row, vec![4; 100]));
    });
    transaction.rollback();
    check(&world, &[tree, other], &[&model, &small]);

    // Everything goes.
    let transaction = world.begin();
    statement(&transaction, StatementOutcome::Keep, || {
        model.keys().for_each(|key| transaction.delete(tree, key).expect("delete"));
    });
    world.commit(&transaction).expect("commit");
    check(&world, &[tree, other], &[&Rows::new(), &small]);
}

#[test]
fn a_commit_that_fits_in_writes_but_not_in_pages_goes_through() {
    let world = World::new(150);
    let tree = world.tree();
    let mut model = Rows::new();
    for part in 0..20_u32 {
        let transaction = world.begin();
        statement(&transaction, StatementOutcome::Keep, || {
            (0..500).for_each(|row| put(&transaction, tree, &mut model, part * 500 + row, vec![1; 700]));
        });
        world.commit(&transaction).expect("commit");
    }
    // A thousand leaves, one row of each.
    let transaction = world.begin();
    statement(&transaction, StatementOutcome::Keep, || {
        (0..10_000).step_by(7).for_each(|row| put(&transaction, tree, &mut model, row, vec![2; 710]));
    });
    world.commit(&transaction).expect("commit");
    check(&world, &[tree], &[&model]);
}

#[test]
fn leaves_that_others_change_meanwhile_are_done_again() {
    let world = World::spilling(2000, 50_000);
    let tree = world.tree();
    let mut model = Rows::new();
    let transaction = world.begin();
    statement(&transaction, StatementOutcome::Keep, || {
        (0..6000).for_each(|row| put(&transaction, tree, &mut model, row, vec![0; 100]));
    });
    world.commit(&transaction).expect("commit");
    let stop = Arc::new(AtomicBool::new(false));
    // Small commits all over the tree, on rows of their own: odd ones, and new ones.
    let writers: Vec<_> = (0..2_u32)
        .map(|number| {
            let compute = world.compute.clone();
            let stop = stop.clone();
            thread::spawn(move || {
                let mut written = Rows::new();
                let mut round = 0_u32;
                while !stop.load(Ordering::Relaxed) {
                    let transaction = begin(&compute, IsolationLevel::ReadCommitted);
                    for step in 0..5 {
                        let row = (round * 5 + step) * 26 % 6000 + 1 + number * 2;
                        let row =
                            if step == 4 { 100_000 + number * 100_000 + round } else { row / 4 * 4 + 1 + number * 2 };
                        transaction
                            .lock_row(tree, &key(row), RowLockMode::Exclusive, WaitPolicy::Block)
                            .expect("no cycle");
                        let value = vec![10 + number as u8; 50 + (round % 120) as usize];
                        transaction.put(tree, &key(row), Bytes::from(value.clone())).expect("put");
                        written.insert(key(row), value);
                    }
                    let lsn = transaction.commit().expect("commit").expect("wrote");
                    compute.block_until_durable(lsn).expect("durable");
                    round += 1;
                }
                written
            })
        })
        .collect();
    // Large ones on the even rows.
    for round in 0..6_u8 {
        let transaction = world.begin();
        statement(&transaction, StatementOutcome::Keep, || {
            for row in (0..6000).step_by(2) {
                transaction.lock_row(tree, &key(row), RowLockMode::Exclusive, WaitPolicy::Block).expect("no cycle");
                put(&transaction, tree, &mut model, row, vec![100 + round; 100 + usize::from(round)]);
            }
        });
        world.commit(&transaction).expect("commit");
    }
    stop.store(true, Ordering::Relaxed);
    for writer in writers {
        model.extend(writer.join().expect("no panic"));
    }
    check(&world, &[tree], &[&model]);
}

#[test]
fn long_values_are_written_outside_the_sequencer() {
    let mut world = World::new(600);
    let tree = world.tree();
    let mut model = Rows::new();
    // Values longer than the cache, put, replaced by others, by short ones, and deleted.
    for (round, bytes) in [(1_u8, 9 << 20), (2, 6 << 20), (3, 10), (4, 7 << 20)] {
        let transaction = world.begin();
        statement(&transaction, StatementOutcome::Keep, || {
            put(&transaction, tree, &mut model, 1, vec![round; bytes]);
            put(&transaction, tree, &mut model, u32::from(round), vec![round; bytes / 2]);
        });
        world.commit(&transaction).expect("commit");
        check(&world, &[tree], &[&model]);
    }
    world.restart(600);
    let transaction = world.begin();
    statement(&transaction, StatementOutcome::Keep, || {
        for row in [1, 2, 4] {
            transaction.delete(tree, &key(row)).expect("delete");
            model.remove(&key(row));
        }
    });
    world.commit(&transaction).expect("commit");
    check(&world, &[tree], &[&model]);
}

#[test]
fn a_limit_on_disk_is_told_and_leaves_nothing() {
    let mut world = World::spilling(300, 10_000);
    world.config.spill_bound = crate::SpillBound::Total(300_000);
    world.restart(300);
    let tree = world.tree();
    let transaction = world.begin();
    transaction.begin_statement().expect("statement");
    let value = Bytes::from(vec![1; 100]);
    let error = (0..10_000).find_map(|row| transaction.put(tree, &key(row), value.clone()).err());
    let error = error.expect("ten thousand rows are more than fit");
    assert_eq!((error.code(), error.message()), ("54000", "transaction is too large"));
    assert!(error.fields().detail.is_some() && error.fields().hint.is_some());
    transaction.end_statement(StatementOutcome::Discard);
    // The transaction goes on without the statement.
    let mut model = Rows::new();
    statement(&transaction, StatementOutcome::Keep, || put(&transaction, tree, &mut model, 7, vec![1; 10]));
    world.commit(&transaction).expect("commit");
    check(&world, &[tree], &[&model]);
}

#[test]
fn a_large_commit_that_is_cancelled_gives_its_pages_back() {
    let world = World::spilling(300, 10_000);
    let tree = world.tree();
    let transaction = world.begin();
    statement(&transaction, StatementOutcome::Keep, || {
        (0..10_000).for_each(|row| put(&transaction, tree, &mut Rows::new(), row, vec![1; 100]));
    });
    let interrupt = transaction.interrupt().clone();
    let canceller = thread::spawn(move || {
        thread::sleep(std::time::Duration::from_millis(30));
        interrupt.raise(alluvium_base::store::InterruptReason::UserCancel);
    });
    let outcome = world.commit(&transaction);
    canceller.join().expect("no panic");
    if outcome.is_ok() {
        // It was through before: all of it is there.
        return;
    }
    drop(transaction);
    check(&world, &[tree], &[&Rows::new()]);
    let reader = world.begin();
    reader.begin_statement().expect("statement");
    assert_rows(&reader, tree, &Rows::new());
}

#[test]
fn committed_rows_are_counted_however_they_were_written() {
    let world = World::spilling(1024, 64 << 10);
    let tree = world.tree();
    let transaction = world.begin();
    world.put(tree, &[("a", "1"), ("b", "2")]);
    let loaded = transaction.create_tree().expect("create");
    let mut loader = transaction.bulk_load(loaded).expect("load");
    loader.push(b"a", b"1").expect("push");
    loader.finish().expect("finish");
    statement(&transaction, StatementOutcome::Keep, || {
        (0..3000).for_each(|row| put(&transaction, tree, &mut Rows::new(), row, vec![0; 100]));
    });
    let counts = || [tree, loaded].map(|tree| world.compute.written_rows(tree));
    assert_eq!(counts(), [2, 0]);
    world.commit(&transaction).expect("commit");
    assert_eq!(counts(), [3002, 1]);
    let dropping = world.begin();
    dropping.drop_tree(tree).expect("drop");
    world.commit(&dropping).expect("commit");
    assert_eq!(counts(), [0, 1]);
}

#[test]
fn row_locks_beyond_the_bound_leave_memory() {
    let world = World::spilling(300, 1 << 20);
    let tree = world.tree();
    let large = world.begin();
    let small = world.begin();
    let lock = |rows: std::ops::Range<u32>| rows.for_each(|row| large.lock_key(tree, &key(row)).expect("free"));
    let is_free = |row| small.lock_row(tree, &key(row), RowLockMode::KeyShare, WaitPolicy::Error).is_ok();
    let bound = ROW_LOCKS as u32;
    lock(0..10);
    let savepoint = large.savepoint();
    lock(10..bound + 1);
    assert_eq!(world.compute.engine().locks.len(), 1);
    assert_eq!([9, 10, bound, bound + 1].map(is_free), [false, false, false, true]);
    large.rollback_to(savepoint);
    assert_eq!([9, 10, bound].map(is_free), [false, true, true]);
    large.rollback();
    assert!(is_free(9));
}

/// Writes the rows of some numbers in a new transaction; an empty value deletes them.
pub(super) fn write_numbers(
    world: &World,
    tree: TreeId,
    model: &mut Rows,
    rows: impl Iterator<Item = u32>,
    value: &[u8],
) -> Sequential {
    let transaction = world.begin();
    statement(&transaction, StatementOutcome::Keep, || {
        for key in rows.map(u32::to_be_bytes) {
            if value.is_empty() {
                transaction.delete(tree, &key).expect("delete");
                model.remove(&key[..]);
            } else {
                transaction.put(tree, &key, Bytes::copy_from_slice(value)).expect("put");
                model.insert(key.to_vec(), value.to_vec());
            }
        }
    });
    transaction
}

/// Commits `small` after `large` has read its first leaves, and before it can attach them: its pages exceed what may be undurable.
fn commit_during(world: &World, large: &Sequential, small: &Sequential) {
    let positions = &world.compute.engine().positions;
    let before = positions.applied();
    world.log.hold(true);
    let large = large.statement().expect("statement").transaction().clone();
    let committing = thread::spawn(move || large.commit());
    while positions.applied().since(before) < 100_000 {
        thread::yield_now();
    }
    let first = small.commit().expect("commit").expect("wrote");
    world.log.hold(false);
    let second = committing.join().expect("no panic").expect("commit").expect("wrote");
    assert!(first < second);
    world.compute.block_until_durable(second).expect("durable");
}

#[test]
fn a_load_is_not_written_again_for_rows_that_others_insert_into_its_range() {
    let world = World::spilling(1000, 200_000);
    let tree = world.tree();
    let mut model = Rows::new();
    let large = write_numbers(&world, tree, &mut model, (2..20_000).step_by(2), &[1; 400]);
    let small = write_numbers(&world, tree, &mut model, [1, 7001, 7003, 30_001].into_iter(), &[2; 400]);
    commit_during(&world, &large, &small);
    check(&world, &[tree], &[&model]);
    assert!(world.log.bytes().len() < 6_000_000, "{} bytes of log for 4 MB", world.log.bytes().len());
}

#[test]
fn a_load_into_an_empty_tree_may_have_more_separators_than_the_cache_holds() {
    let world = World::spilling(256, 1 << 20);
    let tree = world.tree();
    let mut model = Rows::new();
    let load = world.begin();
    let reader = world.begin_at(IsolationLevel::RepeatableRead);
    statement(&load, StatementOutcome::Keep, || {
        for row in 0..8000_u32 {
            // Pairs differ early, which defeats prefix compression; the keys of a pair differ only at their end.
            let key = [&(row / 2).to_be_bytes()[..], &[0; 2000], &[row as u8]].concat();
            load.put(tree, &key, Bytes::new()).expect("put");
            model.insert(key, Vec::new());
        }
    });
    statement(&reader, StatementOutcome::Keep, || assert_rows(&reader, tree, &Rows::new()));
    world.commit(&load).expect("commit");
    statement(&reader, StatementOutcome::Keep, || assert_rows(&reader, tree, &Rows::new()));
    reader.rollback();
    check(&world, &[tree], &[&model]);
}

#[test]
fn a_load_into_an_empty_tree_keeps_the_rows_that_arrive_during_its_commit() {
    let world = World::spilling(400, 200_000);
    let tree = world.tree();
    let mut model = Rows::new();
    let large = write_numbers(&world, tree, &mut model, (2..20_000).step_by(2), &[1; 400]);
    let small = write_numbers(&world, tree, &mut model, [1, 7001].into_iter(), &[2; 400]);
    commit_during(&world, &large, &small);
    check(&world, &[tree], &[&model]);
}

#[test]
fn leaves_that_merge_meanwhile_are_replaced_once() {
    let world = World::spilling(1000, 200_000);
    let tree = world.tree();
    let mut model = Rows::new();
    let others = || (1..20_000).step_by(100);
    world.commit(&write_numbers(&world, tree, &mut model, others(), &[1; 400])).expect("commit");
    let large = write_numbers(&world, tree, &mut model, (0..20_000).step_by(2), &[2; 400]);
    let small = write_numbers(&world, tree, &mut model, others().skip(40), &[]);
    commit_during(&world, &large, &small);
    check(&world, &[tree], &[&model]);
}

#[test]
fn a_pause_holds_up_only_the_commits_to_its_trees() {
    let world = World::new(300);
    let tree = world.tree();
    let other = world.tree();
    let compute = world.compute.clone();
    let pause = world.compute.engine().commit_pauses.begin(&Default::default(), vec![tree]).expect("open");
    let paused = thread::spawn(move || {
        let transaction = begin(&compute, IsolationLevel::ReadCommitted);
        put(&transaction, tree, &mut Rows::new(), 1, vec![1]);
        transaction.commit()
    });
    world.put(other, &[("a", "1")]);
    thread::sleep(std::time::Duration::from_millis(50));
    assert!(!paused.is_finished());
    drop(pause);
    assert!(paused.join().expect("no panic").is_ok());
}

#[test]
fn a_deletion_of_megabytes_of_keys_merges_its_leaves() {
    let world = World::spilling(8192, 32 << 20);
    let tree = world.tree();
    let long_key = |row: u32| row.to_be_bytes().repeat(100);
    let leaves_after = |transaction: &Sequential| {
        world.commit(transaction).expect("commit");
        let engine = world.compute.engine();
        crate::transaction::read::leaves(engine, tree, engine.positions.durable(), &[], usize::MAX)
            .expect("leaves")
            .len()
    };
    let loading = world.begin();
    statement(&loading, StatementOutcome::Keep, || {
        (0..12_000).for_each(|row| loading.put(tree, &long_key(row), Bytes::new()).expect("put"));
    });
    let full = leaves_after(&loading);
    // The deleted keys take 4.5 MB, and each leaf keeps a row.
    let deleting = world.begin();
    statement(&deleting, StatementOutcome::Keep, || {
        (0..12_000).filter(|row| row % 16 != 0).for_each(|row| deleting.delete(tree, &long_key(row)).expect("delete"));
    });
    let remaining = leaves_after(&deleting);
    assert!(remaining < full / 2, "{remaining} of {full} leaves remain");
}

/// Commits many writes beside a small commit that changes some of their leaves, and checks that no leaf is rebuilt twice.
fn commit_beside(large_rows: impl Iterator<Item = u32>, large_value: &[u8], small_rows: &[u32], small_value: &[u8]) {
    let world = World::spilling(1000, 200_000);
    let tree = world.tree();
    let mut model = Rows::new();
    world.commit(&write_numbers(&world, tree, &mut model, (0..4000).step_by(10), &[1; 400])).expect("commit");
    let large = write_numbers(&world, tree, &mut model, large_rows, large_value);
    // These rows make the large commit wait for the log.
    statement(&large, StatementOutcome::Keep, || {
        for key in (100_000..110_000_u32).map(u32::to_be_bytes) {
            large.put(tree, &key, Bytes::from(vec![2; 400])).expect("put");
            model.insert(key.to_vec(), vec![2; 400]);
        }
    });
    let small = write_numbers(&world, tree, &mut model, small_rows.iter().copied(), small_value);
    commit_during(&world, &large, &small);
    check(&world, &[tree], &[&model]);
    assert_eq!(world.compute.engine().rebuilding_rounds.load(Ordering::Relaxed), 0);
}

#[test]
fn the_writes_to_a_few_changed_leaves_are_applied_without_another_round() {
    // The changed leaves split.
    commit_beside((1..3000).step_by(5), &[2; 400], &[3, 1003, 2003], &[3; 400]);
    // A changed leaf becomes nearly empty, between leaves that are changed by records and could take its rows.
    let thinned =
        (0..3000).step_by(10).filter(|row| if (1000..1200).contains(row) { row % 100 != 0 } else { row % 20 == 0 });
    commit_beside(thinned, &[], &[1051, 1151], &[3; 10]);
    // The small commit removes whole leaves, so that their keys belong to an unchanged neighbour.
    commit_beside((1..3000).step_by(50), &[2; 10], &Vec::from_iter((1000..1600).step_by(10)), &[]);
}

#[test]
fn a_commit_may_replace_the_leaves_below_a_fifth_of_the_cache_in_inner_pages() {
    let world = World::spilling(500, 1 << 20);
    let tree = world.tree();
    let mut model = Rows::new();
    // The keys of a group differ only at their end. So separators are long, and 700 leaves have about 90 parents.
    let long_key = |row: u32| [&(row / 7).to_be_bytes()[..], &[0; 900], &row.to_be_bytes()].concat();
    for round in 1..=2 {
        let transaction = world.begin();
        statement(&transaction, StatementOutcome::Keep, || {
            for row in 0..3500 {
                transaction.put(tree, &long_key(row), Bytes::from(vec![round; 1000])).expect("put");
                model.insert(long_key(row), vec![round; 1000]);
            }
        });
        world.commit(&transaction).expect("commit");
    }
    check(&world, &[tree], &[&model]);
}
