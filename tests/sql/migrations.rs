//! Schema changes beside writers: nothing waits for them, the indexes are exact, and failures leave nothing behind.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use alluvium_storage::testing::Random;
use tokio::task::JoinHandle;
use tokio_postgres::{Client, Error};

use crate::harness::{Program, state};

const TABLES: &str = "
    CREATE TABLE parent (id int PRIMARY KEY);
    CREATE TABLE t (id int PRIMARY KEY, code int, p int, tags int[], note text);
    INSERT INTO parent VALUES (1);
    INSERT INTO t SELECT g, g, 1, ARRAY[g % 7, g % 11], 'note' || g FROM generate_series(1, 5000) g;
    ALTER TABLE t ADD CONSTRAINT positive CHECK (id > 0) NOT VALID;
    ALTER TABLE t ADD CONSTRAINT known FOREIGN KEY (p) REFERENCES parent NOT VALID";

async fn run(client: &Client, statement: &str) {
    client.batch_execute(statement).await.unwrap_or_else(|error| panic!("{statement}: {error:?}"));
}

async fn count(client: &Client, rows: &str) -> i64 {
    client.query_one(&format!("SELECT count(*) FROM {rows}"), &[]).await.expect("a count").get(0)
}

/// Starts a statement in another session, and returns once it has ended or waits for a lock.
async fn start(program: &Program, watcher: &Client, statement: &'static str) -> JoinHandle<Result<(), Error>> {
    let client = program.connect().await;
    let running = tokio::spawn(async move { client.batch_execute(statement).await });
    while !running.is_finished() && count(watcher, "pg_locks WHERE NOT granted").await == 0 {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    running
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_open_writer_holds_up_nothing_but_the_migration() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start(directory.path());
    let writer = program.connect().await;
    let other = program.connect().await;
    run(&writer, TABLES).await;
    run(&other, "SET lock_timeout = '5s'").await;
    for (step, waits) in [
        ("CREATE INDEX CONCURRENTLY i ON t (code)", true),
        ("REINDEX INDEX CONCURRENTLY i", true),
        ("REINDEX SCHEMA CONCURRENTLY public", true),
        ("ALTER INDEX i RENAME TO j", false),
        ("DROP INDEX CONCURRENTLY j", true),
        ("ALTER TABLE t VALIDATE CONSTRAINT positive, VALIDATE CONSTRAINT known", false),
        ("ALTER TABLE t ALTER code SET STATISTICS 500, SET (fillfactor = 90)", false),
    ] {
        run(&writer, "BEGIN; UPDATE t SET code = -code WHERE id = 1").await;
        let migration = start(&program, &other, step).await;
        assert_eq!(!migration.is_finished(), waits, "{step}");
        let is_build = step.starts_with("CREATE") || step.starts_with("REINDEX");
        let shown = "pg_stat_progress_create_index WHERE relid = 't'::regclass AND phase LIKE 'waiting%'";
        assert_eq!(count(&other, shown).await, i64::from(is_build), "{step}");
        // A waiting build must not claim that it waits for no transaction.
        let untrue = format!("{shown} AND 0 IN (lockers_total, current_locker_pid)");
        assert_eq!(count(&other, &untrue).await, 0, "{step}");
        run(&other, "UPDATE t SET code = -code WHERE id = 2").await;
        run(&writer, "COMMIT").await;
        migration.await.expect("it ends").unwrap_or_else(|error| panic!("{step}: {error:?}"));
        assert_eq!(program.check(), "", "{step}");
    }
    program.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_build_leaves_no_index_and_no_pages() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let mut program = Program::start(directory.path());
    let writer = program.connect().await;
    let other = program.connect().await;
    run(&writer, TABLES).await;
    let build = "CREATE UNIQUE INDEX CONCURRENTLY i ON t (code)";

    run(&writer, "BEGIN; UPDATE t SET code = 2 WHERE id = 1").await;
    let duplicate = start(&program, &other, build).await;
    run(&writer, "COMMIT").await;
    assert_eq!(state(duplicate.await.expect("it ends")), "23505");
    run(&writer, "UPDATE t SET code = 1 WHERE id = 1").await;

    run(&writer, "BEGIN; UPDATE t SET code = 0 WHERE id = 1").await;
    let cancelled = start(&program, &other, build).await;
    run(&other, "SELECT pg_cancel_backend(pid) FROM pg_stat_progress_create_index").await;
    assert_eq!(state(cancelled.await.expect("it ends")), "57014");
    assert_eq!(program.check(), "");

    let deadlocked = start(&program, &other, build).await;
    let analyzed = writer.batch_execute("ANALYZE t; ROLLBACK").await;
    assert_eq!(state(deadlocked.await.expect("it ends").and(analyzed)), "40P01");
    run(&writer, "ROLLBACK; DROP INDEX IF EXISTS i").await;

    run(&writer, "BEGIN; UPDATE t SET code = 0 WHERE id = 1").await;
    let killed = start(&program, &other, build).await;
    program.kill();
    assert!(killed.await.expect("it ends").is_err());
    program = Program::start(directory.path());
    let client = program.connect().await;
    assert_eq!(count(&client, "pg_class WHERE relname = 'i'").await, 0);
    assert_eq!(program.check(), "");
    run(&client, build).await;
    program.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_build_ends_although_a_writer_is_always_open() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start(directory.path());
    let writers = [program.connect().await, program.connect().await];
    let other = program.connect().await;
    let reader = program.connect().await;
    run(&other, TABLES).await;
    for has_duplicate in [false, true] {
        run(&writers[0], "BEGIN; UPDATE t SET code = -code WHERE id = 1").await;
        let build = start(&program, &other, "CREATE UNIQUE INDEX CONCURRENTLY i ON t (code)").await;
        // Each of the build's three waits ends only after the next writer has begun.
        for (turn, stage) in [(1, "NOT indisready"), (2, "indisready"), (3, "")] {
            let ending = &writers[(turn + 1) % 2];
            let next = &writers[turn % 2];
            run(next, &format!("BEGIN; UPDATE t SET code = -code WHERE id = {turn}0")).await;
            run(ending, &format!("UPDATE t SET code = code + 10000 WHERE id IN (1, {}0)", turn - 1)).await;
            if turn == 2 {
                run(&reader, "BEGIN ISOLATION LEVEL REPEATABLE READ; SET LOCAL enable_seqscan = off").await;
                run(&other, "UPDATE t SET code = code + 100000 WHERE id = 50").await;
                run(&reader, "SELECT FROM parent").await;
                // A key that the index does not have yet passes from one row to another.
                run(&other, "UPDATE t SET code = code + 20000 WHERE id = 61").await;
                run(next, "UPDATE t SET code = id - 60 + (SELECT code FROM t WHERE id = 61) WHERE id IN (60, 61)")
                    .await;
                run(next, &format!("UPDATE t SET code = 101 WHERE id = 100 AND {has_duplicate}")).await;
            }
            run(ending, "COMMIT").await;
            let published = format!("pg_index WHERE NOT indisvalid AND {stage}");
            while turn < 3
                && (count(&other, &published).await == 0 || count(&other, "pg_locks WHERE NOT granted").await == 0)
            {
                assert!(!build.is_finished());
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        }
        let outcome = build.await.expect("it ends");
        assert_eq!(count(&reader, "t WHERE code BETWEEN 100000 AND 300000").await, 1);
        run(&reader, "COMMIT").await;
        run(&writers[1], "COMMIT").await;
        if has_duplicate {
            assert_eq!(state(outcome), "23505");
            assert_eq!(count(&other, "t WHERE code = 101").await, 2);
            run(&other, "DELETE FROM t WHERE id = 100; REINDEX INDEX i").await;
        } else {
            outcome.expect("the index is built");
        }
        assert_eq!(count(&other, "pg_index WHERE NOT indisvalid").await, 0);
        assert_eq!(program.check(), "");
        run(&other, "DROP INDEX i").await;
    }
    program.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_index_is_rebuilt_and_dropped_although_a_writer_is_always_open() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start(directory.path());
    let writers = [program.connect().await, program.connect().await];
    let other = program.connect().await;
    run(&other, TABLES).await;
    run(&other, "CREATE UNIQUE INDEX i ON t (code); CREATE INDEX j ON t (p, code)").await;
    run(&other, "CREATE INDEX k ON t USING gin ((ARRAY[p, code]))").await;
    let write =
        |turn: usize| format!("BEGIN; SET LOCAL lock_timeout = '5s'; UPDATE t SET code = -code WHERE id = {turn}");
    for (step, indexes) in [("REINDEX TABLE CONCURRENTLY t", 4), ("DROP INDEX CONCURRENTLY i", 3)] {
        let mut turn = 1;
        run(&writers[1], &write(turn)).await;
        let migration = start(&program, &other, step).await;
        while !migration.is_finished() {
            turn += 1;
            assert!(turn < 3000, "{step} does not end");
            run(&writers[turn % 2], &write(turn)).await;
            run(&writers[(turn + 1) % 2], "COMMIT").await;
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        migration.await.expect("it ends").unwrap_or_else(|error| panic!("{step}: {error:?}"));
        run(&writers[turn % 2], "COMMIT").await;
        assert_eq!(count(&other, "pg_index WHERE indrelid = 't'::regclass").await, indexes, "{step}");
        assert_eq!(count(&other, "pg_index WHERE NOT indisvalid").await, 0, "{step}");
        assert_eq!(program.check(), "", "{step}");
    }
    program.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_repair_of_an_order_index_gives_way_to_a_writer_that_alters_the_table() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start(directory.path());
    let writer = program.connect().await;
    let other = program.connect().await;
    run(&writer, r#"CREATE TABLE t (id text COLLATE "en-x-icu" PRIMARY KEY)"#).await;

    // Overlapping writers make the rebuild publish an invalid index, which it leaves behind when its wait times out.
    run(&other, "ALTER DATABASE postgres SET lock_timeout = '5s'").await;
    run(&other, "BEGIN; INSERT INTO t VALUES ('a')").await;
    let rebuild = start(&program, &writer, "REINDEX TABLE CONCURRENTLY t").await;
    run(&writer, "BEGIN; INSERT INTO t VALUES ('b')").await;
    run(&other, "ROLLBACK").await;
    rebuild.await.expect("it ends").expect_err("the writer stays open");

    let mut attempts = 0..600;
    while count(&other, "pg_locks WHERE NOT granted").await == 0 {
        attempts.next().expect("the removal of that index waits for the writer");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    // The repair has then searched for a deadlock, so the writer is the one to find it.
    tokio::time::sleep(Duration::from_millis(200)).await;
    // The change of a large table gives way in a deadlock with any client.
    run(&writer, "SET alluvium.online_ddl_min_rows = 0").await;
    run(&writer, "ALTER TABLE t ADD note text; COMMIT").await;
    assert_eq!(count(&other, "t WHERE note IS NULL").await, 1);
    assert_eq!(program.check(), "");
    program.stop();
}

/// Changes rows of one remainder of `id`, keeping `code` unique at each commit.
async fn write(client: Client, remainder: u64, stop: Arc<AtomicBool>) -> u64 {
    let mut random = Random(remainder + 1);
    let mut commits = 0;
    while !stop.load(Ordering::Relaxed) {
        let [a, b] = [(); 2].map(|()| 2 + random.below(2400) * 2 + remainder);
        let statement = match random.below(4) {
            0 => format!("UPDATE t SET tags = ARRAY[{}], note = repeat(md5('{b}'), {}) WHERE id = {a}", b % 9, b % 300),
            1 => format!("DELETE FROM t WHERE id = {a}"),
            2 => format!("INSERT INTO t VALUES ({a}, nextval('codes'), 1, '{{1}}', 'new') ON CONFLICT (id) DO NOTHING"),
            // A unique value passes from one row to another.
            _ => format!(
                "WITH gone AS (DELETE FROM t WHERE id = {a} RETURNING code) INSERT INTO passed{remainder} TABLE gone;
                 UPDATE t SET code = passed.code FROM passed{remainder} passed WHERE id = {b}; DELETE FROM passed{remainder}"
            ),
        };
        run(&client, &statement).await;
        commits += 1;
    }
    commits
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn indexes_built_beside_writers_are_exact() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start(directory.path());
    let client = program.connect().await;
    run(&client, TABLES).await;
    run(&client, "CREATE SEQUENCE codes START 10000; CREATE TABLE passed0 (code int); CREATE TABLE passed1 (code int)")
        .await;
    let stop = Arc::new(AtomicBool::new(false));
    let mut writers = Vec::new();
    for remainder in 0..2 {
        writers.push(tokio::spawn(write(program.connect().await, remainder, stop.clone())));
    }
    for step in [
        "CREATE UNIQUE INDEX CONCURRENTLY by_code ON t (code)",
        "CREATE INDEX CONCURRENTLY ON t USING gin (tags)",
        "CREATE INDEX CONCURRENTLY ON t (md5(note)) WHERE id % 3 > 0",
        "ALTER TABLE t VALIDATE CONSTRAINT known",
        "REINDEX TABLE CONCURRENTLY t",
        "DROP INDEX CONCURRENTLY by_code",
    ] {
        run(&client, step).await;
        assert_eq!(program.check(), "", "{step}");
    }
    stop.store(true, Ordering::Relaxed);
    for writer in writers {
        assert!(writer.await.expect("no write fails") > 10);
    }
    assert_eq!(program.check(), "");
    program.stop();
}

/// Such a database has the OIDs of its template, and locks of its own.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_build_in_a_copied_database_waits_for_its_writers() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start(directory.path());
    let client = program.connect().await;
    let connect = async |database: &str| crate::harness::connect(program.config().dbname(database)).await;
    run(&client, "CREATE DATABASE original").await;
    run(&connect("original").await, TABLES).await;
    run(&client, "CREATE DATABASE copied TEMPLATE original").await;
    let writer = connect("copied").await;
    let builder = connect("copied").await;
    run(&writer, "BEGIN; INSERT INTO t (id, code) VALUES (9001, -1)").await;
    let build = tokio::spawn(async move { run(&builder, "CREATE UNIQUE INDEX CONCURRENTLY i ON t (code)").await });
    while !build.is_finished() && count(&client, "pg_stat_progress_create_index WHERE phase LIKE 'waiting%'").await == 0
    {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    tokio::time::sleep(Duration::from_millis(300)).await;
    run(&writer, "COMMIT").await;
    build.await.expect("the index is built");
    assert_eq!(state(writer.batch_execute("INSERT INTO t (id, code) VALUES (9002, -1)").await), "23505");
    program.stop();
}
