//! The second half of a restore: an image becomes the state of a store, as a new timeline.
//!
//! Processes of the old cluster may still run. Every name that they could hand out again is left behind: the new timeline has its
//! own archive, identity, generations, epochs, metadata versions and branch numbers.

use std::time::Duration;

use alluvium_cluster::health::events::{self, Event};
use alluvium_directory::record::HorizonRecord;
use alluvium_logstore::archive::{
    LogState, PIECE_BYTES, Piece, RECOVERY_OBJECT, RecoveryObject, RecoveryPoint, Stage, piece_key,
};
use alluvium_logstore::state_machine::BranchState;
use alluvium_logstore_api::archive::{
    ARCHIVE_CONSUMER, ARCHIVE_KEY, ArchiveId, ArchivedRange, LINEAGE_KEY, Lineage, SKIPPED_EPOCHS, range_key,
};
use alluvium_logstore_api::time::WallTime;
use alluvium_objects::{ObjectStore, SwapError, Transfers, Versioned};
use alluvium_pageserver::cluster::store_identity::{IDENTITY_OBJECT, SUPERSEDED, first_unused_number, identity_key};
use alluvium_storage::{BranchId, Epoch, Lsn};
use bytes::Bytes;
use uuid::Uuid;

use crate::Stores;
use crate::ancestry::note_ancestor;
use crate::copy::{SMALL_REQUESTS, concurrently};
use crate::error::BackupError;
use crate::image::{Image, write_manifest};
use crate::log_source::LogSource;
use crate::memory_metadata::MemoryMetadata;

/// The number by which Raft log indexes and branch numbers are advanced for each new timeline. The old cluster used far fewer
/// after its last recovery point.
const SKIPPED_ENTRIES: u64 = 1 << 36;
const SKIPPED_BRANCHES: u64 = 1_000;
/// A branch or restore point that has expired, or would within this time after a restore, loses its expiry.
const EXPIRY_MARGIN: Duration = Duration::from_secs(24 * 60 * 60);

/// The random values and the time of one attempt to restore. No two attempts may have the same values.
#[derive(Clone, Copy, Debug)]
pub struct Renewal {
    /// The identity that the new log and its store share.
    pub identity: Uuid,
    /// The ID of the new archive. It also identifies the new log if the restore comes from a backup.
    pub archive: u64,
    /// The caller's wall clock.
    pub now: WallTime,
}

pub(crate) fn superseded() -> BackupError {
    let reason = "another disaster recovery of this store has taken over, and the cluster starts when that one is complete. \
                  Do not repeat this command: it would fence that cluster";
    BackupError::Refused(reason.to_owned())
}

/// Writes `image` to `target`, which has its layers, as the timeline of `lineage`. `held` is the recovery object as this attempt
/// wrote it. Nothing can start from the store before the last step.
pub(crate) async fn install(
    target: &Stores,
    image: &Image,
    log: &LogSource,
    lineage: Lineage,
    renewal: Renewal,
    held: &Versioned,
) -> Result<(), BackupError> {
    let archive = ArchiveId(renewal.archive);
    target.archive.put(&alluvium_logstore::archive::identity_key(archive), archive.encode()).await?;
    let mut point = RecoveryPoint { lineage, time: image.point.time, ..RecoveryPoint::default() };
    for (stream, from, end) in image.tails().await? {
        point.ranges.insert(stream, copy_tail(log, stream, from, end, &target.archive, archive).await?);
    }
    let generation = lineage.first_generation();
    let writes = image.manifests.iter().map(|manifest| write_manifest(&target.objects, manifest, generation)).collect();
    concurrently(SMALL_REQUESTS, writes).await?;
    point.state = renewed_state(image, &point, renewal).await?;
    write_identity(target, renewal.identity, held).await?;
    let prepared = RecoveryObject { stage: Stage::Prepared, fence: lineage.timeline, point };
    match prepared.swap(&target.archive, Some(held)).await {
        Ok(_) => Ok(()),
        // The answer was lost, and a log node has taken the point already.
        Err(SwapError::Conflict { current: Some(current), .. })
            if RecoveryObject::decode(current.bytes.slice(..current.bytes.len() / 2))
                .is_ok_and(|found| found.point.lineage == lineage && found.fence == lineage.timeline) =>
        {
            Ok(())
        }
        Err(SwapError::Conflict { .. }) => Err(superseded()),
        Err(error) => Err(error.into()),
    }
}

