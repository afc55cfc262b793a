//! Splits: whatever becomes of shards and servers meanwhile, pages are those of direct replay, and they can be read.

use std::time::Duration;

use alluvium_directory::branch_history::BranchHistory;
use alluvium_directory::branches::{BranchPoint, NewBranch};
use alluvium_layers::layer::shard_prefix;
use alluvium_layers::manifest::{Head, Manifest, manifest_key};
use alluvium_objects::{ObjectStore, RetryPolicy};
use alluvium_storage::layout::ShardLayout;
use alluvium_storage::{BranchId, Lsn, ShardId};
use uuid::Uuid;

use super::servers::{Cluster, wait_until_served};
use crate::shard::owner::{ManifestOwner, WriterIdentity};
use crate::tests::workload::{BRANCH, Workload};
use crate::tests::{check_pages, eventually};

/// A branch where `workload` stands now.
async fn branched(cluster: &Cluster, name: &str, parent: &str, workload: &Workload) -> Workload {
    let wanted = NewBranch { name, parent, point: BranchPoint::Now, now_us: 1 };
    let record = cluster.branches().create(&wanted).await.expect("made");
    let (_, lsn) = record.parent.expect("it has one");
    wait_until_served(&cluster.client(), record.branch).await;
    workload.branched(record.branch, lsn, 77)
}

