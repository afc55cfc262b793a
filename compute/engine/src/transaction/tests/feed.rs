//! The change feed: positions, undo, large commits, restarts and trimming.

use std::sync::Arc;
use std::time::{Duration, Instant};

use alluvium_base::error::Result;
use alluvium_base::store::{
    ChangeFeed, ChangeTracking, Durability, FeedCommit, FeedDescription, MAX_ORIGIN_BYTES, NewChange, Origin,
    StatementOutcome, Store, Transaction, TransactionOptions,
};
use alluvium_storage::Lsn;
use alluvium_storage::varint::Input;
use bytes::Bytes;
use futures::FutureExt;

use super::World;
use super::check::problems;
use crate::cache::reclamation;
use crate::feed::format::{Header, INLINE_BYTES, INLINE_DESCRIPTIONS};
use crate::transaction::change_queue::{MAX_CHANGES, MAX_DESCRIPTION_BYTES};

/// Changes, each with the number of its table and its bytes.
type Changes = Vec<(usize, Vec<u8>)>;

fn changes(count: usize, bytes: usize, tables: usize) -> Changes {
    (0..count).map(|number| (number % tables, vec![number as u8; bytes])).collect()
}

fn begin(world: &World) -> Arc<dyn Transaction> {
    world.compute.begin(TransactionOptions::default(), Arc::default()).unwrap()
}

fn capture(transaction: &dyn Transaction, changes: &Changes) -> Result<()> {
    changes.iter().try_for_each(|(table, bytes)| {
        let description = FeedDescription { hash: *table as u128, bytes: table.to_string().into() };
        transaction.capture(NewChange {
            database: 5,
            xid: 7,
            descriptions: &[&description],
            bytes,
            message_bytes: 3 * bytes.len(),
        })
    })
}

fn finish(world: &World, transaction: &dyn Transaction) -> Lsn {
    let lsn = transaction.commit().unwrap().unwrap();
    world.compute.block_until_durable(lsn).unwrap();
    lsn
}

fn commit(world: &World, changes: &Changes) -> Lsn {
    let transaction = begin(world);
    capture(&*transaction, changes).unwrap();
    finish(world, &*transaction)
}

fn feed(world: &World) -> Arc<dyn ChangeFeed> {
    world.compute.change_feed()
}

fn read(feed: &dyn ChangeFeed, from: Lsn) -> Vec<(FeedCommit, Changes)> {
    let mut cursor = feed.read(from);
    let mut commits = Vec::new();
    let mut tables = std::collections::HashMap::new();
    while let Some(commit) = cursor.next_commit().unwrap() {
        let mut changes = Changes::new();
        while let Some(change) = cursor.next_change().unwrap() {
            let id = change.descriptions[0];
            let table = tables.entry(id).or_insert_with(|| cursor.description(id).unwrap());
            changes.push((std::str::from_utf8(table).unwrap().parse().unwrap(), change.bytes.to_vec()));
            assert_eq!(change.lsn, commit.start_lsn.advance(changes.len() as u64));
            assert!(change.lsn.advance(3 * change.bytes.len() as u64) < commit.commit_lsn(), "{commit:?}");
        }
        assert_eq!((changes.len() as u64, cursor.position()), (commit.changes, commit.end_lsn()));
        commits.push((commit, changes));
    }
    commits
}

#[test]
fn every_commit_path_appends_at_positions_within_its_batch() {
    let mut world = World::spilling(4096, 256 << 10);
    let tree = world.tree();
    let mut expected = Vec::new();
    let cases = [
        changes(3, 10, 2),
        changes(1, INLINE_BYTES - 5, 1),
        changes(1, INLINE_BYTES - 4, 1),
        changes(20_000, 20, 3),
        changes(300, 0, INLINE_DESCRIPTIONS),
        changes(300, 0, INLINE_DESCRIPTIONS + 1),
    ];
    // No writes, a plain commit, a staged one, and one that has spilled.
    for rows in [0u32, 1, 20, 3000] {
        for case in &cases {
            let before = world.compute.durable_lsn();
            let transaction = begin(&world);
            let statement = transaction.begin_statement().unwrap();
            (0..rows).for_each(|row| statement.put(tree, &row.to_be_bytes(), vec![1; 100].into()).unwrap());
            capture(&*transaction, case).unwrap();
            statement.finish();
            let after = finish(&world, &*transaction);
            let found = read(&*feed(&world), before);
            let [(commit, changes)] = &found[..] else { panic!("{} commits", found.len()) };
            assert!(changes == case && before <= commit.start_lsn && commit.end_lsn() <= after, "{commit:?}");
            let first = |from: Lsn| feed(&world).read(from).next_commit().unwrap();
            assert_eq!((first(commit.commit_lsn()), first(commit.end_lsn())), (Some(commit.clone()), None));
            expected.extend(found);
        }
    }
    assert_eq!(problems(&world.compute, &[tree], true), []);
    world.restart(4096);
    let free = world.compute.engine().cache.free_pages();
    assert!(read(&*feed(&world), Lsn::ZERO) == expected);
    let cached = free.saturating_sub(world.compute.engine().cache.free_pages());
    assert!(cached < 150, "{cached} of about 500 pages were cached");
}

