//! [`KnownBranches`]: the manifests that earlier backups have read, so that a continuous backup reads only those of changed branches.
//!
//! An older manifest is as good as the present one while the backups have its layers and the log that follows it. Reusing it costs
//! space, because it names layers that compaction has replaced. So the manifests of an unchanged branch are read again:
//!
//! - While they lack some of the branch's log: at growing intervals, because a page server will soon store that log.
//! - Otherwise in turn, one branch a minute.
//!
//! A branch without a parent is always read. There is only one, and it has most of the data.

use std::collections::BTreeMap;
use std::time::Duration;

use alluvium_directory::Snapshot;
use alluvium_directory::branch_history::BranchHistory;
use alluvium_directory::record::BranchRecord;
use alluvium_layers::layer::LayerDescriptor;
use alluvium_layers::manifest::Manifest;
use alluvium_logstore::archive::RecoveryPoint;
use alluvium_logstore_api::archive::Lineage;
use alluvium_storage::layout::ShardLayout;
use alluvium_storage::{BranchId, Lsn, ShardId};
use tokio::time::Instant;

use super::unplaced;
use crate::log_source::range_with;

/// The interval at which the manifests of one unchanged branch are read again, in round-robin order.
const TURN_EVERY: Duration = Duration::from_secs(60);
/// The time since a branch was last read before the round-robin reads it again.
const TURN_AFTER: Duration = Duration::from_secs(3600);
/// The maximum interval between two reads of manifests whose layers do not cover the whole log.
const UNSTORED_LOG_RECHECKED_WITHIN: Duration = Duration::from_secs(600);

/// Manifests as they were last read from the store.
pub(super) type StoredManifests = BTreeMap<(BranchId, ShardId), Manifest>;

/// The state of a branch in a recovery point. A branch is unchanged while this is equal.
#[derive(PartialEq, Eq)]
pub(super) struct BranchState {
    lineage: Lineage,
    /// The records of the branch and its ancestors, without their placements.
    records: Vec<BranchRecord>,
    /// The shard layout that the branch has at least.
    least: ShardLayout,
    /// The end of the branch's log.
    end: Lsn,
}

impl BranchState {
    pub(super) fn of(
        lineage: Lineage,
        snapshot: &Snapshot,
        history: &BranchHistory,
        least: ShardLayout,
        end: Lsn,
    ) -> BranchState {
        let records = history.begins().into_iter().map(|(branch, _)| &snapshot.branches[&branch]);
        let records = records.map(|record| unplaced(record.clone(), record.layout)).collect();
        BranchState { lineage, records, least, end }
    }
}

struct KnownBranch {
    state: BranchState,
    /// The manifest of each shard, in the form that an image uses.
    manifests: Vec<Manifest>,
    unchanged_since: Instant,
    read_at: Instant,
}

impl KnownBranch {
    /// Returns the first LSN that some shard has not stored in layer files, or `None` if the layers cover the whole
    /// branch.
    fn unstored_from(&self) -> Option<Lsn> {
        self.manifests.iter().map(|manifest| manifest.durable_lsn).min().filter(|durable| *durable < self.state.end)
    }
}

/// The manifests that earlier backups have read, so that a continuous backup reads only the manifests of changed
/// branches.
#[derive(Default)]
pub(crate) struct KnownBranches {
    /// The manifests as last read from the store. Their parts are not downloaded again.
    pub(super) stored: StoredManifests,
    branches: BTreeMap<BranchId, KnownBranch>,
    last_turn_at: Option<Instant>,
}

impl KnownBranches {
    /// Prepares for a new image of a branch directory. Forgets the branches that the directory lacks, and the branch
    /// that is next to be reread.
    pub(super) fn begin_image(&mut self, snapshot: &Snapshot) {
        self.stored.retain(|(branch, _), _| snapshot.branches.contains_key(branch));
        self.branches.retain(|branch, _| snapshot.branches.contains_key(branch));
        let oldest = self.branches.iter().map(|(branch, known)| (known.read_at, *branch)).min();
        if let Some((read_at, branch)) = oldest
            && read_at.elapsed() >= TURN_AFTER
            && self.last_turn_at.is_none_or(|at| at.elapsed() >= TURN_EVERY)
        {
            self.branches.remove(&branch);
            self.last_turn_at = Some(Instant::now());
        }
    }

    /// Returns a branch's cached manifests if they can be reused for a backup of `point`, or `None` if they must be
    /// read again.
    pub(super) fn reusable(
        &self,
        point: &RecoveryPoint,
        history: &BranchHistory,
        state: &BranchState,
    ) -> Option<&[Manifest]> {
        let known = self.branches.get(&history.branch()).filter(|known| known.state == *state)?;
        let Some(unstored) = known.unstored_from() else { return Some(&known.manifests) };
        let interval = (known.read_at - known.unchanged_since).min(UNSTORED_LOG_RECHECKED_WITHIN);
        let untils = history.ancestors().iter().map(|(_, until)| *until).chain([state.end]);
        let is_archived = history.begins().into_iter().zip(untils).all(|((stream, begin), until)| {
            let from = begin.max(unstored);
            from >= until || range_with(point, stream, Lsn(from.since(begin))).is_ok()
        });
        (is_archived && known.read_at.elapsed() < interval).then_some(&known.manifests)
    }

    /// Caches the manifests that were just read. Manifests that were truncated to the recovery point must not be
    /// passed, because they fit no later point.
    pub(super) fn note(&mut self, history: &BranchHistory, state: BranchState, manifests: &[Manifest]) {
        if history.ancestors().is_empty() {
            return;
        }
        let read_at = Instant::now();
        let before = self.branches.get(&history.branch()).filter(|known| known.state == state);
        let unchanged_since = before.map_or(read_at, |known| known.unchanged_since);
        let known = KnownBranch { state, manifests: manifests.to_vec(), unchanged_since, read_at };
        self.branches.insert(history.branch(), known);
    }

    /// Forgets the branches that still need log or an uncopied layer from the source, which may have deleted these
    /// since.
    pub(crate) fn forget_incomplete(&mut self, is_copied: impl Fn(&LayerDescriptor) -> bool) {
        self.branches.retain(|_, known| {
            let mut layers = known.manifests.iter().flat_map(|manifest| &manifest.layers);
            known.unstored_from().is_none() && layers.all(&is_copied)
        });
    }

    /// Makes the next image read all manifests.
    pub(crate) fn forget_all(&mut self) {
        self.branches.clear();
    }
}
