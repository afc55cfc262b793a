//! The error of an archiver's round, and the cutting of the log into pieces.

use std::ops::Range;

use alluvium_logstore_api::client::{LogChunk, LogError};
use alluvium_storage::object::ObjectError;
use alluvium_storage::{BranchId, Lsn};
use futures::StreamExt;
use futures::stream::BoxStream;

use super::{ArchiveConfig, Piece};

/// The overhead charged for each group in addition to its bytes, so that a piece cannot hold millions of tiny groups.
const GROUP_OVERHEAD_BYTES: usize = 64;

/// The reason why an archiving pass ended early.
#[derive(Debug, thiserror::Error)]
pub enum ArchiveRoundError {
    /// The log does not respond, or this node is no longer the leader. The next round checks again.
    #[error("{0}")]
    Log(LogError),
    /// The object store has failed, or has unexpected contents.
    #[error("{0}")]
    Store(String),
    /// The node must stop: the store breaks its contract, or a restore has fenced this log.
    #[error("{0}")]
    Fatal(String),
}

impl From<LogError> for ArchiveRoundError {
    fn from(error: LogError) -> ArchiveRoundError {
        ArchiveRoundError::Log(error)
    }
}

impl From<ObjectError> for ArchiveRoundError {
    fn from(error: ObjectError) -> ArchiveRoundError {
        ArchiveRoundError::Store(error.to_string())
    }
}

impl From<alluvium_logstore_api::wire::Malformed> for ArchiveRoundError {
    fn from(error: alluvium_logstore_api::wire::Malformed) -> ArchiveRoundError {
        ArchiveRoundError::Store(error.to_string())
    }
}

/// Returns whether a group reaches or crosses a multiple of [`ArchiveConfig::cut_bytes`], so that its piece must end with it.
pub(super) fn ends_at_fixed_cut(chunk: &LogChunk, config: &ArchiveConfig) -> bool {
    let end = chunk.start_lsn.advance(chunk.bytes.len() as u64);
    chunk.start_lsn.0 / config.cut_bytes < end.0 / config.cut_bytes
}

/// Reads the groups of one archive piece from a subscription that is positioned at the start of `wanted`. The piece ends at the
/// next fixed cut, or earlier if it is full or reaches the end of `wanted`.
pub(super) async fn next_piece(
    groups: &mut BoxStream<'static, Result<LogChunk, LogError>>,
    branch: BranchId,
    wanted: Range<Lsn>,
    config: &ArchiveConfig,
) -> Result<Piece, LogError> {
    let mut chunks = Vec::new();
    let mut bytes = 0;
    let mut position = wanted.start;
    while position < wanted.end && bytes < config.piece_bytes {
        let Some(chunk) = groups.next().await.transpose()? else { break };
        position = chunk.start_lsn.advance(chunk.bytes.len() as u64);
        bytes += chunk.bytes.len() + GROUP_OVERHEAD_BYTES;
        let is_last = ends_at_fixed_cut(&chunk, config);
        chunks.push(chunk);
        if is_last {
            break;
        }
    }
    if chunks.is_empty() {
        return Err(LogError::Unavailable { reason: "the log has stopped".to_owned() });
    }
    let piece = Piece { branch, chunks };
    assert_eq!(piece.start_lsn(), wanted.start, "archive files must be contiguous");
    Ok(piece)
}
