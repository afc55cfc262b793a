//! Ownership of a shard: taking it over, and changing its manifest for as long as no other server has taken it.

use std::future::Future;

use alluvium_directory::branch_history::BranchHistory;
use alluvium_layers::layer::shard_prefix;
use alluvium_layers::manifest::{Head, Manifest, ManifestError, StoredManifest};
use alluvium_logstore_api::client::{LogClient, LogError};
use alluvium_objects::{ObjectStore, SwapError, Versioned};
use alluvium_storage::layout::ShardLayout;
use alluvium_storage::object::finding::{ALTERED, MISSING};
use alluvium_storage::object::{Finding, ObjectError};
use alluvium_storage::{BranchId, Generation, LayerName, ShardId};
use bytes::Bytes;
use tokio::sync::Mutex;
use uuid::Uuid;

use crate::shard::error::{OwnerError, of_timeline};
use crate::shard::initial_manifest::{initial_manifest, origin};

/// The number of generations that an owner skips when it starts from a retained version of the manifest. The unreadable
/// manifest may come from a later attempt to attach.
const SKIPPED_GENERATIONS: u64 = 16;
/// The lower bound of the sequence numbers of manifest parts. The sequence numbers of layers never reach it.
pub const FIRST_PART: u64 = 1 << 63;
/// The maximum number of repairs that wait to be reported. Further repairs are made but not reported.
pub(crate) const MAX_UNREPORTED: usize = 16;
const REWRITTEN: &str = "its page server has rewritten it";

/// The identity under which an owner writes a shard's manifests.
#[derive(Clone, Copy)]
pub struct WriterIdentity {
    /// The id that tells this writer from all others.
    pub id: Uuid,
    /// The lowest generation of the writer's timeline.
    pub first_generation: Generation,
}

/// The right to change one shard's manifest.
#[derive(Debug)]
pub struct ManifestOwner {
    store: ObjectStore,
    /// A separate handle for reading the manifest, so that reads do not wait for an update.
    reader: StoredManifest,
    generation: Generation,
    writer: Uuid,
    current: Mutex<Current>,
    /// Damage that was repaired and not reported yet.
    repaired: parking_lot::Mutex<Vec<Finding>>,
}

#[derive(Debug)]
struct Current {
    manifest: Manifest,
    object: Versioned,
    stored: StoredManifest,
    next_part: u64,
    /// An update has begun and not succeeded, so the stored manifest may be newer than `manifest`.
    is_in_doubt: bool,
}

/// Returns the sequence number of an owner's first layer, which is below 2⁶¹. A store that was put back from a copy gives out
/// generations again. Backups and caches know objects by name, so the names also depend on the random id of the `writer`.
pub(super) fn first_sequence(writer: Uuid) -> u64 {
    let (random, ..) = writer.as_fields();
    u64::from(random) << 29
}

fn transient(error: SwapError) -> OwnerError {
    match error {
        SwapError::Doubtful { key, reason } => ObjectError::Transient { key, reason }.into(),
        SwapError::Conflict { key, .. } => ObjectError::Transient { key, reason: "it has changed".to_owned() }.into(),
        SwapError::Object(error) => error.into(),
    }
}

