//! Temporary tables beside the waits of their own and other sessions.

use std::sync::Arc;

use alluvium_compute::testing::MemoryLog;

use super::client::{Client, start, start_on};

#[tokio::test(flavor = "multi_thread")]
async fn a_statement_that_has_waited_fills_a_temporary_table_once() {
    let (server, mut holder, _temporary) = start().await;
    let mut waiter = Client::connect(&server).await;
    holder.check("BEGIN; UPDATE t SET n = 10 WHERE id = 2", "UPDATE 1").await;
    waiter.check("BEGIN; CREATE TEMP TABLE own (id serial, n bigint UNIQUE); SAVEPOINT s", "SAVEPOINT").await;
    waiter.check_waits("INSERT INTO own (n) SELECT n FROM t ORDER BY id FOR UPDATE").await;
    holder.check("COMMIT", "COMMIT").await;
    assert_eq!(waiter.answer().await, "INSERT 0 2");
    waiter.check("COMMIT; SELECT id + n FROM own ORDER BY id", "1 12 SELECT 2").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn constraints_of_temporary_tables_do_not_wait_for_the_log() {
    let log = Arc::new(MemoryLog::default());
    let (server, mut client, _temporary) = start_on(log.clone()).await;
    let mut other = Client::connect(&server).await;
    let tables = "CREATE TEMP TABLE parent (id int PRIMARY KEY, n int UNIQUE DEFERRABLE, r int4range, EXCLUDE USING gist (r WITH &&));
        CREATE TEMP TABLE child (id int REFERENCES parent ON DELETE CASCADE); SET statement_timeout = '20s'";
    client.check(tables, "SET").await;
    log.hold(true);
    other.check("SET synchronous_commit = off; INSERT INTO t VALUES (3, 0)", "INSERT 0 1").await;
    client.check("INSERT INTO parent VALUES (1, 1, '[1,5)'); INSERT INTO child VALUES (1)", "INSERT 0 1").await;
    client.check("INSERT INTO parent VALUES (2, 1, NULL)", "23505").await;
    client.check("INSERT INTO parent VALUES (2, 2, '[4,9)')", "23P01").await;
    client.check("DELETE FROM parent; SELECT count(*) FROM child", "0 SELECT 1").await;
    log.hold(false);
}
