//! The records that the log's archive keeps in the metadata map. `logstore/src/archive/mod.rs` describes the archive itself.

mod notes;
mod range;

use alluvium_storage::{BranchId, Epoch, Lsn};
pub use notes::{
    ArchiveLagRecord, LATE_KEY, LINEAGE_KEY, Lineage, POINT_KEY, RecoveryPointRecord, decode_end, encode_end, end_key,
    recoverable_end, recoverable_ends,
};
pub use range::{ArchiveId, ArchivedRange, archived_range, archived_ranges};

use crate::client::{LogClient, LogError, MetadataClient};

/// The archive's name among the consumers of a branch.
pub const ARCHIVE_CONSUMER: &str = "archive";
/// Metadata key that exists while the log is archived: names the archive.
pub const ARCHIVE_KEY: &str = "log/archive";
/// The prefix of the metadata keys that record the archived range of each branch.
pub const RANGE_PREFIX: &str = "log/archive/";
/// The distance between the fixed cuts, at which every piece ends. It is part of the archive's format.
pub const CUT_BYTES: u64 = 4 << 20;
/// The number by which a restore advances the epochs for each new timeline. The old cluster used far fewer after its last
/// recovery point.
pub const SKIPPED_EPOCHS: u64 = 1_000_000;

/// Returns the metadata key that holds a branch's archived LSN range.
pub fn range_key(branch: BranchId) -> String {
    format!("{RANGE_PREFIX}{:016x}", branch.0)
}

/// Whether the holder of `epoch` is the first primary of its branch, or the first one since a restore: it has replaced no other.
/// A restore leaves each branch at a multiple of the epochs that it skips.
pub fn is_first_epoch(epoch: Epoch) -> bool {
    epoch.0 % SKIPPED_EPOCHS == 1
}

/// Abandons the archive, so that it no longer holds back the trimming of the log. Its objects are kept. No node may
/// still be archiving, or that node starts a new archive.
pub async fn give_up(log: &dyn LogClient, metadata: &dyn MetadataClient) -> Result<(), LogError> {
    // The ranges last: a repetition finds them again. `ARCHIVE_KEY` is a prefix of all keys.
    if let Some(noted) = metadata.get(ARCHIVE_KEY).await? {
        metadata.compare_and_swap(ARCHIVE_KEY, Some(noted.version), None).await?;
    }
    for found in archived_ranges(&metadata.list(RANGE_PREFIX).await?) {
        let (branch, _, version) = found.map_err(|error| LogError::Corrupt { reason: error.to_string() })?;
        log.report_consumer(branch, ARCHIVE_CONSUMER, Lsn::MAX).await?;
        metadata.compare_and_swap(&range_key(branch), Some(version), None).await?;
    }
    Ok(())
}