impl ManifestOwner {
    /// Takes a shard over from its previous owner; `layout` is what the branch is known to have.
    /// Nothing is written if `log` lacks commands of the layers.
    pub async fn attach(
        store: &ObjectStore,
        log: Option<&dyn LogClient>,
        branch_history: &BranchHistory,
        shard: ShardId,
        layout: ShardLayout,
        writer: WriterIdentity,
    ) -> Result<ManifestOwner, OwnerError> {
        let WriterIdentity { id: writer, first_generation: first } = writer;
        let branch = branch_history.branch();
        let mut stored = StoredManifest::new(store, branch, shard);
        let checked = |manifest: Manifest| async move {
            match log {
                Some(log) => check_log_position(log, &manifest).await.map(|()| manifest),
                None => Ok(manifest),
            }
        };
        loop {
            let found = stored.read_or_recover().await?;
            if found.is_none() && has_layers(store, branch, shard, first).await? {
                // Unless another server has attached it meanwhile. Beginning empty would have these layers deleted as strays.
                if stored.read_or_recover().await?.is_some() {
                    continue;
                }
                let reason = "it and its kept versions are missing, though the shard has layers: put it back, or restore a backup";
                return Err(ManifestError::Damaged(reason.to_owned()).into());
            }
            let has_damaged_part = found.as_ref().is_some_and(|found| found.has_damaged_part);
            let (object, damage) =
                found.as_ref().map_or((None, None), |found| (found.object.clone(), found.damage.clone()));
            let mut manifest = match of_timeline(found, first)? {
                // The shard has had an owner: this is a restart, a move or a takeover.
                Some(found) => split_in_place(store, checked(found).await?, layout).await?,
                None => match origin((store, first), branch, shard, layout).await? {
                    // The shard results from a split, and the shard that it comes from has not been split yet.
                    Some(origin) => {
                        let origin = checked(origin).await?;
                        let heirs = layout.heirs(shard).into_iter().filter(|heir| *heir != shard);
                        split_off(store, &origin, heirs, layout).await?;
                        origin.split(shard, layout)
                    }
                    // The branch is new.
                    None => checked(initial_manifest(branch_history, (store, first), shard, layout).await?).await?,
                },
            };
            if (manifest.branch, manifest.shard) != (branch, shard) {
                // The manifest of another shard was copied to this key.
                return Err(OwnerError::Misplaced { branch: manifest.branch, shard: manifest.shard });
            }
            if manifest.layout != layout {
                // The branch has been split again since this server read the directory.
                return Err(OwnerError::Layout { found: manifest.layout, expected: layout });
            }
            manifest.generation = manifest.generation.max(first);
            if damage.is_some() {
                // The manifest is a kept version, and the damaged head may have had a higher generation.
                manifest.generation.0 += SKIPPED_GENERATIONS;
                manifest.change += SKIPPED_GENERATIONS;
            }
            // A trial of ours whose answer was lost may have taken effect: taking over from oneself is harmless.
            let manifest = manifest.taken_over(writer);
            let object = match store.swap(stored.key(), object.as_ref(), manifest.encode_head()).await {
                Ok(object) => object,
                // Another server was faster; each round has a winner, so this ends.
                Err(SwapError::Conflict { .. }) => continue,
                Err(error) => return Err(transient(error)),
            };
            let replaced = stored.keep_version(&manifest, &object.bytes).await.map_err(transient)?;
            let next_part = FIRST_PART + first_sequence(writer);
            let owner = ManifestOwner {
                store: store.clone(),
                reader: StoredManifest::new(store, branch, shard),
                generation: manifest.generation,
                writer,
                current: Mutex::new(Current { manifest, object, stored, next_part, is_in_doubt: false }),
                repaired: parking_lot::Mutex::default(),
            };
            owner.note_repaired(owner.rewritten(damage).into_iter().chain(replaced));
            if has_damaged_part {
                owner.repair_parts(&owner.manifest().await).await?;
            }
            return Ok(owner);
        }
    }

    /// The manifest as last written.
    pub async fn manifest(&self) -> Manifest {
        self.current.lock().await.manifest.clone()
    }

    /// Key of the manifest's object.
    pub fn key(&self) -> &str {
        self.reader.key()
    }

    /// The objects of the manifest that were repaired since the last call.
    pub fn take_repaired(&self) -> Vec<Finding> {
        std::mem::take(&mut self.repaired.lock())
    }

    pub(crate) fn note_repaired(&self, findings: impl IntoIterator<Item = Finding>) {
        let mut repaired = self.repaired.lock();
        repaired.extend(findings);
        repaired.truncate(MAX_UNREPORTED);
    }

    /// Returns the corruption report for a damaged manifest head object that is being rewritten.
    fn rewritten(&self, damage: Option<ManifestError>) -> Option<Finding> {
        damage.map(|damage| Finding::repaired(self.key(), &damage.to_string(), REWRITTEN))
    }

