//! A restore: its plan, which changes nothing and tells what may be lost, and its run.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;

use alluvium_directory::record::MAIN_BRANCH;
use alluvium_logstore::archive::{RECOVERY_OBJECT, RecoveryObject, RecoveryPoint, Stage, mark_fence};
use alluvium_logstore::survivor::Survivor;
use alluvium_logstore_api::archive::{LINEAGE_KEY, Lineage};
use alluvium_logstore_api::time::WallTime;
use alluvium_objects::{ObjectStore, SwapError, Versioned, stored_columns};
use alluvium_pageserver::cluster::store_identity::{IDENTITY_OBJECT, first_unused_number, is_paired};
use alluvium_pageserver::damage::branch_objects;
use alluvium_storage::batch::BatchDecoder;
use alluvium_storage::object::ObjectError;
use alluvium_storage::{BranchId, Lsn, ShardId};
use futures::future::BoxFuture;

use crate::Stores;
use crate::catalog::BackupStore;
use crate::copy::{COPIES, Expected, Progress, SMALL_REQUESTS, concurrently};
use crate::descriptor::Descriptor;
use crate::error::BackupError;
use crate::image::{Captured, Image, begin_of, key_of};
use crate::install::{Renewal, install, superseded};
use crate::log_source::{LogSource, surviving_states};
use crate::memory_metadata::MemoryMetadata;
use crate::region::handover;
use crate::salvage::{
    DamagedBranch, DamagedObjects, LostBranches, Selection, leave_out_lost, missing_from, needs_salvage,
};
use crate::verify::{find_damage, is_suspect};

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
    /// The target ceases to be a store of backups, once the restored one has been verified.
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
    /// The branches that are left out because of damage, or of which parts will be unreadable.
    pub damaged: Vec<DamagedBranch>,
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

/// The backup that a plan reads, and how it was chosen.
struct Choice {
    id: u64,
    /// Whether the backup was chosen as the newest one, and not by its number.
    is_newest: bool,
    /// Whether layers are copied. It is `None` if the target is the backup store itself.
    copies: Option<bool>,
}

struct Import {
    image: Image,
    log: LogSource,
    /// The store that layers are copied from.
    layers: Option<ObjectStore>,
    checksums: BTreeMap<String, u32>,
    /// The layers that are known to be missing or damaged.
    damaged: DamagedObjects,
    /// The backup was chosen as the newest one, and not by its number.
    is_newest: bool,
    /// The recovery object that the plan found.
    found: Option<(RecoveryObject, Versioned)>,
}

/// A restore that has been checked and not begun.
pub struct Restore {
    target: Stores,
    steps: Steps,
    selection: Selection,
    /// The store's fence when the plan was made. Every attempt to restore raises it.
    fence: u32,
    /// The plan of the restore. If the old cluster is still running, [`Restore::run`] may keep more.
    pub summary: Summary,
}

impl Summary {
    fn note_damage(&mut self, outcomes: Vec<DamagedBranch>) {
        let is_left_out =
            |branch| outcomes.iter().any(|outcome| outcome.branch == branch && outcome.unreadable.is_none());
        self.branches.retain(|kept| !is_left_out(kept.branch));
        self.damaged.extend(outcomes);
    }
}

fn refused<T>(reason: &str) -> Result<T, BackupError> {
    Err(BackupError::Refused(reason.to_owned()))
}

