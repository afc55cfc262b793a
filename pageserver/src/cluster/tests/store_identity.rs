//! Servers whose object store and log do not belong together are refused.

use std::sync::Arc;

use alluvium_directory::record::{BranchRecord, MAIN_BRANCH};
use alluvium_directory::{ACCEPTED_RUN, Directory, DirectoryError};
use alluvium_layers::layer::shard_prefix;
use alluvium_layers::manifest::{Manifest, manifest_key};
use alluvium_logstore_api::client::LogClient;
use alluvium_objects::{ObjectStore, RetryPolicy};
use alluvium_storage::layout::ShardLayout;
use alluvium_storage::{BranchId, Epoch, Generation, Lsn, ShardId};
use uuid::Uuid;

use super::servers::Metadata;
use crate::cluster::store_identity::{accept_run, is_store, join_store};
use crate::tests::fake_log::FakeLog;

fn store() -> ObjectStore {
    ObjectStore::memory(RetryPolicy::none())
}

/// A log with streams of these lengths, from branch 1 on.
fn log(lengths: &[usize]) -> Arc<dyn LogClient> {
    let log = FakeLog::new();
    for (branch, length) in (1..).zip(lengths) {
        log.push(BranchId(branch), Lsn::ZERO, Epoch(1), vec![0; *length].into());
    }
    Arc::new(log)
}

fn empty_directory() -> Directory {
    Directory::new(Arc::new(Metadata::default()))
}

fn two_shards() -> ShardLayout {
    ShardLayout::new(2, 16).unwrap()
}

async fn put_manifest(store: &ObjectStore, branch: u64, shard: u64, lsn: u64) {
    let branch = BranchId(branch);
    let shard = ShardId(shard);
    let manifest = Manifest { durable_lsn: Lsn(lsn), ..Manifest::empty(branch, shard, two_shards()) };
    store.put(&manifest_key(&shard_prefix(branch, shard)), manifest.encode()).await.unwrap();
}

/// Joins; a refusal must contain the expected text and leave no trace.
async fn check(directory: &Directory, store: &ObjectStore, lengths: &[usize], refusal: Option<&str>) {
    let before = (directory.load().await, store.list("identity").await);
    match (join_store(directory, store, &log(lengths), Uuid::new_v4()).await, refusal) {
        (Ok(_), None) => {}
        (Err(DirectoryError::Mismatch(reason)), Some(expected)) if reason.contains(expected) => {
            assert_eq!((directory.load().await, store.list("identity").await), before);
        }
        other => panic!("{lengths:?}: {other:?}"),
    }
}

#[tokio::test]
async fn an_empty_or_foreign_log_is_refused() {
    let ours = store();
    let own = empty_directory();
    let foreign = empty_directory();
    check(&own, &ours, &[], None).await;
    check(&foreign, &store(), &[], None).await;
    check(&empty_directory(), &ours, &[], Some("does not belong")).await;
    check(&foreign, &ours, &[1000], Some("does not belong")).await;
    // As after a first start that ended before its last step.
    ours.delete("identity/current").await.unwrap();
    check(&own, &ours, &[], None).await;
    check(&empty_directory(), &ours, &[], Some("does not belong")).await;
}

#[tokio::test]
async fn a_used_store_without_an_identity_is_not_paired() {
    let store = store();
    put_manifest(&store, 1, 0, 100).await;
    check(&empty_directory(), &store, &[100], Some("the log has no record")).await;
}

