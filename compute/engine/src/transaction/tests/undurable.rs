//! Commits that are read before they are durable.

use std::thread;
use std::time::Duration;

use alluvium_base::error::SqlState;
use alluvium_base::store::{CatalogVersions, Durability, ImmediateRows, IsolationLevel, TableLockMode, WaitPolicy};
use alluvium_base::testing::Sequential;
use alluvium_storage::{Lsn, TreeId};

use super::{World, put, text};
use crate::testing::Fault;

/// A counter at 0, and a log that does not answer.
fn counter(cache_pages: usize) -> (World, TreeId) {
    let world = World::new(cache_pages);
    let tree = world.tree();
    world.put(tree, &[("n", "0")]);
    world.log.hold(true);
    (world, tree)
}

fn read(transaction: &Sequential, tree: TreeId) -> u32 {
    text(transaction.get(tree, b"n").expect("get")).expect("a row").parse().expect("a number")
}

fn locking(world: &World, tree: TreeId) -> Sequential {
    let transaction = world.begin();
    transaction.lock_key(tree, b"n").expect("free");
    transaction
}

fn increment(transaction: &Sequential, tree: TreeId) -> Lsn {
    put(transaction, tree, "n", &(read(transaction, tree) + 1).to_string());
    transaction.commit().expect("commit").expect("wrote")
}

/// Asserts that `work` ends only when the log answers again.
fn waits_for_log(world: &World, work: impl FnOnce() + Send) {
    thread::scope(|scope| {
        let working = scope.spawn(work);
        thread::sleep(Duration::from_millis(50));
        assert!(!working.is_finished());
        world.log.hold(false);
    });
}

#[test]
fn a_hot_row_takes_many_commits_in_one_round_trip() {
    let (world, tree) = counter(1024);
    for _ in 0..20 {
        increment(&locking(&world, tree), tree);
    }
    assert_eq!(read(&world.begin(), tree), 0);
    let other = |value| world.compute.put_immediate(tree, b"other", bytes::Bytes::from_static(value)).expect("put");
    let shown = other(b"1");
    let holder = locking(&world, tree);
    assert_eq!(read(&holder, tree), 20);
    other(b"2");
    assert_eq!(text(holder.get(tree, b"other").expect("get")), Some("1".into()));
    assert_eq!(holder.commit(), Ok(Some(shown)), "it depends on its whole snapshot");
}

#[test]
fn a_reader_of_a_lost_commit_does_not_commit() {
    let (world, tree) = counter(256);
    // A real change of the epoch could be noticed before the commit.
    world.log.fail_next([Fault::Fenced]);
    increment(&locking(&world, tree), tree);
    let holder = locking(&world, tree);
    assert_eq!(read(&holder, tree), 1);
    world.log.hold(false);
    assert_eq!(world.commit(&holder).expect_err("lost").state(), SqlState::TRANSACTION_RESOLUTION_UNKNOWN);
}

#[test]
fn a_snapshot_leaves_its_transaction_only_when_it_is_durable() {
    for exports in [false, true] {
        let (world, tree) = counter(256);
        let lsn = increment(&locking(&world, tree), tree);
        let holder = locking(&world, tree);
        let statement = holder.statement().expect("statement");
        waits_for_log(&world, || {
            assert_eq!(if exports { holder.retain_snapshot() } else { statement.snapshot_lsn() }, Ok(lsn));
        });
    }
}

/// The two larger commits have more keys than are noted one by one.
#[test]
fn a_read_of_the_newest_value_depends_on_its_commit_without_any_lock() {
    for keys in [1, 1_024, 1_025, 20_000] {
        let world = World::new(2048);
        let tree = world.tree();
        let other_tree = world.tree();
        let writer = world.begin();
        (0..keys).for_each(|key| put(&writer, tree, &key.to_string(), "new"));
        let reader = world.begin();
        let dependencies = &reader.interrupt().dependencies;
        let lsn = writer.commit().expect("commit").expect("wrote");

        assert_eq!(reader.get_latest(other_tree, b"0"), Ok(None));
        assert!(dependencies.required() < lsn, "{keys} keys: the read of another tree depends on the commit");
        assert_eq!(text(reader.get_latest(tree, b"0").expect("get")), Some("new".into()));
        assert_eq!((dependencies.required(), dependencies.snapshot_floor()), (lsn, lsn), "{keys} keys");
    }
}

