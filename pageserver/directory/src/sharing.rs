//! The records through which a branch follows the layers of its parent.
//!
//! A parent deletes a replaced layer once no descendant's manifest names it. A rebase makes a manifest
//! name further layers of ancestors, so the two must not overlap:
//!
//! ```text
//! branch   record: rebasing ──► reads the parent's manifest ──► writes its own ──► record: done
//! parent   reads its garbage ──► reads the records ──► reads the manifests ──► reads the records again ──► deletes
//! ```
//!
//! The parent deletes nothing if a record shows a rebase, or if one has begun between the two reads. A rebase that begins later finds a
//! manifest without that garbage. Each write raises the record's serial number, so a request that arrives late cannot end a later rebase.
//!
//! A shard also raises its number after an expiry pass. That tells its children, which may be dormant, that it has new layers.

use alluvium_pageserver_api::damage::ShardCheck;
use alluvium_storage::{BranchId, Generation, Lsn, ShardId};

use super::directory::SHARING;
use crate::record::ShardKey;
use crate::{Directory, DirectoryError, Snapshot};

/// A server is silent if the version of another server's heartbeat is higher than that of its own by this much.
const SILENT_FOR_VERSIONS: u64 = 100_000;

/// The published state of a shard's sharing of layers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SharingRecord {
    /// The generation of the publishing owner. A later generation takes precedence.
    pub generation: Generation,
    /// The number of times that the record has been written.
    pub serial: u64,
    /// The number of rebases that have begun.
    pub rebases: u64,
    /// Whether the shard's manifest may be about to gain layers of its ancestors.
    pub is_rebasing: bool,
}

/// A reason to write a [`SharingRecord`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SharingEvent {
    /// The shard is about to read its parent's manifest, and to take layers from it.
    RebaseBegins,
    /// The shard's manifest has all the layers that it has taken.
    RebaseEnds,
    /// An expiry pass has replaced layers.
    LayersExpired,
}

/// The existing parent of a shard's branch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Parent {
    /// The parent's number.
    pub branch: BranchId,
    /// The parent's shard that has this shard's pages.
    pub shard: ShardId,
    /// The LSN up to which both branches have the same history.
    pub branch_point: Lsn,
    /// A number that changes when the parent has new layers to offer. It is `None` once the parent has dropped the history at the
    /// branch point.
    pub version: Option<u64>,
    /// False while the parent has damage, or while a page server runs that does not know these records.
    pub allows_rebase: bool,
}

impl Snapshot {
    /// Returns the parent of a shard's branch, unless that has been purged.
    pub fn parent_of(&self, key: ShardKey) -> Option<Parent> {
        // After a splice, the record names an ancestor whose history may part from this branch's before the recorded LSN.
        let (branch, branch_point) = self.branches.get(&key.0).filter(|record| !record.spliced)?.parent?;
        let record = self.branches.get(&branch).filter(|record| record.is_live() || record.is_in_trash())?;
        let shard = ShardId(key.1.0 % u64::from(record.layout.shards()));
        let has_history = self.horizons.get(&(branch, shard)).is_none_or(|horizon| horizon.lsn <= branch_point);
        let serial = self.sharing.get(&(branch, shard)).map_or(0, |record| record.serial);
        let is_sound = self.damage.get(&(branch, shard)).is_none_or(|text| ShardCheck::decode(text).damage.is_empty());
        let allows_rebase = is_sound && !self.has_old_server();
        Some(Parent { branch, shard, branch_point, version: has_history.then_some(serial), allows_rebase })
    }

    /// Returns whether a page server of version 0.4.0 may be running.
    pub fn has_old_server(&self) -> bool {
        self.servers.iter().any(|(id, server)| !server.knows_rebases() && !self.has_server_vanished(id))
    }

    /// Returns whether a server has long been silent and owns no active shard. The record of a killed server stays in the directory.
    fn has_server_vanished(&self, id: &str) -> bool {
        let Some(last) = self.heartbeat_versions.get(id) else { return false };
        let is_silent = self.heartbeat_versions.values().any(|other| *other > last + SILENT_FOR_VERSIONS);
        let mut placements = self.active.values().flat_map(|record| &record.placements);
        is_silent && !placements.any(|placement| placement.owner == id || placement.moving_to == id)
    }
}

impl Directory {
    /// Records an event of the shard whose owner has `generation`. Refused if a later owner has written the record.
    pub async fn tell_sharing(
        &self,
        key: ShardKey,
        generation: Generation,
        event: SharingEvent,
    ) -> Result<(), DirectoryError> {
        let change = |found: Option<SharingRecord>| {
            let before = found.unwrap_or_default();
            if before.generation > generation {
                let (branch, shard) = key;
                return Err(DirectoryError::Refused(format!(
                    "shard {shard} of branch {branch} was taken over by another page server process"
                )));
            }
            let is_rebasing = match event {
                SharingEvent::RebaseBegins => true,
                SharingEvent::RebaseEnds if !before.is_rebasing => return Ok(found),
                SharingEvent::RebaseEnds => false,
                SharingEvent::LayersExpired => before.is_rebasing,
            };
            let rebases = before.rebases + u64::from(event == SharingEvent::RebaseBegins);
            Ok(Some(SharingRecord { generation, serial: before.serial + 1, rebases, is_rebasing }))
        };
        self.change(&sharing_key(key), &|bytes| SharingRecord::decode(bytes), &SharingRecord::encode, &change).await
    }

    /// Removes the record of a shard whose branch is gone.
    pub async fn forget_sharing(&self, key: ShardKey) -> Result<(), DirectoryError> {
        self.change(&sharing_key(key), &|bytes| SharingRecord::decode(bytes), &SharingRecord::encode, &|_| Ok(None))
            .await
    }
}

fn sharing_key(key: ShardKey) -> String {
    let (branch, shard) = key;
    format!("{SHARING}{branch}/{shard}")
}
