//! Concurrent uploads and reads of the pieces of one branch: gaps, their closing, and archivers that do not know fixed cuts.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use alluvium_logstore_api::archive::{ArchiveId, ArchivedRange};
use alluvium_logstore_api::client::LogChunk;
use alluvium_objects::faults::{Fate, FaultyStore};
use alluvium_objects::{ObjectStore, RetryPolicy};
use alluvium_storage::{Epoch, Lsn};
use object_store::memory::InMemory;
use object_store::path::Path;
use object_store::throttle::{ThrottleConfig, ThrottledStore};
use tokio::time::Instant;

use super::archive_tests::{config, range, wait_for};
use super::store_tests::{BRANCH, check_read, fill, pattern, small};
use crate::LogStore;
use crate::archive::{ArchiveConfig, Archiver, PeerCuts, Piece, PieceReader, ReadError, parse_piece_key, piece_key};
use crate::cluster::members::{Member, Members};

const ARCHIVE: ArchiveId = ArchiveId(77);
const CUT_BYTES: u64 = 4_500;
const NEVER: Duration = Duration::from_secs(3600);
const LATENCY: Duration = Duration::from_millis(20);

fn plain(inner: impl object_store::ObjectStore) -> ObjectStore {
    ObjectStore::new(Arc::new(inner), Path::default(), RetryPolicy::none())
}

/// The configuration of an archiver that never hedges.
fn cutting(store: &ObjectStore) -> ArchiveConfig {
    ArchiveConfig { cut_bytes: CUT_BYTES, max_lag: NEVER, ..config(store) }
}

/// Returns a client of `inner` whose request number `hanging` is never answered, if it is a write.
fn with_hanging_write(inner: &Arc<InMemory>, hanging: u64) -> ObjectStore {
    let throttle = Arc::new(ThrottledStore::new(inner.clone(), ThrottleConfig::default()));
    plain(FaultyStore::new(throttle.clone(), move |number| {
        throttle.config_mut(|config| config.wait_put_per_call = if number == hanging { NEVER } else { Duration::ZERO });
        Fate::Answered
    }))
}

/// Returns the start and the end of every piece in the store, in order.
async fn pieces(store: &ObjectStore) -> Vec<(u64, u64)> {
    let mut found = Vec::new();
    for key in store.list("log").await.unwrap() {
        let Some(start) = parse_piece_key(&key) else { continue };
        let piece = Piece::decode(ARCHIVE, BRANCH, start, store.get(&key).await.unwrap()).unwrap();
        found.push((start.0, piece.end_lsn().0));
    }
    found.sort_unstable();
    found
}

/// Writes a piece of groups of 1,000 bytes, as another archiver would.
async fn put_piece(store: &ObjectStore, epoch: Epoch, start: u64, end: u64) {
    let chunk = |start| LogChunk { start_lsn: Lsn(start), epoch, bytes: pattern(Lsn(start), 1000) };
    let piece = Piece { branch: BRANCH, chunks: (start..end).step_by(1000).map(chunk).collect() };
    store.put(&piece_key(ARCHIVE, BRANCH, Lsn(start)), piece.encode(ARCHIVE)).await.unwrap();
}

/// Archives the log up to `end`, and checks that all pieces in the store form one chain.
async fn check_one_chain(log: &LogStore, config: ArchiveConfig, end: Lsn) {
    let store = config.store.clone();
    let _archiver = Archiver::start(log, config);
    wait_for("the end", async || range(log).await.filter(|range| range.end == end)).await;
    let pieces = pieces(&store).await;
    assert!(pieces.windows(2).all(|pair| pair[0].1 == pair[1].0), "{pieces:?}");
    assert_eq!((pieces[0].0, pieces[pieces.len() - 1].1), (0, end.0));
    log.client().report_consumer(BRANCH, "shard", end).await.unwrap();
    wait_for("trimmed", async || (log.local_client().first_lsn(BRANCH) > Lsn(0)).then_some(())).await;
    check_read(&*log.client(), Lsn(0), end).await;
}