#[test]
fn changes_are_undone_with_their_savepoint_or_statement() {
    let world = World::spilling(4096, 1 << 20);
    for (kept, undone) in [(0, 1), (0, 700), (2, 2), (2, 700), (400, 2), (400, 700)] {
        let before = world.compute.durable_lsn();
        let transaction = begin(&world);
        let kept = changes(kept, 1000, 1);
        let undone = changes(undone, 999, 5);
        capture(&*transaction, &kept).unwrap();
        let savepoint = transaction.savepoint();
        capture(&*transaction, &undone).unwrap();
        transaction.rollback_to(savepoint);
        let statement = transaction.open_statement(alluvium_base::store::StatementMode::Write).unwrap();
        capture(&*transaction, &undone).unwrap();
        transaction.close_statement(statement, StatementOutcome::Discard);
        let statement = transaction.open_statement(alluvium_base::store::StatementMode::Write).unwrap();
        let last: Changes = kept.iter().take(1).map(|_| (4, vec![9])).collect();
        capture(&*transaction, &last).unwrap();
        transaction.close_statement(statement, StatementOutcome::Keep);
        if kept.is_empty() {
            assert_eq!(transaction.commit().unwrap(), None);
        } else {
            finish(&world, &*transaction);
            assert!(read(&*feed(&world), before)[0].1 == [kept, last].concat());
        }
    }
}

#[test]
fn a_commit_is_read_only_when_it_is_durable() {
    let world = World::new(1024);
    let feed = feed(&world);
    let start = world.compute.durable_lsn();
    let mut cursor = feed.read(start);
    let mut wait = feed.wait(start);
    world.log.hold(true);
    let position = feed
        .append(NewChange { database: 5, xid: 0, descriptions: &[], bytes: b"message", message_bytes: 30 })
        .unwrap();
    assert_eq!((cursor.next_commit().unwrap(), cursor.position()), (None, start));
    assert!(wait.as_mut().now_or_never().is_none());
    world.log.hold(false);
    world.runtime.block_on(wait).unwrap();
    world.compute.block_until_durable(position).unwrap();
    assert!(!cursor.next_commit().unwrap().unwrap().is_transactional);
    assert_eq!((cursor.next_change().unwrap().unwrap().lsn, feed.end().unwrap()), (position, position));
    world.runtime.block_on(world.compute.shutdown()).unwrap();
    assert!(world.runtime.block_on(feed.wait(Lsn::MAX)).is_err());
}

#[test]
fn trimming_drops_whole_segments_and_frees_their_pages() {
    let mut world = World::spilling(4096, 1 << 20);
    let mut ends = Vec::new();
    for number in 0..16 {
        if number == 13 {
            world.restart(4096);
        }
        ends.push(commit(&world, &changes(if number % 2 == 0 { 300 } else { 100 }, 1000, 2)));
    }
    let feed = feed(&world);
    let all = read(&*feed, Lsn::ZERO);
    let mut overtaken = feed.read(Lsn::ZERO);
    overtaken.next_commit().unwrap();
    assert_eq!(feed.trim(ends[1]).unwrap(), Lsn::ZERO);
    let floor = feed.trim(ends[7]).unwrap();
    assert_eq!(floor, all[4].0.end_lsn());
    assert!(read(&*feed, floor) == all[5..]);
    assert_eq!(feed.bytes_after(ends[7]).unwrap() / 100_000, 16);
    assert_eq!(overtaken.next_change().unwrap_err().code(), "55000");
    assert_eq!(feed.read(Lsn(floor.0 - 1)).next_commit().unwrap_err().code(), "55000");

    let end = all[15].0.end_lsn();
    assert_eq!((feed.trim(Lsn::MAX).unwrap(), feed.end().unwrap(), feed.bytes_after(floor).unwrap()), (end, end, 0));
    let deadline = Instant::now() + Duration::from_secs(30);
    while !world.compute.reclaiming_is_done() {
        assert!(Instant::now() < deadline, "the segments are not freed");
        std::thread::yield_now();
    }
    let last = commit(&world, &changes(1, 1, 1));
    assert_eq!((feed.trim(last).unwrap(), world.compute.positions().0), (end, last), "a small segment stays");
    assert_eq!(read(&*feed, end)[0].1, changes(1, 1, 1));
    assert_eq!(problems(&world.compute, &[], true), []);
}

