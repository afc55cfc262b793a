//! Manifests in the object store, and the kept versions that stand in for a damaged one.
//!
//! After each change of a manifest, and before acting on it, the writer stores the same head as one of [`KEPT_VERSIONS`] objects,
//! in rotation. So the newest kept version is either the manifest, or the one before a change that has had no effect yet.

use alluvium_objects::{ObjectStore, SwapError, Versioned};
use alluvium_storage::object::finding::{ALTERED, MISSING};
use alluvium_storage::object::{Finding, ObjectError};
use alluvium_storage::{BranchId, ShardId};
use bytes::Bytes;
use futures::future::try_join_all;
use futures::{StreamExt, TryStreamExt, stream};

use super::head::checked_part;
use super::{Head, Manifest, ManifestError, manifest_key};
use crate::layer::shard_prefix;

/// Versions of a manifest that are kept beside it, the current one included.
pub const KEPT_VERSIONS: usize = 4;
/// The number of manifest parts that are read concurrently.
const PARTS_AT_ONCE: usize = 16;
/// The maximum number of attempts to read a manifest while its owner keeps replacing its parts.
const READ_ATTEMPTS: usize = 4;

/// Why a manifest cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// The object store failed. Retry.
    #[error(transparent)]
    Object(#[from] ObjectError),
    /// Tell the operator: neither the manifest nor a kept version can be used.
    #[error(transparent)]
    Manifest(#[from] ManifestError),
}

/// A manifest as it was read.
#[derive(Clone, Debug)]
pub struct Found {
    pub manifest: Manifest,
    /// The manifest's object, for compare-and-swap. `None` if the object is missing.
    pub object: Option<Versioned>,
    /// The corruption of the manifest's object, if the manifest was read from a retained version instead.
    pub damage: Option<ManifestError>,
    /// A part was read from its second object, because the first is damaged or missing.
    pub has_damaged_part: bool,
}

/// The objects of one shard's manifest.
#[derive(Debug)]
pub struct StoredManifest {
    store: ObjectStore,
    key: String,
    /// The backup versions of the manifest, as last seen.
    versions: [Option<Versioned>; KEPT_VERSIONS],
    /// The fault of each retained version that was found corrupt and has not been replaced yet.
    faults: [Option<&'static str>; KEPT_VERSIONS],
}

fn slot_of(change: u64) -> usize {
    (change % KEPT_VERSIONS as u64) as usize
}

fn age(head: &Head) -> impl Ord + use<> {
    (head.manifest.generation, head.manifest.change)
}

impl StoredManifest {
    /// Creates a handle for a shard's manifest, without sending a request.
    pub fn new(store: &ObjectStore, branch: BranchId, shard: ShardId) -> StoredManifest {
        let key = manifest_key(&shard_prefix(branch, shard));
        StoredManifest { store: store.clone(), key, versions: Default::default(), faults: Default::default() }
    }

    /// Key of the manifest's object.
    pub fn key(&self) -> &str {
        &self.key
    }

    fn version_key(&self, slot: usize) -> String {
        format!("{}-versions/{slot}", self.key)
    }

    /// The manifest, or its newest kept version if it is damaged. Parts that `known` has are not read again.
    pub async fn read(&self, known: Option<&Manifest>) -> Result<Option<Found>, ReadError> {
        let mut object = self.store.read_versioned(&self.key).await?;
        for _ in 0..READ_ATTEMPTS {
            let Some(found) = object else { return Ok(None) };
            let (head, damage) = match Head::decode(&found.bytes) {
                Ok(head) => (head, None),
                Err(damage @ ManifestError::Damaged(_)) => {
                    (self.newest_version().await?.ok_or_else(|| damage.clone())?, Some(damage))
                }
                Err(error) => return Err(error.into()),
            };
            let missing = match self.complete(head, known).await {
                Err(ReadError::Object(ObjectError::NotFound { key, .. })) => key,
                outcome => return Ok(Some(Found { object: Some(found), damage, ..outcome? })),
            };
            object = self.store.read_versioned(&self.key).await?;
            if object.as_ref() == Some(&found) {
                return Err(
                    ManifestError::Damaged(format!("its part {missing} is missing, and has no intact copy")).into()
                );
            }
        }
        Err(ObjectError::Transient { key: self.key.clone(), reason: "its parts keep changing".to_owned() }.into())
    }

    /// Reads the manifest like [`StoredManifest::read`], but also falls back to the newest retained version if the
    /// object is missing. Intended for callers that treat a shard without a manifest as empty.
    pub async fn read_or_recover(&self) -> Result<Option<Found>, ReadError> {
        if let Some(found) = self.read(None).await? {
            return Ok(Some(found));
        }
        let Some(head) = self.newest_version().await? else { return Ok(None) };
        // The shard may have been attached between the two reads.
        if let Some(found) = self.read(None).await? {
            return Ok(Some(found));
        }
        let damage = Some(ManifestError::Damaged(MISSING.to_owned()));
        Ok(Some(Found { damage, ..self.complete(head, None).await? }))
    }

    async fn complete(&self, head: Head, known: Option<&Manifest>) -> Result<Found, ReadError> {
        let reads: Vec<_> = head.missing_parts(known).into_iter().map(|keys| self.read_part(keys)).collect();
        let parts: Vec<_> = stream::iter(reads).buffered(PARTS_AT_ONCE).try_collect().await?;
        let has_damaged_part = parts.iter().any(|(_, is_second)| *is_second);
        let objects: Vec<_> = parts.into_iter().map(|(object, _)| object).collect();
        Ok(Found { manifest: head.complete(known, &objects)?, object: None, damage: None, has_damaged_part })
    }

    /// Reads one of the two copies of a manifest part. Also returns whether the second copy was used.
    async fn read_part(&self, [first, second]: [String; 2]) -> Result<(Bytes, bool), ObjectError> {
        match self.store.get(&first).await {
            Ok(object) if checked_part(&first, &object).is_some() => Ok((object, false)),
            Ok(_) | Err(ObjectError::NotFound { .. }) => Ok((self.store.get(&second).await?, true)),
            Err(error) => Err(error),
        }
    }

    async fn read_version(&self, slot: usize) -> Result<Option<Versioned>, ObjectError> {
        self.store.read_versioned(&self.version_key(slot)).await
    }

    /// The head of the newest kept version; `None` if there is none.
    ///
    /// # Errors
    /// [`ManifestError::Damaged`] if the newest one may be among those that are damaged. An older one must not stand in: the log
    /// after it may have been trimmed.
    pub async fn newest_version(&self) -> Result<Option<Head>, ReadError> {
        let objects = try_join_all((0..KEPT_VERSIONS).map(|slot| self.read_version(slot))).await?;
        let heads: Vec<_> = objects.iter().map(|object| Some(Head::decode(&object.as_ref()?.bytes))).collect();
        let newest = heads.iter().flatten().flatten().max_by_key(|head| age(head));
        let is_damaged = |slot: usize| matches!(heads[slot], Some(Err(_)));
        let is_in_doubt = match newest {
            Some(newest) => is_damaged(slot_of(newest.manifest.change + 1)),
            None => (0..KEPT_VERSIONS).any(is_damaged),
        };
        if is_in_doubt {
            return Err(ManifestError::Damaged("it and its newest kept version are unreadable".to_owned()).into());
        }
        Ok(newest.cloned())
    }

    /// Reads the backup versions of the manifest, and returns whether one is corrupt or has disappeared since it was
    /// last seen. The next [`KEPT_VERSIONS`] changes replace them all.
    pub async fn has_damaged_version(&mut self) -> Result<bool, ObjectError> {
        let objects = try_join_all((0..KEPT_VERSIONS).map(|slot| self.read_version(slot))).await?;
        objects.into_iter().enumerate().for_each(|(slot, object)| self.note_version(slot, object));
        Ok(self.faults.iter().any(Option::is_some))
    }

    fn note_version(&mut self, slot: usize, object: Option<Versioned>) {
        self.faults[slot] = match &object {
            Some(object) => matches!(Head::decode(&object.bytes), Err(ManifestError::Damaged(_))).then_some(ALTERED),
            None => self.versions[slot].as_ref().map(|_| MISSING).or(self.faults[slot]),
        };
        self.versions[slot] = object;
    }

    /// Stores a retained version of the manifest, whose object now holds `head`. A superseded writer does not overwrite
    /// newer versions. Returns a finding if the replaced version was damaged.
    pub async fn keep_version(&mut self, manifest: &Manifest, head: &Bytes) -> Result<Option<Finding>, SwapError> {
        let slot = slot_of(manifest.change);
        let key = self.version_key(slot);
        let is_older =
            |found: &Head| (found.manifest.generation, found.manifest.change) < (manifest.generation, manifest.change);
        loop {
            let expected = self.versions[slot].as_ref();
            if expected.is_some_and(|found| Head::decode(&found.bytes).is_ok_and(|found| !is_older(&found))) {
                return Ok(None);
            }
            match self.store.swap(&key, expected, head.clone()).await {
                Ok(written) => {
                    self.versions[slot] = Some(written);
                    let repaired = |fault| Finding::repaired(&key, fault, "a newer version has replaced it");
                    return Ok(self.faults[slot].take().map(repaired));
                }
                // Each round has a winner, whose version is newer than the one before, so this ends.
                Err(SwapError::Conflict { current, .. }) => self.note_version(slot, current),
                Err(error) => return Err(error),
            }
        }
    }
}
