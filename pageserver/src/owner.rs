//! Ownership of a shard: taking it over, and changing its manifest for as long as no other server has taken it.

use std::future::Future;

use storage::layer::shard_prefix;
use storage::layout::ShardLayout;
use storage::manifest::{Manifest, ManifestError, manifest_key};
use storage::object::{ObjectError, ObjectStore, SwapError, Versioned};
use storage::{BranchId, Generation, Lsn, ShardId};
use tokio::sync::Mutex;
use uuid::Uuid;

use crate::branch_history::{self, BranchHistory};

/// Why a manifest was not changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OwnerError {
    /// Stop: another page server owns the shard now.
    #[error("shard was taken over by generation {generation} of writer {writer}")]
    Lost { generation: Generation, writer: Uuid },
    /// Stop: the database was restored, and this server belongs to the cluster from before.
    #[error("the shard belongs to timeline {timeline}: the database was restored, and this cluster is fenced")]
    Fenced { timeline: u32 },
    /// The server stops, and it is not known whether the change was made.
    #[error("the manifest's change was given up")]
    Abandoned,
    /// Tell the operator: what is stored cannot be used.
    #[error(transparent)]
    Manifest(#[from] ManifestError),
    /// The manifest belongs to another shard.
    #[error("the manifest found belongs to shard {shard} of branch {branch}")]
    Misplaced { branch: BranchId, shard: ShardId },
    /// The branch point lies before what its parent keeps.
    #[error("the branch begins at {branch_lsn}, but history before {horizon} is no longer kept")]
    BelowHorizon { branch_lsn: Lsn, horizon: Lsn },
    /// Pages would be looked for where they are not: tell the operator.
    #[error("the shard has {found:?}, {expected:?} was expected")]
    Layout { found: ShardLayout, expected: ShardLayout },
    /// The object store failed while the shard was being taken over. Retry.
    #[error(transparent)]
    Object(#[from] ObjectError),
}

/// The right to change one shard's manifest.
#[derive(Debug)]
pub struct ManifestOwner {
    store: ObjectStore,
    key: String,
    current: Mutex<(Manifest, Versioned)>,
}

impl ManifestOwner {
    /// Takes a shard over from its previous owner; `layout` is what the branch is known to have, and `first` the lowest generation
    /// of the writer's timeline.
    pub async fn attach(
        store: &ObjectStore,
        branch_history: &BranchHistory,
        (shard, layout): (ShardId, ShardLayout),
        (writer, first): (Uuid, Generation),
    ) -> Result<ManifestOwner, OwnerError> {
        let branch = branch_history.branch();
        let key = manifest_key(&shard_prefix(branch, shard));
        loop {
            let found = store.read_versioned(&key).await?;
            let mut manifest = match of_timeline(found.as_ref(), first)? {
                Some(found) => split_in_place(store, found, layout).await?,
                None => match branch_history::origin((store, first), branch, shard, layout).await? {
                    Some(origin) => {
                        let heirs = layout.heirs(shard).into_iter().filter(|heir| *heir != shard);
                        split_off(store, &origin, heirs, layout).await?;
                        origin.split(shard, layout)
                    }
                    None => branch_history.initial_manifest((store, first), shard, layout).await?,
                },
            };
            if (manifest.branch, manifest.shard) != (branch, shard) {
                return Err(OwnerError::Misplaced { branch: manifest.branch, shard: manifest.shard });
            }
            if manifest.layout != layout {
                return Err(OwnerError::Layout { found: manifest.layout, expected: layout });
            }
            manifest.generation = manifest.generation.max(first);
            // A trial of ours whose answer was lost may have taken effect: taking over from oneself is harmless.
            let ours = manifest.taken_over(writer);
            match store.swap(&key, found.as_ref(), ours.encode()).await {
                Ok(version) => {
                    let current = Mutex::new((ours, version));
                    return Ok(ManifestOwner { store: store.clone(), key, current });
                }
                // Another server was faster; each round has a winner, so this ends.
                Err(SwapError::Conflict { .. }) => {}
                Err(SwapError::Doubtful { key, reason }) => {
                    return Err(ObjectError::Transient { key, reason }.into());
                }
                Err(SwapError::Object(error)) => return Err(error.into()),
            }
        }
    }

    /// The manifest as last written.
    pub async fn manifest(&self) -> Manifest {
        self.current.lock().await.0.clone()
    }

    /// Whether the shard is still ours, according to what is stored now.
    pub async fn is_current(&self) -> Result<bool, OwnerError> {
        let (generation, writer) = {
            let current = self.current.lock().await;
            (current.0.generation, current.0.writer)
        };
        let Some(found) = self.store.read_versioned(&self.key).await? else { return Ok(false) };
        let found = Manifest::decode(&found.bytes)?;
        Ok((found.generation, found.writer) == (generation, writer))
    }

    /// Changes the manifest. Returns only once the change is in or the shard is lost: as long as the outcome of a write
    /// is in doubt, no other change may be based on the old manifest. `pause` is called with the reason before each
    /// further trial.
    pub async fn update<P: Future<Output = bool>>(
        &self,
        change: impl FnOnce(&mut Manifest),
        mut pause: impl FnMut(String) -> P,
        show: impl FnOnce(&Manifest),
    ) -> Result<Manifest, OwnerError> {
        let mut current = self.current.lock().await;
        let mut next = current.0.successor();
        change(&mut next);
        let bytes = next.encode();
        loop {
            match self.store.swap(&self.key, Some(&current.1), bytes.clone()).await {
                Ok(version) => {
                    show(&next);
                    *current = (next.clone(), version);
                    return Ok(next);
                }
                Err(SwapError::Conflict { current: found, .. }) => {
                    let found = found.map(|found| Manifest::decode(&found.bytes)).transpose()?;
                    let found = found.unwrap_or_else(|| Manifest::empty(next.branch, next.shard, next.layout));
                    return Err(OwnerError::Lost { generation: found.generation, writer: found.writer });
                }
                // Giving up leaves `current` behind what may be stored. That happens only when the server stops; the next
                // one reads what is stored.
                Err(error) => {
                    if !pause(error.to_string()).await {
                        return Err(OwnerError::Abandoned);
                    }
                }
            }
        }
    }
}

/// A stored manifest for a server of the timeline that begins with the generation `first`.
///
/// A restore gives every shard a manifest of its timeline. One of an earlier timeline was written by a fenced server afterwards, for
/// a shard that did not exist, and counts as absent.
pub(crate) fn of_timeline(found: Option<&Versioned>, first: Generation) -> Result<Option<Manifest>, OwnerError> {
    let Some(found) = found else { return Ok(None) };
    let manifest = Manifest::decode(&found.bytes)?;
    match manifest.generation.timeline() {
        timeline if timeline > first.timeline() => Err(OwnerError::Fenced { timeline }),
        timeline => Ok((timeline == first.timeline()).then_some(manifest)),
    }
}

/// A manifest from before a split as that of the shard that keeps its number.
async fn split_in_place(store: &ObjectStore, manifest: Manifest, layout: ShardLayout) -> Result<Manifest, OwnerError> {
    if !layout.is_split_of(manifest.layout) {
        return Ok(manifest);
    }
    let from_here = |shard: &ShardId| layout.origins(*shard).contains(&(manifest.shard, manifest.layout));
    split_off(store, &manifest, layout.ids().filter(from_here), layout).await?;
    Ok(Manifest { layout, ..manifest })
}

/// Gives shards that come from one that is about to take a new layout their manifests, before it has its own, and the last of them
/// first, as some may come from others: so a manifest with a layout means that all shards exist that come from this one under it.
async fn split_off(
    store: &ObjectStore,
    manifest: &Manifest,
    shards: impl DoubleEndedIterator<Item = ShardId>,
    layout: ShardLayout,
) -> Result<(), OwnerError> {
    for shard in shards.rev() {
        let key = manifest_key(&shard_prefix(manifest.branch, shard));
        let first = Generation::first_of(manifest.generation.timeline(), 0);
        let bytes = Manifest { generation: first, ..manifest.split(shard, layout) }.encode();
        let mut expected = None;
        loop {
            match store.swap(&key, expected.as_ref(), bytes.clone()).await {
                Ok(_) => break,
                // It has one already, perhaps with changes since.
                Err(SwapError::Conflict { current, .. })
                    if current.is_none() || of_timeline(current.as_ref(), first)?.is_some() =>
                {
                    break;
                }
                Err(SwapError::Conflict { current, .. }) => expected = current,
                Err(SwapError::Doubtful { key, reason }) => return Err(ObjectError::Transient { key, reason }.into()),
                Err(SwapError::Object(error)) => return Err(error.into()),
            }
        }
    }
    Ok(())
}
