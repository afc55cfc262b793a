//! Reading a branch's stream back from the archive, piece by piece.

use alluvium_logstore_api::archive::{ArchiveId, ArchivedRange, archived_range, range_key};
use alluvium_logstore_api::client::{LogChunk, LogError, MetadataClient};
use alluvium_objects::ObjectStore;
use alluvium_storage::object::ObjectError;
use alluvium_storage::{BranchId, Lsn};

use super::{Piece, PieceReader, STRETCH_BITS, parse_piece_key, piece_key, stretch_folder};
use crate::client::local::LocalClient;

/// A reader of one branch's archived log.
pub(crate) struct ArchiveReader {
    pieces: PieceReader,
    log: LocalClient,
    branch: BranchId,
    /// The start LSN of the next piece, which is the end of the piece read last.
    next: Option<Lsn>,
}

impl ArchiveReader {
    pub(crate) fn new(store: ObjectStore, log: LocalClient, branch: BranchId) -> ArchiveReader {
        ArchiveReader { pieces: PieceReader::new(&store, branch), log, branch, next: None }
    }

    /// Whether the archive reaches back to `position`.
    pub(crate) async fn check(&self, position: Lsn) -> Result<(), LogError> {
        self.range(position).await.map(|_| ())
    }

    /// Reads the archive piece that contains `position`. Returns its groups, starting with the group that contains
    /// `position`. Further pieces that start before `until` are read ahead.
    pub(crate) async fn read(&mut self, position: Lsn, until: Lsn) -> Result<Vec<LogChunk>, LogError> {
        let mut range = self.range(position).await?;
        let mut hint = self.next;
        let piece = loop {
            match self.pieces.find(&range, position, hint, until).await {
                Err(ReadError::Missing(key)) => {
                    // What drops out of the archive is taken off the range before it is deleted.
                    let newest = self.newest_range(position).await?;
                    if newest == range && hint.is_none() {
                        break Err(ReadError::Missing(key));
                    }
                    range = newest;
                    hint = None;
                }
                found => break found,
            }
        };
        let piece = piece.map_err(|error| error.into_log_error(self.branch))?;
        metrics::counter!("alluvium_log_archive_read_pieces_total").increment(1);
        self.next = Some(piece.end_lsn());
        let ends_after = |chunk: &LogChunk| chunk.start_lsn.advance(chunk.bytes.len() as u64) > position;
        Ok(piece.chunks.into_iter().filter(ends_after).collect())
    }

    /// Returns the archived range from this node's applied state, if that state accounts for `position`. Trimmed log is
    /// always archived. But a node that has just restarted, or has started from a snapshot, may not have applied that
    /// update yet.
    async fn range(&self, position: Lsn) -> Result<ArchivedRange, LogError> {
        match self.log.archived(self.branch).await? {
            Some(range) if position < range.end => self.reaches(position, Some(range)),
            _ => self.newest_range(position).await,
        }
    }

    /// Returns the archived range as confirmed by a quorum. A lagging node cannot distinguish lost log from log that
    /// has expired or was never archived. Its reader is therefore redirected to the other nodes, where the leader can
    /// decide.
    async fn newest_range(&self, position: Lsn) -> Result<ArchivedRange, LogError> {
        let key = range_key(self.branch);
        let found = self.log.get(&key).await.map_err(|error| match error {
            LogError::NotLeader { .. } => LogError::Unavailable {
                reason: "only the leading log node can read old WAL from the archive".to_owned(),
            },
            error => error,
        })?;
        let found: Vec<_> = found.into_iter().map(|value| (key.clone(), value)).collect();
        self.reaches(position, archived_range(&found)?)
    }

    /// The range, if it holds `position`.
    fn reaches(&self, position: Lsn, range: Option<ArchivedRange>) -> Result<ArchivedRange, LogError> {
        let branch = self.branch;
        let first_lsn = self.log.first_lsn(branch);
        match range {
            Some(range) if range.begin <= position && position < range.end => Ok(range),
            Some(range) if range.end >= first_lsn && position < range.begin => {
                Err(LogError::Trimmed { branch, asked: position, first_lsn: range.begin.min(first_lsn) })
            }
            _ => Err(LogError::Trimmed { branch, asked: position, first_lsn }),
        }
    }
}

