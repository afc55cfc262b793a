//! A restore: its plan, which changes nothing and tells what may be lost, and its run.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use alluvium_logstore::archive::{
    LINEAGE_KEY, Lineage, RECOVERY_OBJECT, RecoveryObject, RecoveryPoint, Stage, mark_fence,
};
use alluvium_logstore::survivor::Survivor;
use alluvium_logstore::time::WallTime;
use alluvium_pageserver::cluster::record::MAIN_BRANCH;
use alluvium_pageserver::cluster::restored::{IDENTITY_OBJECT, first_unused_number, is_paired};
use alluvium_pageserver::damage::branch_objects;
use alluvium_storage::batch::BatchDecoder;
use alluvium_storage::object::{ObjectStore, SwapError, Versioned};
use alluvium_storage::{BranchId, Lsn, ShardId, stored_columns};
use futures::future::BoxFuture;

use crate::Stores;
use crate::catalog::BackupStore;
use crate::copy::{COPIES, Expected, Progress, SMALL_REQUESTS, concurrently};
use crate::error::BackupError;
use crate::image::{Image, begin_of, key_of};
use crate::install::{Renewal, install, superseded};
use crate::log_source::{LogSource, surviving_states};
use crate::memory_metadata::MemoryMetadata;
use crate::region::handover;
use crate::verify::verify_suspects;

/// The maximum number of attempts to read a consistent image, or to fence, while the old cluster is still running.
const ATTEMPTS: usize = 5;
/// The search for later branches stops after this many consecutive unused branch numbers. Deleted branches leave gaps.
const UNUSED_NUMBERS: u64 = 8;

/// The origin of a restored database.
#[derive(Clone)]
pub enum Source {
    /// The target itself: its archive, or its newest backup if it is a store of backups.
    Own,
    /// The target, and the log of one stopped node.
    Survivor(Arc<Survivor>),
    /// The target is a store of backups, and ceases to be one: this backup becomes its database.
    OwnBackup(u64),
    /// A backup in another store, by default the newest. It is copied to the target, which must be empty.
    Backup(BackupStore, Option<u64>),
    /// A backup in another store, by default the newest, whose layers are not copied. The target reads them from the
    /// backup through [`ObjectStore::with_fallback`].
    View(BackupStore, Option<u64>),
    /// The objects and the log of a stopped `alluvium dev`. They are copied to the target, which must be empty.
    Directory(ObjectStore, Arc<Survivor>),
}

/// A branch after the restore.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BranchSummary {
    /// The number of the branch.
    pub branch: BranchId,
    pub name: String,
    /// The end of the branch's log.
    pub end_lsn: Lsn,
    /// The primary's clock at its last commit, if that is known.
    pub last_commit: Option<WallTime>,
    /// Bytes of log beyond the end that the layers prove to have been committed, and that are discarded.
    pub discarded_bytes: u64,
}

/// The outcome of a restore, and what it loses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// Commits that were acknowledged before this time of the log's clock are kept. Later ones may be lost.
    pub time: WallTime,
    /// The backup that is restored.
    pub backup: Option<u64>,
    /// The target ceases to be a store of backups.
    pub consumes_backups: bool,
    /// Whether the restore completes a switchover, so that replication slots, subscriptions and jobs continue.
    pub continues_flows: bool,
    /// The log of the surviving node reaches further than the archive.
    pub uses_survivor: bool,
    /// A restore has completed before, and no log has begun with it yet. There is nothing to do.
    pub is_complete: bool,
    pub branches: Vec<BranchSummary>,
    /// The branches that were created after `time`. The restore deletes them.
    pub lost_branches: Vec<BranchId>,
    /// Bytes of layers that are copied.
    pub copied_bytes: u64,
}

/// The steps that a plan has found to be needed.
enum Steps {
    /// The restore uses the target's own data, which is read again after the old cluster is fenced.
    InPlace(Option<Arc<Survivor>>),
    /// The restore imports the database's state from another source.
    Import(Box<Import>),
    Nothing,
}

struct Import {
    image: Image,
    log: LogSource,
    /// The store that layers are copied from.
    layers: Option<ObjectStore>,
    checksums: BTreeMap<String, u32>,
    /// The backup was chosen as the newest one, and not by its number.
    is_newest: bool,
    /// The recovery object that the plan found.
    found: Option<(RecoveryObject, Versioned)>,
}

