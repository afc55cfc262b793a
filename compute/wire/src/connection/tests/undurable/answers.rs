//! No error, notice or result that rests on a commit reaches the client before that commit is durable.

use super::{ADD, Client, Database, SELL, execute, execute_and_sync, message, query};

/// A statement that meets an undurable commit.
#[derive(Clone, Copy)]
struct Probe<'a> {
    setup: &'a str,
    /// The reader's statements before the writer begins.
    before: &'a str,
    writer: &'a str,
    reader: &'a str,
    /// The reader's answer if the commit becomes durable.
    answer: &'a str,
}

/// The defaults of a probe whose reader is in a transaction block.
const IN_BLOCK: Probe<'_> = Probe { setup: "", before: "BEGIN", writer: SELL, reader: "", answer: "" };
/// The defaults of a probe whose reader is not.
const ALONE: Probe<'_> = Probe { before: "", ..IN_BLOCK };

/// Asserts that a client has been told only that its session has ended.
#[track_caller]
fn assert_nothing_told(answer: &str, statement: &str) {
    assert!(["FATAL 57P01", "FATAL 08007"].contains(&answer), "{statement}: {answer}");
}

/// Runs each probe in both protocols, once with a commit that becomes durable and once with one that is lost.
async fn check(probes: &[Probe<'_>]) {
    for probe in probes {
        for messages in [query(probe.reader), execute_and_sync(probe.reader)] {
            assert_eq!(answer_to(probe, &messages, false).await, probe.answer, "{}", probe.reader);
            assert_nothing_told(&answer_to(probe, &messages, true).await, probe.reader);
        }
    }
}

async fn answer_to(probe: &Probe<'_>, messages: &[u8], is_lost: bool) -> String {
    let database = Database::start(probe.setup).await;
    let mut reader = database.connect().await;
    reader.run(probe.before).await;
    let _writer = match is_lost {
        true => database.commit_in_vain(probe.writer).await,
        false => database.commit_undurably(probe.writer).await,
    };
    reader.send(messages).await;
    reader.until_it_waits_for_the_log().await;
    database.end_stall();
    reader.answer().await
}

#[tokio::test(flavor = "multi_thread")]
async fn errors_wait() {
    let deferred = "CREATE TABLE seat (place int UNIQUE DEFERRABLE INITIALLY DEFERRED); INSERT INTO seat VALUES (0)";
    check(&[
        Probe { writer: ADD, reader: ADD, answer: "ERROR 23505", ..ALONE },
        Probe { writer: ADD, reader: "INSERT INTO stock VALUES (8, 0, 70)", answer: "ERROR 23505", ..IN_BLOCK },
        Probe { before: "BEGIN; SAVEPOINT s", writer: ADD, reader: ADD, answer: "ERROR 23505", ..IN_BLOCK },
        Probe { reader: SELL, answer: "ERROR 23514", ..IN_BLOCK },
        Probe { reader: "SELECT 1 / n FROM stock WHERE id = 1 FOR UPDATE", answer: "ERROR 22012", ..IN_BLOCK },
        Probe {
            writer: "DELETE FROM stock WHERE id = 1",
            reader: "INSERT INTO sale VALUES (1, 1)",
            answer: "ERROR 23503",
            ..IN_BLOCK
        },
        Probe {
            setup: deferred,
            before: "BEGIN; SELECT 1",
            writer: "INSERT INTO seat VALUES (1)",
            reader: "DO $$ BEGIN INSERT INTO seat VALUES (1); SET CONSTRAINTS ALL IMMEDIATE; END $$",
            answer: "ERROR 23505",
        },
        Probe {
            setup: "ALTER TABLE sale ALTER CONSTRAINT sale_stock_fkey DEFERRABLE INITIALLY DEFERRED",
            before: "BEGIN; INSERT INTO sale VALUES (1, 1)",
            writer: "DELETE FROM stock WHERE id = 1",
            reader: "SET CONSTRAINTS ALL IMMEDIATE",
            answer: "ERROR 23503",
        },
    ])
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn serialization_failures_wait() {
    check(&[
        Probe {
            before: "BEGIN ISOLATION LEVEL REPEATABLE READ; TABLE sale",
            reader: SELL,
            answer: "ERROR 40001",
            ..IN_BLOCK
        },
        // This is write skew. The two transactions share no lock.
        Probe {
            setup: "",
            before: "BEGIN ISOLATION LEVEL SERIALIZABLE; SELECT n FROM stock WHERE id = 1",
            writer: "SET TRANSACTION ISOLATION LEVEL SERIALIZABLE; SELECT n FROM stock WHERE id = 2;
                     UPDATE stock SET n = 0 WHERE id = 1",
            reader: "UPDATE stock SET n = 0 WHERE id = 2",
            answer: "ERROR 40001",
        },
    ])
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn notices_wait() {
    let reader = "DO $$ BEGIN RAISE NOTICE '%', (SELECT n FROM stock WHERE id = 1 FOR UPDATE); END $$";
    check(&[Probe { reader, answer: "notice 0 | DO", ..ALONE }, Probe { reader, answer: "notice 0 | DO", ..IN_BLOCK }])
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn results_outside_a_block_wait() {
    let peek = "CREATE PROCEDURE peek(INOUT amount int) LANGUAGE plpgsql AS $$
                BEGIN SELECT n INTO amount FROM stock WHERE id = 1 FOR UPDATE; ROLLBACK; END $$";
    // The result is larger than the connection's buffer, so its first rows would leave before the commit.
    let large = "SELECT n FROM (SELECT n FROM stock WHERE id = 1 FOR UPDATE) locked, generate_series(1, 20000)";
    check(&[
        Probe { reader: "SELECT n FROM stock WHERE id = 1 FOR UPDATE", answer: "row 0 | SELECT 1", ..ALONE },
        Probe { reader: "UPDATE stock SET n = 5 WHERE id = 1 AND n > 0", answer: "UPDATE 0", ..ALONE },
        Probe { reader: large, answer: "row 0 | SELECT 20000", ..ALONE },
        Probe {
            reader: "COPY (SELECT n FROM stock WHERE id = 1 FOR UPDATE) TO STDOUT",
            answer: "line 0 | COPY 1",
            ..ALONE
        },
        Probe { setup: peek, reader: "CALL peek(NULL)", answer: "row 0 | CALL", ..ALONE },
    ])
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn results_in_a_block_wait_unless_the_lock_is_held() {
    let try_add = "CREATE FUNCTION try_add() RETURNS text LANGUAGE plpgsql AS $$
                   BEGIN INSERT INTO stock VALUES (7, 0, 70); RETURN 'added';
                   EXCEPTION WHEN unique_violation THEN RETURN 'duplicate'; END $$";
    let locking_writer = "SELECT pg_advisory_xact_lock(1); UPDATE stock SET n = 0 WHERE id = 1";
    check(&[
        Probe { writer: ADD, reader: "INSERT INTO sale VALUES (1, 7)", answer: "INSERT 0 1", ..IN_BLOCK },
        Probe {
            writer: ADD,
            reader: "INSERT INTO stock VALUES (7, 0, 71) ON CONFLICT DO NOTHING",
            answer: "INSERT 0 0",
            ..IN_BLOCK
        },
        Probe {
            setup: try_add,
            writer: ADD,
            reader: "SELECT try_add()",
            answer: "row duplicate | SELECT 1",
            ..IN_BLOCK
        },
        Probe { writer: "DELETE FROM stock WHERE id = 1", reader: SELL, answer: "UPDATE 0", ..IN_BLOCK },
        Probe {
            writer: "DELETE FROM stock WHERE id = 1; UPDATE stock SET id = 1 WHERE id = 2",
            reader: SELL,
            answer: "UPDATE 0",
            ..IN_BLOCK
        },
        Probe {
            writer: locking_writer,
            reader: "SELECT pg_try_advisory_lock(1)",
            answer: "row t | SELECT 1",
            ..IN_BLOCK
        },
    ])
    .await;
}

/// A database with an undurable [`SELL`] that will be lost, and a reader that has been told of it inside its transaction block.
async fn reader_under_the_exception() -> (Database, Client) {
    let database = Database::start("").await;
    let _writer = database.commit_in_vain(SELL).await;
    let mut reader = database.connect().await;
    assert_eq!(reader.run("BEGIN; SELECT n FROM stock WHERE id = 1 FOR UPDATE").await, "BEGIN | row 0 | SELECT 1");
    (database, reader)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_next_holder_of_a_lock_goes_on_until_its_transaction_ends() {
    for end in ["COMMIT", "ROLLBACK"] {
        let (database, mut reader) = reader_under_the_exception().await;
        assert_eq!(reader.run("SELECT n FROM stock WHERE id = 1").await, "row 0 | SELECT 1");
        assert_eq!(reader.run("INSERT INTO sale VALUES (1, 1)").await, "INSERT 0 1");
        assert_eq!(reader.run("INSERT INTO stock VALUES (2, 0, 0) ON CONFLICT DO NOTHING").await, "INSERT 0 0");
        reader.send(&query(end)).await;
        reader.until_it_waits_for_the_log().await;
        database.end_stall();
        assert_nothing_told(&reader.answer().await, end);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_export_gets_no_row_of_a_lost_commit() {
    let (database, mut reader) = reader_under_the_exception().await;
    let file = database.directory.path().join("export");
    reader.send(&query(&format!("COPY stock TO '{}'", file.display()))).await;
    reader.until_it_waits_for_the_log().await;
    database.end_stall();
    assert_nothing_told(&reader.answer().await, "COPY");
    assert_eq!(std::fs::read(file).expect("the file has been created"), b"");
}

/// No statement ends here, so only the stream itself stops the row.
#[tokio::test(flavor = "multi_thread")]
async fn a_flush_lets_no_row_of_an_implicit_transaction_through() {
    let database = Database::start("").await;
    let _writer = database.commit_in_vain(SELL).await;
    let mut reader = database.connect().await;
    reader.send(&[execute("SELECT n FROM stock WHERE id = 1 FOR UPDATE"), message(b'H', &[])].concat()).await;
    reader.until_it_waits_for_the_log().await;
    database.end_stall();
    assert_nothing_told(&reader.answer().await, "Flush");
}

#[tokio::test(flavor = "multi_thread")]
async fn no_statement_of_an_implicit_transaction_tells_of_a_lost_commit() {
    let lock = "SELECT n FROM stock WHERE id = 1 FOR UPDATE";
    for messages in [query(&format!("{lock}; SELECT 1")), [execute(lock), execute_and_sync("SELECT 1")].concat()] {
        assert_eq!(answer_to(&ALONE, &messages, false).await, "row 0 | SELECT 1 | row 1 | SELECT 1");
        assert_nothing_told(&answer_to(&ALONE, &messages, true).await, lock);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn earlier_answers_of_a_pipeline_do_not_wait() {
    let database = Database::start("").await;
    let _writer = database.commit_undurably(ADD).await;
    let mut reader = database.connect().await;
    reader.send(&[query("SELECT count(*) FROM stock"), query(ADD)].concat()).await;
    assert_eq!(reader.answer().await, "row 2 | SELECT 1");
    reader.until_it_waits_for_the_log().await;
    database.end_stall();
    assert_eq!(reader.answer().await, "ERROR 23505");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_error_does_not_wait_for_an_acknowledged_asynchronous_commit() {
    let database = Database::start("").await;
    let mut writer = database.connect().await;
    writer.run("SET synchronous_commit = off").await;
    database.log.hold(true);
    assert_eq!(writer.run(ADD).await, "INSERT 0 1");
    assert_eq!(database.connect().await.run(ADD).await, "ERROR 23505");
}
