//! Making backups beside a running cluster, from its object store alone.
//!
//! The cluster is not asked to keep anything. When compaction deletes a layer before it is copied, the backup goes on with a newer
//! image, and keeps what it has copied. The oldest layers are copied first, so each round has less to do than the one before.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use alluvium_cluster::health::damage::DAMAGED;
use alluvium_cluster::health::events::{self, Event};
use alluvium_logstore::archive::{
    ArchivedRange, Piece, RECOVERY_OBJECT, ReadError, RecoveryObject, RecoveryPoint, Stage, find_piece, piece_key,
    request_repair,
};
use alluvium_logstore::client::MetadataClient;
use alluvium_storage::layer::{LayerCache, LayerDescriptor, LayerError, LayerReader};
use alluvium_storage::object::finding::{ALTERED, MISSING};
use alluvium_storage::object::{Finding, ObjectStore};
use alluvium_storage::{BranchId, Lsn};
use metrics::counter;
use tokio::time::Instant;

use crate::catalog::{BackupStore, Catalog, MORE_SUSPECTS};
use crate::copy::{COPIES, Expected, Progress, concurrently};
use crate::descriptor::{Descriptor, StoredObject, descriptor_key};
use crate::error::BackupError;
use crate::image::{Image, KnownManifests, Reading};
use crate::log_source::range_with;
use crate::record::{BackupKind, BackupRecord};
use crate::scrub::publish;
use crate::{Stores, chunks};

/// Images that one backup tries.
const MAX_ROUNDS: usize = 64;
/// The same object must be missing in so many rounds in a row to count as lost.
const ROUNDS_UNTIL_LOST: usize = 3;
/// Between two rounds.
const ROUND_PAUSE: Duration = Duration::from_millis(200);
/// Between two garbage collections of a continuous backup. An object goes at the second one that finds it unneeded, so a restore
/// from a backup that has just been replaced has at least this long.
const COLLECT_EVERY: Duration = Duration::from_secs(600);

/// The objects that the store of backups is known to have.
#[derive(Default)]
struct Inventory {
    /// [`Catalog::deletions`] when it was taken.
    deletions: u64,
    /// With their checksums.
    known: HashMap<String, StoredObject>,
    /// Left by a backup that did not complete, or part of an older one.
    others: HashSet<String>,
    /// The chunks of the newest descriptor.
    chunks: HashSet<String>,
    /// `known` was emptied for [`MORE_SUSPECTS`], and no backup has completed since.
    is_rechecking: bool,
}

/// Copies a database to a store of backups, once or again and again.
pub struct BackupWriter {
    source: Stores,
    log: Option<Arc<dyn MetadataClient>>,
    backups: BackupStore,
    retention: Duration,
    inventory: Option<Inventory>,
    manifests: KnownManifests,
    /// The last garbage collection, and the unneeded objects that it left.
    collected: Option<(Instant, HashSet<String>)>,
    /// The damage that has failed the backups since the last complete one. It has one event.
    reported: Option<String>,
}

impl BackupWriter {
    /// Backups older than `retention` are deleted when a new one is complete.
    pub fn new(source: Stores, backups: BackupStore, retention: Duration) -> BackupWriter {
        let manifests = KnownManifests::new();
        BackupWriter {
            source,
            log: None,
            backups,
            retention,
            inventory: None,
            manifests,
            collected: None,
            reported: None,
        }
    }

    /// The same writer with the source's log, which it asks to repair the damaged pieces of the archive that it meets.
    pub fn with_log(self, log: Arc<dyn MetadataClient>) -> BackupWriter {
        BackupWriter { log: Some(log), ..self }
    }

    /// The newest recovery point of the source.
    pub async fn source_point(&self) -> Result<RecoveryPoint, BackupError> {
        match RecoveryObject::read(&self.source.archive).await? {
            Some((found, _)) if found.stage == Stage::Live => Ok(found.point),
            Some(_) => Err(BackupError::Refused("the source is being restored, or is a backup store".to_owned())),
            None => Err(BackupError::Refused(format!(
                "the source has no object {RECOVERY_OBJECT:?}: it holds no database, or its log is not archived there"
            ))),
        }
    }

