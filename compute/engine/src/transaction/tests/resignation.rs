//! A primary resigns after its writers, and before its readers.

use std::time::Duration;

use alluvium_base::error::SqlState;
use alluvium_base::store::{
    AdvisoryKey, ImmediateRows, Receipts, SessionLocks, StatementOutcome, TableLockMode, WaitPolicy,
};

use super::*;

const KEY: AdvisoryKey = AdvisoryKey { database: 1, key: 1, pair: false };

fn closes_within(world: &World, milliseconds: u64) -> bool {
    let patience = Duration::from_millis(milliseconds);
    world.runtime.block_on(async { tokio::time::timeout(patience, world.compute.outlast_writers()).await.is_ok() })
}

#[test]
fn writes_and_locks_delay_a_resignation() {
    let world = World::new(256);
    let tree = world.tree();
    let cases: [&dyn Fn(&Sequential); 3] = [
        &|transaction| put(transaction, tree, "key", "value"),
        &|transaction| assert!(transaction.lock_table(1, TableLockMode::RowShare, WaitPolicy::Block).unwrap()),
        &|transaction| assert!(transaction.lock_advisory(KEY, false, WaitPolicy::Block).unwrap()),
    ];
    for case in cases {
        let transaction = world.begin();
        transaction.begin_statement().unwrap();
        case(&transaction);
        transaction.end_statement(StatementOutcome::Keep);
        assert!(!closes_within(&world, 50));
        world.commit(&transaction).unwrap();
    }
    let holder = Interrupt::of_process(1);
    assert!(world.compute.lock_for_session(&holder, KEY, true, WaitPolicy::Block).unwrap());
    assert!(!world.compute.lock_for_session(&Interrupt::of_process(2), KEY, true, WaitPolicy::Skip).unwrap());
    assert!(world.compute.lock_for_session(&Interrupt::of_process(3), KEY, true, WaitPolicy::Error).is_err());
    assert!(!closes_within(&world, 50));
    world.compute.unlock_for_session(&holder, KEY, true);
    assert!(closes_within(&world, 10_000));
}

#[test]
fn snapshots_outlive_a_resignation_and_all_else_is_refused() {
    let mut world = World::new(256);
    let tree = world.tree();
    world.put(tree, &[("key", "old")]);
    // The readers must fetch their page after the successor has changed it.
    world.restart(256);
    let levels = [IsolationLevel::ReadCommitted, IsolationLevel::RepeatableRead, IsolationLevel::Serializable];
    let readers = levels.map(|level| world.begin_at(level));
    for reader in &readers {
        reader.lock_table(1, TableLockMode::AccessShare, WaitPolicy::Block).unwrap();
        reader.begin_statement().unwrap();
    }
    assert!(closes_within(&world, 10_000));
    world.runtime.block_on(world.compute.resign()).unwrap();
    let successor = world.runtime.block_on(start(&world.log, &world.pages, &world.config));
    let old = std::mem::replace(&mut world.compute, successor);
    world.put(tree, &[("key", "new")]);

    let check_refused = |outcome: Result<()>| assert_eq!(outcome.unwrap_err().state(), SqlState::ADMIN_SHUTDOWN);
    assert!(old.is_unavailable());
    for (reader, level) in readers.iter().zip(levels) {
        assert_eq!(text(reader.get(tree, b"key").unwrap()).unwrap(), "old");
        check_refused(reader.put(tree, b"key", Bytes::new()));
        check_refused(reader.lock_advisory(KEY, true, WaitPolicy::Block).map(drop));
        reader.end_statement(StatementOutcome::Keep);
        assert_eq!(reader.begin_statement().is_err(), level.is_by_statement());
        reader.commit().unwrap();
        check_refused(begin(&old, level).begin_statement());
    }
    check_refused(old.put_immediate(tree, b"key", Bytes::new()).map(drop));
    check_refused(old.lock_for_session(&Interrupt::of_process(1), KEY, true, WaitPolicy::Block).map(drop));
    world.runtime.block_on(old.shutdown()).unwrap();
}
