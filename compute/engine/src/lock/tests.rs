//! The lock table alone: Postgres' conflicts, order of waiters, timeouts, deadlocks, many threads.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use alluvium_base::error::{Result, SqlState};
use alluvium_base::store::{
    AdvisoryKey, Interrupt, InterruptReason, LockTarget, RowLockMode, TableLockMode, WaitPolicy,
};
use alluvium_storage::spill::SpillSpace;
use alluvium_storage::{Lsn, PageNo, TreeId};

use super::fast_path::SLOT_LOCKS;
use super::spill::MERGE_RUNS;
use super::table::Acquired;
use super::{Grant, KeyUpdates, LockModes, LockName, LockTable, OwnerId, SpilledLocks};
use crate::positions::Positions;

const MODES: [TableLockMode; 8] = [
    TableLockMode::AccessShare,
    TableLockMode::RowShare,
    TableLockMode::RowExclusive,
    TableLockMode::ShareUpdateExclusive,
    TableLockMode::Share,
    TableLockMode::ShareRowExclusive,
    TableLockMode::Exclusive,
    TableLockMode::AccessExclusive,
];
const EXCLUSIVE: LockModes = LockModes::of_row(RowLockMode::Exclusive);
const SHARE: LockModes = LockModes::of_row(RowLockMode::Share);

fn row(key: &str) -> LockName {
    LockName::row(TreeId(PageNo(7)), key.as_bytes())
}

fn take(table: &LockTable, owner: u64, name: LockName, modes: LockModes, policy: WaitPolicy) -> Result<Acquired> {
    table.acquire(OwnerId(owner), name, modes, policy, &Interrupt::default())
}

/// Runs a blocking request on a thread of its own, and returns once it waits.
fn begin_waiting(
    table: &Arc<LockTable>,
    owner: u64,
    name: LockName,
    modes: LockModes,
    interrupt: Arc<Interrupt>,
) -> thread::JoinHandle<Result<Acquired>> {
    let waited = table.waited();
    let for_thread = table.clone();
    let handle = thread::spawn(move || for_thread.acquire(OwnerId(owner), name, modes, WaitPolicy::Block, &interrupt));
    while table.waited() == waited {
        thread::yield_now();
    }
    handle
}

#[test]
fn a_wait_for_no_holder_is_not_announced() {
    let table = LockTable::new();
    let interrupt = Interrupt::default();
    interrupt.set_observer(Box::new(|announcement| panic!("the session has announced {announcement:?}")));
    let name = LockName::table(1);
    take(&table, 1, name, LockModes::of(TableLockMode::AccessShare), WaitPolicy::Block).unwrap();
    table.wait_for_holders(OwnerId(2), name, LockModes::of(TableLockMode::Share), None, &interrupt).unwrap();
}

#[test]
fn the_conflict_matrix_is_postgres_and_symmetric() {
    // Rows and columns from AccessShare to AccessExclusive, as in Postgres' documentation.
    let matrix = ["       X", "      XX", "    XXXX", "   XXXXX", "  XX XXX", "  XXXXXX", " XXXXXXX", "XXXXXXXX"];
    for (held, row) in MODES.into_iter().zip(matrix) {
        for (requested, cell) in MODES.into_iter().zip(row.chars()) {
            let conflict = LockModes::of(held).conflicts_with(LockModes::of(requested));
            assert_eq!(conflict, cell == 'X', "{held:?} held, {requested:?} requested");
            assert_eq!(conflict, LockModes::of(requested).conflicts_with(LockModes::of(held)));
        }
    }
}

