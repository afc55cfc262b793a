//! SERIALIZABLE: which concurrent writes refuse a commit, and which do not; safe snapshots; turns.

use std::cell::RefCell;
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use alluvium_base::error::{Result, SqlState};
use alluvium_base::store::{
    Direction, Durability, Interrupt, IsolationLevel, KeyRange, RowLockMode, StatementOutcome, Store,
    TransactionOptions, WaitPolicy,
};
use alluvium_base::testing::Sequential;
use alluvium_storage::{Lsn, TreeId};
use bytes::Bytes;

use super::{World, begin, put, rows};
use crate::Compute;

/// Whether a serializable transaction that has read and written commits after another, at `level`, has missed its write and
/// written `key`.
fn commits(world: &World, read: impl Fn(&Sequential, TreeId), level: IsolationLevel, key: &str, rows: usize) -> bool {
    let tree = world.tree();
    world.put(tree, &[("b", "0"), ("d", "0"), ("f", "0")]);
    let reader = world.begin_at(IsolationLevel::Serializable);
    let writer = world.begin_at(level);
    reader.begin_statement().expect("statement");
    read(&reader, tree);
    (0..rows).for_each(|row| put(&reader, tree, &format!("own {row:06}"), &"x".repeat(100)));
    reader.end_statement(StatementOutcome::Keep);
    writer.begin_statement().expect("statement");
    writer.get(tree, b"own 000000").expect("get");
    put(&writer, tree, key, "1");
    writer.end_statement(StatementOutcome::Keep);
    world.commit(&writer).expect("the first to commit");
    let outcome = world.commit(&reader);
    assert!(outcome.as_ref().err().is_none_or(|error| error.state() == SqlState::SERIALIZATION_FAILURE), "{outcome:?}");
    let check = world.begin();
    check.begin_statement().expect("statement");
    assert_eq!(check.get(tree, b"own 000000").expect("get").is_some(), rows > 0 && outcome.is_ok());
    outcome.is_ok()
}

/// A scan of `a` to `g` that stops after some rows.
fn scan(direction: Direction, rows: usize) -> impl Fn(&Sequential, TreeId) {
    move |transaction, tree| {
        let range = KeyRange { lower: Bound::Included(Bytes::from("a")), upper: Bound::Excluded(Bytes::from("g")) };
        let mut cursor = transaction.scan(tree, range, direction).expect("scan");
        (0..rows).for_each(|_| _ = cursor.advance().expect("advance"));
    }
}

#[test]
fn pivots_are_refused_when_what_they_read_has_changed() {
    let world = World::new(256);
    let level = IsolationLevel::Serializable;
    let get = |key: &'static str| move |reader: &Sequential, tree| _ = reader.get(tree, key.as_bytes()).expect("get");
    assert!(!commits(&world, get("b"), level, "b", 1), "write skew");
    assert!(!commits(&world, get("c"), level, "c", 1), "a key that was absent");
    assert!(commits(&world, get("b"), level, "d", 1), "another key");
    assert!(commits(&world, get("b"), level, "b", 0), "a reader is never refused");
    assert!(commits(&world, get("b"), IsolationLevel::RepeatableRead, "b", 1), "a writer at a lower level");
    assert!(!commits(&world, scan(Direction::Forward, 4), level, "ff", 1), "a phantom");
    assert!(commits(&world, scan(Direction::Forward, 4), level, "g", 1), "outside the range");
    assert!(!commits(&world, scan(Direction::Forward, 2), level, "d", 1));
    assert!(commits(&world, scan(Direction::Forward, 2), level, "e", 1), "beyond a LIMIT");
    assert!(!commits(&world, scan(Direction::Backward, 2), level, "d", 1));
    assert!(commits(&world, scan(Direction::Backward, 2), level, "c", 1), "beyond a LIMIT");
    let locks_briefly = |reader: &Sequential, tree| {
        let savepoint = reader.savepoint();
        reader.begin_statement().expect("statement");
        reader.lock_row(tree, b"b", RowLockMode::Exclusive, WaitPolicy::Block).expect("lock");
        reader.end_statement(StatementOutcome::Keep);
        reader.rollback_to(savepoint);
        reader.begin_statement().expect("statement");
    };
    assert!(!commits(&world, locks_briefly, level, "b", 1), "a row that was read under a lock that is gone");
    let exists = |reader: &Sequential, tree| _ = reader.get_latest(tree, b"b").expect("get");
    assert!(commits(&world, exists, level, "b", 1), "an update of a row that only had to exist");
}

#[test]
fn lent_rows_count_as_read_once_the_cursor_has_reached_them() {
    let world = World::new(256);
    let read = |reader: &Sequential, tree| {
        let mut cursor = reader.scan(tree, KeyRange::ALL, Direction::Forward).expect("scan");
        assert!(cursor.advance().expect("advance"));
        assert_eq!(cursor.rows_ahead(64).map(|rows| rows.count()), Some(2));
        cursor.step_in_leaf(1, false);
    };
    assert!(!commits(&world, read, IsolationLevel::Serializable, "d", 1));
    assert!(commits(&world, read, IsolationLevel::Serializable, "f", 1));
}

