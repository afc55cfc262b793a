//! The first half of verifying a backup: every object is read and compared with its descriptor.

use std::collections::HashSet;

use alluvium_logstore::archive::RecoveryObject;
use alluvium_objects::ObjectStore;
use alluvium_objects::rotation::Rotation;
use alluvium_storage::object::ObjectError;
use futures::future::BoxFuture;

use crate::ancestry::refuse_other_history;
use crate::catalog::{BackupStore, MORE_SUSPECTS};
use crate::copy::{COPIES, Progress, concurrently};
use crate::descriptor::{Descriptor, StoredObject};
use crate::error::BackupError;
use crate::image::label_of;
use crate::layers::find_fault;
use crate::record::BackupRecord;
use crate::salvage::DamagedObjects;

/// The maximum number of damaged objects that an error names.
const MAX_NAMED: usize = 20;

/// Reads all objects that a restore of a backup needs, by default of the newest. The error names those that are missing or damaged, and the
/// catalog records them for later restores. Beside continuous backups the caller needs a [`crate::Lease`].
pub fn verify_objects<'a>(
    backups: &'a BackupStore,
    id: Option<u64>,
    progress: &'a Progress,
) -> BoxFuture<'a, Result<BackupRecord, BackupError>> {
    Box::pin(verify_due_objects(backups, id, Rotation::ALL, 0, progress))
}

/// Verifies like [`verify_objects`], but reads only some objects. These are the ones that are due in `rotation`, that were copied after
/// the backup `verified`, or that were found damaged before.
pub(crate) async fn verify_due_objects(
    backups: &BackupStore,
    id: Option<u64>,
    rotation: Rotation,
    verified: u64,
    progress: &Progress,
) -> Result<BackupRecord, BackupError> {
    let (record, descriptor) = backups.open(id, false).await?;
    let suspects = backups.suspects().await?;
    let is_due = |object: &StoredObject| {
        rotation.includes(&object.key) || object.first_backup > verified || is_suspect(&suspects, object)
    };
    progress.expect(descriptor.objects.iter().filter(|object| is_due(object)).map(|object| object.size_bytes).sum());
    let mut damaged = find_damage(backups, &descriptor, is_due, progress).await?;
    let mut remark = String::new();
    if !damaged.is_empty()
        && let Err(error) = backups.add_suspects(&damaged.keys().cloned().collect::<Vec<_>>()).await
    {
        remark = format!(" (not recorded, so a restore without --verify will not notice: {error})");
    }
    let stored: HashSet<&str> = descriptor.objects.iter().map(|object| object.key.as_str()).collect();
    for key in descriptor.image.layers().iter().map(|layer| layer.key()).filter(|key| !stored.contains(key.as_str())) {
        damaged.insert(key.clone(), format!("object {key:?} was lost before the backup"));
    }
    if damaged.is_empty() {
        let Some((_, name)) = descriptor.record.missing_branches.first() else { return Ok(record) };
        let id = record.id;
        return Err(BackupError::Damaged(format!(
            "backup {id} lacks branch {name}, which was damaged before the backup"
        )));
    }
    let named = damaged.values().take(MAX_NAMED).map(String::as_str).collect::<Vec<_>>().join("; ");
    let extent = describe_extent(&descriptor, &damaged).await?;
    let count = damaged.len();
    let objects = record.objects;
    Err(BackupError::Damaged(format!("backup {} {extent} ({count} of {objects} objects): {named}{remark}", record.id)))
}

/// Says which branches a restore cannot give back completely.
async fn describe_extent(descriptor: &Descriptor, damaged: &DamagedObjects) -> Result<String, BackupError> {
    let snapshot = descriptor.image.snapshot().await?;
    let mut branches = descriptor.image.users_of(|key| damaged.contains_key(key));
    for object in descriptor.objects.iter().filter(|object| damaged.contains_key(&object.key)) {
        branches.extend(object.piece.map(|(stream, ..)| alluvium_storage::BranchId(stream)));
    }
    let names: Vec<String> = branches.iter().filter_map(|branch| snapshot.branches.get(branch)).map(label_of).collect();
    Ok(format!(
        "cannot be restored completely, because of damage in branch {}",
        names[..names.len().min(MAX_NAMED)].join(", ")
    ))
}

/// Replaces missing or differing objects of the log archive with their intact copies from the newest backup, and
/// returns their keys. Archive objects are immutable, and each key identifies its archive.
pub async fn repair_archive(archive: &ObjectStore, backups: &BackupStore) -> Result<Vec<String>, BackupError> {
    let Some((found, _)) = RecoveryObject::read(archive).await? else { return Ok(Vec::new()) };
    refuse_other_history(archive, backups).await?;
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

/// Returns whether a verification has found an object damaged. With [`MORE_SUSPECTS`], every object may be.
pub(crate) fn is_suspect(suspects: &[String], object: &StoredObject) -> bool {
    suspects.iter().any(|suspect| *suspect == object.key || suspect == MORE_SUSPECTS)
}

/// Reads the chosen objects, and returns those that are missing or damaged.
pub(crate) async fn find_damage(
    backups: &BackupStore,
    descriptor: &Descriptor,
    is_chosen: impl Fn(&StoredObject) -> bool,
    progress: &Progress,
) -> Result<DamagedObjects, BackupError> {
    let mut checks = Vec::new();
    // Earlier pieces are only for a regional standby.
    let tails = descriptor.image.tails().await?;
    let is_needed =
        |(stream, _, end): (u64, u64, u64)| tails.iter().any(|(of, from, _)| of.0 == stream && from.0 < end);
    for object in &descriptor.objects {
        // A layer that was damaged when it was copied has no checksum of the backup, so it is inspected below.
        if object.is_damaged || !is_chosen(object) || !object.piece.is_none_or(is_needed) {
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
    let mut damaged: DamagedObjects = concurrently(COPIES, checks).await?.into_iter().flatten().collect();
    damaged.extend(find_copied_damage(backups, descriptor).await?);
    Ok(damaged)
}

/// Returns the layers that were damaged when they were copied, unless a later backup has replaced their copies.
async fn find_copied_damage(backups: &BackupStore, descriptor: &Descriptor) -> Result<DamagedObjects, BackupError> {
    let doubtful: HashSet<&str> =
        descriptor.objects.iter().filter(|object| object.is_damaged).map(|object| object.key.as_str()).collect();
    let mut damaged = DamagedObjects::new();
    if doubtful.is_empty() {
        return Ok(damaged);
    }
    for layer in descriptor.image.layers().into_iter().filter(|layer| doubtful.contains(layer.key().as_str())) {
        let key = layer.key();
        let reason = match find_fault(backups.objects(), layer).await {
            Ok(None) => continue,
            Ok(Some(fault)) => format!("object {key:?} was damaged before the backup: {fault}"),
            Err(BackupError::Damaged(reason)) => reason,
            Err(error) => return Err(error),
        };
        damaged.insert(key, reason);
    }
    Ok(damaged)
}
