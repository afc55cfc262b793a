//! An image: a recovery point with a manifest for every shard, none of which reaches past the point.
//!
//! The manifests in a store may be ahead of the point or behind it. Records beyond the point are hidden, as they are from a branch.
//! A split that the point does not know is adopted. A shard without a manifest gets the one that a page server would give it.

mod known;
mod leave_out;
mod shards;

use std::collections::{BTreeMap, BTreeSet};

use alluvium_directory::Snapshot;
use alluvium_directory::branch_history::BranchHistory;
use alluvium_directory::record::{BranchRecord, MAIN_BRANCH, MAIN_NAME};
use alluvium_layers::layer::{LayerId, shard_prefix};
use alluvium_layers::manifest::{Found, Head, Manifest, ReadError, StoredManifest, manifest_key};
use alluvium_logstore::archive::RecoveryPoint;
use alluvium_objects::{ObjectStore, RetryPolicy, SwapError};
use alluvium_pageserver::consumer_name;
use alluvium_pageserver::shard::owner::{ManifestOwner, WriterIdentity};
use alluvium_storage::layout::ShardLayout;
use alluvium_storage::{BranchId, Generation, Lsn, ShardId};
use uuid::Uuid;

pub(crate) use self::known::KnownBranches;
use self::known::{BranchState, StoredManifests};
pub(crate) use self::leave_out::label_of;
use self::leave_out::without_pages;
use crate::error::BackupError;
use crate::memory_metadata::MemoryMetadata;
use crate::salvage::LostBranches;

/// The maximum number of attempts to change a manifest while a page server is still changing it.
const SWAPS: usize = 32;

/// A recovery point together with a manifest for every shard. No manifest reaches past the point.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Image {
    /// The recovery point. Its branch directory has the shard layouts of the manifests, and no placements.
    pub(crate) point: RecoveryPoint,
    /// The manifests, ordered by branch and shard.
    pub(crate) manifests: Vec<Manifest>,
}

/// The result of reading the manifests for a recovery point.
pub(crate) struct Captured {
    pub(crate) image: Image,
    /// The LSN that the layers of a branch had reached, if that lies beyond the point.
    pub(crate) ahead: BTreeMap<BranchId, Lsn>,
    /// The branches whose manifests are unusable. They have no pages in the image, and the caller must leave them out or fail.
    pub(crate) lost: LostBranches,
}

/// The log that shards need beyond their layers: for each stream, its consumers and their positions.
pub(crate) type Consumers = BTreeMap<BranchId, BTreeMap<String, Lsn>>;

/// The purpose for which manifests are read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reading {
    Backup,
    /// The plan of a restore.
    Plan,
    /// The manifests are read for a restore, which fences each manifest's owner with this generation.
    Fence(Generation),
}

pub(crate) fn key_of(branch: BranchId, shard: ShardId) -> String {
    manifest_key(&shard_prefix(branch, shard))
}

/// The LSN of the first byte of a branch's own stream.
pub(crate) fn begin_of(record: &BranchRecord) -> Lsn {
    record.parent.map_or(Lsn::ZERO, |(_, branch_lsn)| branch_lsn)
}

impl Image {
    /// Reads the manifests of `store` for `point`. `trusted`: for some streams, a position before the end beyond which layers are
    /// hidden, too. With `fence` each manifest is taken from its owner for that generation as it is read.
    pub(crate) async fn capture(
        store: &ObjectStore,
        point: &RecoveryPoint,
        trusted: &BTreeMap<BranchId, Lsn>,
        fence: Option<Generation>,
    ) -> Result<Captured, BackupError> {
        let reading = fence.map_or(Reading::Plan, Reading::Fence);
        Image::capture_as(store, point, trusted, reading, &mut KnownBranches::default()).await
    }

