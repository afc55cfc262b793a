//! Keys of many rows claimed at once: as if they were claimed one by one.

use std::collections::BTreeSet;
use std::sync::{Arc, Barrier};
use std::thread;

use alluvium_base::error::SqlState;
use alluvium_base::store::{
    IsolationLevel, KeyClaim, ProbedLocks, RowLockMode, StatementOutcome, TableLockMode, WaitPolicy,
};
use alluvium_base::testing::Sequential;
use alluvium_storage::TreeId;
use bytes::Bytes;

use super::{World, begin};
use crate::transaction::locks::ROW_LOCKS;

fn key(number: u64) -> Vec<u8> {
    format!("key {number:06} of a row").into_bytes()
}

/// Cheap, and the same in every run.
fn random(state: &mut u64, below: u64) -> u64 {
    *state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
    (*state >> 33) % below
}

fn claim(transaction: &Sequential, tree: TreeId, keys: &BTreeSet<u64>) -> bool {
    let keys: Vec<Vec<u8>> = keys.iter().map(|number| key(*number)).collect();
    let keys: Vec<&[u8]> = keys.iter().map(Vec::as_slice).collect();
    // As the executor does: all at once if that takes no wait, and otherwise one by one.
    let is_free = |key: &&[u8]| transaction.claim_key(tree, key, WaitPolicy::Block).expect("claim") == KeyClaim::Free;
    transaction.keep_locks_if(ProbedLocks::Rows, &mut || transaction.claim_absent(tree, &keys)).expect("claim")
        || keys.iter().all(is_free)
}

fn put_all(transaction: &Sequential, tree: TreeId, keys: &BTreeSet<u64>) {
    let keys: Vec<Vec<u8>> = keys.iter().map(|number| key(*number)).collect();
    let rows = keys.iter().map(|key| (key.as_slice(), Bytes::from(vec![7; 90]))).collect();
    transaction.statement().expect("statement").put_all(tree, rows).expect("put");
}

#[test]
fn claims_see_what_single_lookups_see() {
    const KEYS: u64 = 3000;
    for (world, seed) in [(World::new(256), 1), (World::new(40), 2), (World::spilling(64, 8 << 10), 3)] {
        let mut state = seed;
        let tree = world.tree();
        let mut absent = 0;
        for _ in 0..40 {
            let transaction = world.begin();
            for _ in 0..3 {
                transaction.begin_statement().expect("statement");
                for _ in 0..random(&mut state, 4) {
                    let batch: BTreeSet<u64> = (0..random(&mut state, 20)).map(|_| random(&mut state, KEYS)).collect();
                    let taken = |number: &u64| transaction.get_latest(tree, &key(*number)).expect("get").is_some();
                    let expected = !batch.iter().any(taken);
                    let keys: Vec<Vec<u8>> = batch.iter().map(|number| key(*number)).collect();
                    let keys: Vec<&[u8]> = keys.iter().map(Vec::as_slice).collect();
                    assert_eq!(transaction.claim_absent(tree, &keys), Ok(expected), "seed {seed}");
                    if expected {
                        absent += 1;
                        put_all(&transaction, tree, &batch);
                    } else if let Some(number) = batch.iter().find(|number| taken(number)) {
                        transaction.delete(tree, &key(*number)).expect("delete");
                    }
                }
                let keep = random(&mut state, 4) > 0;
                let outcome = if keep { StatementOutcome::Keep } else { StatementOutcome::Discard };
                transaction.end_statement(outcome);
            }
            if random(&mut state, 4) > 0 {
                world.commit(&transaction).expect("commit");
            }
        }
        assert!(absent > 10, "seed {seed}: {absent} batches were free");
    }
}