/// A restore that has been checked and not begun.
pub struct Restore {
    target: Stores,
    steps: Steps,
    /// The store's fence when the plan was made. Every attempt to restore raises it.
    fence: u32,
    /// The plan of the restore. If the old cluster is still running, [`Restore::run`] may keep more.
    pub summary: Summary,
}

fn refused<T>(reason: &str) -> Result<T, BackupError> {
    Err(BackupError::Refused(reason.to_owned()))
}

impl Restore {
    /// Reads and checks what a restore of `target` needs, and changes nothing. Layers are read only if they are known
    /// to have been damaged.
    pub fn plan(target: Stores, source: Source) -> BoxFuture<'static, Result<Restore, BackupError>> {
        Box::pin(async move {
            let found = RecoveryObject::read(&target.archive).await?;
            let stage = found.as_ref().map(|(found, _)| found.stage);
            let own_backups = BackupStore::new(target.objects.clone(), 0);
            let holds_backups =
                matches!(stage, Some(Stage::Backup | Stage::Importing(_))) && own_backups.exists().await?;
            match source {
                Source::Own if holds_backups => Restore::of_backup(target, found, &own_backups, None, None).await,
                Source::OwnBackup(id) if holds_backups => {
                    Restore::of_backup(target, found, &own_backups, Some(id), None).await
                }
                Source::OwnBackup(_) => refused("the store holds no backups"),
                _ if holds_backups => refused("the store holds backups: restore into an empty one"),
                Source::Own => Restore::in_place(target, None).await,
                Source::Survivor(survivor) => Restore::in_place(target, Some(survivor)).await,
                Source::Backup(backups, id) => Restore::of_backup(target, found, &backups, id, Some(true)).await,
                Source::View(backups, id) => Restore::of_backup(target, found, &backups, id, Some(false)).await,
                Source::Directory(objects, survivor) => {
                    let log = LogSource::surviving(&objects, None, &survivor).await?;
                    check_pairing(&objects, &log.point).await?;
                    let (image, ahead) = Image::capture(&objects, &log.point, &log.trusted, None).await?;
                    let summary = summarize(&image, &log, &ahead).await?;
                    let import = Import {
                        image,
                        log,
                        layers: Some(objects.clone()),
                        checksums: BTreeMap::new(),
                        is_newest: false,
                        found,
                    };
                    Restore::import(target, import, &objects, summary).await
                }
            }
        })
    }

    async fn in_place(target: Stores, survivor: Option<Arc<Survivor>>) -> Result<Restore, BackupError> {
        let mut attempt = 1;
        loop {
            let found = RecoveryObject::read(&target.archive).await?.map(|(found, _)| found);
            let is_complete = found.as_ref().is_some_and(|found| found.stage == Stage::Prepared);
            if let (true, Some(found), Some(survivor)) = (is_complete, &found, &survivor) {
                check_covered(&found.point, survivor).await?;
            }
            let log = own_log(&target, found.as_ref(), survivor.as_ref().filter(|_| !is_complete)).await?;
            let summary = async {
                let (image, ahead) = Image::capture(&target.objects, &log.point, &log.trusted, None).await?;
                let lost_branches = later_branches(&target.objects, &image).await?;
                Ok(Summary { lost_branches, is_complete, ..summarize(&image, &log, &ahead).await? })
            };
            match summary.await {
                Ok(summary) => {
                    let steps = if is_complete { Steps::Nothing } else { Steps::InPlace(survivor) };
                    return Ok(Restore { target, steps, fence: found.map_or(0, |found| found.fence), summary });
                }
                // A cluster that still runs may have deleted what its newer point does not need.
                Err(BackupError::Damaged(_)) if attempt < ATTEMPTS => attempt += 1,
                Err(error) => return Err(error),
            }
        }
    }

    /// Plans a restore from a backup. `copies` says whether layers are copied, and is `None` if the target is the
    /// backup store itself.
    async fn of_backup(
        target: Stores,
        found: Option<(RecoveryObject, Versioned)>,
        backups: &BackupStore,
        id: Option<u64>,
        copies: Option<bool>,
    ) -> Result<Restore, BackupError> {
        let (record, mut descriptor) = backups.open(id, copies.is_none()).await?;
        // The restored database gets the present retention, which may be longer than that of an old backup.
        if let Some(retention) = backups.last_seen().retention {
            retention.put_into(&mut descriptor.image.point.state)?;
        }
        verify_suspects(backups, &record, &descriptor).await?;
        let log = LogSource::archived(backups.objects(), descriptor.image.point.clone());
        let summary = summarize(&descriptor.image, &log, &BTreeMap::new()).await?;
        let summary = Summary { backup: Some(record.id), consumes_backups: copies.is_none(), ..summary };
        let checksums = descriptor
            .objects
            .into_iter()
            .filter(|object| !object.is_damaged)
            .map(|object| (object.key, object.crc))
            .collect();
        let layers = (copies == Some(true)).then(|| backups.objects().clone());
        let import = Import { image: descriptor.image, log, layers, checksums, is_newest: id.is_none(), found };
        Restore::import(target, import, backups.objects(), summary).await
    }

    async fn import(
        target: Stores,
        import: Import,
        source: &ObjectStore,
        mut summary: Summary,
    ) -> Result<Restore, BackupError> {
        let point = &import.image.point;
        let fence = import.found.as_ref().map_or(0, |(found, _)| found.fence);
        match &import.found {
            _ if summary.consumes_backups => {}
            Some((found, _)) if matches!(found.stage, Stage::Importing(_)) => {
                // Layers that were copied before are kept: they must be of the same history.
                if identity_of(&found.point).await? != identity_of(point).await? {
                    return refused(
                        "the store holds an unfinished restore of another database: restore into an empty one",
                    );
                }
            }
            Some((found, _)) if found.stage == Stage::Prepared && is_made_of(&found.point, &import.image) => {
                return Ok(Restore {
                    target,
                    steps: Steps::Nothing,
                    fence,
                    summary: Summary { is_complete: true, ..summary },
                });
            }
            Some(_) => return Err(not_empty(RECOVERY_OBJECT)),
            None => {
                for key in [IDENTITY_OBJECT.to_owned(), key_of(MAIN_BRANCH, ShardId(0))] {
                    if target.objects.read_versioned(&key).await?.is_some() {
                        return Err(not_empty(&key));
                    }
                }
            }
        }
        let layers: Vec<_> = import.image.layers().iter().map(|layer| (layer.key(), layer.size_bytes)).collect();
        let finds =
            layers.iter().map(|(key, size)| Expected { key, size_bytes: *size, crc: None }.find(source)).collect();
        concurrently(SMALL_REQUESTS, finds).await?;
        // Only the store of the backups itself can be the one successor of the database.
        summary.continues_flows = summary.consumes_backups && handover::is_last(source, &import.image.point).await?;
        if import.layers.is_some() {
            summary.copied_bytes = layers.iter().map(|(_, size_bytes)| size_bytes).sum();
        }
        Ok(Restore { target, steps: Steps::Import(Box::new(import)), fence, summary })
    }

    /// Whether [`Restore::run`] fences the log that is archived to the target.
    pub fn fences_a_log(&self) -> bool {
        matches!(self.steps, Steps::InPlace(_))
    }

    /// Fences the old cluster and prepares the store for a blank log. After an error other than [`BackupError::Refused`], plan and
    /// run it again. Refused if another restore has overtaken this one since the plan.
    pub fn run(self, renewal: Renewal, progress: &Progress) -> BoxFuture<'_, Result<Summary, BackupError>> {
        Box::pin(async move {
            let archive = self.target.archive.clone();
            let fence = self.fence;
            let outcome = self.run_steps(renewal, progress).await;
            // A race shows in many ways, such as a conflict or a missing object.
            if outcome.is_err()
                && let Ok(Some((found, _))) = RecoveryObject::read(&archive).await
            {
                let is_own = match found.stage {
                    Stage::Restoring(attempt) | Stage::Importing(attempt) => attempt == renewal.archive,
                    _ => found.point.lineage.restored == renewal.now,
                };
                if found.fence > fence && !is_own {
                    return Err(superseded());
                }
            }
            outcome
        })
    }

    async fn run_steps(self, renewal: Renewal, progress: &Progress) -> Result<Summary, BackupError> {
        let Restore { target, steps, fence, summary } = self;
        match steps {
            Steps::Nothing => Ok(summary),
            Steps::InPlace(survivor) => run_in_place(&target, survivor.as_ref(), fence, renewal).await,
            Steps::Import(import) => {
                let Import { mut image, log, layers, checksums, is_newest, found } = *import;
                if summary.consumes_backups {
                    let backups = BackupStore::new(target.objects.clone(), renewal.archive);
                    backups.close().await?;
                    // The backup may have been collected since the plan. One that is listed now keeps its objects.
                    let (record, _) = backups.open(summary.backup.filter(|_| !is_newest), true).await?;
                    // The store's other backups are given up, so a newer one must not be passed over.
                    if Some(record.id) != summary.backup {
                        let reason = format!("backup {} has become the newest since the plan", record.id);
                        return Err(BackupError::NotFound(reason));
                    }
                }
                let timeline = found.as_ref().map_or(0, |(found, _)| found.fence).max(image.point.lineage.timeline) + 1;
                let importing = RecoveryObject {
                    stage: Stage::Importing(renewal.archive),
                    fence: timeline,
                    point: image.point.clone(),
                };
                let held = importing.swap(&target.archive, found.as_ref().map(|(_, version)| version)).await?;
                if let Some(source) = &layers {
                    copy_layers(&image, &checksums, source, &target.objects, progress).await?;
                }
                let lineage = Lineage { log: renewal.archive, timeline, restored: renewal.now };
                if summary.continues_flows {
                    handover::continue_flows(&mut image.point, &lineage).await?;
                }
                install(&target, &image, &log, lineage, renewal, &held).await?;
                Ok(summary)
            }
        }
    }
}

