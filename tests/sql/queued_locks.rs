//! A point statement waits for a row lock without a thread, and continues as if it had blocked.

use std::time::Duration;

use tokio_postgres::{Client, NoTls};

use super::threads::{Running, number, outcome, run, spawn, start, until_sessions, within};
use crate::harness::{Program, state};

const TABLE: &str =
    "CREATE TABLE t (id int PRIMARY KEY, n int8, trail text, x float8 CHECK (x IS NULL OR random() >= 0));
    INSERT INTO t SELECT generate_series(1, 1000), 0, ''; ANALYZE t";
/// It calls `random` for the new row and for its check, and reads another row only after its wait.
const VOLATILE: &str = "UPDATE t SET x = random() WHERE id = 1 RETURNING x, (SELECT n FROM t other WHERE other.id = 2)";
const WAITING: &str = "wait_event_type = 'Lock'";

fn threads(program: &Program) -> usize {
    std::fs::read_dir(format!("/proc/{}/task", program.id())).expect("the server runs").count()
}

/// Starts a statement in the extended protocol.
fn spawn_extended(client: Client, text: String) -> Running {
    tokio::spawn(async move { client.execute(&text, &[]).await.map(drop) })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiters_take_no_thread_and_keep_their_order() {
    const WAITERS: usize = 160;
    let (program, _directory) = start();
    let holder = program.connect().await;
    let observer = program.connect().await;
    run(&holder, TABLE).await;
    run(&holder, "BEGIN; UPDATE t SET n = 1 WHERE id IN (1, 2)").await;
    let before = threads(&program);
    let mut running = Vec::new();
    let mut trail = String::new();
    for waiter in 0..WAITERS {
        let text = match waiter / 2 % 4 {
            0 => "SELECT n + 1 FROM t WHERE id = 1 LIMIT 1 FOR UPDATE".to_owned(),
            1 => "DELETE FROM t WHERE id = 2".to_owned(),
            2 => VOLATILE.to_owned(),
            _ => {
                trail += &format!("{waiter} ");
                format!("UPDATE t SET trail = trail || '{waiter} ' WHERE id = 1")
            }
        };
        let client = program.connect().await;
        // The search for a deadlock continues the statement without its lock.
        run(&client, "SET deadlock_timeout = 1").await;
        running.push(if waiter % 2 == 0 { spawn(client, text) } else { spawn_extended(client, text) });
        until_sessions(&observer, WAITING, running.len()).await;
    }
    let grown = threads(&program).saturating_sub(before);
    assert!(grown < WAITERS / 8, "{grown} more threads");

    run(&holder, "COMMIT").await;
    for statement in running {
        outcome(statement).await.expect("it gets its lock");
    }
    let rows = observer.query("SELECT trail FROM t WHERE id <= 2", &[]).await.expect("the rows");
    assert_eq!(rows.iter().map(|row| row.get(0)).collect::<Vec<&str>>(), [trail]);
    program.stop();
}

/// As in PostgreSQL, the new row is computed and checked a second time only if the holder has changed the old one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wait_repeats_no_call_and_keeps_the_snapshot() {
    let (program, _directory) = start();
    let holder = program.connect().await;
    let observer = program.connect().await;
    run(&holder, TABLE).await;
    let client = program.connect().await;
    run(&client, "SET deadlock_timeout = 1; SELECT setseed(0)").await;
    let draws = client.query("SELECT random() FROM generate_series(1, 5)", &[]).await.expect("five numbers");
    let draws: Vec<f64> = draws.iter().map(|row| row.get(0)).collect();
    for (end, calls) in [("ROLLBACK", 2), ("COMMIT", 4)] {
        run(&observer, "UPDATE t SET n = 0, x = NULL").await;
        run(&holder, "BEGIN; UPDATE t SET n = 1 WHERE id = 1").await;
        run(&client, "SELECT setseed(0)").await;
        let release = async {
            until_sessions(&observer, WAITING, 1).await;
            run(&observer, "UPDATE t SET n = 7 WHERE id = 2").await;
            run(&holder, end).await;
        };
        let (row, ()) = tokio::join!(within(VOLATILE, client.query_one(VOLATILE, &[])), release);
        let row = row.expect("one row");
        let next: f64 = client.query_one("SELECT random()", &[]).await.expect("a number").get(0);
        assert_eq!((row.get::<_, f64>(0), row.get::<_, i64>(1), next), (draws[calls - 2], 0, draws[calls]), "{end}");
    }
    program.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_end_of_a_wait_leaves_the_queue() {
    let (program, _directory) = start();
    let holder = program.connect().await;
    let observer = program.connect().await;
    run(&holder, TABLE).await;
    let update = |id: i32| format!("UPDATE t SET n = n + 1 WHERE id = {id}");
    run(&holder, &format!("BEGIN; {}", update(1))).await;
    for (timeout, expected) in [("lock_timeout", "55P03"), ("statement_timeout", "57014")] {
        let client = program.connect().await;
        run(&client, &format!("SET {timeout} = 200")).await;
        assert_eq!(state(outcome(spawn_extended(client, update(1))).await), expected);
    }
    let client = program.connect().await;
    let cancel = client.cancel_token();
    let waiter = spawn_extended(client, update(1));
    until_sessions(&observer, WAITING, 1).await;
    cancel.cancel_query(NoTls).await.expect("the request is sent");
    assert_eq!(state(outcome(waiter).await), "57014");

    let waiter = spawn_extended(program.connect().await, update(1));
    until_sessions(&observer, WAITING, 1).await;
    run(&observer, &format!("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE {WAITING}")).await;
    assert!(outcome(waiter).await.is_err());
    assert_eq!(number(&observer, "SELECT count(*) FROM pg_locks WHERE NOT granted").await, 0);

    // The later wait closes a cycle, and is the only one that searches for it.
    let text = format!("SET deadlock_timeout = '1h'; {}; {}", update(2), update(1));
    let waiter = spawn(program.connect().await, text);
    until_sessions(&observer, WAITING, 1).await;
    assert_eq!(state(within("a deadlock", holder.execute(&update(2), &[])).await), "40P01");
    run(&holder, "ROLLBACK").await;
    outcome(waiter).await.expect("it gets its lock");
    assert_eq!(number(&observer, "SELECT sum(n)::int8 FROM (SELECT n FROM t FOR UPDATE NOWAIT) free").await, 2);

    run(&holder, &format!("BEGIN; {}", update(1))).await;
    let waiter = spawn(program.connect().await, format!("BEGIN; {}; SELECT pg_sleep(1000)", update(1)));
    until_sessions(&observer, WAITING, 1).await;
    program.stop();
    assert!(outcome(waiter).await.is_err());
}

/// The lock passes to the waiter, which then finds that it does not want it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_waiter_keeps_no_lock_on_a_key_that_its_row_has_left() {
    let (program, _directory) = start();
    let holder = program.connect().await;
    let observer = program.connect().await;
    let client = program.connect().await;
    run(&holder, TABLE).await;
    for (id, change) in [(1, "DELETE FROM t"), (2, "UPDATE t SET id = -2")] {
        run(&holder, &format!("BEGIN; {change} WHERE id = {id}")).await;
        run(&client, "BEGIN").await;
        let update = format!("UPDATE t SET n = 1 WHERE id = {id}");
        let commit = async {
            until_sessions(&observer, WAITING, 1).await;
            run(&holder, "COMMIT").await;
        };
        let (updated, ()) = tokio::join!(client.execute(&update, &[]), commit);
        assert_eq!(updated.expect("it ends"), 0, "{change}");
        run(
            &observer,
            &format!("SET lock_timeout = '10s'; INSERT INTO t VALUES ({id}); DELETE FROM t WHERE id = {id}"),
        )
        .await;
        run(&client, "COMMIT").await;
    }
    program.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wait_counts_for_the_time_of_its_statement() {
    let (program, _directory) = start();
    let holder = program.connect().await;
    let observer = program.connect().await;
    run(&holder, TABLE).await;
    run(&holder, "CREATE EXTENSION IF NOT EXISTS pg_stat_statements").await;
    run(&holder, "BEGIN; UPDATE t SET n = 1 WHERE id = 1").await;
    let waiter = spawn_extended(program.connect().await, "DELETE FROM t WHERE id = 1".to_owned());
    until_sessions(&observer, WAITING, 1).await;
    tokio::time::sleep(Duration::from_millis(300)).await;
    run(&holder, "COMMIT").await;
    outcome(waiter).await.expect("it gets its lock");
    let counted = "SELECT count(*) FROM pg_stat_statements
        WHERE query LIKE 'DELETE FROM t%' AND calls = 1 AND rows = 1 AND total_exec_time >= 300";
    assert_eq!(number(&observer, counted).await, 1);
    program.stop();
}
