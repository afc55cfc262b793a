//! The threads of statements: nothing that one statement does holds up another, and idle connections keep no thread.

use std::time::Duration;

use futures::TryStreamExt;
use futures::future::join_all;
use tokio::task::JoinHandle;
use tokio_postgres::{Client, NoTls, Statement};

use crate::harness::{Program, state, wait_for};

const PATIENCE: Duration = Duration::from_secs(120);

pub(super) type Running = JoinHandle<Result<(), tokio_postgres::Error>>;

pub(super) fn start() -> (Program, tempfile::TempDir) {
    let directory = tempfile::tempdir().expect("a temporary directory");
    (Program::start(directory.path()), directory)
}

pub(super) async fn within<T>(what: &str, work: impl Future<Output = T>) -> T {
    tokio::time::timeout(PATIENCE, work).await.unwrap_or_else(|_| panic!("it hangs: {what}"))
}

pub(super) async fn run(client: &Client, text: &str) {
    within(text, client.batch_execute(text)).await.unwrap_or_else(|error| panic!("{text}: {error:?}"));
}

pub(super) async fn number(client: &Client, text: &str) -> i64 {
    within(text, client.query_one(text, &[])).await.expect("one row").get(0)
}

pub(super) fn spawn(client: Client, text: String) -> Running {
    tokio::spawn(async move { client.batch_execute(&text).await })
}

pub(super) async fn outcome(running: Running) -> Result<(), tokio_postgres::Error> {
    within("a statement", running).await.expect("the client does not panic")
}

