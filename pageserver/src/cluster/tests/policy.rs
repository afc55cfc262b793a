//! The stored policy decides how much history is kept, whatever the options of a server are.

use std::sync::Arc;
use std::time::Duration;

use alluvium_directory::policy::{HistoryPolicy, RetentionOptions};
use alluvium_pageserver_api::client::PageClient;
use alluvium_pageserver_api::retention::Retention;
use alluvium_storage::Lsn;

use super::servers::{Cluster, wait_until_served};
use crate::cluster::descendants::RegisteredDescendants;
use crate::config::PageServerConfig;
use crate::tests::config;
use crate::tests::workload::BRANCH;

const DAY_US: u64 = 24 * 3_600_000_000;
/// Paused time in which garbage collection and expiry do all that is due.
const REST: Duration = Duration::from_secs(200);

#[test]
fn options_are_only_the_initial_value() {
    // The days of `--retention-time` of the servers in the order of their start, and the days that result.
    let check = |started: &[Option<u64>], has_history: bool, expected_days: u64| {
        let start = |stored, days: &Option<u64>| {
            let options = RetentionOptions { bytes: None, time_us: days.map(|days| days * DAY_US) };
            Some(options.proposed_to(stored, has_history))
        };
        let policy = started.iter().fold(None, start).expect("a server has started");
        assert_eq!(policy.retention.time_us / DAY_US, expected_days, "{started:?}, with history: {has_history}");
    };
    for has_history in [false, true] {
        check(&[None], has_history, 7);
        check(&[Some(30), None], has_history, 30);
        check(&[None, Some(30), None], has_history, 30);
        check(&[Some(1), None], has_history, 1);
        check(&[Some(30), Some(1), Some(90)], has_history, 30);
        check(&[Some(7), Some(30)], has_history, 7);
    }
    check(&[None, Some(1)], false, 1);
    check(&[None, Some(1)], true, 7);
}

#[tokio::test(start_paused = true)]
async fn a_server_with_other_options_follows_the_policy() {
    let mut cluster = Cluster::new(530, 1).await;
    let client = cluster.client();
    cluster.start("a");
    wait_until_served(&client, BRANCH).await;
    cluster.fixture.workload.run(&cluster.fixture.log, 200);
    cluster.retention_bytes = 0;
    cluster.stop("a").await;
    cluster.start("b");
    tokio::time::sleep(REST).await;
    assert_eq!(client.status(BRANCH).await.expect("served").horizon_lsn, Lsn::ZERO);
    let published = cluster.directory.retention_options().await.expect("readable");
    assert_eq!(published.keys().collect::<Vec<_>>(), ["b"]);

    cluster.directory.change_policy(|_| HistoryPolicy::DEFAULT).await.expect("changed");
    tokio::time::sleep(REST).await;
    assert!(client.status(BRANCH).await.expect("served").horizon_lsn > Lsn::ZERO);
}

#[tokio::test(start_paused = true)]
async fn no_history_is_removed_without_a_policy() {
    let mut cluster = Cluster::new(531, 1).await;
    let descendants = RegisteredDescendants::new(cluster.directory.clone(), cluster.fixture.store.clone());
    let mut config = PageServerConfig { descendants: Some(Arc::new(descendants)), ..config() };
    config.compaction.retention = Retention { bytes: 0, time_us: 0 };
    let server = cluster.fixture.start(config).await;
    cluster.fixture.workload.run(&cluster.fixture.log, 200);
    tokio::time::sleep(REST).await;
    let manifest = server.manifest().await;
    assert!(manifest.durable_lsn > Lsn::ZERO && manifest.horizon == Lsn::ZERO, "{manifest:?}");
}
