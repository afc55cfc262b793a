//! Copies of trees in the transaction engine, over a log in memory whose batches can be counted and cut off.

use std::sync::Arc;

use alluvium_base::store::{Store, Transaction, TransactionOptions};
use alluvium_compute::testing::{MemoryLog, committed_rows, store_on};
use alluvium_storage::batch::BatchDecoder;
use alluvium_storage::page::meta::PENDING_FREES_TREE;
use alluvium_storage::{Epoch, Lsn, TreeId};
use bytes::Bytes;

use crate::harness::wait_for;

fn begin(store: &dyn Store) -> Arc<dyn Transaction> {
    store.begin(TransactionOptions::default(), Arc::default()).expect("the store is open")
}

/// Commits a tree for each number of rows. The keys are long, so that 300 rows need three levels. From the eleventh row on, some
/// values are out of line.
fn create(store: &dyn Store, sizes: &[u32]) -> Vec<TreeId> {
    let transaction = begin(store);
    let statement = transaction.begin_statement().expect("the transaction is open");
    let trees: Vec<TreeId> = sizes.iter().map(|_| transaction.create_tree().expect("there is room")).collect();
    for (tree, rows) in trees.iter().zip(sizes) {
        for row in 0..*rows {
            let key = format!("{:03}{}{row:03}", row / 9, "k".repeat(1500));
            let value = format!("{tree} {row}").repeat(if row % 100 == 10 { 5000 } else { 200 });
            statement.put(*tree, key.as_bytes(), value.into()).expect("the row fits");
        }
    }
    statement.finish();
    transaction.commit().expect("nothing conflicts");
    trees
}

fn copy(transaction: &Arc<dyn Transaction>, trees: &[TreeId]) -> Vec<TreeId> {
    let statement = transaction.begin_statement().expect("the transaction is open");
    let copies = statement.copy_trees(trees).expect("the trees are sound");
    statement.finish();
    copies
}

/// Waits until nothing is left to free, and asserts that each page in use belongs to exactly one of `trees`.
fn assert_only(store: &dyn Store, trees: &[TreeId]) {
    // This statement waits until all earlier batches are visible.
    drop(begin(store).begin_statement_at_newest().expect("the transaction is open"));
    wait_for("the pending frees", || committed_rows(store, PENDING_FREES_TREE).is_empty());
    begin(store)
        .begin_query()
        .expect("the store can be read")
        .check_pages(trees, true, &mut |problem| panic!("{problem:?}"))
        .expect("the store can be read");
}

fn batch_ends(log: &MemoryLog) -> Vec<Lsn> {
    let mut decoder = BatchDecoder::new(Lsn::ZERO);
    decoder.feed(Lsn::ZERO, Epoch(1), log.bytes().into()).expect("the log is sound");
    std::iter::from_fn(|| decoder.next_batch()).map(|batch| batch.end_lsn).collect()
}

#[test]
fn small_trees_are_copied_and_freed_in_few_batches() {
    let log = Arc::new(MemoryLog::default());
    let store = &*store_on(log.clone());
    let originals = create(store, &[0, 1].repeat(100));
    let before_copy = batch_ends(&log).len();
    let transaction = begin(store);
    let copies = copy(&transaction, &originals);
    transaction.commit().unwrap();
    let before_drop = batch_ends(&log).len();
    assert_eq!(before_drop - before_copy, 5, "four batches of roots, and the commit");

    let transaction = begin(store);
    for (original, copy) in originals.iter().zip(copies) {
        assert_eq!(committed_rows(store, *original), committed_rows(store, copy));
        transaction.drop_tree(copy).unwrap();
    }
    transaction.commit().unwrap();
    assert_only(store, &originals);
    assert_eq!(batch_ends(&log).len() - before_drop, 3, "the commit, and two batches of roots");
}

#[test]
fn a_copy_that_does_not_commit_leaves_no_page() {
    let log = Arc::new(MemoryLog::default());
    let store = &*store_on(log.clone());
    let originals = create(store, &[1, 300, 0, 11]);
    let before_copy = batch_ends(&log).len();
    let transaction = begin(store);
    let copies = copy(&transaction, &originals);
    transaction.commit().unwrap();
    for (original, copy) in originals.iter().zip(&copies) {
        assert!(committed_rows(store, *original) == committed_rows(store, *copy), "{original}");
    }

    // The next primary starts after each batch of the copy, except for the commit.
    let bytes = Bytes::from(log.bytes());
    for end in batch_ends(&log)[before_copy..].iter().rev().skip(1) {
        assert_only(&*store_on(Arc::new(MemoryLog::holding(bytes.slice(..end.0 as usize)))), &originals);
    }

    // The last number is that of the meta page, so the copy fails after it has written the other trees.
    let transaction = begin(store);
    let with_damage = [&originals[..], &[TreeId::default()]].concat();
    assert_eq!(transaction.begin_statement().unwrap().copy_trees(&with_damage).unwrap_err().code(), "XX001");
    copy(&transaction, &originals);
    transaction.rollback();
    assert_only(store, &[originals, copies].concat());
}
