//! The locks and commits of schema changes that run beside other transactions.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{scope, sleep};
use std::time::Duration;

use alluvium_base::error::Result;
use alluvium_base::store::TableLockMode::{AccessExclusive, AccessShare, RowExclusive, ShareUpdateExclusive};
use alluvium_base::store::{
    Interrupt, IsolationLevel, LockStep, Patience, ProbedLocks, SessionLocks, Store, TableLockMode, Transaction,
    TransactionOptions, WaitPolicy,
};

use super::{World, put, rows};

const PATIENCE: Patience = Patience { first_ms: 40, max_ms: 1000, total_ms: 600_000 };
const BOTH: [(u64, TableLockMode); 2] = [(1, AccessExclusive), (2, AccessExclusive)];

fn holding(world: &World, process: u32, locks: &[(u64, TableLockMode)]) -> Arc<dyn Transaction> {
    let interrupt = Arc::new(Interrupt::of_process(process));
    let transaction = world.compute.begin(TransactionOptions::default(), interrupt).expect("begin");
    for (table, mode) in locks {
        transaction.lock_table(*table, *mode, WaitPolicy::Block).expect("no deadlock");
        sleep(Duration::from_millis(1));
    }
    transaction
}

fn lock_both(transaction: &dyn Transaction) -> Result<()> {
    transaction.lock_yielding(&BOTH, PATIENCE, &mut |_| Ok(true))
}

fn until_a_wait_shows(world: &World) {
    while world.compute.locks(None).iter().all(|lock| lock.granted) {
        sleep(Duration::from_millis(1));
    }
}

#[test]
fn a_yielding_request_is_visible_and_holds_up_nobody() {
    let world = World::new(256);
    let change = holding(&world, 1, &[]);
    scope(|scope| {
        let _reader = holding(&world, 2, &[(2, AccessShare)]);
        scope.spawn(|| lock_both(&*change).unwrap());
        until_a_wait_shows(&world);
        holding(&world, 3, &[(1, RowExclusive), (2, RowExclusive)]);
        assert_eq!(change.table_locks(), []);
    });
    assert_eq!(change.table_locks(), BOTH);
}

#[test]
fn lock_timeout_bounds_the_sum_of_the_attempts() {
    let world = World::new(256);
    let change = holding(&world, 1, &[]);
    change.interrupt().set_lock_timeout_ms(100);
    let mut readers = Vec::new();
    let outcome = change.lock_yielding(&BOTH, Patience { max_ms: 10, ..PATIENCE }, &mut |step| {
        readers.clear();
        readers.extend((step == LockStep::Approaching).then(|| holding(&world, 2, &[(2, AccessShare)])));
        Ok(true)
    });
    assert_eq!(outcome.unwrap_err().code(), "55P03");
    assert_eq!(change.table_locks(), []);
}

#[test]
fn a_refused_attempt_and_an_outer_probe_give_back_only_the_new_locks() {
    let world = World::new(256);
    let before = [(1, ShareUpdateExclusive)];
    let change = holding(&world, 1, &before);
    let mut answers = vec![true, false];
    let mut step = |step| {
        assert_eq!(change.table_locks() == before, step != LockStep::Locked);
        Ok(step != LockStep::Locked || answers.pop().unwrap())
    };
    let mut probe = || change.lock_yielding(&BOTH, PATIENCE, &mut step).map(|()| false);
    change.keep_locks_if(ProbedLocks::Tables, &mut probe).unwrap();
    assert!(answers.is_empty());
    assert_eq!(change.table_locks(), before);
}

#[test]
fn two_tables_are_locked_although_their_users_take_them_in_either_order() {
    let world = &World::new(256);
    let is_over = &AtomicBool::new(false);
    scope(|scope| {
        for process in 2..8 {
            let first = u64::from(process % 2) + 1;
            scope.spawn(move || {
                while !is_over.load(Ordering::Relaxed) {
                    holding(world, process, &[(first, AccessShare), (first, RowExclusive), (3 - first, RowExclusive)]);
                }
            });
        }
        let outcome = (0..10).try_for_each(|_| {
            let change = holding(world, 1, &[(1, ShareUpdateExclusive), (2, ShareUpdateExclusive)]);
            change.interrupt().set_lock_timeout_ms(60_000);
            lock_both(&*change)
        });
        is_over.store(true, Ordering::Relaxed);
        outcome.unwrap();
    });
}

