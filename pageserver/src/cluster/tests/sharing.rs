//! A branch stores what it has changed, however old it becomes.

use std::collections::BTreeMap;
use std::time::Duration;

use alluvium_directory::branches::BranchPoint;
use alluvium_directory::record::ServerRecord;
use alluvium_directory::sharing::SharingEvent;
use alluvium_layers::layer::{COLLAPSED_LEVEL, LayerKind};
use alluvium_layers::manifest::{Manifest, StoredManifest};
use alluvium_logstore_api::time::{TwoClocks, WallTime};
use alluvium_pageserver_api::client::{GetPage, PageClient, Priority};
use alluvium_pageserver_api::retention::Retention;
use alluvium_storage::{BranchId, Generation, PageNo, ShardId};
use tokio::time::sleep;

use super::branching::create;
use super::servers::{Cluster, wait_until_served};
use crate::cluster::descendants::{Descendants, RegisteredDescendants};
use crate::tests::workload::{BRANCH, Workload};

/// Long enough for a flush, an expiry pass, the rebases of dormant branches, and the deletion of garbage.
const SETTLES_WITHIN: Duration = Duration::from_secs(240);
/// The number of pages. Each has one row of about 1.5 KB that does not compress.
const PAGES: u64 = 120;
const DATABASE_BYTES: u64 = PAGES * 1500;
const NO_HISTORY: Retention = Retention { bytes: 0, time_us: 0 };

/// A cluster with one shard, whose pages have just been written.
async fn loaded(seed: u64) -> Cluster {
    let mut cluster = Cluster::new(seed, 1).await;
    cluster.start("a");
    wait_until_served(&cluster.client(), BRANCH).await;
    write_all(&mut cluster, "first");
    cluster
}

fn write_all(cluster: &mut Cluster, text: &str) {
    (1..=PAGES).for_each(|page| cluster.fixture.workload.write_row(&cluster.fixture.log, page, text));
}

async fn branch_of_main(cluster: &Cluster, name: &str) -> Workload {
    let (branch, lsn) = create(cluster, name, "main", BranchPoint::Now).await.expect("made");
    wait_until_served(&cluster.client(), branch).await;
    cluster.fixture.workload.branched(branch, lsn, branch.0)
}

/// Lets all history of some branches leave the retention, and waits for the consequences.
async fn age(cluster: &Cluster, names: &[&str]) {
    for name in names {
        cluster.branches().retain(name, Some(NO_HISTORY)).await.expect("it exists");
    }
    sleep(SETTLES_WITHIN).await;
}

async fn manifest_of(cluster: &Cluster, branch: BranchId) -> Manifest {
    let found = StoredManifest::new(&cluster.fixture.store, branch, ShardId(0)).read(None).await;
    found.expect("readable").expect("it exists").manifest
}

/// Returns the objects that a branch has written and that still exist.
async fn objects_of(cluster: &Cluster, branch: BranchId) -> BTreeMap<String, bytes::Bytes> {
    let store = &cluster.fixture.store;
    let mut objects = BTreeMap::new();
    for key in store.list(&format!("branches/{branch}/shards/0/layers")).await.expect("listed") {
        let bytes = store.get(&key).await.expect("it exists");
        objects.insert(key, bytes);
    }
    objects
}

async fn stored_bytes(cluster: &Cluster, branch: BranchId) -> u64 {
    objects_of(cluster, branch).await.values().map(|bytes| bytes.len() as u64).sum()
}

async fn is_stored(cluster: &Cluster, branch: BranchId, text: &str) -> bool {
    let has_text = |bytes: &bytes::Bytes| bytes.windows(text.len()).any(|window| window == text.as_bytes());
    objects_of(cluster, branch).await.values().any(has_text)
}

async fn assert_all_pages(cluster: &Cluster, workload: &Workload) {
    let at = workload.end;
    let request = |page| GetPage { page: PageNo(page), at, not_modified_since: at, priority: Priority::Foreground };
    let requests: Vec<_> = (1..=PAGES).map(request).collect();
    for (request, answer) in requests.iter().zip(cluster.client().get_pages(workload.branch, &requests).await) {
        let image = answer.expect("the page is readable");
        assert!(Some((image.page_lsn, image.bytes)) == workload.expected(request.page, at), "page {}", request.page);
    }
}

#[tokio::test(start_paused = true)]
async fn old_branches_take_the_new_images_of_their_parent() {
    let mut cluster = loaded(540).await;
    write_all(&mut cluster, "second");
    let mut workloads = Vec::new();
    for name in ["unwritten", "written", "deleted"] {
        workloads.push(branch_of_main(&cluster, name).await);
    }
    for workload in &mut workloads[1..] {
        workload.write_row(&cluster.fixture.log, 7, "own");
    }
    cluster.branches().retain("deleted", Some(NO_HISTORY)).await.expect("it exists");
    let record = cluster.directory.load().await.expect("readable").branch("deleted").cloned().expect("it exists");
    let now = WallTime::from_unix_us(1);
    cluster.branches().trash(&record, TwoClocks::new(now, now)).await.expect("deleted");
    sleep(SETTLES_WITHIN).await;
    let of_deleted = objects_of(&cluster, record.branch).await;

    age(&cluster, &["unwritten", "written", "main"]).await;
    assert!(stored_bytes(&cluster, BRANCH).await < DATABASE_BYTES * 13 / 10);
    assert!(!is_stored(&cluster, BRANCH, "first").await);
    assert!(objects_of(&cluster, record.branch).await.keys().all(|key| of_deleted.contains_key(key)));
    for workload in &workloads {
        assert!(stored_bytes(&cluster, workload.branch).await < 4_000, "branch {}", workload.branch);
        assert_all_pages(&cluster, workload).await;
    }
}

