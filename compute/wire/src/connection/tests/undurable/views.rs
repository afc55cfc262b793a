//! System views show a transaction as open until its commit is visible.

use alluvium_base::store::InterruptReason;

use super::{Database, SELL};

/// Queries that count the other session's transaction.
const SIGNS: [&str; 5] = [
    "SELECT count(xact_start) FROM pg_stat_activity WHERE pid <> pg_backend_pid()",
    "SELECT count(backend_xid) FROM pg_stat_activity",
    "SELECT count(*) FROM pg_stat_activity WHERE pid <> pg_backend_pid() AND state = 'active'",
    "SELECT count(*) FROM pg_locks JOIN pg_stat_activity ON transactionid = backend_xid",
    "SELECT count(virtualxid) FROM pg_locks WHERE pid <> pg_backend_pid()",
];

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_is_shown_until_it_is_visible_even_if_its_session_ends() {
    for is_terminated in [false, true] {
        let database = Database::start("").await;
        let mut writer = database.commit_undurably(SELL).await;
        if is_terminated {
            writer.interrupt.raise(InterruptReason::Shutdown);
            assert_eq!(writer.answer().await, "FATAL 08007");
        }
        let mut reader = database.connect().await;
        for sign in SIGNS {
            assert_eq!(reader.run(sign).await, "row 1 | SELECT 1", "{sign}");
        }
        database.end_stall();
        writer.answer().await;
        assert_eq!(reader.run("SELECT n FROM stock WHERE id = 1").await, "row 0 | SELECT 1");
        for sign in SIGNS {
            assert_eq!(reader.run(sign).await, "row 0 | SELECT 1", "{sign}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_that_has_seen_a_commit_counted_sees_its_rows() {
    for counter in ["SELECT sum(n_tup_upd) FROM pg_stat_user_tables", "SELECT sum(xact_commit) FROM pg_stat_database"] {
        let database = Database::start("").await;
        let _writer = database.commit_undurably(SELL).await;
        let mut reader = database.connect().await;
        // An operator can watch the counters for as long as the log stalls.
        for _ in 0..2 {
            assert!(reader.run(counter).await.ends_with("SELECT 1"), "{counter}");
        }
        reader.send(&super::query("SELECT n FROM stock WHERE id = 1")).await;
        reader.until_it_waits_for_the_log().await;
        database.end_stall();
        assert_eq!(reader.answer().await, "row 0 | SELECT 1", "{counter}");
    }
}
