//! The usage counters over several sessions. `sql/tests/sessions/commands/usage_counters.slt` has the meaning of each counter.

use crate::Session;
use crate::tests::{connect, query, server};

fn check(session: &mut Session, statement: &str, expected: &str) {
    assert_eq!(query(session, statement), expected, "{statement}");
}

#[test]
fn counts_of_idle_and_ended_sessions_are_visible_and_reset() {
    let server = server();
    let [mut reader, mut idle, mut busy] = [(); 3].map(|()| connect(&server));
    let shown = "SELECT n_tup_ins, tup_inserted, xact_rollback, sessions FROM pg_stat_user_tables, pg_stat_database
                 WHERE datname = 'postgres'";
    check(&mut reader, "CREATE TABLE t (n int)", "CREATE TABLE");
    check(&mut idle, "INSERT INTO t VALUES (1)", "INSERT 0 1");
    check(&mut connect(&server), "INSERT INTO t VALUES (1), (2)", "INSERT 0 2");
    check(&mut busy, "BEGIN; INSERT INTO t SELECT generate_series(1, 4)", "INSERT 0 4");
    check(&mut reader, shown, "3|3|0|4 SELECT 1");
    check(&mut idle, "INSERT INTO t VALUES (1); SELECT 1 / 0", "22012");
    query(&mut reader, "SELECT pg_stat_reset()");
    check(&mut reader, shown, "0|0|0|0 SELECT 1");
    drop(busy);
    check(&mut reader, shown, "4|4|1|0 SELECT 1");
}

#[test]
fn each_of_many_partitions_counts() {
    let mut session = connect(&server());
    let create = "CREATE TABLE t (id int PRIMARY KEY, n int) PARTITION BY LIST (id);
        DO $$ BEGIN FOR n IN 1..130 LOOP EXECUTE format('CREATE TABLE p%s PARTITION OF t FOR VALUES IN (%1$s)', n); END LOOP; END $$";
    check(&mut session, create, "DO");
    check(&mut session, "INSERT INTO t SELECT generate_series(1, 130); UPDATE t SET n = 1", "UPDATE 130");
    let counted = "SELECT count(*) FROM pg_stat_user_tables WHERE (n_tup_ins, seq_tup_read, n_tup_upd) = (1, 1, 1)";
    check(&mut session, counted, "130 SELECT 1");
}

#[test]
fn dropped_tables_are_forgotten_without_a_reader() {
    let server = server();
    let mut session = connect(&server);
    check(&mut session, "CREATE TABLE kept AS SELECT 1; CREATE TEMP TABLE own AS SELECT 1", "SELECT 1");
    let churn = "CREATE TABLE t AS SELECT 1; CREATE TEMP TABLE u AS SELECT 1; DROP TABLE t, u";
    (0..270).for_each(|_| check(&mut session, churn, "DROP TABLE"));
    let permanent = server.usage.counted_relations();
    let temporary = session.context().connection.usage.counted_relations();
    assert!(permanent < 200 && temporary < 200, "{permanent} and {temporary}");
    check(&mut session, "SELECT n_tup_ins FROM pg_stat_user_tables", "1 1 SELECT 2");
}

#[test]
fn vector_searches_system_tables_and_temporary_files_count() {
    let mut session = connect(&server());
    let create = "CREATE EXTENSION vector; CREATE TABLE t (id int, v vector(2)); CREATE INDEX near ON t USING hnsw (v vector_l2_ops);
        INSERT INTO t SELECT g, ARRAY[g, g] FROM generate_series(1, 20) g; SET enable_seqscan = off";
    check(&mut session, create, "SET");
    let searches = "SELECT idx_scan, idx_tup_fetch > 0 FROM pg_stat_user_indexes";
    check(&mut session, searches, "0|f SELECT 1");
    check(&mut session, "SELECT id FROM t ORDER BY v <-> '[0,0]' LIMIT 1", "1 SELECT 1");
    check(&mut session, searches, "1|t SELECT 1");

    check(&mut session, "SELECT count(*) > 0 FROM pg_am", "t SELECT 1");
    check(&mut session, "SELECT seq_scan FROM pg_stat_sys_tables WHERE relname = 'pg_am'", "1 SELECT 1");

    let spilled = "SELECT temp_files > 0, temp_bytes > 100000 FROM pg_stat_database WHERE datname = 'postgres'";
    check(&mut session, spilled, "f|f SELECT 1");
    let sort = "SET work_mem = '64kB'; SELECT g FROM generate_series(1, 50000) g ORDER BY -g OFFSET 49999";
    check(&mut session, sort, "1 SELECT 1");
    check(&mut session, spilled, "t|t SELECT 1");
}
