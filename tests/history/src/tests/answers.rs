//! Histories with checks of constraints, advisory locks and answers to the client. [`parse`] describes the notation.

use super::{check, parse};
use crate::Anomaly::*;

#[test]
fn later_statements_see_what_a_check_found() {
    let of = |level: &str, rest: &str| format!("A rc | A xy+1;1 | A lost | B {level} | {rest} | B commit");
    check(&[], &of("rc", "B x?1 | B xy=1;1"));
    check(&[UnseenCheck], &of("rc", "B x?1 | B x="));
    check(&[UnseenCheck], &of("rc", "B x?1 | B y="));
    // A rollback to a savepoint does not take back what the transaction has learnt.
    check(&[UnseenCheck], &of("rc", "B x?1 | B undo 0 | B x="));
    // A check looks past the snapshot of a transaction, which stays as it is.
    check(&[], &of("rr", "B x= | B x?1 | B x="));
    check(&[], "A ser | B ser | B y= | A xy+1;1 | A commit | B x?1 | B commit | C rc | C xy=1;1");
}

#[test]
fn a_check_reads_the_newest_state_and_keeps_no_lock() {
    check(&[], "A rc | A x? | B rc | B x+1 | B commit | A commit | C rc | C x=1");
    check(&[StaleRead], "A rr | A y= | B rc | B x+1 | B commit | A x? | A commit | C rc | C x=1");
    check(&[AbortedRead], "A rc | A x+1 | B rc | B x?1 | A abort");
    // Two inserts of one unique key have both succeeded.
    let findings = parse("A rc | B rc | A x+1 | A x!1 | B x+2 | B x!2 | A commit | B commit").check();
    assert!(findings.iter().any(|finding| finding.anomaly == IncompatibleOrder), "{findings:#?}");
}

#[test]
fn the_holder_of_an_advisory_lock_sees_the_earlier_holders() {
    let of = |middle: &str| format!("A rc | A x# | A x+1 | B rc | {middle} | C rc | C x=1");
    check(&[], &of("A lost | B x#1"));
    check(&[UnseenLockHolder], &of("B x# | A commit"));
    // Without the lock, the same snapshot is legal.
    check(&[], &of("B x= | A commit"));
    check(&[], "A rc | A x# | A x+1 | A undo 1 | B rc | B x# | B commit | A commit");
    check(&[], "A@1 rc | A x# | A x+1 | B@2 rc | B x# | B commit | A commit | C@1 rc | C x=1");
}

#[test]
fn later_transactions_see_what_a_final_answer_has_confirmed() {
    let of = |reader: &str| format!("A rc | A x+1 | A lost | B rc | {reader} | C rc | C x= | D rc | D x=1");
    check(&[], &of("B x?1"));
    check(&[], &of("B x!1 | B result"));
    check(&[], &of("B lock | B x?1 | B result"));
    check(&[StaleRead], &of("B x?1 | B result"));
    check(&[StaleRead], &of("B x?1 | B commit"));
    check(&[StaleRead], &of("B lock | B x?1 | B error"));
    check(&[StaleRead], &of("B x!1 | B error"));
    check(&[StaleRead], &of("B lock | B x=1 | B error"));
    check(&[StaleRead], &of("B x!1 | B undo 0 | B result"));
    // A snapshot between the read and the answer may still be older.
    check(&[], "A rc | A x+1 | A lost | B rc | B x?1 | C rc | C x= | B error | C x=1");
}

#[test]
fn a_final_answer_rests_on_no_lost_commit() {
    // The rest of a history in which A appends to x and is lost, and the anomaly.
    let cases = [
        ("A lost | B rc | B x?1", None),
        ("A lost | B rr | B y= | B x?1", None),
        ("A lost | B rc | B x!1 | B result", None),
        ("A lost | B rc | B lock | B x?1 | B result", None),
        ("A lost | B rc | B y? | B error | B x!1", None),
        ("A async | A commit | B rc | B x?1 | B error", None),
        ("A lost | B rc | B lock | B x?1 | B error", Some(ErrorFromLostCommit)),
        ("A lost | B rc | B x!1 | B result | B y? | B error", Some(ErrorFromLostCommit)),
        ("A lost | B rc | B x?1 | B result", Some(ResultFromLostCommit)),
        ("A lost | B rc | B x!1 | B undo 0 | B result", Some(ResultFromLostCommit)),
        ("A lost | B rc | B x?1 | B commit", Some(LostDependency)),
        ("A lost | B rc | B x#1", Some(LostDependency)),
    ];
    for (rest, expected) in cases {
        let findings = parse(&format!("primary 1 | A rc | A x+1 | {rest}")).check_losses(&[].into()).findings;
        let found: Vec<_> = findings.iter().map(|finding| finding.anomaly).collect();
        assert_eq!(found, Vec::from_iter(expected), "{rest}: {findings:#?}");
    }
}
