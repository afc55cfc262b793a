//! Leases and retention: history is kept as long as it is needed, and no longer.

use std::time::Duration;

use alluvium_logstore_api::time::{TwoClocks, WallTime};
use alluvium_pageserver_api::client::PageClient;
use alluvium_pageserver_api::clock::WallClock;
use alluvium_pageserver_api::retention::Retention;
use alluvium_storage::Lsn;

use super::servers::{Cluster, wait_until_served};
use crate::tests::eventually;
use crate::tests::workload::BRANCH;

const HOUR: Duration = Duration::from_secs(3600);
const HOUR_US: u64 = 3_600_000_000;

async fn horizon(client: &dyn PageClient) -> Lsn {
    client.status(BRANCH).await.map_or(Lsn::ZERO, |status| status.horizon_lsn)
}

/// Goes on until history from before an LSN is dropped.
async fn drops_history_before(cluster: &mut Cluster, client: &dyn PageClient, lsn: Lsn) {
    for _ in 0..200 {
        cluster.fixture.workload.run(&cluster.fixture.log, 60);
        cluster.fixture.check(client, 10).await;
        if horizon(client).await > lsn {
            return;
        }
    }
    panic!("history from before {lsn} is still there");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lease_holds_history_and_its_end_lets_it_go() {
    let mut cluster = Cluster::new(520, 2).await;
    cluster.retention_bytes = 50 << 10;
    let client = cluster.client();
    cluster.start("a");
    cluster.start("b");
    wait_until_served(&client, BRANCH).await;
    cluster.fixture.workload.run(&cluster.fixture.log, 100);
    cluster.fixture.check(&client, 20).await;
    let admin = cluster.branches();
    let clocks = WallClock::default().alone();
    let now = clocks.stamp();
    let held = cluster.fixture.workload.end;
    admin.lease("reader", "main", held, now.after(HOUR), clocks).await.expect("history is there");
    for _ in 0..12 {
        cluster.fixture.workload.run(&cluster.fixture.log, 100);
        cluster.fixture.check(&client, 60).await;
        let reached = horizon(&client).await;
        assert!(reached <= held, "history from {held} on is held, and was dropped up to {reached}");
    }
    // A page as of the lease can be read, wherever its shard has been meanwhile.
    cluster.kill("a");
    wait_until_served(&client, BRANCH).await;
    cluster.fixture.workload.run(&cluster.fixture.log, 200);
    cluster.fixture.check(&client, 100).await;
    assert!(horizon(&client).await <= held);
    admin.release("reader", "main").await.expect("given up");
    drops_history_before(&mut cluster, &client, held).await;
    // Too late, too long, for nothing.
    let told = |outcome: Result<(), _>| {
        let error: alluvium_directory::DirectoryError = outcome.expect_err("refused");
        error.to_string()
    };
    assert!(told(admin.lease("late", "main", held, now.after(HOUR), clocks).await).contains("is not kept"));
    assert!(told(admin.lease("long", "main", held, now.after(25 * HOUR), clocks).await).contains("hours at most"));
    assert!(told(admin.lease("x", "nothing", held, now, clocks).await).contains("there is no branch"));
    assert!(told(admin.lease("a/b", "main", held, now, clocks).await).contains("invalid lease name"));
    let leases = cluster.directory.load().await.expect("readable").leases;
    assert!(leases.is_empty(), "what was refused leaves nothing behind: {leases:?}");
    // One that has ended long ago holds nothing.
    let end = cluster.fixture.workload.end;
    admin.lease("old", "main", end, now.before(HOUR), clocks).await.expect("history is there");
    drops_history_before(&mut cluster, &client, end).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_branch_may_have_a_retention_of_its_own() {
    let mut cluster = Cluster::new(521, 2).await;
    let client = cluster.client();
    cluster.start("a");
    wait_until_served(&client, BRANCH).await;
    for _ in 0..6 {
        cluster.fixture.workload.run(&cluster.fixture.log, 100);
        cluster.fixture.check(&client, 30).await;
    }
    assert_eq!(horizon(&client).await, Lsn::ZERO, "a gigabyte is kept");
    let middle = Lsn(cluster.fixture.workload.end.0 / 2);
    let admin = cluster.branches();
    admin.retain("main", Some(Retention { bytes: 10 << 10, time_us: 0 })).await.expect("set");
    drops_history_before(&mut cluster, &client, middle).await;
    admin.retain("main", None).await.expect("set");
    // What began before may still end; from then on nothing more is dropped.
    let mut last = horizon(&client).await;
    eventually("no more history is dropped", async || {
        cluster.fixture.workload.run(&cluster.fixture.log, 60);
        cluster.fixture.check(&client, 10).await;
        let before = std::mem::replace(&mut last, horizon(&client).await);
        before == last
    })
    .await;
}

/// The workload's commits are of 1970, so the server's own clock is decades ahead of them.
#[tokio::test(start_paused = true)]
async fn one_clock_that_is_ahead_drops_no_history() {
    let mut cluster = Cluster::new(522, 1).await;
    let client = cluster.client();
    *cluster.metadata.time_us.lock() = Some(HOUR_US);
    cluster.start("a");
    wait_until_served(&client, BRANCH).await;
    cluster.branches().retain("main", Some(Retention { bytes: 0, time_us: 24 * HOUR_US })).await.expect("set");
    cluster.fixture.workload.run(&cluster.fixture.log, 200);
    tokio::time::sleep(Duration::from_secs(200)).await;
    assert_eq!(horizon(&client).await, Lsn::ZERO);
    *cluster.metadata.time_us.lock() = Some(u64::MAX);
    tokio::time::sleep(Duration::from_secs(200)).await;
    assert!(horizon(&client).await > Lsn::ZERO);
}

/// The workload's commits are of 1970, as from a primary whose clock is decades behind.
#[tokio::test(start_paused = true)]
async fn misdated_commits_are_kept_for_a_whole_window() {
    let mut cluster = Cluster::new(523, 1).await;
    let client = cluster.client();
    let admin = cluster.branches();
    let log_time = WallTime::from_unix_us(1000 * HOUR_US);
    *cluster.metadata.time_us.lock() = Some(log_time.to_unix_us());
    cluster.start("a");
    wait_until_served(&client, BRANCH).await;
    admin.retain("main", Some(Retention { bytes: 0, time_us: 24 * HOUR_US })).await.expect("set");
    let clocks = TwoClocks::new(WallTime::from_unix_us(0), log_time);
    admin.hold_misdated(BRANCH, Lsn::ZERO, clocks).await.expect("held");
    cluster.fixture.workload.run(&cluster.fixture.log, 200);
    admin.hold_misdated(BRANCH, cluster.fixture.workload.end, clocks).await.expect("held");
    for (hours, is_kept) in [(23, true), (25, false)] {
        *cluster.metadata.time_us.lock() = Some(log_time.after(hours * HOUR).to_unix_us());
        tokio::time::sleep(Duration::from_secs(200)).await;
        assert_eq!(horizon(&client).await == Lsn::ZERO, is_kept, "after {hours} hours");
    }
}
