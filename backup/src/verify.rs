//! The first half of verifying a backup: every object is read and compared with its descriptor.

use crate::catalog::{BackupRecord, BackupStore};
use crate::copy::{COPIES, Progress, concurrently};
use crate::error::BackupError;

/// Damaged objects that an error names.
const MAX_NAMED: usize = 20;

/// Reads all objects of a backup, by default the newest. The error names those that are missing or damaged.
pub async fn verify_objects(
    backups: &BackupStore,
    id: Option<u64>,
    progress: &Progress,
) -> Result<BackupRecord, BackupError> {
    let (record, descriptor) = backups.open(id, false).await?;
    progress.expect(record.size_bytes);
    let mut checks = Vec::new();
    for object in &descriptor.objects {
        checks.push(async move {
            let (expected, store) = (object.expected(), backups.objects());
            let read = match expected.copy(store, None, progress).await {
                Err(BackupError::Unavailable(reason)) => {
                    expected.find(store).await.and(Err(BackupError::Unavailable(reason)))
                }
                read => read,
            };
            match read {
                Ok(_) => Ok(None),
                Err(BackupError::Damaged(reason)) => Ok(Some(reason)),
                Err(error) => Err(error),
            }
        });
    }
    let damaged: Vec<String> = concurrently(COPIES, checks).await?.into_iter().flatten().collect();
    if damaged.is_empty() {
        return Ok(record);
    }
    let named = damaged[..damaged.len().min(MAX_NAMED)].join("; ");
    let (id, count, objects) = (record.id, damaged.len(), record.objects);
    Err(BackupError::Damaged(format!("backup {id} cannot be restored ({count} of {objects} objects): {named}")))
}
