//! Commit times through flushes, merges, restarts, branches and garbage collection, without the log.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use alluvium_directory::branch_history::BranchHistory;
use alluvium_logstore_api::client::branch_offset::ShiftedLog;
use alluvium_pageserver_api::clock::WallClock;
use alluvium_pageserver_api::retention::Retention;
use alluvium_storage::commit::{Commit, Moment};
use alluvium_storage::{BranchId, Lsn};

use super::workload::BRANCH;
use super::{Fixture, config, eventually};
use crate::config::PageServerConfig;
use crate::server::PageServer;

async fn at(server: &PageServer, time_us: u64) -> (Option<Commit>, bool) {
    let found = server.client().commit_at(server.config().branch, Moment::Time(time_us)).await.expect("known");
    (found.at, found.is_doubtful)
}

/// Each commit is found at its time, and until the next one's.
async fn check(server: &PageServer, commits: &[(u64, Lsn)]) {
    for &(time_us, lsn) in commits {
        for later_us in [0, 99_999] {
            assert_eq!(at(server, time_us + later_us).await, (Some(Commit { lsn, time_us }), false));
        }
    }
}

/// Runs batches, and returns a new server that has them all in layers.
async fn write(fixture: &mut Fixture, config: &PageServerConfig, batches: usize) -> PageServer {
    let server = fixture.start(config.clone()).await;
    fixture.workload.run(&fixture.log, batches);
    eventually("the log is read", async || server.ingested() == fixture.workload.end).await;
    server.shutdown().await;
    fixture.log.trim();
    fixture.start(config.clone()).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_commit_is_found_until_its_history_is_dropped() {
    const WINDOW_US: u64 = 20_000_000;
    let mut fixture = Fixture::new(61, 20);
    let mut config = config();
    let now = Arc::new(AtomicU64::new(0));
    let clock = now.clone();
    config.clock = WallClock::new(move || clock.load(Ordering::SeqCst));
    config.recent_commits = 2;
    config.compaction.retention = Retention { bytes: 0, time_us: WINDOW_US };
    let server = write(&mut fixture, &config, 500).await;
    eventually("time layers are merged", async || server.manifest().await.time_layers()[0].level > 0).await;
    check(&server, fixture.workload.commits()).await;
    assert_eq!(at(&server, 0).await, (None, false));
    server.shutdown().await;

    let (_, last_us) = fixture.workload.last_commit();
    now.store(last_us + WINDOW_US / 2, Ordering::SeqCst);
    let server = fixture.start(config).await;
    eventually("old commit times are dropped", async || at(&server, 200_000).await.0.is_none()).await;
    let kept = &fixture.workload.commits()[399..];
    check(&server, kept).await;
    assert!(server.manifest().await.horizon <= kept[0].1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_branch_from_before_a_wrong_clock_has_no_doubt() {
    let mut fixture = Fixture::new(62, 20);
    let config = config();
    write(&mut fixture, &config, 60).await.shutdown().await;
    let (_, right_us) = fixture.workload.last_commit();
    fixture.workload.set_clock(right_us + 86_400_000_000);
    fixture.workload.run(&fixture.log, 30);
    fixture.workload.set_clock(right_us + 5_000_000);
    let server = write(&mut fixture, &config, 30).await;
    let commits = fixture.workload.commits();
    check(&server, &commits[..59]).await;
    assert!(at(&server, right_us + 1).await.1 && at(&server, commits[110].0).await.1);

    let child = BranchId(99);
    let (branch_us, branch_lsn) = commits[40];
    let branch_history = BranchHistory::root(BRANCH).child(child, branch_lsn);
    let log = Arc::new(ShiftedLog::new(fixture.log.clone(), branch_history.begins()));
    let config = PageServerConfig { branch: child, branch_history, ..config };
    let child = PageServer::start(config, fixture.store.clone(), log).await.expect("the shard is free");
    check(&child, &commits[..=40]).await;
    assert_eq!(at(&child, u64::MAX).await, (Some(Commit { lsn: branch_lsn, time_us: branch_us }), false));
}
