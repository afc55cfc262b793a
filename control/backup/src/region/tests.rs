//! The log, the lag and the metadata map of a regional standby. Whole standbys are tested in the simulator and with processes.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use alluvium_logstore::archive::{Piece, RecoveryPoint, piece_key};
use alluvium_logstore_api::archive::{ArchiveId, ArchivedRange};
use alluvium_logstore_api::client::{LogChunk, LogClient, LogError, MetadataClient, MetadataValue};
use alluvium_logstore_api::time::WallTime;
use alluvium_objects::{ObjectStore, RetryPolicy};
use alluvium_storage::{BranchId, Epoch, Lsn};
use bytes::Bytes;
use futures::{FutureExt, StreamExt};
use tokio::time::{Instant, sleep};

use super::lag::{CatalogReads, Samples};
use super::log::{BackupLog, CACHE_BYTES, Pieces};
use super::metadata::BackupMetadata;
use crate::descriptor::Descriptor;
use crate::image::Image;
use crate::record::{BackupKind, BackupRecord};

const STREAM: BranchId = BranchId(1);
const ARCHIVE: ArchiveId = ArchiveId(9);

/// A log with `count` pieces of two groups of `group_bytes` each, and no backup yet.
async fn log_of(count: u64, group_bytes: u64) -> (BackupLog, ObjectStore) {
    let store = ObjectStore::memory(RetryPolicy::none());
    for start in (0..count).map(|number| number * 2 * group_bytes) {
        let group =
            |start| LogChunk { start_lsn: Lsn(start), epoch: Epoch(1), bytes: vec![0; group_bytes as usize].into() };
        let piece = Piece { branch: STREAM, chunks: vec![group(start), group(start + group_bytes)] };
        store.put(&piece_key(ARCHIVE, STREAM, Lsn(start)), piece.encode(ARCHIVE)).await.unwrap();
    }
    (BackupLog { pieces: Arc::new(Pieces::new(store.clone())), pages: None }, store)
}

fn show(log: &BackupLog, range: Range<u64>) {
    let mut point = RecoveryPoint::default();
    point.state.streams.entry(STREAM).or_default().end_lsn = Lsn(range.end);
    point.ranges.insert(STREAM, ArchivedRange { archive: ARCHIVE, begin: Lsn(range.start), end: Lsn(range.end) });
    let record = crate::tests::record(1, BackupKind::Continuous, 0);
    let freshness = CatalogReads::default().freshness(&record, None);
    log.pieces
        .show(&Descriptor { record, image: Image { point, manifests: Vec::new() }, objects: Vec::new() }, freshness);
}

#[tokio::test]
async fn a_reader_stops_at_the_backups_end_within_a_piece() {
    let (log, _) = log_of(2, 10).await;
    show(&log, 20..30);
    let mut chunks = log.subscribe(STREAM, Lsn(15)).await.unwrap().map(|chunk| chunk.unwrap().start_lsn.0);
    assert_eq!([chunks.next().await, chunks.next().await], [Some(10), Some(20)]);
    assert_eq!(chunks.next().now_or_never(), None);
    show(&log, 20..40);
    assert_eq!(chunks.next().await, Some(30));
}

#[tokio::test(start_paused = true)]
async fn a_missing_piece_is_a_gap_only_before_the_newest_backup() {
    let (log, store) = log_of(3, 10).await;
    store.delete(&piece_key(ARCHIVE, STREAM, Lsn(20))).await.unwrap();
    let read = async || log.subscribe(STREAM, Lsn(20)).await.unwrap().next().await.unwrap();
    show(&log, 20..60);
    assert!(matches!(read().await, Err(LogError::Unavailable { .. })));
    assert!(log.pieces.failure.lock().as_ref().is_some_and(|reason| reason.contains("is missing")));
    show(&log, 40..60);
    assert_eq!(read().await, Err(LogError::Trimmed { branch: STREAM, asked: Lsn(20), first_lsn: Lsn(40) }));
}

