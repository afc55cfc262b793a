//! Making backups beside a running cluster, from its object store alone.
//!
//! The cluster is not asked to keep anything. When compaction deletes a layer before it is copied, the backup goes on with a newer
//! image, and keeps what it has copied. The oldest layers are copied first, so each round has less to do than the one before.
//!
//! A continuous backup does not wait for new layers: it takes the manifests of the backup before and more log, while they are copied
//! in the background. So a compaction does not delay the backup of commits.
//!
//! A backup goes on without an object that the source has lost. It then lacks a layer, or a whole branch other than `main`.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use alluvium_cluster::health::events::Event;
use alluvium_cluster::health::{ProblemKind, events};
use alluvium_layers::layer::LayerDescriptor;
use alluvium_layers::manifest::Manifest;
use alluvium_logstore::archive::{
    Piece, PieceReader, RECOVERY_OBJECT, ReadError, RecoveryObject, RecoveryPoint, Stage, piece_key, request_repair,
};
use alluvium_logstore_api::archive::{ArchivedRange, Lineage};
use alluvium_logstore_api::client::MetadataClient;
use alluvium_logstore_api::time::{TwoClocks, WallTime};
use alluvium_objects::Transfers;
use alluvium_storage::object::Finding;
use alluvium_storage::object::finding::{ALTERED, MISSING};
use alluvium_storage::{BranchId, Lsn};
use futures::future::BoxFuture;
use metrics::counter;
use tokio::time::Instant;

use crate::ancestry::refuse_put_back;
use crate::catalog::{
    BackupStore, Catalog, FIRST_RETENTION, MAX_BACKUPS, MORE_SUSPECTS, References, Removal, Retention,
};
use crate::chunks::ChunkKeys;
use crate::copy::Progress;
use crate::descriptor::{Descriptor, StoredObject, descriptor_key};
use crate::error::BackupError;
use crate::image::{Captured, Image, KnownBranches, Reading, label_of};
use crate::layers::{BackgroundCopy, Copied, can_stand_in};
use crate::log_source::range_with;
use crate::misses::{Misses, ROUNDS_UNTIL_LOST};
use crate::record::{BackupKind, BackupRecord, MAX_NAMED_BRANCHES};
use crate::region::LagMeter;
use crate::salvage::{LostBranches, leave_out_lost};
use crate::scrub::publish;
use crate::{Stores, chunks, layers};

/// The maximum number of attempts at one backup, each with a new image.
const MAX_ROUNDS: usize = 64;
const REPAIR: &str = "`alluvium ctl repair --scrub`";
/// The pause between two attempts at a backup.
const ROUND_PAUSE: Duration = Duration::from_millis(200);
/// The interval between garbage collections of a continuous backup. An object is deleted by the second collection that
/// finds it unneeded. A reader without a lease, such as a regional standby, therefore has at least this long to read a
/// backup that has just been replaced.
pub(crate) const COLLECT_EVERY: Duration = Duration::from_secs(600);
/// The maximum amount of log that a backup copies solely for a regional standby. Beyond it, the standby restarts from
/// the layer files.
pub(crate) const MAX_BRIDGE_BYTES: u64 = 128 << 20;

/// The objects that the store of backups is known to have.
#[derive(Default)]
struct Inventory {
    /// The value of [`Catalog::deletions`] when the inventory was taken.
    deletions: u64,
    /// The number of the last backup that was begun with the inventory.
    last_id: u64,
    /// The objects whose checksums are known, by key.
    known: HashMap<String, StoredObject>,
    /// The keys of objects that an incomplete backup has left, or that belong to an older backup.
    others: HashSet<String>,
    /// The chunks of the newest descriptor.
    chunks: ChunkKeys,
    /// The lineage of the newest backup, and the ends of its streams.
    ends: (Lineage, BTreeMap<BranchId, Lsn>),
    /// The background copy of layers for a later backup.
    copying: Option<BackgroundCopy>,
    /// `known` was emptied for [`MORE_SUSPECTS`], and no backup has completed since.
    is_rechecking: bool,
}