#[test]
fn policies_on_a_held_lock() {
    let table = LockTable::new();
    assert_eq!(take(&table, 1, row("a"), EXCLUSIVE, WaitPolicy::Block), Ok(Acquired::New));
    assert_eq!(take(&table, 1, row("a"), EXCLUSIVE, WaitPolicy::Block), Ok(Acquired::Already));
    assert_eq!(take(&table, 1, row("a"), SHARE, WaitPolicy::Block), Ok(Acquired::Already));
    assert_eq!(take(&table, 2, row("a"), SHARE, WaitPolicy::Skip), Ok(Acquired::Skipped));
    let refused = take(&table, 2, row("a"), SHARE, WaitPolicy::Error).expect_err("held");
    assert_eq!(refused.state(), SqlState::LOCK_NOT_AVAILABLE);
    table.release(OwnerId(1), [row("a")]);
    assert_eq!(take(&table, 2, row("a"), SHARE, WaitPolicy::Error), Ok(Acquired::New));
    assert_eq!(take(&table, 3, row("a"), SHARE, WaitPolicy::Error), Ok(Acquired::New));
    table.release(OwnerId(2), [row("a")]);
    table.release(OwnerId(3), [row("a")]);
    assert_eq!(table.len(), 0, "a free lock is forgotten");
}

#[test]
fn waiters_for_a_table_are_served_in_order() {
    let locks = Arc::new(LockTable::new());
    let interrupt = || Arc::new(Interrupt::default());
    let table = LockName::table(1);
    take(&locks, 1, table, SHARE, WaitPolicy::Block).expect("free");
    let exclusive = begin_waiting(&locks, 2, table, EXCLUSIVE, interrupt());
    // A share lock would be compatible with the holder, but the exclusive request came first.
    assert_eq!(take(&locks, 3, table, SHARE, WaitPolicy::Skip), Ok(Acquired::Skipped));
    let share = begin_waiting(&locks, 3, table, SHARE, interrupt());
    locks.release(OwnerId(1), [table]);
    assert_eq!(exclusive.join().expect("no panic"), Ok(Acquired::New));
    thread::sleep(Duration::from_millis(5));
    assert!(!share.is_finished());
    locks.release(OwnerId(2), [table]);
    assert_eq!(share.join().expect("no panic"), Ok(Acquired::New));
}

#[test]
fn readers_of_a_row_join_readers_though_a_writer_waits() {
    let table = Arc::new(LockTable::new());
    take(&table, 1, row("a"), SHARE, WaitPolicy::Block).expect("free");
    let writer = begin_waiting(&table, 2, row("a"), EXCLUSIVE, Arc::new(Interrupt::default()));
    assert_eq!(take(&table, 3, row("a"), SHARE, WaitPolicy::Error), Ok(Acquired::New));
    table.release(OwnerId(1), [row("a")]);
    thread::sleep(Duration::from_millis(5));
    assert!(!writer.is_finished());
    table.release(OwnerId(3), [row("a")]);
    assert_eq!(writer.join().expect("no panic"), Ok(Acquired::New));
}

/// PostgreSQL's documentation, 13.3.2, table "Conflicting Row-Level Locks".
#[test]
fn row_modes_conflict_as_in_postgres() {
    let modes = [RowLockMode::KeyShare, RowLockMode::Share, RowLockMode::NoKeyUpdate, RowLockMode::Exclusive];
    for (held, cells) in modes.into_iter().zip(["   X", "  XX", " XXX", "XXXX"]) {
        for (requested, cell) in modes.into_iter().zip(cells.chars()) {
            let conflict = LockModes::of_row(held).conflicts_with(LockModes::of_row(requested));
            assert_eq!(conflict, cell == 'X', "{held:?} held, {requested:?} requested");
        }
    }
}

#[test]
fn a_weakened_lock_lets_in_those_that_it_now_admits() {
    let table = Arc::new(LockTable::new());
    take(&table, 1, row("a"), SHARE, WaitPolicy::Block).expect("free");
    assert_eq!(take(&table, 1, row("a"), EXCLUSIVE, WaitPolicy::Block), Ok(Acquired::Raised(SHARE)));
    let reader = begin_waiting(&table, 2, row("a"), SHARE, Arc::new(Interrupt::default()));
    table.weaken(OwnerId(1), row("a"), SHARE);
    assert_eq!(reader.join().expect("no panic"), Ok(Acquired::New));
    assert_eq!(take(&table, 2, row("a"), EXCLUSIVE, WaitPolicy::Skip), Ok(Acquired::Skipped));
}

