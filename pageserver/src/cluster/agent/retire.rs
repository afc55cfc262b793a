//! Deleted branches that still have descendants.
//!
//! ```text
//! hidden     has no name for users; served like any branch, because descendants may still need its log and its manifests
//!   │        every descendant's layers reach its branch point
//! retired    not served; its manifests are tombstones, its log is released, and layers that no descendant names are deleted
//!   │        no descendant names a layer of it
//! spliced    its children name its parent as theirs, and it is swept like a branch without descendants
//! ```
//!
//! The first branch has no parent, so its record and its tombstones stay. A tombstone names no layers and has no history. It fences the
//! last owner, and gives a server that attaches the shard late a generation whose layer names are new.

use std::collections::{HashMap, HashSet};

use alluvium_directory::record::{BranchRecord, DEAD_AFTER, MAIN_NAME};
use alluvium_directory::{DirectoryError, Snapshot};
use alluvium_layers::layer::{LayerDescriptor, shard_prefix};
use alluvium_layers::manifest::{Head, Manifest, manifest_key};
use alluvium_storage::{BranchId, Generation, Lsn, ShardId};
use tokio::time::Instant;
use uuid::Uuid;

use super::Agent;
use crate::cluster::descendants::{DependentShards, Heir, manifests_of, may_have_gained};
use crate::damage::{STAGED_PREFIX, branch_objects};
use crate::deletion::Deletion;

/// One server's progress in cleaning up each deleted branch that still has descendants.
#[derive(Default)]
pub(super) struct Retirements(HashMap<BranchId, Progress>);

struct Progress {
    /// The time at which the branch was first seen or last processed.
    since: Instant,
    /// The descendant shards for which the branch's layers have been garbage collected. No request is made until they
    /// change.
    collected: Option<DependentShards>,
}

/// Returns all shards whose manifests may reference a branch's layers.
fn heirs_of(snapshot: &Snapshot, branch: BranchId) -> DependentShards {
    let records = snapshot.heirs(branch).into_iter().map(|heir| &snapshot.branches[&heir]);
    let shards = records.filter(|record| !record.retired).flat_map(|record| {
        let branch = record.branch;
        record.layout.ids().map(move |shard| (branch, shard))
    });
    shards.map(|key| Heir::of(snapshot, key)).collect()
}

/// Returns whether the layers of a descendant's shard hold everything that it inherits from the log of `ancestor`.
fn is_settled(snapshot: &Snapshot, ancestor: BranchId, manifest: &Manifest) -> bool {
    let history = snapshot.branch_history(manifest.branch);
    let until = history.and_then(|history| history.ancestors().iter().find(|(of, _)| *of == ancestor).copied());
    until.is_some_and(|(_, until)| manifest.durable_lsn >= until)
}

impl Agent {
    /// Performs the next cleanup step, where due, for each deleted branch that still has descendants.
    pub(super) async fn retire(&mut self, snapshot: &Snapshot) {
        let is_due = |record: &&BranchRecord| record.hidden && !record.deleting;
        self.retirements.0.retain(|branch, _| snapshot.branches.get(branch).filter(is_due).is_some());
        for record in snapshot.active.values().filter(is_due) {
            let branch = record.branch;
            let now = Instant::now();
            let progress = self.retirements.0.entry(branch).or_insert(Progress { since: now, collected: None });
            // The first pause is for a deletion that is taken back, the second for the owners to detach.
            if now.duration_since(progress.since) < DEAD_AFTER {
                continue;
            }
            let heirs = heirs_of(snapshot, branch);
            if progress.collected.as_ref() == Some(&heirs) {
                continue;
            }
            let collected = match self.retire_one(snapshot, record, &heirs).await {
                Ok(is_collected) => is_collected.then_some(heirs),
                Err(error) => {
                    tracing::warn!(%branch, %error, "cannot free the unused storage of a deleted parent branch yet");
                    None
                }
            };
            self.retirements.0.insert(branch, Progress { since: Instant::now(), collected });
        }
    }

