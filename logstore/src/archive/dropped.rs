//! Deletion of the archive of branches whose streams were dropped.
//!
//! No restore needs it: page servers drop a stream only once the newest recovery point has the branch as deleted.

use alluvium_logstore_api::archive::{ArchiveId, range_key};
use alluvium_logstore_api::client::MetadataClient;
use alluvium_storage::BranchId;
use futures::future::try_join_all;

use super::round::ArchiveRoundError;
use super::{ArchiveConfig, branch_folder};
use crate::client::local::LocalClient;

/// The number of archive objects that one call deletes concurrently. The archiver's next pass waits for these
/// deletions.
const PIECES_AT_ONCE: usize = 64;

/// Deletes some archive pieces of a dropped branch. After the last piece, it also deletes the branch's range record,
/// which must have `version`.
pub(super) async fn delete_dropped(
    log: &LocalClient,
    config: &ArchiveConfig,
    archive: ArchiveId,
    branch: BranchId,
    version: u64,
) -> Result<(), ArchiveRoundError> {
    let keys = config.store.list(&branch_folder(archive, branch)).await?;
    try_join_all(keys.iter().take(PIECES_AT_ONCE).map(|key| config.store.delete(key))).await?;
    if keys.len() <= PIECES_AT_ONCE {
        log.compare_and_swap(&range_key(branch), Some(version), None).await?;
    }
    Ok(())
}