#[test]
fn of_overlapping_batches_one_wins() {
    let world = World::new(256);
    let tree = world.tree();
    for round in 0..20 {
        let barrier = Arc::new(Barrier::new(4));
        let threads = (0..4).map(|number| {
            let compute = world.compute.clone();
            let barrier = barrier.clone();
            thread::spawn(move || {
                let transaction = begin(&compute, IsolationLevel::ReadCommitted);
                transaction.begin_statement().expect("statement");
                let first = round * 1000 + number * 10;
                // All hold the last key of the first.
                let batch = (first..first + 100).collect();
                barrier.wait();
                if !claim(&transaction, tree, &batch) {
                    return 0;
                }
                put_all(&transaction, tree, &batch);
                transaction.end_statement(StatementOutcome::Keep);
                transaction.commit().expect("commit");
                1
            })
        });
        let threads: Vec<_> = threads.collect();
        let winners: i32 = threads.into_iter().map(|thread| thread.join().expect("no panic")).sum();
        assert_eq!(winners, 1, "round {round}");
    }
}

#[test]
fn a_claim_waits_and_is_given_up_with_its_transaction() {
    let world = World::new(256);
    let tree = world.tree();
    let holder = world.begin();
    assert_eq!(holder.claim_key(tree, &key(5), WaitPolicy::Block), Ok(KeyClaim::Free));
    let waiter = world.begin();
    waiter.interrupt().set_lock_timeout_ms(20);
    let keys: Vec<Vec<u8>> = (0..200).map(key).collect();
    let keys: Vec<&[u8]> = keys.iter().map(Vec::as_slice).collect();
    assert_eq!(waiter.claim_absent(tree, &keys), Ok(false));
    let error = waiter.claim_key(tree, &key(5), WaitPolicy::Block).expect_err("held by another");
    assert_eq!(error.state(), SqlState::LOCK_NOT_AVAILABLE);
    // What it had claimed before goes with it. The keys of a batch are claimed in no particular order.
    let claimed = keys.iter().find(|key| holder.claim_key(tree, key, WaitPolicy::Skip) == Ok(KeyClaim::Busy));
    let claimed = claimed.expect("the waiter has claimed a key before it met the holder's");
    waiter.rollback();
    assert_eq!(holder.claim_key(tree, claimed, WaitPolicy::Skip), Ok(KeyClaim::Free));
}

#[test]
fn a_claim_waits_only_for_writers_also_when_their_locks_are_on_disk() {
    let world = World::spilling(256, 8 << 20);
    let tree = world.tree();
    let writer = world.begin();
    put_all(&writer, tree, &BTreeSet::from([1, 2, 3]));
    world.commit(&writer).expect("commit");
    let holder = world.begin();
    for (number, mode) in [(1, RowLockMode::Exclusive), (2, RowLockMode::Update), (3, RowLockMode::Delete)] {
        holder.lock_row(tree, &key(number), mode, WaitPolicy::Block).expect("free");
    }
    holder.withdraw_write(tree, &key(3)).expect("withdrawn");
    let checker = world.begin();
    let is_busy = |number| checker.claim_key(tree, &key(number), WaitPolicy::Skip) == Ok(KeyClaim::Busy);
    assert_eq!([1, 2, 3].map(is_busy), [false, true, false]);
    for number in 0..ROW_LOCKS as u64 {
        holder.lock_key(tree, &key(10 + number)).expect("free");
    }
    assert_eq!([1, 2, 3, 10].map(is_busy), [false, true, false, true]);
}

#[test]
fn a_probe_gives_back_only_the_locks_of_its_kind() {
    const TABLE: u64 = 7;
    let world = World::new(256);
    let tree = world.tree();
    let writer = world.begin();
    put_all(&writer, tree, &BTreeSet::from([1]));
    world.commit(&writer).expect("commit");
    // Whether another transaction can then lock the row against deletion, the row against updates, and the table.
    let cases = [
        (ProbedLocks::Rows, [true, true, false]),
        (ProbedLocks::Deletions, [true, false, false]),
        (ProbedLocks::Tables, [false, false, true]),
    ];
    for (kind, expected) in cases {
        let holder = world.begin();
        let mut probe = || {
            holder.lock_table(TABLE, TableLockMode::RowExclusive, WaitPolicy::Block)?;
            holder.lock_row(tree, &key(1), RowLockMode::Delete, WaitPolicy::Block).map(|_| false)
        };
        assert_eq!(holder.keep_locks_if(kind, &mut probe), Ok(false));
        let other = world.begin();
        let locks_row = |mode| other.lock_row(tree, &key(1), mode, WaitPolicy::Error).is_ok();
        let locks_table = other.lock_table(TABLE, TableLockMode::Share, WaitPolicy::Skip) == Ok(true);
        assert_eq!(
            [locks_row(RowLockMode::KeyShare), locks_row(RowLockMode::Share), locks_table],
            expected,
            "{kind:?}"
        );
        other.rollback();
        holder.rollback();
    }
}

