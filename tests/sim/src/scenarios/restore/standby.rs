//! A regional standby beside the continuous backup. It follows one branch, whose log and pages must equal those that were sent.

use std::sync::Arc;
use std::time::Duration;

use alluvium_backup::BackupStore;
use alluvium_backup::region::Follower;
use alluvium_directory::record::MAIN_BRANCH;
use alluvium_directory::{Directory, Snapshot};
use alluvium_logstore_api::client::{LogClient, LogError};
use alluvium_pageserver::PageServerConfig;
use alluvium_pageserver_api::client::{GetPage, PageClient, PageError, Priority};
use alluvium_pageserver_api::clock::WallClock;
use alluvium_storage::page::Page;
use alluvium_storage::{BranchId, Lsn};
use futures::StreamExt;
use parking_lot::Mutex;

use super::clocks::Process;
use super::cluster::Shared;
use super::store::{Bucket, Budget, Gate};
use super::{Dice, Restores, now_us, sleep};

/// Runs until it is dropped. `shown` is the branch, and the position in its stream that has been read.
pub async fn follow(
    dice: Dice,
    bucket: Bucket,
    first: Arc<Shared>,
    shown: Arc<Mutex<Option<(BranchId, Lsn)>>>,
    report: Arc<Mutex<Restores>>,
) {
    let backups = BackupStore::new(bucket.client(&dice, &Gate::open(), Budget::default()), 0);
    sleep(dice.between(0, 6_000)).await;
    let name = loop {
        if let Some(newest) = backups.list().await.ok().and_then(|mut records| records.pop()) {
            break newest.branches[dice.between(1, newest.branches.len() as u64) as usize - 1].clone();
        }
        sleep(300).await;
    };
    // Small buffers fill up, and the shards then go on from later manifests.
    let buffer_bytes = dice.between(8, 96) as usize * 1024;
    let config = PageServerConfig {
        buffer_bytes,
        frozen_bytes: buffer_bytes * dice.between(1, 15) as usize,
        page_cache_bytes: if dice.percent(50) { 0 } else { 1 << 20 },
        clock: WallClock::new(|| Process::Standby.clock_us()),
        ..PageServerConfig::new(MAIN_BRANCH, 64 << 20)
    };
    let follower = Follower::new(backups, &name, config);
    let (log, metadata, pages) = follower.clients();
    let check = async {
        follower.started().await;
        let snapshot = Directory::new(metadata).load().await.expect("the map is in memory");
        let branch = snapshot.branch(&name).expect("it is served").branch;
        tokio::join!(check_stream(&*log, branch, &first, &report), async {
            loop {
                let age = log.backup_age(branch).expect("the log is read from backups");
                let end = log.status(branch).await.expect("the status is in memory").durable_lsn;
                check_lag(age, branch, end, &first);
                *shown.lock() = Some((branch, end));
                let compared = check_pages(&*pages, &snapshot, branch, end, &first).await;
                report.lock().standby_pages += compared;
                sleep(dice.between(50, 1_000)).await;
            }
        })
    };
    tokio::select! {
        biased;
        reason = follower.run() => assert!(reason.contains("has no branch"), "the regional standby has stopped: {reason}"),
        _ = check => {}
    }
}

/// Checks the age that `alluvium.max_lag` relies on: no commit beyond `end` may have been acknowledged longer ago.
fn check_lag(age: Duration, branch: BranchId, end: Lsn, first: &Shared) {
    let ledger = first.ledger.lock();
    let missing = ledger.groups.get(&branch).into_iter().flatten().find(|(chunk, _)| chunk.start_lsn >= end);
    if let Some((_, Some(acknowledged_us))) = missing {
        let true_lag = Duration::from_micros(now_us() - acknowledged_us);
        assert!(true_lag <= age, "the standby reports a lag of {age:?}, and is {true_lag:?} behind");
    }
}

/// Reads the stream as a replica does.
async fn check_stream(log: &dyn LogClient, branch: BranchId, first: &Shared, report: &Mutex<Restores>) {
    loop {
        let mut position = log.status(branch).await.expect("the status is in memory").durable_lsn;
        let mut chunks = log.subscribe(branch, position).await.expect("errors come with the stream");
        while let Some(chunk) = chunks.next().await {
            let Ok(chunk) = chunk else {
                report.lock().standby_gaps += u64::from(matches!(chunk, Err(LogError::Trimmed { .. })));
                break;
            };
            assert!(chunk.start_lsn <= position, "the standby's log of branch {branch} skips {position}");
            position = chunk.start_lsn.advance(chunk.bytes.len() as u64);
            let is_sent = first.ledger.lock().groups[&branch].iter().any(|(sent, _)| *sent == chunk);
            assert!(is_sent, "the standby's log of branch {branch} differs at {}", chunk.start_lsn);
        }
        sleep(100).await;
    }
}

/// Compares the pages at a position in a branch's stream, and returns how many could be read.
async fn check_pages(pages: &dyn PageClient, snapshot: &Snapshot, branch: BranchId, end: Lsn, first: &Shared) -> u64 {
    let oracle = first.ledger.lock().oracle(snapshot, branch);
    let at = oracle.last_before(end.advance(oracle.begin.0)).max(oracle.begin);
    let expected = oracle.pages(at);
    let request = |page| GetPage { page, at, not_modified_since: at, priority: Priority::Foreground };
    let requests: Vec<_> = expected.keys().copied().map(request).collect();
    let mut compared = 0;
    for ((page, expected), answer) in expected.iter().zip(pages.get_pages(branch, &requests).await) {
        match answer {
            Ok(image) => {
                let found = Page::open(&image.bytes, branch, *page).expect("a sound page");
                assert!(
                    found.bytes() == expected.bytes(),
                    "the standby's page {page} of branch {branch} at {at} differs"
                );
                compared += 1;
            }
            Err(PageError::BelowHorizon { .. }) => {}
            Err(error) => {
                assert!(error.is_transient(), "the standby's page {page} of branch {branch} at {at}: {error}")
            }
        }
    }
    compared
}