#[test]
fn a_session_never_waits_for_its_own_transaction() {
    let table = LockTable::new();
    let key = AdvisoryKey { database: 5, key: 7, pair: false };
    let name = LockName::advisory(key);
    let exclusive = LockModes::of_advisory(true);
    let take = |owner| table.acquire(owner, name, exclusive, WaitPolicy::Skip, &Interrupt::default());
    assert_eq!(take(OwnerId::of_process(3)), Ok(Acquired::New));
    assert_eq!(take(OwnerId::of_session(3)), Ok(Acquired::New));
    assert_eq!(take(OwnerId::of_process(4)), Ok(Acquired::Skipped));
    table.release(OwnerId::of_process(3), [name]);
    assert_eq!(take(OwnerId::of_process(4)), Ok(Acquired::Skipped));
    let status = table.status();
    assert_eq!((status.len(), status[0].process, status[0].target), (1, 3, LockTarget::Advisory(key)));
    table.give_back(OwnerId::of_session(3), name, exclusive);
    assert_eq!(take(OwnerId::of_process(4)), Ok(Acquired::New));
}

#[test]
fn a_holder_that_wants_more_goes_before_the_queue() {
    let table = Arc::new(LockTable::new());
    let interrupt = || Arc::new(Interrupt::default());
    take(&table, 1, row("a"), SHARE, WaitPolicy::Block).expect("free");
    take(&table, 2, row("a"), SHARE, WaitPolicy::Block).expect("shared");
    let stranger = begin_waiting(&table, 3, row("a"), EXCLUSIVE, interrupt());
    let upgrade = begin_waiting(&table, 1, row("a"), EXCLUSIVE, interrupt());
    table.release(OwnerId(2), [row("a")]);
    assert_eq!(upgrade.join().expect("no panic"), Ok(Acquired::Raised(SHARE)));
    assert!(!stranger.is_finished());
    table.release(OwnerId(1), [row("a")]);
    assert_eq!(stranger.join().expect("no panic"), Ok(Acquired::New));
}

#[test]
fn a_wait_ends_with_lock_timeout_or_cancel_and_frees_those_behind() {
    // A table's: there requests queue, while readers of a row join those that have it.
    let table = Arc::new(LockTable::new());
    let name = LockName::table(1);
    take(&table, 1, name, SHARE, WaitPolicy::Block).expect("free");

    let interrupt = Arc::new(Interrupt::default());
    interrupt.set_lock_timeout_ms(30);
    let began = Instant::now();
    let error = table.acquire(OwnerId(2), name, EXCLUSIVE, WaitPolicy::Block, &interrupt).expect_err("held");
    assert_eq!(error.state(), SqlState::LOCK_NOT_AVAILABLE);
    assert_eq!(error.message(), "canceling statement due to lock timeout");
    assert!(began.elapsed() >= Duration::from_millis(30));

    let interrupt = Arc::new(Interrupt::default());
    let cancelled = begin_waiting(&table, 2, name, EXCLUSIVE, interrupt.clone());
    let behind = begin_waiting(&table, 3, name, SHARE, Arc::new(Interrupt::default()));
    interrupt.raise(InterruptReason::UserCancel);
    let error = cancelled.join().expect("no panic").expect_err("cancelled");
    assert_eq!(error.state(), SqlState::QUERY_CANCELED);
    assert_eq!(behind.join().expect("no panic"), Ok(Acquired::New));
}

#[test]
fn a_cycle_costs_exactly_one_victim() {
    for owners in [2_u64, 3, 5] {
        let table = Arc::new(LockTable::new());
        let name = move |owner: u64| row(&format!("row {}", owner % owners));
        for owner in 0..owners {
            take(&table, owner, name(owner), EXCLUSIVE, WaitPolicy::Block).expect("free");
        }
        let victims = Arc::new(AtomicU64::new(0));
        let threads: Vec<_> = (0..owners)
            .map(|owner| {
                let table = table.clone();
                let victims = victims.clone();
                thread::spawn(move || {
                    let got = take(&table, owner, name(owner + 1), EXCLUSIVE, WaitPolicy::Block);
                    if let Err(error) = got {
                        assert_eq!(error.state(), SqlState::DEADLOCK_DETECTED);
                        let detail = error.fields().detail.clone().expect("the cycle");
                        assert_eq!(detail.lines().count() as u64, owners, "{detail}");
                        assert!(detail.starts_with(&format!("Process {owner} waits for AccessExclusiveLock on")));
                        victims.fetch_add(1, Ordering::Relaxed);
                    }
                    table.release(OwnerId(owner), [name(owner), name(owner + 1)]);
                })
            })
            .collect();
        threads.into_iter().for_each(|thread| thread.join().expect("no panic"));
        assert_eq!(victims.load(Ordering::Relaxed), 1);
        assert_eq!((table.deadlocks(), table.len()), (1, 0));
    }
}