#[test]
fn claims_beside_unsealed_keys_do_not_enter_the_sequencer() {
    let world = World::new(256);
    let tree = world.tree();
    world.log.hold(true);
    for number in 10..20 {
        let writer = world.begin();
        put_all(&writer, tree, &BTreeSet::from([number]));
        writer.commit().expect("commit");
    }
    let (applied, sealed, _) = world.compute.positions();
    assert!(sealed < applied);
    assert!(!claim(&world.begin(), tree, &BTreeSet::from([1, 19])));
    let (done, answer) = std::sync::mpsc::sync_channel(1);
    thread::scope(|scope| {
        let _inner = world.compute.engine().sequencer.enter().expect("it writes");
        scope.spawn(|| {
            let next = world.begin();
            let is_claimed = claim(&next, tree, &BTreeSet::from([1, 30]));
            done.send((is_claimed, next.get_latest(tree, &key(30)).expect("get"))).expect("awaited");
        });
        assert_eq!(answer.recv_timeout(std::time::Duration::from_secs(20)), Ok((true, None)));
    });
}

#[test]
fn a_large_batch_of_claims_meets_any_holder_and_leaves_no_lock() {
    let world = World::new(300);
    let tree = world.tree();
    let keys: Vec<[u8; 4]> = (0..5000_u32).map(u32::to_be_bytes).collect();
    let keys: Vec<&[u8]> = keys.iter().map(|key| &key[..]).collect();
    let locks = &world.compute.engine().locks;
    let batch = world.begin();
    let claim = || batch.keep_locks_if(ProbedLocks::Rows, &mut || batch.claim_absent(tree, &keys)).expect("claim");
    for held in [0, 1024, 4999] {
        let holder = world.begin();
        holder.lock_key(tree, keys[held]).expect("free");
        assert_eq!((claim(), locks.len()), (false, 1));
        holder.rollback();
    }
    assert_eq!((claim(), locks.len()), (true, 5000));
    batch.rollback();
    assert_eq!(locks.len(), 0);
}

#[test]
fn keys_that_were_claimed_unread_are_found_below_their_own_writes() {
    let world = World::new(300);
    let tree = world.tree();
    world.put(tree, &[("b", "old"), ("d", "old"), ("f", "old")]);
    let keys: [&[u8]; 4] = [b"a", b"b", b"c", b"d"];
    let loading = world.begin_at(alluvium_base::store::IsolationLevel::RepeatableRead);
    loading.begin_statement().expect("statement");
    assert!(loading.claim_unread(tree, &keys).expect("claim"));
    keys.iter().for_each(|key| loading.put(tree, key, "new".into()).expect("put"));
    assert!(!loading.claim_unread(tree, &keys[2..3]).expect("claim"), "the transaction has written the key");
    let other = world.begin();
    assert!(!other.claim_unread(tree, &keys[..1]).expect("claim"), "the key has another writer");
    assert_eq!(loading.first_committed(tree, &keys).expect("read"), Some((1, "old".into())));
    assert_eq!(loading.first_committed(tree, &keys[2..3]).expect("read"), None);

    other.begin_statement().expect("statement");
    other.delete(tree, b"f").expect("delete");
    world.commit(&other).expect("commit");
    assert!(loading.claim_unread(tree, &[b"f"]).expect("claim"));
    loading.put(tree, b"f", "new".into()).expect("put");
    assert_eq!(loading.first_committed(tree, &[b"f"]).expect_err("the snapshot has the key").code(), "40001");
}
