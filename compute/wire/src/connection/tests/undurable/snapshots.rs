//! A session's later snapshots include every commit that it has learnt of, so no update is lost.

use super::{ADD, Database, SELL, query};

/// Runs `reader` while the commit of `writer` is not durable, and returns the column `n` of a row afterwards.
///
/// The reader's statements are one DO block. An answer between them would wait for the log, and hide a stale snapshot.
async fn n_after(writer: &str, reader: &str, id: u32) -> String {
    n_in(Database::start("").await, writer, reader, id).await
}

/// [`n_after`] in a database that the caller has set up.
async fn n_in(database: Database, writer: &str, reader: &str, id: u32) -> String {
    let _writer = database.commit_undurably(writer).await;
    let mut client = database.connect().await;
    client.send(&query(&format!("DO $$ DECLARE old int; BEGIN {reader}; END $$"))).await;
    client.until_it_waits_for_the_log().await;
    database.end_stall();
    assert_eq!(client.answer().await, "DO", "{reader}");
    client.run(&format!("SELECT n FROM stock WHERE id = {id}")).await.replace(" | SELECT 1", "")
}

/// Adds 10 to the first row by a read that takes no lock, and a write. After [`SELL`] the result is 10, and without it 11.
const DEPOSIT: &str = "SELECT n INTO old FROM stock WHERE id = 1; UPDATE stock SET n = old + 10 WHERE id = 1";

#[tokio::test(flavor = "multi_thread")]
async fn the_parent_that_a_foreign_key_has_found_can_be_updated() {
    let reader = "INSERT INTO sale VALUES (1, 7); UPDATE stock SET n = n + 1 WHERE id = 7";
    assert_eq!(n_after(ADD, reader, 7).await, "row 1");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_parent_that_a_deferred_foreign_key_has_found_can_be_updated() {
    let setup = "ALTER TABLE sale ALTER CONSTRAINT sale_stock_fkey DEFERRABLE INITIALLY DEFERRED";
    let database = Database::start(setup).await;
    let reader =
        "INSERT INTO sale VALUES (1, 7); SET CONSTRAINTS ALL IMMEDIATE; UPDATE stock SET n = n + 1 WHERE id = 7";
    assert_eq!(n_in(database, ADD, reader, 7).await, "row 1");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_row_that_a_check_of_a_key_has_found_can_be_updated() {
    let caught = format!("BEGIN {ADD}; EXCEPTION WHEN unique_violation THEN NULL; END");
    for check in [format!("{ADD} ON CONFLICT DO NOTHING"), format!("{caught}; ROLLBACK"), caught] {
        let reader = format!("{check}; UPDATE stock SET n = n + 1 WHERE id = 7");
        assert_eq!(n_after(ADD, &reader, 7).await, "row 1", "{check}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_next_holder_of_an_advisory_lock_sees_the_last_one() {
    let writer = format!("SELECT pg_advisory_xact_lock(1); {SELL}");
    for function in ["pg_advisory_lock", "pg_try_advisory_lock", "pg_advisory_lock_shared", "pg_advisory_xact_lock"] {
        assert_eq!(n_after(&writer, &format!("PERFORM {function}(1); {DEPOSIT}"), 1).await, "row 10", "{function}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_next_holder_of_a_table_lock_sees_the_last_one() {
    let conflicts = [
        ("ACCESS EXCLUSIVE", "ACCESS SHARE"),
        ("ACCESS SHARE", "ACCESS EXCLUSIVE"),
        ("EXCLUSIVE", "ROW SHARE"),
        ("SHARE", "ROW EXCLUSIVE"),
        ("ROW EXCLUSIVE", "SHARE"),
        ("SHARE UPDATE EXCLUSIVE", "SHARE UPDATE EXCLUSIVE"),
    ];
    for (first, second) in conflicts {
        let writer = format!("LOCK sale IN {first} MODE; {SELL}");
        let reader = format!("LOCK sale IN {second} MODE; {DEPOSIT}");
        assert_eq!(n_after(&writer, &reader, 1).await, "row 10", "{second} after {first}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_terminated_session_hands_its_commit_over_with_its_advisory_lock() {
    let database = Database::start("").await;
    let mut writer = database.commit_undurably(&format!("SELECT pg_advisory_lock(1); {SELL}")).await;
    writer.interrupt.raise(alluvium_base::store::InterruptReason::Shutdown);
    assert_eq!(writer.answer().await, "FATAL 08007");
    let mut reader = database.connect().await;
    reader.send(&query("SELECT pg_advisory_lock(1); SELECT n FROM stock WHERE id = 1")).await;
    reader.until_it_waits_for_the_log().await;
    database.end_stall();
    assert_eq!(reader.answer().await, "row  | SELECT 1 | row 0 | SELECT 1");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_that_has_seen_a_lock_disappear_sees_the_commit() {
    let database = Database::start("").await;
    let _writer = database.commit_undurably(&format!("SELECT pg_advisory_xact_lock(1); {SELL}")).await;
    let mut reader = database.connect().await;
    // An operator can watch the locks for as long as the log stalls.
    for _ in 0..2 {
        let watch = "SELECT count(*) FROM pg_locks LEFT JOIN pg_stat_activity USING (pid) WHERE locktype = 'advisory'";
        assert_eq!(reader.run(watch).await, "row 0 | SELECT 1");
    }
    reader.send(&query("SELECT n FROM stock WHERE id = 1")).await;
    reader.until_it_waits_for_the_log().await;
    database.end_stall();
    assert_eq!(reader.answer().await, "row 0 | SELECT 1");
}

/// A statement that met a locked row took it for deleted if the visible state lacked it, and so left it out.
#[tokio::test(flavor = "multi_thread")]
async fn a_row_that_has_moved_away_and_back_is_not_taken_for_deleted() {
    let database = Database::start("").await;
    let mut reader = database.connect().await;
    // The cursor has its snapshot from now on, and asks for the lock when it is read.
    reader.run("BEGIN; DECLARE first CURSOR FOR SELECT n FROM stock WHERE id = 1 FOR UPDATE NOWAIT").await;
    let mut holder = database.connect().await;
    assert_eq!(holder.run("UPDATE stock SET id = 5 WHERE id = 1").await, "UPDATE 1");
    let _writer = database.commit_undurably("UPDATE stock SET id = 1 WHERE id = 5").await;
    // An upsert finds the newest row. The notice waits for the log, which tells the test that the row is locked.
    let upsert = "INSERT INTO stock VALUES (1, 0, 0) ON CONFLICT (id) DO UPDATE SET n = 2";
    holder.send(&query(&format!("BEGIN; DO $$ BEGIN {upsert}; RAISE NOTICE 'locked'; END $$"))).await;
    holder.until_it_waits_for_the_log().await;
    reader.send(&query("FETCH first")).await;
    reader.until_it_waits_for_the_log().await;
    database.end_stall();
    assert_eq!(reader.answer().await, "ERROR 55P03");
}
