//! A client refuses an older copy of its log, also one that has caught up in terms, entries, epochs and bytes.

use std::path::Path;
use std::time::Duration;

use alluvium_logstore_api::client::{LogClient, LogError, MetadataClient};
use alluvium_logstore_api::runs::{run_id, witness_value};
use alluvium_objects::{ObjectStore, RetryPolicy};
use alluvium_storage::{BranchId, Epoch, LogPosition, Lsn};
use bytes::Bytes;
use futures::StreamExt;

use super::node_tests::Cluster;
use super::serve;
use crate::archive::{Archiver, RecoveryObject, check_alone, read_archived_end};
use crate::grpc::{RemoteConfig, RemoteLog, Seen};
use crate::history::{History, MAX_RUNS, MAX_TERMS, term_id};
use crate::segment::parse_file_name;
use crate::survivor::Survivor;
use crate::{LogStore, LogStoreConfig};

const BRANCH: BranchId = BranchId(3);

fn at(term_id: u64, index: u64) -> LogPosition {
    LogPosition { term_id, index }
}

fn open(directory: &Path, election_seed: u64) -> LogStore {
    let sizes = LogStoreConfig { segment_bytes: 64 << 10, max_append_bytes: 8 << 10, ..LogStoreConfig::new(directory) };
    LogStore::open(LogStoreConfig { election_seed, checkpoint_every_bytes: 4 << 10, ..sizes }).expect("it opens")
}

