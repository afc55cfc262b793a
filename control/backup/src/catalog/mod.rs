//! A store of backups, and its catalog: the one object that says which backups exist.
//!
//! ```text
//! backup/catalog            changes by compare-and-swap; a backup exists once it is listed here. It holds two copies
//! backup/descriptors/<id>   one for each backup
//! backup/holds/<id>         one for each held backup, so that a rebuilt catalog holds it too
//! backup/kept               exists from a restore in this store until the restored backup has been verified
//! branches/…, log/<archive>/…   layers and pieces under the keys of the source, shared by all backups
//! log/recovery, identity/current   say that the store holds backups, so that no cluster takes it for an empty one
//! ```
//!
//! A catalog that is missing or unreadable is rebuilt from the descriptors at every read, until a change stores it again.

mod kept;
mod lease;
mod lifetime;
mod listing;
mod references;
mod retention;
#[cfg(test)]
mod tests;

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use alluvium_logstore::archive::{RECOVERY_OBJECT, RecoveryObject, RecoveryPoint, Stage};
use alluvium_logstore_api::archive::Lineage;
use alluvium_objects::duplicated::has_both_copies;
use alluvium_objects::{ObjectStore, SwapError, Versioned};
use alluvium_pageserver::cluster::store_identity::IDENTITY_OBJECT;
use alluvium_storage::object::Finding;
use alluvium_storage::object::finding::{ALTERED, MISSING};
use bytes::Bytes;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, timeout_at};

pub use self::lease::Lease;
use self::lease::LeaseRecord;
use self::lifetime::HOLDS;
pub(crate) use self::lifetime::MAX_BACKUPS;
pub use self::lifetime::{DeletedBackup, RECOVERABLE_FOR, Removal};
use self::listing::LastSeen;
pub use self::listing::{Listing, Verification};
pub(crate) use self::references::References;
pub(crate) use self::retention::Retention;
pub use self::retention::{FIRST_RETENTION, RetentionChange, describe_period, ignored_retention};
use crate::chunks::{self, KnownChunks};
use crate::copy::{SMALL_REQUESTS, concurrently};
use crate::descriptor::{DESCRIPTORS, Descriptor, descriptor_key, frame, sound_copy, unframe};
use crate::error::BackupError;
use crate::record::BackupRecord;

const CATALOG: &str = "backup/catalog";
/// The suffix that marks objects of the backup store in damage reports.
pub(crate) const OF_BACKUPS: &str = " of the backups";
/// The content of [`IDENTITY_OBJECT`] in a store of backups.
pub(crate) const BACKUPS_IDENTITY: &[u8] = b"backups";
/// The count of backup numbers that a rebuilt catalog skips. They may belong to deleted backups, or to backups in
/// progress.
const SKIPPED_IDS: u64 = 1000;
/// The maximum number of attempts to change the catalog while other processes change it too.
const SWAPS: usize = 16;
/// The maximum number of keys in [`Catalog::suspects`]. A restore reads these objects, so they must be few.
pub(crate) const MAX_SUSPECTS: usize = 20;
/// The marker in [`Catalog::suspects`] that indicates more damaged objects than the list can hold.
pub(crate) const MORE_SUSPECTS: &str = "*";
/// The time during which a garbage collection may start deletions, counted from its entry in [`Catalog::deleters`]. The
/// next collection does the rest.
const DELETE_FOR: Duration = Duration::from_secs(60);
/// The time after which a garbage collection abandons its unanswered delete requests.
const DELETIONS_END_WITHIN: Duration = Duration::from_secs(75);
/// The time after which unchanged entries of [`Catalog::deleters`] are assumed to belong to failed garbage collections.
const DELETERS_GONE_AFTER: Duration = Duration::from_secs(120);
/// The number of descriptors that a garbage collection reads concurrently. The next continuous backup waits for the
/// collection.
const DESCRIPTORS_AT_ONCE: usize = 16;
/// The interval at which the catalog is polled while objects are being deleted.
const DELETERS_POLL: Duration = Duration::from_millis(500);

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Catalog {
    /// The identity of the database's log, from [`Lineage::log`].
    pub(crate) log: u64,
    /// The number of changes. Together with `writer`, the process that made the last change, it makes every version of
    /// the catalog unique.
    changes: u64,
    writer: u64,
    pub(crate) last_id: u64,
    /// A counter that is incremented before and after objects are deleted. A backup is listed only if the counter has
    /// not changed since the backup began.
    pub(crate) deletions: u64,
    /// The processes that are deleting objects. No backup begins meanwhile: it could adopt an object that is about to go.
    pub(crate) deleters: BTreeSet<u64>,
    /// Objects that a verification found damaged, latest first. They may have been repaired since.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) suspects: Vec<String>,
    /// Whether the backup store has become the object store of a cluster.
    pub(crate) is_closed: bool,
    /// The listed backups, sorted by [`BackupRecord::order`], oldest first.
    pub(crate) backups: Vec<BackupRecord>,
    /// The retention of backups, or `None` until the first backup is listed.
    pub(crate) retention: Option<Retention>,
    /// The numbers of the backups that are kept until they are released.
    held: BTreeSet<u64>,
    leases: Vec<LeaseRecord>,
    /// The backups that are no longer listed, and whose objects are still kept.
    pub(crate) deleted: Vec<DeletedBackup>,
    /// The last verification.
    verification: Option<Verification>,
    /// The damage found in the object from which the catalog was read. Any change of the catalog repairs it.
    #[serde(skip)]
    pub(crate) damage: Option<Finding>,
}