fn not_empty(key: &str) -> BackupError {
    BackupError::Refused(format!("the store already holds a database (object {key:?}): restore into an empty one"))
}

async fn identity_of(point: &RecoveryPoint) -> Result<Option<String>, BackupError> {
    Ok(MemoryMetadata::of(point.state.clone()).1.load().await?.store)
}

/// Returns whether the recovery point that a restore prepared was derived from `image`.
fn is_made_of(prepared: &RecoveryPoint, image: &Image) -> bool {
    let same_end = |branch: BranchId| prepared.state.end(branch) == image.point.state.end(branch);
    prepared.time == image.point.time && image.manifests.iter().all(|manifest| same_end(manifest.branch))
}

/// Refuses a surviving log that a completed restore does not cover: it may be the only copy of its commits.
async fn check_covered(prepared: &RecoveryPoint, survivor: &Survivor) -> Result<(), BackupError> {
    let (committed, state) = surviving_states(survivor, 0).await?;
    if let Some(found) = state.metadata.get(LINEAGE_KEY) {
        let own = Lineage::decode(found.bytes.clone());
        let own = own
            .map_err(|error| BackupError::Damaged(format!("cannot read the WAL of the surviving log node: {error}")))?;
        // A restore in place keeps the log's number, and takes a higher timeline.
        if (own.log != 0 && own.log != prepared.lineage.log) || own.timeline >= prepared.lineage.timeline {
            return refused("the store was already restored, from another log than the surviving one: keep that log");
        }
    }
    let surviving = MemoryMetadata::of(state.clone()).1.load().await?;
    let restored = MemoryMetadata::of(prepared.state.clone()).1.load().await?;
    for (stream, found) in &state.streams {
        // A restore leaves out the streams of deleted branches.
        let is_deleted = !prepared.state.streams.contains_key(stream)
            && match (surviving.branches.get(stream), restored.branches.get(stream)) {
                (None, None) => found.end_lsn == committed.end(*stream),
                (own, other) => own.into_iter().chain(other).any(|record| !record.is_served()),
            };
        if !is_deleted && found.end_lsn > prepared.state.end(*stream) {
            return refused(&format!(
                "the store was already restored without later commits of branch {stream} that the surviving log has: keep that \
                 log, it may be their only copy"
            ));
        }
    }
    Ok(())
}

