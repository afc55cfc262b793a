//! The log of a regional standby: the pieces in the store of backups, up to the end of the newest backup.
//!
//! Pieces form a chain, and those of a replaced backup stay for some minutes. So a reader that is behind finds pieces that the newest
//! backup does not list. Where the chain is broken before that backup's own pieces, the log counts as trimmed.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use alluvium_logstore::archive::{Piece, ReadError, RecoveryPoint, find_piece};
use alluvium_logstore_api::archive::{ArchiveId, ArchivedRange};
use alluvium_logstore_api::client::{
    BranchStatus, EpochGrant, LogChunk, LogClient, LogError, StatusCaller, StreamLengths,
};
use alluvium_objects::ObjectStore;
use alluvium_pageserver::shard::backup_pages::BackupPages;
use alluvium_storage::{BranchId, Epoch, Lsn};
use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::{BoxStream, StreamExt, try_unfold};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::lag::Freshness;
use super::metadata::read_only;
use crate::descriptor::Descriptor;

/// The size of the cache of recently read log pieces. The shards and the replica read the same pieces at nearly the
/// same time.
pub(super) const CACHE_BYTES: u64 = 32 << 20;
/// The pause of a reader after a piece could not be read.
const PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(1);
/// The interval at which the replica polls the shards while they replay a backup.
const LOOK_EVERY: Duration = Duration::from_millis(10);
/// The age that is reported to the replica while no bound of the lag is known. It exceeds every value of
/// `alluvium.max_lag`.
const UNKNOWN_AGE: Duration = Duration::from_secs(365 * 86_400);

/// The streams of the newest backup.
#[derive(Default)]
struct Streams {
    point: RecoveryPoint,
    /// The freshness of the newest backup, or `None` before the first backup.
    freshness: Option<Freshness>,
    /// The start positions of the backup's log pieces.
    starts: BTreeSet<(BranchId, Lsn)>,
    /// The archive of each stream that has had pieces. A backup names no archive for a stream that its layers cover
    /// completely.
    archives: BTreeMap<BranchId, ArchiveId>,
}

impl Streams {
    /// The position from which the backup holds a stream.
    fn first(&self, stream: BranchId) -> Lsn {
        self.point.ranges.get(&stream).map_or(self.point.state.end(stream), |range| range.begin)
    }
}

/// The state that all readers of the log share.
pub(super) struct Pieces {
    store: ObjectStore,
    streams: watch::Sender<Arc<Streams>>,
    /// The recently read pieces, oldest first. The mutex is held during a download, so that a piece is downloaded only
    /// once.
    pub(super) cache: tokio::sync::Mutex<VecDeque<Arc<Piece>>>,
    /// The freshness of the newest backup that the shards have replayed.
    replayed: Mutex<Option<Freshness>>,
    /// The moment from which the store counts as unreachable, unless another read of the catalog has succeeded by then.
    pub(super) silent_from: Mutex<Option<Instant>>,
    /// The reason why the last download failed.
    pub(super) failure: Mutex<Option<String>>,
}

fn end_of(chunk: &LogChunk) -> Lsn {
    chunk.start_lsn.advance(chunk.bytes.len() as u64)
}

impl Pieces {
    pub(super) fn new(store: ObjectStore) -> Pieces {
        Pieces {
            store,
            streams: watch::Sender::default(),
            cache: Default::default(),
            replayed: Mutex::default(),
            silent_from: Mutex::default(),
            failure: Mutex::default(),
        }
    }

    /// Makes the log readable up to the end of the given backup.
    pub(super) fn show(&self, descriptor: &Descriptor, freshness: Freshness) {
        let point = descriptor.image.point.clone();
        let pieces = descriptor.objects.iter().filter_map(|object| object.piece);
        let starts = pieces.map(|(stream, start, _)| (BranchId(stream), Lsn(start))).collect();
        let mut archives = self.streams().archives.clone();
        archives.retain(|stream, _| point.state.streams.contains_key(stream));
        archives.extend(point.ranges.iter().map(|(stream, range)| (*stream, range.archive)));
        self.streams.send_replace(Arc::new(Streams { point, freshness: Some(freshness), starts, archives }));
        *self.failure.lock() = None;
    }