impl Catalog {
    /// Returns a listed backup, by default the newest. A deleted backup is found too while it has a lease.
    fn find(&self, id: Option<u64>) -> Result<&BackupRecord, BackupError> {
        let Some(id) = id else { return self.backups.last().ok_or_else(|| no_such_backup(None)) };
        let listed = self.backups.iter().find(|record| record.id == id);
        let leased = || self.kept().find(|record| record.id == id && self.is_leased(id));
        listed.or_else(leased).ok_or_else(|| self.not_listed(id))
    }

    fn refuse_closed(&self) -> Result<(), BackupError> {
        if self.is_closed {
            let reason =
                format!("the store holds no backups any more: a cluster was restored in it (object {CATALOG:?})");
            return Err(BackupError::Refused(reason));
        }
        Ok(())
    }
}

/// A store that holds the backups of one database.
#[derive(Clone, Debug)]
pub struct BackupStore {
    objects: ObjectStore,
    writer: u64,
    shared: Arc<Shared>,
}

/// The state that the clones of a [`BackupStore`] share.
#[derive(Debug, Default)]
struct Shared {
    /// A counter that distinguishes the leases of one process.
    leases_taken: AtomicU64,
    last_seen: Mutex<LastSeen>,
}

impl BackupStore {
    /// Creates a handle without accessing the store. `writer` is a random number that distinguishes this process's
    /// changes of the catalog from those of others.
    pub fn new(objects: ObjectStore, writer: u64) -> BackupStore {
        BackupStore { objects, writer, shared: Arc::default() }
    }

    /// The store itself.
    pub fn objects(&self) -> &ObjectStore {
        &self.objects
    }

    /// The catalog, and the version of its object unless that is missing.
    pub(crate) async fn read(&self) -> Result<Option<(Catalog, Option<Versioned>)>, BackupError> {
        let found = self.read_or_rebuild().await?;
        if let Some((catalog, _)) = &found {
            self.note_seen(catalog);
        }
        Ok(found)
    }

    /// The catalog of a store that is not closed. It is empty if the store was never used.
    async fn read_open(&self) -> Result<Catalog, BackupError> {
        let catalog = self.read().await?.map(|(catalog, _)| catalog).unwrap_or_default();
        catalog.refuse_closed()?;
        Ok(catalog)
    }