#[test]
fn large_commits_are_validated_too() {
    let world = World::spilling(256, 64 << 10);
    let level = IsolationLevel::Serializable;
    assert!(!commits(&world, scan(Direction::Forward, 4), level, "c", 3000));
    assert!(commits(&world, scan(Direction::Forward, 4), level, "g", 3000));
}

#[test]
fn a_scan_that_is_open_at_the_commit_counts_whole() {
    let world = World::new(256);
    let cursor = RefCell::new(None);
    let open = |reader: &Sequential, tree| {
        *cursor.borrow_mut() = Some(reader.scan(tree, KeyRange::ALL, Direction::Forward).expect("scan"));
    };
    assert!(!commits(&world, open, IsolationLevel::Serializable, "e", 1));
}

fn begin_as(compute: &Compute, process: u32, read_only: bool) -> Sequential {
    let options = TransactionOptions { isolation: IsolationLevel::Serializable, read_only };
    Sequential::new(compute.begin(options, Arc::new(Interrupt::of_process(process))).expect("begin"))
}

/// Reads one key and writes another.
fn derive(transaction: &Sequential, tree: TreeId, from: &[u8], to: &[u8]) -> Result<()> {
    transaction.get(tree, from)?;
    transaction.put(tree, to, Bytes::from("1"))?;
    transaction.end_statement(StatementOutcome::Keep);
    Ok(())
}

/// A new tree with an open writer of `y`, which must precede the committed writer of `x`.
fn open_pivot(world: &World, process: u32, first_reads: &[u8]) -> (TreeId, Sequential) {
    let tree = world.tree();
    let pivot = begin_as(&world.compute, process, false);
    let first = begin_as(&world.compute, 0, false);
    derive(&pivot, tree, b"x", b"y").expect("no conflict");
    derive(&first, tree, first_reads, b"x").expect("no commit");
    world.commit(&first).expect("the first to commit");
    (tree, pivot)
}

fn follow(world: &World) -> Arc<Compute> {
    let replica =
        Compute::follow(world.config.clone(), world.log.clone(), world.pages.clone(), crate::testing::always_open());
    world.runtime.block_on(replica).expect("a replica")
}

/// The number of rows at a safe snapshot.
fn count_safely(compute: &Compute, tree: TreeId, at_least: Lsn) -> usize {
    let reader = begin_as(compute, 0, true);
    reader.take_safe_snapshot(at_least, None).expect("a safe snapshot");
    rows(&reader, tree).len()
}

#[test]
fn a_deferrable_reader_waits_for_a_pivot() {
    let world = World::new(256);
    let (tree, pivot) = open_pivot(&world, 0, b"x");
    std::thread::scope(|scope| {
        let reader = scope.spawn(|| count_safely(&world.compute, tree, Lsn::ZERO));
        std::thread::sleep(Duration::from_millis(100));
        world.commit(&pivot).expect("one conflict");
        assert_eq!(reader.join().expect("the reader"), 2);
    });
}

#[test]
fn a_new_replica_reads_before_a_pivot_until_that_ends() {
    for end in ["commit", "rollback", "failover"] {
        let mut world = World::new(256);
        let (tree, pivot) = open_pivot(&world, 0, b"x");
        let replica = follow(&world);
        let lsn = world.compute.durable_lsn();
        assert_eq!(rows(&begin(&replica, IsolationLevel::RepeatableRead), tree).len(), 1);
        assert_eq!(rows(&begin_as(&replica, 0, true), tree).len(), 0);
        match end {
            "commit" => world.commit(&pivot).expect("one conflict"),
            "rollback" => pivot.rollback(),
            _ => world.restart(256),
        }
        assert_eq!(count_safely(&replica, tree, lsn), if end == "commit" { 2 } else { 1 }, "{end}");
        world.runtime.block_on(replica.shutdown()).expect("shutdown");
    }
}

#[test]
fn a_session_that_keeps_failing_runs_alone() {
    let world = World::new(256);
    for attempt in 0..5 {
        let (_, pivot) = open_pivot(&world, 7, b"y");
        // The longest attempt determines the length of the turn.
        std::thread::sleep(Duration::from_millis(if attempt == 0 { 1000 } else { 0 }));
        assert_eq!(world.commit(&pivot).expect_err("write skew").state(), SqlState::SERIALIZATION_FAILURE);
    }
    let tree = world.tree();
    let starving = begin_as(&world.compute, 7, false);
    let rival = begin_as(&world.compute, 8, false);
    derive(&starving, tree, b"x", b"y").expect("no conflict");
    let impatient = begin_as(&world.compute, 9, false);
    impatient.interrupt().set_lock_timeout_ms(1);
    assert_eq!(derive(&impatient, tree, b"a", b"b").expect_err("it waits").state(), SqlState::LOCK_NOT_AVAILABLE);
    std::thread::scope(|scope| {
        scope.spawn(|| derive(&rival, tree, b"y", b"x").and_then(|()| world.commit(&rival)));
        std::thread::sleep(Duration::from_millis(100));
        world.commit(&starving).expect("the rival waits");
    });
}
