//! [`Demand`]: the branches that requests ask a page server for. It connects the host's requests with the agent, which detaches the
//! shards of unused branches and attaches them again.

use std::collections::BTreeSet;
use std::time::Duration;

use alluvium_directory::record::ShardKey;
use alluvium_pageserver_api::client::PageError;
use alluvium_storage::{BranchId, ShardId};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

/// The longest wait of a request for dormant shards.
pub(crate) const WAKES_WITHIN: Duration = Duration::from_secs(10);
/// The maximum number of requested branches recorded between two passes of the agent. The limit is needed because a
/// request can name any branch ID.
const MAX_NOTED: usize = alluvium_logstore_api::limits::MAX_BRANCHES;

/// A record of the branches that requests use on a page server. The agent uses it to detach the shards of unused
/// branches, and to attach them again.
#[derive(Default)]
pub(crate) struct Demand {
    /// The branches that were used since the agent's last round.
    used: Mutex<BTreeSet<BranchId>>,
    /// The shards of this server that are dormant, or have been woken and are not attached yet.
    detached: watch::Sender<BTreeSet<ShardKey>>,
    /// Begins the agent's next round at once.
    pub round_due: Notify,
}

fn has_shard_of(shards: &BTreeSet<ShardKey>, branch: BranchId) -> bool {
    shards.range((branch, ShardId(0))..=(branch, ShardId(u64::MAX))).next().is_some()
}

impl Demand {
    /// Records the use of a branch, which keeps its shards attached. Then waits until none of its shards on this server
    /// is dormant.
    pub async fn use_branch(&self, branch: BranchId) -> Result<(), PageError> {
        self.note_use(branch);
        self.awake(branch).await
    }

    /// Resolves when no shard of the branch on this server is dormant. Fails after [`WAKES_WITHIN`].
    pub async fn awake(&self, branch: BranchId) -> Result<(), PageError> {
        if !has_shard_of(&self.detached.borrow(), branch) {
            return Ok(());
        }
        self.note_use(branch);
        self.round_due.notify_one();
        let mut detached = self.detached.subscribe();
        let attached = async { drop(detached.wait_for(|shards| !has_shard_of(shards, branch)).await) };
        tokio::time::timeout(WAKES_WITHIN, attached).await.map_err(|_| PageError::Unavailable {
            reason: format!("the storage shards of the unused branch {branch} have not been attached again yet"),
        })
    }

    /// Notes the use of a branch.
    pub fn note_use(&self, branch: BranchId) {
        let mut used = self.used.lock();
        if used.len() < MAX_NOTED {
            used.insert(branch);
        }
    }

    /// The branches that were used since the last call.
    pub fn take_used(&self) -> BTreeSet<BranchId> {
        std::mem::take(&mut self.used.lock())
    }

    /// Updates the set of shards that were detached because they were idle. A request waits until no shard of its branch is in this set.
    pub fn change_detached(&self, change: impl FnOnce(&mut BTreeSet<ShardKey>)) {
        self.detached.send_modify(change);
    }
}