    async fn read_or_rebuild(&self) -> Result<Option<(Catalog, Option<Versioned>)>, BackupError> {
        let Some(found) = self.objects.read_versioned(CATALOG).await? else {
            return Ok(self.rebuild(MISSING).await?.map(|catalog| (catalog, None)));
        };
        let copy = match sound_copy(CATALOG, &found.bytes) {
            Ok(copy) => copy,
            Err(damage) => return Ok(Some((self.rebuild(ALTERED).await?.ok_or(damage)?, Some(found)))),
        };
        let damage = (!has_both_copies(&found.bytes, &copy))
            .then(|| Finding::repaired(&of_backups(CATALOG), ALTERED, "it was rewritten from its intact copy"));
        let parts = unframe(CATALOG, copy)?;
        let catalog = serde_json::from_slice(parts.first().map_or(&[][..], |part| &part[..]));
        Ok(Some((Catalog { damage, ..catalog.map_err(|error| BackupError::damaged(CATALOG, error))? }, Some(found))))
    }

    /// A catalog of all descriptors. `None` if the store is not one of backups, or has never had a catalog.
    ///
    /// The suspects and the deleters of the lost catalog are unknown. So all objects are suspects, and the next backup waits until
    /// any garbage collection has ended. A damaged descriptor is an error: garbage collection would delete a backup that is left out.
    /// Deleted backups are listed again, and leases return with their next renewal.
    async fn rebuild(&self, fault: &'static str) -> Result<Option<Catalog>, BackupError> {
        let Some((marker, _)) = RecoveryObject::read(&self.objects).await? else { return Ok(None) };
        if !matches!(marker.stage, Stage::Backup | Stage::Importing(_)) {
            return Ok(None);
        }
        let keys = self.objects.list(DESCRIPTORS).await?;
        let ids: BTreeSet<u64> = keys.iter().filter_map(|key| key[DESCRIPTORS.len() + 1..].parse().ok()).collect();
        if ids.is_empty() && fault == MISSING {
            return Ok(None);
        }
        let mut backups = Vec::new();
        let mut retention = None;
        for id in &ids {
            let key = descriptor_key(*id);
            let read = chunks::read(&self.objects, &key, &KnownChunks::new()).await;
            match read.and_then(|(bytes, _)| Descriptor::decode(&key, bytes)) {
                Ok(descriptor) => {
                    retention = retention.max(Retention::of(&descriptor.image.point.state)?);
                    backups.push(descriptor.record);
                }
                Err(BackupError::Damaged(reason)) => {
                    return Err(BackupError::Damaged(format!(
                        "the catalog of backups cannot be rebuilt: {reason}; restore object {key:?}, or delete it to give up backup {id}"
                    )));
                }
                Err(error) => return Err(error),
            }
        }
        backups.sort_by_key(BackupRecord::order);
        let holds = self.objects.list(HOLDS).await?;
        let held = holds.iter().filter_map(|key| key[HOLDS.len() + 1..].parse().ok()).filter(|id| ids.contains(id));
        let remedy = format!("it was rebuilt from {} of {} descriptors", backups.len(), ids.len());
        Ok(Some(Catalog {
            log: marker.point.lineage.log,
            last_id: ids.last().unwrap_or(&0) + SKIPPED_IDS,
            // Another value than any backup under way has read.
            deletions: self.writer >> 1 | 1 << 62,
            deleters: BTreeSet::from([0]),
            suspects: vec![MORE_SUSPECTS.to_owned()],
            is_closed: marker.stage != Stage::Backup,
            backups,
            retention,
            held: held.collect(),
            damage: Some(Finding::repaired(&of_backups(CATALOG), fault, &remedy)),
            ..Catalog::default()
        }))
    }

    /// Stores the catalog again if it is damaged, and returns that damage.
    pub(crate) async fn repair_catalog(&self) -> Result<Option<Finding>, BackupError> {
        match self.read().await? {
            Some((catalog, _)) if catalog.damage.is_some() && !catalog.is_closed => {
                Ok(self.change(|_| Ok(())).await?.damage)
            }
            _ => Ok(None),
        }
    }

    async fn require(&self) -> Result<(Catalog, Option<Versioned>), BackupError> {
        let missing = || BackupError::NotFound(format!("object {CATALOG:?} is missing: the store holds no backups"));
        self.read().await?.ok_or_else(missing)
    }

