//! [`ChangeTracking`]: the changes of commits, for code that keeps a copy of rows up to date.

use std::sync::Arc;

use alluvium_storage::{Lsn, TreeId};

use super::ChangeFeed;
use crate::error::Result;

/// The records of what commits have changed: pages, keys and captured rows.
pub trait ChangeTracking {
    /// Finds out which pages have changed after `since`, an LSN from before this compute began, so that
    /// [`Statement::leaves`](super::Statement::leaves) can report the changes. Fails if that information is no longer
    /// available.
    fn learn_changes(&self, since: Lsn) -> Result<()>;
    /// Returns the tracker of the keys that commits write. Returns `None` on a replica, which replays changes by page.
    fn changed_keys(&self) -> Option<&dyn ChangedKeys>;
    /// Returns the change feed, which holds the changes that transactions have captured.
    fn change_feed(&self) -> Arc<dyn ChangeFeed>;
}

/// Tracks the keys that commits have written, for components that keep a copy of the rows in another form.
pub trait ChangedKeys: Send + Sync {
    /// Notes the keys that are written to a tree from now on. Snapshots that hold every commit applied by now can be kept up to date.
    fn watch(&self, tree: TreeId) -> Result<()>;
    /// Stops tracking a tree and discards its recorded keys.
    fn unwatch(&self, tree: TreeId);
    /// Tracks a tree like [`ChangedKeys::watch`] until the matching [`ChangedKeys::unfollow`], regardless of other
    /// calls that watch or unwatch the tree.
    fn follow(&self, tree: TreeId) -> Result<()>;
    /// Undoes one call of [`ChangedKeys::follow`], which tracks the changed keys of a tree.
    fn unfollow(&self, tree: TreeId);
    /// Calls `found` with each key that commits after `after` and up to `until` have written. A key may be reported
    /// several times. Returns false if the keys are no longer known, in which case the caller must read the rows again.
    fn between(&self, tree: TreeId, after: Lsn, until: Lsn, found: &mut dyn FnMut(&[u8])) -> bool;
    /// Discards the keys that commits up to `until` have written, except for keys that the snapshot of a running
    /// transaction may still need.
    fn forget(&self, tree: TreeId, until: Lsn);
}