    /// Reads the manifests of `store` for `point`, like [`Image::capture`], for the purpose that `reading` gives. A
    /// backup reads only what has changed since earlier calls with the same `known`.
    pub(crate) async fn capture_as(
        store: &ObjectStore,
        point: &RecoveryPoint,
        trusted: &BTreeMap<BranchId, Lsn>,
        reading: Reading,
        known: &mut KnownBranches,
    ) -> Result<Captured, BackupError> {
        let (metadata, directory) = MemoryMetadata::of(point.state.clone());
        let mut snapshot = directory.load().await?;
        if snapshot.branches.is_empty() {
            // A recovery point can precede the first page server's record of main.
            let main = BranchRecord::new(MAIN_BRANCH, MAIN_NAME, ShardLayout::SINGLE);
            directory.change_branch(MAIN_BRANCH, &|_| Ok(Some(main.clone()))).await?;
            snapshot = directory.load().await?;
        }
        known.begin_image(&snapshot);
        let parents: BTreeSet<BranchId> =
            snapshot.branches.values().filter_map(|record| Some(record.parent?.0)).collect();
        let scratch = ObjectStore::memory(RetryPolicy::none());
        let mut layouts = BTreeMap::new();
        let mut manifests = Vec::new();
        let mut ahead = BTreeMap::new();
        let mut lost = LostBranches::new();
        // Parents have lower numbers than their children.
        for (&branch, record) in snapshot.branches.iter() {
            // It has neither manifests nor log of its own. Its layers are named by its descendants.
            if record.retired && !record.deleting {
                directory.change_branch(branch, &|found| Ok(found.map(|found| unplaced(found, record.layout)))).await?;
                continue;
            }
            let Some(history) = history_if_kept(&snapshot, record) else {
                let swept = |found| BranchRecord { deleting: true, swept: true, ..unplaced(found, record.layout) };
                directory.change_branch(branch, &|found| Ok(found.map(swept))).await?;
                continue;
            };
            let inherited = record.parent.and_then(|(parent, _)| layouts.get(&parent).copied());
            let least = inherited.filter(|layout: &ShardLayout| layout.is_split_of(record.layout));
            let least = least.unwrap_or(record.layout);
            let position = trusted.get(&branch).copied().unwrap_or(point.state.end(branch));
            let lsn = position.advance(begin_of(record).0);
            let state = BranchState::of(point.lineage, &snapshot, &history, least, lsn);
            if let Some(reused) = known.reusable(point, &history, &state) {
                let layout = reused.first().expect("a branch has a shard").layout;
                // A child without manifests of its own begins with these.
                for manifest in reused.iter().filter(|_| parents.contains(&branch)) {
                    scratch.put(&key_of(branch, manifest.shard), manifest.encode()).await?;
                }
                manifests.extend_from_slice(reused);
                layouts.insert(branch, layout);
                directory.change_branch(branch, &|found| Ok(found.map(|found| unplaced(found, layout)))).await?;
                continue;
            }
            let read = |shard| read_shard(store, &known.stored, branch, shard, point.lineage.timeline, reading);
            let rewind = async {
                let (layout, found) = shards::read_shards(least, read).await?;
                let rewound = rewind_branch(&scratch, &history, layout, &found, lsn).await?;
                Ok((layout, found, rewound))
            };
            let layout = match rewind.await {
                Ok((layout, found, rewound)) => {
                    match found.iter().map(|manifest| manifest.durable_lsn).max().filter(|reached| *reached > lsn) {
                        Some(reached) => drop(ahead.insert(branch, reached)),
                        None => known.note(&history, state, &rewound),
                    }
                    known.stored.extend(found.into_iter().map(|manifest| ((branch, manifest.shard), manifest)));
                    manifests.extend(rewound);
                    layout
                }
                Err(BackupError::Damaged(reason)) => {
                    for shard in least.ids() {
                        let empty = without_pages(Manifest::empty(branch, shard, least), lsn);
                        // With this horizon, a child without manifests of its own is lost too, instead of being empty.
                        scratch
                            .put(&key_of(branch, shard), Manifest { horizon: Lsn::MAX, ..empty.clone() }.encode())
                            .await?;
                        manifests.push(empty);
                    }
                    lost.insert(branch, reason);
                    least
                }
                Err(error) => return Err(error),
            };
            layouts.insert(branch, layout);
            directory.change_branch(branch, &|found| Ok(found.map(|found| unplaced(found, layout)))).await?;
        }
        protect_shared_layers(&mut manifests);
        let image = Image { point: RecoveryPoint { state: metadata.state(), ..point.clone() }, manifests };
        Ok(Captured { image, ahead, lost })
    }

