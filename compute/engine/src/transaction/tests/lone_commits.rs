//! Commits that write their own group.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use alluvium_base::store::{Interrupt, Store, TransactionOptions};
use alluvium_base::testing::Sequential;

use super::{World, put, rows};
use crate::testing::Fault;

#[test]
fn only_a_lone_session_writes_its_own_small_groups() {
    let mut world = World::new(256);
    let tree = world.tree();
    let begin = |process| {
        let interrupt = Arc::new(Interrupt::of_process(process));
        Sequential::new(world.compute.begin(TransactionOptions::default(), interrupt).expect("begin"))
    };
    let is_direct = |value: &str| {
        let transaction = begin(1);
        put(&transaction, tree, "a", value);
        world.commit(&transaction).expect("commit");
        world.log.direct_appends.swap(0, Ordering::Relaxed) == 1
    };
    // The driver may still be finishing the group before.
    let becomes_direct = || (0..1000).any(|_| is_direct("1"));
    assert!(becomes_direct() && is_direct("2"));
    drop(begin(2));
    assert!(!is_direct("3"), "another session is at work");
    assert!(becomes_direct() && !is_direct(&"x".repeat(100_000)));
    assert!(becomes_direct());
    world.log.fail_next([Fault::LostAnswer]);
    assert!(!is_direct("last"), "the driver finds out its outcome");
    world.restart(256);
    assert_eq!(rows(&world.begin(), tree), [("a".to_owned(), "last".to_owned())]);
}