#[test]
fn who_looks_before_the_victim_has_left_is_none() {
    let table = Arc::new(LockTable::new());
    let names = [row("a"), row("b")];
    (0..2).for_each(|owner| assert!(take(&table, owner, names[owner as usize], EXCLUSIVE, WaitPolicy::Block).is_ok()));
    let interrupts = [0, 1].map(|_| Arc::new(Interrupt::default()));
    let wait =
        |owner: usize| begin_waiting(&table, owner as u64, names[1 - owner], EXCLUSIVE, interrupts[owner].clone());
    let waiting = [0, 1].map(wait);
    let waiter = |owner| table.waits.lock().get(&OwnerId(owner)).cloned();
    // On a busy machine they may have looked themselves.
    let found: Vec<_> =
        [0, 1].map(waiter).into_iter().flatten().map(|(name, waiter)| table.find_deadlock(name, &waiter)).collect();
    assert!(found.iter().filter(|found| matches!(found, super::table::Search::Deadlock(_))).count() <= 1, "{found:?}");
    assert_eq!(table.deadlocks(), 1);
    interrupts.iter().for_each(|interrupt| interrupt.raise(InterruptReason::UserCancel));
    waiting.into_iter().for_each(|thread| assert!(thread.join().expect("no panic").is_err()));
    (0..2).for_each(|owner| table.release(OwnerId(owner), names));
    assert_eq!(table.len(), 0);
}

#[test]
fn a_cycle_through_a_queue_costs_no_victim() {
    let table = Arc::new(LockTable::new());
    let first = LockName::table(1);
    let second = LockName::table(2);
    let read = LockModes::of(TableLockMode::AccessShare);
    let alter = LockModes::of(TableLockMode::AccessExclusive);
    take(&table, 1, first, read, WaitPolicy::Block).expect("free");
    take(&table, 2, second, alter, WaitPolicy::Block).expect("free");
    let ddl = begin_waiting(&table, 3, first, alter, Arc::default());
    let reader = begin_waiting(&table, 1, second, read, Arc::default());
    // Only the request of 3 is in the way, which waits for 1, which waits for 2.
    assert_eq!(take(&table, 2, first, read, WaitPolicy::Block), Ok(Acquired::New));
    table.release(OwnerId(2), [first, second]);
    assert_eq!(reader.join().expect("no panic"), Ok(Acquired::New));
    table.release(OwnerId(1), [first, second]);
    assert_eq!(ddl.join().expect("no panic"), Ok(Acquired::New));
    assert_eq!(table.deadlocks(), 0);
}

#[test]
fn table_and_row_locks_deadlock_together() {
    let table = Arc::new(LockTable::new());
    let access_exclusive = LockModes::of(TableLockMode::AccessExclusive);
    take(&table, 1, LockName::table(42), LockModes::of(TableLockMode::RowExclusive), WaitPolicy::Block).expect("free");
    take(&table, 2, row("a"), EXCLUSIVE, WaitPolicy::Block).expect("free");
    let for_ddl = table.clone();
    let ddl = thread::spawn(move || {
        let outcome = take(&for_ddl, 2, LockName::table(42), access_exclusive, WaitPolicy::Block);
        // Victim or not, its transaction ends.
        for_ddl.release(OwnerId(2), [LockName::table(42), row("a")]);
        outcome
    });
    let update = take(&table, 1, row("a"), EXCLUSIVE, WaitPolicy::Block);
    table.release(OwnerId(1), [LockName::table(42), row("a")]);
    let ddl = ddl.join().expect("no panic");
    // The cycle is certain only if both waited before either was through.
    assert!(update.is_ok() || ddl.is_ok(), "{update:?} {ddl:?}");
    assert_eq!(u64::from(update.is_err()) + u64::from(ddl.is_err()), table.deadlocks());
}

