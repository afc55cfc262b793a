//! The check of one piece of the archive, with its repair from the log or from a copy.

use alluvium_logstore_api::archive::{ARCHIVE_CONSUMER, ArchivedRange, archived_range, range_key};
use alluvium_logstore_api::client::{LogClient, LogError, MetadataClient};
use alluvium_objects::ObjectStore;
use alluvium_storage::object::finding::{ALTERED, MISSING, Outcome};
use alluvium_storage::object::{Finding, ObjectError};
use alluvium_storage::{BranchId, Lsn};

use super::reader::{ReadError, listed_after, read_piece};
use super::{Piece, piece_key, request_repair};

const LASTING: &str = "a disaster recovery and new backups need it until page servers have stored its commits. Keep the log's disks until then";
const UNNEEDED: &str = "page servers have stored its commits, so no recovery needs it and nothing is to be done";

/// The result of [`check_piece`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PieceCheck {
    /// The start of the next piece.
    pub next: Lsn,
    /// The piece's damage.
    pub finding: Option<Finding>,
}

fn unavailable(error: ObjectError) -> LogError {
    LogError::Unavailable { reason: format!("cannot read the WAL archive: {error}") }
}

async fn current_range(metadata: &dyn MetadataClient, branch: BranchId) -> Result<Option<ArchivedRange>, LogError> {
    archived_range(&metadata.list(&range_key(branch)).await?)
}

/// Checks the piece that starts at `from`, or the first one if the archive begins later. `None` at the end of the archive.
///
/// A damaged piece is written again by the log's leader, or else taken from the first of `copies` that has it. These are stores,
/// each with the prefix of its keys.
pub async fn check_piece(
    log: &dyn LogClient,
    metadata: &dyn MetadataClient,
    store: &ObjectStore,
    branch: BranchId,
    from: Lsn,
    copies: &[(&ObjectStore, &str)],
) -> Result<Option<PieceCheck>, LogError> {
    let Some(range) = current_range(metadata, branch).await? else { return Ok(None) };
    let start = from.max(range.begin);
    if start >= range.end {
        return Ok(None);
    }
    let fault = match read_piece(store, range.archive, branch, start).await {
        Ok(piece) => return Ok(Some(PieceCheck { next: piece.end_lsn(), finding: None })),
        Err(ReadError::Object(error)) => return Err(unavailable(error)),
        Err(ReadError::Missing(_)) => MISSING,
        Err(ReadError::Damaged(_)) => ALTERED,
    };
    // The retention shortens the range before it deletes a piece, and a dropped branch loses its stream first.
    let now = current_range(metadata, branch).await?;
    let status = log.status(branch).await?;
    let Some(now) = now.filter(|now| now.archive == range.archive && status.durable_lsn > start) else {
        return Ok(None);
    };
    if now.begin > start {
        return Ok(Some(PieceCheck { next: now.begin, finding: None }));
    }
    let key = piece_key(range.archive, branch, start);
    let checked = |next, outcome, remedy| {
        Ok(Some(PieceCheck { next, finding: Some(Finding::new(outcome, &key, fault, remedy)) }))
    };
    request_repair(metadata, branch, start).await?;
    if let Ok(piece) = read_piece(store, range.archive, branch, start).await {
        return checked(piece.end_lsn(), Outcome::Repaired, "it was rewritten from the log");
    }
    for (place, prefix) in copies {
        if let Ok(bytes) = place.get(&format!("{prefix}{key}")).await
            && let Ok(piece) = Piece::decode(range.archive, branch, start, bytes.clone())
        {
            store.put(&key, bytes).await.map_err(unavailable)?;
            return checked(piece.end_lsn(), Outcome::Repaired, "it was rewritten from an intact copy");
        }
    }
    let next = listed_after(store, branch, &range, start).await.map_err(unavailable)?.unwrap_or(range.end);
    let readers = status.consumers.iter().filter(|(name, _)| name != ARCHIVE_CONSUMER);
    match readers.map(|(_, position)| *position).min() {
        Some(stored) if stored >= next => checked(next, Outcome::Unneeded, UNNEEDED),
        _ => checked(next, Outcome::Lasting, LASTING),
    }
}