/// Refuses a log that is not the store's own.
async fn check_pairing(objects: &ObjectStore, point: &RecoveryPoint) -> Result<(), BackupError> {
    let stored = objects.read_versioned(IDENTITY_OBJECT).await?;
    match (stored, identity_of(point).await?) {
        (Some(stored), Some(logged)) if is_paired(objects, Some(&stored.bytes), &logged).await? => Ok(()),
        (None, Some(logged)) if is_paired(objects, None, &logged).await? => Ok(()),
        (stored, logged) => {
            let stored = stored.map(|found| String::from_utf8_lossy(&found.bytes).into_owned());
            let [stored, logged] = [stored, logged].map(|name| name.unwrap_or_else(|| "none".to_owned()));
            refused(&format!("the log belongs to database {logged}, but object {IDENTITY_OBJECT:?} names {stored}"))
        }
    }
}

/// The log that a restore in place continues.
async fn own_log(
    target: &Stores,
    found: Option<&RecoveryObject>,
    survivor: Option<&Arc<Survivor>>,
) -> Result<LogSource, BackupError> {
    let stage = found.map(|found| found.stage);
    if matches!(stage, Some(Stage::Importing(_) | Stage::Backup)) {
        return refused("the store holds no complete database or backup: repeat the command that was interrupted");
    }
    let log = match (found.map(|found| found.point.clone()), survivor) {
        (point, Some(survivor)) => LogSource::surviving(&target.archive, point, survivor).await?,
        (Some(point), None) => LogSource::archived(&target.archive, point),
        (None, None) => {
            return Err(BackupError::Damaged(format!(
                "object {RECOVERY_OBJECT:?} is missing: the store holds no database, or its log was not archived there"
            )));
        }
    };
    if matches!(stage, Some(Stage::Restoring(_))) {
        // An interrupted restore may have replaced the current identity already.
        let identity = identity_of(&log.point).await?.unwrap_or_default();
        target.objects.get(&alluvium_pageserver::cluster::restored::identity_key(&identity)).await?;
    } else {
        check_pairing(&target.objects, &log.point).await?;
    }
    Ok(log)
}