#[test]
fn many_threads_exclude_each_other() {
    let table = Arc::new(LockTable::new());
    let inside = Arc::new(AtomicU64::new(0));
    let threads: Vec<_> = (0..4_u64)
        .map(|thread| {
            let table = table.clone();
            let inside = inside.clone();
            thread::spawn(move || {
                for round in 0..500_u64 {
                    let owner = OwnerId(thread * 1000 + round);
                    let name = row("hot");
                    table.acquire(owner, name, EXCLUSIVE, WaitPolicy::Block, &Interrupt::default()).expect("no cycle");
                    assert_eq!(inside.fetch_add(1, Ordering::SeqCst), 0);
                    inside.fetch_sub(1, Ordering::SeqCst);
                    table.release(owner, [name]);
                }
            })
        })
        .collect();
    threads.into_iter().for_each(|thread| thread.join().expect("no panic"));
    assert_eq!(table.len(), 0);
}

fn on_disk(table: &LockTable, owner: u64) -> SpilledLocks {
    SpilledLocks::new(table, OwnerId(owner), SpillSpace::unlimited(std::env::temp_dir()))
}

/// Locks the rows of some numbers.
fn grants(table: &LockTable, owner: u64, rows: std::ops::Range<usize>, modes: LockModes) -> Vec<Grant> {
    let grant = |name| {
        assert_eq!(take(table, owner, name, modes, WaitPolicy::Error), Ok(Acquired::New));
        Grant { name, modes, before: LockModes::NONE }
    };
    rows.map(|number| row(&number.to_string())).map(grant).collect()
}

/// The numbers below 2000 whose rows a further transaction cannot lock.
fn refused(table: &LockTable, modes: LockModes) -> Vec<usize> {
    let is_refused = |number: &usize| {
        let name = row(&number.to_string());
        let acquired = take(table, 99, name, modes, WaitPolicy::Skip).expect("no wait");
        table.release(OwnerId(99), [name]);
        acquired == Acquired::Skipped
    };
    (0..2000).filter(is_refused).collect()
}

#[test]
fn spilled_locks_are_exact_and_take_no_entries() {
    let table = LockTable::new();
    let mut first = on_disk(&table, 1);
    let mut second = on_disk(&table, 2);
    first.take_over(&table, &grants(&table, 1, 0..1000, SHARE)).expect("room");
    second.take_over(&table, &grants(&table, 2, 900..1200, SHARE)).expect("room");
    first.take_over(&table, &grants(&table, 1, 0..600, EXCLUSIVE)).expect("room");
    let check = |exclusive: std::ops::Range<usize>, any: std::ops::Range<usize>| {
        assert_eq!(refused(&table, SHARE), Vec::from_iter(exclusive));
        assert_eq!(refused(&table, EXCLUSIVE), Vec::from_iter(any));
        assert_eq!(table.len(), 0);
    };
    let error = take(&table, 1, row("950"), EXCLUSIVE, WaitPolicy::Error).expect_err("shared");
    assert_eq!((error.state(), table.len()), (SqlState::LOCK_NOT_AVAILABLE, 0));
    check(0..600, 0..1200);
    first.release_from(&table, 1300);
    check(0..300, 0..1200);
    first.release_from(&table, 0);
    check(0..0, 900..1200);
}

#[test]
fn a_merge_drops_repeated_and_released_locks() {
    let table = LockTable::new();
    let mut spilled = on_disk(&table, 1);
    spilled.take_over(&table, &grants(&table, 1, 0..1000, EXCLUSIVE)).expect("room");
    spilled.release_from(&table, 400);
    for _ in 0..MERGE_RUNS {
        spilled.take_over(&table, &grants(&table, 1, 300..500, EXCLUSIVE)).expect("room");
    }
    assert_eq!(spilled.run_entries(), [500, 200]);
    assert_eq!(refused(&table, SHARE), Vec::from_iter(0..500));
    spilled.release_from(&table, 350);
    assert_eq!(refused(&table, SHARE), Vec::from_iter(0..350));
}