    /// Makes a backup of the source's newest recovery point. Only objects that the store lacks are copied.
    pub async fn run(
        &mut self,
        kind: BackupKind,
        now_us: u64,
        progress: &Progress,
    ) -> Result<BackupRecord, BackupError> {
        let lineage = self.source_point().await?.lineage;
        if self.inventory.is_none() {
            self.backups.prepare(lineage).await?;
        }
        let (mut copied_bytes, mut last, mut repeated) = (0, None, 0);
        for _ in 0..MAX_ROUNDS {
            match self.round(kind, now_us, progress, &mut copied_bytes).await {
                Ok(Some(record)) => {
                    self.reported = None;
                    if let Err(error) = self.collect_garbage(kind).await {
                        counter!("alluvium_backup_failures_total").increment(1);
                        tracing::warn!(%error, "cannot delete the files of old backups");
                        // A damaged chunk of a descriptor may be the cause. The next backup writes its chunks again.
                        self.inventory.iter_mut().for_each(|inventory| inventory.chunks.clear());
                    }
                    return Ok(record);
                }
                Ok(None) => {}
                Err(BackupError::Damaged(reason)) => {
                    repeated = if last.as_ref() == Some(&reason) { repeated + 1 } else { 1 };
                    if repeated >= ROUNDS_UNTIL_LOST {
                        self.report_failure(&reason, now_us).await;
                        return Err(BackupError::Damaged(reason));
                    }
                    last = Some(reason);
                }
                Err(error) => return Err(error),
            }
            tokio::time::sleep(ROUND_PAUSE).await;
        }
        Err(BackupError::Unavailable("compaction replaces data files faster than the backup can copy them".to_owned()))
    }

    async fn report_failure(&mut self, reason: &str, now_us: u64) {
        if let Some(log) = &self.log
            && self.reported.replace(reason.to_owned()).is_none_or(|before| before != reason)
        {
            let message = format!("backups fail until `alluvium ctl repair --scrub` has repaired this: {reason}");
            events::record(&**log, now_us, Event::error(DAMAGED, "backups", message)).await;
        }
    }