#[tokio::test(start_paused = true)]
async fn expired_changes_of_a_branch_become_single_pages() {
    let mut cluster = loaded(541).await;
    age(&cluster, &["main"]).await;
    let mut workload = branch_of_main(&cluster, "child").await;
    // The parent leaves the branch point behind.
    write_all(&mut cluster, "later");
    for (round, text) in ["secret", "confidential", "public"].into_iter().enumerate() {
        for page in [7, 50, 90 + round as u64 * 12] {
            workload.write_row(&cluster.fixture.log, page, if page < 90 { text } else { "kept" });
        }
        age(&cluster, &["child"]).await;
        assert_all_pages(&cluster, &workload).await;
    }
    assert!(!is_stored(&cluster, workload.branch, "secret").await);
    assert!(!is_stored(&cluster, workload.branch, "confidential").await);
    let manifest = manifest_of(&cluster, workload.branch).await;
    let own: Vec<_> = manifest.layers.iter().filter(|layer| layer.branch == workload.branch).collect();
    assert!(own.iter().all(|layer| layer.kind == LayerKind::Delta && layer.level == COLLAPSED_LEVEL), "{own:#?}");
    assert_eq!(own.iter().map(|layer| layer.entries).sum::<u64>(), 5);

    // Once the branch has changed most pages, it gets images and lets go of the parent's.
    (1..=PAGES).for_each(|page| workload.write_row(&cluster.fixture.log, page, "all"));
    assert_all_pages(&cluster, &workload).await;
    age(&cluster, &["child"]).await;
    assert!(!is_stored(&cluster, BRANCH, "first").await);
    assert!(!is_stored(&cluster, workload.branch, "public").await);
    assert_all_pages(&cluster, &workload).await;
}

#[tokio::test(start_paused = true)]
async fn a_branch_does_not_keep_what_its_parent_wrote_later() {
    let mut cluster = loaded(542).await;
    let branch_point = cluster.fixture.workload.end;
    // This record shares a layer with those before the branch point.
    cluster.fixture.workload.write_row(&cluster.fixture.log, 7, "secret");
    sleep(SETTLES_WITHIN).await;
    let (branch, _) = create(&cluster, "child", "main", BranchPoint::At(branch_point)).await.expect("made");
    let workload = cluster.fixture.workload.branched(branch, branch_point, 1);
    cluster.fixture.workload.write_row(&cluster.fixture.log, 7, "public");
    sleep(SETTLES_WITHIN).await;
    assert!(is_stored(&cluster, BRANCH, "secret").await);
    age(&cluster, &["main"]).await;
    assert!(!is_stored(&cluster, BRANCH, "secret").await && !is_stored(&cluster, branch, "secret").await);
    assert_all_pages(&cluster, &workload).await;
}

#[tokio::test(start_paused = true)]
async fn a_branch_with_a_longer_retention_keeps_its_history() {
    let mut cluster = loaded(543).await;
    let earlier = cluster.fixture.workload.end;
    write_all(&mut cluster, "second");
    let workload = branch_of_main(&cluster, "child").await;
    age(&cluster, &["main"]).await;
    assert_all_pages(&cluster, &workload.branched(workload.branch, earlier, 1)).await;
}

#[tokio::test(start_paused = true)]
async fn no_branch_is_rebased_beside_a_server_of_an_earlier_version() {
    let cluster = loaded(544).await;
    let workload = branch_of_main(&cluster, "child").await;
    let allows_rebase = async || {
        let snapshot = cluster.directory.load().await.expect("readable");
        snapshot.parent_of((workload.branch, ShardId(0))).expect("it has one").allows_rebase
    };
    assert!(allows_rebase().await);
    let old = ServerRecord { incarnation: uuid::Uuid::nil(), beat: 9, address: "old".to_owned() };
    cluster.directory.change_server("old", &|_| Ok(Some(old.clone()))).await.expect("room");
    assert!(!allows_rebase().await);

    let mut snapshot = cluster.directory.load().await.expect("readable");
    snapshot.heartbeat_versions.insert("a".to_owned(), 1 << 40);
    assert!(!snapshot.has_old_server(), "the old server has long been silent");
    let mut active = (*snapshot.active).clone();
    active.get_mut(&BRANCH).expect("it is active").placements[0].owner = "old".to_owned();
    snapshot.active = active.into();
    assert!(snapshot.has_old_server(), "a silent server that owns a shard may only be paused");
}

#[tokio::test(start_paused = true)]
async fn a_parent_deletes_nothing_until_an_interrupted_rebase_has_been_ended() {
    let cluster = loaded(545).await;
    let branch = branch_of_main(&cluster, "child").await.branch;
    sleep(SETTLES_WITHIN).await;
    let descendants = RegisteredDescendants::new(cluster.directory.clone(), cluster.fixture.store.clone());
    assert!(descendants.named(BRANCH, ShardId(0)).await.is_some());
    // The request of an earlier owner arrives while the branch is dormant.
    let generation = manifest_of(&cluster, branch).await.generation;
    assert!(descendants.tell_sharing(branch, ShardId(0), generation, SharingEvent::RebaseBegins).await);
    assert!(descendants.named(BRANCH, ShardId(0)).await.is_none());
    sleep(SETTLES_WITHIN).await;
    assert!(descendants.named(BRANCH, ShardId(0)).await.is_some());
    assert!(!descendants.tell_sharing(branch, ShardId(0), Generation(0), SharingEvent::RebaseBegins).await);
}