#[tokio::test]
async fn the_cache_of_pieces_is_bounded() {
    let (log, _) = log_of(5, CACHE_BYTES / 8).await;
    show(&log, 0..CACHE_BYTES / 4 * 5);
    assert_eq!(
        log.subscribe(STREAM, Lsn::ZERO)
            .await
            .unwrap()
            .take(10)
            .filter(|chunk| std::future::ready(chunk.is_ok()))
            .count()
            .await,
        10
    );
    assert_eq!(log.pieces.cache.lock().await.len(), 3);
}

#[tokio::test]
async fn only_volatile_keys_can_be_written_and_they_outlast_a_backup() {
    let metadata = BackupMetadata::default();
    let mut point = RecoveryPoint::default();
    let bytes = Bytes::from_static(b"value");
    point.state.metadata.insert("pages/names".to_owned(), MetadataValue { version: 1, bytes: bytes.clone() });
    metadata.show(&point);
    let mut states = metadata.watch("pages/").await.unwrap().map(|state| state.unwrap().values.len());
    assert_eq!(states.next().await, Some(1));
    assert!(matches!(metadata.compare_and_swap("pages/names", Some(1), None).await, Err(LogError::Invalid { .. })));
    metadata.compare_and_swap("compute/nodes/own", None, Some(bytes)).await.unwrap();
    metadata.show(&RecoveryPoint::default());
    assert_eq!(states.next().await, Some(0));
    assert!(metadata.get("compute/nodes/own").await.unwrap().is_some());
}

#[tokio::test(start_paused = true)]
async fn a_backup_is_complete_until_the_last_sample_that_it_has_reached() {
    let began_at = Instant::now();
    let at = |second: u64| began_at + Duration::from_secs(second);
    let ends = |length: u64| [(STREAM, length)].into();
    let mut samples = Samples::default();
    for (second, length) in [(1, 10), (2, 20), (3, 20), (4, 30)] {
        samples.add(at(second), ends(length));
    }
    assert_eq!(
        [5, 10, 29, 30].map(|end| samples.complete_until(&ends(end))),
        [None, Some(at(1)), Some(at(3)), Some(at(4))]
    );
    samples.note_backup(ends(30));
    samples.add(at(5), ends(30));
    assert_eq!(samples.complete_until(&ends(30)), Some(at(5)), "an idle log keeps its backup complete");

    // Beyond their bound the samples are thinned, which may only make the answer earlier.
    for second in 31..1000 {
        samples.add(at(second), ends(second));
    }
    assert!((Some(at(950))..=Some(at(990))).contains(&samples.complete_until(&ends(990))));
}

#[tokio::test(start_paused = true)]
async fn the_lag_of_a_standby_is_measured_without_wall_clocks_or_not_relied_on() {
    let seconds = Duration::from_secs;
    let backup = |id, lag| BackupRecord { lag, ..crate::tests::record(id, BackupKind::Continuous, 1_000_000_000) };
    let now = WallTime::from_unix_us(1_000_000_000);
    let mut reads = CatalogReads::default();
    reads.note(4, Instant::now());
    let first = reads.freshness(&backup(4, Some(seconds(2))), None);
    assert_eq!((first.bound(), first.lag(now.after(seconds(9)))), (None, Some(seconds(9))));
    assert_eq!(first.lag(now.before(seconds(600))), None, "a time in the future is not a lag of zero");

    // Backup 5 takes its number soon after the first read, and its upload hangs for 40 seconds.
    sleep(seconds(40)).await;
    reads.note(5, Instant::now());
    let second = reads.freshness(&backup(5, Some(seconds(2))), Some(first));
    for wrong in [now.before(seconds(600)), now, now.after(seconds(600))] {
        assert_eq!((second.bound(), second.lag(wrong)), (Some(seconds(42)), Some(seconds(42))));
    }
    let unmeasured = reads.freshness(&backup(6, None), Some(second));
    assert_eq!((unmeasured.is_measured, unmeasured.bound()), (false, Some(seconds(42))));
}
