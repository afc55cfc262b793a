//! Receipts are in the log exactly if their commits are, and any later primary finds them.

use alluvium_base::error::SqlState;
use alluvium_base::store::{FoundReceipts, MAX_RECEIPT_BYTES, Receipt, Receipts, StatementOutcome};
use alluvium_logstore_api::client::LogClient;
use alluvium_storage::batch::{BatchEncoder, MIN_PART_BYTES};
use alluvium_storage::{Epoch, Lsn};
use futures::FutureExt;
use futures::future::try_join_all;

use super::*;
use crate::log::receipts::ReceiptReader;
use crate::log::shipper::Destination;

/// A transaction that writes so many rows, and has a receipt. Without rows, its commit changes no page.
fn writer(world: &World, tree: TreeId, rows: usize, attachment: u64, receipt: &str) -> Sequential {
    let transaction = world.begin();
    transaction.begin_statement().expect("statement");
    assert!(!transaction.has_logged_writes());
    transaction.delete(tree, b"absent").expect("delete");
    (0..rows).for_each(|row| put(&transaction, tree, &format!("{row:0100}"), "value"));
    transaction.end_statement(StatementOutcome::Keep);
    assert!(transaction.has_logged_writes());
    transaction.set_receipt(Receipt { attachment, bytes: receipt.into() });
    transaction
}

fn find(world: &World, attachment: u64, since: Lsn) -> Result<FoundReceipts> {
    world.runtime.block_on(world.compute.receipts(attachment, since.0))
}

fn found(receipts: &[&str]) -> FoundReceipts {
    Some(receipts.iter().map(|receipt| receipt.as_bytes().to_vec()).collect())
}

#[test]
fn a_successor_finds_the_receipts_of_commits_of_every_size() {
    let mut world = World::spilling(1024, 256 << 10);
    let tree = world.tree();
    world.commit(&writer(&world, tree, 1, 7, "earlier")).unwrap();
    let since = world.compute.durable_lsn();
    for (rows, attachment, receipt) in [(2, 7, "small"), (3, 8, "other"), (0, 7, "empty"), (10_000, 7, "large")] {
        world.commit(&writer(&world, tree, rows, attachment, receipt)).unwrap();
    }
    writer(&world, tree, 1, 7, "undone").rollback();
    world.restart(1024);
    assert_eq!(world.compute.writer_epoch(), Some(2));
    assert_eq!(find(&world, 7, since).unwrap(), found(&["small", "empty", "large"]));
    assert_eq!(find(&world, 9, since).unwrap(), found(&[]));
    assert_eq!(find(&world, 7, world.log.end_lsn()).unwrap(), found(&[]));
    assert_eq!(find(&world, 7, world.log.end_lsn().advance(1)).unwrap(), None);
}

#[test]
fn a_fenced_primary_gives_no_answer_and_leaves_no_receipt() {
    let mut world = World::new(256);
    let tree = world.tree();
    let since = world.compute.durable_lsn();
    let late = writer(&world, tree, 1, 7, "late");
    let successor = world.runtime.block_on(start(&world.log, &world.pages, &world.config));
    assert!(find(&world, 7, since).is_err());
    assert!(world.commit(&late).is_err());
    assert!(world.compute.is_unavailable());
    world.compute = successor;
    assert_eq!(find(&world, 7, since).unwrap(), found(&[]));
}

#[test]
fn the_receipt_of_an_unfinished_batch_does_not_count() {
    let mut world = World::new(256);
    world.runtime.block_on(world.compute.shutdown()).unwrap();
    let since = world.log.end_lsn();
    let mut encoder = BatchEncoder::new(since, MIN_PART_BYTES);
    encoder.begin();
    encoder.add_receipt(&Receipt { attachment: 7, bytes: "torn".into() });
    encoder.pad(MIN_PART_BYTES);
    encoder.finish(0);
    let (_, mut bytes, parts) = encoder.take(Vec::new());
    bytes.truncate(parts[1]);
    world.runtime.block_on(world.log.append(BranchId(1), Epoch(1), since, bytes.into())).unwrap();
    let torn_end = world.log.end_lsn();
    world.restart(256);
    assert_eq!(find(&world, 7, since).unwrap(), found(&[]));
    // Page servers pass the unfinished batch only because the new primary appends a batch without being asked.
    let appended =
        async { tokio::time::timeout(std::time::Duration::from_secs(60), world.compute.reach(torn_end.0 + 1)).await };
    world.runtime.block_on(appended).unwrap().unwrap();
    writer(&world, world.tree(), 1, 7, "later").commit().unwrap();
    assert_eq!(find(&world, 7, since).unwrap(), found(&["later"]));
}

#[test]
fn requests_wait_for_durability_and_share_a_read_of_a_trimmed_log() {
    let world = World::new(256);
    let tree = world.tree();
    let since = world.compute.durable_lsn();
    world.log.hold(true);
    writer(&world, tree, 1, 7, "pending").commit().unwrap();
    world.log.trim(since);
    let before = world.log.subscriptions();
    let answers = world.runtime.block_on(async {
        let mut abandoned = world.compute.receipts(7, since.0);
        let mut answers = try_join_all([0, since.0].repeat(10).into_iter().map(|at| world.compute.receipts(7, at)));
        assert!((&mut abandoned).now_or_never().is_none() && (&mut answers).now_or_never().is_none());
        drop(abandoned);
        world.log.hold(false);
        answers.await.unwrap()
    });
    assert!(answers.chunks(2).all(|pair| pair == [None, found(&["pending"])]), "{answers:?}");
    assert_eq!(world.log.subscriptions() - before, 1);
}

#[test]
fn a_receipt_and_a_read_are_bounded() {
    let world = World::new(256);
    let tree = world.tree();
    let since = world.compute.durable_lsn();
    let longest = "r".repeat(MAX_RECEIPT_BYTES);
    let refused = world.commit(&writer(&world, tree, 1, 7, &format!("{longest}r")));
    assert_eq!(refused.unwrap_err().state(), SqlState::PROGRAM_LIMIT_EXCEEDED);
    world.commit(&writer(&world, tree, 1, 7, &longest)).unwrap();
    let length = world.log.end_lsn().since(since);
    for (limit, expected) in [(length, found(&[&longest])), (length - 1, None)] {
        let engine = world.compute.engine();
        let source = Destination { log: world.log.clone(), branch: BranchId(1), epoch: Epoch(1) };
        let reader = ReceiptReader::new(source, engine.shipper.clone(), engine.positions.clone(), limit);
        assert_eq!(world.runtime.block_on(reader.find(7, since)).unwrap(), expected);
    }
}

#[test]
fn a_position_is_reached_with_the_commit_that_passes_it() {
    let world = World::new(256);
    let end = world.compute.durable_lsn();
    world.compute.reach(end.0).now_or_never().unwrap().unwrap();
    let mut later = world.compute.reach(end.0 + 1);
    assert!((&mut later).now_or_never().is_none());
    world.tree();
    world.runtime.block_on(later).unwrap();
}