#[tokio::test]
async fn the_range_stops_at_a_gap_which_the_next_archiver_closes() {
    let directory = tempfile::tempdir().unwrap();
    let log = LogStore::open(small(&directory)).unwrap();
    let epoch = log.client().acquire_epoch(BRANCH).await.unwrap().epoch;
    let end = fill(&*log.client(), epoch, Lsn(0), 100, 1000).await;
    let inner = Arc::new(InMemory::new());
    let store = plain(inner.clone());
    // One request is for the recovery point and two are for the archive's identity, so the third piece hangs.
    let archiver = Archiver::start(&log, cutting(&with_hanging_write(&inner, 5)));
    wait_for("the last piece", async || pieces(&store).await.pop().filter(|last| last.1 == end.0)).await;
    wait_for("the prefix", async || range(&log).await.filter(|range| range.end >= Lsn(9_000))).await;
    assert_eq!(pieces(&store).await[..3], [(0, 5_000), (5_000, 9_000), (14_000, 18_000)]);
    assert_eq!(range(&log).await.unwrap().end, Lsn(9_000));
    drop(archiver);
    // The late write of a deposed leader fills a part of the gap, and the next leader has smaller pieces and more log.
    put_piece(&store, epoch, 9_000, 10_000).await;
    let end = fill(&*log.client(), epoch, end, 100, 1000).await;
    check_one_chain(&log, ArchiveConfig { piece_bytes: 3_000, ..cutting(&store) }, end).await;
}

#[tokio::test]
async fn an_unrecorded_piece_across_fixed_cuts_is_adopted() {
    let directory = tempfile::tempdir().unwrap();
    let log = LogStore::open(small(&directory)).unwrap();
    let epoch = log.client().acquire_epoch(BRANCH).await.unwrap().epoch;
    let end = fill(&*log.client(), epoch, Lsn(0), 200, 1000).await;
    let store = ObjectStore::memory(RetryPolicy::none());
    put_piece(&store, epoch, 0, 20_000).await;
    check_one_chain(&log, cutting(&store), end).await;
}

#[test]
fn a_member_is_doubtful_until_it_has_promised_fixed_cuts() {
    let members = Members::new("one".to_owned(), (1..=3).map(|node| (node, Member::default())).collect());
    let peers = PeerCuts::default();
    peers.introduce(2, true);
    assert_eq!(peers.doubtful_member(&members, 1), Some(3));
    peers.introduce(3, true);
    assert_eq!(peers.doubtful_member(&members, 1), None);
    peers.introduce(2, false);
    assert_eq!(peers.doubtful_member(&members, 1), Some(2));
}

/// Reads the pieces up to `until`, and returns their starts.
async fn read_until(store: &ObjectStore, range: &ArchivedRange, until: u64) -> Result<Vec<u64>, ReadError> {
    let mut reader = PieceReader::new(store, BRANCH);
    let mut position = range.begin;
    let mut starts = Vec::new();
    while position < Lsn(until) {
        let piece = reader.find(range, position, Some(position), Lsn(until)).await?;
        starts.push(piece.start_lsn().0);
        position = piece.end_lsn();
    }
    Ok(starts)
}

#[tokio::test(start_paused = true)]
async fn pieces_are_read_ahead_and_only_the_chain_counts() {
    let requests = Arc::new(AtomicU64::new(0));
    let counted = requests.clone();
    let slow = ThrottleConfig { wait_get_per_call: LATENCY, ..ThrottleConfig::default() };
    let store = plain(FaultyStore::new(Arc::new(ThrottledStore::new(InMemory::new(), slow)), move |_| {
        counted.fetch_add(1, Ordering::Relaxed);
        Fate::Answered
    }));
    let starts: Vec<u64> = (0..200_000).step_by(2_000).collect();
    for start in &starts {
        put_piece(&store, Epoch(1), *start, start + 2_000).await;
    }
    let range = ArchivedRange { archive: ARCHIVE, begin: Lsn(0), end: Lsn(200_000) };
    requests.store(0, Ordering::Relaxed);
    assert_eq!(read_until(&store, &range, 20_000).await.unwrap(), starts[..10]);
    assert_eq!(requests.load(Ordering::Relaxed), 10);
    put_piece(&store, Epoch(1), 51_000, 57_000).await;
    let began = Instant::now();
    assert_eq!(read_until(&store, &range, 200_000).await.unwrap(), starts);
    assert!(began.elapsed() <= 6 * LATENCY, "{:?}", began.elapsed());
    let key = piece_key(ARCHIVE, BRANCH, Lsn(90_000));
    store.delete(&key).await.unwrap();
    assert!(matches!(read_until(&store, &range, 200_000).await, Err(ReadError::Missing(missing)) if missing == key));
}
