//! Heartbeats cost the log no write in a settled cluster, and still show who is alive.

use std::time::Duration;

use alluvium_directory::record::{DEAD_AFTER, ServerRecord};
use tokio::time::sleep;

use super::servers::Cluster;
use crate::cluster::agent::BEAT;
use crate::tests::workload::BRANCH;

const SETTLES_WITHIN: Duration = Duration::from_secs(15);

async fn settled(seed: u64) -> Cluster {
    let mut cluster = Cluster::new(seed, 2).await;
    cluster.start("a");
    cluster.start("b");
    cluster.settles(&[1, 1]).await;
    sleep(SETTLES_WITHIN).await;
    cluster
}

/// Returns whether a server stores a heartbeat within two seconds.
async fn stores_heartbeats(cluster: &Cluster) -> bool {
    let record = async || cluster.directory.load().await.unwrap().servers.get("a").cloned();
    let before = record().await;
    sleep(4 * BEAT).await;
    record().await != before
}

#[tokio::test(start_paused = true)]
async fn a_settled_cluster_stores_no_heartbeat_and_notices_a_dead_server() {
    let mut cluster = settled(560).await;
    assert!(!stores_heartbeats(&cluster).await);
    cluster.settles(&[1, 1]).await;
    cluster.kill("b");
    sleep(DEAD_AFTER + 2 * BEAT).await;
    let snapshot = cluster.directory.load().await.unwrap();
    assert!(snapshot.branches[&BRANCH].placements.iter().all(|placement| placement.owner == "a"));
    assert!(snapshot.heartbeat_versions["a"] > snapshot.heartbeat_versions["b"]);
    sleep(SETTLES_WITHIN).await;
    assert!(!stores_heartbeats(&cluster).await);
}

#[tokio::test(start_paused = true)]
async fn heartbeats_are_stored_while_the_cluster_is_unsettled() {
    let cluster = settled(561).await;
    *cluster.fixture.log.leads_since.lock() = None;
    assert!(stores_heartbeats(&cluster).await, "the log has a new leader");
    sleep(SETTLES_WITHIN).await;

    cluster.directory.change_server("a", &|_| Ok(None)).await.unwrap();
    assert!(stores_heartbeats(&cluster).await, "the record is missing");
    sleep(SETTLES_WITHIN).await;

    let old = ServerRecord { incarnation: uuid::Uuid::nil(), beat: 9, address: "old".to_owned() };
    cluster.directory.change_server("old", &|_| Ok(Some(old.clone()))).await.unwrap();
    sleep(SETTLES_WITHIN).await;
    assert!(stores_heartbeats(&cluster).await, "a server of version 0.4.0 may be running");
}