impl Restore {
    /// Plans a restore of all branches that salvages nothing, with [`Restore::plan_selected`].
    pub fn plan(target: Stores, source: Source) -> BoxFuture<'static, Result<Restore, BackupError>> {
        Box::pin(
            async move { Restore::plan_selected(target, source, Selection::default(), &Progress::default()).await },
        )
    }

    /// Reads and checks what a restore of `target` needs, and changes nothing. Unless the selection verifies, layers are read only if
    /// they are known to have been damaged.
    pub fn plan_selected(
        target: Stores,
        source: Source,
        selection: Selection,
        progress: &Progress,
    ) -> BoxFuture<'_, Result<Restore, BackupError>> {
        Box::pin(async move {
            let found = RecoveryObject::read(&target.archive).await?;
            let stage = found.as_ref().map(|(found, _)| found.stage);
            let own_backups = BackupStore::new(target.objects.clone(), 0);
            let holds_backups =
                matches!(stage, Some(Stage::Backup | Stage::Importing(_))) && own_backups.exists().await?;
            if selection.branches.is_some()
                && matches!(source, Source::Own | Source::Survivor(_) | Source::OwnBackup(_))
            {
                return refused("a restore in place cannot select branches, because it would delete the others");
            }
            let (backups, id, copies) = match source {
                Source::Own if holds_backups => (own_backups, None, None),
                Source::OwnBackup(id) if holds_backups => (own_backups, Some(id), None),
                Source::OwnBackup(_) => {
                    return refused(
                        "the store holds no backups, or a cluster was restored in it: use --from and an empty store",
                    );
                }
                _ if holds_backups => return refused("the store holds backups: restore into an empty one"),
                Source::Own => return Restore::in_place(target, None, selection).await,
                Source::Survivor(survivor) => return Restore::in_place(target, Some(survivor), selection).await,
                Source::Backup(backups, id) => (backups, id, Some(true)),
                Source::View(backups, id) => (backups, id, Some(false)),
                Source::Directory(objects, survivor) => {
                    let log = LogSource::surviving(&objects, None, &survivor).await?;
                    check_pairing(&objects, &log.point).await?;
                    let mut captured = Image::capture(&objects, &log.point, &log.trusted, None).await?;
                    selection.apply(&mut captured.image).await?;
                    let (image, summary) = assess(captured, &log).await?;
                    let import = Import {
                        image,
                        log,
                        layers: Some(objects.clone()),
                        checksums: BTreeMap::new(),
                        damaged: DamagedObjects::new(),
                        is_newest: false,
                        found,
                    };
                    return Restore::import(target, import, &objects, selection, summary).await;
                }
            };
            Restore::of_backup(target, found, &backups, id, copies, selection, progress).await
        })
    }

    async fn in_place(
        target: Stores,
        survivor: Option<Arc<Survivor>>,
        selection: Selection,
    ) -> Result<Restore, BackupError> {
        let mut attempt = 1;
        loop {
            let found = RecoveryObject::read(&target.archive).await?.map(|(found, _)| found);
            let is_complete = found.as_ref().is_some_and(|found| found.stage == Stage::Prepared);
            if let (true, Some(found), Some(survivor)) = (is_complete, &found, &survivor) {
                check_covered(&found.point, survivor).await?;
            }
            let log = own_log(&target, found.as_ref(), survivor.as_ref().filter(|_| !is_complete)).await?;
            let summary = async {
                let captured = Image::capture(&target.objects, &log.point, &log.trusted, None).await?;
                let (image, summary) = assess(captured, &log).await?;
                // A branch is given up only after all attempts have failed.
                if let Some(lost) = summary.damaged.first().filter(|_| !selection.salvages || attempt < ATTEMPTS) {
                    return Err(needs_salvage(lost));
                }
                Ok(Summary { lost_branches: later_branches(&target.objects, &image).await?, is_complete, ..summary })
            };
            match summary.await {
                Ok(summary) => {
                    let steps = if is_complete { Steps::Nothing } else { Steps::InPlace(survivor) };
                    return Ok(Restore {
                        target,
                        steps,
                        selection,
                        fence: found.map_or(0, |found| found.fence),
                        summary,
                    });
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
        selection: Selection,
        progress: &Progress,
    ) -> Result<Restore, BackupError> {
        let (record, descriptor) = backups.open(id, copies.is_none()).await?;
        let choice = Choice { id: record.id, is_newest: id.is_none(), copies };
        let planned = Restore::of_descriptor(target, found, backups, descriptor, choice, selection, progress).await;
        let has_found_damage = match &planned {
            Ok(restore) => !restore.summary.damaged.is_empty(),
            Err(error) => matches!(error, BackupError::Damaged(_)),
        };
        if has_found_damage {
            // Objects are also missing if a newer backup has replaced this one meanwhile. That must not cost a branch.
            backups.confirm_kept(record.id).await?;
        }
        planned
    }

    async fn of_descriptor(
        target: Stores,
        found: Option<(RecoveryObject, Versioned)>,
        backups: &BackupStore,
        mut descriptor: Descriptor,
        choice: Choice,
        selection: Selection,
        progress: &Progress,
    ) -> Result<Restore, BackupError> {
        let Choice { id, is_newest, copies } = choice;
        // The restored database gets the present retention, which may be longer than that of an old backup.
        if let Some(retention) = backups.last_seen().retention {
            retention.put_into(&mut descriptor.image.point.state)?;
        }
        selection.apply(&mut descriptor.image).await?;
        let suspects = backups.suspects().await?;
        let needed: HashSet<String> = descriptor.image.layers().iter().map(|layer| layer.key()).collect();
        // The pieces of the log are read and checked below in any case.
        descriptor.objects.retain(|object| needed.contains(&object.key));
        if selection.verifies {
            progress.expect(descriptor.objects.iter().map(|object| object.size_bytes).sum());
        }
        let damaged =
            find_damage(backups, &descriptor, |object| selection.verifies || is_suspect(&suspects, object), progress)
                .await?;
        let log = LogSource::archived(backups.objects(), descriptor.image.point.clone());
        let captured = Captured { image: descriptor.image, ahead: BTreeMap::new(), lost: LostBranches::new() };
        let (image, mut summary) = assess(captured, &log).await?;
        selection.require_selected(&summary.damaged)?;
        if selection.branches.is_none() {
            // The descriptor has this list even if a program of version 0.4.0 has rewritten the catalog.
            summary.damaged.extend(missing_from(&descriptor.record));
        }
        if let Some(lost) = summary.damaged.first().filter(|_| copies.is_none() && !selection.salvages) {
            return Err(needs_salvage(lost));
        }
        let summary = Summary { backup: Some(id), consumes_backups: copies.is_none(), ..summary };
        let checksums = descriptor
            .objects
            .into_iter()
            .filter(|object| !object.is_damaged)
            .map(|object| (object.key, object.crc))
            .collect();
        let layers = (copies == Some(true)).then(|| backups.objects().clone());
        let import = Import { image, log, layers, checksums, damaged, is_newest, found };
        Restore::import(target, import, backups.objects(), selection, summary).await
    }

    async fn import(
        target: Stores,
        mut import: Import,
        source: &ObjectStore,
        selection: Selection,
        mut summary: Summary,
    ) -> Result<Restore, BackupError> {
        let layers: Vec<_> = import.image.layers().iter().map(|layer| (layer.key(), layer.size_bytes)).collect();
        let finds = layers.iter().map(|(key, size_bytes)| async move {
            damage_of(key, Expected { key, size_bytes: *size_bytes, crc: None }.find(source).await)
        });
        import.damaged.extend(concurrently(SMALL_REQUESTS, finds.collect()).await?.into_iter().flatten());
        let outcomes =
            selection.settle_damage(&mut import.image, source, &import.damaged, summary.consumes_backups).await?;
        summary.note_damage(outcomes);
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
                    selection,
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
        // Only the store of the backups itself can be the one successor of the database.
        summary.continues_flows = summary.consumes_backups && handover::is_last(source, &import.image.point).await?;
        if import.layers.is_some() {
            summary.copied_bytes = import.image.layers().iter().map(|layer| layer.size_bytes).sum();
        }
        Ok(Restore { target, steps: Steps::Import(Box::new(import)), selection, fence, summary })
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
        let Restore { target, steps, selection, fence, mut summary } = self;
        match steps {
            Steps::Nothing => Ok(summary),
            Steps::InPlace(survivor) => {
                run_in_place(&target, survivor.as_ref(), fence, &summary.damaged, renewal).await
            }
            Steps::Import(import) => {
                let Import { mut image, log, layers, checksums, damaged, is_newest, found } = *import;
                if summary.consumes_backups {
                    let backups = BackupStore::new(target.objects.clone(), renewal.archive);
                    backups.close().await?;
                    // The backup may have been collected since the plan. One that is listed now keeps its objects.
                    let (record, _) = backups.open(summary.backup.filter(|_| !is_newest), true).await?;
                    // The store's other backups will be given up, so a newer one must not be passed over.
                    if Some(record.id) != summary.backup {
                        let reason = format!("backup {} has become the newest since the plan", record.id);
                        return Err(BackupError::NotFound(reason));
                    }
                    backups.keep_until_verified(record.id).await?;
                }
                let timeline = found.as_ref().map_or(0, |(found, _)| found.fence).max(image.point.lineage.timeline) + 1;
                let importing = RecoveryObject {
                    stage: Stage::Importing(renewal.archive),
                    fence: timeline,
                    point: image.point.clone(),
                };
                let held = importing.swap(&target.archive, found.as_ref().map(|(_, version)| version)).await?;
                if let Some(source) = &layers {
                    let mut all = copy_layers(&image, &checksums, &damaged, source, &target.objects, progress).await?;
                    if !all.is_empty() {
                        // The copy has found damage that the plan did not know.
                        let salvaged = if selection.salvages { all.clone() } else { DamagedObjects::new() };
                        salvage_layers(&image, &salvaged, source, &target.objects).await?;
                        all.extend(damaged);
                        let outcomes = selection.settle_damage(&mut image, source, &all, false).await?;
                        summary.damaged.retain(|planned| planned.unreadable.is_none());
                        summary.note_damage(outcomes);
                    }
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
        target.objects.get(&alluvium_pageserver::cluster::store_identity::identity_key(&identity)).await?;
    } else {
        check_pairing(&target.objects, &log.point).await?;
    }
    Ok(log)
}

async fn run_in_place(
    target: &Stores,
    survivor: Option<&Arc<Survivor>>,
    planned_fence: u32,
    planned_losses: &[DamagedBranch],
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
        let captured = Image::capture(&target.objects, &log.point, &log.trusted, fence).await?;
        let (image, summary) = assess(captured, &log).await?;
        let is_unplanned = |lost: &&DamagedBranch| planned_losses.iter().all(|planned| planned.branch != lost.branch);
        summary.damaged.iter().find(is_unplanned).map_or(Ok(()), |lost| Err(needs_salvage(lost)))?;
        let summary = Summary { lost_branches: later_branches(&target.objects, &image).await?, ..summary };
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

/// Returns the key and the reason if an object has turned out to be missing or damaged. Other errors are passed on.
fn damage_of<T>(key: &str, outcome: Result<T, BackupError>) -> Result<Option<(String, String)>, BackupError> {
    match outcome {
        Ok(_) => Ok(None),
        Err(BackupError::Damaged(reason)) => Ok(Some((key.to_owned(), reason))),
        Err(error) => Err(error),
    }
}

/// Reads the whole log that is not in layers, which checks it. Returns the image without the branches that have lost a manifest or a
/// part of their log, and the summary of its restore.
async fn assess(captured: Captured, log: &LogSource) -> Result<(Image, Summary), BackupError> {
    let Captured { mut image, ahead, lost } = captured;
    let mut damaged = leave_out_lost(&mut image, &lost).await?;
    let mut last_commits = BTreeMap::new();
    let mut read = BTreeSet::new();
    // Each repetition has one branch less.
    'tails: loop {
        let snapshot = image.snapshot().await?;
        for (stream, from, end) in image.tails().await? {
            if read.contains(&stream) {
                continue;
            }
            let record = snapshot.branches.get(&stream).expect("the tails are those of the directory's branches");
            match read_tail(log, stream, begin_of(record), from, end).await {
                Ok(time_us) => last_commits.extend(time_us.map(|time_us| (stream, time_us))),
                Err(BackupError::Damaged(reason)) => {
                    let Some(branch) = image.earliest_reader(stream).await? else {
                        return Err(BackupError::Damaged(reason));
                    };
                    damaged.extend(leave_out_lost(&mut image, &LostBranches::from([(branch, reason)])).await?);
                    continue 'tails;
                }
                Err(error) => return Err(error),
            }
            read.insert(stream);
        }
        let summary = summarize(&image, log, &ahead, &last_commits).await?;
        return Ok((image, Summary { damaged, ..summary }));
    }
}

/// Decodes a part of a stream that begins at the LSN `begin`. Returns the time of its last commit, in microseconds since 1970 UTC.
async fn read_tail(
    log: &LogSource,
    stream: BranchId,
    begin: Lsn,
    from: Lsn,
    end: Lsn,
) -> Result<Option<u64>, BackupError> {
    let mut last_commit_us = None;
    let mut reader = log.read(stream, from, end);
    let mut decoder = BatchDecoder::new(from.advance(begin.0));
    while let Some(chunks) = reader.next().await? {
        for chunk in chunks {
            let fed = decoder.feed(chunk.start_lsn.advance(begin.0), chunk.epoch, chunk.bytes);
            fed.map_err(|error| BackupError::Damaged(format!("cannot restore the WAL of branch {stream}: {error}")))?;
            while let Some(batch) = decoder.next_batch() {
                last_commit_us = Some(batch.commit_time_us);
            }
        }
    }
    Ok(last_commit_us)
}

/// Describes each branch of an image. `last_commits` has the times of the last commits in the log that is not in layers.
async fn summarize(
    image: &Image,
    log: &LogSource,
    ahead: &BTreeMap<BranchId, Lsn>,
    last_commits: &BTreeMap<BranchId, u64>,
) -> Result<Summary, BackupError> {
    let snapshot = image.snapshot().await?;
    let mut summary = Summary { time: image.point.time, uses_survivor: log.is_survivor(), ..Summary::default() };
    for (branch, _, end) in image.tails().await? {
        let record = snapshot.branches.get(&branch).expect("the tails are those of the directory's branches");
        let begin = begin_of(record).0;
        let own = image.manifests.iter().filter(|manifest| manifest.branch == branch);
        // A manifest that ends before its branch begins lacks the last inherited commits.
        let newest = own.filter(|manifest| manifest.durable_lsn.0 >= begin).max_by_key(|manifest| manifest.durable_lsn);
        let last_commit_us =
            last_commits.get(&branch).copied().or_else(|| newest.map_or(record.commit_us, last_commit_us));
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
fn last_commit_us(manifest: &alluvium_layers::manifest::Manifest) -> Option<u64> {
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

/// Copies the layers, except those of which an interrupted attempt has left a sound copy. The `damaged` ones are copied as they are.
/// Returns the further layers that have turned out to be damaged.
async fn copy_layers(
    image: &Image,
    checksums: &BTreeMap<String, u32>,
    damaged: &DamagedObjects,
    from: &ObjectStore,
    to: &ObjectStore,
    progress: &Progress,
) -> Result<DamagedObjects, BackupError> {
    let present: HashSet<String> = to.list("branches").await?.into_iter().collect();
    let mut layers: Vec<_> = image.layers().iter().map(|layer| (layer.key(), layer.size_bytes)).collect();
    layers.retain(|(key, _)| !damaged.contains_key(key));
    // An interrupted attempt may have salvaged a layer whose damage this plan does not know.
    let unreported = &Progress::default();
    let checks = layers.iter().filter(|(key, _)| present.contains(key)).map(|(key, size_bytes)| async move {
        let expected = Expected { key, size_bytes: *size_bytes, crc: checksums.get(key).copied() };
        damage_of(key, expected.copy(to, None, unreported).await)
    });
    let unsound: DamagedObjects = concurrently(COPIES, checks.collect()).await?.into_iter().flatten().collect();
    layers.retain(|(key, _)| !present.contains(key) || unsound.contains_key(key));
    progress.expect(layers.iter().map(|(_, size_bytes)| size_bytes).sum());
    let mut copies = Vec::new();
    for (key, size_bytes) in &layers {
        let expected = Expected { key, size_bytes: *size_bytes, crc: checksums.get(key).copied() };
        copies.push(async move { damage_of(key, expected.copy(from, Some(to), progress).await) });
    }
    let found = concurrently(COPIES, copies).await?.into_iter().flatten().collect();
    salvage_layers(image, damaged, from, to).await?;
    Ok(found)
}

/// Copies what is left of the damaged layers that an image uses. Page servers read their intact blocks.
async fn salvage_layers(
    image: &Image,
    damaged: &DamagedObjects,
    from: &ObjectStore,
    to: &ObjectStore,
) -> Result<(), BackupError> {
    for key in image.layers().iter().map(|layer| layer.key()).filter(|key| damaged.contains_key(key)) {
        match from.get(&key).await {
            Ok(bytes) => to.put(&key, bytes).await?,
            // The plan has reported all its pages as unreadable.
            Err(ObjectError::NotFound { .. }) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}