/// Why a piece could not be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The object is not there.
    #[error("object {0:?} of the WAL archive is missing")]
    Missing(String),
    /// The object store does not respond, or denies access.
    #[error(transparent)]
    Object(#[from] ObjectError),
    /// The archive object does not contain the expected part of the log.
    #[error("{0}")]
    Damaged(String),
}

impl ReadError {
    pub(super) fn into_log_error(self, branch: BranchId) -> LogError {
        match self {
            ReadError::Missing(key) => {
                LogError::Corrupt { reason: format!("the WAL archive of branch {branch} lacks {key:?}") }
            }
            ReadError::Damaged(reason) => LogError::Corrupt { reason },
            ReadError::Object(error) => {
                LogError::Unavailable { reason: format!("cannot read the WAL archive: {error}") }
            }
        }
    }
}

/// Reads the piece that starts at `start`.
pub(super) async fn read_piece(
    store: &ObjectStore,
    archive: ArchiveId,
    branch: BranchId,
    start: Lsn,
) -> Result<Piece, ReadError> {
    let key = piece_key(archive, branch, start);
    let bytes = match store.get(&key).await {
        Ok(bytes) => bytes,
        Err(ObjectError::NotFound { .. }) => return Err(ReadError::Missing(key)),
        Err(error) => return Err(ReadError::Object(error)),
    };
    Piece::decode(archive, branch, start, bytes)
        .map_err(|error| ReadError::Damaged(format!("object {key:?} of the WAL archive: {error}")))
}

/// Reads the archive object that contains `position`, which must lie in `range`. `hint` is an LSN at which an archive
/// object is known to start.
pub async fn find_piece(
    store: &ObjectStore,
    branch: BranchId,
    range: &ArchivedRange,
    position: Lsn,
    hint: Option<Lsn>,
) -> Result<Piece, ReadError> {
    walk_to(store, branch, range, position, hint).await.map_err(|(_, error)| error)
}

/// Reads the archive piece that contains `position`. An error includes the start LSN of the piece that could not be
/// read.
pub(super) async fn walk_to(
    store: &ObjectStore,
    branch: BranchId,
    range: &ArchivedRange,
    position: Lsn,
    hint: Option<Lsn>,
) -> Result<Piece, (Lsn, ReadError)> {
    let mut start = match hint.filter(|hint| *hint <= position && *hint >= range.begin) {
        Some(hint) => hint,
        None => listed_before(store, branch, range, position)
            .await
            .map_err(|error| (position, error))?
            .unwrap_or(range.begin),
    };
    // A listing that lags behind costs some more steps along the chain.
    loop {
        let piece = read_piece(store, range.archive, branch, start).await.map_err(|error| (start, error))?;
        if piece.end_lsn() > position {
            return Ok(piece);
        }
        start = piece.end_lsn();
    }
}

/// Finds the last listed piece that starts at or before `position`. This is only a shortcut, because a listing may omit
/// existing pieces.
async fn listed_before(
    store: &ObjectStore,
    branch: BranchId,
    range: &ArchivedRange,
    position: Lsn,
) -> Result<Option<Lsn>, ReadError> {
    let stretch = |lsn: Lsn| lsn.0 >> STRETCH_BITS;
    // Pieces are much shorter than a stretch: it or the one before holds a start.
    for stretch in (stretch(range.begin)..=stretch(position)).rev().take(2) {
        let folder = stretch_folder(range.archive, branch, stretch);
        let keys = store.list(&folder).await.map_err(ReadError::Object)?;
        let starts = keys.iter().filter_map(|key| parse_piece_key(key));
        if let Some(best) = starts.filter(|start| *start >= range.begin && *start <= position).max() {
            return Ok(Some(best));
        }
    }
    Ok(None)
}

/// Lists the archive to find the first object of `range` that starts after `start`.
pub(super) async fn listed_after(
    store: &ObjectStore,
    branch: BranchId,
    range: &ArchivedRange,
    start: Lsn,
) -> Result<Option<Lsn>, ObjectError> {
    for stretch in (start.0 >> STRETCH_BITS..=range.end.0 >> STRETCH_BITS).take(2) {
        let keys = store.list(&stretch_folder(range.archive, branch, stretch)).await?;
        let starts = keys.iter().filter_map(|key| parse_piece_key(key));
        if let Some(next) = starts.filter(|next| *next > start && *next <= range.end).min() {
            return Ok(Some(next));
        }
    }
    Ok(None)
}
