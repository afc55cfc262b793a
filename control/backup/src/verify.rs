//! The first half of verifying a backup: every object is read and compared with its descriptor.

use alluvium_logstore::archive::RecoveryObject;
use alluvium_storage::object::{ObjectError, ObjectStore};
use futures::future::BoxFuture;

use crate::catalog::{BackupStore, MORE_SUSPECTS};
use crate::copy::{COPIES, Progress, concurrently};
use crate::descriptor::Descriptor;
use crate::error::BackupError;
use crate::record::BackupRecord;

/// The maximum number of damaged objects that an error names.
const MAX_NAMED: usize = 20;

/// Reads all objects that a restore of a backup needs, by default of the newest. The error names those that are missing or damaged, and the
/// catalog records them for later restores. Beside continuous backups the caller needs a [`crate::Lease`].
pub fn verify_objects<'a>(
    backups: &'a BackupStore,
    id: Option<u64>,
    progress: &'a Progress,
) -> BoxFuture<'a, Result<BackupRecord, BackupError>> {
    Box::pin(async move {
        let (record, descriptor) = backups.open(id, false).await?;
        progress.expect(record.size_bytes);
        let (keys, mut reasons) = find_damage(backups, &descriptor, |_| true, progress).await?;
        if !keys.is_empty()
            && let Err(error) = backups.add_suspects(&keys).await
        {
            reasons[0] += &format!(" (not recorded, so a restore without --verify will not notice: {error})");
        }
        refuse_damage(&record, &reasons).map(|()| record)
    })
}

/// Reads all objects of a backup that is about to be restored. Writes nothing.
pub async fn verify_for_restore(backups: &BackupStore, id: u64, progress: &Progress) -> Result<(), BackupError> {
    let (record, descriptor) = backups.open(Some(id), true).await?;
    progress.expect(record.size_bytes);
    refuse_damage(&record, &find_damage(backups, &descriptor, |_| true, progress).await?.1)
}

/// Replaces missing or differing objects of the log archive with their intact copies from the newest backup, and
/// returns their keys. Archive objects are immutable, and each key identifies its archive.
pub async fn repair_archive(archive: &ObjectStore, backups: &BackupStore) -> Result<Vec<String>, BackupError> {
    let Some((found, _)) = RecoveryObject::read(archive).await? else { return Ok(Vec::new()) };
    let lease = backups.lease(None).await?;
    let id = lease.backup();
    lease.during(repair_pieces(archive, &found, backups, id)).await
}

async fn repair_pieces(
    archive: &ObjectStore,
    found: &RecoveryObject,
    backups: &BackupStore,
    id: u64,
) -> Result<Vec<String>, BackupError> {
    let (_, descriptor) = backups.open(Some(id), false).await?;
    let mut repaired = Vec::new();
    for object in descriptor.objects {
        let Some((stream, start, end)) = object.piece else { continue };
        let range = found.point.ranges.get(&alluvium_storage::BranchId(stream));
        let key = |archive| {
            alluvium_logstore::archive::piece_key(
                archive,
                alluvium_storage::BranchId(stream),
                alluvium_storage::Lsn(start),
            )
        };
        if !range.is_some_and(|range| range.begin.0 < end && key(range.archive) == object.key) {
            continue;
        }
        let is_sound = |bytes: &[u8]| bytes.len() as u64 == object.size_bytes && crc32fast::hash(bytes) == object.crc;
        match archive.get(&object.key).await {
            Ok(bytes) if is_sound(&bytes) => continue,
            Ok(_) | Err(ObjectError::NotFound { .. }) => {}
            Err(error) => return Err(error.into()),
        }
        let copy = backups.objects().get(&object.key).await?;
        if !is_sound(&copy) {
            return Err(BackupError::damaged(&object.key, "its copy in the backup fails its checksum, too"));
        }
        archive.put(&object.key, copy).await?;
        repaired.push(object.key);
    }
    Ok(repaired)
}

/// Reads those objects of a backup that a verification found damaged, and fails unless they have been repaired. With
/// [`MORE_SUSPECTS`] it reads all.
pub(crate) async fn verify_suspects(
    backups: &BackupStore,
    record: &BackupRecord,
    descriptor: &Descriptor,
) -> Result<(), BackupError> {
    let suspects = backups.suspects().await?;
    let is_suspect = |key: &String| suspects.iter().any(|suspect| suspect == key || suspect == MORE_SUSPECTS);
    refuse_damage(record, &find_damage(backups, descriptor, is_suspect, &Progress::default()).await?.1)
}

/// The keys of the chosen objects that are missing or damaged, and the reasons.
async fn find_damage(
    backups: &BackupStore,
    descriptor: &Descriptor,
    is_chosen: impl Fn(&String) -> bool,
    progress: &Progress,
) -> Result<(Vec<String>, Vec<String>), BackupError> {
    let mut checks = Vec::new();
    // Earlier pieces are only for a regional standby.
    let tails = descriptor.image.tails().await?;
    let is_needed =
        |(stream, _, end): (u64, u64, u64)| tails.iter().any(|(of, from, _)| of.0 == stream && from.0 < end);
    for object in &descriptor.objects {
        if !is_chosen(&object.key) || !object.piece.is_none_or(is_needed) {
            continue;
        }
        checks.push(async move {
            let expected = object.expected();
            let store = backups.objects();
            let read = match expected.copy(store, None, progress).await {
                Err(BackupError::Unavailable(reason)) => {
                    expected.find(store).await.and(Err(BackupError::Unavailable(reason)))
                }
                read => read,
            };
            match read {
                Ok(_) => Ok(None),
                Err(BackupError::Damaged(reason)) => Ok(Some((object.key.clone(), reason))),
                Err(error) => Err(error),
            }
        });
    }
    Ok(concurrently(COPIES, checks).await?.into_iter().flatten().unzip())
}

fn refuse_damage(record: &BackupRecord, damaged: &[String]) -> Result<(), BackupError> {
    if damaged.is_empty() {
        return Ok(());
    }
    let named = damaged[..damaged.len().min(MAX_NAMED)].join("; ");
    let id = record.id;
    let count = damaged.len();
    let objects = record.objects;
    Err(BackupError::Damaged(format!("backup {id} cannot be restored ({count} of {objects} objects): {named}")))
}
