//! The change feed across failovers. Each append is captured, and each compute has a consumer that reads the feed from its start.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use alluvium_base::error::Result;
use alluvium_base::store::{ChangeTracking, FeedCommit, FeedCursor, FeedDescription, NewChange, Transaction};
use alluvium_storage::Lsn;

use super::{Node, Record};
use crate::threads::block_on;

/// The part of the feed that a consumer has read.
#[derive(Default)]
pub(super) struct Consumed {
    /// Each with its appends: the list and the value.
    commits: Vec<(FeedCommit, Vec<(u64, u64)>)>,
    position: Lsn,
}

/// Captures an append, with the list as its description. Some are so long that a small cache loads them into a tree of their own.
pub(super) fn capture(transaction: &dyn Transaction, list: u64, value: u64) -> Result<()> {
    let description = FeedDescription { hash: list.into(), bytes: list.to_le_bytes().to_vec().into() };
    let bytes = value.to_le_bytes().repeat(if value.is_multiple_of(32) { 600 } else { 1 });
    transaction.capture(NewChange {
        database: 1,
        xid: 1,
        descriptions: &[&description],
        bytes: &bytes,
        message_bytes: bytes.len(),
    })
}

fn open(node: &Node) -> Box<dyn FeedCursor> {
    node.compute.change_feed().read(Lsn::ZERO)
}

/// The commits that a cursor finds now.
fn read(cursor: &mut dyn FeedCursor) -> Result<Consumed> {
    let number = |bytes: &[u8]| u64::from_le_bytes(*bytes.first_chunk().expect("it begins with a number"));
    let mut commits = Vec::new();
    while let Some(commit) = cursor.next_commit()? {
        let mut appends = Vec::new();
        while let Some(change) = cursor.next_change()? {
            appends.push((number(&cursor.description(change.descriptions[0])?), number(&change.bytes)));
        }
        commits.push((commit, appends));
    }
    Ok(Consumed { commits, position: cursor.position() })
}

/// Reads the feed until the node stops or fails.
pub(super) fn consume(node: &Node) {
    let run = &node.link.run;
    let mut cursor = open(node);
    while !node.is_stopping.load(Ordering::Relaxed) {
        match read(&mut *cursor) {
            Ok(more) => {
                let mut record = run.record.lock();
                let consumed = record.consumed.entry(node.number).or_default();
                consumed.commits.extend(more.commits);
                consumed.position = more.position;
            }
            Err(_) if node.compute.failure().is_some() => return,
            Err(error) => panic!("the consumer of node {}: {error}", node.number),
        }
        block_on(run.sim.sleep(25));
    }
}

/// The whole feed.
pub(super) fn read_all(node: &Node) -> Consumed {
    read(&mut *open(node)).expect("no fault")
}

/// The feed must give exactly the `last` lists, and each consumer must have seen exactly the commits below its position.
pub(super) fn check(record: &Record, feed: &Consumed, last: &BTreeMap<u64, Vec<u64>>) {
    let mut lists: BTreeMap<u64, Vec<u64>> = last.keys().map(|list| (*list, Vec::new())).collect();
    let mut end = Lsn::ZERO;
    for (commit, appends) in &feed.commits {
        assert!(end <= commit.start_lsn, "{commit:?} begins before {end}");
        // Its process may have ended before it noted the end of the batch.
        end = record.applied.get(&appends[0].1).map_or(commit.end_lsn(), |(lsn, _)| *lsn);
        assert!(commit.end_lsn() <= end, "{commit:?} is visible at {end}");
        appends.iter().for_each(|(list, value)| lists.entry(*list).or_default().push(*value));
    }
    assert_eq!(lists, *last, "the feed differs from the rows");
    for (node, consumed) in &record.consumed {
        let below = feed.commits.partition_point(|(commit, _)| commit.commit_lsn() < consumed.position);
        assert_eq!(consumed.commits, feed.commits[..below], "node {node} at {}", consumed.position);
    }
}