#[test]
fn a_volunteer_loses_a_deadlock_that_another_session_finds() {
    let world = World::new(256);
    let change = holding(&world, 1, &[(1, ShareUpdateExclusive)]);
    change.interrupt().set_deadlock_timeout_ms(3_600_000);
    scope(|scope| {
        let writer = holding(&world, 2, &[(1, RowExclusive)]);
        scope.spawn(move || {
            let outcome = change.interrupt().losing_deadlocks(|| {
                change.interrupt().losing_deadlocks(|| ());
                lock_both(&*change)
            });
            assert_eq!(outcome.unwrap_err().code(), "40P01");
            assert!(!change.interrupt().loses_deadlocks());
        });
        until_a_wait_shows(&world);
        writer.lock_table(1, ShareUpdateExclusive, WaitPolicy::Block).unwrap();
    });
}

/// Returns the outcome of a request in the queues of two tables that meets a number of deadlocks in succession. Each time, a new user
/// holds the table that the request takes second, and asks for the one that the request has.
fn outcome_after_deadlocks(deadlocks: u32) -> Result<()> {
    let world = &World::new(256);
    let change = holding(world, 1, &[]);
    change.interrupt().set_deadlock_timeout_ms(3_600_000);
    let table_of = |round: u32| 2 - u64::from(round % 2);
    scope(|scope| {
        let mut user = holding(world, 2, &[(table_of(0), RowExclusive)]);
        let request = scope.spawn(|| {
            let patience = Patience { total_ms: 0, ..PATIENCE };
            change.interrupt().losing_deadlocks(|| change.lock_yielding(&BOTH, patience, &mut |_| Ok(true)))
        });
        until_a_wait_shows(world);
        for round in 1..=deadlocks {
            user.interrupt().set_deadlock_timeout_ms(1);
            user.lock_table(table_of(round), RowExclusive, WaitPolicy::Block).expect("the request is the victim");
            user = holding(world, 2 + round, &[(table_of(round), RowExclusive)]);
            // Unless the request has failed, it now gets the table that only the former user had, and waits for the other one.
            let is_waiting = || world.compute.locks(None).iter().any(|lock| !lock.granted);
            while !request.is_finished() && (change.table_locks().is_empty() || !is_waiting()) {
                sleep(Duration::from_millis(1));
            }
        }
        drop(user);
        let outcome = request.join().unwrap();
        assert_eq!(change.table_locks().len(), if outcome.is_ok() { 2 } else { 0 });
        outcome
    })
}

#[test]
fn a_request_in_the_queues_changes_its_order_four_times_and_then_loses_the_deadlock() {
    outcome_after_deadlocks(4).unwrap();
    assert_eq!(outcome_after_deadlocks(5).unwrap_err().code(), "40P01");
}

#[test]
fn a_tree_that_is_filled_in_slices_is_whole_and_hidden_from_snapshots_before_its_adoption() {
    let world = World::new(1024);
    let other = world.tree();
    let load = world.begin();
    let tree = load.create_tree().unwrap();
    load.make_provisional(tree);
    world.commit(&load).unwrap();
    let round = world.begin();
    round.set_background();
    (0..10_001).for_each(|number| put(&round, tree, &format!("{number:05}"), "0"));
    world.commit(&round).unwrap();
    let reader = world.begin_at(IsolationLevel::RepeatableRead);
    assert_eq!(rows(&reader, other), []);
    let change = world.begin();
    change.adopt_tree(tree).unwrap();
    world.commit(&change).unwrap();
    assert_eq!(reader.get(tree, b"00000").unwrap_err().code(), "XX000");
    assert_eq!(rows(&world.begin(), tree).len(), 10_001);
}
