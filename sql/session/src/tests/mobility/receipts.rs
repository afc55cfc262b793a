//! The commits that carry a receipt, and the state in it.

use super::Carried;
use crate::CommitKind::{Group, Inner, Statement};
use crate::testing::Lines;
use crate::tests::rows_and_tag;

#[test]
fn each_visible_commit_has_a_receipt_of_its_kind() {
    let mut own = Carried::new();
    for (text, wanted) in [
        ("CREATE TABLE t (a int PRIMARY KEY, b int)", &[Group][..]),
        ("TABLE t; SET work_mem = '1MB'", &[]),
        ("BEGIN; INSERT INTO t VALUES (1); ROLLBACK", &[]),
        ("BEGIN; INSERT INTO t VALUES (1); COMMIT AND CHAIN", &[Statement { chain: true }]),
        ("INSERT INTO t VALUES (2); COMMIT", &[Statement { chain: false }]),
        ("DO 'BEGIN INSERT INTO t VALUES (3); COMMIT; INSERT INTO t VALUES (4); END'", &[Inner, Group]),
        ("SELECT lo_create(0)", &[Group]),
        ("CREATE INDEX CONCURRENTLY i ON t (b)", &[Group]),
        ("REINDEX SCHEMA public", &[Inner]),
        ("CREATE SEQUENCE s", &[Group]),
        ("SELECT nextval('s')", &[]),
        ("BEGIN; SELECT setval('s', 5); ROLLBACK", &[Inner]),
    ] {
        own.run(text);
        let kinds: Vec<_> = own.written.composed.lock().drain(..).map(|(kind, _)| kind).collect();
        assert_eq!(kinds, wanted, "{text}");
        assert_eq!(own.written.committed.lock().drain(..).count(), wanted.len(), "{text}");
    }
}

#[test]
fn a_receipt_has_the_state_after_its_commit() {
    let mut own = Carried::new();
    own.run(
        "CREATE TABLE t (a serial); INSERT INTO t DEFAULT VALUES;
         CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN SET app.late = 1; RETURN NULL; END';
         CREATE CONSTRAINT TRIGGER f AFTER INSERT ON t INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION f()",
    );
    own.run("BEGIN; SET work_mem = '2MB'; SET LOCAL work_mem = '3MB'; SET LOCAL lock_timeout = 9");
    rows_and_tag(&mut own.session, "INSERT INTO t DEFAULT VALUES; COMMIT").unwrap();
    let (_, changes) = own.written.composed.lock().pop().unwrap();
    assert_eq!(changes.entries, own.session.export_changes().entries);
    own.apply(changes);
    own.check(&[("SHOW work_mem; SHOW lock_timeout; SHOW app.late; SELECT lastval()", "2MB 0 1 2 SELECT 1")]);

    own.run("INSERT INTO t DEFAULT VALUES");
    let (_, changes) = own.written.composed.lock().pop().unwrap();
    assert!(matches!(&changes.entries[..], [(key, Some(value))] if key.len() + value.len() <= 5), "{changes:?}");
}

#[test]
fn work_is_unfinished_from_bind_to_sync() {
    let session = &mut Carried::new().session;
    for text in ["SET work_mem = '1MB'", "SELECT 1", "DO 'BEGIN COMMIT; END'", "COMMIT"] {
        session.prepare("", text, &[]).unwrap();
        session.describe_statement("").unwrap();
        assert!(!session.has_unfinished_work(), "{text}");
        session.bind("", "", &[], &[], &[]).unwrap();
        assert!(session.has_unfinished_work(), "{text}");
        session.fetch("", &mut 100, &mut Lines::default()).unwrap();
        assert_eq!(session.has_unfinished_work(), text != "COMMIT", "{text}");
        session.end_statement_group().unwrap();
    }
}
