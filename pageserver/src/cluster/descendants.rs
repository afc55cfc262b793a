//! Limits on garbage collection: layers that other branches need, and history kept by retention or a lease.

use std::collections::{BTreeMap, HashSet};
use std::fmt;
use std::time::Duration;

use alluvium_directory::record::{BranchRecord, HorizonRecord, ShardKey};
use alluvium_directory::sharing::{Parent, SharingEvent, SharingRecord};
use alluvium_directory::{Directory, DirectoryError, Snapshot};
use alluvium_layers::manifest::{Manifest, StoredManifest};
use alluvium_logstore_api::time::{TwoClocks, WallTime};
use alluvium_objects::ObjectStore;
use alluvium_pageserver_api::clock::WallClock;
use alluvium_pageserver_api::retention::Retention;
use alluvium_storage::{BranchId, Generation, LayerName, Lsn, ShardId};
use async_trait::async_trait;
use parking_lot::Mutex;

/// A source of limits on garbage collection: the data that must be kept although its own branch no longer needs it.
#[async_trait]
pub trait Descendants: fmt::Debug + Send + Sync {
    /// Returns the layers of a shard that the manifests of descendant branches reference. Returns `None` while that is
    /// unknown. Nothing may then be deleted, and no history dropped.
    async fn named(&self, branch: BranchId, shard: ShardId) -> Option<HashSet<LayerName>>;
    /// The history to keep for reasons other than child branches. `None` as long as that is not known, and so also while the
    /// database has no policy.
    async fn kept(&self, branch: BranchId, shard: ShardId) -> Option<Kept>;
    /// Returns the last result of [`Descendants::named`] if the descendants have not changed recently. It makes no
    /// request, so the result may be stale.
    fn named_of_late(&self, _branch: BranchId, _shard: ShardId) -> Option<HashSet<LayerName>> {
        None
    }
    /// Returns a recent state of [`Descendants::kept`] that ignores the recovery point. It makes no request, so the
    /// result may be stale.
    fn kept_of_late(&self, _branch: BranchId, _shard: ShardId) -> Option<Kept> {
        None
    }
    /// Publishes a shard's horizon and its owner's generation, for the creators of leases and branches to check.
    /// Returns false if that fails or a later owner has already published a horizon. No history may then be dropped.
    async fn tell_horizon(&self, branch: BranchId, shard: ShardId, generation: Generation, horizon: Lsn) -> bool;
    /// Publishes how many layers of other shards a shard's manifest names, after it has been written. False if that failed.
    async fn tell_inherited(&self, branch: BranchId, shard: ShardId, layers: u64) -> bool;
    /// Publishes an event of a shard for its ancestors and its children. Returns false if that fails.
    async fn tell_sharing(&self, branch: BranchId, shard: ShardId, generation: Generation, event: SharingEvent)
    -> bool;
}

/// How much of a branch's history is to be kept.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Kept {
    /// The branch's own retention, or that of the database.
    pub retention: Retention,
    /// The LSN and the end of each lease.
    pub leases: Vec<(Lsn, WallTime)>,
    /// The wall clock of a log node, if that is not this process's own clock.
    pub log_time: Option<WallTime>,
    /// Whether users have deleted the branch. Its layers are then not rewritten.
    pub is_deleted: bool,
    /// The parent with which the shard shares its base. `None` if there is no parent, or if it has been purged.
    pub parent: Option<Parent>,
    /// Whether the directory shows a rebase of the shard.
    pub is_rebasing: bool,
}

/// The amount by which this clock may be ahead of a log node's clock before it is reported.
const CLOCK_TOLERANCE: Duration = Duration::from_secs(60);

impl Kept {
    /// Describes a branch that has only a retention.
    pub fn alone(retention: Retention) -> Kept {
        Kept { retention, leases: Vec::new(), log_time: None, is_deleted: false, parent: None, is_rebasing: false }
    }

    /// Returns the LSN up to which the records belong to a base that is shared with the parent.
    pub fn shared_until(&self) -> Option<Lsn> {
        self.parent.map(|parent| parent.branch_point)
    }