async fn run_in_place(
    target: &Stores,
    survivor: Option<&Arc<Survivor>>,
    planned_fence: u32,
    renewal: Renewal,
) -> Result<Summary, BackupError> {
    for _ in 0..ATTEMPTS {
        let (found, version) = RecoveryObject::read(&target.archive).await?.unzip();
        // Another restore has completed since the plan, and its cluster may run already.
        if found
            .as_ref()
            .is_some_and(|found| found.fence > planned_fence && !matches!(found.stage, Stage::Restoring(_)))
        {
            return Err(superseded());
        }
        let log = own_log(target, found.as_ref(), survivor).await?;
        let timeline = found.as_ref().map_or(0, |found| found.fence).max(log.point.lineage.timeline) + 1;
        // The archive's own point stays: it is all that a repetition without the surviving node has.
        let point = match found {
            Some(found) => found.point,
            None => {
                let (committed, _) = survivor.expect("there is a log").states(0)?;
                RecoveryPoint { state: committed, ..log.point.clone() }
            }
        };
        let restoring = RecoveryObject { stage: Stage::Restoring(renewal.archive), fence: timeline, point };
        mark_fence(&target.archive, timeline).await?;
        let held = match restoring.swap(&target.archive, version.as_ref()).await {
            Ok(held) => held,
            Err(SwapError::Conflict { .. }) => continue,
            Err(error) => return Err(error.into()),
        };
        let id = Some(log.point.lineage.log).filter(|id| *id != 0).unwrap_or(renewal.archive);
        let lineage = Lineage { log: id, timeline, restored: renewal.now };
        let fence = Some(lineage.first_generation());
        let (image, ahead) = Image::capture(&target.objects, &log.point, &log.trusted, fence).await?;
        let lost_branches = later_branches(&target.objects, &image).await?;
        let summary = Summary { lost_branches, ..summarize(&image, &log, &ahead).await? };
        install(target, &image, &log, lineage, renewal, &held).await?;
        if let Err(error) = delete_leftovers(&target.objects, &image, &summary.lost_branches).await {
            tracing::warn!(%error, "cannot delete obsolete objects from before the restore; this only wastes space");
        }
        return Ok(summary);
    }
    Err(BackupError::Refused(format!(
        "object {RECOVERY_OBJECT:?} keeps changing: the cluster still runs, and nothing was changed"
    )))
}

