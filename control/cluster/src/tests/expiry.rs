//! Expiry of branches, alone and against requests that arrive at each of its steps.

use std::sync::Arc;

use alluvium_logstore::client::{LogError, MetadataClient, MetadataSnapshot, MetadataValue, SwapOutcome};
use alluvium_logstore::{LogStore, LogStoreConfig};
use alluvium_pageserver::client::{GetPage, PageClient, PageError, PageImage, PageServerStatus};
use alluvium_pageserver::cluster::branches::BranchPoint;
use alluvium_pageserver::cluster::directory::Directory;
use alluvium_pageserver::cluster::record::{BranchRecord, MAIN_BRANCH, MAIN_NAME};
use alluvium_storage::layout::ShardLayout;
use alluvium_storage::{BranchId, Lsn};
use async_trait::async_trait;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use parking_lot::Mutex;

use crate::branches::replication_slots;
use crate::{RefusalKind, Source, Storage};

/// The time at which branches are made, the one at which they expire, and one at which expiry runs.
const MADE_US: u64 = 10;
const EXPIRES_US: u64 = 20;
const LATER_US: u64 = 30;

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
struct Interrupted {
    metadata: Arc<dyn MetadataClient>,
    /// The number of requests that go first, and the work.
    other: Mutex<Option<(usize, BoxFuture<'static, ()>)>>,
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

struct World {
    log: LogStore,
    early: Arc<Storage>,
    late: Arc<Storage>,
    _directory: tempfile::TempDir,
}

fn now_of(branch: &str) -> Source {
    Source::Branch(branch.to_owned(), BranchPoint::Now)
}

impl World {
    async fn new() -> World {
        let directory = tempfile::tempdir().unwrap();
        let config = LogStoreConfig::new(directory.path());
        let log =
            LogStore::open(LogStoreConfig { segment_bytes: 1 << 20, max_append_bytes: 1 << 10, ..config }).unwrap();
        let epoch = log.client().acquire_epoch(MAIN_BRANCH).await.unwrap().epoch;
        log.client().append(MAIN_BRANCH, epoch, Lsn::ZERO, Bytes::from_static(b"a commit")).await.unwrap();
        let main = BranchRecord::new(MAIN_BRANCH, MAIN_NAME, ShardLayout::SINGLE);
        Directory::new(log.metadata()).change_branch(MAIN_BRANCH, &|_| Ok(Some(main.clone()))).await.unwrap();
        let at = |clock: fn() -> u64| Arc::new(Storage::new(log.client(), log.metadata(), Arc::new(Served), clock));
        World { early: at(|| MADE_US), late: at(|| LATER_US), log, _directory: directory }
    }

    async fn create_expiring(&self, name: &str) {
        self.early.create(name, &now_of(MAIN_NAME), Some(EXPIRES_US)).await.unwrap();
    }

    async fn has(&self, branch: &str) -> bool {
        self.late.branch(branch).await.is_ok_and(|found| !found.deleting)
    }

    /// A client that waits for `work` after its first `step` requests, and its metadata map.
    fn interrupted(&self, step: usize, work: BoxFuture<'static, ()>) -> (Storage, Arc<Interrupted>) {
        let map = Arc::new(Interrupted { metadata: self.log.metadata(), other: Mutex::new(Some((step, work))) });
        (Storage::new(self.log.client(), map.clone(), Arc::new(Served), || LATER_US), map)
    }
}

#[tokio::test]
async fn a_restore_point_keeps_its_branch_from_expiry() {
    let world = World::new().await;
    world.create_expiring("kept").await;
    world.create_expiring("brief").await;
    world.early.create_restore_point("lasting", ("kept", BranchPoint::Now), None).await.unwrap();
    world.early.create_restore_point("passing", ("brief", BranchPoint::Now), Some(EXPIRES_US)).await.unwrap();
    world.late.expire().await.unwrap();
    assert_eq!((world.has("kept").await, world.has("brief").await), (true, false));
    // A branch that is only overdue can still be given more time.
    world.late.set_expiry("kept", Some(LATER_US + 1)).await.unwrap();
    world.early.set_expiry("kept", Some(EXPIRES_US)).await.unwrap();
    world.late.delete_restore_point("lasting").await.unwrap();
    world.late.expire().await.unwrap();
    assert!(!world.has("kept").await);
}

#[tokio::test]
async fn the_saved_branch_of_a_restore_does_not_expire() {
    let world = World::new().await;
    world.create_expiring("trial").await;
    world.early.restore("trial", &now_of(MAIN_NAME), Some("saved")).await.unwrap();
    world.late.expire().await.unwrap();
    assert_eq!((world.has("trial").await, world.has("saved").await), (false, true));
}

#[tokio::test]
async fn replication_slots_go_with_their_branch() {
    let world = World::new().await;
    world.create_expiring("brief").await;
    let metadata = world.log.metadata();
    let branches = Directory::new(world.log.metadata()).load().await.unwrap().branches;
    for branch in branches.keys() {
        _ = metadata
            .compare_and_swap(&replication_slots::key(*branch), None, Some(Bytes::from_static(b"{}")))
            .await
            .unwrap();
    }
    world.late.expire().await.unwrap();
    for branch in branches.keys() {
        assert_eq!(metadata.get(&replication_slots::key(*branch)).await.unwrap().is_some(), *branch == MAIN_BRANCH);
    }
}

/// A request that promises to keep the data of a branch.
#[derive(Clone, Copy, Debug)]
enum Rescue {
    RestorePoint,
    NoExpiry,
    Restore,
}

impl Rescue {
    /// Returns the name of the branch that must stay; none if the request is refused.
    async fn run(self, storage: &Storage, name: &str) -> Option<String> {
        let saved = format!("saved {name}");
        let outcome = match self {
            Rescue::RestorePoint => {
                storage.create_restore_point(name, (name, BranchPoint::Now), None).await.map(|_| name)
            }
            Rescue::NoExpiry => storage.set_expiry(name, None).await.map(|_| name),
            Rescue::Restore => storage.restore(name, &now_of(MAIN_NAME), Some(&saved)).await.map(|_| &*saved),
        };
        let is_refusal = |kind| matches!(kind, RefusalKind::FailedPrecondition | RefusalKind::NotFound);
        outcome.inspect_err(|error| assert!(is_refusal(error.kind), "{self:?}: {error}")).ok().map(str::to_owned)
    }
}

#[tokio::test]
async fn a_rescue_at_any_step_of_expiry_keeps_the_branch_or_is_refused() {
    let world = World::new().await;
    for rescue in [Rescue::RestorePoint, Rescue::NoExpiry, Rescue::Restore] {
        let (mut kept, mut refused) = (0, 0);
        for step in 0.. {
            let (name, rescuer) = (format!("{rescue:?} {step}"), world.late.clone());
            world.create_expiring(&name).await;
            let (tell, told) = tokio::sync::oneshot::channel();
            let target = name.clone();
            let work = async move { tell.send(rescue.run(&rescuer, &target).await).unwrap() };
            let (expirer, map) = world.interrupted(step, Box::pin(work));
            expirer.expire().await.unwrap();
            if map.other.lock().is_some() {
                break;
            }
            world.late.expire().await.unwrap();
            match told.await.unwrap() {
                Some(stays) => {
                    assert!(world.has(&stays).await, "{name}");
                    world.late.delete(&stays).await.unwrap();
                    kept += 1;
                }
                None => {
                    assert!(!world.has(&name).await, "{name}");
                    refused += 1;
                }
            }
            assert_eq!(world.late.restore_points().await.unwrap(), [], "{name}");
        }
        assert!(kept > 0 && refused > 0, "{rescue:?}: {kept} kept, {refused} refused");
    }
}