    /// Returns the image's branch directory.
    pub(crate) async fn snapshot(&self) -> Result<Snapshot, BackupError> {
        Ok(MemoryMetadata::of(self.point.state.clone()).1.load().await?)
    }

    /// Keys and sizes of all layers. Those that compaction will replace soonest come last.
    pub(crate) fn layers(&self) -> Vec<&alluvium_layers::layer::LayerDescriptor> {
        let layers = self.manifests.iter().flat_map(|manifest| &manifest.layers);
        let sorted: BTreeMap<_, _> = layers.map(|layer| ((layer.end_lsn, layer.id()), layer)).collect();
        sorted.into_values().collect()
    }

    /// The log that the shards need. Every branch of the image has an entry.
    pub(crate) async fn consumers(&self) -> Result<Consumers, BackupError> {
        let snapshot = self.snapshot().await?;
        let mut consumers = Consumers::new();
        for Manifest { branch, shard, durable_lsn, .. } in &self.manifests {
            let history = snapshot.branch_history(*branch);
            let history = history.ok_or_else(|| BackupError::damaged(&key_of(*branch, *shard), "it has no branch"))?;
            let untils = history.ancestors().iter().map(|(_, until)| *until).chain([Lsn::MAX]);
            for ((stream, begin), until) in history.begins().into_iter().zip(untils) {
                let from = begin.max(*durable_lsn);
                if from < until {
                    let position = Lsn(from.since(begin));
                    consumers.entry(stream).or_default().insert(consumer_name(stream, *branch, *shard), position);
                }
            }
        }
        Ok(consumers)
    }

    /// The parts of the streams that are not in layers yet: stream, first position and end.
    pub(crate) async fn tails(&self) -> Result<Vec<(BranchId, Lsn, Lsn)>, BackupError> {
        let tail = |(stream, consumers): (BranchId, BTreeMap<String, Lsn>)| {
            let end = self.point.state.end(stream);
            (stream, consumers.into_values().fold(end, Lsn::min), end)
        };
        Ok(self.consumers().await?.into_iter().map(tail).collect())
    }
}

/// Returns a manifest as of `lsn` for each shard of a branch, of which the store has those in `found`. `scratch` has the manifests of
/// the branch's ancestors, and gets those of the branch.
async fn rewind_branch(
    scratch: &ObjectStore,
    history: &BranchHistory,
    layout: ShardLayout,
    found: &[Manifest],
    lsn: Lsn,
) -> Result<Vec<Manifest>, BackupError> {
    let branch = history.branch();
    for manifest in found {
        let key = key_of(branch, manifest.shard);
        let rewound = manifest.rewound(lsn).ok_or_else(|| {
            let horizon = manifest.horizon;
            BackupError::Damaged(format!(
                "cannot recover to LSN {lsn}, where the remaining WAL ends: object {key:?} keeps no history before {horizon}"
            ))
        })?;
        scratch.put(&key, Manifest { generation: Generation(0), ..rewound }.encode()).await?;
    }
    let mut manifests = Vec::new();
    for shard in layout.ids() {
        let writer = WriterIdentity { id: Uuid::nil(), first_generation: Generation(0) };
        let owner = ManifestOwner::attach(scratch, None, history, shard, layout, writer).await.map_err(|error| {
            BackupError::Damaged(format!("object {:?} is missing or invalid: {error}", key_of(branch, shard)))
        })?;
        manifests.push(owner.manifest().await);
    }
    Ok(manifests)
}

/// Returns the history of a branch that can still be served, or `None` if the branch's deletion is final.
fn history_if_kept(snapshot: &Snapshot, record: &BranchRecord) -> Option<BranchHistory> {
    let history = snapshot.branch_history(record.branch)?;
    let is_swept = |branch: &BranchId| snapshot.branches.get(branch).is_none_or(|record| record.swept);
    let is_wanted = !record.deleting || (!record.retired && !snapshot.descendants(record.branch).is_empty());
    (is_wanted && !history.begins().iter().any(|(branch, _)| is_swept(branch))).then_some(history)
}

fn unplaced(record: BranchRecord, layout: ShardLayout) -> BranchRecord {
    BranchRecord { layout, placements: layout.ids().map(|_| Default::default()).collect(), ..record }
}