/// Copies the log that is not in layers to the new archive. The old cluster may still add pieces to the old one.
async fn copy_tail(
    log: &LogSource,
    branch: BranchId,
    from: Lsn,
    end: Lsn,
    store: &ObjectStore,
    archive: ArchiveId,
) -> Result<ArchivedRange, BackupError> {
    let mut reader = log.read(branch, from, end);
    let mut range = ArchivedRange { archive, begin: end, end };
    let mut piece = Piece { branch, chunks: Vec::new() };
    let mut uploads: Transfers<()> = store.uploads();
    while let Some(chunks) = reader.next().await? {
        piece.chunks.extend(chunks);
        if piece.end_lsn() == end || piece.end_lsn().since(piece.start_lsn()) >= PIECE_BYTES as u64 {
            let key = piece_key(archive, branch, piece.start_lsn());
            let bytes = piece.encode(archive);
            while !uploads.has_room(bytes.len() as u64) {
                uploads.next().await.transpose()?;
            }
            let store = store.clone();
            uploads.start(bytes.len() as u64, async move { store.put(&key, bytes).await });
            range.begin = range.begin.min(piece.start_lsn());
            piece.chunks.clear();
        }
    }
    if !piece.chunks.is_empty() {
        let reason = format!("the archived WAL of branch {branch} does not end at {end}, as its recovery point says");
        return Err(BackupError::Damaged(reason));
    }
    while uploads.next().await.transpose()?.is_some() {}
    Ok(range)
}

/// Builds the initial state of the restored log. `point` supplies its lineage and its archived ranges.
async fn renewed_state(image: &Image, point: &RecoveryPoint, renewal: Renewal) -> Result<LogState, BackupError> {
    let before = &image.point.state;
    let timelines = u64::from(point.lineage.timeline.saturating_sub(image.point.lineage.timeline).max(1));
    let index = before.index + timelines * SKIPPED_ENTRIES;
    let mut state = LogState { index, metadata: before.metadata.clone(), ..LogState::default() };
    note_ancestor(&mut state, &image.point);
    for (stream, mut consumers) in image.consumers().await? {
        let BranchState { epoch, end_lsn, .. } = before.streams.get(&stream).cloned().unwrap_or_default();
        consumers.insert(ARCHIVE_CONSUMER.to_owned(), end_lsn);
        let epoch = Epoch((epoch.0 + timelines * SKIPPED_EPOCHS).next_multiple_of(SKIPPED_EPOCHS));
        state.streams.insert(stream, BranchState { epoch, end_lsn, consumers });
    }
    let (metadata, directory) = MemoryMetadata::of(state);
    metadata.set(LINEAGE_KEY, point.lineage.encode());
    metadata.set(ARCHIVE_KEY, ArchiveId(renewal.archive).encode());
    for (stream, range) in &point.ranges {
        metadata.set(&range_key(*stream), range.encode());
    }
    let next_branch = first_unused_number(&directory.load().await?) + timelines * SKIPPED_BRANCHES;
    directory.renew(&renewal.identity.to_string(), BranchId(next_branch)).await?;
    for manifest in &image.manifests {
        let horizon = HorizonRecord { generation: point.lineage.first_generation(), lsn: manifest.horizon };
        directory.change_horizon(manifest.branch, manifest.shard, &|_| Ok(Some(horizon))).await?;
    }
    alluvium_cluster::cancel_expiries(&*metadata, renewal.now.after(EXPIRY_MARGIN)).await.map_err(|error| {
        BackupError::Damaged(format!("cannot cancel the expiry of restored branches and restore points: {error}"))
    })?;
    let held = alluvium_cluster::hold_restored_history(&*metadata, &directory).await;
    held.map_err(|error| BackupError::Damaged(format!("cannot hold the history of restored branches: {error}")))?;
    let detached = alluvium_cluster::detach_stores(&*metadata, &point.lineage).await;
    detached.map_err(|error| BackupError::Damaged(format!("cannot make the named stores read-only: {error}")))?;
    let message = format!("the database was restored from its object store as timeline {}", point.lineage.timeline);
    events::record(&*metadata, renewal.now.to_unix_us(), Event::warning("cluster.restored", "cluster", message)).await;
    Ok(metadata.state())
}

/// Pairs the store with the new log. Page servers of the old one refuse the store from then on.
async fn write_identity(target: &Stores, identity: Uuid, held: &Versioned) -> Result<(), BackupError> {
    let bytes = Bytes::from(identity.to_string());
    let named = identity_key(&identity.to_string());
    let earlier = target.objects.list("identity").await?;
    target.objects.put(&named, bytes.clone()).await?;
    // In this order: a later restore changes the recovery object before it changes the identity.
    let before = target.objects.read_versioned(IDENTITY_OBJECT).await?;
    if target.archive.get(RECOVERY_OBJECT).await? != held.bytes {
        return Err(superseded());
    }
    for key in earlier.iter().filter(|key| **key != named && *key != IDENTITY_OBJECT && !key.ends_with(SUPERSEDED)) {
        target.objects.put(&format!("{key}{SUPERSEDED}"), Bytes::from_static(b"superseded")).await?;
    }
    target.objects.swap(IDENTITY_OBJECT, before.as_ref(), bytes).await?;
    Ok(())
}
