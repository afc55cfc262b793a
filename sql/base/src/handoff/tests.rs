//! The interrupt, the account and the stack guard on the other side of a hand-off.

use std::sync::mpsc::sync_channel;

use super::*;
use crate::{blocking, memory, stack};

fn on_thread<T: Send + 'static>(supervisor: &Supervisor, work: impl FnOnce() -> T + Send + 'static) -> T {
    let (sender, receiver) = sync_channel(1);
    supervisor.start_thread("test", move || sender.send(work()).unwrap()).unwrap();
    receiver.recv().unwrap()
}

/// The messages of a poll on a thread, of a wait on a thread, and of a poll in a task.
fn errors(supervisor: &Supervisor) -> Vec<String> {
    let polled = on_thread(supervisor, supervision::poll);
    let waited = on_thread(supervisor, supervision::check_interrupt);
    let in_task = blocking::block_on(supervisor.task(async { supervision::poll() }));
    [polled, waited, in_task].into_iter().filter_map(Result::err).map(|error| error.message().to_owned()).collect()
}

#[test]
fn an_interrupt_of_the_statement_reaches_its_work_and_stays_there() {
    for delegate in [Delegation::of, Delegation::apart_from] {
        let statement = Interrupt::default();
        let earlier = delegate(&statement);
        assert!(errors(earlier.supervisor()).is_empty());
        statement.raise(InterruptReason::StatementTimeout);
        let later = delegate(&statement);
        statement.clear();
        for delegation in [earlier, later] {
            assert_eq!(errors(delegation.supervisor()), ["canceling statement due to statement timeout"; 3]);
        }
    }
}

#[test]
fn work_is_cancelled_at_the_end_of_its_delegation() {
    let statement = Interrupt::default();
    let supervisor = Delegation::of(&statement).supervisor().clone();
    assert_eq!(errors(&supervisor).len(), 3);
    assert!(statement.check().is_ok());
}

#[test]
fn memory_counts_for_the_session_unless_the_work_is_apart() {
    let statement = Interrupt::default();
    let held_after = |delegation: Delegation| {
        let charge = || supervision::with_current(|interrupt| interrupt.charge(memory::LARGE_BYTES));
        on_thread(delegation.supervisor(), charge).expect("the thread is supervised");
        statement.retained_bytes(false)
    };
    assert_eq!(held_after(Delegation::apart_from(&statement)), 0);
    assert!(held_after(Delegation::of(&statement)) >= memory::LARGE_BYTES);
}

#[test]
fn a_thread_has_the_stack_of_a_statement_and_low_priority() {
    let supervisor = Supervisor::background();
    assert!(on_thread(&supervisor, stacker::remaining_stack).unwrap() > 2 * stack::DEPTH_BYTES);
    assert_eq!(on_thread(&supervisor, priority::has_low_priority), cfg!(target_os = "linux"));
}
