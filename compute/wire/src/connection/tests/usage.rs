//! The usage counters that need a real compute: pages, statements that run twice, and deadlocks.

use super::client::{Client, start};

const COUNTED: &str =
    "SELECT concat_ws(' ', seq_scan, idx_scan, idx_tup_fetch, n_tup_ins, n_tup_upd) FROM pg_stat_user_tables";

#[tokio::test(flavor = "multi_thread")]
async fn a_statement_that_waits_or_runs_long_counts_once() {
    let (server, mut holder, _temporary) = start().await;
    let mut waiter = Client::connect(&server).await;
    holder.check("BEGIN; UPDATE t SET n = 1 WHERE id = 2", "UPDATE 1").await;
    waiter.check_waits("UPDATE t SET n = 2").await;
    holder.check("COMMIT", "COMMIT").await;
    assert_eq!(waiter.answer().await, "UPDATE 2");
    holder.check(COUNTED, "1 1 1 2 3 SELECT 1").await;

    holder.run("INSERT INTO t SELECT generate_series(3, 5000), 0; SET enable_seqscan = off").await;
    holder.run("SELECT pg_stat_reset()").await;
    // The first two are point work. The last begins as such, and then reads too many rows.
    holder.prepare("SELECT n FROM t WHERE id >= $1 AND n < 0").await;
    for first in ["5000", "5000", "1"] {
        assert_eq!(holder.execute(first).await, "SELECT 0");
    }
    waiter.check(COUNTED, "0 3 5002 0 0 SELECT 1").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_count_for_their_relation_their_database_and_their_kind_of_session() {
    let (_server, mut client, _temporary) = start().await;
    client.check("CREATE INDEX ON t (n); SET enable_seqscan = off", "SET").await;
    client.run("SELECT pg_stat_reset(), pg_stat_reset_shared('io')").await;
    let pages = "SELECT concat_ws(' ', heap_blks_hit > 0, idx_blks_hit > 0) FROM pg_statio_user_tables";
    client.check(pages, "f f SELECT 1").await;
    client.check("SELECT count(*) FROM t WHERE n = 0", "2 SELECT 1").await;
    client.check(pages, "f t SELECT 1").await;
    client.check("SELECT n FROM t WHERE id = 1", "0 SELECT 1").await;
    client.check(pages, "t t SELECT 1").await;
    let sums = "SELECT (blks_hit >= heap_blks_hit + idx_blks_hit AND hits = blks_hit AND writes IS NULL)::text
        FROM pg_statio_user_tables, pg_stat_database, pg_stat_io WHERE datname = 'postgres' AND backend_type = 'client backend'";
    client.check(sums, "true SELECT 1").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deadlock_counts_once() {
    let (server, mut one, _temporary) = start().await;
    let mut two = Client::connect(&server).await;
    one.check("SET deadlock_timeout = '1h'; BEGIN; UPDATE t SET n = 1 WHERE id = 1", "UPDATE 1").await;
    two.check("BEGIN; UPDATE t SET n = 1 WHERE id = 2", "UPDATE 1").await;
    one.check_waits("UPDATE t SET n = 1 WHERE id = 2").await;
    two.check("UPDATE t SET n = 1 WHERE id = 1", "40P01").await;
    assert_eq!(one.answer().await, "UPDATE 1");
    one.check("SELECT sum(deadlocks) FROM pg_stat_database", "1 SELECT 1").await;
}