#[test]
fn only_the_end_of_the_feed_stays_in_the_cache() {
    // About 400 pages, in segments and in bodies. The cache keeps 128 of them.
    for (commits, count) in [(60, 50), (10, 300)] {
        let world = World::spilling(1024, 1 << 20);
        let case = changes(count, 1000, 1);
        for _ in 0..commits {
            commit(&world, &case);
        }
        let cached = || 1024 - world.compute.engine().cache.free_pages();
        let deadline = Instant::now() + Duration::from_secs(30);
        while cached() > 200 {
            assert!(Instant::now() < deadline, "{} pages are cached", cached());
            reclamation::pin().flush();
            std::thread::yield_now();
        }
        assert!(cached() > 100, "the end of the feed was evicted");
        let found = read(&*feed(&world), Lsn::ZERO);
        assert!(found.len() == commits && found.iter().all(|(_, changes)| *changes == case));
    }
}

#[test]
fn a_transaction_has_bounded_changes() {
    let world = World::new(1024);
    let transaction = begin(&world);
    capture(&*transaction, &changes(MAX_CHANGES as usize, 0, 1)).unwrap();
    assert_eq!(capture(&*transaction, &changes(1, 0, 1)).unwrap_err().code(), "54000");
    // This compute has no disk to spill to.
    assert_eq!(capture(&*begin(&world), &changes(1, 64 << 20, 1)).unwrap_err().code(), "54000");
    let transaction = begin(&world);
    let bytes = Bytes::from(vec![0; MAX_DESCRIPTION_BYTES / 128]);
    for hash in 0..=128 {
        let description = FeedDescription { hash, bytes: bytes.clone() };
        let outcome = transaction.capture(NewChange {
            database: 5,
            xid: 7,
            descriptions: &[&description],
            bytes: &[],
            message_bytes: 0,
        });
        assert_eq!(outcome.is_ok(), hash < 128);
    }
}

#[test]
fn a_header_keeps_its_origin_and_is_refused_when_cut() {
    let world = World::new(1024);
    let transaction = begin(&world);
    let origin = |bytes: usize| Origin { name: "o".repeat(bytes), lsn: Lsn(9) };
    transaction.set_origin(origin(MAX_ORIGIN_BYTES + 1));
    capture(&*transaction, &changes(1, 1, 1)).unwrap();
    finish(&world, &*transaction);
    let (commit, _) = read(&*feed(&world), Lsn::ZERO).remove(0);
    assert_eq!((commit.database, commit.xid, commit.origin.clone()), (5, 7, Some(origin(MAX_ORIGIN_BYTES))));
    let start = commit.start_lsn;
    let mut bytes = Vec::new();
    let header = Header { commit, offset: 1 << 40, bytes: 300, body: None, descriptions: (126..130).collect() };
    header.encode(&mut bytes);
    assert_eq!(Header::decode(start, &mut Input::new(&bytes)), Ok(header));
    assert!((0..bytes.len()).all(|length| Header::decode(start, &mut Input::new(&bytes[..length])).is_err()));
}

#[test]
fn stored_descriptions_count_as_retained() {
    let world = World::spilling(4096, 1 << 20);
    let mut from = Lsn::ZERO;
    for (size, stored) in [(10_000, 10_000), (10_000, 0), (600_000, 600_000), (600_000, 600_000)] {
        let transaction = begin(&world);
        let description = FeedDescription { hash: size as u128, bytes: vec![0_u8; size].into() };
        transaction
            .capture(NewChange { database: 5, xid: 7, descriptions: &[&description], bytes: b"x", message_bytes: 0 })
            .unwrap();
        let end = finish(&world, &*transaction);
        assert!((stored..stored + 100).contains(&feed(&world).bytes_after(from).unwrap()), "{size}");
        from = end;
    }
}
