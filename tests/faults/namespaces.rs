//! Partitions of real networks: log nodes in network namespaces, which lose packets or their cable. What a
//! cut wire keeps and sends on when it is mended (`tests/faults/network.rs`) is lost here. The simulator's `--log-minority` has the other
//! direction, and the faults of a follower.

use std::time::Duration;

use crate::harness::cluster::Cluster;
use crate::harness::limits::time_limit;
use crate::harness::log_nodes::LogNodes;
use crate::harness::namespaces::Network;
use crate::harness::writers::{self, Writers};

/// From a partition until the majority acknowledges. The target is 10 s.
fn majority_limit() -> Duration {
    time_limit(Duration::from_secs(10), Duration::from_secs(25))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_that_lose_packets_or_their_cable() {
    let limit = majority_limit();
    let network = Network::new(3).expect("this test needs the privilege to create network namespaces");
    let directory = tempfile::tempdir().expect("a temporary directory");
    let mut nodes = LogNodes::new(directory.path(), 3);
    nodes.token = "a secret of the test's own".to_owned();
    let token = directory.path().join("token");
    std::fs::write(&token, &nodes.token).expect("the directory can be written");
    nodes.options = vec!["--cluster-token-file".to_owned(), token.display().to_string()];
    nodes.namespaces = (1..=3).map(|node| (node, (network.name(node), network.host(node)))).collect();
    nodes.start_all();
    let secret = nodes.options.clone();
    let mut cluster = Cluster::of_log(directory.path(), nodes).await;
    cluster.page_options = secret.clone();
    cluster.compute_options = secret;
    cluster.start_pages("one");
    cluster.start_compute();
    let address = cluster.address();
    writers::prepare(address).await;
    let writers = Writers::start(address, 4);
    for case in ["leader unplugged", "leader cannot send"] {
        writers.wait_for_more(20, limit).await;
        let leader = cluster.log.wait_in_sync(&[1, 2, 3]).await.leader;
        let change = |cut: bool| {
            for other in (1..=3).filter(|node| *node != leader) {
                match case {
                    "leader cannot send" => network.lose(leader, other, cut),
                    _ => network.plug(leader, !cut),
                }
            }
        };
        change(true);
        let gone_on = writers.wait_for_more(10, limit).await;
        tokio::time::sleep(Duration::from_secs(2)).await;
        change(false);
        cluster.log.wait_in_sync(&[1, 2, 3]).await;
        println!("{case}: ten writes within {gone_on:?}; in sync again");
    }
    let seen = writers.check(address).await;
    println!("{seen:?}");
    assert_eq!(seen.denied, 0);
    assert_eq!(cluster.query("SELECT * FROM alluvium_check()"), "");
}
