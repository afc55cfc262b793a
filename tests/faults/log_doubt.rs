//! A primary that does not hear from the log pauses, and loses its clients only to a successor.

use std::time::Duration;

use crate::harness::cluster::{Cluster, admin_get, metric, query, wait_for_answer};
use crate::harness::log_nodes::LogNodes;
use crate::harness::{config, connect, state};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_primary_in_doubt_keeps_its_sessions_and_answers_no_stale_read() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let log = LogNodes::start_wired(directory.path(), 1).await;
    let wires = log.wires.clone().expect("it is wired");
    let mut cluster = Cluster::of_log(directory.path(), log).await;
    cluster.start_pages("one");
    cluster.start_compute();
    // Wires know a process only by connections that it makes after its start.
    cluster.log.kill(1);
    cluster.log.start_node(1);
    cluster.log.wait_in_sync(&[1]).await;
    let primary = cluster.compute.as_ref().expect("it runs");
    let client = connect(&config(cluster.address())).await;
    client.batch_execute("CREATE TABLE t (n int)").await.expect("DDL");
    client.batch_execute("BEGIN; INSERT INTO t VALUES (1)").await.expect("an open transaction");

    wires.part("compute", "log-1");
    wait_for_answer(primary, "/primary", "waiting for the log").await;
    assert_eq!(&admin_get(primary, "/primary")[9..12], "200");
    let mut paused = Box::pin(client.batch_execute("SELECT * FROM t"));
    assert!(tokio::time::timeout(Duration::from_millis(200), &mut paused).await.is_err(), "it must wait");
    wires.mend();
    paused.await.expect("the statement goes on");
    client.batch_execute("COMMIT").await.expect("so does its transaction");
    assert!(metric(primary, "alluvium_compute_log_pauses_total") >= 1.0);

    wires.part("compute", "log-1");
    let successor = cluster.another_compute("127.0.0.1:0", "successor");
    query(successor.address("psql"), "UPDATE t SET n = 2");
    wait_for_answer(primary, "/primary", "waiting for the log").await;
    assert_eq!(state(client.batch_execute("SELECT * FROM t").await), "57P03");
    wait_for_answer(primary, "/primary", "HTTP/1.1 503").await;
}
