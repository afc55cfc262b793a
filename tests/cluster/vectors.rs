//! A vector index under eight writers, a searching standby, `kill -9` and failover. `ALLUVIUM_CASES` sets how many.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use crate::harness::cluster::Cluster;
use crate::harness::ports::free_port;
use crate::harness::tools::setting;
use crate::harness::{config, connect};
use crate::replication::{run, wait_for_rows};

const WRITERS: usize = 8;
/// The transactions of each writer before the primary is killed. Their rows fill several cells.
const TRANSACTIONS: usize = 12;

const SCHEMA: &str = "
    CREATE EXTENSION vector;
    CREATE TABLE t (id bigserial PRIMARY KEY, writer int, v vector(8));
    CREATE INDEX ON t USING hnsw (v vector_l2_ops);
    CREATE FUNCTION drawn() RETURNS vector LANGUAGE sql AS 'SELECT array_agg(random())::vector FROM generate_series(1, 8)'";

const NEAREST: &str = "SELECT id FROM t WHERE id % 7 = 0 ORDER BY v <-> '[0,1,0,1,0,1,0,1]' LIMIT 10";

/// Changes only rows of its own, so any conflict would come from the index. It ends when the primary is gone.
async fn write(primary: SocketAddr, writer: usize, commits: Arc<AtomicUsize>, is_killed: Arc<AtomicBool>) {
    let client = connect(&config(primary)).await;
    let isolation = ["READ COMMITTED", "REPEATABLE READ"][writer % 2];
    let own = |order| format!("SELECT id FROM t WHERE writer = {writer} ORDER BY {order} LIMIT 2");
    let transaction = format!(
        "BEGIN ISOLATION LEVEL {isolation};
         INSERT INTO t (writer, v) SELECT {writer}, drawn() FROM generate_series(1, 12);
         UPDATE t SET v = drawn() WHERE id IN ({});
         DELETE FROM t WHERE id IN ({});
         COMMIT",
        own("random()"),
        own("id"),
    );
    loop {
        if let Err(error) = client.batch_execute(&transaction).await {
            assert!(error.code().is_none() && is_killed.load(Ordering::SeqCst), "writer {writer}: {error:?}");
            return;
        }
        commits.fetch_add(1, Ordering::SeqCst);
    }
}

/// Whether the plan of a search has probed several cells. Its rows must be as many as a count finds in the same snapshot.
async fn search(client: &tokio_postgres::Client) -> bool {
    let both =
        format!("SELECT (SELECT count(*) FROM ({NEAREST}) n), (SELECT least(10, count(*)) FROM t WHERE id % 7 = 0)");
    let counts = client.query_one(&both, &[]).await.expect("a search");
    assert_eq!(counts.get::<_, i64>(0), counts.get::<_, i64>(1));
    let plan = client.query(&format!("EXPLAIN (ANALYZE) {NEAREST}"), &[]).await.expect("a plan");
    let probed = |line: &str| line.trim().strip_prefix("Cells Probed: ")?.parse::<usize>().ok();
    plan.iter().any(|line| probed(line.get(0)).is_some_and(|cells| cells > 2))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_vector_index_outlives_its_primaries() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut cluster = Cluster::start(directory.path(), &["a"]).await;
    let mut primary = cluster.address();
    run(primary, SCHEMA);
    cluster.compute_options = vec!["--standby".to_owned()];
    let mut acknowledged = 0;
    for round in 0..setting("ALLUVIUM_CASES", 2) {
        let standby = cluster.another_compute(&format!("127.0.0.1:{}", free_port()), &format!("standby-{round}"));
        wait_for_rows(standby.address("psql"), "SELECT count(*) >= 0 FROM t", "t");
        let reader = connect(&config(standby.address("psql"))).await;
        reader.batch_execute("SET enable_seqscan = off").await.expect("a known setting");

        let commits = Arc::new(AtomicUsize::new(0));
        let is_killed = Arc::new(AtomicBool::new(false));
        let start = |writer| tokio::spawn(write(primary, writer, commits.clone(), is_killed.clone()));
        let writers: Vec<_> = (0..WRITERS).map(start).collect();
        let searches = async {
            while !search(&reader).await || commits.load(Ordering::SeqCst) < WRITERS * TRANSACTIONS {
                assert!(!writers.iter().any(tokio::task::JoinHandle::is_finished), "a writer has failed");
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(120), searches)
            .await
            .expect("steps split the cells beside the writers");

        is_killed.store(true, Ordering::SeqCst);
        primary = standby.address("psql");
        cluster.compute.replace(standby).expect("a primary runs").kill();
        for writer in writers {
            writer.await.expect("no writer gets an error from the server");
        }
        acknowledged += commits.load(Ordering::SeqCst);
        wait_for_rows(primary, "SELECT pg_is_in_recovery()", "f");
        assert_eq!(run(primary, "SELECT * FROM alluvium_check()"), "");
    }
    assert_eq!(run(primary, &format!("SELECT count(*) >= {} FROM t", 10 * acknowledged)), "t");
    run(primary, "VACUUM t");
    let plan = run(primary, &format!("SET enable_seqscan = off; EXPLAIN (ANALYZE) {NEAREST}"));
    assert!(plan.contains("Vector Scan") && !plan.contains("Pending Entries"), "{plan}");
    assert_eq!(run(primary, "SELECT * FROM alluvium_check()"), "");
}