/// Reads the whole log that is not in layers, which checks it, and finds each branch's last commit.
async fn summarize(image: &Image, log: &LogSource, ahead: &BTreeMap<BranchId, Lsn>) -> Result<Summary, BackupError> {
    let snapshot = image.snapshot().await?;
    let mut summary = Summary { time: image.point.time, uses_survivor: log.is_survivor(), ..Summary::default() };
    for (branch, from, end) in image.tails().await? {
        let record = snapshot.branches.get(&branch).expect("the tails are those of the directory's branches");
        let begin = begin_of(record).0;
        let own = image.manifests.iter().filter(|manifest| manifest.branch == branch);
        // A manifest that ends before its branch begins lacks the last inherited commits.
        let newest = own.filter(|manifest| manifest.durable_lsn.0 >= begin).max_by_key(|manifest| manifest.durable_lsn);
        let mut last_commit_us = newest.map_or(record.commit_us, last_commit_us);
        let mut reader = log.read(branch, from, end);
        let mut decoder = BatchDecoder::new(from.advance(begin));
        while let Some(chunks) = reader.next().await? {
            for chunk in chunks {
                let fed = decoder.feed(chunk.start_lsn.advance(begin), chunk.epoch, chunk.bytes);
                fed.map_err(|error| {
                    BackupError::Damaged(format!("cannot restore the WAL of branch {branch}: {error}"))
                })?;
                while let Some(batch) = decoder.next_batch() {
                    last_commit_us = Some(batch.commit_time_us);
                }
            }
        }
        let last_commit = last_commit_us.map(WallTime::from_unix_us);
        // The time is only shown. The log's positions have decided what is kept.
        if let Some(time) = last_commit.filter(|_| summary.uses_survivor)
            && time.trusting_clocks() > summary.time.trusting_clocks()
        {
            summary.time = time;
        }
        let end_lsn = end.advance(begin);
        let discarded_bytes = ahead.get(&branch).map_or(0, |reached| reached.0.saturating_sub(end_lsn.0));
        if !record.hidden && record.trashed.is_none() {
            let name = record.name.clone();
            summary.branches.push(BranchSummary { branch, name, end_lsn, last_commit, discarded_bytes });
        }
    }
    Ok(summary)
}

/// The time of a manifest's last commit; `None` also if the recovery point lies within a time layer.
fn last_commit_us(manifest: &alluvium_storage::manifest::Manifest) -> Option<u64> {
    let stored = || manifest.time_layers().last()?.last_commit();
    manifest.recent_commits.last().copied().or_else(stored).map(|commit| commit.time_us)
}

/// Branches in the store that were made after the image.
async fn later_branches(store: &ObjectStore, image: &Image) -> Result<Vec<BranchId>, BackupError> {
    let first = first_unused_number(&image.snapshot().await?);
    let mut found = Vec::<BranchId>::new();
    let mut number = first;
    while number < found.last().map_or(first, |last| last.0 + 1) + UNUSED_NUMBERS {
        if store.read_versioned(&key_of(BranchId(number), ShardId(0))).await?.is_some() {
            found.push(BranchId(number));
        }
        number += 1;
    }
    Ok(found)
}

/// Deletes the lost branches, and the columnar copies of the old timeline.
async fn delete_leftovers(store: &ObjectStore, image: &Image, lost: &[BranchId]) -> Result<(), BackupError> {
    let branches = image.manifests.iter().filter(|manifest| manifest.shard == ShardId(0));
    let mut keys = Vec::new();
    for manifest in branches {
        keys.extend(store.list(&stored_columns::prefix(manifest.branch, image.point.lineage.timeline)).await?);
    }
    for branch in lost {
        keys.extend(branch_objects(store, *branch).await?);
    }
    let deletions = keys.iter().map(|key| async move { Ok(store.delete(key).await?) }).collect();
    concurrently(SMALL_REQUESTS, deletions).await.map(drop)
}

/// Copies the layers, skipping those that an interrupted attempt has already copied. An object appears only once it is
/// complete and checked.
async fn copy_layers(
    image: &Image,
    checksums: &BTreeMap<String, u32>,
    from: &ObjectStore,
    to: &ObjectStore,
    progress: &Progress,
) -> Result<(), BackupError> {
    let present: HashSet<String> = to.list("branches").await?.into_iter().collect();
    let mut layers: Vec<_> = image.layers().iter().map(|layer| (layer.key(), layer.size_bytes)).collect();
    layers.retain(|(key, _)| !present.contains(key));
    progress.expect(layers.iter().map(|(_, size_bytes)| size_bytes).sum());
    let mut copies = Vec::new();
    for (key, size_bytes) in &layers {
        let expected = Expected { key, size_bytes: *size_bytes, crc: checksums.get(key).copied() };
        copies.push(expected.copy(from, Some(to), progress));
    }
    concurrently(COPIES, copies).await.map(drop)
}
