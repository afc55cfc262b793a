//! [`PieceWriter`]: uploads the pieces of one branch, several at a time, and tells how far they reach without a gap.
//!
//! Readers and the retention take any listed piece for a link of the branch's one chain. A piece that is written beyond a gap must
//! therefore start where the chain will arrive, whichever archiver closes the gap and wherever that archiver stops in between.
//! *Fixed cuts* ensure this. A fixed cut is the end of a group that reaches or crosses a multiple of
//! [`ArchiveConfig::cut_bytes`], so it depends on the log alone.
//!
//! 1. No piece extends across a fixed cut. So every chain passes through all fixed cuts.
//! 2. A piece starts either at a fixed cut, or at the end of the pieces that are known to be stored.
//! 3. The first writer of a piece decides where it ends, and the others continue from there.
//!
//! After a crash or a change of the leader, the pieces beyond the gap are thus found again and adopted. They lie beyond the recorded
//! range until then, where no reader and no restore looks.
//!
//! Version 0.4.0 does not know rule 1. The caller lets uploads overlap only if no such archiver can continue the chain.

use std::sync::Arc;

use alluvium_logstore_api::archive::ArchiveId;
use alluvium_logstore_api::client::{LogChunk, LogError};
use alluvium_objects::{SwapError, Transfers};
use alluvium_storage::{BranchId, Lsn};
use bytes::Bytes;
use futures::stream::BoxStream;
use metrics::Counter;
use tokio::sync::Semaphore;

use super::hedge::hedged_in_turn;
use super::reader::{ReadError, read_piece};
use super::round::{ArchiveRoundError, ends_at_fixed_cut, next_piece};
use super::{ArchiveConfig, Piece, piece_key};
use crate::client::local::LocalClient;

/// The outcome of an upload.
struct Stored {
    /// The end of the piece that the store has.
    end: Lsn,
    /// Whether the piece ends where this writer has cut it. Otherwise another writer was first.
    is_as_cut: bool,
}

/// The place of a branch's pieces, which the uploads share.
struct Destination {
    config: ArchiveConfig,
    archive: ArchiveId,
    branch: BranchId,
    written_bytes: Counter,
    /// The right to hedge an upload. On a saturated link all uploads are late, and hedging them all would double the traffic.
    hedge_turn: Semaphore,
}

/// The uploads of a range of one branch. Dropping the writer cancels them.
pub(super) struct PieceWriter<'a> {
    log: &'a LocalClient,
    destination: Arc<Destination>,
    /// The position that the pieces must reach.
    target: Lsn,
    /// The start of the next piece.
    next: Lsn,
    /// Whether `next` is known to be a fixed cut.
    is_at_cut: bool,
    /// The subscription that is positioned at `next`, once there is one.
    groups: Option<BoxStream<'static, Result<LogChunk, LogError>>>,
    uploads: Transfers<Stored, ArchiveRoundError>,
    /// The failure of an upload, which is reported after the pieces before it.
    failure: Option<ArchiveRoundError>,
}

impl<'a> PieceWriter<'a> {
    /// Creates a writer that continues the chain from `wanted.start` until it reaches or passes `wanted.end`. The log must be
    /// committed up to there.
    pub(super) fn new(
        log: &'a LocalClient,
        config: &ArchiveConfig,
        archive: ArchiveId,
        branch: BranchId,
        wanted: std::ops::Range<Lsn>,
        written_bytes: Counter,
    ) -> PieceWriter<'a> {
        let hedge_turn = Semaphore::new(1);
        PieceWriter {
            log,
            destination: Arc::new(Destination { config: config.clone(), archive, branch, written_bytes, hedge_turn }),
            target: wanted.end,
            next: wanted.start,
            is_at_cut: false,
            groups: None,
            uploads: config.store.uploads(),
            failure: None,
        }
    }

    /// Waits until the chain has grown, and returns its new end. Returns `None` once the target is reached. With `overlaps`, further
    /// pieces are uploaded meanwhile. The writer must not be used after an error.
    pub(super) async fn advance(&mut self, overlaps: bool) -> Result<Option<Lsn>, ArchiveRoundError> {
        self.failure.take().map_or(Ok(()), Err)?;
        while self.next < self.target && (self.uploads.is_empty() || (overlaps && self.may_start_ahead())) {
            self.start_upload().await?;
        }
        let mut end = None;
        while (end.is_none() || self.uploads.has_result())
            && let Some(outcome) = self.uploads.next().await
        {
            match outcome {
                Ok(stored) => {
                    end = Some(stored.end);
                    if !stored.is_as_cut {
                        self.continue_from(stored.end);
                    }
                }
                Err(error) if end.is_none() => return Err(error),
                // The pieces before the failed one still count.
                Err(error) => {
                    self.uploads.clear();
                    self.failure = Some(error);
                }
            }
        }
        Ok(end)
    }

    fn may_start_ahead(&self) -> bool {
        self.is_at_cut && self.uploads.has_room(self.destination.config.cut_bytes)
    }

    /// Discards the pieces that follow one which another writer has cut differently.
    fn continue_from(&mut self, end: Lsn) {
        self.uploads.clear();
        self.groups = None;
        self.next = end;
        self.is_at_cut = false;
    }

    async fn start_upload(&mut self) -> Result<(), LogError> {
        let destination = self.destination.clone();
        let start = self.next;
        let groups = match &mut self.groups {
            Some(groups) => groups,
            none => none.insert(self.log.subscribe_to_log(destination.branch, start)?),
        };
        let piece = next_piece(groups, destination.branch, start..self.target, &destination.config).await?;
        let end = piece.end_lsn();
        self.next = end;
        self.is_at_cut = piece.chunks.last().is_some_and(|last| ends_at_fixed_cut(last, &destination.config));
        let bytes = piece.encode(destination.archive);
        self.uploads.start(bytes.len() as u64, async move {
            let stored_end = destination.create(start, end, bytes).await?;
            Ok(Stored { end: stored_end, is_as_cut: stored_end == end })
        });
        Ok(())
    }
}

impl Destination {
    /// Writes an encoded piece, unless a piece with the same start LSN exists. Returns the end LSN of the stored piece.
    async fn create(&self, start: Lsn, end: Lsn, bytes: Bytes) -> Result<Lsn, ArchiveRoundError> {
        let Destination { config, archive, branch, .. } = self;
        let key = piece_key(*archive, *branch, start);
        match hedged_in_turn(config, &self.hedge_turn, || config.store.swap(&key, None, bytes.clone())).await {
            Ok(_) => {
                self.written_bytes.increment(bytes.len() as u64);
                Ok(end)
            }
            Err(SwapError::Conflict { .. }) => {
                let there = match read_piece(&config.store, *archive, *branch, start).await {
                    Ok(there) => there,
                    Err(ReadError::Object(error)) => return Err(error.into()),
                    Err(error) => return Err(ArchiveRoundError::Store(error.into_log_error(*branch).to_string())),
                };
                let ours = Piece::decode(*archive, *branch, start, bytes).expect("this process has encoded the piece");
                let common = there.chunks.len().min(ours.chunks.len());
                if there.chunks[..common] != ours.chunks[..common] {
                    return Err(ArchiveRoundError::Store(format!(
                        "WAL archive file {key:?} differs from the log node's WAL"
                    )));
                }
                Ok(there.end_lsn())
            }
            Err(SwapError::Doubtful { reason, .. }) => Err(ArchiveRoundError::Store(reason)),
            Err(SwapError::Object(error)) => Err(error.into()),
        }
    }
}
