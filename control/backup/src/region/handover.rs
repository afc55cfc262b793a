//! The proof that a store of backups has the last commit of its database: the object `backup/handover`.
//!
//! A switchover writes it once its stop of writes is final. The promotion that follows may be run by another command, much later. It finds
//! the object, and lets replication slots, subscriptions and jobs go on in the new region.

use alluvium_cluster::origin::{Origin, restore_of};
use alluvium_logstore::archive::RecoveryPoint;
use alluvium_logstore_api::archive::Lineage;
use alluvium_objects::ObjectStore;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::descriptor::{frame, sound_copy, unframe};
use crate::error::BackupError;
use crate::memory_metadata::MemoryMetadata;

const HANDOVER: &str = "backup/handover";

/// The first recovery point that has the last commit.
#[derive(Serialize, Deserialize)]
struct Handover {
    log: u64,
    restore: (u32, u64),
    index: u64,
}

/// Records that no commit will ever follow `point`.
pub(super) async fn record(backups: &ObjectStore, point: &RecoveryPoint) -> Result<(), BackupError> {
    let handover = Handover { log: point.lineage.log, restore: restore_of(&point.lineage), index: point.state.index };
    let json = Bytes::from(serde_json::to_vec(&handover).expect("numbers are JSON"));
    Ok(backups.put(HANDOVER, frame(HANDOVER, [json]).repeat(2).into()).await?)
}

/// Whether `point` is known to have the last commit of its database.
pub(crate) async fn is_last(backups: &ObjectStore, point: &RecoveryPoint) -> Result<bool, BackupError> {
    let Some(found) = backups.read_versioned(HANDOVER).await? else { return Ok(false) };
    let parts = unframe(HANDOVER, sound_copy(HANDOVER, &found.bytes)?)?;
    let handover: Handover = serde_json::from_slice(parts.first().map_or(&[][..], |part| &part[..]))
        .map_err(|error| BackupError::damaged(HANDOVER, error))?;
    let is_same_log = handover.log == point.lineage.log && handover.restore == restore_of(&point.lineage);
    Ok(is_same_log && point.state.index >= handover.index)
}

/// Changes the initial state of the timeline `next`, so that the replication slots, subscriptions and jobs of `point`
/// continue in it.
pub(crate) async fn continue_flows(point: &mut RecoveryPoint, next: &Lineage) -> Result<(), BackupError> {
    let (metadata, directory) = MemoryMetadata::of(point.state.clone());
    Origin::pass_on(&*metadata, &directory, &point.lineage, next)
        .await
        .map_err(|error| BackupError::Damaged(format!("cannot pass on the identity of the database: {error}")))?;
    point.state = metadata.state();
    Ok(())
}