    pub(crate) async fn exists(&self) -> Result<bool, BackupError> {
        Ok(self.read().await?.is_some())
    }

    async fn swap(&self, catalog: &Catalog, expected: Option<&Versioned>) -> Result<Versioned, SwapError> {
        let json = serde_json::to_vec(catalog).expect("texts and numbers are JSON");
        self.objects.swap(CATALOG, expected, frame(CATALOG, [json.into()]).repeat(2).into()).await
    }

    /// Changes the catalog, and returns the new one. `change` may be called several times, also after it has taken effect.
    pub(crate) async fn change(
        &self,
        change: impl Fn(&mut Catalog) -> Result<(), BackupError>,
    ) -> Result<Catalog, BackupError> {
        for _ in 0..SWAPS {
            let (mut catalog, version) = self.require().await?;
            catalog.refuse_closed()?;
            change(&mut catalog)?;
            catalog.changes += 1;
            catalog.writer = self.writer;
            match self.swap(&catalog, version.as_ref()).await {
                Ok(_) => {
                    self.note_seen(&catalog);
                    return Ok(catalog);
                }
                Err(SwapError::Conflict { .. }) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Err(BackupError::Unavailable(format!("cannot update the backup catalog: object {CATALOG:?} keeps changing")))
    }

    /// Initializes an empty store for the backups of `lineage`. Refuses a store that holds anything else.
    pub(crate) async fn prepare(&self, lineage: Lineage) -> Result<(), BackupError> {
        // Another process may make its first backup at the same time, and be the first to create the marker or the catalog.
        for _ in 0..2 {
            if self.try_prepare(lineage).await.is_ok() {
                return Ok(());
            }
        }
        self.try_prepare(lineage).await
    }

    async fn try_prepare(&self, lineage: Lineage) -> Result<(), BackupError> {
        if let Some((catalog, _)) = self.read().await? {
            catalog.refuse_closed()?;
            return if catalog.log == lineage.log { Ok(()) } else { Err(foreign(CATALOG)) };
        }
        match RecoveryObject::read(&self.objects).await? {
            Some((found, _)) if found.stage == Stage::Backup && found.point.lineage.log == lineage.log => {}
            Some(_) => return Err(foreign(RECOVERY_OBJECT)),
            None => {
                for prefix in ["identity", "branches"] {
                    if let Some(key) = self.objects.list(prefix).await?.first() {
                        return Err(foreign(key));
                    }
                }
                marker(lineage).swap(&self.objects, None).await?;
            }
        }
        self.objects.put(IDENTITY_OBJECT, Bytes::from_static(BACKUPS_IDENTITY)).await?;
        self.swap(&Catalog { log: lineage.log, ..Catalog::default() }, None).await?;
        Ok(())
    }

    /// Refuses a store that holds the backups of another database than that of `lineage`.
    pub(crate) async fn refuse_foreign(&self, lineage: Lineage) -> Result<(), BackupError> {
        match self.read().await? {
            Some((catalog, _)) if !catalog.is_closed && catalog.log != lineage.log => Err(foreign(CATALOG)),
            _ => Ok(()),
        }
    }

    /// The keys of the objects that verifications found damaged.
    pub(crate) async fn suspects(&self) -> Result<Vec<String>, BackupError> {
        Ok(self.require().await?.0.suspects)
    }

    /// Records the keys of damaged objects. The oldest records are dropped if there are too many.
    pub(crate) async fn add_suspects(&self, keys: &[String]) -> Result<(), BackupError> {
        let add = |catalog: &mut Catalog| {
            catalog.suspects.retain(|key| !keys.contains(key));
            catalog.suspects = keys.iter().chain(&catalog.suspects).take(MAX_SUSPECTS + 1).cloned().collect();
            if catalog.suspects.len() > MAX_SUSPECTS {
                catalog.suspects.truncate(MAX_SUSPECTS - 1);
                catalog.suspects.push(MORE_SUSPECTS.to_owned());
            }
            Ok(())
        };
        self.change(add).await.map(drop)
    }

    /// Ends the store's use for backups. No backup is added or deleted afterwards.
    pub(crate) async fn close(&self) -> Result<(), BackupError> {
        if self.require().await?.0.is_closed {
            return Ok(());
        }
        let close = |catalog: &mut Catalog| {
            catalog.is_closed = true;
            Ok(())
        };
        self.change(close).await.map(drop)
    }

    /// The backups, oldest first. None if the store was never used.
    pub async fn list(&self) -> Result<Vec<BackupRecord>, BackupError> {
        Ok(self.read_open().await?.backups)
    }

    /// Whether the objects of a backup are kept, because it is listed or can be brought back.
    pub(crate) async fn keeps(&self, id: u64) -> Result<bool, BackupError> {
        Ok(self.read_open().await?.kept().any(|record| record.id == id))
    }

    /// Opens a backup, by default the newest. `may_be_closed` accepts a store whose backups were given up, so that the restore that closed
    /// it can be repeated.
    pub(crate) async fn open(
        &self,
        id: Option<u64>,
        may_be_closed: bool,
    ) -> Result<(BackupRecord, Descriptor), BackupError> {
        let (catalog, _) = self.require().await?;
        if !may_be_closed {
            self.refuse_given_up(&catalog).await?;
        }
        let record = catalog.find(id)?;
        Ok((record.clone(), self.descriptor(&catalog, record).await?.0))
    }

    /// Fails with [`BackupError::NotFound`] unless a backup is still listed or leased, so that its objects are kept.
    pub(crate) async fn confirm_kept(&self, id: u64) -> Result<(), BackupError> {
        let (catalog, _) = self.require().await?;
        catalog.find(Some(id)).map(drop)
    }

    /// A backup's descriptor, and the keys of its chunks.
    pub(crate) async fn descriptor(
        &self,
        catalog: &Catalog,
        record: &BackupRecord,
    ) -> Result<(Descriptor, HashSet<String>), BackupError> {
        let (descriptor, chunks) = self.descriptor_after(catalog, record, &KnownChunks::new()).await?;
        Ok((descriptor, chunks.into_keys().collect()))
    }

    /// Reads a backup's descriptor and the chunks in which it is stored. Chunks in `known` are not downloaded again.
    pub(crate) async fn descriptor_after(
        &self,
        catalog: &Catalog,
        record: &BackupRecord,
        known: &KnownChunks,
    ) -> Result<(Descriptor, KnownChunks), BackupError> {
        let key = descriptor_key(record.id);
        let (bytes, chunks) = chunks::read(&self.objects, &key, known).await?;
        let descriptor = Descriptor::decode(&key, bytes)?;
        let point = &descriptor.image.point;
        if (point.lineage.log, point.position()) != (catalog.log, record.position) {
            return Err(BackupError::damaged(&key, "its backup ID does not match the catalog"));
        }
        Ok((descriptor, chunks))
    }

    /// Deletes the objects that no listed or deleted backup needs. If `suspects` is given, only objects in that set are
    /// deleted, and the other unneeded objects are returned.
    pub(crate) async fn collect_garbage(
        &self,
        suspects: Option<&HashSet<String>>,
        references: &mut References,
    ) -> Result<HashSet<String>, BackupError> {
        let mut unneeded = HashSet::new();
        for prefix in ["branches", "log", DESCRIPTORS] {
            unneeded.extend(self.objects.list(prefix).await?);
        }
        unneeded.remove(RECOVERY_OBJECT);
        let (before, _) = self.require().await?;
        self.remove_needed(&before, references, &mut unneeded).await?;
        if !unneeded.iter().any(|key| suspects.is_none_or(|suspects| suspects.contains(key))) {
            return Ok(unneeded);
        }
        // Before the entry can be seen, so that no other process counts its time from an earlier moment.
        let started = Instant::now();
        let enter = |catalog: &mut Catalog| {
            catalog.deletions += 1;
            catalog.deleters.insert(self.writer);
            Ok(())
        };
        // Backups under way begin again from here on; those that were listed meanwhile are looked at.
        let catalog = self.change(enter).await?;
        self.remove_needed(&catalog, references, &mut unneeded).await?;
        let is_due = |key: &String| suspects.is_none_or(|suspects| suspects.contains(key));
        let (due, others): (BTreeSet<String>, BTreeSet<String>) = unneeded.into_iter().partition(is_due);
        let deletions = due.iter().map(|key| self.delete_before(key, started + DELETE_FOR)).collect();
        // After a failure the entry stays, since a request may still take effect.
        let left = timeout_at(started + DELETIONS_END_WITHIN, concurrently(SMALL_REQUESTS, deletions)).await;
        let left =
            left.map_err(|_| BackupError::Unavailable("timed out deleting from the object store".to_owned()))??;
        let leave = |catalog: &mut Catalog| {
            catalog.deletions += 1;
            catalog.deleters.remove(&self.writer);
            Ok(())
        };
        self.change(leave).await?;
        Ok(others.into_iter().chain(left.into_iter().flatten()).collect())
    }

    /// Deletes an object, or returns its key if it is too late for that.
    async fn delete_before(&self, key: &str, deadline: Instant) -> Result<Option<String>, BackupError> {
        if Instant::now() >= deadline {
            return Ok(Some(key.to_owned()));
        }
        self.objects.delete(key).await?;
        Ok(None)
    }

    /// Waits until no garbage collection deletes objects. `deletions` is [`Catalog::deletions`] as it was just read.
    pub(crate) async fn wait_for_deleters(&self, mut deletions: u64) -> Result<(), BackupError> {
        let mut since = Instant::now();
        while since.elapsed() < DELETERS_GONE_AFTER {
            sleep(DELETERS_POLL).await;
            let (catalog, _) = self.require().await?;
            catalog.refuse_closed()?;
            if catalog.deleters.is_empty() {
                return Ok(());
            }
            if catalog.deletions != deletions {
                deletions = catalog.deletions;
                since = Instant::now();
            }
        }
        let clear = |catalog: &mut Catalog| {
            if catalog.deletions == deletions {
                catalog.deletions += 1;
                catalog.deleters.clear();
            }
            Ok(())
        };
        self.change(clear).await.map(drop)
    }

    /// Removes the keys that the catalog's backups need. It reads the descriptors that `references` lacks.
    async fn remove_needed(
        &self,
        catalog: &Catalog,
        references: &mut References,
        keys: &mut HashSet<String>,
    ) -> Result<(), BackupError> {
        let unknown = references.keep_only(catalog.kept());
        for records in unknown.chunks(DESCRIPTORS_AT_ONCE) {
            let reads = records.iter().map(|record| self.descriptor(catalog, record)).collect();
            for (record, (descriptor, chunks)) in records.iter().zip(concurrently(DESCRIPTORS_AT_ONCE, reads).await?) {
                let objects = descriptor.objects.into_iter().map(|object| object.key);
                references.add(record, objects.chain(chunks).chain([descriptor_key(record.id)]));
            }
        }
        references.remove_needed(keys);
        Ok(())
    }
}

/// Returns the recovery object that marks a store as the backup store of `lineage`.
pub(crate) fn marker(lineage: Lineage) -> RecoveryObject {
    RecoveryObject { stage: Stage::Backup, fence: 0, point: RecoveryPoint { lineage, ..RecoveryPoint::default() } }
}

/// Returns the name of an object of the backup store for a damage report. The key alone is ambiguous, because the
/// database's own store has some of the same keys.
pub(crate) fn of_backups(key: &str) -> String {
    format!("{key}{OF_BACKUPS}")
}

fn foreign(key: &str) -> BackupError {
    BackupError::Refused(format!(
        "the backup store holds a database, or the backups of another one (object {key:?}): choose an empty location"
    ))
}

fn no_such_backup(id: Option<u64>) -> BackupError {
    BackupError::NotFound(match id {
        Some(id) => format!("there is no backup {id}"),
        None => format!("object {CATALOG:?} lists no backup: the first one has not completed"),
    })
}