    /// One image. `None`: objects were deleted from the store of backups at its start or meanwhile.
    async fn round(
        &mut self,
        kind: BackupKind,
        now_us: u64,
        progress: &Progress,
        copied_bytes: &mut u64,
    ) -> Result<Option<BackupRecord>, BackupError> {
        let begin = |catalog: &mut Catalog| {
            catalog.last_id += 1;
            Ok(())
        };
        let catalog = self.backups.change(begin).await?;
        if let Some((log, damage)) = self.log.as_ref().zip(catalog.damage.as_ref()) {
            publish(&**log, now_us, damage).await;
        }
        if !catalog.deleters.is_empty() {
            self.backups.wait_for_deleters(catalog.deletions).await?;
            return Ok(None);
        }
        if self.inventory.as_ref().is_none_or(|inventory| inventory.deletions != catalog.deletions) {
            self.inventory = Some(take_inventory(&self.backups, &catalog).await?);
        }
        // The point before the manifests: its log reaches back to any manifest that is read later.
        let point = self.source_point().await?;
        if point.lineage.log != catalog.log {
            return Err(BackupError::Refused(
                "the source database differs from that of the existing backups".to_owned(),
            ));
        }
        let (mut image, _) =
            Image::capture_as(&self.source.objects, &point, &Default::default(), Reading::Backup, &mut self.manifests)
                .await?;
        let inventory = self.inventory.as_mut().expect("taken above");
        // After a verification that found more damage than the catalog lists, all copies are checked, once for all rounds.
        if catalog.suspects.iter().any(|key| key == MORE_SUSPECTS) && !inventory.is_rechecking {
            inventory.is_rechecking = true;
            inventory.chunks.clear();
            inventory.others.extend(std::mem::take(&mut inventory.known).into_keys());
        }
        // Copies that a verification found damaged are checked again, and replaced.
        for key in &catalog.suspects {
            inventory.others.extend(inventory.known.remove(key).map(|object| object.key));
            inventory.chunks.remove(key);
        }
        let mut copier = Copier {
            source: &self.source,
            log: self.log.as_deref(),
            now_us,
            backups: &self.backups,
            inventory,
            copied_bytes,
        };
        // The log first: the archive drops it soon.
        let mut objects = Vec::new();
        image.point.ranges.clear();
        for (stream, from, end) in image.tails().await?.into_iter().filter(|(_, from, end)| from < end) {
            let range = range_with(&point, stream, from)?;
            image.point.ranges.insert(stream, copier.copy_pieces(stream, range, (from, end), &mut objects).await?);
        }
        objects.extend(copier.copy_layers(&image, progress).await?);
        let branches = image.snapshot().await?.branches.into_values().filter(|record| record.is_live());
        let record = BackupRecord {
            id: catalog.last_id,
            kind,
            created_us: now_us,
            recovery_us: point.time_us,
            size_bytes: objects.iter().map(|object| object.size_bytes).sum(),
            copied_bytes: *copier.copied_bytes,
            objects: objects.len() as u64,
            branches: branches.map(|record| record.name).collect(),
        };
        let (key, descriptor) = (descriptor_key(record.id), Descriptor { record: record.clone(), image, objects });
        copier.inventory.chunks =
            chunks::write(self.backups.objects(), &key, descriptor.encode(&key), &copier.inventory.chunks).await?;
        // Backups expire by the earlier of two clocks, so that one that is ahead does not delete them all.
        let log_us = match &self.log {
            Some(log) => log.remote_time_us().await.ok().flatten(),
            None => None,
        };
        let retention = self.retention + Duration::from_micros(now_us.saturating_sub(log_us.unwrap_or(point.time_us)));
        let chunks = &copier.inventory.chunks;
        let list = |now: &mut Catalog| {
            if now.deletions == catalog.deletions {
                now.add(record.clone(), retention);
                let is_sound = |key: &String| {
                    chunks.contains(key)
                        || descriptor.objects.iter().any(|object| object.key == *key && !object.is_damaged)
                };
                now.suspects.retain(|key| !catalog.suspects.contains(key) || !(is_sound(key) || key == MORE_SUSPECTS));
            }
            Ok(())
        };
        let is_listed = self.backups.change(list).await?.backups.contains(&record);
        if !is_listed {
            // Its objects may be gone, so a rebuilt catalog must not list it.
            self.backups.objects().delete(&key).await?;
        }
        copier.inventory.is_rechecking = false;
        // Only the newest backup's objects are remembered, so that the inventory stays small.
        copier.inventory.known = descriptor.objects.into_iter().map(|object| (object.key.clone(), object)).collect();
        Ok(is_listed.then_some(record))
    }

    async fn collect_garbage(&mut self, kind: BackupKind) -> Result<(), BackupError> {
        let suspects = match (kind, &self.collected) {
            (BackupKind::OnDemand, None) => return self.backups.collect_garbage(None).await.map(drop),
            (_, Some((at, _))) if at.elapsed() < COLLECT_EVERY => return Ok(()),
            _ => self.collected.replace((Instant::now(), HashSet::new())).map(|(_, suspects)| suspects),
        };
        // Page servers may have repaired these meanwhile.
        if let Some(Inventory { known, others, .. }) = &mut self.inventory {
            others.extend(known.extract_if(|_, object| object.is_damaged).map(|(key, _)| key));
        }
        let left = self.backups.collect_garbage(Some(&suspects.unwrap_or_default())).await?;
        self.collected = Some((Instant::now(), left));
        Ok(())
    }
}

