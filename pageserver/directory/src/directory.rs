//! Reading and changing the directory of servers and branches in the log's metadata map.

use std::collections::BTreeMap;
use std::sync::Arc;

use alluvium_logstore_api::client::{LogError, MetadataClient, SwapOutcome};
use alluvium_storage::layout::ShardLayout;
use alluvium_storage::object::ObjectError;
use alluvium_storage::{BranchId, Lsn, ShardId};
use bytes::Bytes;

use super::dormancy::DormantShard;
use super::mirror::Mirror;
use super::policy::HistoryPolicy;
use super::record::{
    BranchRecord, HorizonRecord, LeaseRecord, Placement, RecordError, ServerRecord, ZoneRecord, decode_number,
    encode_number,
};
use super::sharing::SharingRecord;
use crate::branch_history::BranchHistory;
use crate::record::ShardKey;

const PREFIX: &str = "pages/";
/// The key of the newest run of the log that a server has checked against the object store.
pub const ACCEPTED_RUN: &str = "volatile/accepted-run";
pub(crate) const SERVERS: &str = "pages/servers/";
/// The prefix of the metadata keys of branches.
pub const BRANCHES: &str = "pages/branches/";
pub(crate) const ZONES: &str = "pages/zones/";
pub(crate) const LEASES: &str = "pages/leases/";
pub(crate) const HORIZONS: &str = "pages/horizons/";
pub(crate) const INHERITED: &str = "pages/inherited/";
pub(crate) const SHARING: &str = "pages/sharing/";
pub(crate) const DAMAGE: &str = "pages/damage/";
pub(crate) const DORMANT: &str = "pages/dormant/";
pub(crate) const NAMES: &str = alluvium_logstore_api::client::NAMES_KEY;
pub(crate) const POLICY: &str = "pages/policy";
/// The metadata key of the identity that the log shares with its object store.
pub const STORE: &str = "pages/store";
/// Metadata key of the reason why a server was refused. Servers that work remove it.
pub const REFUSAL: &str = "pages/refusal";
pub(crate) const NEXT_BRANCH: &str = "pages/next-branch";
/// The maximum number of attempts at a change that conflicts with concurrent changes.
const TRIALS: usize = 16;

