//! Unused branches are detached, and everything that needs their shards wakes them.

use std::time::Duration;

use alluvium_directory::branches::BranchPoint;
use alluvium_directory::dormancy::DormantShard;
use alluvium_logstore_api::time::WallTime;
use alluvium_pageserver_api::damage::{Damage, ShardCheck};
use alluvium_pageserver_api::retention::Retention;
use alluvium_storage::{BranchId, Lsn, ShardId};
use tokio::time::sleep;

use super::branching::create;
use super::servers::{Cluster, wait_until_served};
use crate::cluster::agent::idle::SHARDS_AT_ONCE;
use crate::tests::check_pages;
use crate::tests::workload::{BRANCH, Workload};

/// Long enough for a review, for the work of a woken shard, and for it to become dormant again.
const SETTLES_WITHIN: Duration = Duration::from_secs(150);

/// Waits, and returns the record of the first shard of a branch whose shards must then all be dormant.
async fn dormant(cluster: &Cluster, branch: BranchId) -> DormantShard {
    sleep(SETTLES_WITHIN).await;
    let snapshot = cluster.directory.load().await.expect("readable");
    assert_eq!(snapshot.active.keys().collect::<Vec<_>>(), [&BRANCH]);
    *snapshot.dormancy((branch, ShardId(0))).expect("it is dormant")
}

/// A cluster with these servers, and with a dormant branch `child` that has commits of its own.
async fn with_dormant_child(seed: u64, servers: &[&str]) -> (Cluster, Workload) {
    let mut cluster = Cluster::new(seed, 2).await;
    servers.iter().for_each(|id| cluster.start(id));
    wait_until_served(&cluster.client(), BRANCH).await;
    cluster.fixture.workload.run(&cluster.fixture.log, 30);
    let (branch, lsn) = create(&cluster, "child", "main", BranchPoint::Now).await.expect("made");
    let mut workload = cluster.fixture.workload.branched(branch, lsn, seed);
    workload.run(&cluster.fixture.log, 30);
    assert_eq!(dormant(&cluster, branch).await.usage.durable_lsn, workload.end);
    for id in servers {
        let host = cluster.host(id);
        assert!(host.attached().keys().chain(host.secondaries().all().keys()).all(|key| key.0 == BRANCH));
    }
    (cluster, workload)
}

#[tokio::test(start_paused = true)]
async fn the_first_request_wakes_a_branch_and_is_answered() {
    let (cluster, mut workload) = with_dormant_child(520, &["a"]).await;
    check_pages(&mut workload, &*cluster.host("a"), 40).await;
    dormant(&cluster, workload.branch).await;
    check_pages(&mut workload, &cluster.client(), 40).await;
    dormant(&cluster, workload.branch).await;
    let (grandchild, lsn) = create(&cluster, "grandchild", "child", BranchPoint::Now).await.expect("made");
    dormant(&cluster, grandchild).await;
    check_pages(&mut workload.branched(grandchild, lsn, 1), &cluster.client(), 40).await;
}

#[tokio::test(start_paused = true)]
async fn a_dormant_branch_outlives_its_servers_without_being_attached() {
    let (mut cluster, mut workload) = with_dormant_child(521, &["a@east", "b@west"]).await;
    cluster.kill("a@east");
    cluster.stop("b@west").await;
    cluster.fixture.log.trim();
    cluster.start("c");
    sleep(Duration::from_secs(10)).await;
    assert_eq!(cluster.host("c").attached().len(), 2, "only the shards of main are taken over");
    check_pages(&mut workload, &cluster.client(), 40).await;
}

#[tokio::test(start_paused = true)]
async fn log_a_retention_a_split_and_a_deletion_reach_a_dormant_branch() {
    let (cluster, mut workload) = with_dormant_child(522, &["a"]).await;
    let branch = workload.branch;
    workload.run(&cluster.fixture.log, 5);
    let usage = dormant(&cluster, branch).await.usage;
    assert_eq!((usage.durable_lsn, usage.horizon_lsn), (workload.end, Lsn::ZERO));

    cluster.branches().retain("child", Some(Retention { bytes: 0, time_us: 0 })).await.expect("set");
    assert_eq!(dormant(&cluster, branch).await.usage.horizon_lsn, workload.end);

    cluster.branches().split("main").await.expect("split");
    assert_eq!(dormant(&cluster, branch).await.shards, 4);
    check_pages(&mut workload, &cluster.client(), 40).await;

    dormant(&cluster, branch).await;
    cluster.branches().delete("child").await.expect("deleted");
    sleep(Duration::from_secs(10)).await;
    let snapshot = cluster.directory.load().await.expect("readable");
    assert!(snapshot.is_gone(branch) && snapshot.dormant.is_empty());
    assert_eq!(cluster.host("a").has_objects(branch).await, Ok(false));
}

#[tokio::test(start_paused = true)]
async fn more_shards_than_one_review_wakes_have_their_turns() {
    let (cluster, workload) = with_dormant_child(523, &["a"]).await;
    for number in 0..SHARDS_AT_ONCE / 2 {
        create(&cluster, &format!("other-{number}"), "main", BranchPoint::Now).await.expect("made");
    }
    dormant(&cluster, workload.branch).await;
    // One shard of each branch is overdue, and the other was made dormant by a clock that was ahead.
    let wrong = [WallTime::from_unix_us(1), WallTime::NEVER];
    let before = cluster.directory.load().await.expect("readable").dormant;
    assert!(before.len() > SHARDS_AT_ONCE);
    for (key, record) in before.iter() {
        let record = DormantShard { due: wrong[key.1.0 as usize], ..*record };
        cluster.directory.set_dormant(*key, Some(record)).await.expect("written");
    }
    dormant(&cluster, workload.branch).await;
    let after = cluster.directory.load().await.expect("readable").dormant;
    assert!(after.values().all(|record| !wrong.contains(&record.due)));
}

#[tokio::test(start_paused = true)]
async fn damage_that_is_published_as_a_shard_becomes_dormant_wakes_it() {
    let (cluster, workload) = with_dormant_child(524, &["a"]).await;
    let damage = Damage { fault: "a record does not fit its page".to_owned(), ..Damage::default() };
    let check = ShardCheck { scrub: None, damage: vec![damage] };
    cluster.directory.set_damage(workload.branch, ShardId(0), Some(check.encode())).await.expect("written");
    sleep(SETTLES_WITHIN).await;
    assert!(cluster.host("a").attached().contains_key(&(workload.branch, ShardId(0))));
}
