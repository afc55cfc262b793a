//! The statements and the times that `pg_stat_statements` counts.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use super::{connect, query, server, server_with_clock};
use crate::testing::Lines;

#[test]
fn nested_statements_count_apart_if_they_are_tracked() {
    let server = server();
    let mut session = connect(&server);
    let setup = "CREATE TABLE t (a int PRIMARY KEY); CREATE TABLE c (a int REFERENCES t ON DELETE CASCADE);
        CREATE FUNCTION fill() RETURNS void LANGUAGE plpgsql AS $$ DECLARE r record; BEGIN
            INSERT INTO t SELECT generate_series(1, 3);
            FOR r IN SELECT a FROM t LOOP INSERT INTO c VALUES (r.a); END LOOP;
            BEGIN INSERT INTO c VALUES (-1 + 0); EXCEPTION WHEN foreign_key_violation THEN END;
        END $$";
    assert_eq!(query(&mut session, setup), "CREATE FUNCTION");
    let counted = "SELECT toplevel, left(query, 20), calls, rows FROM pg_stat_statements
        WHERE query !~ 'pg_stat_statements' ORDER BY 1, 2";
    let nested =
        "f|DELETE FROM public.c|3|3 f|INSERT INTO c VALUES|3|3 f|INSERT INTO t SELECT|1|3 f|SELECT a FROM t|1|3";
    let top = "t|DELETE FROM t|1|3 t|SELECT a FROM t|1|3 t|SELECT fill()|1|1";
    for (track, expected) in [
        ("none", "SELECT 0".to_owned()),
        ("top", format!("{top} SELECT 3")),
        ("all", format!("{nested} {top} SELECT 7")),
    ] {
        query(&mut session, &format!("SET pg_stat_statements.track = '{track}'; SELECT pg_stat_statements_reset()"));
        for statement in ["SELECT fill()", "SELECT a FROM t", "DELETE FROM t"] {
            query(&mut session, statement);
        }
        assert_eq!(query(&mut session, counted), expected, "{track}");
    }
    let of_clients = server.statements.all().iter().filter(|totals| !totals.is_nested).count();
    assert!(of_clients < server.statements.all().len());
    assert_eq!(server.statement_totals().len(), of_clients);
}

#[test]
fn the_wait_for_a_commit_counts_and_the_wait_for_the_client_does_not() {
    let now_ms = Arc::new(AtomicI64::new(0));
    let clock = now_ms.clone();
    let mut session = connect(&server_with_clock(Arc::new(move || clock.load(Ordering::Relaxed) * 1000)));
    query(&mut session, "CREATE TABLE t (a int); SELECT pg_stat_statements_reset()");
    session.take_commit_lsn();
    // As a connection does it: 100 ms pass before the client's Sync, and 7 ms until a commit is durable.
    for statement in ["INSERT INTO t VALUES (1)", "SELECT a FROM t", "BEGIN", "DELETE FROM t", "COMMIT"] {
        let parsed = session.parse_script(statement).unwrap().remove(0);
        session.run_statement(parsed).unwrap();
        session.fetch_simple(&mut Lines::default()).unwrap();
        for ends_group in [false, true] {
            if ends_group {
                now_ms.fetch_add(100, Ordering::Relaxed);
                session.end_statement_group().unwrap();
            }
            if session.take_commit_lsn().is_some() {
                now_ms.fetch_add(7, Ordering::Relaxed);
            }
            session.count_commit();
        }
    }
    let times = "SELECT left(query, 6), max_exec_time FROM pg_stat_statements WHERE query !~ 'pg_stat' ORDER BY 1";
    assert_eq!(query(&mut session, times), "BEGIN|0 COMMIT|7 DELETE|0 INSERT|7 SELECT|0 SELECT 5");
}

#[test]
fn the_log_writes_of_a_commit_count_for_the_statement_that_ends_the_transaction() {
    let mut session = connect(&server());
    for statement in [
        "CREATE TABLE t (a int PRIMARY KEY, b text); INSERT INTO t VALUES (0, '')",
        "SELECT pg_stat_statements_reset()",
        "INSERT INTO t SELECT a, md5(a::text) FROM generate_series(1, 1000) a",
        "BEGIN",
        "DELETE FROM t WHERE a = 1",
        "COMMIT",
        "TABLE t LIMIT 1",
    ] {
        query(&mut session, statement);
    }
    let counted =
        "SELECT left(query, 5), wal_records > 0, wal_bytes > 0, wal_bytes > 32000, least(shared_blks_dirtied, 4)
        FROM pg_stat_statements WHERE query ~ '^(INSERT|DELETE|COMMIT|TABLE)' ORDER BY 1";
    assert_eq!(query(&mut session, counted), "COMMI|t|t|f|1 DELET|f|f|f|0 INSER|t|t|t|4 TABLE|f|f|f|0 SELECT 4");
}