#[test]
fn a_read_outside_a_transaction_waits_for_the_commit_that_it_finds() {
    let (world, tree) = counter(256);
    increment(&world.begin(), tree);
    assert_eq!(world.compute.get_newest(tree, b"other"), Ok(None));
    waits_for_log(&world, || assert_eq!(text(world.compute.get_newest(tree, b"n").expect("get")), Some("1".into())));
}

#[test]
fn a_plain_query_reads_nothing_undurable() {
    let (world, tree) = counter(256);
    let writer = world.begin();
    let query = world.begin();
    writer.lock_table(7, TableLockMode::AccessExclusive, WaitPolicy::Block).expect("free");
    increment(&writer, tree);
    query.lock_table(7, TableLockMode::AccessShare, WaitPolicy::Block).expect("free");
    waits_for_log(&world, || assert_eq!(read(&query, tree), 1));
}

#[test]
fn undurable_versions_take_a_bounded_part_of_the_cache() {
    let (world, tree) = counter(64);
    waits_for_log(&world, || {
        for _ in 0..12 {
            increment(&locking(&world, tree), tree);
        }
    });
    assert_eq!(read(&locking(&world, tree), tree), 12);
}

/// Commits a row asynchronously, and returns whether it is visible at once.
fn is_shown(world: &World, tree: TreeId, value: &str) -> bool {
    let transaction = world.begin();
    transaction.allow_asynchronous_commit();
    put(&transaction, tree, "n", value);
    transaction.commit().expect("commit").expect("wrote") <= world.compute.visible_lsn()
}

#[test]
fn an_asynchronous_commit_is_visible_but_exposes_no_synchronous_one() {
    let (world, tree) = counter(256);
    assert!(is_shown(&world, tree, "1"));
    increment(&world.begin(), tree);
    assert!(!is_shown(&world, tree, "3"));
    let query = world.begin();
    assert_eq!((read(&query, tree), query.commit()), (1, Ok(None)));
}

#[test]
fn the_asynchronous_tail_is_bounded() {
    let (world, tree) = counter(8192);
    assert!(is_shown(&world, tree, "1"));
    assert!(!["a", "b", "c", "d", "e", "f"].iter().all(|fill| is_shown(&world, tree, &fill.repeat(200_000))), "bytes");

    let (world, tree) = counter(64);
    assert!(!(0..12).all(|_| is_shown(&world, tree, "1")), "page versions");

    let (world, tree) = counter(8192);
    let is_shown_later = |_| {
        thread::sleep(Duration::from_millis(50));
        is_shown(&world, tree, "1")
    };
    assert!(!(0..100).all(is_shown_later), "time");

    let (world, _) = counter(256);
    assert!(!is_shown(&world, world.compute.catalog_tree(), "1"), "the catalog");
}

#[test]
fn the_wait_for_a_safe_snapshot_ends_when_the_primary_is_fenced() {
    let world = World::new(256);
    let tree = world.tree();
    let [open, writer, reader] = [IsolationLevel::Serializable; 3].map(|level| world.begin_at(level));
    put(&open, tree, "a", "1");
    put(&writer, tree, "b", "1");
    world.commit(&writer).expect("commit");
    world.compute.engine().shipper.fenced();
    reader.set_read_only(true);
    assert!(reader.take_safe_snapshot(Lsn::ZERO, None).is_err());
}

#[test]
fn a_load_is_awaited_by_its_first_reader_and_not_by_its_writer() {
    let world = World::new(256);
    let transaction = world.begin();
    transaction.begin_statement().expect("statement");
    world.log.hold(true);
    let trees = [(); 3].map(|()| {
        let tree = transaction.create_tree().expect("create");
        let mut loader = transaction.bulk_load(tree).expect("load");
        loader.push(b"a", b"1").expect("push");
        loader.finish().expect("the log is not needed yet");
        tree
    });
    transaction.end_statement(alluvium_base::store::StatementOutcome::Keep);
    let positions = &world.compute.engine().positions;
    let loaded = positions.applied();
    assert!(positions.durable() < loaded);
    world.log.hold(false);
    transaction.begin_statement().expect("statement");
    assert!(positions.durable() >= loaded);
    for tree in trees {
        assert_eq!(super::rows(&transaction, tree), [("a".to_owned(), "1".to_owned())]);
    }
}
