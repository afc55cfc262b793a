//! A wait for another session's commit can be given up. Only the statement fails then, and its answer is withdrawn.

use alluvium_base::store::InterruptReason;

use super::{ADD, Database, SELL, execute, execute_and_sync, query};

/// A statement that returns a row, and whose foreign key finds the undurable row of [`ADD`].
const REFER: &str = "INSERT INTO sale VALUES (1, 7) RETURNING stock";

#[tokio::test(flavor = "multi_thread")]
async fn a_timeout_replaces_the_answer() {
    let noisy = "DO $$ BEGIN INSERT INTO sale VALUES (1, 7); RAISE NOTICE 'found'; END $$";
    for statement in [ADD, REFER, noisy] {
        for messages in [query(statement), execute_and_sync(statement)] {
            let database = Database::start("").await;
            let _writer = database.commit_undurably(ADD).await;
            let mut reader = database.connect().await;
            reader.run("BEGIN; SET LOCAL statement_timeout = '50ms'").await;
            reader.send(&messages).await;
            assert_eq!(reader.answer().await, "ERROR 57014", "{statement}");
            assert_eq!(reader.run("ROLLBACK; SELECT 1").await, "ROLLBACK | row 1 | SELECT 1", "{statement}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancel_leaves_the_answers_of_earlier_statements() {
    let database = Database::start("").await;
    let _writer = database.commit_undurably(ADD).await;
    let mut reader = database.connect().await;
    reader.send(&[execute("BEGIN"), execute("SELECT 1"), execute_and_sync(REFER)].concat()).await;
    reader.until_it_waits_for_the_log().await;
    reader.interrupt.raise(InterruptReason::UserCancel);
    assert_eq!(reader.answer().await, "BEGIN | row 1 | SELECT 1 | ERROR 57014");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_timeout_withdraws_earlier_answers_of_an_implicit_transaction() {
    let database = Database::start("").await;
    let _writer = database.commit_undurably(SELL).await;
    let mut reader = database.connect().await;
    reader.run("SET statement_timeout = '200ms'").await;
    // The clock stands still, so only the timeout ends the sleep.
    assert_eq!(reader.run("SELECT n FROM stock WHERE id = 1 FOR UPDATE; SELECT pg_sleep(1)").await, "ERROR 57014");
}

/// The client must learn that the second statement has been prepared, so the first one's answer cannot be withdrawn.
#[tokio::test(flavor = "multi_thread")]
async fn a_timeout_in_a_pipeline_waits_behind_earlier_answers() {
    for (is_lost, expected) in [(false, "row 0 | SELECT 1 | ERROR 57014"), (true, "FATAL 57P01")] {
        let database = Database::start("").await;
        let mut reader = database.connect().await;
        reader.run("SET statement_timeout = '200ms'").await;
        let _writer = if is_lost { database.commit_in_vain(SELL).await } else { database.commit_undurably(SELL).await };
        let lock = execute("SELECT n FROM stock WHERE id = 1 FOR UPDATE");
        reader.send(&[lock, execute_and_sync("SELECT pg_sleep(1)")].concat()).await;
        reader.until_it_waits_for_the_log().await;
        database.end_stall();
        assert_eq!(reader.answer().await, expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_that_survives_a_cancel_still_depends_on_the_commit() {
    let database = Database::start("").await;
    let _writer = database.commit_undurably(ADD).await;
    let mut reader = database.connect().await;
    reader.run("BEGIN; SAVEPOINT s").await;
    reader.send(&query(REFER)).await;
    reader.until_it_waits_for_the_log().await;
    reader.interrupt.raise(InterruptReason::UserCancel);
    assert_eq!(reader.answer().await, "ERROR 57014");
    reader.send(&query("ROLLBACK TO s; SELECT count(*) FROM stock")).await;
    reader.until_it_waits_for_the_log().await;
    database.end_stall();
    assert_eq!(reader.answer().await, "ROLLBACK | row 3 | SELECT 1");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancelled_request_for_a_session_lock_holds_nothing() {
    let database = Database::start("").await;
    let _writer = database.commit_undurably(&format!("SELECT pg_advisory_xact_lock(1); {SELL}")).await;
    let mut reader = database.connect().await;
    reader.send(&query("SELECT pg_advisory_lock(1)")).await;
    reader.until_it_waits_for_the_log().await;
    reader.interrupt.raise(InterruptReason::UserCancel);
    assert_eq!(reader.answer().await, "ERROR 57014");
    assert_eq!(database.server.store.locks(None), []);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_log_replaces_the_answer_and_the_session_still_reads() {
    let database = Database::start("").await;
    database.log.set_full(true);
    let mut writer = database.connect().await;
    assert_eq!(writer.run(ADD).await, "FATAL 08007");
    let mut reader = database.connect().await;
    for statement in [ADD, REFER] {
        assert_eq!(reader.run(statement).await, "ERROR 53100", "{statement}");
        assert_eq!(reader.run("SELECT count(*) FROM stock").await, "row 2 | SELECT 1");
    }
    assert_eq!(reader.run("SELECT 1 / 0").await, "ERROR 22012");

    // No client is told of a routine's rollback, so its next transaction must not go on without the commit.
    let routine = format!(
        "DO $$ BEGIN
             BEGIN {ADD}; EXCEPTION WHEN unique_violation THEN NULL; END;
             ROLLBACK;
             PERFORM FROM stock;
             PERFORM pg_advisory_lock(1);
         END $$"
    );
    assert_eq!(reader.run(&routine).await, "ERROR 53100");
    assert_eq!(database.server.store.locks(None), [], "the routine has gone on");
}