#[test]
fn locks_stay_in_memory_when_the_disk_refuses_them() {
    let table = LockTable::new();
    let mut spilled = SpilledLocks::new(&table, OwnerId(1), SpillSpace::new(std::env::temp_dir(), 10_000));
    let error = spilled.take_over(&table, &grants(&table, 1, 0..1000, EXCLUSIVE)).expect_err("no room");
    assert_eq!((error.code(), spilled.end()), ("54000", 0));
    assert_eq!(refused(&table, SHARE), Vec::from_iter(0..1000));
}

#[test]
fn waits_for_spilled_locks_are_shown_and_can_deadlock() {
    let table = Arc::new(LockTable::new());
    let mut spilled = on_disk(&table, 1);
    let granted = grants(&table, 1, 0..10, EXCLUSIVE);
    let wait = |owner, key| {
        let interrupt = Arc::new(Interrupt::default());
        interrupt.set_deadlock_timeout_ms(3_600_000);
        (begin_waiting(&table, owner, row(key), SHARE, interrupt.clone()), interrupt)
    };
    let blockers = || -> Vec<u32> { table.status().into_iter().flat_map(|lock| lock.blocked_by).collect() };
    take(&table, 3, row("other"), EXCLUSIVE, WaitPolicy::Error).expect("free");
    let (earlier, _) = wait(2, "2");
    spilled.take_over(&table, &granted).expect("room");
    let (later, _) = wait(3, "8");
    let (cancelled, interrupt) = wait(4, "4");
    assert_eq!(blockers(), [1, 1, 1]);
    interrupt.raise(InterruptReason::UserCancel);
    assert!(cancelled.join().expect("no panic").is_err());
    assert_eq!(table.len(), 3, "a stand-in leaves with the last waiter");
    let cycle = take(&table, 1, row("other"), SHARE, WaitPolicy::Block).expect_err("a cycle");
    assert_eq!(cycle.state(), SqlState::DEADLOCK_DETECTED);
    // The release of a second grant leaves the first.
    take(&table, 1, row("2"), EXCLUSIVE, WaitPolicy::Error).expect("its own");
    table.release(OwnerId(1), [row("2")]);
    spilled.release_from(&table, 5);
    assert_eq!(later.join().expect("no panic"), Ok(Acquired::New));
    assert_eq!(blockers(), [1]);
    spilled.release_from(&table, 0);
    assert_eq!(earlier.join().expect("no panic"), Ok(Acquired::New));
}

#[test]
fn weak_table_locks_take_no_shard() {
    let table = LockTable::new();
    let write = LockModes::of(TableLockMode::RowExclusive);
    let shards = table.lock_all();
    assert!((0..SLOT_LOCKS as u64).all(|oid| table.acquire_weak(OwnerId(1), oid, write)));
    assert!(!table.acquire_weak(OwnerId(1), 1000, write), "the slot is full");
    table.release_table(OwnerId(1), 0, write);
    assert!(!table.acquire_weak(OwnerId(1), 0, LockModes::of(TableLockMode::ShareUpdateExclusive)));
    drop(shards);
    assert_eq!(table.status().len(), SLOT_LOCKS - 1);
}

#[test]
fn a_strong_request_closes_the_fast_path_while_it_lasts() {
    let table = Arc::new(LockTable::new());
    let name = LockName::table(1);
    let [read, _, write, .., alter] = MODES.map(LockModes::of);
    assert!(table.acquire_weak(OwnerId(1), 1, read));
    assert_eq!(take(&table, 2, name, alter, WaitPolicy::Skip), Ok(Acquired::Skipped));
    assert!(table.acquire_weak(OwnerId(1), 1, write));
    table.release_table(OwnerId(1), 1, read.union(write));
    assert!(table.status().is_empty(), "one mode was on each path");
    assert!(table.acquire_weak(OwnerId(1), 1, read));
    let ddl = begin_waiting(&table, 2, name, alter, Arc::default());
    assert!(!table.acquire_weak(OwnerId(3), 1, read));
    table.release_table(OwnerId(1), 1, read);
    assert_eq!(ddl.join().expect("no panic"), Ok(Acquired::New));
    assert!(!table.acquire_weak(OwnerId(3), 1, read));
    table.release_table(OwnerId(2), 1, alter);
    assert!(table.acquire_weak(OwnerId(3), 1, read));
}