    /// Returns the clock readings by which history expires. A single clock that is ahead must not cause retained
    /// history to be dropped.
    pub fn clocks(&self, own: &WallClock) -> TwoClocks {
        let Some(log_time) = self.log_time else { return own.alone() };
        // The comparison decides only whether a warning is logged.
        if own.now().trusting_clocks() > log_time.after(CLOCK_TOLERANCE).trusting_clocks() {
            tracing::warn!(
                seconds = TwoClocks::new(own.now(), log_time).difference().as_secs(),
                "this server's clock is ahead of a log node's; using the earlier time for the retention \
                 of old page versions"
            );
            metrics::counter!(alluvium_pageserver_api::metrics::BACKGROUND_FAILURES, "work" => "clock").increment(1);
        }
        own.alone().including(log_time)
    }
}

/// Looks up the descendants of a branch in the cluster directory.
pub struct RegisteredDescendants {
    directory: Directory,
    store: ObjectStore,
    /// The last result of [`Descendants::named`] for each shard, and the descendant shards from which it was read.
    named: Mutex<BTreeMap<ShardKey, (DependentShards, HashSet<LayerName>)>>,
}

/// A shard that may reference another shard's layers. The references that were read from its manifest remain sufficient while this
/// value is the same, because a manifest gains layers of other shards only in a rebase.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Heir {
    pub key: ShardKey,
    /// The shard's entry of [`Snapshot::inherited`].
    pub inherited: Option<u64>,
    pub sharing: SharingRecord,
}

impl Heir {
    pub fn of(snapshot: &Snapshot, key: ShardKey) -> Heir {
        let sharing = snapshot.sharing.get(&key).copied().unwrap_or_default();
        Heir { key, inherited: snapshot.inherited.get(&key).copied(), sharing }
    }
}

/// All shards that may reference another shard's layers.
pub(super) type DependentShards = Vec<Heir>;

/// Returns whether some manifest may have gained a reference between two snapshots of the directory.
pub(super) fn may_have_gained(before: &DependentShards, after: &DependentShards) -> bool {
    let state = |heir: &Heir| (heir.key, heir.sharing.rebases, heir.sharing.is_rebasing);
    !before.iter().map(state).eq(after.iter().map(state))
}

/// Reads the manifests of descendant shards. Returns `None` unless all can be read, because a shard that has never been
/// served may still need every layer. Also returns `None` during a rebase.
pub(super) async fn manifests_of(store: &ObjectStore, heirs: &DependentShards) -> Option<Vec<Manifest>> {
    let mut manifests = Vec::new();
    if heirs.iter().any(|heir| heir.sharing.is_rebasing) {
        return None;
    }
    for Heir { key: (branch, shard), .. } in heirs {
        manifests.push(StoredManifest::new(store, *branch, *shard).read_or_recover().await.ok()??.manifest);
    }
    Some(manifests)
}

impl fmt::Debug for RegisteredDescendants {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RegisteredDescendants").finish_non_exhaustive()
    }
}

impl RegisteredDescendants {
    /// Creates a source that finds descendant branches in `directory` and reads their manifests from `store`.
    pub fn new(directory: Directory, store: ObjectStore) -> RegisteredDescendants {
        RegisteredDescendants { directory, store, named: Mutex::default() }
    }

    async fn load(&self) -> Option<Snapshot> {
        let loaded = self.directory.load().await;
        loaded.inspect_err(|error| tracing::warn!(%error, "cannot list branches; keeping old page versions")).ok()
    }
}

/// Returns the shards of a branch and its descendants that inherit the layers of `shard`. These have the same shard
/// number, or were split from it.
pub(super) fn shards_that_come_from(snapshot: &Snapshot, branch: BranchId, shard: ShardId) -> DependentShards {
    let records = [branch].into_iter().chain(snapshot.heirs(branch)).filter_map(|heir| snapshot.branches.get(&heir));
    let of_branch = |record: &BranchRecord| {
        let branch = record.branch;
        record.layout.heirs(shard).into_iter().map(move |shard| (branch, shard)).collect::<Vec<_>>()
    };
    let heirs = records.filter(|record| !record.retired).flat_map(of_branch).filter(|heir| *heir != (branch, shard));
    heirs.map(|key| Heir::of(snapshot, key)).collect()
}