async fn read_shard(
    store: &ObjectStore,
    known: &StoredManifests,
    branch: BranchId,
    shard: ShardId,
    timeline: u32,
    reading: Reading,
) -> Result<Option<Manifest>, BackupError> {
    let key = key_of(branch, shard);
    let mut stored = StoredManifest::new(store, branch, shard);
    for _ in 0..SWAPS {
        // A backup fails without a manifest that the point needs. A restore must not take the shard for an empty one.
        let found = if reading != Reading::Backup {
            stored.read_or_recover().await
        } else {
            stored.read(known.get(&(branch, shard))).await
        };
        let found = found.map_err(|error| match error {
            ReadError::Object(error) => error.into(),
            ReadError::Manifest(error) => BackupError::damaged(&key, error),
        });
        let Some(Found { manifest, object, damage, .. }) = found? else { return Ok(None) };
        if (manifest.branch, manifest.shard) != (branch, shard) {
            return Err(BackupError::damaged(&key, "it is the file list (manifest) of another shard"));
        }
        // Left by a cluster that an earlier restore has fenced.
        if manifest.generation.timeline() < timeline {
            return damage
                .filter(|_| object.is_some())
                .map_or(Ok(None), |error| Err(BackupError::damaged(&key, error)));
        }
        let Reading::Fence(generation) = reading else { return Ok(Some(manifest)) };
        refuse_later(&key, &manifest, generation)?;
        let fenced = Manifest { generation, writer: Uuid::nil(), ..manifest.successor() };
        match store.swap(&key, object.as_ref(), fenced.encode_head()).await {
            Ok(object) => {
                stored.keep_version(&fenced, &object.bytes).await?;
                return Ok(Some(fenced));
            }
            Err(SwapError::Conflict { .. }) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Err(BackupError::Unavailable(format!("object {key:?} keeps changing: another process is writing it")))
}

/// Replaces a shard's manifest, whatever an earlier timeline has stored there.
pub(crate) async fn write_manifest(
    store: &ObjectStore,
    manifest: &Manifest,
    generation: Generation,
) -> Result<(), BackupError> {
    let key = key_of(manifest.branch, manifest.shard);
    let mut stored = StoredManifest::new(store, manifest.branch, manifest.shard);
    let mut object = store.read_versioned(&key).await?;
    for _ in 0..SWAPS {
        let before = object.as_ref().and_then(|object| Head::decode(&object.bytes).ok()).map(|head| head.manifest);
        before.iter().try_for_each(|before| refuse_later(&key, before, generation))?;
        let change = before.map_or(0, |before| before.change + 1);
        let ours = Manifest { generation, change, writer: Uuid::nil(), ..manifest.clone() };
        match store.swap(&key, object.as_ref(), ours.encode()).await {
            Ok(object) => return Ok(stored.keep_version(&ours, &object.bytes).await.map(drop)?),
            Err(SwapError::Conflict { current, .. }) => object = current,
            Err(error) => return Err(error.into()),
        }
    }
    Err(BackupError::Unavailable(format!("object {key:?} keeps changing: another process is writing it")))
}

fn refuse_later(key: &str, found: &Manifest, generation: Generation) -> Result<(), BackupError> {
    if found.generation > generation {
        let timeline = found.generation.timeline();
        return Err(BackupError::Refused(format!("object {key:?} belongs to another restore, of timeline {timeline}")));
    }
    Ok(())
}

/// Protects the layers of a shard that only other shards refer to. A page server deletes the layers of its shard that
/// its manifest does not mention. These layers are therefore listed as garbage, which is kept while it is referenced.
fn protect_shared_layers(manifests: &mut [Manifest]) {
    let mut named = BTreeMap::<(BranchId, ShardId), BTreeSet<LayerId>>::new();
    for layer in manifests.iter().flat_map(|manifest| &manifest.layers) {
        named.entry((layer.branch, layer.shard)).or_default().insert(layer.id());
    }
    for manifest in manifests {
        let Some(own) = named.get(&(manifest.branch, manifest.shard)) else { continue };
        let live: BTreeSet<LayerId> = manifest.layers.iter().map(|layer| layer.id()).collect();
        let own = own.difference(&live);
        let garbage: BTreeSet<_> = own.map(|id| id.2).chain(manifest.garbage.iter().copied()).collect();
        manifest.garbage = garbage.into_iter().collect();
    }
}