/// Copies a database to a store of backups, once or again and again.
pub struct BackupWriter {
    source: Stores,
    log: Option<Arc<dyn MetadataClient>>,
    backups: BackupStore,
    meter: Option<Arc<LagMeter>>,
    /// The retention of a database that has none yet.
    initial_retention: Duration,
    /// Whether the writer expires old backups. It is false for the last backups before a promotion.
    expires: bool,
    /// The backups that the last run has expired.
    expired: Vec<u64>,
    /// The last run has followed a continuous backup, which a regional standby may still read.
    follows_continuous: bool,
    inventory: Option<Inventory>,
    branches: KnownBranches,
    /// The newest image whose layers have all been copied, unless it was cut back to its point.
    base: Option<Image>,
    /// The last garbage collection, and the unneeded objects that it left.
    collected: Option<(Instant, HashSet<String>)>,
    references: References,
    /// The damage that has made backups fail since the last complete backup. Only one event is recorded for it.
    reported: Option<String>,
    misses: Misses,
}

impl BackupWriter {
    /// Creates a writer. Backups that are older than the database's retention expire when a new backup is complete.
    pub fn new(source: Stores, backups: BackupStore) -> BackupWriter {
        BackupWriter {
            source,
            log: None,
            backups,
            meter: None,
            initial_retention: FIRST_RETENTION,
            expires: true,
            expired: Vec::new(),
            follows_continuous: false,
            inventory: None,
            branches: KnownBranches::default(),
            base: None,
            collected: None,
            references: References::default(),
            reported: None,
            misses: Misses::default(),
        }
    }

    /// Sets the source's log, which the writer asks to repair the damaged archive pieces that it finds.
    pub fn with_log(self, log: Arc<dyn MetadataClient>) -> BackupWriter {
        BackupWriter { log: Some(log), ..self }
    }

    /// Sets a running meter, which supplies the [`BackupRecord::lag`] of each backup.
    pub fn with_meter(self, meter: Arc<LagMeter>) -> BackupWriter {
        BackupWriter { meter: Some(meter), ..self }
    }

    /// Sets the value of `--backup-retention`. It has no effect on a database that already has a retention.
    pub fn with_initial_retention(self, period: Option<Duration>) -> BackupWriter {
        BackupWriter { initial_retention: period.unwrap_or(self.initial_retention), ..self }
    }

    /// Configures the writer for the last backups before a promotion. It then expires no backups, and its first garbage
    /// collection is not due at once.
    pub(crate) fn for_promotion(self) -> BackupWriter {
        BackupWriter { expires: false, collected: Some((Instant::now(), HashSet::new())), ..self }
    }

    /// The numbers of the backups that the last run has expired.
    pub fn expired(&self) -> &[u64] {
        &self.expired
    }

