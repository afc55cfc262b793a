//! A log with the branch `main`, and clients whose clocks and requests the tests control.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use alluvium_directory::Directory;
use alluvium_directory::branches::BranchPoint;
use alluvium_directory::policy::HistoryPolicy;
use alluvium_directory::record::{BranchRecord, MAIN_BRANCH, MAIN_NAME};
use alluvium_logstore::{LogStore, LogStoreConfig};
use alluvium_logstore_api::client::{LogError, MetadataClient, MetadataSnapshot, MetadataValue, SwapOutcome};
use alluvium_logstore_api::time::WallTime;
use alluvium_pageserver_api::client::{GetPage, PageClient, PageError, PageImage, PageServerStatus};
use alluvium_storage::layout::ShardLayout;
use alluvium_storage::{BranchId, Lsn};
use async_trait::async_trait;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use parking_lot::Mutex;

use crate::{Source, Storage};

/// The time at which branches are made, the one at which they expire, and one at which expiry runs.
pub const MADE_US: u64 = 10;
pub const EXPIRES: WallTime = WallTime::from_unix_us(20);
pub const LATER_US: u64 = 30;
pub const DAY_US: u64 = 24 * 3_600_000_000;

/// Page servers that have read every log, and keep all history.
struct Served;

#[async_trait]
impl PageClient for Served {
    async fn get_pages(&self, _: BranchId, _: &[GetPage]) -> Vec<Result<PageImage, PageError>> {
        unreachable!("no page is read")
    }

    async fn status(&self, _: BranchId) -> Result<PageServerStatus, PageError> {
        Ok(PageServerStatus { ingested_lsn: Lsn::MAX, ..PageServerStatus::default() })
    }
}

/// A metadata map that completes other work before one of its requests.
pub struct Interrupted {
    metadata: Arc<dyn MetadataClient>,
    /// The log's clock; none if it has none of its own.
    log_time_us: Option<u64>,
    /// The number of requests that go first, and the work.
    pub other: Mutex<Option<(usize, BoxFuture<'static, ()>)>>,
}

impl Interrupted {
    async fn request(&self) -> &dyn MetadataClient {
        let due = self.other.lock().take_if(|(first, _)| std::mem::replace(first, first.saturating_sub(1)) == 0);
        if let Some((_, work)) = due {
            work.await;
        }
        &*self.metadata
    }
}

#[async_trait]
impl MetadataClient for Interrupted {
    async fn remote_time_us(&self) -> Result<Option<u64>, LogError> {
        Ok(self.log_time_us)
    }

    async fn get(&self, key: &str) -> Result<Option<MetadataValue>, LogError> {
        self.request().await.get(key).await
    }

    async fn list(&self, prefix: &str) -> Result<Vec<(String, MetadataValue)>, LogError> {
        self.request().await.list(prefix).await
    }

    async fn watch(&self, prefix: &str) -> Result<BoxStream<'static, Result<MetadataSnapshot, LogError>>, LogError> {
        self.request().await.watch(prefix).await
    }

    async fn compare_and_swap(
        &self,
        key: &str,
        expected: Option<u64>,
        value: Option<Bytes>,
    ) -> Result<SwapOutcome, LogError> {
        self.request().await.compare_and_swap(key, expected, value).await
    }
}

pub struct World {
    pub log: LogStore,
    pub early: Arc<Storage>,
    pub late: Arc<Storage>,
    _directory: tempfile::TempDir,
}

pub fn now_of(branch: &str) -> Source {
    Source::Branch(branch.to_owned(), BranchPoint::Now)
}

impl World {
    pub async fn new() -> World {
        let directory = tempfile::tempdir().unwrap();
        let config = LogStoreConfig::new(directory.path());
        let log =
            LogStore::open(LogStoreConfig { segment_bytes: 1 << 20, max_append_bytes: 1 << 10, ..config }).unwrap();
        let epoch = log.client().acquire_epoch(MAIN_BRANCH).await.unwrap().epoch;
        log.client().append(MAIN_BRANCH, epoch, Lsn::ZERO, Bytes::from_static(b"a commit")).await.unwrap();
        let main = BranchRecord::new(MAIN_BRANCH, MAIN_NAME, ShardLayout::SINGLE);
        Directory::new(log.metadata()).change_branch(MAIN_BRANCH, &|_| Ok(Some(main.clone()))).await.unwrap();
        Directory::new(log.metadata()).change_policy(|_| HistoryPolicy::DEFAULT).await.unwrap();
        let at = |clock: fn() -> u64| Arc::new(Storage::new(log.client(), log.metadata(), Arc::new(Served), clock));
        World { early: at(|| MADE_US), late: at(|| LATER_US), log, _directory: directory }
    }

    pub async fn create_expiring(&self, name: &str) {
        self.early.create(name, &now_of(MAIN_NAME), Some(EXPIRES)).await.unwrap();
    }

    pub async fn has(&self, branch: &str) -> bool {
        self.late.branch(branch).await.is_ok_and(|found| !found.deleting)
    }

    /// A metadata map whose log has a clock of its own.
    pub fn metadata_at(&self, log_time_us: u64) -> Arc<Interrupted> {
        Arc::new(Interrupted { metadata: self.log.metadata(), log_time_us: Some(log_time_us), other: Mutex::default() })
    }

    /// A client whose clock and whose log's clock stand at these times.
    pub fn at(&self, own_us: u64, log_time_us: u64) -> Storage {
        Storage::new(self.log.client(), self.metadata_at(log_time_us), Arc::new(Served), move || own_us)
    }

    /// A client in the log's own process, whose clock reads `now_us`.
    pub fn alone(&self, now_us: Arc<AtomicU64>) -> Storage {
        let clock = move || now_us.load(Ordering::SeqCst);
        Storage::new(self.log.client(), self.log.metadata(), Arc::new(Served), clock).of_one_process()
    }

    /// A client that waits for `work` after its first `step` requests, and its metadata map.
    pub fn interrupted(&self, step: usize, work: BoxFuture<'static, ()>) -> (Storage, Arc<Interrupted>) {
        let map = Arc::new(Interrupted {
            metadata: self.log.metadata(),
            log_time_us: None,
            other: Mutex::new(Some((step, work))),
        });
        (Storage::new(self.log.client(), map.clone(), Arc::new(Served), || LATER_US), map)
    }
}
