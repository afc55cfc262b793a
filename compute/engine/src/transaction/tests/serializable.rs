//! SERIALIZABLE: which concurrent writes refuse a commit, and which do not.

use std::ops::Bound;

use alluvium_base::error::SqlState;
use alluvium_base::store::{Direction, IsolationLevel, KeyRange, RowLockMode, StatementOutcome, WaitPolicy};
use alluvium_base::testing::Sequential;
use alluvium_storage::TreeId;
use bytes::Bytes;

use super::{World, put};

/// Whether a serializable transaction that has read and written commits after another, at `level`, has written `key`.
fn commits(world: &World, read: impl Fn(&Sequential, TreeId), level: IsolationLevel, key: &str, rows: usize) -> bool {
    let tree = world.tree();
    world.put(tree, &[("b", "0"), ("d", "0"), ("f", "0")]);
    let (reader, writer) = (world.begin_at(IsolationLevel::Serializable), world.begin_at(level));
    reader.begin_statement().expect("statement");
    read(&reader, tree);
    (0..rows).for_each(|row| put(&reader, tree, &format!("own {row:06}"), &"x".repeat(100)));
    reader.end_statement(StatementOutcome::Keep);
    writer.begin_statement().expect("statement");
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
fn writers_are_refused_when_what_they_read_has_changed() {
    let (world, level) = (World::new(256), IsolationLevel::Serializable);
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
fn large_commits_are_validated_too() {
    let (world, level) = (World::spilling(256, 64 << 10), IsolationLevel::Serializable);
    assert!(!commits(&world, scan(Direction::Forward, 4), level, "c", 3000));
    assert!(commits(&world, scan(Direction::Forward, 4), level, "g", 3000));
}
