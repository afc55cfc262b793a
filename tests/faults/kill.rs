//! Kill -9 of any tier at any point, under pgbench and under clients that record what they were told: three log nodes, two
//! page servers and a compute on an S3 server, and a log node that loses its disk.
//!
//! `ALLUVIUM_SECONDS` sets how long processes are killed (20 at the full size), `ALLUVIUM_SEED` the seed.

use std::time::{Duration, Instant};

use alluvium_storage::testing::Random;

use crate::harness::cluster::Cluster;
use crate::harness::limits::time_limit;
use crate::harness::log_nodes::LogNodes;
use crate::harness::pgbench::{self, Running};
use crate::harness::s3::S3Server;
use crate::harness::sizes::size;
use crate::harness::tools::setting;
use crate::harness::writers::{self, Writers};

/// From a tier's restart until writes are acknowledged again. The target is 10 s; a program that was not optimised, on a
/// busy machine, gets three times as long.
fn recovery_limit() -> Duration {
    time_limit(Duration::from_secs(10), Duration::from_secs(30))
}

/// All is there, told by processes that have nothing in memory and nothing on disk.
async fn check_from_nothing(cluster: &mut Cluster<'_>) {
    cluster.kill_compute();
    let servers: Vec<_> = cluster.pages.keys().cloned().collect();
    for id in &servers {
        cluster.kill_pages(id);
        std::fs::remove_dir_all(cluster.directory.join(id)).expect("a cache may be deleted");
    }
    servers.iter().for_each(|id| cluster.start_pages(id));
    cluster.start_compute();
    assert_eq!(cluster.query("SELECT * FROM alluvium_check()"), "");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_acknowledged_is_lost_whichever_tier_is_killed() {
    let limit = recovery_limit();
    let seconds: u64 = setting("ALLUVIUM_SECONDS", size(10, 20));
    let seed: u64 = setting("ALLUVIUM_SEED", 20_261_120);
    let mut random = Random(seed);
    let directory = tempfile::tempdir().expect("a temporary directory");
    let store = S3Server::honest().await;
    let mut cluster = Cluster::of_log(directory.path(), LogNodes::start(directory.path(), 3)).await;
    cluster.on_s3(&store);
    ["one", "two"].iter().for_each(|id| cluster.start_pages(id));
    cluster.start_compute();
    let address = cluster.address();
    pgbench::initialise(address, 1);
    writers::prepare(address).await;
    let writers = Writers::start(address, 3);
    let mut bench = Some(Running::start(address, "simple", 3, 3600));
    let begun = Instant::now();
    let mut slowest = Duration::ZERO;
    let mut kills = [0; 4];
    // Each kind of victim is killed at least once, however slow the machine is.
    while begun.elapsed() < Duration::from_secs(seconds) || kills.contains(&0) {
        tokio::time::sleep(Duration::from_millis(100 + random.below(1_200))).await;
        let victim = random.below(4) as usize;
        kills[victim] += 1;
        let away = Duration::from_millis(random.below(800));
        let what = match victim {
            0 => {
                let status = cluster.log.wait_for("a leader", |status| status.nodes.len() == 3).await;
                let node = if random.below(2) == 0 { status.leader } else { 1 + random.below(3) };
                cluster.log.kill(node);
                tokio::time::sleep(away).await;
                cluster.log.start_node(node);
                format!("log node {node} (leader was {})", status.leader)
            }
            1 | 2 => {
                let id = ["one", "two"][random.below(2) as usize];
                cluster.kill_pages(id);
                if victim == 2 {
                    std::fs::remove_dir_all(directory.path().join(id)).expect("a cache may be deleted");
                }
                tokio::time::sleep(away).await;
                cluster.start_pages(id);
                format!("page server {id}")
            }
            _ => {
                cluster.kill_compute();
                tokio::time::sleep(away).await;
                cluster.start_compute();
                bench = Some(Running::start(address, "simple", 3, 3600));
                "the compute".to_owned()
            }
        };
        let recovered = writers.wait_for_more(10, limit).await;
        println!("{what} killed, away for {away:?}: writes go on {recovered:?} after its start");
        slowest = slowest.max(recovered);
    }
    drop(bench);
    let seen = writers.check(address).await;
    let transactions = pgbench::check_money(address);
    println!(
        "seed {seed}: killed log nodes {}, page servers {}, compute {} times; slowest recovery {slowest:?}; {seen:?}; \
         {transactions} transactions of pgbench",
        kills[0],
        kills[1] + kills[2],
        kills[3]
    );
    assert!(seen.denied == 0, "nobody's write was refused: {seen:?}");
    check_from_nothing(&mut cluster).await;
    assert_eq!(pgbench::check_money(address), transactions);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_log_node_that_lost_its_disk_comes_back_under_load() {
    let limit = recovery_limit();
    let seconds: u64 = setting("ALLUVIUM_SECONDS", 20) / 5;
    let directory = tempfile::tempdir().expect("a temporary directory");
    let mut cluster = Cluster::start(directory.path(), &["one"]).await;
    let address = cluster.address();
    writers::prepare(address).await;
    let writers = Writers::start(address, 4);
    writers.wait_for_more(50, limit).await;
    let status = cluster.log.wait_for("a leader", |status| status.nodes.len() == 3).await;
    let node = status.leader;
    cluster.log.kill(node);
    cluster.log.wipe(node);
    tokio::time::sleep(Duration::from_secs(seconds.min(30))).await;
    let gone_on = writers.wait_for_more(10, limit).await;
    let begun = Instant::now();
    cluster.log.start_node(node);
    cluster.log.wait_in_sync(&[1, 2, 3]).await;
    println!(
        "leader {node} lost its disk; ten writes within {gone_on:?} while it was away; in sync {:?} after its start",
        begun.elapsed()
    );
    writers.wait_for_more(20, limit).await;
    let seen = writers.check(address).await;
    println!("{seen:?}");
    assert!(seen.errors.iter().all(|(_, times)| *times <= 1), "one error a session, at most: {seen:?}");
    check_from_nothing(&mut cluster).await;
}
