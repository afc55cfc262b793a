//! Takeover, invalidation and the bounds of slots.

use super::*;
use crate::slots::Loss;
use crate::slots::maintenance::{ABSENT_ROUNDS, MAX_RESTART_LAG_BYTES};

fn code<T>(result: Result<T>) -> String {
    result.map_or_else(|error| error.code().to_owned(), |_| String::new())
}

#[test]
fn a_slot_is_free_after_a_failover_or_without_heartbeats() {
    let world = World::default();
    let session = Arc::<Interrupt>::default();
    let old = world.start(true);
    let replica = world.start(false);
    let _on_primary = create(&old, "a", 0, false, &session).unwrap();
    let _on_replica = create(&replica, "b", 0, false, &session).unwrap();
    assert_eq!(code(replica.acquire("a", &session)), "55006");
    let new = world.start(true);
    assert_eq!(code(new.acquire("a", &session)), "");

    (0..=ABSENT_ROUNDS).for_each(|_| new.maintain(&databases()).unwrap());
    world.state().computes.remove(1);
    (0..ABSENT_ROUNDS).for_each(|_| new.maintain(&databases()).unwrap());
    assert_eq!(code(new.acquire("b", &session)), "55006");
    new.maintain(&databases()).unwrap();
    assert_eq!(code(new.acquire("b", &session)), "");
    assert!(!session.ends_session());
    replica.maintain(&databases()).unwrap();
    assert!(session.ends_session());
}

#[test]
fn a_slot_is_lost_beyond_the_limit_or_after_a_recovery() {
    let world = World::default();
    let session = Arc::<Interrupt>::default();
    let primary = world.start(true);
    let behind = create(&primary, "a", 0, false, &session).unwrap();
    let at_limit = create(&primary, "b", 1, false, &Arc::default()).unwrap();
    world.state().end = MAX_RETAINED_BYTES + 1;
    primary.maintain(&databases()).unwrap();
    assert_eq!([code(behind.readable()), code(at_limit.readable())], ["55000", ""]);
    assert!(session.ends_session());

    world.state().timeline.restored_us = 1;
    let slot = world.start(true).statuses(&databases()).unwrap()[1].slot;
    assert_eq!((slot.lost, slot.holder), (Some(Loss::Restored), None));
}

#[test]
fn a_compute_that_lags_keeps_the_slots_of_databases_that_it_does_not_know() {
    let world = World::default();
    let slots = world.start(false);
    create(&slots, "a", 10, false, &Arc::default()).unwrap();
    for (as_of, remaining) in [(9, 1), (10, 0)] {
        slots.maintain(&Databases { as_of: Lsn(as_of), oids: Vec::new() }).unwrap();
        assert_eq!(world.table().slots.len(), remaining);
    }
}

#[test]
fn endless_conflicts_and_a_damaged_table_are_errors() {
    let world = World::default();
    let session = Arc::<Interrupt>::default();
    let slots = world.start(true);
    world.state().is_contended = true;
    assert_eq!(code(create(&slots, "a", 0, false, &session)), "55P03");
    world.state().value = Some((1, Bytes::from_static(b"{}")));
    assert_eq!(code(slots.maintain(&databases())), "XX001");
}

#[test]
fn the_feed_is_trimmed_without_any_slot() {
    let world = World::default();
    let primary = world.start(true);
    world.state().end = 7;
    (0..3).for_each(|_| primary.maintain(&databases()).unwrap());
    let state = world.state();
    assert_eq!((state.trimmed, state.value.as_ref().unwrap().0), (7, 1), "idle rounds write nothing");
}

#[test]
fn restart_lsn_follows_a_consumer_while_nothing_is_trimmed() {
    let world = World::default();
    let slots = world.start(false);
    let held = create(&slots, "a", 10, false, &Arc::default()).unwrap();
    for (confirmed, restart) in [(20, 9), (MAX_RESTART_LAG_BYTES + 50, 50)] {
        world.state().end = confirmed;
        assert!(held.consume(Lsn::ZERO..Lsn(confirmed)).unwrap().store().unwrap());
        assert_eq!(slots.statuses(&databases()).unwrap()[0].restart_lsn, Lsn(restart));
    }
}
