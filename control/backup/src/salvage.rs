//! The outcome of a restore for each branch.
//!
//! | the branch | restore into another store | restore in place |
//! |---|---|---|
//! | has a damaged or missing layer | It is left out, unless it is salvaged. | It stays as it is. |
//! | has lost a manifest, or a part of its log | It is left out. | It is left out only if the restore salvages, because that deletes it. |
//!
//! A cluster cannot do without `main`. So a damaged `main` must be salvaged, and a lost one ends the restore.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use alluvium_directory::Snapshot;
use alluvium_directory::record::MAIN_NAME;
use alluvium_layers::layer::{LayerCache, LayerError, LayerKind, LayerReader};
use alluvium_objects::ObjectStore;
use alluvium_storage::object::ObjectError;
use alluvium_storage::{BranchId, PageNo};

use crate::error::BackupError;
use crate::image::{Image, label_of};
use crate::record::BackupRecord;

/// The maximum number of damaged objects that the reason of one branch names.
const MAX_NAMED: usize = 5;

/// The operator's choices for a restore.
#[derive(Clone, Debug, Default)]
pub struct Selection {
    /// The names of the branches to restore besides `main`. `None` selects all, and also the deleted ones.
    pub branches: Option<Vec<String>>,
    /// Whether to go on although parts of a branch will be unreadable, or although a lost branch is deleted.
    pub salvages: bool,
    /// Whether the plan reads all objects of a backup, instead of only those that are known to have been damaged.
    pub verifies: bool,
}

/// A branch that a restore cannot give back completely.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DamagedBranch {
    /// The number of the branch.
    pub branch: BranchId,
    /// The name of the branch. That of a deleted branch says so.
    pub name: String,
    /// The damaged objects and their faults.
    pub reason: String,
    /// The pages that may be unreadable in the restored branch, now or as of an earlier time. `None` if the branch is left out.
    pub unreadable: Option<Vec<RangeInclusive<PageNo>>>,
}

/// The reasons by key, for objects that are missing or damaged.
pub(crate) type DamagedObjects = BTreeMap<String, String>;
/// The reasons by branch, for branches that have lost a manifest or a part of their log.
pub(crate) type LostBranches = BTreeMap<BranchId, String>;

fn is_main(snapshot: &Snapshot, branch: BranchId) -> bool {
    snapshot.branch(MAIN_NAME).is_some_and(|main| main.branch == branch)
}

/// Takes lost branches out of an image, and describes them. Fails if `main` is among them.
pub(crate) async fn leave_out_lost(image: &mut Image, lost: &LostBranches) -> Result<Vec<DamagedBranch>, BackupError> {
    if lost.is_empty() {
        return Ok(Vec::new());
    }
    let snapshot = image.snapshot().await?;
    if let Some((_, reason)) = lost.iter().find(|(branch, _)| is_main(&snapshot, **branch)) {
        return Err(BackupError::Damaged(reason.clone()));
    }
    image.leave_out(&lost.keys().copied().collect()).await?;
    let describe = |(branch, reason): (&BranchId, &String)| {
        let name = label_of(&snapshot.branches[branch]);
        DamagedBranch { branch: *branch, name, reason: reason.clone(), unreadable: None }
    };
    Ok(lost.iter().map(describe).collect())
}

/// Describes the branches that were already lost when a backup was made.
pub(crate) fn missing_from(backup: &BackupRecord) -> impl Iterator<Item = DamagedBranch> {
    backup.missing_branches.iter().map(|(number, name)| DamagedBranch {
        branch: BranchId(*number),
        name: name.clone(),
        reason: format!("it was damaged before backup {}, and only an earlier backup can have it", backup.id),
        unreadable: None,
    })
}

/// Returns the error of a restore in place that would delete what is left of a branch.
pub(crate) fn needs_salvage(lost: &DamagedBranch) -> BackupError {
    let DamagedBranch { name, reason, .. } = lost;
    BackupError::Damaged(format!(
        "branch {name} cannot be restored: {reason}. --salvage deletes that branch, and restores the others"
    ))
}

impl Selection {
    /// Takes the branches that are not selected out of an image.
    pub(crate) async fn apply(&self, image: &mut Image) -> Result<(), BackupError> {
        let Some(names) = &self.branches else { return Ok(()) };
        let snapshot = image.snapshot().await?;
        let mut unwanted: BTreeSet<BranchId> = snapshot.branches.keys().copied().collect();
        for name in names.iter().map(String::as_str).chain([MAIN_NAME]) {
            let missing = || BackupError::NotFound(format!("there is no branch {name:?} to restore"));
            unwanted.remove(&snapshot.branch(name).ok_or_else(missing)?.branch);
        }
        image.leave_out(&unwanted).await
    }

