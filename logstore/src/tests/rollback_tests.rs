//! A client refuses an older copy of its log, also one that has caught up in terms, entries, epochs and bytes.

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use storage::{BranchId, Epoch, Lsn};

use super::serve;
use crate::client::{LogClient, LogError, MetadataClient};
use crate::grpc::{RemoteConfig, RemoteLog, Seen};
use crate::history::{History, LogPosition, MAX_TERMS};
use crate::{LogStore, LogStoreConfig};

const BRANCH: BranchId = BranchId(3);

fn at(term_id: u64, index: u64) -> LogPosition {
    LogPosition { term_id, index }
}

fn open(directory: &Path, election_seed: u64) -> LogStore {
    let sizes = LogStoreConfig { segment_bytes: 64 << 10, max_append_bytes: 8 << 10, ..LogStoreConfig::new(directory) };
    LogStore::open(LogStoreConfig { election_seed, checkpoint_every_bytes: 4 << 10, ..sizes }).expect("it opens")
}

fn client(addresses: &[&String]) -> RemoteLog {
    let config = RemoteConfig::new(addresses.iter().copied().cloned().collect());
    RemoteLog::open(RemoteConfig { detects_rollback: true, ..config }).expect("addresses")
}

async fn append(log: &dyn LogClient, start: u64, byte: u8, length: usize) -> Result<Lsn, LogError> {
    log.append(BRANCH, Epoch(1), Lsn(start), vec![byte; length].into()).await
}

#[track_caller]
fn assert_refused<T: std::fmt::Debug>(outcome: Result<T, LogError>) {
    assert!(matches!(outcome, Err(LogError::RolledBack { .. })), "{outcome:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_older_copy_is_refused_however_far_it_has_grown() {
    let (ours, older) = (tempfile::tempdir().expect("tempdir"), tempfile::tempdir().expect("tempdir"));
    let store = open(ours.path(), 1);
    store.client().acquire_epoch(BRANCH).await.expect("granted");
    append(&*store.client(), 0, 1, 10).await.expect("appended");
    drop(store);
    for file in std::fs::read_dir(ours.path()).expect("listed").map(|file| file.expect("listed")) {
        std::fs::copy(file.path(), older.path().join(file.file_name())).expect("copied");
    }
    let (store, copy) = (open(ours.path(), 2), open(older.path(), 3));
    let ((first, _), (second, _)) = (serve(&store, None).await, serve(&copy, None).await);
    let [writer, reader, watcher] = [(); 3].map(|()| client(&[&first, &second]));
    append(&writer, 10, 2, 10).await.expect("appended");
    let mut chunks = reader.subscribe(BRANCH, Lsn(10)).await.expect("subscribed");
    assert_eq!(chunks.next().await.expect("without end").expect("a chunk").bytes, vec![2; 10]);
    let mut states = watcher.watch("").await.expect("watched");
    states.next().await.expect("without end").expect("a state");
    let position = writer.position().expect("it was answered");

    // The copy reaches the same end in the same epoch and term, and more entries.
    append(&*copy.client(), 10, 3, 10).await.expect("appended");
    copy.metadata().compare_and_swap("key", None, Some(Bytes::new())).await.expect("swapped");
    drop(store);
    assert_refused(append(&writer, 20, 2, 10).await);
    assert_eq!(append(&*copy.client(), 20, 3, 10).await, Ok(Lsn(30)), "the refused append was written");
    assert_refused(chunks.next().await.expect("the error is an item"));
    assert_refused(states.next().await.expect("the error is an item"));
    // The stopped node may still take the subscription.
    assert_refused(async { reader.subscribe(BRANCH, Lsn(20)).await?.next().await.expect("an item") }.await);
    assert_refused(reader.status(BRANCH).await);
    assert_refused(reader.stream_lengths().await);
    assert_refused(reader.get("key").await);
    assert_refused(reader.report_consumer(BRANCH, "shard", Lsn(20)).await);
    assert_refused(writer.acquire_epoch(BRANCH).await);
    assert_refused(writer.drop_branch(BRANCH).await);
    assert_refused(writer.compare_and_swap("other", None, Some(Bytes::new())).await);
    assert_refused(client(&[&second]).check_position(position).await);
    super::connect(vec![second], Duration::from_secs(10)).status(BRANCH).await.expect("it has seen nothing");

    // The log itself keeps the position through restarts, further terms and checkpoints.
    for seed in 4..7 {
        let store = open(ours.path(), seed);
        let log = client(&[&serve(&store, None).await.0]);
        log.check_position(position).await.expect("it is the same log");
        let end = log.status(BRANCH).await.expect("answered").durable_lsn;
        append(&log, end.0, 2, 6 << 10).await.expect("appended");
    }
}

#[test]
fn a_history_contains_its_own_commands_only() {
    let mut history = History::default();
    assert!(!history.contains(at(7, 1)));
    [at(7, 2), at(7, 40), at(5, 42), at(5, 70)].into_iter().for_each(|position| history.push(position));
    let cases = [(7, 40, true), (7, 41, false), (5, 42, true), (5, 70, true), (5, 71, false), (6, 1, false)];
    for (term_id, index, expected) in cases {
        assert_eq!(history.contains(at(term_id, index)), expected, "term {term_id}, entry {index}");
    }
    (100..99 + MAX_TERMS as u64).for_each(|number| history.push(at(number, number)));
    assert!(history.contains(at(7, 41)), "its term is forgotten");
    assert!(!history.contains(at(5, 71)) && !history.contains(at(6, 71)));
}

#[test]
fn an_answer_of_another_term_counts_only_if_nothing_was_seen_since_its_request() {
    let seen = Seen::tracking();
    let cases = [
        (None, at(1, 50), true, at(1, 50)),
        (None, at(1, 60), true, at(1, 60)),
        (None, at(1, 55), true, at(1, 60)),
        // A copy that ends at 50 has passed the check of this request.
        (Some(at(1, 50)), at(2, 70), false, at(1, 60)),
        (Some(at(1, 60)), at(2, 70), true, at(2, 70)),
        // A late answer, perhaps of the log that was replaced.
        (Some(at(1, 60)), at(1, 100), false, at(2, 70)),
    ];
    for (named, answered, is_accepted, after) in cases {
        let outcome = seen.accept(named, Some(answered));
        assert_eq!((outcome.is_ok(), seen.get()), (is_accepted, Some(after)), "{named:?}, {answered:?}");
    }
}