    /// The database's retention, as the last run has found or stored it.
    pub fn retention(&self) -> Option<Duration> {
        self.backups.last_seen().retention.map(|retention| retention.period)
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

    /// Whether layers have been copied in the background, which the next backup would use in place of log.
    pub fn has_new_layers(&self) -> bool {
        self.inventory
            .as_ref()
            .and_then(|inventory| inventory.copying.as_ref())
            .is_some_and(BackgroundCopy::is_finished)
    }

    /// Makes a backup of the source's newest recovery point. Only objects that the store lacks are copied.
    pub fn run<'a>(
        &'a mut self,
        kind: BackupKind,
        now: WallTime,
        progress: &'a Progress,
    ) -> BoxFuture<'a, Result<BackupRecord, BackupError>> {
        Box::pin(async move {
            let lineage = self.source_point().await?.lineage;
            if self.inventory.is_none() {
                self.backups.prepare(lineage).await?;
            }
            if kind == BackupKind::OnDemand {
                self.branches.forget_all();
            }
            let mut copied_bytes = 0;
            let mut last = None;
            let mut repeated = 0;
            for _ in 0..MAX_ROUNDS {
                match self.round(kind, now, progress, &mut copied_bytes).await {
                    Ok(Some(record)) => {
                        if record.damaged_branches.is_empty() {
                            self.reported = None;
                        } else {
                            let names = record.damaged_branches.join(", ");
                            let message = format!(
                                "backups lack parts of these branches, until {REPAIR} has repaired them: {names}"
                            );
                            self.report_damage(message, now).await;
                        }
                        if let Err(error) = self.collect_garbage(kind).await {
                            counter!("alluvium_backup_failures_total").increment(1);
                            tracing::warn!(%error, "cannot delete the files of old backups");
                            // A damaged chunk of a descriptor may be the cause. The next backup writes its chunks again.
                            self.inventory.iter_mut().for_each(|inventory| inventory.chunks.stored.clear());
                        }
                        return Ok(record);
                    }
                    Ok(None) => {}
                    Err(BackupError::Damaged(reason)) => {
                        // The log that goes with it may be the cause.
                        self.base = None;
                        let copied = self.inventory.as_ref().map(|inventory| &inventory.known);
                        self.branches
                            .forget_incomplete(|layer| copied.is_some_and(|known| known.contains_key(&layer.key())));
                        repeated = if last.as_ref() == Some(&reason) { repeated + 1 } else { 1 };
                        if repeated >= ROUNDS_UNTIL_LOST {
                            self.report_damage(format!("backups fail until {REPAIR} has repaired this: {reason}"), now)
                                .await;
                            return Err(BackupError::Damaged(reason));
                        }
                        last = Some(reason);
                    }
                    Err(error) => return Err(error),
                }
                tokio::time::sleep(ROUND_PAUSE).await;
            }
            Err(BackupError::Unavailable(
                "compaction replaces data files faster than the backup can copy them".to_owned(),
            ))
        })
    }

    async fn report_damage(&mut self, message: String, now: WallTime) {
        if let Some(log) = &self.log
            && self.reported.replace(message.clone()).is_none_or(|before| before != message)
        {
            events::record(
                &**log,
                now.to_unix_us(),
                Event::error(ProblemKind::StorageDamaged.name(), "backups", message),
            )
            .await;
        }
    }

    /// Makes one attempt at a backup, with one image. Returns `None` if objects were being deleted from the backup
    /// store at the start of the attempt or during it.
    async fn round(
        &mut self,
        kind: BackupKind,
        now: WallTime,
        progress: &Progress,
        copied_bytes: &mut u64,
    ) -> Result<Option<BackupRecord>, BackupError> {
        let begin = |catalog: &mut Catalog| {
            if kind == BackupKind::OnDemand && catalog.backups.len() >= MAX_BACKUPS {
                return Err(BackupError::Refused(format!(
                    "the store has {MAX_BACKUPS} backups: delete some, or shorten their retention"
                )));
            }
            catalog.last_id += 1;
            Ok(())
        };
        let catalog = self.backups.change(begin).await?;
        let numbered_at = Instant::now();
        if let Some((log, damage)) = self.log.as_ref().zip(catalog.damage.as_ref()) {
            publish(&**log, now, damage).await;
        }
        if !catalog.deleters.is_empty() {
            self.backups.wait_for_deleters(catalog.deletions).await?;
            return Ok(None);
        }
        // A store that gives out a number again was emptied, or put back from a copy, and has lost objects too.
        let is_stale =
            |inventory: &Inventory| inventory.deletions != catalog.deletions || inventory.last_id >= catalog.last_id;
        if self.inventory.as_ref().is_none_or(is_stale) {
            self.inventory = Some(take_inventory(&self.backups, &catalog).await?);
        }
        self.inventory.iter_mut().for_each(|inventory| inventory.last_id = catalog.last_id);
        // The point before the manifests: its log reaches back to any manifest that is read later.
        let point = self.source_point().await?;
        if point.lineage.log != catalog.log {
            return Err(BackupError::Refused(
                "the source database differs from that of the existing backups".to_owned(),
            ));
        }
        refuse_put_back(&catalog, &point)?;
        let Captured { mut image, ahead, lost } =
            Image::capture_as(&self.source.objects, &point, &Default::default(), Reading::Backup, &mut self.branches)
                .await?;
        self.misses.begin_round();
        let doubtful: Vec<&String> = lost.values().filter(|reason| !self.misses.is_lost(reason)).collect();
        if let Some(reason) = doubtful.first() {
            return Err(BackupError::Damaged((*reason).clone()));
        }
        let mut left_out = leave_out_lost(&mut image, &lost).await?;
        let stored = catalog.retention.max(Retention::of(&point.state)?);
        let retention = stored.unwrap_or(Retention::initial(self.initial_retention));
        retention.put_into(&mut image.point.state)?;
        let inventory = self.inventory.as_mut().expect("taken above");
        // After a verification that found more damage than the catalog lists, all copies are checked, once for all rounds.
        if catalog.suspects.iter().any(|key| key == MORE_SUSPECTS) && !inventory.is_rechecking {
            inventory.is_rechecking = true;
            inventory.chunks.stored.clear();
            inventory.others.extend(std::mem::take(&mut inventory.known).into_keys());
        }
        // Copies that a verification found damaged are checked again, and replaced.
        for key in &catalog.suspects {
            inventory.others.extend(inventory.known.remove(key).map(|object| object.key));
            if inventory.chunks.stored.remove(key) {
                // Earlier backups share it, so its own object must be written again.
                inventory.chunks.inline.insert(key.clone());
            }
        }
        let mut copier = Copier {
            source: &self.source,
            log: self.log.as_deref(),
            now,
            backups: &self.backups,
            inventory,
            copied_bytes,
            misses: &mut self.misses,
        };
        let mut is_rewound = !ahead.is_empty();
        if kind == BackupKind::Continuous
            && let Some(manifests) = copier.defer_layers(&mut self.base, &image, is_rewound).await?
        {
            image.manifests = manifests;
            is_rewound = false;
        } else if copier.missing(&image).is_empty() {
            // Its image is older than this one.
            copier.inventory.copying = None;
        }
        // The log first: the archive drops it soon.
        let is_followed = catalog.backups.iter().any(|record| record.kind == BackupKind::Continuous);
        let mut objects = loop {
            match copier.copy_tails(&point, &mut image, is_followed).await {
                Ok(objects) => break objects,
                Err((Some(stream), BackupError::Damaged(reason))) if copier.misses.is_lost(&reason) => {
                    let Some(branch) = image.earliest_reader(stream).await? else {
                        return Err(BackupError::Damaged(reason));
                    };
                    left_out.extend(leave_out_lost(&mut image, &LostBranches::from([(branch, reason)])).await?);
                }
                Err((_, error)) => return Err(error),
            }
        };
        let lost_layers = copier.copy_layers(&image, progress, &mut objects).await?;
        objects
            .iter_mut()
            .filter(|object| object.first_backup == 0)
            .for_each(|object| object.first_backup = catalog.last_id);
        let snapshot = image.snapshot().await?;
        let mut unsound: HashSet<&str> = lost_layers.iter().map(String::as_str).collect();
        unsound.extend(objects.iter().filter(|object| object.is_damaged).map(|object| object.key.as_str()));
        let incomplete =
            if unsound.is_empty() { Default::default() } else { image.users_of(|key| unsound.contains(key)) };
        let incomplete = incomplete.iter().map(|branch| label_of(&snapshot.branches[branch]));
        let missing_branches =
            left_out.iter().map(|lost| (lost.branch.0, lost.name.clone())).take(MAX_NAMED_BRANCHES).collect();
        let damaged_branches =
            left_out.into_iter().map(|lost| lost.name).chain(incomplete).take(MAX_NAMED_BRANCHES).collect();
        let branches: Vec<_> = snapshot.branches.values().filter(|record| record.is_live()).collect();
        let log_time_us = match &self.log {
            Some(log) => log.remote_time_us().await.ok().flatten(),
            None => None,
        };
        // The point has an earlier reading of the log's clock, which can only delay an expiry.
        let clocks = TwoClocks::new(now, log_time_us.map_or(point.time, WallTime::from_unix_us));
        let record = BackupRecord {
            id: catalog.last_id,
            kind,
            position: point.position(),
            last_command: point.state.history.newest().map(|command| (command.term_id, command.index)),
            created: clocks.stamp(),
            recovery_time: point.time,
            lag: self.meter.as_ref().and_then(|meter| meter.lag_of(&point.state, numbered_at)),
            size_bytes: objects.iter().map(|object| object.size_bytes).sum(),
            copied_bytes: *copier.copied_bytes,
            objects: objects.len() as u64,
            branch_count: branches.len() as u64,
            damaged_branches,
            missing_branches,
            branches: branches.into_iter().take(MAX_NAMED_BRANCHES).map(|record| record.name.clone()).collect(),
        };
        let key = descriptor_key(record.id);
        let descriptor = Descriptor { record: record.clone(), image, objects };
        copier.inventory.chunks =
            chunks::write(self.backups.objects(), &key, descriptor.encode(&key), &copier.inventory.chunks).await?;
        let chunks = &copier.inventory.chunks.stored;
        let expires = self.expires;
        let list = |latest: &mut Catalog| {
            if latest.deletions == catalog.deletions {
                // An option does not replace the value that another process has stored since the start of this round.
                latest.retention = latest.retention.max(stored).or(Some(retention));
                latest.add(record.clone());
                if expires {
                    latest.expire(clocks);
                }
                let is_sound = |key: &String| {
                    chunks.contains(key)
                        || descriptor.objects.iter().any(|object| object.key == *key && !object.is_damaged)
                };
                latest
                    .suspects
                    .retain(|key| !catalog.suspects.contains(key) || !(is_sound(key) || key == MORE_SUSPECTS));
            }
            Ok(())
        };
        let listed = self.backups.change(list).await?;
        let is_listed = listed.backups.contains(&record);
        if !is_listed {
            // Its objects may be gone, so a rebuilt catalog must not list it.
            self.backups.objects().delete(&key).await?;
        }
        copier.inventory.is_rechecking = false;
        copier.inventory.ends = ends_of(&point);
        self.base = (!is_rewound).then_some(descriptor.image);
        // Only the newest backup's objects are remembered, so that the inventory stays small.
        copier.inventory.known = descriptor.objects.into_iter().map(|object| (object.key.clone(), object)).collect();
        if is_listed {
            self.meter.iter().for_each(|meter| meter.note_backup(&point.state));
            self.follows_continuous = catalog.backups.last().is_some_and(|last| last.kind == BackupKind::Continuous);
            self.report_expired(&catalog, &listed, now).await;
        }
        Ok(is_listed.then_some(record))
    }

    /// Notes the backups that have expired between two states of the catalog, and records an event for all that have none yet.
    async fn report_expired(&mut self, before: &Catalog, after: &Catalog, now: WallTime) {
        let expired = after.deleted.iter().filter(|deleted| deleted.removal == Removal::Expired);
        let was_listed = |id: &u64| before.backups.iter().any(|record| record.id == *id);
        self.expired = expired.map(|deleted| deleted.record.id).filter(was_listed).collect();
        let awaiting = after.deleted.iter().filter(|deleted| deleted.awaits_event);
        let ids: Vec<u64> = awaiting.map(|deleted| deleted.record.id).collect();
        let Some(log) = self.log.as_ref().filter(|_| !ids.is_empty()) else { return };
        let message = format!("expired backups, which `alluvium ctl backup undelete` can bring back: {ids:?}");
        events::record(&**log, now.to_unix_us(), Event::info("backup.expired", "backups", message)).await;
        let mark = |catalog: &mut Catalog| {
            let reported = catalog.deleted.iter_mut().filter(|deleted| ids.contains(&deleted.record.id));
            reported.for_each(|deleted| deleted.awaits_event = false);
            Ok(())
        };
        if let Err(error) = self.backups.change(mark).await {
            tracing::debug!(%error, "cannot note the event of expired backups; the next backup repeats it");
        }
    }

    async fn collect_garbage(&mut self, kind: BackupKind) -> Result<(), BackupError> {
        let suspects = match (kind, &self.collected) {
            (BackupKind::OnDemand, None) if !self.follows_continuous => {
                return self.backups.collect_garbage(None, &mut self.references).await.map(drop);
            }
            (_, Some((at, _))) if at.elapsed() < COLLECT_EVERY => return Ok(()),
            _ => self.collected.replace((Instant::now(), HashSet::new())).map(|(_, suspects)| suspects),
        };
        // Page servers may have repaired these meanwhile.
        if let Some(Inventory { known, others, .. }) = &mut self.inventory {
            others.extend(known.extract_if(|_, object| object.is_damaged).map(|(key, _)| key));
        }
        let left = self.backups.collect_garbage(Some(&suspects.unwrap_or_default()), &mut self.references).await?;
        self.collected = Some((Instant::now(), left));
        Ok(())
    }
}