    /// Fails if one of the `outcomes` leaves out a branch that the operator has asked for by name.
    pub(crate) fn require_selected(&self, outcomes: &[DamagedBranch]) -> Result<(), BackupError> {
        let is_named = |name: &String| self.branches.as_ref().is_some_and(|names| names.contains(name));
        let lacking = outcomes.iter().find(|outcome| outcome.unreadable.is_none() && is_named(&outcome.name));
        let Some(DamagedBranch { name, reason, .. }) = lacking else { return Ok(()) };
        let remedy = "Choose another backup, or pass --salvage if only data files are damaged";
        Err(BackupError::Damaged(format!("branch {name} cannot be restored completely: {reason}. {remedy}")))
    }

    /// Decides about the branches that use damaged layers, and takes those out of the image that are not restored. `source` has the
    /// layers, and `is_in_place` says that it becomes the cluster's store.
    pub(crate) async fn settle_damage(
        &self,
        image: &mut Image,
        source: &ObjectStore,
        damaged: &DamagedObjects,
        is_in_place: bool,
    ) -> Result<Vec<DamagedBranch>, BackupError> {
        if damaged.is_empty() {
            return Ok(Vec::new());
        }
        let snapshot = image.snapshot().await?;
        let pages = lost_pages(image, source, damaged).await?;
        let mut outcomes = Vec::new();
        for branch in image.users_of(|key| damaged.contains_key(key)) {
            let layers =
                image.manifests.iter().filter(|manifest| manifest.branch == branch).flat_map(|own| &own.layers);
            let keys: BTreeSet<String> =
                layers.map(|layer| layer.key()).filter(|key| damaged.contains_key(key)).collect();
            let mut reason = keys.iter().take(MAX_NAMED).map(|key| &damaged[key][..]).collect::<Vec<_>>().join("; ");
            if keys.len() > MAX_NAMED {
                reason += &format!("; and {} more objects", keys.len() - MAX_NAMED);
            }
            if is_main(&snapshot, branch) && !self.salvages {
                return Err(BackupError::Damaged(format!(
                    "branch {MAIN_NAME} cannot be restored completely: {reason}. --salvage restores all that is intact"
                )));
            }
            let is_restored = self.salvages || is_in_place;
            let unreadable =
                is_restored.then(|| joined(keys.iter().flat_map(|key| pages[key].iter().cloned()).collect()));
            outcomes.push(DamagedBranch { branch, name: label_of(&snapshot.branches[&branch]), reason, unreadable });
        }
        self.require_selected(&outcomes)?;
        let left_out = outcomes.iter().filter(|outcome| outcome.unreadable.is_none());
        image.leave_out(&left_out.map(|outcome| outcome.branch).collect()).await?;
        Ok(outcomes)
    }
}

/// Returns the pages in the damaged blocks of each damaged layer.
async fn lost_pages(
    image: &Image,
    source: &ObjectStore,
    damaged: &DamagedObjects,
) -> Result<BTreeMap<String, Vec<RangeInclusive<PageNo>>>, BackupError> {
    let reader = LayerReader::new(source.clone(), LayerCache::new(0, 0));
    let mut pages = BTreeMap::new();
    for layer in image.layers().into_iter().filter(|layer| damaged.contains_key(&layer.key())) {
        let ranges = match reader.inspect(layer).await {
            // Such a layer holds commit times in place of pages.
            _ if layer.kind == LayerKind::Times => Vec::new(),
            Ok(inspection) => inspection.damaged,
            Err(LayerError::Object(
                error @ (ObjectError::Transient { .. } | ObjectError::Permanent { is_denied: true, .. }),
            )) => return Err(error.into()),
            Err(_) => vec![layer.first_page..=layer.last_page],
        };
        pages.insert(layer.key(), ranges);
    }
    Ok(pages)
}

/// Sorts ranges, and joins those that touch.
fn joined(mut ranges: Vec<RangeInclusive<PageNo>>) -> Vec<RangeInclusive<PageNo>> {
    ranges.sort_by_key(|range| *range.start());
    let mut joined: Vec<RangeInclusive<PageNo>> = Vec::new();
    for range in ranges {
        match joined.last_mut() {
            Some(last) if range.start().0 <= last.end().0.saturating_add(1) => {
                *last = *last.start()..=*last.end().max(range.end());
            }
            _ => joined.push(range),
        }
    }
    joined
}
