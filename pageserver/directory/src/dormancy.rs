//! Dormant shards: those of unused branches, which no server has attached.
//!
//! ```text
//! attached ── no request for some time, and no work left ──► its owner writes the record ──► dormant
//!    ▲                                                                                          │
//!    └── any process removes the record ◄── a request, new log, another retention, work is due ─┘
//! ```
//!
//! A dormant shard has no task, no memory and no secondary, and is not taken over when its owner fails. It is as safe as the shard of a
//! server that is down: its manifest keeps its layers, and its position as a consumer keeps its log. So a wrong record can delay
//! work, but cannot lose data. The branch `main` is never dormant.

use std::collections::BTreeMap;

use alluvium_logstore_api::time::WallTime;
use alluvium_pageserver_api::usage::ShardUsage;
use alluvium_storage::{BranchId, ShardId};

use super::directory::DORMANT;
use super::record::{BranchRecord, MAIN_NAME};
use crate::record::ShardKey;
use crate::{Directory, DirectoryError, Snapshot};

/// The record of a dormant shard. It says when the shard must wake, and answers the questions of listings, which must not wake it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DormantShard {
    /// The number of shards in the branch. The record does not apply after a split.
    pub shards: u32,
    /// A checksum of the directory's records that decide what the shard may delete.
    pub basis: u32,
    /// The length of the branch's own stream, all of which the shard has read.
    pub stream_bytes: u64,
    /// The time at which the shard has history to remove or layers to check.
    pub due: WallTime,
    /// The time of the oldest commit that can be read, in microseconds since 1970 UTC.
    pub earliest_commit_us: Option<u64>,
    /// The space that the shard uses.
    pub usage: ShardUsage,
}

impl BranchRecord {
    /// Whether a shard may be dormant. Deletions and moves need their shards attached.
    pub fn allows_dormancy(&self, shard: ShardId) -> bool {
        let stays = self.placement(shard).is_some_and(|placement| placement.moving_to.is_empty());
        stays && self.name != MAIN_NAME && !self.deleting && !self.hidden
    }
}

impl Snapshot {
    /// The record of a shard if it is dormant.
    pub fn dormancy(&self, key: ShardKey) -> Option<&DormantShard> {
        let dormant = self.dormant.get(&key)?;
        let branch = self.branches.get(&key.0)?;
        (branch.allows_dormancy(key.1) && branch.layout.shards() == dormant.shards).then_some(dormant)
    }

    /// The shards of a branch that have a record of dormancy, whether or not it applies.
    pub fn dormant_records(&self, branch: BranchId) -> impl Iterator<Item = ShardKey> {
        self.dormant.range((branch, ShardId(0))..=(branch, ShardId(u64::MAX))).map(|(key, _)| *key)
    }

    /// Returns the branches whose shards are not all dormant.
    pub(crate) fn find_active(&self) -> BTreeMap<BranchId, BranchRecord> {
        let is_active =
            |record: &&BranchRecord| record.layout.ids().any(|shard| self.dormancy((record.branch, shard)).is_none());
        self.branches.values().filter(is_active).map(|record| (record.branch, record.clone())).collect()
    }
}

impl Directory {
    /// Writes the record of a dormant shard, or with `None` wakes the shard.
    pub async fn set_dormant(&self, key: ShardKey, record: Option<DormantShard>) -> Result<(), DirectoryError> {
        let (branch, shard) = key;
        let key = format!("{DORMANT}{branch}/{shard}");
        self.change(&key, &|bytes| DormantShard::decode(bytes), &DormantShard::encode, &|_| Ok(record)).await
    }

    /// Wakes the shards of a branch that are dormant in `snapshot`. Returns whether there were any.
    pub async fn wake_branch(&self, snapshot: &Snapshot, branch: BranchId) -> Result<bool, DirectoryError> {
        let removals: Vec<_> = snapshot.dormant_records(branch).map(|key| self.set_dormant(key, None)).collect();
        Ok(!futures::future::try_join_all(removals).await?.is_empty())
    }
}
