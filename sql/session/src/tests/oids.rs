//! The OIDs of work that fails, and the wrap of the counter.

use std::sync::Arc;

use alluvium_catalog::persistence::oid_cycle::CYCLE_END;
use alluvium_catalog::{FIRST_USER_OID, POSTGRES_DATABASE_OID};

use super::{connect, query, server_with_clock};
use crate::{Server, Session};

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

#[test]
fn the_positions_of_sequences_that_are_rolled_back_are_deleted() {
    use alluvium_base::store::{Direction, KeyRange, TransactionOptions};

    let session = &mut connect(&server_with_clock(Arc::new(|| 0)));
    run(session, "CREATE SEQUENCE restarted; SELECT setval('restarted', 7)");
    run(session, "BEGIN; CREATE SEQUENCE kept; SELECT setval('kept', 70)");
    for _ in 0..320 {
        run(
            session,
            "SAVEPOINT a; CREATE SEQUENCE s; SELECT nextval('s'); ALTER SEQUENCE restarted RESTART; ROLLBACK TO a; RELEASE a",
        );
    }
    run(session, "COMMIT");
    for _ in 0..320 {
        run(session, "BEGIN; CREATE SEQUENCE s; SELECT nextval('s'); ALTER SEQUENCE kept RESTART; ROLLBACK");
    }
    let server = restarted(session);
    assert_eq!(run(&mut connect(&server), "SELECT nextval('restarted'), nextval('kept')"), ["8|71"]);
    let transaction = server.store.begin(TransactionOptions::default(), Arc::default()).unwrap();
    let statement = transaction.begin_statement_at_newest().unwrap();
    let counters = server.catalogs.committed(POSTGRES_DATABASE_OID).unwrap().counters();
    let mut cursor = statement.scan(counters, KeyRange::prefix(b"s".to_vec().into()), Direction::Forward).unwrap();
    let rows = std::iter::from_fn(|| cursor.advance().unwrap().then_some(())).count();
    assert!((2..70).contains(&rows), "{rows} positions");
}

/// Another server on the store of a session, as after a restart.
fn restarted(session: &Session) -> Arc<Server> {
    let directory = tempfile::tempdir().expect("a temporary directory").keep();
    Arc::new(Server::open(session.context.server.store.clone(), directory, Arc::new(|| 0)).expect("the store opens"))
}

/// A server that has run some statements at the beginning of its first cycle, and has `left` OIDs of it now.
fn near_the_end(statements: &str, left: u32) -> Arc<Server> {
    let session = &mut connect(&server_with_clock(Arc::new(|| 0)));
    run(session, statements);
    let server = &session.context.server;
    let counters = server.catalogs.committed(POSTGRES_DATABASE_OID).unwrap().counters();
    server.store.put_immediate(counters, b"oid", (CYCLE_END - left).to_be_bytes().to_vec().into()).unwrap();
    restarted(session)
}

#[track_caller]
fn run(session: &mut Session, text: &str) -> Vec<String> {
    super::rows_and_tag(session, text).unwrap_or_else(|error| panic!("{text}: {error}")).0
}

/// Creates an enum, and returns the OIDs of the type and of its labels.
fn take(session: &mut Session, name: &str, count: u32) -> Vec<u32> {
    let labels = Vec::from_iter((1..count).map(|label| format!("'{label}'"))).join(", ");
    run(session, &format!("CREATE TYPE {name} AS ENUM ({labels})"));
    let oids =
        format!("SELECT oid FROM pg_enum WHERE enumtypid = '{name}'::regtype UNION SELECT '{name}'::regtype::oid");
    run(session, &oids).iter().map(|oid| oid.parse().unwrap()).collect()
}

#[test]
fn the_counter_wraps_around_the_oids_in_use() {
    let objects = "CREATE TABLE t (id serial PRIMARY KEY, a int UNIQUE CHECK (a > 0) REFERENCES t);
        CREATE POLICY p ON t USING (true); CREATE TYPE kept AS ENUM ('a'); CREATE DOMAIN d AS int CHECK (VALUE > 0);
        CREATE SCHEMA dropped; CREATE SCHEMA dropped_later; CREATE ROLE gone; DROP ROLE gone";
    let server = near_the_end(objects, 3);
    let session = &mut connect(&server);
    let all = "SELECT oid FROM pg_class UNION SELECT oid FROM pg_constraint UNION SELECT oid FROM pg_policy
        UNION SELECT oid FROM pg_enum UNION SELECT oid FROM pg_type UNION SELECT oid FROM pg_namespace";
    let dropped: u32 = run(session, "SELECT 'dropped'::regnamespace::oid; DROP SCHEMA dropped")[0].parse().unwrap();
    let used: Vec<u32> = run(session, all).iter().map(|oid| oid.parse().unwrap()).collect();

    let first = take(session, "a", 4);
    assert!(first.contains(&dropped) && first.contains(&(CYCLE_END - 1)), "{first:?}");
    run(session, "DROP SCHEMA dropped_later");
    // The OID of an object that is dropped waits for the next cycle, also after a restart.
    let second = take(session, "b", 50);
    let session = &mut connect(&restarted(session));
    let mut taken = [first, second, take(session, "c", 50)].concat();
    assert!(taken.iter().all(|oid| !used.contains(oid)), "{taken:?}");
    taken.sort_unstable();
    taken.dedup();
    assert_eq!(taken.len(), 104);
    assert!(remaining(session) > u64::from(CYCLE_END - FIRST_USER_OID - 1000));
    assert_eq!(run(session, "CREATE ROLE new; SELECT 'new'::regrole::oid"), [CYCLE_END.to_string()]);
}

#[test]
fn a_new_object_gets_nothing_of_the_one_that_had_its_oid() {
    let server = near_the_end("CREATE TABLE old (a int); INSERT INTO old VALUES (1); CREATE SEQUENCE s", 0);
    let session = &mut connect(&server);
    let reader = &mut connect(&server);
    let oids = run(session, "SELECT 'old'::regclass::oid, 's'::regclass::oid, nextval('s')");
    run(session, "PREPARE rows AS TABLE old; EXECUTE rows");
    run(reader, "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT");
    run(session, "DROP TABLE old; DROP SEQUENCE s");
    run(session, "CREATE TABLE new (a int); CREATE SEQUENCE s");
    assert_eq!(run(session, "SELECT 'new'::regclass::oid, 's'::regclass::oid, nextval('s')"), oids);
    assert_eq!(query(session, "EXECUTE rows"), "42P01");
    assert_eq!(query(reader, "TABLE new"), "40001");
}