    fn streams(&self) -> Arc<Streams> {
        self.streams.borrow().clone()
    }

    /// Returns the bytes of a branch's stream that `pages` have not replayed, and the freshness of the newest backup
    /// that they have replayed.
    pub(super) fn progress(&self, pages: &BackupPages, branch: BranchId) -> (u64, Option<Freshness>) {
        // Held from the start, so that a caller with older streams cannot replace a later value.
        let mut freshness = self.replayed.lock();
        let streams = self.streams();
        let replayed = pages.replayed(branch);
        let behind_bytes = streams.point.state.end(branch).0.saturating_sub(replayed.unwrap_or(Lsn::ZERO).0);
        if replayed.is_some() && behind_bytes == 0 {
            *freshness = streams.freshness;
        }
        (behind_bytes, *freshness)
    }

    /// Returns the log piece that holds `position`, which must lie before the stream's end. `next` is a position at
    /// which a piece is known to start.
    async fn piece(&self, stream: BranchId, position: Lsn, next: Option<Lsn>) -> Result<Arc<Piece>, LogError> {
        let mut cache = self.cache.lock().await;
        let holds =
            |piece: &&Arc<Piece>| piece.branch == stream && (piece.start_lsn()..piece.end_lsn()).contains(&position);
        if let Some(piece) = cache.iter().find(holds) {
            return Ok(piece.clone());
        }
        let streams = self.streams();
        let first_lsn = streams.first(stream);
        let trimmed = LogError::Trimmed { branch: stream, asked: position, first_lsn };
        let Some(&archive) = streams.archives.get(&stream) else { return Err(trimmed) };
        let listed =
            streams.starts.range((stream, Lsn::ZERO)..=(stream, position)).next_back().map(|(_, start)| *start);
        let range = ArchivedRange { archive, begin: Lsn::ZERO, end: streams.point.state.end(stream) };
        let piece = match find_piece(&self.store, stream, &range, position, listed.or(next)).await {
            Ok(piece) => Arc::new(piece),
            Err(ReadError::Missing(_) | ReadError::Damaged(_)) if position < first_lsn => return Err(trimmed),
            // A later backup has layers in its place.
            Err(error) => {
                drop(cache);
                let reason = format!("cannot read the WAL of the newest backup: {error}");
                *self.failure.lock() = Some(reason.clone());
                sleep(PAUSE_AFTER_FAILURE).await;
                return Err(LogError::Unavailable { reason });
            }
        };
        *self.failure.lock() = None;
        // Each group also costs its entry, and each piece its allocations.
        let size =
            |piece: &Arc<Piece>| piece.end_lsn().since(piece.start_lsn()) + 64 * piece.chunks.len() as u64 + (64 << 10);
        let mut bytes = size(&piece) + cache.iter().map(size).sum::<u64>();
        while bytes > CACHE_BYTES
            && let Some(oldest) = cache.pop_front()
        {
            bytes -= size(&oldest);
        }
        cache.push_back(piece.clone());
        Ok(piece)
    }
}

/// A read-only [`LogClient`] over [`Pieces`].
#[derive(Clone)]
pub(super) struct BackupLog {
    pub(super) pieces: Arc<Pieces>,
    /// The page shards whose replay a replica must not overtake. Set only for the replica's log client.
    pub(super) pages: Option<Arc<BackupPages>>,
}

impl BackupLog {
    fn replayed(&self, stream: BranchId) -> Option<Lsn> {
        self.pages.as_ref()?.replayed(stream)
    }
}

/// A reader's place in a stream.
struct Subscription {
    log: BackupLog,
    streams: watch::Receiver<Arc<Streams>>,
    stream: BranchId,
    position: Lsn,
    /// The piece that was read last.
    piece: Option<Arc<Piece>>,
}