    /// Decodes the manifest in `object` without its parts. If the object is damaged, returns the newest retained
    /// version together with the damage.
    async fn head_of(&self, object: &Versioned) -> Result<(Manifest, Option<ManifestError>), OwnerError> {
        match Head::decode(&object.bytes) {
            Err(damage @ ManifestError::Damaged(_)) => {
                Ok((self.reader.newest_version().await?.ok_or_else(|| damage.clone())?.manifest, Some(damage)))
            }
            head => Ok((head?.manifest, None)),
        }
    }

    fn is_ours(&self, found: &Manifest) -> bool {
        (found.generation, found.writer) == (self.generation, self.writer)
    }

    /// Whether the shard is still ours, according to what is stored now.
    pub async fn is_current(&self) -> Result<bool, OwnerError> {
        let Some(object) = self.store.read_versioned(self.key()).await? else { return Ok(false) };
        Ok(self.is_ours(&self.head_of(&object).await?.0))
    }

    /// Compares the stored manifest with the copy in memory, and rewrites the parts that differ. Returns whether the
    /// head or a retained version is damaged, which later calls of [`ManifestOwner::update`] repair. If the head is
    /// missing, this server gives up the shard, because its branch may have been deleted. The next owner then starts
    /// from the retained version.
    pub async fn verify(&self) -> Result<bool, OwnerError> {
        let mut current = self.current.lock().await;
        let Some(object) = self.store.read_versioned(self.key()).await? else { return Ok(true) };
        let (found, damage) = self.head_of(&object).await?;
        if !self.is_ours(&found) {
            return Ok(false);
        }
        self.repair_parts(&current.manifest).await?;
        Ok(current.stored.has_damaged_version().await? || damage.is_some())
    }

    /// Rewrites the objects of parts that differ from `manifest`, which must not change meanwhile.
    async fn repair_parts(&self, manifest: &Manifest) -> Result<(), ObjectError> {
        let parts: Vec<_> = manifest.encode_parts(|_| true).collect();
        for (key, bytes) in parts {
            let fault = match self.store.get(&key).await {
                Ok(stored) if stored == bytes => continue,
                Ok(_) => ALTERED,
                Err(ObjectError::NotFound { .. }) => MISSING,
                Err(error) => return Err(error),
            };
            self.store.put(&key, bytes).await?;
            self.note_repaired([Finding::repaired(&key, fault, REWRITTEN)]);
        }
        Ok(())
    }

    /// Changes the manifest. Returns only once the change is in or the shard is lost: as long as the outcome of a write
    /// is in doubt, no other change may be based on the old manifest. `pause` is called with the reason before each
    /// further trial.
    ///
    /// # Errors
    /// After a call that failed or was cancelled, every call answers [`OwnerError::Abandoned`]. The next owner reads what is stored.
    pub async fn update<P: Future<Output = bool>>(
        &self,
        change: impl FnOnce(&mut Manifest),
        mut pause: impl FnMut(String) -> P,
        show: impl FnOnce(&Manifest),
    ) -> Result<Manifest, OwnerError> {
        let mut guard = self.current.lock().await;
        let current = &mut *guard;
        if std::mem::replace(&mut current.is_in_doubt, true) {
            // An earlier update failed or was cancelled, and its write may have reached the store.
            return Err(OwnerError::Abandoned);
        }
        let mut next = current.manifest.successor();
        change(&mut next);
        assert!(self.is_ours(&next), "an update of {} changes its owner", self.key());
        assert!(
            current.manifest.durable_lsn <= next.durable_lsn,
            "the layers of {} would end at {}, but the log may have been trimmed up to {}",
            self.key(),
            next.durable_lsn,
            current.manifest.durable_lsn
        );
        let next_name = || {
            current.next_part += 1;
            LayerName { generation: self.generation, sequence: current.next_part }
        };
        let mut parts = next.repack(&current.manifest, next_name);
        let head = next.encode_head();
        loop {
            match self.write(current, &next, &head, &mut parts).await {
                Ok(()) => break,
                // The object store fails. The write is repeated until the caller gives up, as it does at a shutdown.
                Err(OwnerError::Object(error)) if !pause(error.to_string()).await => return Err(OwnerError::Abandoned),
                Err(OwnerError::Object(_)) => {}
                Err(error) => return Err(error),
            }
        }
        show(&next);
        current.manifest = next.clone();
        current.is_in_doubt = false;
        Ok(next)
    }