/// An object of the newest backup that has gone missing, or was damaged, is not in the inventory, so it is copied again.
async fn take_inventory(backups: &BackupStore, catalog: &Catalog) -> Result<Inventory, BackupError> {
    let mut inventory = Inventory { deletions: catalog.deletions, ..Inventory::default() };
    for prefix in ["branches", "log"] {
        inventory.others.extend(backups.objects().list(prefix).await?);
    }
    let objects = match catalog.backups.last() {
        None => Vec::new(),
        Some(newest) => match backups.descriptor(catalog, newest).await {
            Ok((descriptor, chunks)) => {
                inventory.chunks = chunks;
                descriptor.objects
            }
            // A damaged backup must not prevent the next one.
            Err(BackupError::Damaged(reason)) => {
                tracing::warn!(reason, "the newest backup is damaged");
                Vec::new()
            }
            Err(error) => return Err(error),
        },
    };
    for object in objects {
        if !object.is_damaged && inventory.others.remove(&object.key) {
            inventory.known.insert(object.key.clone(), object);
        }
    }
    Ok(inventory)
}

struct Copier<'a> {
    source: &'a Stores,
    log: Option<&'a dyn MetadataClient>,
    now_us: u64,
    backups: &'a BackupStore,
    inventory: &'a mut Inventory,
    copied_bytes: &'a mut u64,
}

impl Copier<'_> {
    fn count(&mut self, bytes: u64) {
        *self.copied_bytes += bytes;
        counter!("alluvium_backup_copied_bytes_total").increment(bytes);
    }

    /// [`find_piece`] in the source. The log is asked to write a damaged or missing piece again.
    async fn piece(
        &self,
        stream: BranchId,
        range: &ArchivedRange,
        position: Lsn,
        hint: Option<Lsn>,
    ) -> Result<Piece, BackupError> {
        let find = || find_piece(&self.source.archive, stream, range, position, hint);
        let (log, fault) = match (self.log, find().await) {
            (Some(log), Err(ReadError::Damaged(_))) => (log, ALTERED),
            (Some(log), Err(ReadError::Missing(_))) => (log, MISSING),
            (_, found) => return Ok(found?),
        };
        if let Err(error) = request_repair(log, stream, position).await {
            tracing::warn!(%error, "cannot request a repair of the WAL archive");
        }
        let piece = find().await?;
        let key = piece_key(range.archive, stream, piece.start_lsn());
        publish(log, self.now_us, &Finding::repaired(&key, fault, "it was rewritten from the log")).await;
        Ok(piece)
    }

    /// Adds the pieces that hold a stream from `from` to `end` to `objects`, and returns their range.
    async fn copy_pieces(
        &mut self,
        stream: BranchId,
        range: ArchivedRange,
        (from, end): (Lsn, Lsn),
        objects: &mut Vec<StoredObject>,
    ) -> Result<ArchivedRange, BackupError> {
        let key_at = |start: u64| piece_key(range.archive, stream, Lsn(start));
        let holds_first = |object: &&StoredObject| {
            object
                .piece
                .is_some_and(|(_, start, until)| (start..until).contains(&from.0) && object.key == key_at(start))
        };
        let mut next = self.inventory.known.values().find(holds_first).and_then(|object| object.piece).map(|at| at.1);
        let mut copied = ArchivedRange { begin: end, end: from, ..range };
        while copied.end < end {
            let object = match next.and_then(|start| self.inventory.known.get(&key_at(start))).cloned() {
                Some(object) => object,
                None => {
                    let piece = self.piece(stream, &range, copied.end, next.map(Lsn)).await?;
                    let (key, bytes) = (key_at(piece.start_lsn().0), piece.encode(range.archive));
                    let (size_bytes, crc) = (bytes.len() as u64, crc32fast::hash(&bytes));
                    self.backups.objects().put(&key, bytes).await?;
                    self.count(size_bytes);
                    let piece = Some((stream.0, piece.start_lsn().0, piece.end_lsn().0));
                    let object = StoredObject { key: key.clone(), size_bytes, crc, piece, is_damaged: false };
                    self.inventory.known.insert(key, object.clone());
                    object
                }
            };
            let (_, start, until) = object.piece.expect("only pieces have such keys");
            (copied.begin, copied.end, next) = (copied.begin.min(Lsn(start)), Lsn(until), Some(until));
            objects.push(object);
        }
        Ok(copied)
    }

    /// Copies the layers of an image. One that is missing does not keep the others from being copied.
    async fn copy_layers(&mut self, image: &Image, progress: &Progress) -> Result<Vec<StoredObject>, BackupError> {
        let layers = image.layers();
        let wanted: Vec<_> = layers.iter().filter(|layer| !self.inventory.known.contains_key(&layer.key())).collect();
        progress.expect(wanted.iter().map(|layer| layer.size_bytes).sum());
        let (source, target) = (&self.source.objects, self.backups.objects());
        let mut copies = Vec::new();
        for layer in wanted {
            let is_there = self.inventory.others.contains(&layer.key());
            copies.push(async move {
                if is_there
                    && let Ok(object) = copy_layer(layer, None, target, progress).await
                    // A damaged copy is kept if the source is damaged too: together they may have every block.
                    && (!object.is_damaged
                        || (object.expected().find(source).await.is_ok() && find_fault(source, layer).await?.is_some()))
                {
                    return Ok((Ok(object), false));
                }
                Ok((copy_layer(layer, Some(source), target, progress).await, true))
            });
        }
        let mut failure = None;
        for (outcome, is_copied) in concurrently(COPIES, copies).await? {
            match outcome {
                Ok(object) => {
                    if let Some(log) = self.log.filter(|_| object.is_damaged) {
                        let key = &object.key;
                        let message = format!("a backup found object {key} damaged: run `alluvium ctl repair --scrub`");
                        events::record(log, self.now_us, Event::error(DAMAGED, key, message)).await;
                    }
                    self.count(if is_copied { object.size_bytes } else { 0 });
                    self.inventory.known.insert(object.key.clone(), object);
                }
                Err(error) => failure = failure.or(Some(error)),
            }
        }
        match failure {
            Some(error) => Err(error),
            None => Ok(layers.iter().map(|layer| self.inventory.known[&layer.key()].clone()).collect()),
        }
    }
}