fn ends_of(point: &RecoveryPoint) -> (Lineage, BTreeMap<BranchId, Lsn>) {
    (point.lineage, point.state.streams.iter().map(|(stream, found)| (*stream, found.end_lsn)).collect())
}

/// Lists the objects of the backup store. An object of the newest backup that is missing or was damaged is left out, so
/// that it is copied again.
async fn take_inventory(backups: &BackupStore, catalog: &Catalog) -> Result<Inventory, BackupError> {
    let mut inventory = Inventory { deletions: catalog.deletions, ..Inventory::default() };
    for prefix in ["branches", "log"] {
        inventory.others.extend(backups.objects().list(prefix).await?);
    }
    let objects = match catalog.backups.last() {
        None => Vec::new(),
        Some(newest) => match backups.descriptor(catalog, newest).await {
            Ok((descriptor, chunks)) => {
                inventory.chunks.stored = chunks;
                inventory.ends = ends_of(&descriptor.image.point);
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
    now: WallTime,
    backups: &'a BackupStore,
    inventory: &'a mut Inventory,
    copied_bytes: &'a mut u64,
    misses: &'a mut Misses,
}

impl Copier<'_> {
    fn count(&mut self, bytes: u64) {
        *self.copied_bytes += bytes;
        counter!("alluvium_backup_copied_bytes_total").increment(bytes);
    }

    /// Reads the log piece that holds `wanted.start` from the source's archive. The log is asked to rewrite a damaged or
    /// missing piece. The pieces up to `wanted.end` may be read ahead.
    async fn piece(
        &self,
        pieces: &mut PieceReader,
        stream: BranchId,
        range: &ArchivedRange,
        wanted: Range<Lsn>,
        hint: Option<Lsn>,
    ) -> Result<Piece, BackupError> {
        let position = wanted.start;
        let (log, fault) = match (self.log, pieces.find(range, position, hint, wanted.end).await) {
            (Some(log), Err(ReadError::Damaged(_))) => (log, ALTERED),
            (Some(log), Err(ReadError::Missing(_))) => (log, MISSING),
            (_, found) => return Ok(found?),
        };
        if let Err(error) = request_repair(log, stream, position).await {
            tracing::warn!(%error, "cannot request a repair of the WAL archive");
        }
        let piece = pieces.find(range, position, hint, wanted.end).await?;
        let key = piece_key(range.archive, stream, piece.start_lsn());
        publish(log, self.now, &Finding::repaired(&key, fault, "it was rewritten from the log")).await;
        Ok(piece)
    }

    /// Copies the log that the layers of an image lack, and enters its ranges into the image. With `is_followed`, it also copies the log
    /// for a regional standby. A failure comes with its stream, if that is known.
    async fn copy_tails(
        &mut self,
        point: &RecoveryPoint,
        image: &mut Image,
        is_followed: bool,
    ) -> Result<Vec<StoredObject>, (Option<BranchId>, BackupError)> {
        let mut objects = Vec::new();
        image.point.ranges.clear();
        for (stream, mut from, end) in image.tails().await.map_err(|error| (None, error))? {
            let of_stream = |error| (Some(stream), error);
            if is_followed {
                from = self.bridge(point, stream, from).await.map_err(of_stream)?;
            }
            if from < end {
                let range = range_with(point, stream, from).map_err(of_stream)?;
                let copied = self.copy_pieces(stream, range, from, end, &mut objects).await.map_err(of_stream)?;
                image.point.ranges.insert(stream, copied);
            }
        }
        Ok(objects)
    }

    /// Copies the log from the end of the previous backup up to `from`, although layers already cover it. Returns the
    /// LSN at which the backup's log begins. Without this log, a regional standby must drop its sessions and its cache.
    /// A restore does not need it, so it may be missing.
    async fn bridge(&mut self, point: &RecoveryPoint, stream: BranchId, from: Lsn) -> Result<Lsn, BackupError> {
        let (lineage, ends) = &self.inventory.ends;
        let before = ends.get(&stream).copied().unwrap_or(Lsn::ZERO);
        let is_wanted = *lineage == point.lineage && before < from && from.since(before) <= MAX_BRIDGE_BYTES;
        let Some(range) = range_with(point, stream, before).ok().filter(|_| is_wanted) else { return Ok(from) };
        // The archive may have dropped these pieces, which is no damage.
        let log = self.log.take();
        let copied = self.copy_pieces(stream, range, before, from, &mut Vec::new()).await;
        self.log = log;
        match copied {
            Ok(_) => Ok(before),
            Err(BackupError::Damaged(_)) => Ok(from),
            Err(error) => Err(error),
        }
    }

    /// Adds the pieces that hold a stream from `from` to `end` to `objects`, and returns their range.
    async fn copy_pieces(
        &mut self,
        stream: BranchId,
        range: ArchivedRange,
        from: Lsn,
        end: Lsn,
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
        let mut pieces = PieceReader::new(&self.source.archive, stream);
        let mut uploads = self.backups.objects().uploads();
        while copied.end < end {
            let object = match next.and_then(|start| self.inventory.known.get(&key_at(start))).cloned() {
                Some(object) => object,
                None => match self.piece(&mut pieces, stream, &range, copied.end..end, next.map(Lsn)).await {
                    Ok(piece) => self.start_upload(&mut uploads, &range, piece).await?,
                    Err(error) => {
                        // The next attempt need not copy the pieces before this one again.
                        while self.finish_upload(&mut uploads).await? {}
                        return Err(error);
                    }
                },
            };
            let (_, start, until) = object.piece.expect("only pieces have such keys");
            copied.begin = copied.begin.min(Lsn(start));
            copied.end = Lsn(until);
            next = Some(until);
            objects.push(object);
        }
        while self.finish_upload(&mut uploads).await? {}
        Ok(copied)
    }

    /// Starts to write a piece to the backup store, as soon as the store's budget has room for it. Returns its description.
    async fn start_upload(
        &mut self,
        uploads: &mut Transfers<StoredObject>,
        range: &ArchivedRange,
        piece: Piece,
    ) -> Result<StoredObject, BackupError> {
        let bytes = piece.encode(range.archive);
        let object = StoredObject {
            key: piece_key(range.archive, piece.branch, piece.start_lsn()),
            size_bytes: bytes.len() as u64,
            crc: crc32fast::hash(&bytes),
            piece: Some((piece.branch.0, piece.start_lsn().0, piece.end_lsn().0)),
            is_damaged: false,
            first_backup: 0,
        };
        drop(piece);
        while uploads.has_result() || !uploads.has_room(object.size_bytes) {
            self.finish_upload(uploads).await?;
        }
        let store = self.backups.objects().clone();
        let written = object.clone();
        uploads.start(object.size_bytes, async move { store.put(&written.key, bytes).await.map(|()| written) });
        Ok(object)
    }

    /// Waits for the oldest upload of a piece, which only then enters the inventory. Returns false if there is no upload.
    async fn finish_upload(&mut self, uploads: &mut Transfers<StoredObject>) -> Result<bool, BackupError> {
        let Some(object) = uploads.next().await.transpose()? else { return Ok(false) };
        self.count(object.size_bytes);
        self.inventory.known.insert(object.key.clone(), object);
        Ok(true)
    }

    /// Returns the layer files of `image` that the backup store is not known to have. Each comes with a flag for
    /// whether the store may have it anyway.
    fn missing(&self, image: &Image) -> Vec<(LayerDescriptor, bool)> {
        let missing = image.layers().into_iter().filter(|layer| !self.inventory.known.contains_key(&layer.key()));
        missing.map(|layer| (layer.clone(), self.inventory.others.contains(&layer.key()))).collect()
    }

    /// Returns the manifests of `base`, if a backup of `fresh` can use them instead of waiting for new layers. The new
    /// layers are then copied in the background. That copy is skipped if `is_rewound`, because a manifest that was
    /// truncated to its recovery point fits no later point.
    async fn defer_layers(
        &mut self,
        base: &mut Option<Image>,
        fresh: &Image,
        is_rewound: bool,
    ) -> Result<Option<Vec<Manifest>>, BackupError> {
        if self.inventory.copying.as_ref().is_some_and(BackgroundCopy::is_finished) {
            *base = self.finish_background_copy().await;
        }
        let missing = self.missing(fresh);
        let Some(base) = base.as_ref().filter(|base| !missing.is_empty() && self.missing(base).is_empty()) else {
            return Ok(None);
        };
        if !can_stand_in(base, fresh).await? {
            return Ok(None);
        }
        if !is_rewound && self.inventory.copying.is_none() {
            let source = self.source.objects.clone();
            let target = self.backups.objects().clone();
            self.inventory.copying = Some(BackgroundCopy::start(fresh.clone(), missing, source, target));
        }
        Ok(Some(base.manifests.clone()))
    }

    /// Waits for the background copy, and returns its image if all layers were copied. Errors are ignored, because the
    /// next backup encounters them again.
    async fn finish_background_copy(&mut self) -> Option<Image> {
        let (image, copied) = self.inventory.copying.take()?.finish().await;
        self.note_layers(copied.ok()?).await.is_empty().then_some(image)
    }

    /// Copies the layers of an image, and adds them to `objects`. Returns the keys of the layers that the source has lost.
    async fn copy_layers(
        &mut self,
        image: &Image,
        progress: &Progress,
        objects: &mut Vec<StoredObject>,
    ) -> Result<HashSet<String>, BackupError> {
        if !self.missing(image).is_empty() {
            self.finish_background_copy().await;
        }
        let copied = layers::copy(&self.missing(image), &self.source.objects, self.backups.objects(), progress).await?;
        let mut lost = HashSet::new();
        let mut failure = None;
        for (key, error) in self.note_layers(copied).await {
            if matches!(error, BackupError::Damaged(_)) && self.misses.is_lost(&key) {
                lost.insert(key);
            } else {
                failure = failure.or(Some(error));
            }
        }
        failure.map_or(Ok(()), Err)?;
        let keys = image.layers().into_iter().map(LayerDescriptor::key).filter(|key| !lost.contains(key));
        objects.extend(keys.map(|key| self.inventory.known[&key].clone()));
        Ok(lost)
    }

    /// Adds copies to the inventory, and returns the failures with their keys.
    async fn note_layers(&mut self, copied: Copied) -> Vec<(String, BackupError)> {
        let mut failures = Vec::new();
        for (key, outcome, is_copied) in copied {
            match outcome {
                Ok(object) => {
                    if let Some(log) = self.log.filter(|_| object.is_damaged) {
                        let key = &object.key;
                        let message = format!("a backup found object {key} damaged: run `alluvium ctl repair --scrub`");
                        events::record(
                            log,
                            self.now.to_unix_us(),
                            Event::error(ProblemKind::StorageDamaged.name(), key, message),
                        )
                        .await;
                    }
                    self.count(if is_copied { object.size_bytes } else { 0 });
                    self.inventory.known.insert(object.key.clone(), object);
                }
                Err(error) => failures.push((key, error)),
            }
        }
        failures
    }
}