/// Until all shards of a branch have manifests that say that there are so many.
async fn is_split(cluster: &Cluster, branch: BranchId, shards: u32) {
    eventually("all shards are split", async || {
        let layout = cluster.directory.load().await.expect("readable").branches[&branch].layout;
        if layout.shards() != shards {
            return false;
        }
        for shard in layout.ids() {
            let key = manifest_key(&shard_prefix(branch, shard));
            let found = cluster.fixture.store.read_versioned(&key).await.expect("readable");
            let manifest = found.map(|found| Head::decode(&found.bytes).expect("sound").manifest);
            if manifest.is_none_or(|manifest| manifest.layout != layout || manifest.generation.0 == 0) {
                return false;
            }
        }
        true
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pages_equal_replay_while_shards_are_split() {
    let mut cluster = Cluster::new(530, 2).await;
    cluster.retention_bytes = 300 << 10;
    let client = cluster.client();
    cluster.start("a");
    wait_until_served(&client, BRANCH).await;
    cluster.fixture.workload.run(&cluster.fixture.log, 150);
    cluster.fixture.check(&client, 80).await;
    // One that begins with unsplit shards and is split along with its parent.
    let mut early = branched(&cluster, "early", "main", &cluster.fixture.workload).await;
    let main_shards = cluster.branches().split("main").await.expect("split");
    assert_eq!(main_shards, 4);
    // Every page is answered throughout: no read waits for the split to be done.
    for _ in 0..10 {
        cluster.fixture.workload.run(&cluster.fixture.log, 20);
        cluster.fixture.check(&client, 40).await;
        early.run(&cluster.fixture.log, 10);
        check_pages(&mut early, &client, 20).await;
    }
    is_split(&cluster, BRANCH, 4).await;
    is_split(&cluster, early.branch, 4).await;
    cluster.fixture.check(&client, 100).await;
    // The parts move to servers with room, and the log is trimmed below what all of them hold.
    cluster.start("b");
    eventually("half of all shards are the new server's", async || {
        let snapshot = cluster.directory.load().await.expect("readable");
        let mut placements = snapshot.branches.values().flat_map(|record| &record.placements);
        placements.clone().all(|place| place.moving_to.is_empty())
            && placements.by_ref().filter(|place| place.owner == "b").count() == 4
    })
    .await;
    for _ in 0..4 {
        cluster.fixture.workload.run(&cluster.fixture.log, 80);
        cluster.fixture.check(&client, 60).await;
        cluster.fixture.log.trim();
    }
    // Once more, and a server dies before it has seen to it.
    assert_eq!(cluster.branches().split("main").await.expect("split"), 8);
    cluster.kill("b");
    for branch in [BRANCH, early.branch] {
        wait_until_served(&client, branch).await;
    }
    for workload in [&mut cluster.fixture.workload, &mut early] {
        check_pages(workload, &client, 80).await;
    }
    let mut late = branched(&cluster, "late", "main", &cluster.fixture.workload).await;
    is_split(&cluster, BRANCH, 8).await;
    for _ in 0..5 {
        cluster.fixture.workload.run(&cluster.fixture.log, 100);
        cluster.fixture.check(&client, 60).await;
        late.run(&cluster.fixture.log, 40);
        check_pages(&mut late, &client, 40).await;
    }
    // Long enough for garbage to be deleted, of which a part of the shards may still be in need.
    tokio::time::sleep(Duration::from_secs(6)).await;
    cluster.stop("a").await;
    cluster.start("c");
    for branch in [BRANCH, early.branch, late.branch] {
        wait_until_served(&client, branch).await;
    }
    for workload in [&mut cluster.fixture.workload, &mut early, &mut late] {
        check_pages(workload, &client, 200).await;
    }
    let refused = cluster.branches().split("nothing").await.expect_err("refused").to_string();
    assert!(refused.contains("there is no branch"), "{refused}");
}

/// Story (simulator): an operator's split ended when the branch was done and those that come from it were not. Shards of these that had
/// never been served stayed so.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_split_that_was_given_up_half_way_is_finished() {
    let mut cluster = Cluster::new(531, 2).await;
    cluster.start("a");
    wait_until_served(&cluster.client(), BRANCH).await;
    cluster.fixture.workload.run(&cluster.fixture.log, 100);
    let mut child = branched(&cluster, "child", "main", &cluster.fixture.workload).await;
    let layout = cluster.directory.load().await.expect("readable").branches[&BRANCH].layout;
    let split = layout.split().expect("within the limits");
    cluster.directory.split_branch(BRANCH, split).await.expect("split");
    is_split(&cluster, child.branch, 4).await;
    check_pages(&mut child, &cluster.client(), 100).await;
}

/// Two splits at once, found in simulation: a shard that came from one that had been split off a moment before was taken for new, and
/// its pages were lost. Whichever comes first, and even if a server knows of the first split only, each begins with what was there.
#[tokio::test]
async fn shards_split_twice_at_once_keep_their_history() {
    let before = ShardLayout::SINGLE;
    let once = before.split().expect("within the limits");
    let twice = once.split().expect("within the limits");
    let branch_history = BranchHistory::root(BRANCH);
    let both = [1, 3, 2, 0].map(|shard| (shard, twice));
    let orders = [
        both.to_vec(),
        [3, 1, 0, 2].map(|shard| (shard, twice)).to_vec(),
        [0, 3, 2, 1].map(|shard| (shard, twice)).to_vec(),
        [2, 1, 3, 0].map(|shard| (shard, twice)).to_vec(),
        // Seed 500762: the first shard is served by who has not heard of the second split.
        [[(1, twice), (0, once)].as_slice(), &both].concat(),
        [[(0, once), (1, twice)].as_slice(), &both].concat(),
        [[(2, twice), (0, once), (1, once)].as_slice(), &both].concat(),
    ];
    for order in orders {
        let store = ObjectStore::memory(RetryPolicy::none());
        let whole = Manifest { durable_lsn: Lsn(7_000), ..Manifest::empty(BRANCH, ShardId(0), before) };
        let key = manifest_key(&shard_prefix(BRANCH, ShardId(0)));
        store.swap(&key, None, whole.encode()).await.expect("written");
        for (shard, layout) in &order {
            let owner = ManifestOwner::attach(
                &store,
                None,
                &branch_history,
                ShardId(*shard),
                *layout,
                WriterIdentity { id: Uuid::from_u128(1), first_generation: alluvium_storage::Generation(0) },
            )
            .await;
            let begins = owner.expect("taken over").manifest().await.durable_lsn;
            assert_eq!(begins, whole.durable_lsn, "shard {shard}, in the order {order:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn shards_split_by_themselves_as_they_grow_and_no_further() {
    let mut cluster = Cluster::new(533, 1).await;
    cluster.split_bytes = 200 << 10;
    let client = cluster.client();
    cluster.start("a");
    wait_until_served(&client, BRANCH).await;
    let mut shards = Vec::new();
    for pages in [0..50, 50..300, 300..1000, 0..0] {
        pages.for_each(|page| cluster.fixture.workload.write_row(&cluster.fixture.log, page, ""));
        tokio::time::sleep(Duration::from_secs(100)).await;
        shards.push(cluster.directory.load().await.expect("readable").branches[&BRANCH].layout.shards());
        cluster.fixture.check(&client, 50).await;
    }
    // 1.5 MB in the end, in 8 MB of page numbers.
    assert!(shards[0] == 1 && shards[1] > 1 && (8..=64).contains(&shards[2]) && shards[3] == shards[2], "{shards:?}");
    let usage = alluvium_pageserver_api::client::PageClient::usage(&client, BRANCH, ShardId(0)).await.expect("served");
    assert!(usage.present_bytes > 0 && usage.own_bytes == usage.present_bytes + usage.history_bytes, "{usage:?}");
}