/// The first damage of a store's copy of a layer.
async fn find_fault(store: &ObjectStore, layer: &LayerDescriptor) -> Result<Option<String>, BackupError> {
    match LayerReader::new(store.clone(), LayerCache::new(0, 0)).inspect(layer).await {
        Ok(inspection) => Ok(inspection.fault),
        Err(LayerError::Object(error)) => Err(error.into()),
        Err(error) => Err(BackupError::Refused(error.to_string())),
    }
}

/// Copies a layer from `source`, or takes the copy that `target` has, and checks that copy against the layer's own checksums.
/// A damaged layer is kept: its other blocks are still needed for a restore.
async fn copy_layer(
    layer: &LayerDescriptor,
    source: Option<&ObjectStore>,
    target: &ObjectStore,
    progress: &Progress,
) -> Result<StoredObject, BackupError> {
    let (key, size_bytes) = (layer.key(), layer.size_bytes);
    let expected = Expected { key: &key, size_bytes, crc: None };
    let crc = expected.copy(source.unwrap_or(target), source.and(Some(target)), progress).await?;
    let fault = find_fault(target, layer).await?;
    if let Some(fault) = fault.as_ref().filter(|_| source.is_some()) {
        counter!("alluvium_backup_damaged_layers_total").increment(1);
        tracing::warn!(
            key,
            fault,
            "the backup found a damaged data file; run `alluvium ctl repair --scrub` so that a later \
             backup can copy it"
        );
    }
    Ok(StoredObject { key, size_bytes, crc, piece: None, is_damaged: fault.is_some() })
}
