//! Repair of a damaged piece from the log, which keeps every group until page servers have stored it.
//!
//! A backup or a scrubber that meets damage writes the stream and the position to the metadata map. The leader's next round writes the piece again
//! and removes the request. The archive is not read without a request, which would double its traffic.

use std::time::Duration;

use alluvium_logstore_api::archive::ArchivedRange;
use alluvium_logstore_api::client::{LogError, MetadataClient, SwapOutcome};
use alluvium_logstore_api::wire::{get_u64, put_u64};
use alluvium_storage::{BranchId, Lsn};

use super::reader::{ReadError, listed_after, walk_to};
use super::round::{ArchiveRoundError, next_piece};
use super::{ArchiveConfig, piece_key};
use crate::client::local::LocalClient;

/// The metadata key of the repair request. Its value is a branch and a position (each a `u64`), or [`CHECK`].
const REQUEST_KEY: &str = "log/repair";
const CHECK: &[u8] = b"check";
const POLL: Duration = Duration::from_millis(100);
const POLLS: u32 = 100;

/// Asks the log's leader to write the piece that holds `position` again if it is damaged or missing, and waits up to 10 s for that.
/// One request is served at a time, and others wait for their turn. The caller reads the piece again to learn the outcome.
pub async fn request_repair(metadata: &dyn MetadataClient, branch: BranchId, position: Lsn) -> Result<(), LogError> {
    let mut request = Vec::new();
    [branch.0, position.0].into_iter().for_each(|number| put_u64(&mut request, number));
    send(metadata, request).await
}

/// Asks the leader to read the archive's identity and recovery point, and waits up to 10 s until it has taken the request. Its next
/// rounds repair and report their damage.
pub async fn request_check(metadata: &dyn MetadataClient) -> Result<(), LogError> {
    send(metadata, CHECK.to_vec()).await
}

async fn send(metadata: &dyn MetadataClient, request: Vec<u8>) -> Result<(), LogError> {
    let mut is_sent = false;
    for _ in 0..POLLS {
        if !is_sent {
            let outcome = metadata.compare_and_swap(REQUEST_KEY, None, Some(request.clone().into())).await?;
            is_sent = matches!(outcome, SwapOutcome::Swapped { .. });
        }
        tokio::time::sleep(POLL).await;
        if is_sent && metadata.get(REQUEST_KEY).await?.is_none_or(|found| found.bytes != request) {
            break;
        }
    }
    Ok(())
}

/// Serves the pending repair request, if any. The request is removed even after a failure, so that it does not block
/// later rounds. Returns true for a request from [`request_check`], which the caller must handle.
pub(super) async fn serve_request(
    log: &LocalClient,
    config: &ArchiveConfig,
    range_of: impl Fn(BranchId) -> Option<ArchivedRange>,
) -> Result<bool, ArchiveRoundError> {
    let Some(mut request) = log.get(REQUEST_KEY).await? else { return Ok(false) };
    let is_check = request.bytes == CHECK;
    let mut number = || get_u64(&mut request.bytes, "repair request");
    let outcome = match (number().map(BranchId), number().map(Lsn)) {
        _ if is_check => Ok(()),
        (Ok(branch), Ok(position)) => {
            match range_of(branch).filter(|range| (range.begin..range.end).contains(&position)) {
                Some(range) => repair(log, config, branch, range, position).await,
                None => Ok(()),
            }
        }
        (Err(error), _) | (_, Err(error)) => Err(error.into()),
    };
    log.compare_and_swap(REQUEST_KEY, Some(request.version), None).await?;
    outcome.map(|()| is_check)
}

async fn repair(
    log: &LocalClient,
    config: &ArchiveConfig,
    branch: BranchId,
    range: ArchivedRange,
    position: Lsn,
) -> Result<(), ArchiveRoundError> {
    let (mut start, damage) = match walk_to(&config.store, branch, &range, position, None).await {
        Ok(_) => return Ok(()),
        Err((_, ReadError::Object(error))) => return Err(error.into()),
        Err(damaged) => damaged,
    };
    if start < log.first_lsn(branch) {
        tracing::warn!(%damage, "cannot repair a WAL archive file: the log nodes no longer have that WAL");
        return Ok(());
    }
    // Any later piece will do, so a listing that lacks some only makes more work.
    let end = listed_after(&config.store, branch, &range, start).await?.unwrap_or(range.end);
    let mut groups = log.subscribe_to_log(branch, start)?;
    while start < end {
        let piece = next_piece(&mut groups, branch, start..end, config).await?;
        config.store.put(&piece_key(range.archive, branch, start), piece.encode(range.archive)).await?;
        start = piece.end_lsn();
    }
    tracing::warn!(%damage, "repaired a WAL archive file from the log node's copy");
    Ok(())
}
