//! Branches: whatever happens to their parents, their pages are those of direct replay.

use std::sync::Arc;
use std::time::Duration;

use alluvium_directory::branches::{BranchPoint, NewBranch};
use alluvium_layers::manifest::StoredManifest;
use alluvium_pageserver_api::client::PageClient;
use alluvium_storage::{BranchId, Lsn, ShardId};

use super::servers::{Cluster, wait_until_served};
use crate::cluster::descendants::{Heir, RegisteredDescendants};
use crate::tests::workload::{BRANCH, Workload};
use crate::tests::{check_pages, eventually};

pub(super) async fn create(
    cluster: &Cluster,
    name: &str,
    parent: &str,
    point: BranchPoint,
) -> Result<(BranchId, Lsn), String> {
    let wanted = NewBranch { name, parent, point, now_us: 1 };
    let record = cluster.branches().create(&wanted).await.map_err(|error| error.to_string())?;
    Ok((record.branch, record.parent.expect("it has one").1))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn branches_equal_replay_whatever_becomes_of_their_parents() {
    let mut cluster = Cluster::new(500, 3).await;
    cluster.retention_bytes = 500 << 10;
    let client = cluster.client();
    cluster.start("a");
    cluster.start("b");
    wait_until_served(&client, BRANCH).await;
    cluster.fixture.workload.run(&cluster.fixture.log, 150);
    let (middle, _) = cluster.fixture.workload.last_commit();
    cluster.fixture.workload.run(&cluster.fixture.log, 20);
    cluster.fixture.check(&client, 50).await;
    // One where the parent stands now, most of it in buffers; one in the middle; one of a branch.
    let (now, now_lsn) = create(&cluster, "now", "main", BranchPoint::Now).await.expect("made");
    assert_eq!(now_lsn, cluster.fixture.workload.end);
    let (past, past_lsn) = create(&cluster, "past", "main", BranchPoint::At(middle)).await.expect("made");
    assert_eq!(past_lsn, middle);
    let mut workloads =
        vec![cluster.fixture.workload.branched(now, now_lsn, 7), cluster.fixture.workload.branched(past, past_lsn, 8)];
    for branch in [now, past] {
        wait_until_served(&client, branch).await;
    }
    workloads[0].run(&cluster.fixture.log, 60);
    let (of_now, of_now_lsn) = create(&cluster, "of-now", "now", BranchPoint::Now).await.expect("made");
    wait_until_served(&client, of_now).await;
    workloads.push(workloads[0].branched(of_now, of_now_lsn, 9));
    for round in 0..8 {
        // The parent goes on, drops its history, rewrites and deletes layers; so do the branches.
        cluster.fixture.workload.run(&cluster.fixture.log, 60);
        cluster.fixture.check(&client, 40).await;
        for workload in &mut workloads {
            workload.run(&cluster.fixture.log, 30);
            check_pages(workload, &client, 60).await;
        }
        cluster.fixture.log.trim();
        match round {
            2 => cluster.kill("a"),
            4 => cluster.start("c"),
            5 => cluster.stop("b").await,
            _ => {}
        }
        for branch in [BRANCH, now, past, of_now] {
            wait_until_served(&client, branch).await;
        }
    }
    // Long enough for garbage to be deleted.
    tokio::time::sleep(Duration::from_secs(6)).await;
    assert!(client.status(BRANCH).await.expect("served").horizon_lsn > middle, "the parent has dropped that history");
    for workload in &mut workloads {
        check_pages(workload, &client, 200).await;
    }
    cluster.fixture.check(&client, 100).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_is_refused_and_what_goes() {
    let mut cluster = Cluster::new(501, 2).await;
    let client = cluster.client();
    cluster.start("a");
    wait_until_served(&client, BRANCH).await;
    let empty = create(&cluster, "empty", "main", BranchPoint::Now).await.expect_err("refused");
    assert!(empty.contains("is empty"), "{empty}");
    cluster.fixture.workload.run(&cluster.fixture.log, 100);
    let end = cluster.fixture.workload.end;
    cluster.fixture.check(&client, 20).await;
    let refused = async |name, parent, point| create(&cluster, name, parent, point).await.expect_err("refused");
    assert!(refused("main", "main", BranchPoint::Now).await.contains("already"));
    assert!(refused("7", "main", BranchPoint::Now).await.contains("invalid branch name"));
    assert!(refused("", "main", BranchPoint::Now).await.contains("invalid branch name"));
    assert!(refused("x", "nothing", BranchPoint::Now).await.contains("there is no branch"));
    assert!(refused("x", "main", BranchPoint::At(Lsn(end.0 + 1))).await.contains("ends at"));
    assert!(refused("x", "main", BranchPoint::Time(0)).await.contains("not kept"));
    // Commits are 0.1 s apart.
    let (_, last_us) = cluster.fixture.workload.last_commit();
    let (child, lsn) = create(&cluster, "timed", "main", BranchPoint::Time(last_us - 3_000_000)).await.expect("made");
    assert!(lsn < end && lsn > Lsn::ZERO, "{lsn} of {end}");
    wait_until_served(&client, child).await;
    let mut workload: Workload = cluster.fixture.workload.branched(child, lsn, 5);
    workload.run(&cluster.fixture.log, 50);
    check_pages(&mut workload, &client, 50).await;

    let admin = cluster.branches();
    let told = |outcome: Result<(), alluvium_directory::DirectoryError>| outcome.expect_err("refused").to_string();
    let (grandchild, _) = create(&cluster, "grand", "timed", BranchPoint::Now).await.expect("made");
    wait_until_served(&client, grandchild).await;
    assert!(told(admin.delete("main").await).contains("cannot be deleted"));
    assert!(told(admin.delete("nothing").await).contains("there is no branch"));
    for name in ["grand", "timed"] {
        admin.delete(name).await.expect("deleted");
        assert!(told(admin.delete(name).await).contains("there is no branch"));
    }
    let store = cluster.fixture.store.clone();
    eventually("nothing is left of them", async || {
        let left = cluster.directory.load().await.expect("readable").branches.len();
        let mut objects = store.list(&format!("branches/{child}")).await.expect("listed");
        objects.extend(store.list(&format!("branches/{grandchild}")).await.expect("listed"));
        left == 1 && objects.is_empty()
    })
    .await;
    assert!(client.get_pages(child, &[]).await.is_empty());
    cluster.fixture.check(&client, 50).await;
    let (next, _) = create(&cluster, "timed", "main", BranchPoint::Now).await.expect("the name is free again");
    assert!(next > grandchild, "numbers are not used again");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_time_is_exact_to_the_commit() {
    let mut cluster = Cluster::new(501, 2).await;
    let client = cluster.client();
    cluster.start("a");
    wait_until_served(&client, BRANCH).await;
    let mut commits = Vec::new();
    for _ in 0..12 {
        cluster.fixture.workload.run(&cluster.fixture.log, 1);
        commits.push(cluster.fixture.workload.last_commit());
    }
    let (child, _) = create(&cluster, "child", "main", BranchPoint::Now).await.expect("made");
    wait_until_served(&client, child).await;
    let admin = cluster.branches();
    let snapshot = cluster.directory.load().await.expect("it answers");
    for record in snapshot.branches.values() {
        for pair in commits.windows(2) {
            for time_us in [pair[0].1, pair[1].1 - 1] {
                let found = admin.locate(&snapshot, record, BranchPoint::Time(time_us), time_us).await;
                let expected = alluvium_directory::times::Located { lsn: pair[0].0, commit_us: Some(pair[0].1) };
                assert_eq!(found, Ok(expected), "branch {} at {time_us}", record.name);
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_two_restores_in_place_one_takes_the_name() {
    let mut cluster = Cluster::new(502, 1).await;
    cluster.start("a");
    wait_until_served(&cluster.client(), BRANCH).await;
    cluster.fixture.workload.run(&cluster.fixture.log, 5);
    let (first, _) = create(&cluster, "first", "main", BranchPoint::Now).await.expect("made");
    let (second, _) = create(&cluster, "second", "main", BranchPoint::Now).await.expect("made");
    let admin = cluster.branches();
    let before = cluster.directory.load().await.expect("it answers").branches;
    admin.replace(&before[&BRANCH], &before[&first]).await.expect("the first one is in time");
    let late = admin.replace(&before[&BRANCH], &before[&second]).await.expect_err("its record is stale");
    assert!(late.to_string().contains("restored concurrently"), "{late}");
    let after = cluster.directory.load().await.expect("it answers");
    assert_eq!(after.branches.values().map(|record| &record.name).collect::<Vec<_>>(), ["first", "main", "second"]);
    assert_eq!(after.main_branch(), first);
    cluster.directory.renamed(BRANCH, "main").await;
    assert_eq!(cluster.directory.is_renamed(first, "main").await, Ok(false));
}

/// Two restores in place, and the deletion of both former states.
#[tokio::test(start_paused = true)]
async fn a_branch_with_children_is_deleted() {
    let mut cluster = Cluster::new(503, 2).await;
    let client = cluster.client();
    let store = cluster.fixture.store.clone();
    cluster.start("a");
    wait_until_served(&client, BRANCH).await;
    let admin = cluster.branches();
    let log = cluster.fixture.log.clone();
    let load = async |cluster: &Cluster| cluster.directory.load().await.expect("it answers");
    cluster.fixture.workload.run(&log, 100);
    let point = cluster.fixture.workload.end;
    let mut restored = Vec::new();
    for saved in ["first", "second"] {
        let (branch, _) = create(&cluster, saved, "main", BranchPoint::At(point)).await.expect("made");
        wait_until_served(&client, branch).await;
        // History that the restore leaves behind.
        cluster.fixture.workload.run(&log, 100);
        cluster.fixture.check(&client, 10).await;
        let before = load(&cluster).await;
        admin.replace(&before.branches[&before.main_branch()], &before.branches[&branch]).await.expect("in time");
        cluster.fixture.workload = cluster.fixture.workload.branched(branch, point, branch.0);
        restored.push(branch);
    }
    let objects = async |branch: BranchId| store.list(&format!("branches/{branch}")).await.expect("listed");
    for branch in [BRANCH, restored[0]] {
        store.put(&format!("repair/branches/{branch}/shards/0/layers/copy"), "copy".into()).await.expect("put");
    }
    for saved in ["first", "second"] {
        admin.delete(saved).await.expect("deleted");
        assert!(load(&cluster).await.branch(saved).is_none());
    }
    assert!(create(&cluster, "late", &BRANCH.to_string(), BranchPoint::Now).await.is_err());
    tokio::time::sleep(Duration::from_secs(100)).await;
    // The middle one holds nothing that is needed. The first keeps its tombstones, and the layers that are inherited.
    assert_eq!(load(&cluster).await.branches.keys().copied().collect::<Vec<_>>(), [BRANCH, restored[1]]);
    assert_eq!(objects(restored[0]).await, Vec::<String>::new());
    assert!(cluster.host("a").attached().keys().all(|(branch, _)| *branch == restored[1]));
    let snapshot = load(&cluster).await;
    let heirs = (0..2).map(|shard| Heir::of(&snapshot, (restored[1], ShardId(shard)))).collect();
    let manifests = crate::cluster::descendants::manifests_of(&store, &heirs).await.expect("they exist");
    let layers = manifests.iter().flat_map(|manifest| &manifest.layers);
    let inherited = layers.filter(|layer| layer.branch == BRANCH).count();
    assert!(inherited > 0);
    assert_eq!(objects(BRANCH).await.len(), inherited + 2);
    assert_eq!(store.list("repair").await, Ok(Vec::new()));
    cluster.stop("a").await;
    log.trim();
    cluster.start("b");
    wait_until_served(&client, restored[1]).await;
    cluster.fixture.workload.run(&log, 30);
    cluster.fixture.check(&client, 200).await;
}

#[tokio::test(start_paused = true)]
async fn branches_leave_room_in_the_metadata() {
    let mut cluster = Cluster::new(504, 1).await;
    cluster.start("a");
    wait_until_served(&cluster.client(), BRANCH).await;
    cluster.fixture.workload.run(&cluster.fixture.log, 5);
    let filled = cluster.directory.metadata().compare_and_swap("filler", None, Some(vec![0; 3 << 20].into())).await;
    filled.expect("there is room");
    let refused = create(&cluster, "more", "main", BranchPoint::Now).await.expect_err("refused");
    assert!(refused.contains("delete some branches"), "{refused}");
}

/// The branches keep layers that `main` has dropped, and each has history of its own that is not yet due.
#[tokio::test(start_paused = true)]
async fn idle_branches_cause_no_requests() {
    use std::sync::atomic::Ordering::SeqCst;
    let mut cluster = Cluster::new(505, 1).await;
    // The branches stay attached, as they do while a compute serves them.
    cluster.dormant_after = Duration::from_secs(86_400);
    cluster.retention_bytes = 200 << 10;
    let client = cluster.client();
    let log = cluster.fixture.log.clone();
    let metadata = cluster.metadata.clone();
    cluster.start("a");
    wait_until_served(&client, BRANCH).await;
    let requests_when_idle = async || {
        let requests = || log.requests.load(SeqCst) + metadata.reads.load(SeqCst);
        tokio::time::sleep(Duration::from_secs(200)).await;
        let before = requests();
        tokio::time::sleep(Duration::from_secs(320)).await;
        requests() - before
    };
    cluster.fixture.workload.run(&log, 40);
    let alone = requests_when_idle().await;
    let mut workloads = Vec::new();
    for number in 0..6 {
        let (branch, lsn) = create(&cluster, &format!("idle-{number}"), "main", BranchPoint::Now).await.expect("made");
        wait_until_served(&client, branch).await;
        workloads.push(cluster.fixture.workload.branched(branch, lsn, number));
        workloads[number as usize].run(&log, 5);
        tokio::time::sleep(Duration::from_secs(1)).await;
        cluster.fixture.workload.run(&log, 40);
    }
    let with_branches = requests_when_idle().await;
    let stored = StoredManifest::new(&cluster.fixture.store, BRANCH, ShardId(0));
    assert!(!stored.read(None).await.expect("readable").expect("it exists").manifest.garbage.is_empty());
    // The shared request for the lengths of the streams is made at least 16 s after the last, and at most 32 s.
    assert!(with_branches <= alone + 10, "{with_branches} requests, and {alone} without branches");

    // An idle shard whose stream hears nothing still finds new log, without a read that asks for it.
    log.deaf.store(1, SeqCst);
    workloads[1].run(&log, 1);
    tokio::time::sleep(Duration::from_secs(200)).await;
    workloads[1].run(&log, 1);
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_eq!(cluster.host("a").ingested(workloads[1].branch, ShardId(0)), Some(workloads[1].end));
}

#[tokio::test(start_paused = true)]
async fn a_missing_manifest_of_a_child_holds_only_the_layers_that_it_named() {
    let mut cluster = Cluster::new(506, 1).await;
    let client = cluster.client();
    let store = cluster.fixture.store.clone();
    cluster.start("a");
    cluster.fixture.workload.run(&cluster.fixture.log, 100);
    tokio::time::sleep(Duration::from_secs(100)).await;
    let (child, _) = create(&cluster, "child", "main", BranchPoint::Now).await.expect("made");
    wait_until_served(&client, child).await;
    // No owner of the child writes the manifest again.
    cluster.kill("a");
    let found = StoredManifest::new(&store, child, ShardId(0)).read(None).await.expect("readable");
    let inherited = found.expect("it exists").manifest.layers;
    store.delete(&format!("branches/{child}/shards/0/manifest")).await.expect("deleted");

    let mut config = crate::tests::config();
    config.layout = cluster.directory.load().await.expect("readable").branches[&BRANCH].layout;
    // The cluster's directory would keep the last snapshot of the killed agent, with the former retention.
    let directory = alluvium_directory::Directory::new(cluster.metadata.clone());
    config.descendants = Some(Arc::new(RegisteredDescendants::new(directory, store.clone())));
    let retention = alluvium_pageserver_api::retention::Retention { bytes: 0, ..config.compaction.retention };
    cluster.branches().retain("main", Some(retention)).await.expect("set");
    let parent = cluster.fixture.start(config).await;
    cluster.fixture.workload.run(&cluster.fixture.log, 600);
    tokio::time::sleep(Duration::from_secs(200)).await;
    let manifest = parent.manifest().await;
    assert!(manifest.horizon > Lsn::ZERO && !manifest.garbage.is_empty());
    assert!(manifest.garbage.iter().all(|name| inherited.iter().any(|layer| layer.name == *name)), "{manifest:?}");
    for layer in &inherited {
        store.get(&layer.key()).await.expect("the child needs it");
    }
}