#[test]
fn a_queue_without_a_cycle_is_searched_without_the_other_shards() {
    let table = Arc::new(LockTable::new());
    let name = row("hot");
    assert!(take(&table, 0, name, EXCLUSIVE, WaitPolicy::Block).is_ok());
    let other = table.shards[(table.shard_index(name) + 1) % table.shards.len()].lock();
    let interrupt = Arc::new(Interrupt::default());
    let waiting = begin_waiting(&table, 1, name, EXCLUSIVE, interrupt);
    let (_, waiter) = table.waits.lock()[&OwnerId(1)].clone();
    assert!(matches!(table.find_deadlock(name, &waiter), super::table::Search::NoCycle));
    drop(other);
    table.release(OwnerId(0), [name]);
    assert!(waiting.join().expect("no panic").is_ok());
}

#[test]
fn a_cycle_through_an_edge_that_a_grant_has_made_is_found() {
    let table = Arc::new(LockTable::new());
    let hot = row("hot");
    let other = row("other");
    assert!(take(&table, 0, hot, EXCLUSIVE, WaitPolicy::Block).is_ok());
    assert!(take(&table, 2, other, EXCLUSIVE, WaitPolicy::Block).is_ok());
    // Neither searches by itself, as if each had done so while there was no cycle.
    let [first, second] = [1, 2].map(|owner| {
        let interrupt = Arc::new(Interrupt::default());
        interrupt.set_deadlock_timeout_ms(3_600_000);
        begin_waiting(&table, owner, hot, EXCLUSIVE, interrupt)
    });
    table.release(OwnerId(0), [hot]);
    assert!(first.join().expect("no panic").is_ok());
    // The new holder runs, so only a wait of its own can close a cycle.
    let error = take(&table, 1, other, EXCLUSIVE, WaitPolicy::Block).expect_err("it is a deadlock");
    assert_eq!(error.code(), "40P01");
    table.release(OwnerId(1), [hot]);
    assert!(second.join().expect("no panic").is_ok());
}

#[test]
fn the_record_of_key_updates_forgets_the_oldest_commits_on_the_safe_side() {
    const COMMITS: u64 = 200_000;
    let name = |tree: u64, commit: u64| LockName::row(TreeId(PageNo(tree)), &commit.to_be_bytes());
    let updates = KeyUpdates::new();
    for commit in 1..=COMMITS {
        updates.publish(&[name(1, commit)], Lsn(commit), || Lsn::ZERO);
    }
    let positions = Positions::new(Lsn(COMMITS));
    let has_since = |row, snapshot| updates.has_since(row, Lsn(snapshot)).if_visible(&positions).expect("visible");
    assert!(!has_since(name(1, COMMITS), COMMITS), "a snapshot that shows the commit has missed no update");
    assert!((1..=COMMITS).all(|commit| has_since(name(1, commit), commit - 1)), "no update is denied");
    let untouched = name(1, 0);
    assert!(!has_since(untouched, COMMITS - 50_000), "the answer for a recent snapshot is exact");
    assert!(has_since(untouched, COMMITS - 2 * 65_536), "older commits are forgotten");
    assert!(!has_since(name(2, 1), 0), "other tables are not affected");
    updates.publish_unlisted(&[TreeId(PageNo(2))], Lsn(COMMITS));
    assert!(has_since(name(2, 1), COMMITS - 1) && !has_since(name(2, 1), COMMITS));
}

#[test]
fn a_batch_visits_each_shard_once_and_keeps_the_order_of_a_lock() {
    let table = LockTable::new();
    let names: Vec<_> =
        (0..2000_u32).map(|key| LockName::row(Default::default(), &(key % 1500).to_be_bytes())).collect();
    let mut expected: Vec<_> = names.iter().map(|name| table.shard_index(*name)).zip(0..).collect();
    expected.sort_unstable();
    assert_eq!(table.by_shard(names.iter().copied()), expected);
    assert_eq!(expected.chunk_by(|a, b| a.0 == b.0).count(), table.shards.len());
}
