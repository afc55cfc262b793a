//! [`ChangeTracking`]: the changes of commits, for code that keeps a copy of rows up to date.

use std::sync::Arc;

use alluvium_storage::{Lsn, TreeId};

use super::ChangeFeed;
use crate::error::Result;

/// The records of what commits have changed: pages, keys and captured rows.
pub trait ChangeTracking {
    /// Finds out which pages have changed after `since`, an LSN from before this compute began, so that [`Statement::leaves`](super::Statement::leaves) tells it. An
    /// error when that cannot be known any more.
    fn learn_changes(&self, since: Lsn) -> Result<()>;
    /// The keys that commits write; `None` on a replica, which applies changes of pages.
    fn changed_keys(&self) -> Option<&dyn ChangedKeys>;
    /// The changes that transactions have captured.
    fn change_feed(&self) -> Arc<dyn ChangeFeed>;
}

/// Which keys commits have written, for those who keep rows in another form.
pub trait ChangedKeys: Send + Sync {
    /// Notes the keys that are written to a tree from now on. Snapshots that hold every commit applied by now can be kept up to date.
    fn watch(&self, tree: TreeId) -> Result<()>;
    /// Notes nothing more about a tree, and forgets what was noted.
    fn unwatch(&self, tree: TreeId);
    /// [`ChangedKeys::watch`] for a while: it lasts until [`ChangedKeys::unfollow`], whatever else watches or unwatches the tree.
    fn follow(&self, tree: TreeId) -> Result<()>;
    /// Ends one [`ChangedKeys::follow`].
    fn unfollow(&self, tree: TreeId);
    /// Calls `found` with each key that commits after `after` and up to `until` have written, some of them several times. False when
    /// that is not known any more: the rows have to be read anew.
    fn between(&self, tree: TreeId, after: Lsn, until: Lsn, found: &mut dyn FnMut(&[u8])) -> bool;
    /// Forgets what commits up to `until` have written, but for what the snapshot of a running transaction may ask for.
    fn forget(&self, tree: TreeId, until: Lsn);
}
