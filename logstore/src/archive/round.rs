//! The error of an archiver's round, and the cutting of the log into pieces.

use std::ops::Range;

use alluvium_storage::object::ObjectError;
use alluvium_storage::{BranchId, Lsn};
use futures::StreamExt;
use futures::stream::BoxStream;

use super::{ArchiveConfig, Piece};
use crate::client::{LogChunk, LogError};

/// Charged for a group beside its bytes, so that tiny ones do not make a piece with millions of them.
const GROUP_OVERHEAD_BYTES: usize = 64;

/// Why a round ended early.
#[derive(Debug, thiserror::Error)]
pub enum ArchiveRoundError {
    /// The log does not answer or this node does not lead any more: the next round will see.
    #[error("{0}")]
    Log(LogError),
    /// The object store does not do its work, or holds what it should not.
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

impl From<crate::wire::Malformed> for ArchiveRoundError {
    fn from(error: crate::wire::Malformed) -> ArchiveRoundError {
        ArchiveRoundError::Store(error.to_string())
    }
}

/// Takes the groups of one piece from a subscription that stands at the start of `wanted`, whose end is that of a group.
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
        chunks.push(chunk);
    }
    if chunks.is_empty() {
        return Err(LogError::Unavailable { reason: "the log has stopped".to_owned() });
    }
    let piece = Piece { branch, chunks };
    assert_eq!(piece.start_lsn(), wanted.start, "archive files must be contiguous");
    Ok(piece)
}
