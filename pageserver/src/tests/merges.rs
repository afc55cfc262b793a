//! Merges in pieces, on a server with real layers.

use super::repair::without_rewrites;
use super::*;
use crate::compaction::has_unfinished_merge;
use crate::compactors::{JobQueue, JobSource};
use crate::layer_map::LayerMap;

#[tokio::test(start_paused = true)]
async fn a_merge_is_continued_after_a_crash_between_its_pieces() {
    let mut fixture = Fixture::new(71, 60);
    let slow =
        object_store::throttle::ThrottleConfig { wait_put_per_call: Duration::from_millis(5), ..Default::default() };
    let slow = object_store::throttle::ThrottledStore::new(object_store::memory::InMemory::new(), slow);
    fixture.store = ObjectStore::new(Arc::new(slow), Path::default(), RetryPolicy::none());
    let mut config = without_rewrites();
    config.compaction.fan_in = 3;
    config.compaction.merge_job_bytes = 12 << 10;
    config.compaction.merged_layer_bytes = 16 << 10;
    fixture.workload.run(&fixture.log, 600);
    let mut server = fixture.start(config.clone()).await;
    let mut crashes = 0;
    for _ in 0..40 {
        tokio::time::sleep(Duration::from_millis(150)).await;
        if has_unfinished_merge(&LayerMap::new(&server.manifest().await)) {
            crashes += 1;
            drop(server);
            server = fixture.start(config.clone()).await;
            let at = server.manifest().await.durable_lsn;
            check_pages(&mut fixture.workload.branched(BRANCH, at, crashes), server.client().as_ref(), 30).await;
        }
    }
    tokio::time::sleep(Duration::from_secs(100)).await;
    let manifest = server.manifest().await;
    assert!(crashes >= 5 && !has_unfinished_merge(&LayerMap::new(&manifest)), "{crashes} crashes: {manifest:#?}");
    assert!(LayerMap::new(&manifest).mergeable_runs().iter().any(|run| run.level >= 2), "{manifest:#?}");
    fixture.check(server.client().as_ref(), 300).await;
}

/// Flushes used to wait for merges at a depth of seven. The ingest then stopped, and reads of recent changes timed out.
#[tokio::test(start_paused = true)]
async fn the_ingest_and_reads_go_on_while_no_job_ends() {
    let mut fixture = Fixture::new(72, 40);
    let offers = Arc::new(JobQueue::default());
    let server = fixture.start(PageServerConfig { offers: Some(offers.clone()), ..config() }).await;
    let holds_jobs = tokio::spawn(async move {
        let mut leases = Vec::new();
        loop {
            leases.extend(offers.take("slow").await.unwrap().map(|job| job.lease));
            for lease in &leases {
                assert_eq!(offers.renew(*lease).await, Ok(true));
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    });
    tokio::time::sleep(Duration::from_secs(1)).await;
    let client = server.client();
    for _ in 0..50 {
        fixture.workload.run(&fixture.log, 10);
        let began = tokio::time::Instant::now();
        fixture.check(client.as_ref(), 10).await;
        assert!(began.elapsed() < Duration::from_secs(1), "{:?}", began.elapsed());
        server.freeze();
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let status = client.status(BRANCH).await.unwrap();
    assert!(
        status.durable_lsn == fixture.workload.end && status.merge_lag.bytes > status.merge_lag.limit_bytes,
        "{status:?}"
    );
    assert!(crate::compaction::depth(&server.manifest().await) >= 50);
    fixture.check(client.as_ref(), 200).await;

    holds_jobs.abort();
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_eq!(client.status(BRANCH).await.unwrap().merge_lag.bytes, 0);
    fixture.check(client.as_ref(), 200).await;
}