fn copy_files(from: &Path, to: &Path) {
    let names = std::fs::read_dir(from).expect("listed").map(|file| file.expect("listed").file_name());
    // A running node may rename its spare segment meanwhile.
    for name in names.filter(|name| name.to_str().and_then(parse_file_name).is_some()) {
        std::fs::copy(from.join(&name), to.join(&name)).expect("copied");
    }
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
    let ours = tempfile::tempdir().expect("tempdir");
    let older = tempfile::tempdir().expect("tempdir");
    let store = open(ours.path(), 1);
    store.client().acquire_epoch(BRANCH).await.expect("granted");
    append(&*store.client(), 0, 1, 10).await.expect("appended");
    drop(store);
    copy_files(ours.path(), older.path());
    let store = open(ours.path(), 2);
    let copy = open(older.path(), 3);
    let (first, _) = serve(&store, None).await;
    let (second, _) = serve(&copy, None).await;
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restarted_log_confirms_appends_only_after_a_witness_has_written() {
    let ours = tempfile::tempdir().expect("tempdir");
    let older = tempfile::tempdir().expect("tempdir");
    let store = open(ours.path(), 1);
    let accept = async |address: &String, key: &str| {
        let witness = client(&[address]);
        let version = witness.get(key).await.expect("answered").map(|found| found.version);
        witness.compare_and_swap(key, version, witness.position().map(witness_value)).await
    };
    let first = serve(&store, None).await.0;
    store.client().acquire_epoch(BRANCH).await.expect("granted");
    accept(&first, "witness").await.expect("swapped");
    copy_files(ours.path(), older.path());
    let copy = open(older.path(), 2);
    let second = serve(&copy, None).await.0;
    let config = RemoteConfig::new(vec![first, second.clone()]);
    let witness_key = Some("witness");
    let patience = Duration::from_secs(2);
    let writer = RemoteLog::open(RemoteConfig { detects_rollback: true, witness_key, patience, ..config });
    let writer = writer.expect("addresses");
    writer.status(BRANCH).await.expect("answered");
    drop(store);
    // The second attempt finds the first one in the log.
    for key in ["other/1", "other/2"] {
        let outcome = append(&writer, 0, 1, 10).await;
        assert!(
            matches!(&outcome, Err(LogError::Unavailable { reason }) if reason.contains("restarted")),
            "{outcome:?}"
        );
        accept(&second, key).await.expect("swapped");
    }
    accept(&second, "witness").await.expect("swapped");
    assert_eq!(append(&writer, 10, 1, 10).await, Ok(Lsn(20)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_that_is_older_than_the_archive_refuses_clients_that_have_seen_nothing() {
    let ours = tempfile::tempdir().expect("tempdir");
    let older = tempfile::tempdir().expect("tempdir");
    let archive = ObjectStore::memory(RetryPolicy::none());
    let config = super::archive_tests::config(&archive);
    let store = open(ours.path(), 1);
    store.client().acquire_epoch(BRANCH).await.expect("granted");
    append(&*store.client(), 0, 1, 10).await.expect("appended");
    Archiver::catch_up(&store, config.clone()).await.expect("archived");
    drop(store);
    copy_files(ours.path(), older.path());
    let store = open(ours.path(), 2);
    append(&*store.client(), 10, 2, 10).await.expect("appended");
    Archiver::catch_up(&store, config.clone()).await.expect("archived");
    drop(store);

    let copy = open(older.path(), 3);
    read_archived_end(&copy, &archive).await;
    assert_refused(client(&[&serve(&copy, None).await.0]).acquire_epoch(BRANCH).await);
    assert_refused(check_alone(&copy, &archive).await);
    let refusal = Archiver::catch_up(&copy, config).await.expect_err("it must not write");
    assert!(refusal.to_string().contains("rolled back"), "{refusal}");

    let (found, _) = RecoveryObject::read(&archive).await.expect("read").expect("written");
    let (_, surviving) = Survivor::open(ours.path(), None).expect("it opens").states(0).expect("decoded");
    assert!(surviving.history.contains(found.point.state.history.newest().expect("a command")));
    check_alone(&open(ours.path(), 4), &archive).await.expect("it is the same log");
}

#[test]
fn a_run_lasts_until_all_nodes_are_restarted() {
    let mut cluster = Cluster::new();
    let commit = |cluster: &mut Cluster| {
        let leader = cluster.leader();
        cluster.acquire(leader);
        cluster.tick(5);
        (leader, cluster.nodes[&leader].committed_tail().history().newest().expect("a command"))
    };
    let (mut leader, first) = commit(&mut cluster);
    for _ in 0..4 {
        cluster.nodes.remove(&leader);
        cluster.leader();
        cluster.start(leader);
        let (next, position) = commit(&mut cluster);
        assert!(position.term_id != first.term_id && run_id(position) == run_id(first), "{position:?}");
        leader = next;
    }
    cluster.nodes.clear();
    (1..=3).for_each(|id| cluster.start(id));
    // The first leader fails before any command, when its followers have applied the old ones.
    let leader = cluster.leader();
    cluster.tick(5);
    cluster.nodes.remove(&leader);
    assert_ne!(run_id(commit(&mut cluster).1), run_id(first));
}

/// The leader, and the run of a command that all reachable nodes then have applied.
fn commit_in_run(cluster: &mut Cluster) -> (u64, u32) {
    let leader = cluster.leader();
    cluster.acquire(leader);
    cluster.tick(5);
    let newest = cluster.nodes[&leader].committed_tail().history().newest();
    (leader, run_id(newest.expect("a command")))
}

#[test]
fn a_node_that_is_elected_by_a_restarted_one_begins_a_new_run() {
    let mut cluster = Cluster::new();
    let (survivor, run) = commit_in_run(&mut cluster);
    let restarted = survivor % 3 + 1;
    cluster.nodes.remove(&restarted);
    // The survivor gets the longer log, so only it can win.
    commit_in_run(&mut cluster);
    cluster.nodes.retain(|id, _| *id == survivor);
    cluster.tick(25);
    cluster.start(restarted);
    let (leader, next) = commit_in_run(&mut cluster);
    assert_eq!(leader, survivor);
    assert_ne!(next, run);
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
}

#[test]
fn old_positions_are_checked_by_their_run() {
    let mut history = History::default();
    let terms = 10 * MAX_TERMS as u64;
    let of = |term: u64, index| at(term_id(1, term, Some(term as u32 / 100)), index);
    (1..=terms).for_each(|term| history.push(of(term, 10 * term)));
    assert!((1..=terms).all(|term| history.contains(of(term, 10 * term - 1))));
    // A copy lacks the rest of the run in which it was made, and all later runs.
    assert!(!history.contains(of(99, 991)) && !history.contains(at(term_id(2, 50, None), 500)));
    let mut bytes = Vec::new();
    history.encode(&mut bytes);
    assert_eq!(bytes.len(), 4 + 16 * (12 + MAX_TERMS));
}

#[test]
fn an_abridged_history_excludes_none_of_its_own_commands() {
    let mut history = History::default();
    assert!(!history.excludes(at(7, 1)));
    let of = |term: u64| at(term_id(1, term, Some(term as u32 / 3)), 10 * term);
    let terms = 10 * MAX_TERMS as u64;
    (1..=terms).for_each(|term| history.push(of(term)));
    let abridged = history.abridged();
    assert!(abridged != history && (1..=terms).all(|term| !abridged.excludes(of(term))));
    assert!(abridged.excludes(at(7, 10 * terms)) && abridged.excludes(of(terms + 1)));
}

#[test]
fn a_position_before_the_kept_runs_is_refused() {
    let mut history = History::default();
    let runs = 10 * MAX_RUNS as u64;
    let of = |run| at(term_id(1, run, None), run);
    (1..=runs).for_each(|run| history.push(of(run)));
    let forgotten = runs - (MAX_RUNS + MAX_TERMS) as u64;
    for (run, is_kept) in [(1, false), (forgotten, false), (forgotten + 1, true), (runs, true)] {
        assert_eq!((history.contains(of(run)), history.may_have_forgotten(of(run))), (is_kept, !is_kept), "{run}");
    }
    let mut bytes = Vec::new();
    history.encode(&mut bytes);
    assert_eq!(History::decode(&mut bytes.into()), Ok(history));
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
    assert_eq!(seen.unwitnessed(), None, "both terms are of one run");
}
