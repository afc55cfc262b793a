//! Reads of many ranges through one cursor: the rows of one scan for each, from fewer pages and round trips.

use std::ops::Bound::Included;
use std::sync::Arc;

use alluvium_base::page_reads::PageReads;
use alluvium_base::store::{Cursor, Direction, IsolationLevel, KeyRange, RangeBatch, StatementOutcome};
use alluvium_base::testing::Sequential;
use alluvium_storage::TreeId;
use bytes::Bytes;

use super::{World, put};
use crate::cache::thread_reads;

const KEYS: usize = 4000;

/// Neighbours differ only at the end, so separators are long and the tree has three levels.
fn key(number: usize) -> String {
    format!("{:03}{}{number:04}", number / 100, "k".repeat(300))
}

fn write(transaction: Sequential, tree: TreeId, step: usize, value_bytes: usize) -> Sequential {
    for number in (0..KEYS).step_by(step) {
        put(&transaction, tree, &key(number), &format!("{number:value_bytes$}"));
    }
    transaction.end_statement(StatementOutcome::Keep);
    transaction
}

/// Ranges of so many keys, from some keys on.
fn batch(firsts: impl Iterator<Item = usize>, length: usize, only_firsts: bool) -> Arc<RangeBatch> {
    let mut batch = RangeBatch::default();
    batch.only_firsts = only_firsts;
    for first in firsts {
        match length {
            1 => batch.push_key(key(first).as_bytes()),
            _ => batch.push_range(key(first).as_bytes(), key(first + length - 1).as_bytes()),
        }
    }
    Arc::new(batch)
}

fn rows(mut cursor: Box<dyn Cursor>) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
    std::iter::from_fn(move || {
        cursor.advance().expect("advance").then(|| (cursor.key().to_vec(), cursor.value().to_vec()))
    })
}

/// Compares the rows of a batch with those of scans, and returns the reads of the batch.
fn check(transaction: &Sequential, tree: TreeId, batch: &Arc<RangeBatch>) -> PageReads {
    let statement = transaction.statement().expect("statement");
    let before = thread_reads();
    let found: Vec<_> = rows(statement.scan_ranges(tree, batch).expect("scan")).collect();
    let reads = thread_reads() - before;
    let expected = batch.iter().flat_map(|(first, last)| {
        let [lower, upper] = [first, last.unwrap_or(first)].map(|key| Included(Bytes::copy_from_slice(key)));
        let scan = statement.scan(tree, KeyRange { lower, upper }, Direction::Forward).expect("scan");
        rows(scan).take(if batch.only_firsts { 1 } else { usize::MAX })
    });
    assert!(found.into_iter().eq(expected));
    reads
}

/// Ascending, scattered, overlapping and repeated ranges; some lie beyond the last key.
fn check_shapes(transaction: &Sequential, tree: TreeId) {
    for only_firsts in [false, true] {
        for (length, count) in [(0, 0), (1, 300), (2, 300), (70, 40), (KEYS + 9, 2)] {
            for stride in [0, 13, 1237] {
                let firsts = (0..count).map(|number| (3 + number * stride) % (KEYS + 200));
                check(transaction, tree, &batch(firsts, length, only_firsts));
            }
        }
    }
}

#[test]
fn a_batch_gives_the_rows_of_its_ranges() {
    let mut world = World::new(1024);
    let tree = world.tree();
    let single_leaf = world.tree();
    let empty = world.tree();
    world.commit(&write(world.begin(), tree, 2, 200)).expect("commit");
    world.commit(&write(world.begin(), tree, 501, 20_000)).expect("commit");
    world.commit(&write(world.begin(), single_leaf, 1003, 20)).expect("commit");
    // A long range has more leaves than a batch has pages.
    world.restart(256);
    [tree, single_leaf, empty].into_iter().for_each(|tree| check_shapes(&world.begin(), tree));
    let own = write(world.begin(), tree, 7, 10);
    own.delete(tree, key(16).as_bytes()).expect("delete");
    own.end_statement(StatementOutcome::Keep);
    check_shapes(&own, tree);
    let older = world.begin_at(IsolationLevel::RepeatableRead);
    check(&older, empty, &batch(0..9, 1, false));
    let newer = world.tree();
    let statement = older.statement().expect("a statement");
    assert_eq!(statement.get(newer, b"key").unwrap_err().code(), "XX000");
    statement.assume_empty_if_younger(newer).expect("a declaration");
    check(&older, newer, &batch(0..9, 1, false));
}

#[test]
fn ascending_ranges_share_pages_and_round_trips() {
    let mut world = World::new(2048);
    let tree = world.tree();
    let long = world.tree();
    world.commit(&write(world.begin(), tree, 1, 200)).expect("commit");
    world.commit(&write(world.begin(), long, 100, 20_000)).expect("commit");
    world.restart(2048);
    let cells = |only_firsts| batch((0..KEYS).step_by(200), 70, only_firsts);
    assert!((1..=4).contains(&check(&world.begin(), tree, &cells(true)).round_trips));
    assert_eq!(check(&world.begin(), tree, &cells(false)).round_trips, 0);
    let pages: u64 = check(&world.begin(), tree, &batch(0..KEYS, 1, false)).pages.iter().sum();
    assert!(pages < KEYS as u64 / 5, "{pages} pages");
    assert!((1..=5).contains(&check(&world.begin(), long, &batch(0..KEYS, 1, false)).round_trips));
}

#[test]
fn a_batch_counts_as_read_under_serializable() {
    for length in [1, 3] {
        let world = World::new(256);
        let tree = world.tree();
        let both = [0, 1].map(|_| world.begin_at(IsolationLevel::Serializable));
        for (transaction, first) in both.iter().zip([10, 20]) {
            let statement = transaction.statement().expect("statement");
            let cursor = statement.scan_ranges(tree, &batch(first..=first, length, false)).expect("scan");
            assert_eq!(rows(cursor).count(), 0);
        }
        // Each writes the last key that the other has read.
        let commits = both.iter().zip([20, 10]).filter(|(transaction, first)| {
            let written = transaction.put(tree, key(first + length - 1).as_bytes(), Bytes::new());
            transaction.end_statement(StatementOutcome::Keep);
            written.and_then(|()| world.commit(transaction)).is_ok()
        });
        assert_eq!(commits.count(), 1);
    }
}
