//! Why a shard's manifest cannot be used or changed, and the check of its timeline.

use alluvium_layers::manifest::{Found, Manifest, ManifestError, ReadError};
use alluvium_logstore_api::client::LogError;
use alluvium_storage::layout::ShardLayout;
use alluvium_storage::object::ObjectError;
use alluvium_storage::{BranchId, Generation, Lsn, ShardId};
use uuid::Uuid;

/// Why a manifest was not changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OwnerError {
    /// Stop: another page server owns the shard now.
    #[error("storage shard was taken over by another page server process ({writer}, generation {generation})")]
    Lost { generation: Generation, writer: Uuid },
    /// Stop: the manifest was deleted, perhaps with its branch. Otherwise the shard is attached again.
    #[error(
        "file list {key} is missing from the object store: reloading the storage shard from its newest saved version"
    )]
    Missing { key: String },
    /// Stop: the database was restored, and this server belongs to the cluster from before.
    #[error("the database was restored elsewhere as timeline {timeline}, so this cluster is fenced (cannot write)")]
    Fenced { timeline: u32 },
    /// The server stops, and it is not known whether the change was made.
    #[error("the update of a storage shard's file list (manifest) was cancelled")]
    Abandoned,
    /// The stored manifest is unusable. Report this to the operator.
    #[error(transparent)]
    Manifest(#[from] ManifestError),
    /// The manifest belongs to another shard.
    #[error("wrong file list (manifest) in the object store: it belongs to shard {shard} of branch {branch}")]
    Misplaced { branch: BranchId, shard: ShardId },
    /// The branch point lies before what its parent keeps.
    #[error("cannot start the branch at LSN {branch_lsn}: history before {horizon} is no longer kept")]
    BelowHorizon { branch_lsn: Lsn, horizon: Lsn },
    /// The stored shard layout is not the expected one, so pages would be looked up in the wrong shards. Report this to
    /// the operator.
    #[error("storage is divided into shards as {found:?}, but {expected:?} was expected")]
    Layout { found: ShardLayout, expected: ShardLayout },
    /// The log could not be compared with the layers, or lacks some of their commands. The inner error determines
    /// whether to retry or stop.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The object store failed while the shard was being taken over. Retry.
    #[error(transparent)]
    Object(#[from] ObjectError),
}

impl From<ReadError> for OwnerError {
    fn from(error: ReadError) -> OwnerError {
        match error {
            ReadError::Object(error) => error.into(),
            ReadError::Manifest(error) => error.into(),
        }
    }
}

/// A stored manifest for a server of the timeline that begins with the generation `first`.
///
/// A restore gives every shard a manifest of its timeline. One of an earlier timeline was written by a fenced server afterwards, for
/// a shard that did not exist, and counts as absent.
pub(crate) fn of_timeline(found: Option<Found>, first: Generation) -> Result<Option<Manifest>, OwnerError> {
    let Some(Found { manifest, object, damage, .. }) = found else { return Ok(None) };
    match (manifest.generation.timeline(), damage) {
        (timeline, _) if timeline > first.timeline() => Err(OwnerError::Fenced { timeline }),
        (timeline, _) if timeline == first.timeline() => Ok(Some(manifest)),
        // A version of an earlier timeline tells nothing about the damaged object.
        (_, Some(damage)) if object.is_some() => Err(damage.into()),
        _ => Ok(None),
    }
}
