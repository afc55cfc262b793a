//! A Parse message and PREPARE lock the relations that their statement names.

use std::sync::Arc;

use super::{connect, query, server};
use crate::runner::description::DescriptionAttempt;
use crate::testing::connect_as;
use crate::{Server, Session};

const LOCKS: &str = "SELECT relation::regclass::text, mode FROM pg_locks \
     WHERE locktype = 'relation' AND pid <> pg_backend_pid() ORDER BY 1, 2";

fn server_with_tables() -> Arc<Server> {
    let server = server();
    let definitions = "CREATE TABLE t (a int PRIMARY KEY); CREATE VIEW v AS SELECT * FROM t; CREATE ROLE stranger LOGIN; \
         CREATE TABLE parent (a int) PARTITION BY LIST (a); CREATE TABLE part PARTITION OF parent DEFAULT";
    assert_eq!(query(&mut connect(&server), definitions), "CREATE TABLE");
    server
}

/// Sends a Parse message as a connection does. Returns whether the plan cache has served it.
fn parse(session: &mut Session, text: &str) -> bool {
    let is_known = session.prepare_known("", text, &[]).expect("it is looked up");
    if !is_known {
        session.prepare("", text, &[]).expect("it is prepared");
    }
    is_known
}

#[test]
fn parse_locks_what_its_statement_names_until_the_transaction_ends() {
    let server = server_with_tables();
    let mut session = connect(&server);
    let mut observer = connect(&server);
    for (text, locks) in [
        ("SELECT * FROM t WHERE a = $1", "t|AccessShareLock SELECT 1"),
        ("SELECT * FROM t FOR UPDATE", "t|RowShareLock SELECT 1"),
        ("INSERT INTO t VALUES ($1) RETURNING *", "t|RowExclusiveLock SELECT 1"),
        ("SELECT * FROM v", "t|AccessShareLock v|AccessShareLock SELECT 2"),
        ("SELECT * FROM parent", "parent|AccessShareLock SELECT 1"),
        ("EXPLAIN SELECT * FROM t", "t|AccessShareLock SELECT 1"),
        ("DECLARE c CURSOR FOR SELECT * FROM t", "t|AccessShareLock SELECT 1"),
    ] {
        query(&mut session, "BEGIN");
        parse(&mut session, text);
        assert_eq!(query(&mut observer, LOCKS), locks, "{text}");
        query(&mut session, "ROLLBACK");
        assert_eq!(query(&mut observer, LOCKS), "SELECT 0", "{text}");
    }
    query(&mut session, "BEGIN; PREPARE p AS DELETE FROM t");
    assert_eq!(query(&mut observer, LOCKS), "t|RowExclusiveLock SELECT 1");
}

#[test]
fn the_plan_cache_and_templates_do_not_spare_the_lock() {
    let server = server_with_tables();
    let mut session = connect(&server);
    let mut observer = connect(&server);
    let repeated = Vec::from_iter((0..6).map(|_| "SELECT * FROM t".to_owned()));
    let of_one_shape = Vec::from_iter((0..6).map(|key| format!("SELECT * FROM t WHERE a = {key}")));
    for texts in [repeated, of_one_shape] {
        let mut is_known = false;
        for text in &texts {
            query(&mut session, "BEGIN");
            is_known = parse(&mut session, text);
            assert_eq!(query(&mut observer, LOCKS), "t|AccessShareLock SELECT 1", "{text}");
            query(&mut session, "ROLLBACK");
        }
        assert!(is_known, "{texts:?}");
    }
}

#[test]
fn a_role_without_privileges_locks_nothing() {
    let server = server_with_tables();
    let mut stranger = connect_as(&server, "stranger");
    query(&mut stranger, "BEGIN");
    parse(&mut stranger, "DELETE FROM t");
    assert_eq!(query(&mut connect(&server), LOCKS), "SELECT 0");
}

#[test]
fn parse_waits_for_a_schema_change_and_describes_its_result() {
    // Without an earlier use the statement is planned, and after several it comes from the plan cache.
    for earlier_uses in [0, 4] {
        let server = server_with_tables();
        let mut session = connect(&server);
        let mut owner = connect(&server);
        for _ in 0..earlier_uses {
            parse(&mut session, "SELECT * FROM t");
            session.end_statement_group().expect("it commits");
        }
        query(&mut owner, "BEGIN; ALTER TABLE t ADD b int");
        std::thread::scope(|scope| {
            let parsing = scope.spawn(|| parse(&mut session, "SELECT * FROM t"));
            while query(&mut owner, "SELECT count(*) FROM pg_locks WHERE NOT granted") != "1 SELECT 1" {
                assert!(!parsing.is_finished(), "the Parse message has not waited");
            }
            query(&mut owner, "COMMIT");
        });
        let columns = session.describe_statement("").expect("it exists").columns.expect("it has columns");
        assert_eq!(columns.len(), 2);
    }
}

#[test]
fn ddl_on_other_tables_causes_one_further_attempt_at_most() {
    let server = server_with_tables();
    let mut session = connect(&server);
    let mut other = connect(&server);
    session.prepare("", "EXPLAIN SELECT * FROM t", &[]).expect("it is prepared");
    let prepared = session.statement("").expect("it exists");
    let mut attempt = DescriptionAttempt::begin(session.context());
    for is_last in [false, true] {
        assert_eq!(query(&mut other, &format!("COMMENT ON TABLE parent IS '{is_last}'")), "COMMENT");
        let runner = session.runner().expect("a transaction is open");
        assert_eq!(runner.lock_description(&prepared, &mut attempt).expect("it locks"), is_last);
    }
}
