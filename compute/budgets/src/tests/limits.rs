//! Slots, time, the log rate, and the bounds.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use alluvium_base::budget::{Limits, Need};
use alluvium_base::interrupt::Wait;
use alluvium_base::supervision::supervise;

use super::{Session, Uniform, branch, weight};
use crate::groups::{MAX_GROUPS, MAX_QUEUED};
use crate::publisher::{MAX_LABELLED_GROUPS, Publisher};
use crate::{BudgetStatus, Scheduler};

fn active(active: u32) -> Option<Limits> {
    Some(Limits { active, ..Limits::default() })
}

#[test]
fn a_slot_passes_on_in_order_when_its_statement_ends_or_waits_for_a_lock() {
    let main = branch(false);
    let sessions = [1, 2, 3, 4].map(|process| Session::new(&main, process, 1, active(1)));
    let admitted = || sessions.each_ref().map(|session| session.asks(Need::Statement));
    assert!(sessions[0].asks(Need::Statement) && sessions[1].asks(Need::Point));
    assert_eq!(admitted(), [true, false, false, false]);
    main.groups.lock().release_slots(sessions[0].id);
    supervise(&sessions[1].interrupt, || {
        let pass_time = || (0..3).for_each(|_| drop(main.groups.lock().survey(10_000)));
        pass_time();
        assert_eq!(admitted(), [false, true, false, false]);
        let _wait = sessions[1].interrupt.waiting(Wait::Lock);
        pass_time();
    });
    assert_eq!(admitted(), [false, false, true, false]);
    main.groups.lock().follow(&Uniform(2, active(2)));
    assert_eq!(admitted(), [false, false, true, true]);
    main.groups.lock().follow(&Uniform(3, None));
    assert_eq!(admitted(), [true; 4]);
    assert_eq!(main.groups.lock().status("", None).len(), 1);
}

#[test]
fn a_statement_needs_a_slot_of_its_role_and_one_of_its_branch() {
    let trial = branch(true);
    trial.groups.lock().set_branch_limits(active(2).unwrap());
    let roles = [(1, active(1)), (1, active(1)), (2, active(9)), (3, None)];
    let sessions = roles.map(|(role, limits)| Session::new(&trial, role, role, limits));
    let admitted = || sessions.each_ref().map(|session| session.asks(Need::Statement));
    assert_eq!(admitted(), [true, false, true, false]);
    trial.groups.lock().release_slots(sessions[0].id);
    assert_eq!(admitted(), [false, false, true, true]);
}

#[test]
fn time_counts_for_each_statement_and_only_while_it_runs() {
    let main = branch(false);
    let session = Session::new(&main, 1, 1, Some(Limits { time_ms: 100, ..Limits::default() }));
    let is_overdue = || !main.groups.lock().survey(60_000).overdue.is_empty();
    assert_eq!([is_overdue(), is_overdue()], [false, false]);
    supervise(&session.interrupt, || {
        assert!(!is_overdue());
        session.seat.timeout.end_statement();
        assert_eq!([is_overdue(), is_overdue(), is_overdue()], [false, false, true]);
    });
    let timeout = &session.seat.timeout;
    timeout.raise(&session.interrupt);
    assert_eq!(session.interrupt.check().unwrap_err().code(), "57014");
    timeout.end_work();
    timeout.raise(&session.interrupt);
    assert!(session.interrupt.check().is_ok());
}

#[test]
fn a_debt_of_log_delays_only_writers_and_outlives_its_session() {
    let main = branch(false);
    let limits = Some(Limits { log_bytes_per_s: 1000, ..Limits::default() });
    let first = Session::new(&main, 1, 1, limits);
    first.seat.log_bytes.store(10_000, Relaxed);
    main.groups.lock().leave(first.id);
    let second = Session::new(&main, 2, 1, limits);
    assert!(second.asks(Need::Statement));
    main.groups.lock().tick(8_900_000);
    assert!(!second.asks(Need::Log));
    main.groups.lock().tick(200_000);
    assert!(second.asks(Need::Log));
}

#[test]
fn the_queue_is_bounded() {
    let main = branch(false);
    for number in 0..10 * MAX_QUEUED {
        let session = Session::new(&main, 1, 1, active(1));
        let outcome = main.groups.lock().admit(session.id, Need::Statement, None);
        assert_eq!(outcome.is_err_and(|error| error.code() == "53000"), number > MAX_QUEUED);
    }
}

#[test]
fn further_roles_share_one_group_with_their_strictest_limits() {
    let main = branch(false);
    let first = Session::new(&main, 0, 0, weight(5));
    for role in 1..10 * MAX_GROUPS as u32 {
        Session::new(&main, role, role, if role % 2 == 0 { weight(5) } else { active(3) });
    }
    main.groups.lock().leave(first.id);
    Session::new(&main, 0, u32::MAX, weight(5));
    let groups = main.groups.lock().status("", None);
    let shared = groups.last().unwrap();
    assert_eq!((groups.len(), shared.sessions as usize), (MAX_GROUPS + 2, 9 * MAX_GROUPS));
    assert_eq!((shared.limits.cpu_weight, shared.limits.active), (5, 3));
}

#[test]
fn the_series_of_the_metrics_are_bounded() {
    let scheduler = Arc::new(Scheduler::default());
    let group = branch(false).groups.lock().status("", None).remove(0);
    let named = |number: usize| BudgetStatus { role: Some(number.to_string()), ..group.clone() };
    let mut publisher = Publisher::new(scheduler.labelled.clone());
    publisher.publish((0..10 * MAX_LABELLED_GROUPS).map(named).collect());
    // The further groups share one more pair of labels.
    assert_eq!(scheduler.labelled.names().len(), MAX_LABELLED_GROUPS + 1);

    // A branch that has ended leaves its places to later ones.
    drop(publisher);
    let mut later = Publisher::new(scheduler.labelled.clone());
    later.publish(vec![BudgetStatus { branch: "later".to_owned(), ..named(1) }]);
    assert_eq!(scheduler.labelled.names(), [("later".to_owned(), "1".to_owned())]);
}