impl Subscription {
    /// Waits until the log at the reader's position is readable, and returns the commit group that contains it.
    async fn next(&mut self) -> Result<LogChunk, LogError> {
        let position = self.position;
        // The sender lives in `self.log`.
        let _ = self.streams.wait_for(|streams| position < streams.point.state.end(self.stream)).await.map(drop);
        // Also where the log has a gap: a replica that starts again must find the shards beyond it.
        self.wait_for_pages(position.advance(1)).await;
        let piece = match self.piece.take() {
            Some(piece) if position < piece.end_lsn() => piece,
            before => self.log.pieces.piece(self.stream, position, before.map(|piece| piece.end_lsn())).await?,
        };
        let chunk = piece.chunks[piece.chunks.partition_point(|chunk| end_of(chunk) <= position)].clone();
        self.position = end_of(&chunk);
        self.piece = Some(piece);
        self.wait_for_pages(self.position).await;
        Ok(chunk)
    }

    async fn wait_for_pages(&self, position: Lsn) {
        while self.log.replayed(self.stream).is_some_and(|replayed| replayed < position) {
            sleep(LOOK_EVERY).await;
        }
    }
}

#[async_trait]
impl LogClient for BackupLog {
    async fn acquire_epoch(&self, _: BranchId) -> Result<EpochGrant, LogError> {
        Err(read_only())
    }

    async fn append(&self, _: BranchId, _: Epoch, _: Lsn, _: Bytes) -> Result<Lsn, LogError> {
        Err(read_only())
    }

    async fn subscribe(
        &self,
        stream: BranchId,
        position: Lsn,
    ) -> Result<BoxStream<'static, Result<LogChunk, LogError>>, LogError> {
        let streams = self.pieces.streams.subscribe();
        let subscription = Subscription { log: self.clone(), streams, stream, position, piece: None };
        let chunks = try_unfold(subscription, |mut subscription| async move {
            // A piece has thousands of groups, and its reader need not wait for any of them.
            tokio::task::coop::consume_budget().await;
            Ok(Some((subscription.next().await?, subscription)))
        });
        Ok(chunks.boxed())
    }

    async fn status(&self, stream: BranchId) -> Result<BranchStatus, LogError> {
        let streams = self.pieces.streams();
        let found = streams.point.state.streams.get(&stream).cloned().unwrap_or_default();
        let durable_lsn = self.replayed(stream).unwrap_or(found.end_lsn);
        let first_lsn = streams.first(stream).min(durable_lsn);
        Ok(BranchStatus { epoch: found.epoch, first_lsn, durable_lsn, ..BranchStatus::default() })
    }

    /// Returns the status of a stream. The replica's call fails while the catalog is not being read, so that
    /// `pg_stat_wal_receiver` shows the outage.
    async fn status_for(&self, stream: BranchId, asker: &StatusCaller) -> Result<BranchStatus, LogError> {
        let is_silent = self.pieces.silent_from.lock().is_none_or(|from| Instant::now() >= from);
        if is_silent && matches!(asker, StatusCaller::Replica(_)) && self.replayed(stream).is_some() {
            return Err(LogError::Unavailable { reason: "the backups are not being followed".to_owned() });
        }
        self.status(stream).await
    }

    fn backup_age(&self, stream: BranchId) -> Option<Duration> {
        let (_, freshness) = self.pieces.progress(self.pages.as_ref()?, stream);
        Some(freshness.and_then(|freshness| freshness.bound()).unwrap_or(UNKNOWN_AGE))
    }

    async fn stream_lengths(&self) -> Result<StreamLengths, LogError> {
        Ok(self.pieces.streams().point.state.streams.iter().map(|(stream, found)| (*stream, found.end_lsn.0)).collect())
    }

    async fn report_consumer(&self, _: BranchId, _: &str, _: Lsn) -> Result<(), LogError> {
        Err(read_only())
    }

    async fn drop_branch(&self, _: BranchId) -> Result<(), LogError> {
        Err(read_only())
    }
}
