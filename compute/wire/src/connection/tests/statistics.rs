//! Readers beside statistics that are applied and not yet durable.

use std::sync::Arc;
use std::time::Duration;

use alluvium_compute::testing::MemoryLog;

use super::client::{Client, start_on};

const ANALYZED: &str = "SELECT string_agg(DISTINCT tablename, ',') FROM pg_stats WHERE schemaname = 'public'";

#[tokio::test(flavor = "multi_thread")]
async fn logins_and_queries_do_not_wait_for_undurable_statistics() {
    let log = Arc::new(MemoryLog::default());
    let (server, mut reader, _temporary) = start_on(log.clone()).await;
    let mut analyzer = Client::connect(&server).await;
    reader.check("CREATE TABLE earlier AS SELECT 1 AS n", "SELECT 1").await;
    analyzer.check("BEGIN; ANALYZE t", "ANALYZE").await;
    // No session has read these statistics when the log stalls.
    reader.check("ANALYZE earlier", "ANALYZE").await;
    log.hold(true);
    let committing = tokio::spawn(async move { analyzer.check("COMMIT", "COMMIT").await });
    while server.store.catalog_version() <= server.store.durable_lsn().0 {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    let reading = tokio::spawn(async move { Client::connect(&server).await.run(ANALYZED).await });
    let read = tokio::time::timeout(Duration::from_secs(20), reading).await;
    log.hold(false);
    assert_eq!(read.expect("it does not wait").unwrap(), "earlier SELECT 1");
    committing.await.unwrap();
    reader.check(ANALYZED, "earlier,t SELECT 1").await;
}