/// Waits until so many sessions fit a condition on `pg_stat_activity`.
pub(super) async fn until_sessions(observer: &Client, condition: &str, count: usize) {
    let query = format!("SELECT count(*) FROM pg_stat_activity WHERE pid <> pg_backend_pid() AND {condition}");
    let wait = async {
        while number(observer, &query).await != count as i64 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    within(condition, wait).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_waiter_keeps_a_thread_until_its_connection_is_idle() {
    const EACH: usize = 40;
    let (program, _directory) = start();
    let holder = program.connect().await;
    let observer = program.connect().await;
    let definitions = "
        CREATE TABLE hot (id int PRIMARY KEY, n int); INSERT INTO hot VALUES (1, 0);
        CREATE FUNCTION bump() RETURNS int LANGUAGE sql AS 'UPDATE hot SET n = n + 1 WHERE id = 1 RETURNING n';
        CREATE FUNCTION many() RETURNS SETOF int ROWS 1e7 LANGUAGE plpgsql AS 'BEGIN RETURN NEXT bump(); END';
        CREATE FUNCTION fire() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM bump(); RETURN NULL; END';
        CREATE TABLE audited (n int); CREATE TRIGGER fire AFTER INSERT ON audited FOR EACH ROW EXECUTE FUNCTION fire();
        CREATE TABLE parent (id int PRIMARY KEY); INSERT INTO parent SELECT generate_series(0, 99);
        CREATE TABLE child (id int PRIMARY KEY REFERENCES parent ON DELETE CASCADE); INSERT INTO child TABLE parent;
        CREATE TABLE deferred (id int);
        CREATE CONSTRAINT TRIGGER fire AFTER INSERT ON deferred INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION fire();
        CREATE TABLE locked (id int PRIMARY KEY);
        CREATE TABLE plain (id int PRIMARY KEY, x float8); INSERT INTO plain VALUES (0, 0), (1, 0)";
    run(&holder, definitions).await;
    let kinds = [
        "SELECT bump()",
        "DO 'BEGIN PERFORM pg_sleep(0.05); PERFORM bump(); END'",
        "INSERT INTO audited VALUES ($n)",
        "DELETE FROM parent WHERE id = $n",
        "BEGIN; DECLARE c CURSOR FOR SELECT * FROM hot ORDER BY id FOR UPDATE; FETCH c; COMMIT",
        "CREATE TABLE refers_$n (id int REFERENCES locked)",
        "INSERT INTO deferred VALUES (2)",
        // A large query by its estimate, which has threads of low priority.
        "SELECT * FROM many()",
    ];
    let mut waiting = Vec::new();
    for (kind, number) in kinds.iter().flat_map(|kind| (0..EACH).map(move |number| (kind, number))) {
        waiting.push((program.connect().await, kind.replace("$n", &number.to_string())));
    }
    // Point work, which runs on its connection's task once it has a plan.
    let mut points = Vec::new();
    for _ in 0..EACH {
        let client = program.connect().await;
        let text = "INSERT INTO plain VALUES ($1, random()) ON CONFLICT (id) DO UPDATE SET x = plain.x + 1";
        let upsert = client.prepare(text).await.expect("it is prepared");
        for _ in 0..3 {
            client.execute(&upsert, &[&0]).await.expect("a free row");
        }
        points.push((client, upsert));
    }
    run(&holder, "BEGIN; LOCK locked; SELECT FROM hot, child, plain FOR UPDATE").await;
    let mut running: Vec<Running> = waiting.into_iter().map(|(client, text)| spawn(client, text)).collect();
    for (client, upsert) in points {
        running.push(tokio::spawn(async move { client.execute(&upsert, &[&1]).await.map(drop) }));
    }
    until_sessions(&observer, "wait_event_type = 'Lock'", running.len()).await;
    let large = "alluvium_connection_threads{priority=\"low\"}";
    assert!(program.admin_get("/metrics").contains(&format!("{large} {EACH}\n")));

    run(&holder, "COMMIT").await;
    for statement in running {
        outcome(statement).await.expect("it gets its lock");
    }
    let effects = [
        ("SELECT n::int8 FROM hot WHERE id = 1", 5 * EACH),
        ("SELECT x::int8 FROM plain WHERE id = 1", EACH),
        ("SELECT 100 - count(*) FROM child", EACH),
        ("SELECT count(*) FROM deferred", EACH),
    ];
    for (query, expected) in effects {
        assert_eq!(number(&observer, query).await, expected as i64, "{query}");
    }
    // The holder and the observer are still connected.
    wait_for("the return of all threads", || program.metric("alluvium_connection_threads") == 0.0);
    assert_eq!(program.check(), "");
    program.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn point_queries_that_wait_for_a_safe_snapshot_hold_no_worker() {
    const SESSIONS: usize = 60;
    let (program, _directory) = start();
    let writer = program.connect().await;
    let observer = program.connect().await;
    run(&writer, "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 0)").await;
    let query = "SELECT n FROM t WHERE id = 1";
    let mut readers = Vec::new();
    for _ in 0..SESSIONS {
        let reader = program.connect().await;
        let prepared = reader.prepare(query).await.expect("it is prepared");
        reader.execute(&prepared, &[]).await.expect("a row");
        run(&reader, query).await;
        run(&reader, "BEGIN ISOLATION LEVEL SERIALIZABLE READ ONLY DEFERRABLE").await;
        readers.push((reader, prepared));
    }
    run(&writer, "BEGIN ISOLATION LEVEL SERIALIZABLE; TABLE t").await;
    run(&observer, "BEGIN ISOLATION LEVEL SERIALIZABLE; UPDATE t SET n = 1; COMMIT").await;
    let read = |(number, (reader, prepared)): (usize, (Client, Statement))| match number % 3 {
        0 => spawn(reader, query.to_owned()),
        1 => tokio::spawn(async move { reader.execute(&prepared, &[]).await.map(drop) }),
        _ => tokio::spawn(async move { reader.execute(query, &[]).await.map(drop) }),
    };
    let running: Vec<Running> = readers.into_iter().enumerate().map(read).collect();
    until_sessions(&observer, "wait_event = 'SafeSnapshot'", SESSIONS).await;
    run(&writer, "COMMIT").await;
    assert!(join_all(running.into_iter().map(outcome)).await.iter().all(Result::is_ok));
    program.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waits_end_beside_endless_statements() {
    let (program, _directory) = start();
    let holder = program.connect().await;
    let observer = program.connect().await;
    let definitions = "
        CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 0), (2, 0);
        CREATE PROCEDURE bump(k int) LANGUAGE plpgsql AS 'BEGIN UPDATE t SET n = n + 1 WHERE id = k; END';
        CREATE FUNCTION deep(n int) RETURNS int LANGUAGE plpgsql AS 'BEGIN RETURN deep(n + 1); END'";
    run(&holder, definitions).await;
    let endless = [
        "DO 'BEGIN LOOP END LOOP; END' -- endless",
        "SELECT pg_sleep(1000) -- endless",
        "DO $$ BEGIN PERFORM jsonb_path_exists((repeat('[', 300) || '1' || repeat(']', 300))::jsonb,
            'strict $.**.**.**.**.**.** ? (@ == 2)'); END $$ -- endless",
    ];
    let mut others = Vec::new();
    for text in endless {
        others.push(spawn(program.connect().await, text.to_owned()));
    }
    until_sessions(&observer, "state = 'active' AND query LIKE '%-- endless'", endless.len()).await;

    run(&holder, "BEGIN; CALL bump(1)").await;
    for (timeout, expected) in [("lock_timeout", "55P03"), ("statement_timeout", "57014")] {
        let waiter = spawn(program.connect().await, format!("SET {timeout} = 200; CALL bump(1)"));
        assert_eq!(state(outcome(waiter).await), expected);
    }
    let client = program.connect().await;
    let cancel = client.cancel_token();
    let waiter = spawn(client, "CALL bump(1)".to_owned());
    until_sessions(&observer, "wait_event_type = 'Lock'", 1).await;
    cancel.cancel_query(NoTls).await.expect("the request is sent");
    assert_eq!(state(outcome(waiter).await), "57014");

    // The later wait closes a cycle, and is the only one that searches for it.
    let text = "SET deadlock_timeout = '1h'; CALL bump(2); CALL bump(1)";
    let waiter = spawn(program.connect().await, text.to_owned());
    until_sessions(&observer, "wait_event_type = 'Lock'", 1).await;
    assert_eq!(state(within("a deadlock", holder.batch_execute("CALL bump(2)")).await), "40P01");
    run(&holder, "ROLLBACK").await;
    outcome(waiter).await.expect("it gets its lock");
    assert_eq!(number(&observer, "SELECT sum(n) FROM t").await, 2);

    let cancel = "SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE query LIKE '%-- endless'";
    run(&observer, cancel).await;
    for statement in others {
        assert_eq!(state(outcome(statement).await), "57014");
    }
    assert_eq!(state(within("a recursion", observer.batch_execute("SELECT deep(0)")).await), "54001");

    // The shutdown ends a wait too.
    run(&holder, "BEGIN; CALL bump(1)").await;
    let waiter = spawn(program.connect().await, "BEGIN; CALL bump(1); SELECT pg_sleep(1000)".to_owned());
    until_sessions(&observer, "wait_event_type = 'Lock'", 1).await;
    program.stop();
    assert!(outcome(waiter).await.is_err());
}

/// The large answer fills the socket, so the connection's own thread waits for room, becomes a task meanwhile, and continues.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_that_stops_reading_keeps_no_thread_and_misses_no_row() {
    const ROWS: i32 = 40_000;
    let (program, _directory) = start();
    let reader = program.connect().await;
    let observer = program.connect().await;
    let query = format!("SELECT n, repeat('x', 1000) FROM generate_series(1, {ROWS}) n");
    let rows = reader.query_raw(&query, [] as [i32; 0]).await.expect("it begins");
    until_sessions(&observer, "wait_event = 'ClientWrite'", 1).await;
    wait_for("the return of its thread", || program.metric("alluvium_connection_threads") == 0.0);
    let numbers: Vec<i32> =
        within("the rows", rows.map_ok(|row| row.get::<_, i32>(0)).try_collect()).await.expect("all rows");
    assert!(numbers.into_iter().eq(1..=ROWS));
    program.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_commit_that_fails_after_a_wait_is_reported() {
    let (program, _directory) = start();
    let rival = program.connect().await;
    let observer = program.connect().await;
    let definitions = "
        CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 0), (2, 0);
        CREATE PROCEDURE skew() LANGUAGE plpgsql AS 'BEGIN
            PERFORM FROM t WHERE id = 2; UPDATE t SET n = n + 1 WHERE id = 1; PERFORM pg_advisory_xact_lock(1); END'";
    run(&rival, definitions).await;
    for is_extended in [false, true] {
        let client = program.connect().await;
        run(&client, "SET default_transaction_isolation = serializable").await;
        run(&rival, "SELECT pg_advisory_lock(1)").await;
        let calls = tokio::spawn(async move {
            let call = async || match is_extended {
                true => client.execute("CALL skew()", &[]).await.map(drop),
                false => client.batch_execute("CALL skew()").await,
            };
            (state(call().await), call().await.is_ok())
        });
        until_sessions(&observer, "wait_event_type = 'Lock'", 1).await;
        run(&rival, "BEGIN ISOLATION LEVEL SERIALIZABLE; TABLE t; UPDATE t SET n = n + 1 WHERE id = 2; COMMIT").await;
        run(&rival, "SELECT pg_advisory_unlock(1)").await;
        assert_eq!(within("the calls", calls).await.expect("no panic"), ("40001".to_owned(), true));
    }
    assert_eq!(number(&observer, "SELECT sum(n) FROM t").await, 4);
    program.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn routines_beside_ddl_lose_nothing() {
    const CLIENTS: i64 = 12;
    const ROUNDS: i64 = 20;
    let (program, _directory) = start();
    let owner = program.connect().await;
    let definitions = "
        CREATE TABLE account (id int PRIMARY KEY, balance int); INSERT INTO account SELECT generate_series(0, 3), 0;
        CREATE TABLE entry (id serial PRIMARY KEY, account int REFERENCES account);
        CREATE PROCEDURE pay(k int, rounds int) LANGUAGE plpgsql AS $$ BEGIN FOR i IN 1 .. rounds LOOP
            INSERT INTO entry (account) VALUES ((k + i) % 4);
            UPDATE account SET balance = balance + 1 WHERE id = (k + i) % 4;
            PERFORM count(*) FROM generate_series(1, 2000);
            COMMIT;
        END LOOP; END $$";
    run(&owner, definitions).await;
    let mut payers = Vec::new();
    for client in 0..CLIENTS {
        payers.push(spawn(program.connect().await, format!("CALL pay({client}, {ROUNDS})")));
    }
    for number in 0..5 {
        run(&owner, &format!("ALTER TABLE entry ADD c{number} int DEFAULT {number}")).await;
        run(&owner, &format!("CREATE INDEX CONCURRENTLY ON entry (c{number}, account)")).await;
        run(&owner, "ANALYZE").await;
    }
    assert!(join_all(payers.into_iter().map(outcome)).await.iter().all(Result::is_ok));
    assert_eq!(number(&owner, "SELECT sum(balance) FROM account").await, CLIENTS * ROUNDS);
    assert_eq!(number(&owner, "SELECT count(DISTINCT id) FROM entry").await, CLIENTS * ROUNDS);
    assert_eq!(program.check(), "");
    program.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_statement_may_be_a_client_of_its_own_server() {
    let (program, _directory) = start();
    let client = program.connect().await;
    run(&client, "CREATE DATABASE copy").await;
    run(&client, "CREATE TABLE t (id int PRIMARY KEY); CREATE PUBLICATION p FOR TABLE t").await;
    let subscriber = crate::harness::connect(program.config().dbname("copy")).await;
    run(&subscriber, "CREATE TABLE t (id int PRIMARY KEY)").await;
    let port = program.address.port();
    let source = format!("host=127.0.0.1 port={port} user=postgres dbname=postgres");
    run(&subscriber, &format!("CREATE SUBSCRIPTION s CONNECTION '{source}' PUBLICATION p")).await;
    run(&subscriber, "DROP SUBSCRIPTION s").await;
    assert_eq!(number(&client, "SELECT count(*) FROM pg_replication_slots WHERE slot_name = 's'").await, 0);
    program.stop();
}