/// A server that was paused has seen nothing of what another one has flushed.
#[tokio::test]
async fn a_new_run_is_accepted_only_if_it_has_the_stores_positions() {
    let store = store();
    let directory = empty_directory();
    let fake = Arc::new(FakeLog::new());
    let log: Arc<dyn LogClient> = fake.clone();
    let log_position = Some(alluvium_storage::LogPosition { term_id: 1, index: 20 });
    let manifest = Manifest { log_position, ..Manifest::empty(MAIN_BRANCH, ShardId(0), two_shards()) };
    store.put(&manifest_key(&shard_prefix(MAIN_BRANCH, ShardId(0))), manifest.encode()).await.unwrap();
    // The second case shows that the store is not read within a run.
    for (run, index, accepted) in [(1, 20, 1), (1, 19, 1), (2, 19, 1), (3, 21, 3)] {
        *fake.run.lock() = run;
        *fake.newest_index.lock() = Some(index);
        assert_eq!(accept_run(&directory, &store, &log).await.is_ok(), run == accepted, "run {run}");
        assert_eq!(directory.metadata().get(ACCEPTED_RUN).await.unwrap().unwrap().bytes, format!("{accepted:010}"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_run_is_accepted_while_the_store_hangs_or_fails() {
    use alluvium_objects::faults::{Fate, FaultyStore};
    use object_store::throttle::{ThrottleConfig, ThrottledStore};
    let fake = Arc::new(FakeLog::new());
    *fake.newest_index.lock() = Some(1);
    let log: Arc<dyn LogClient> = fake;
    let hour = std::time::Duration::from_secs(3600);
    for fate in [Fate::Answered, Fate::Refused] {
        let slow = ThrottleConfig { wait_get_per_call: hour, ..ThrottleConfig::default() };
        let slow = Arc::new(ThrottledStore::new(object_store::memory::InMemory::new(), slow));
        let store = ObjectStore::new(Arc::new(FaultyStore::new(slow, move |_| fate)), "".into(), RetryPolicy::none());
        let directory = empty_directory();
        let begun = tokio::time::Instant::now();
        accept_run(&directory, &store, &log).await.unwrap();
        assert!(begun.elapsed().as_secs() < 3 && directory.metadata().get(ACCEPTED_RUN).await.unwrap().is_some());
    }
}

#[tokio::test]
async fn a_log_that_lacks_a_manifests_position_is_not_joined() {
    let store = store();
    let directory = empty_directory();
    check(&directory, &store, &[], None).await;
    let log_position = Some(alluvium_storage::LogPosition { term_id: 1, index: 20 });
    let manifest = Manifest { log_position, ..Manifest::empty(MAIN_BRANCH, ShardId(0), two_shards()) };
    store.put(&manifest_key(&shard_prefix(MAIN_BRANCH, ShardId(0))), manifest.encode()).await.unwrap();
    for index in [19, 20] {
        let log = FakeLog::new();
        *log.newest_index.lock() = Some(index);
        let joined = join_store(&directory, &store, &(Arc::new(log) as Arc<dyn LogClient>), Uuid::nil()).await;
        assert_eq!(joined.is_ok(), index == 20, "{joined:?}");
    }
}

#[tokio::test]
async fn a_log_that_is_behind_any_shard_of_any_branch_is_refused() {
    let store = store();
    let directory = empty_directory();
    check(&directory, &store, &[], None).await;
    let main = BranchRecord::new(MAIN_BRANCH, "main", two_shards());
    let child =
        BranchRecord { parent: Some((MAIN_BRANCH, Lsn(50))), ..BranchRecord::new(BranchId(2), "child", two_shards()) };
    for record in [main, child] {
        directory.change_branch(record.branch, &|_| Ok(Some(record.clone()))).await.unwrap();
    }
    for (branch, shard, lsn) in [(1, 0, 10), (1, 1, 100), (2, 1, 70)] {
        put_manifest(&store, branch, shard, lsn).await;
    }
    check(&directory, &store, &[100, 20], None).await;
    check(&directory, &store, &[99, 20], Some("branch 1 has data")).await;
    check(&directory, &store, &[100, 19], Some("branch 2 has data")).await;
    put_manifest(&store, 4, 0, 0).await;
    check(&directory, &store, &[100, 20], Some("holds branch 4")).await;
}

#[tokio::test]
async fn only_the_first_servers_store_is_joined() {
    let directory = Directory::new(Arc::new(Metadata::default()));
    let ours = store();
    let other = store();
    assert_eq!(is_store(&directory, &ours).await, Ok(false));
    assert_eq!(join_store(&directory, &ours, &log(&[]), Uuid::from_u128(1)).await.map(drop), Ok(()));
    assert_eq!(join_store(&directory, &ours, &log(&[]), Uuid::from_u128(2)).await.map(drop), Ok(()));
    assert_eq!(is_store(&directory, &ours).await, Ok(true));
    for refused in [
        join_store(&directory, &other, &log(&[]), Uuid::from_u128(3)).await.map(drop),
        is_store(&directory, &other).await.map(drop),
    ] {
        assert!(matches!(&refused, Err(DirectoryError::Mismatch(reason)) if reason.contains("--store")), "{refused:?}");
    }
}

#[tokio::test]
async fn a_flipped_bit_in_the_identity_is_repaired() {
    let store = store();
    let directory = empty_directory();
    check(&directory, &store, &[], None).await;
    let sound = store.get("identity/current").await.unwrap();
    for bit in 0..sound.len() * 8 {
        let mut flipped = sound.to_vec();
        flipped[bit / 8] ^= 1 << (bit % 8);
        store.put("identity/current", flipped.into()).await.unwrap();
        check(&directory, &store, &[], None).await;
        assert_eq!(store.get("identity/current").await.unwrap(), sound);
    }
}

#[tokio::test]
async fn a_truncated_identity_is_repaired_and_reported_unless_the_store_is_another_one() {
    let ours = store();
    let metadata = Arc::new(Metadata::default());
    let directory = Directory::new(metadata.clone());
    check(&directory, &ours, &[], None).await;
    let sound = ours.get("identity/current").await.unwrap();
    for length in 0..sound.len() {
        ours.put("identity/current", sound.slice(..length)).await.unwrap();
        check(&directory, &ours, &[], None).await;
        assert_eq!(ours.get("identity/current").await.unwrap(), sound);
        let reports = alluvium_logstore_api::findings::reports(&*metadata).await.unwrap();
        assert!(reports[0].finding.object == "identity/current" && reports[0].remove(&*metadata).await.unwrap());
    }
    let other = store();
    other.put("identity/current", sound.slice(..0)).await.unwrap();
    check(&directory, &other, &[], Some("does not belong")).await;
    // A restore leaves the named object of the identity before it.
    let restored =
        Manifest { generation: Generation::first_of(1, 0), ..Manifest::empty(MAIN_BRANCH, ShardId(0), two_shards()) };
    ours.put(&manifest_key(&shard_prefix(MAIN_BRANCH, ShardId(0))), restored.encode()).await.unwrap();
    ours.put("identity/current", sound.slice(..0)).await.unwrap();
    check(&directory, &ours, &[], Some("restored as timeline 1")).await;
}

#[tokio::test]
async fn a_lost_current_identity_does_not_pair_a_restored_store_with_its_old_log() {
    use crate::cluster::store_identity::{SUPERSEDED, identity_key, is_paired};

    let store = store();
    store.put(&identity_key("old"), "old".into()).await.unwrap();
    assert!(is_paired(&store, None, "old").await.unwrap());
    store.put(&(identity_key("old") + SUPERSEDED), "superseded".into()).await.unwrap();
    assert!(!is_paired(&store, None, "old").await.unwrap());
}
