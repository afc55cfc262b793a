//! The OIDs of work that fails.

use std::sync::Arc;

use super::{connect, query, server_with_clock};
use crate::Session;

/// The creation of an enum with more labels than OIDs are kept in quarantine, without its closing parenthesis.
fn large_enum() -> String {
    format!("CREATE TYPE e AS ENUM ('0'{}", String::from_iter((1..70_000).map(|label| format!(", '{label}'"))))
}

fn remaining(session: &Session) -> u64 {
    session.context.server.catalogs.remaining_oids().expect("an OID has been taken")
}

#[test]
fn every_kind_of_rollback_returns_its_oids() {
    let session = &mut connect(&server_with_clock(Arc::new(|| 0)));
    assert_eq!(query(session, "CREATE TABLE t (a int); INSERT INTO t VALUES (1), (1)"), "INSERT 0 2");
    let before = remaining(session);
    for (statements, outcome) in [
        ("CREATE TYPE e AS ENUM ('a', 'b', 'a')", "23505"),
        ("ALTER TABLE t ADD UNIQUE (a)", "23505"),
        ("CREATE TABLE u (id serial PRIMARY KEY); SELECT 1 / 0", "22012"),
        ("BEGIN; CREATE TABLE u (); ROLLBACK", "ROLLBACK"),
        (
            "BEGIN; CREATE TEMP TABLE a (); SAVEPOINT s; CREATE TABLE u (); DROP TABLE a; ROLLBACK TO s; COMMIT",
            "COMMIT",
        ),
        ("DO $$ BEGIN CREATE TABLE u (); RAISE 'undo'; EXCEPTION WHEN others THEN END $$", "DO"),
    ] {
        assert_eq!(query(session, statements), outcome);
        assert_eq!(remaining(session), before, "{statements}");
    }
    assert_eq!(query(session, "BEGIN; CREATE SCHEMA a; SAVEPOINT s; CREATE SCHEMA b; ROLLBACK TO s; COMMIT"), "COMMIT");
    assert_eq!(remaining(session), before - 1);
}

#[test]
fn a_sequence_with_a_reused_oid_begins_at_its_start() {
    let session = &mut connect(&server_with_clock(Arc::new(|| 0)));
    let first = query(session, "BEGIN; CREATE SEQUENCE s; SELECT nextval('s'), 's'::regclass::oid");
    assert_eq!(query(session, "ROLLBACK"), "ROLLBACK");
    assert_eq!(query(session, &format!("{}, '0')", large_enum())), "23505");
    assert_eq!(query(session, "CREATE SEQUENCE s; SELECT nextval('s'), 's'::regclass::oid"), first);
}