pub(super) fn kept_in(snapshot: &Snapshot, key: ShardKey) -> Option<Kept> {
    let (branch, _) = key;
    let leases = snapshot.leases.range((branch, String::new())..).take_while(|((of, _), _)| *of == branch);
    Some(Kept {
        retention: snapshot.retention_of(branch)?,
        leases: leases.map(|(_, lease)| (lease.lsn, lease.until)).collect(),
        log_time: None,
        is_deleted: snapshot.branches.get(&branch).is_some_and(|record| !record.is_live()),
        parent: snapshot.parent_of(key),
        is_rebasing: snapshot.sharing.get(&key).is_some_and(|record| record.is_rebasing),
    })
}

#[async_trait]
impl Descendants for RegisteredDescendants {
    async fn kept(&self, branch: BranchId, shard: ShardId) -> Option<Kept> {
        let snapshot = self.load().await?;
        let mut kept = kept_in(&snapshot, (branch, shard))?;
        // A restore must be able to go back to the recovery point.
        let recoverable = self.directory.recoverable_lsn(&snapshot, branch).await.ok()?;
        kept.leases.extend(recoverable.map(|lsn| (lsn, WallTime::NEVER)));
        kept.log_time = self.directory.metadata().remote_time_us().await.ok()?.map(WallTime::from_unix_us);
        Some(kept)
    }

    fn kept_of_late(&self, branch: BranchId, shard: ShardId) -> Option<Kept> {
        kept_in(&*self.directory.recent()?, (branch, shard))
    }

    fn named_of_late(&self, branch: BranchId, shard: ShardId) -> Option<HashSet<LayerName>> {
        let now = shards_that_come_from(&*self.directory.recent()?, branch, shard);
        self.named.lock().get(&(branch, shard)).filter(|(heirs, _)| *heirs == now).map(|(_, names)| names.clone())
    }

    async fn tell_horizon(&self, branch: BranchId, shard: ShardId, generation: Generation, lsn: Lsn) -> bool {
        let ours = HorizonRecord { generation, lsn };
        let tell = |found: Option<HorizonRecord>| match found {
            Some(found) if found.generation > generation => {
                let later = found.generation;
                Err(DirectoryError::Refused(format!(
                    "cannot remove old page versions: shard {shard} of branch {branch} was taken over by \
                     another page server process (generation {later})"
                )))
            }
            _ => Ok(Some(ours)),
        };
        let told = self.directory.change_horizon(branch, shard, &tell).await;
        told.inspect_err(
            |error| tracing::warn!(%error, "cannot record the oldest LSN needed; keeping old page versions"),
        )
        .is_ok()
    }

    async fn tell_inherited(&self, branch: BranchId, shard: ShardId, layers: u64) -> bool {
        self.directory.set_inherited(branch, shard, Some(layers)).await.is_ok()
    }

    async fn tell_sharing(
        &self,
        branch: BranchId,
        shard: ShardId,
        generation: Generation,
        event: SharingEvent,
    ) -> bool {
        let told = self.directory.tell_sharing((branch, shard), generation, event).await;
        told.inspect_err(|error| tracing::warn!(%error, "cannot record that a storage shard has other data files"))
            .is_ok()
    }

    async fn named(&self, branch: BranchId, shard: ShardId) -> Option<HashSet<LayerName>> {
        let snapshot = self.load().await?;
        // A server that has slept through a retirement knows nothing of what became of the heirs.
        if snapshot.branches.get(&branch).is_some_and(|record| record.retired) {
            return None;
        }
        let before = shards_that_come_from(&snapshot, branch, shard);
        if let Some((_, names)) = self.named.lock().get(&(branch, shard)).filter(|(heirs, _)| *heirs == before) {
            return Some(names.clone());
        }
        let manifests = manifests_of(&self.store, &before).await?;
        let layers = manifests.iter().flat_map(|manifest| &manifest.layers);
        let names: HashSet<_> =
            layers.filter(|layer| (layer.branch, layer.shard) == (branch, shard)).map(|layer| layer.name).collect();
        // A branch, a split or a rebase made meanwhile may have taken over what one of these has let go since.
        let after = shards_that_come_from(&self.load().await?, branch, shard);
        if may_have_gained(&before, &after) {
            return None;
        }
        let mut named = self.named.lock();
        named.retain(|(branch, _), _| snapshot.branches.get(branch).is_some_and(BranchRecord::is_served));
        named.insert((branch, shard), (before, names.clone()));
        Some(names)
    }
}