    /// Performs the next cleanup step for one deleted branch. Returns true if nothing is left to do for these
    /// descendants.
    async fn retire_one(
        &self,
        snapshot: &Snapshot,
        record: &BranchRecord,
        heirs: &DependentShards,
    ) -> Result<bool, DirectoryError> {
        let branch = record.branch;
        let store = self.host.store();
        // Its deletion overlapped with a restore in place.
        if record.name == MAIN_NAME {
            return self.directory.keep_branch(branch).await.map(|()| false);
        }
        let Some(manifests) = manifests_of(store, heirs).await else { return Ok(false) };
        if !manifests.iter().all(|manifest| is_settled(snapshot, branch, manifest)) {
            return Ok(false);
        }
        // A restore must not bring it back as it was before either step: from the first on, it holds no layers of its ancestors.
        if !self.directory.is_archived(branch).await? {
            return Ok(false);
        }
        if !record.retired {
            let retire = |found: BranchRecord| match found.hidden {
                true => BranchRecord { retired: true, name: branch.to_string(), ..found },
                false => found,
            };
            return self.directory.change_branch(branch, &|found| Ok(found.map(retire))).await.map(|()| false);
        }
        let Some(history) = snapshot.branch_history(branch) else { return Ok(false) };
        if self.retirements.0.get(&branch).is_none_or(|progress| progress.collected.is_none()) {
            self.host.log().acquire_epoch(branch).await?;
            for shard in record.layout.ids() {
                self.write_tombstone(record, shard).await?;
            }
            self.host.release_logs(&history, record.layout).await?;
        }
        // A branch, a split or a rebase made meanwhile may have taken over what one of these has let go since.
        let now = self.directory.load().await?;
        if may_have_gained(heirs, &heirs_of(&now, branch)) {
            return Ok(false);
        }
        let layers = manifests.iter().flat_map(|manifest| &manifest.layers).filter(|layer| layer.branch == branch);
        let mut kept: HashSet<String> = layers.map(LayerDescriptor::key).collect();
        let parent = now.branches.get(&branch).and_then(|record| record.parent);
        if let Some((parent, _)) = parent.filter(|_| kept.is_empty()) {
            return self.splice(&now, branch, parent).await.map(|()| false);
        }
        kept.extend(record.layout.ids().map(|shard| manifest_key(&shard_prefix(branch, shard))));
        let mut unused = branch_objects(store, branch).await?;
        unused.retain(|key| !kept.contains(key.trim_start_matches(STAGED_PREFIX)));
        Ok(Deletion::new(store, self.host.first_generation()).delete_all(&unused).await?)
    }

    async fn write_tombstone(&self, record: &BranchRecord, shard: ShardId) -> Result<(), DirectoryError> {
        let store = self.host.store();
        let key = manifest_key(&shard_prefix(record.branch, shard));
        let found = store.read_versioned(&key).await?;
        let first = self.host.first_generation();
        let empty = Manifest { horizon: Lsn::MAX, ..Manifest::empty(record.branch, shard, record.layout) };
        let before = match found.as_ref().map(|found| Head::decode(&found.bytes).map(|head| head.manifest)) {
            Some(Ok(before)) if before.generation.timeline() > first.timeline() => {
                return Err(DirectoryError::Refused(
                    "the database was restored, and this cluster is fenced (cannot write)".to_owned(),
                ));
            }
            Some(Ok(before)) if before.generation.timeline() == first.timeline() => before,
            // Its last generation is not known. None comes near this one.
            Some(Err(_)) => Manifest { generation: Generation(first.0 + (1 << 16)), ..empty.clone() },
            _ => Manifest { generation: first, ..empty.clone() },
        };
        if before.horizon == Lsn::MAX && before.change > 0 {
            return Ok(());
        }
        let Manifest { generation, change, durable_lsn, .. } = before;
        let tombstone = Manifest { generation, change, durable_lsn, ..empty }.taken_over(Uuid::nil());
        let written = store.swap(&key, found.as_ref(), tombstone.encode()).await;
        written.map(drop).map_err(|error| DirectoryError::Refused(error.to_string()))
    }

    /// Removes a branch from the ancestry of its children, and marks it for the deletion of its objects.
    async fn splice(&self, snapshot: &Snapshot, branch: BranchId, parent: BranchId) -> Result<(), DirectoryError> {
        let skip = |found: BranchRecord| match found.parent {
            Some((of, begin)) if of == branch => BranchRecord { parent: Some((parent, begin)), spliced: true, ..found },
            _ => found,
        };
        for child in snapshot.branches.values().filter(|child| child.parent.is_some_and(|(of, _)| of == branch)) {
            self.directory.change_branch(child.branch, &|found| Ok(found.map(skip))).await?;
        }
        let mark = |found: Option<BranchRecord>| Ok(found.map(|found| BranchRecord { deleting: true, ..found }));
        self.directory.change_branch(branch, &mark).await
    }
}