/// Why the directory could not be read or changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DirectoryError {
    /// A log request failed. The inner error determines whether to retry or to report it to the operator.
    #[error(transparent)]
    Log(#[from] LogError),
    /// A directory record is unusable. Report this to the operator.
    #[error(transparent)]
    Record(#[from] RecordError),
    /// An object store request failed. The inner error determines whether to retry or to report it to the operator.
    #[error(transparent)]
    Store(#[from] ObjectError),
    /// The directory's state does not allow the change. Report this to the user.
    #[error("{0}")]
    Refused(String),
    /// Stop, and tell the operator: the log and the object store are not of one database, or the log is older.
    #[error("{0}")]
    Mismatch(String),
    /// Other processes keep changing the record. Retry.
    #[error("too many concurrent updates of the cluster metadata of {0}")]
    Busy(String),
}

/// The whole directory of servers and branches at one moment. The maps that grow with the number of branches are shared
/// between snapshots while they do not change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Snapshot {
    /// The page servers, by id.
    pub servers: BTreeMap<String, ServerRecord>,
    /// The versions of the servers' records: the higher, the later its last heartbeat.
    pub heartbeat_versions: BTreeMap<String, u64>,
    /// The zone records, by server id. [`Snapshot::zone_of`] returns only those of running processes.
    pub zones: BTreeMap<String, ZoneRecord>,
    /// The branches, by number.
    pub branches: Arc<BTreeMap<BranchId, BranchRecord>>,
    /// The branches, except those whose shards are all dormant. Work that repeats every few seconds considers only
    /// these.
    pub active: Arc<BTreeMap<BranchId, BranchRecord>>,
    /// The records of dormant shards. [`Snapshot::dormancy`] tells whether one still applies.
    pub dormant: Arc<BTreeMap<ShardKey, DormantShard>>,
    /// The leases, by branch and name.
    pub leases: Arc<BTreeMap<(BranchId, String), LeaseRecord>>,
    /// The published horizons, by branch and shard.
    pub horizons: Arc<BTreeMap<ShardKey, HorizonRecord>>,
    /// How many layers of other shards each shard's manifest names. A change of the number tells those shards to look for
    /// layers that they can delete.
    pub inherited: Arc<BTreeMap<ShardKey, u64>>,
    /// The records of rebases and expiry passes, by branch and shard.
    pub sharing: Arc<BTreeMap<ShardKey, SharingRecord>>,
    /// The text of each shard's [`alluvium_pageserver_api::damage::ShardCheck`], by branch and shard.
    pub damage: Arc<BTreeMap<ShardKey, String>>,
    /// The number of the next branch. All lower numbers have been used. Zero until [`Directory::new_number`] has
    /// allocated a number.
    pub next_branch: BranchId,
    /// The database's policy; `None` until the first page server has started.
    pub policy: Option<HistoryPolicy>,
    /// The identity that the log shares with its object store.
    pub store: Option<String>,
    /// The last [`DirectoryError::Mismatch`] of a server, until one works with this log.
    pub refusal: Option<String>,
}

impl Snapshot {
    /// Returns a branch with its ancestors, or `None` if any of them is missing.
    pub fn branch_history(&self, branch: BranchId) -> Option<BranchHistory> {
        let mut chain = vec![self.branches.get(&branch)?];
        while let Some((parent, _)) = chain.last().expect("begun with one").parent {
            // A chain longer than that is a circle.
            if chain.len() > self.branches.len() {
                return None;
            }
            chain.push(self.branches.get(&parent)?);
        }
        let root = BranchHistory::root(chain.pop().expect("begun with one").branch);
        let child = |branch_history: BranchHistory, record: &&BranchRecord| {
            let (_, branch_lsn) = record.parent.expect("only the last of the chain has none");
            branch_history.child(record.branch, branch_lsn)
        };
        Some(chain.iter().rev().fold(root, child))
    }

    /// Finds a branch by name or number, ignoring branches that are being deleted.
    pub fn branch(&self, name: &str) -> Option<&BranchRecord> {
        let by_name = self.branches.values().find(|record| record.name == name && record.is_live());
        let by_number = || self.branches.get(&BranchId(name.parse().ok()?)).filter(|record| record.is_live());
        by_name.or_else(by_number)
    }

    /// Returns the descendants of a branch, including those that are being deleted. These may still need the branch's
    /// layers, because a deletion can be undone.
    pub fn heirs(&self, branch: BranchId) -> Vec<BranchId> {
        let comes_from = |record: &&BranchRecord| {
            let branch_history = self.branch_history(record.branch);
            branch_history
                .is_none_or(|branch_history| branch_history.ancestors().iter().any(|(ancestor, _)| *ancestor == branch))
        };
        let others = self.branches.values().filter(|record| record.branch != branch);
        others.filter(comes_from).map(|record| record.branch).collect()
    }

    /// Returns the LSN from which a branch's history is kept, as published by the owners of its shards. Earlier history
    /// may be gone or about to be dropped.
    pub fn horizon(&self, branch: BranchId) -> Lsn {
        let told = self.horizons.range((branch, ShardId(0))..=(branch, ShardId(u64::MAX)));
        told.map(|(_, told)| told.lsn).max().unwrap_or(Lsn::ZERO)
    }

    /// Returns whether a branch with this number once existed and has been removed. A directory that is empty because
    /// it was lost returns false for every branch.
    pub fn is_gone(&self, branch: BranchId) -> bool {
        branch < self.next_branch && !self.branches.contains_key(&branch)
    }

    /// Returns whether a branch or one of its ancestors is being deleted or is gone. No server starts to serve such a
    /// branch.
    pub fn is_doomed(&self, branch: BranchId) -> bool {
        let stays = |branch: &BranchId| self.branches.get(branch).is_some_and(|record| !record.deleting);
        !self
            .branch_history(branch)
            .is_some_and(|branch_history| branch_history.begins().iter().all(|(branch, _)| stays(branch)))
    }

    /// Returns the descendants of a branch that are not being deleted.
    pub fn descendants(&self, branch: BranchId) -> Vec<BranchId> {
        let mut heirs = self.heirs(branch);
        heirs.retain(|heir| self.branches.get(heir).is_some_and(|record| !record.deleting));
        heirs
    }
}

/// A client of the directory. A caller that reads repeatedly keeps it, because later reads fetch only the changes.
#[derive(Clone)]
pub struct Directory {
    pub(crate) metadata: Arc<dyn MetadataClient>,
    /// The snapshot of the agent's last round. Clones share it.
    recent: Arc<parking_lot::Mutex<Option<Arc<Snapshot>>>>,
    /// The result of the last read, to which the next one applies the changes. Clones share it.
    mirror: Arc<parking_lot::Mutex<Mirror>>,
    /// Held while a branch number is allocated. Only one of several concurrent swaps of the counter succeeds, so without this queue
    /// a burst of creations would use up its [`TRIALS`]. Clones share it.
    numbering: Arc<tokio::sync::Mutex<()>>,
}

/// A function that computes a record's new value, or rejects the change. A result of `None` deletes the record.
type Change<'a, T> = &'a (dyn Fn(Option<T>) -> Result<Option<T>, DirectoryError> + Send + Sync);

impl Directory {
    /// Creates a client of the directory that is stored in a metadata map.
    pub fn new(metadata: Arc<dyn MetadataClient>) -> Directory {
        Directory { metadata, recent: Arc::default(), mirror: Arc::default(), numbering: Arc::default() }
    }

    /// Returns the metadata map that holds the directory.
    pub fn metadata(&self) -> &Arc<dyn MetadataClient> {
        &self.metadata
    }

    /// Reads the directory for an agent's round, and caches the result for [`Directory::recent`].
    pub async fn load_shared(&self) -> Result<Arc<Snapshot>, DirectoryError> {
        let snapshot = Arc::new(self.load().await?);
        *self.recent.lock() = Some(snapshot.clone());
        Ok(snapshot)
    }

    /// The snapshot of the agent's last round. Makes no request. It may be stale: use it to skip work, never to delete.
    pub fn recent(&self) -> Option<Arc<Snapshot>> {
        self.recent.lock().clone()
    }

    /// Reads everything. The read is linearizable.
    pub async fn load(&self) -> Result<Snapshot, DirectoryError> {
        let mut mirror = self.mirror.lock().clone();
        mirror.apply(self.metadata.changes(PREFIX, mirror.cursor).await?)?;
        let snapshot = mirror.snapshot.clone();
        // Of concurrent reads, any may be the base of the next one.
        *self.mirror.lock() = mirror;
        Ok(snapshot)
    }

    /// Writes a server's record if it still has `version`, in one request.
    pub async fn swap_server(
        &self,
        id: &str,
        version: Option<u64>,
        record: &ServerRecord,
    ) -> Result<SwapOutcome, DirectoryError> {
        Ok(self.metadata.compare_and_swap(&format!("{SERVERS}{id}"), version, Some(record.encode())).await?)
    }

    /// Bytes of all keys and values of the metadata map.
    pub(crate) async fn used_bytes(&self) -> Result<usize, DirectoryError> {
        Ok(self.metadata.list("").await?.iter().map(|(key, value)| key.len() + value.bytes.len()).sum())
    }

    /// Updates a server's record. `change` may be called several times.
    pub async fn change_server(&self, id: &str, change: Change<'_, ServerRecord>) -> Result<(), DirectoryError> {
        let decode = |bytes: &Bytes| ServerRecord::decode(bytes);
        self.change(&format!("{SERVERS}{id}"), &decode, &|record| record.encode(), change).await
    }

    /// Updates the record of a server's zone. `change` may be called several times.
    pub async fn change_zone(&self, id: &str, change: Change<'_, ZoneRecord>) -> Result<(), DirectoryError> {
        let decode = |bytes: &Bytes| ZoneRecord::decode(bytes);
        self.change(&format!("{ZONES}{id}"), &decode, &|record| record.encode(), change).await
    }

    /// Reads the record of one branch. Its name may be that from before a restore in place.
    pub async fn branch_record(&self, branch: BranchId) -> Result<Option<BranchRecord>, DirectoryError> {
        let found = self.metadata.get(&format!("{BRANCHES}{branch}")).await?;
        Ok(found.map(|found| BranchRecord::decode(&found.bytes)).transpose()?)
    }

    /// Updates a branch's record. `change` may be called several times.
    pub async fn change_branch(
        &self,
        branch: BranchId,
        change: Change<'_, BranchRecord>,
    ) -> Result<(), DirectoryError> {
        let decode = |bytes: &Bytes| BranchRecord::decode(bytes);
        self.change(&format!("{BRANCHES}{branch}"), &decode, &|record| record.encode(), change).await
    }

    /// Undoes the deletion of a branch, unless it has become irreversible.
    pub async fn keep_branch(&self, branch: BranchId) -> Result<(), DirectoryError> {
        let keep = |found: Option<BranchRecord>| {
            Ok(found.map(|found| BranchRecord { deleting: found.swept, hidden: found.retired, ..found }))
        };
        self.change_branch(branch, &keep).await
    }

    /// Removes all that the directory has of a branch.
    pub async fn forget_branch(&self, branch: BranchId) -> Result<(), DirectoryError> {
        let snapshot = self.load().await?;
        for (of, shard) in snapshot.horizons.keys().filter(|(of, _)| *of == branch) {
            self.change_horizon(*of, *shard, &|_| Ok(None)).await?;
        }
        for (of, shard) in snapshot.inherited.keys().filter(|(of, _)| *of == branch) {
            self.set_inherited(*of, *shard, None).await?;
        }
        for key in snapshot.sharing.keys().filter(|(of, _)| *of == branch) {
            self.forget_sharing(*key).await?;
        }
        for (of, shard) in snapshot.damage.keys().filter(|(of, _)| *of == branch) {
            self.set_damage(*of, *shard, None).await?;
        }
        self.wake_branch(&snapshot, branch).await?;
        for (of, name) in snapshot.leases.keys().filter(|(of, _)| *of == branch) {
            self.change_lease(*of, name, &|_| Ok(None)).await?;
        }
        self.change_branch(branch, &|_| Ok(None)).await
    }

    /// Updates a lease. `change` may be called several times.
    pub async fn change_lease(
        &self,
        branch: BranchId,
        name: &str,
        change: Change<'_, LeaseRecord>,
    ) -> Result<(), DirectoryError> {
        let decode = |bytes: &Bytes| LeaseRecord::decode(bytes);
        self.change(&format!("{LEASES}{branch}/{name}"), &decode, &|record| record.encode(), change).await
    }

    /// Gives a branch a layout that is a split of its current layout. Each new shard starts on the server of the shard
    /// from which it is split.
    pub async fn split_branch(&self, branch: BranchId, layout: ShardLayout) -> Result<(), DirectoryError> {
        let change = |found: Option<BranchRecord>| {
            Ok(found.map(|mut found| {
                if layout.is_split_of(found.layout) && !found.retired {
                    let before = found.layout.shards() as usize;
                    let owner = |shard: usize| found.placements[shard % before].owner.clone();
                    let placement = |shard| Placement { owner: owner(shard), moving_to: String::new() };
                    let split_off: Vec<_> = (before..layout.shards() as usize).map(placement).collect();
                    found.placements.extend(split_off);
                    found.layout = layout;
                }
                found
            }))
        };
        self.change_branch(branch, &change).await
    }

    /// Updates the published horizon of a shard. `change` may be called several times.
    pub async fn change_horizon(
        &self,
        branch: BranchId,
        shard: ShardId,
        change: Change<'_, HorizonRecord>,
    ) -> Result<(), DirectoryError> {
        let decode = |bytes: &Bytes| HorizonRecord::decode(bytes);
        self.change(&format!("{HORIZONS}{branch}/{shard}"), &decode, &|record| record.encode(), change).await
    }

    /// Writes or removes a shard's record of damage.
    pub async fn set_damage(
        &self,
        branch: BranchId,
        shard: ShardId,
        damage: Option<String>,
    ) -> Result<(), DirectoryError> {
        let decode = |bytes: &Bytes| Ok(text(bytes));
        let encode = |damage: &String| Bytes::from(damage.clone());
        self.change(&format!("{DAMAGE}{branch}/{shard}"), &decode, &encode, &|_| Ok(damage.clone())).await
    }

    /// Records a shard's entry of [`Snapshot::inherited`], or removes it.
    pub async fn set_inherited(
        &self,
        branch: BranchId,
        shard: ShardId,
        layers: Option<u64>,
    ) -> Result<(), DirectoryError> {
        let key = format!("{INHERITED}{branch}/{shard}");
        let number = layers.map(BranchId);
        self.change(&key, &|bytes| decode_number(bytes), &|number| encode_number(*number), &|_| Ok(number)).await
    }

    /// Allocates a branch number that has never been used and will not be allocated again.
    pub async fn new_number(&self, snapshot: &Snapshot) -> Result<BranchId, DirectoryError> {
        let unused = snapshot.branches.keys().max().map_or(BranchId(1), |last| BranchId(last.0 + 1));
        let taken = parking_lot::Mutex::new(BranchId(0));
        let change = |found: Option<BranchId>| {
            let number = found.unwrap_or(unused).max(unused);
            *taken.lock() = number;
            Ok(Some(BranchId(number.0 + 1)))
        };
        let _turn = self.numbering.lock().await;
        self.change(NEXT_BRANCH, &|bytes| decode_number(bytes), &|next| encode_number(*next), &change).await?;
        Ok(taken.into_inner())
    }

    pub(crate) async fn change<T>(
        &self,
        key: &str,
        decode: &(dyn Fn(&Bytes) -> Result<T, RecordError> + Send + Sync),
        encode: &(dyn Fn(&T) -> Bytes + Send + Sync),
        change: Change<'_, T>,
    ) -> Result<(), DirectoryError> {
        let mut found = self.metadata.get(key).await?;
        for _ in 0..TRIALS {
            let version = found.as_ref().map(|found| found.version);
            let old = found.as_ref().map(|found| decode(&found.bytes)).transpose()?;
            let next = change(old)?.map(|next| encode(&next));
            if next.as_ref() == found.as_ref().map(|found| &found.bytes) {
                return Ok(());
            }
            match self.metadata.compare_and_swap(key, version, next).await? {
                SwapOutcome::Swapped { .. } => return Ok(()),
                SwapOutcome::Conflict { current } => found = current,
            }
        }
        Err(DirectoryError::Busy(key.to_owned()))
    }
}

pub(crate) fn text(bytes: &Bytes) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