    /// Stores a manifest's new parts, its head object and the backup version of the head. After an object store
    /// failure, the next call resumes where this call stopped.
    async fn write(
        &self,
        current: &mut Current,
        next: &Manifest,
        head: &Bytes,
        parts: &mut Vec<(String, Bytes)>,
    ) -> Result<(), OwnerError> {
        while let Some((key, bytes)) = parts.last() {
            self.store.put(key, bytes.clone()).await?;
            parts.pop();
        }
        while current.object.bytes != *head {
            current.object = match self.store.swap(self.key(), Some(&current.object), head.clone()).await {
                Ok(object) => object,
                // The branch has been deleted, or the object was lost.
                Err(SwapError::Conflict { current: None, key }) => return Err(OwnerError::Missing { key }),
                Err(SwapError::Conflict { current: Some(object), .. }) => {
                    let (found, damage) = self.head_of(&object).await?;
                    // A later owner has stored a version of its own before doing anything else.
                    if !self.is_ours(&found) {
                        return Err(OwnerError::Lost { generation: found.generation, writer: found.writer });
                    }
                    // The stored head is an earlier attempt of this owner whose answer was lost, or it is damaged.
                    self.note_repaired(self.rewritten(damage));
                    object
                }
                Err(error) => return Err(transient(error)),
            };
        }
        self.note_repaired(current.stored.keep_version(next, head).await.map_err(transient)?);
        Ok(())
    }
}

/// Fails if the log lacks commands that a manifest's layers were made of. A log in the same process has no positions.
pub(crate) async fn check_log_position(log: &dyn LogClient, manifest: &Manifest) -> Result<(), LogError> {
    match log.position().and(manifest.log_position) {
        Some(position) => log.check_position(position).await,
        None => Ok(()),
    }
}

/// Whether an owner of the timeline that begins with the generation `first` has written layers of a shard.
async fn has_layers(
    store: &ObjectStore,
    branch: BranchId,
    shard: ShardId,
    first: Generation,
) -> Result<bool, ObjectError> {
    let keys = store.list(&format!("{}/layers", shard_prefix(branch, shard))).await?;
    let mut names = keys.iter().filter_map(|key| LayerName::parse(key.rsplit('/').next()?));
    Ok(names.any(|name| name.generation.timeline() >= first.timeline()))
}

/// Converts a manifest from before a split into the manifest of the shard that keeps its number.
async fn split_in_place(store: &ObjectStore, manifest: Manifest, layout: ShardLayout) -> Result<Manifest, OwnerError> {
    if !layout.is_split_of(manifest.layout) {
        return Ok(manifest);
    }
    let from_here = |shard: &ShardId| layout.origins(*shard).contains(&(manifest.shard, manifest.layout));
    split_off(store, &manifest, layout.ids().filter(from_here), layout).await?;
    Ok(manifest.with_layout(layout))
}

/// Writes the manifests of the shards that are split from a shard, before that shard takes the new layout. The last
/// shard is written first, because some may descend from others. So a manifest with a layout implies that all shards
/// split from it under that layout exist.
async fn split_off(
    store: &ObjectStore,
    manifest: &Manifest,
    shards: impl DoubleEndedIterator<Item = ShardId>,
    layout: ShardLayout,
) -> Result<(), OwnerError> {
    for shard in shards.rev() {
        let stored = StoredManifest::new(store, manifest.branch, shard);
        let first = Generation::first_of(manifest.generation.timeline(), 0);
        let bytes = Manifest { generation: first, ..manifest.split(shard, layout) }.encode();
        let mut expected = None;
        loop {
            match store.swap(stored.key(), expected.as_ref(), bytes.clone()).await {
                Ok(_) => break,
                // It has one already, perhaps with changes since.
                Err(SwapError::Conflict { .. }) => {
                    let found = stored.read(None).await?;
                    expected = found.as_ref().and_then(|found| found.object.clone());
                    if found.is_none() || of_timeline(found, first)?.is_some() {
                        break;
                    }
                }
                Err(error) => return Err(transient(error)),
            }
        }
    }
    Ok(())
}
