//! [`Following`]: how far a shard has followed the layers of its parent.

use alluvium_directory::sharing::Parent;
use alluvium_storage::Lsn;
use parking_lot::Mutex;

/// All that can make another rebase worthwhile.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Followed {
    parent_version: Option<u64>,
    allows_rebase: bool,
    is_deleted: bool,
    /// The end of the shard's layers, up to the branch point.
    durable_lsn: Lsn,
}

impl Followed {
    /// Describes the present state of a shard whose layers end at `durable_lsn`.
    pub fn of(parent: &Parent, is_deleted: bool, durable_lsn: Lsn) -> Followed {
        Followed {
            parent_version: parent.version,
            allows_rebase: parent.allows_rebase,
            is_deleted,
            durable_lsn: durable_lsn.min(parent.branch_point),
        }
    }
}

/// The progress of the task that rebases a shard, for garbage collection and dormancy.
#[derive(Debug, Default)]
pub(crate) struct Following(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    followed: Option<Followed>,
    awaits_flush: bool,
    parent_horizon: Lsn,
}

impl Following {
    /// Returns whether the task has finished its work for this state.
    pub fn has_followed(&self, followed: Followed) -> bool {
        self.0.lock().followed == Some(followed)
    }

    /// Records that the task has finished its work for a state.
    pub fn set_followed(&self, followed: Followed, awaits_flush: bool) {
        let mut state = self.0.lock();
        state.followed = Some(followed);
        state.awaits_flush = awaits_flush;
    }

    /// Returns whether the shard has its own copy of records that the parent will soon have in layers too.
    pub fn awaits_flush(&self) -> bool {
        self.0.lock().awaits_flush
    }

    /// Returns the LSN that the shard's horizon must reach before the next rebase.
    pub fn parent_horizon(&self) -> Lsn {
        self.0.lock().parent_horizon
    }

    /// Asks garbage collection to advance the shard's horizon to that of the parent, if the retention allows it.
    pub fn set_parent_horizon(&self, horizon: Lsn) {
        self.0.lock().parent_horizon = horizon;
    }
}
