//! The last entries of a surviving log node, whose disk does not say whether they were committed.

use std::time::Duration;

use alluvium_directory::Directory;
use alluvium_directory::policy::HistoryPolicy;
use alluvium_directory::record::{LeaseRecord, MAIN_BRANCH, MAIN_NAME};
use alluvium_logstore::{LogStore, LogStoreConfig};
use alluvium_logstore_api::time::WallTime;
use alluvium_pageserver_api::retention::Retention;
use alluvium_storage::layout::ShardLayout;
use serde_json::json;

use super::*;

const CHILD: BranchId = BranchId(2);

fn child() -> BranchRecord {
    BranchRecord { parent: Some((MAIN_BRANCH, Lsn::ZERO)), ..BranchRecord::new(CHILD, "child", ShardLayout::SINGLE) }
}

async fn put(directory: &Directory, record: BranchRecord) {
    directory.change_branch(record.branch, &|_| Ok(Some(record.clone()))).await.unwrap();
}

async fn database() -> (Arc<MemoryMetadata>, Directory) {
    let (metadata, directory) = MemoryMetadata::of(LogState::default());
    put(&directory, BranchRecord::new(MAIN_BRANCH, MAIN_NAME, ShardLayout::SINGLE)).await;
    (metadata, directory)
}

async fn snapshot_of(state: LogState) -> Snapshot {
    MemoryMetadata::of(state).1.load().await.unwrap()
}

#[tokio::test]
async fn a_branch_that_was_acknowledged_just_before_a_crash_is_kept() {
    let running = tempfile::tempdir().unwrap();
    let config = LogStoreConfig::new(running.path());
    let log = LogStore::open(LogStoreConfig { segment_bytes: 1 << 20, max_append_bytes: 1 << 10, ..config }).unwrap();
    let directory = Directory::new(log.metadata());
    put(&directory, BranchRecord::new(MAIN_BRANCH, MAIN_NAME, ShardLayout::SINGLE)).await;
    put(&directory, child()).await;
    let crashed = tempfile::tempdir().unwrap();
    for file in std::fs::read_dir(running.path()).unwrap().map(Result::unwrap) {
        if file.file_name().to_str().and_then(alluvium_logstore::segment::parse_file_name).is_some() {
            std::fs::copy(file.path(), crashed.path().join(file.file_name())).unwrap();
        }
    }
    log.shutdown();
    let (committed, kept) = surviving_states(&Survivor::open(crashed.path(), None).unwrap(), 0).await.unwrap();
    assert_eq!(snapshot_of(committed).await.branch("child"), None, "the creation must be in doubt");
    assert_eq!(snapshot_of(kept).await.branch("child"), Some(&child()));
}

#[tokio::test]
async fn a_purge_in_doubt_can_be_undone() {
    let deleting = BranchRecord { deleting: true, ..child() };
    let hidden = BranchRecord { hidden: true, ..child() };
    let cases = [
        ("purged", Some(child()), deleting.clone(), true),
        ("purged with descendants", Some(child()), hidden.clone(), true),
        ("created and purged", None, deleting.clone(), true),
        ("known to be purged", Some(deleting.clone()), deleting.clone(), false),
        ("swept", Some(child()), BranchRecord { swept: true, ..deleting.clone() }, false),
        ("retired", Some(child()), BranchRecord { retired: true, ..hidden }, false),
        ("withdrawn by its creator", Some(child()), BranchRecord { name: CHILD.to_string(), ..deleting }, false),
        ("created beyond this log", None, BranchRecord { parent: Some((MAIN_BRANCH, Lsn(1))), ..child() }, false),
    ];
    for (case, before, after, is_in_trash) in cases {
        let (metadata, directory) = database().await;
        directory.change_branch(CHILD, &|_| Ok(before.clone())).await.unwrap();
        let committed = metadata.state();
        put(&directory, after).await;
        let kept = snapshot_of(resolve_doubts(&committed, metadata.state()).await.unwrap()).await;
        let record = &kept.branches[&CHILD];
        assert!(!record.is_live(), "{case}");
        assert_eq!(record.is_in_trash(), is_in_trash, "{case}");
        assert_eq!(record.trashed.as_ref().map(|trashed| &*trashed.name), is_in_trash.then_some("child"), "{case}");
    }
}

#[tokio::test]
async fn changes_in_doubt_remove_no_history() {
    let (metadata, directory) = database().await;
    let policy = HistoryPolicy::DEFAULT;
    directory.change_policy(|_| policy).await.unwrap();
    let long = Retention { bytes: 9, time_us: 2 * policy.retention.time_us };
    put(&directory, BranchRecord { retention: Some(long), ..child() }).await;
    let point = json!({ "name": "kept", "branch": 1, "lsn": 0, "time_us": null, "created_us": 0, "expires_us": null });
    metadata.set("branches/points/kept", point.to_string().into());
    let leases =
        [("point:kept:0", WallTime::NEVER), ("point:purged:0", WallTime::NEVER), ("reader", WallTime::from_unix_us(5))];
    for (name, until) in leases {
        directory.change_lease(MAIN_BRANCH, name, &|_| Ok(Some(LeaseRecord { lsn: Lsn::ZERO, until }))).await.unwrap();
    }
    let committed = metadata.state();

    let retention = Retention { bytes: 7, time_us: 1 };
    directory.change_policy(|_| HistoryPolicy { retention, keep_deleted: Duration::ZERO, ..policy }).await.unwrap();
    put(&directory, child()).await;
    for (name, _) in leases {
        directory.change_lease(MAIN_BRANCH, name, &|_| Ok(None)).await.unwrap();
    }
    let kept = snapshot_of(resolve_doubts(&committed, metadata.state()).await.unwrap()).await;
    assert_eq!(kept.policy, Some(HistoryPolicy { retention: Retention { bytes: 7, ..policy.retention }, ..policy }));
    assert_eq!(kept.retention_of(CHILD), Some(long));
    assert_eq!(kept.leases.keys().map(|(_, name)| name.as_str()).collect::<Vec<_>>(), ["point:kept:0", "reader"]);
}
