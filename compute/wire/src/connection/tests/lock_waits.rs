//! Lock waits. The runtimes have one worker, so a statement that kept it would stop the other connections of its test.

use alluvium_base::store::InterruptReason;

use super::client::{Client, start};

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn waiters_for_a_row_are_served_in_order() {
    let (server, mut holder, _temporary) = start().await;
    holder.check("BEGIN; UPDATE t SET n = 0 WHERE id = 1", "UPDATE 1").await;
    let mut waiters = Vec::new();
    for _ in 0..50 {
        let mut simple = Client::connect(&server).await;
        let mut extended = Client::connect(&server).await;
        simple.check_waits("UPDATE t SET n = n + 1 WHERE id = 1 RETURNING n").await;
        extended.prepare("UPDATE t SET n = n + 1 WHERE id = $1 RETURNING n").await;
        extended.check_execution_waits("1").await;
        waiters.extend([simple, extended]);
    }
    holder.check("COMMIT", "COMMIT").await;
    for (waiter, place) in waiters.iter_mut().zip(1..) {
        assert_eq!(waiter.answer().await, format!("{place} UPDATE 1"));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_statement_that_has_waited_keeps_its_snapshot_and_repeats_nothing() {
    let (server, mut holder, _temporary) = start().await;
    let mut waiter = Client::connect(&server).await;
    holder.check("CREATE SEQUENCE s", "CREATE SEQUENCE").await;
    let change = "UPDATE t SET n = 10 WHERE id = 2; INSERT INTO t VALUES (3, 0)";
    let upsert = "INSERT INTO t VALUES (4, nextval('s')), (2, nextval('s')) ON CONFLICT (id) DO UPDATE SET n = t.n + excluded.n RETURNING n";
    for (held, statement, expected) in [
        (change, "UPDATE t SET n = n + 1 RETURNING n", "1 11 UPDATE 2"),
        (change, "SELECT n FROM t ORDER BY id FOR UPDATE", "0 10 SELECT 2"),
        (change, upsert, "1 12 INSERT 0 2"),
        (change, "INSERT INTO t VALUES (3, 1)", "23505"),
        (change, "INSERT INTO t VALUES (3, 1) ON CONFLICT DO NOTHING", "INSERT 0 0"),
        (change, "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; DELETE FROM t", "40001"),
        (change, "LOCK t", "LOCK TABLE"),
        ("UPDATE t SET id = 5 WHERE id = 2", "DELETE FROM t RETURNING id", "1 5 DELETE 2"),
        ("LOCK t; DELETE FROM t WHERE id = 1", "SELECT id FROM t", "2 SELECT 1"),
        ("SELECT pg_advisory_xact_lock(1)", "SELECT pg_advisory_lock(1); SELECT pg_advisory_unlock(1)", "t SELECT 1"),
        ("DROP TABLE t", "SELECT id FROM t", "42P01"),
    ] {
        holder.check("DELETE FROM t; INSERT INTO t VALUES (1, 0), (2, 0)", "INSERT 0 2").await;
        holder.run(&format!("BEGIN; {held}")).await;
        waiter.check("BEGIN", "BEGIN").await;
        waiter.check_waits(statement).await;
        holder.check("COMMIT", "COMMIT").await;
        assert_eq!(waiter.answer().await, expected, "{statement}");
        waiter.check("ROLLBACK", "ROLLBACK").await;
        assert!(server.store.locks(None).is_empty(), "{statement}");
    }
    waiter.check("SELECT nextval('s')", "3 SELECT 1").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn cancels_timeouts_and_deadlocks_end_a_wait() {
    let (server, mut holder, _temporary) = start().await;
    let first = "UPDATE t SET n = 1 WHERE id = 1";
    let second = "UPDATE t SET n = 1 WHERE id = 2";
    holder.check(&format!("BEGIN; {first}"), "UPDATE 1").await;
    for (timeout, expected) in [("lock_timeout", "55P03"), ("statement_timeout", "57014")] {
        let mut waiter = Client::connect(&server).await;
        waiter.check(&format!("SET {timeout} = '1s'"), "SET").await;
        waiter.check(first, expected).await;
    }
    let mut waiter = Client::connect(&server).await;
    waiter.check_waits(first).await;
    waiter.interrupt.raise(InterruptReason::UserCancel);
    assert_eq!(waiter.answer().await, "57014");
    assert!(server.store.locks(None).iter().all(|lock| lock.granted));

    waiter.check(&format!("BEGIN; SET deadlock_timeout = '500ms'; {second}"), "UPDATE 1").await;
    holder.check("SET deadlock_timeout = '1h'", "SET").await;
    holder.check_waits(second).await;
    waiter.check(first, "40P01").await;
    assert_eq!(holder.answer().await, "UPDATE 1");
}

/// A second run would find that the first row has come to qualify, return that one, and keep the third locked too.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_statement_that_has_waited_holds_only_the_rows_that_it_returns() {
    let (server, mut holder, _temporary) = start().await;
    let mut waiter = Client::connect(&server).await;
    let mut observer = Client::connect(&server).await;
    holder
        .check("INSERT INTO t VALUES (3, 0), (4, 0); CREATE SEQUENCE due START 3 MINVALUE 1", "CREATE SEQUENCE")
        .await;
    holder.check("BEGIN; SELECT id FROM t WHERE id = 4 FOR UPDATE", "4 SELECT 1").await;
    let take = "BEGIN; SELECT id FROM t WHERE id >= (SELECT last_value FROM due) ORDER BY id LIMIT 2 FOR UPDATE";
    waiter.check_waits(take).await;
    holder.check("SELECT setval('due', 1); COMMIT", "1 COMMIT").await;
    assert_eq!(waiter.answer().await, "3 4 SELECT 2");
    observer.check("SELECT id FROM t ORDER BY id FOR UPDATE SKIP LOCKED", "1 2 SELECT 2").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn routines_and_nested_statements_wait_like_any_other() {
    let (server, mut holder, _temporary) = start().await;
    let mut waiter = Client::connect(&server).await;
    holder.check("CREATE FUNCTION f() RETURNS int LANGUAGE plpgsql AS 'BEGIN RETURN 9; END'", "CREATE FUNCTION").await;
    holder.check("CREATE TABLE u (id int)", "CREATE TABLE").await;
    for (statement, expected) in [
        ("SELECT pg_advisory_xact_lock(f())", "SELECT 1"),
        ("SELECT pg_advisory_xact_lock(n) FROM generate_series(1100, 9, -1) n", "SELECT 1092"),
        ("TRUNCATE u, t", "TRUNCATE TABLE"),
        ("COPY (DELETE FROM t RETURNING n) TO STDOUT", "COPY 0"),
        ("DO 'BEGIN TRUNCATE t; END'", "DO"),
    ] {
        holder.check("BEGIN; SELECT pg_advisory_xact_lock(9); LOCK t", "LOCK TABLE").await;
        waiter.check_waits(statement).await;
        holder.check("COMMIT", "COMMIT").await;
        assert_eq!(waiter.answer().await, expected, "{statement}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn execute_keeps_its_arguments_and_its_snapshot() {
    let (server, mut holder, _temporary) = start().await;
    let mut waiter = Client::connect(&server).await;
    holder.check("CREATE SEQUENCE s", "CREATE SEQUENCE").await;
    waiter.check("PREPARE p (bigint) AS UPDATE t SET n = n + $1 RETURNING n", "PREPARE").await;
    for (held, expected) in [
        ("UPDATE t SET n = 10 WHERE id = 2; INSERT INTO t VALUES (3, 0)", "1 11 UPDATE 2"),
        ("LOCK t; DELETE FROM t WHERE id < 3", "2 UPDATE 1"),
    ] {
        holder.run(&format!("BEGIN; {held}")).await;
        waiter.check_waits("EXECUTE p (nextval('s'))").await;
        holder.check("COMMIT", "COMMIT").await;
        assert_eq!(waiter.answer().await, expected);
    }
    waiter.check("SELECT generic_plans + custom_plans FROM pg_prepared_statements", "2 SELECT 1").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn ddl_and_copy_see_the_commit_that_they_have_waited_for() {
    let (server, mut holder, _temporary) = start().await;
    let mut waiter = Client::connect(&server).await;
    holder.check("BEGIN; LOCK t", "LOCK TABLE").await;
    waiter.check_waits("COPY t FROM STDIN").await;
    holder.check("COMMIT", "COMMIT").await;
    assert_eq!(waiter.copy("3\t0\n").await, "COPY 1");
    for (held, statement, expected) in [
        ("LOCK t; DELETE FROM t WHERE id > 1", "COPY t TO STDOUT", "COPY 1"),
        ("INSERT INTO t VALUES (2, 0)", "CREATE UNIQUE INDEX ON t (n)", "23505"),
        ("INSERT INTO t VALUES (3, NULL)", "ALTER TABLE t ALTER n SET NOT NULL", "23502"),
        ("SELECT id FROM t", "TRUNCATE t", "TRUNCATE TABLE"),
        ("ALTER TABLE t RENAME TO u", "TRUNCATE t", "42P01"),
        ("SELECT n FROM u", "DROP TABLE IF EXISTS t, u", "DROP TABLE"),
    ] {
        holder.run(&format!("BEGIN; {held}")).await;
        waiter.check_waits(statement).await;
        holder.check("COMMIT", "COMMIT").await;
        assert_eq!(waiter.answer().await, expected, "{statement}");
        assert!(server.store.locks(None).is_empty(), "{statement}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_constraint_of_a_parameter_may_call_a_routine_that_locks() {
    let (server, mut client, _temporary) = start().await;
    let definitions = "
        CREATE FUNCTION is_small(n int) RETURNS bool LANGUAGE plpgsql AS
            'BEGIN PERFORM pg_advisory_xact_lock(1); RETURN n < 10; END';
        CREATE DOMAIN small AS int CHECK (is_small(VALUE)); CREATE TYPE pair AS (a small, b int)";
    client.check(definitions, "CREATE TYPE").await;
    client.prepare("SELECT $1::pair").await;
    assert_eq!(client.execute("(1,2)").await, "(1,2) SELECT 1");
    assert_eq!(client.execute("(10,2)").await, "23514");
    let mut holder = Client::connect(&server).await;
    holder.run("SELECT pg_advisory_lock(1)").await;
    client.check("SET statement_timeout = 200", "SET").await;
    assert_eq!(client.execute("(1,2)").await, "57014");
}
