//! Recovery points do not wait for a store's unanswered requests, for deletions, or for one branch after another.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use alluvium_logstore_api::archive::recoverable_end;
use alluvium_objects::faults::{Fate, FaultyStore};
use alluvium_objects::{ObjectStore, RetryPolicy};
use alluvium_storage::{BranchId, Lsn};
use object_store::memory::InMemory;
use object_store::path::Path;
use object_store::throttle::{ThrottleConfig, ThrottledStore};

use super::archive_tests::{config, range, wait_for};
use super::store_tests::{BRANCH, fill, pattern, small};
use crate::LogStore;
use crate::archive::{ArchiveConfig, Archiver};

const NEVER: Duration = Duration::from_secs(3600);

type Throttled = Arc<ThrottledStore<InMemory>>;

/// A store in memory. `before` is called with its throttle and the number of each request, before that is made.
fn throttled(before: impl Fn(&Throttled, u64) + Send + Sync + 'static) -> (Throttled, ObjectStore) {
    let throttle = Arc::new(ThrottledStore::new(InMemory::new(), ThrottleConfig::default()));
    let shown = throttle.clone();
    let store = FaultyStore::new(throttle.clone(), move |number| {
        before(&shown, number);
        Fate::Answered
    });
    (throttle, ObjectStore::new(Arc::new(store), Path::default(), RetryPolicy::none()))
}

fn prompt(store: &ObjectStore) -> ArchiveConfig {
    ArchiveConfig { max_lag: Duration::from_millis(30), ..config(store) }
}

async fn wait_for_point(log: &LogStore, end: Lsn) {
    let reached = async || recoverable_end(&*log.metadata(), BRANCH).await.expect("the note");
    wait_for("a recovery point", async || reached().await.filter(|reached| *reached >= end)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_that_is_never_answered_is_sent_again() {
    let directory = tempfile::tempdir().expect("tempdir");
    let log = LogStore::open(small(&directory)).expect("open");
    let client = log.client();
    let epoch = client.acquire_epoch(BRANCH).await.expect("epoch").epoch;
    let end = fill(&*client, epoch, Lsn(0), 1, 1000).await;
    // The point is read, and the identity is written and read; then the piece is written twice, and the point is read once and written twice.
    let (_, store) = throttled(|throttle, number| {
        let wait = if [3, 6].contains(&number) { NEVER } else { Duration::ZERO };
        throttle.config_mut(|config| config.wait_put_per_call = wait);
    });
    let _archiver = Archiver::start(&log, prompt(&store));
    wait_for_point(&log, end).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn points_are_written_while_a_deletion_hangs() {
    let directory = tempfile::tempdir().expect("tempdir");
    let log = LogStore::open(small(&directory)).expect("open");
    let (throttle, store) = throttled(|_, _| {});
    throttle.config_mut(|config| config.wait_delete_per_call = NEVER);
    let _archiver = Archiver::start(&log, ArchiveConfig { retention_bytes: Some(0), ..prompt(&store) });
    let client = log.client();
    let epoch = client.acquire_epoch(BRANCH).await.expect("epoch").epoch;
    let end = fill(&*client, epoch, Lsn(0), 10, 5_000).await;
    client.report_consumer(BRANCH, "shard", end).await.expect("report");
    wait_for("a shorter range", async || range(&log).await.filter(|range| range.begin > Lsn(0))).await;
    wait_for_point(&log, fill(&*client, epoch, end, 1, 1000).await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn branches_are_archived_concurrently() {
    let directory = tempfile::tempdir().expect("tempdir");
    let log = LogStore::open(small(&directory)).expect("open");
    let client = log.client();
    for branch in [1, 2, 3].map(BranchId) {
        let epoch = client.acquire_epoch(branch).await.expect("epoch").epoch;
        client.append(branch, epoch, Lsn(0), pattern(Lsn(0), 1000)).await.expect("append");
    }
    let pieces = Arc::new(AtomicU64::new(0));
    let counted = pieces.clone();
    // The first three requests are for the recovery point and the archive's identity.
    let (_, store) = throttled(move |throttle, number| {
        if number >= 3 {
            throttle.config_mut(|config| config.wait_put_per_call = NEVER);
            counted.fetch_add(1, Ordering::SeqCst);
        }
    });
    let _archiver = Archiver::start(&log, ArchiveConfig { max_lag: NEVER, ..config(&store) });
    wait_for("three pieces under way", async || (pieces.load(Ordering::SeqCst) == 3).then_some(())).await;
}
