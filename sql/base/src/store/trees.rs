//! Trees as wholes: their creation, bulk loading, removal and size.

use alluvium_storage::TreeId;
use bytes::Bytes;

use crate::error::Result;

/// The creation, loading and removal of trees by a transaction.
pub trait TreeLifecycle {
    /// Creates an empty tree, which becomes visible to other transactions when this one commits.
    fn create_tree(&self) -> Result<TreeId>;
    /// Creates an empty tree that only this session can use, also on a replica. Writes to it commit and roll back with
    /// the others, but are not logged. It lasts until it is dropped, or until
    /// [`Store::drop_temporary_trees`](super::Store::drop_temporary_trees).
    fn create_temporary_tree(&self) -> Result<TreeId>;
    /// Marks a tree that this transaction created as provisional. After the commit other transactions can write to it, but the next primary
    /// frees it unless a transaction that [adopts](TreeLifecycle::adopt_tree) it has committed.
    fn make_provisional(&self, tree: TreeId);
    /// Marks an existing tree as provisional at commit: its remaining writers can still use it, but the next primary
    /// would free it. A later transaction must drop or abandon the tree.
    fn retire_tree(&self, tree: TreeId);
    /// Frees a committed provisional (not permanent) tree in the background, once the present holders of a table's lock
    /// have released it. A rollback does not undo this.
    fn abandon_tree(&self, tree: TreeId, table: u64);
    /// Takes over a committed provisional (not yet permanent) tree. It becomes an ordinary tree at commit, and is freed
    /// by a rollback.
    fn adopt_tree(&self, tree: TreeId) -> Result<()>;
    /// Drops a tree at commit; its pages are given back afterwards, in the background.
    fn drop_tree(&self, tree: TreeId) -> Result<()>;
    /// Announces that the rows which were found by the keys of `old` are now found by other keys, in `new`. The trees may be the
    /// same. Each serializable access to `old` so far then counts for all of `new`. A rollback does not undo this.
    fn transfer_conflicts(&self, old: TreeId, new: TreeId);
    /// Makes a serializable transaction a reader of a whole tree, because it reads a former tree of the same table. Fails with
    /// 40001 if the transaction can then no longer commit.
    fn record_whole_read(&self, tree: TreeId) -> Result<()>;
    /// Whether no concurrent transaction can see the tree: this one created it, or it is temporary.
    fn is_own_tree(&self, tree: TreeId) -> bool;
    /// Whether this transaction has written to a tree.
    fn has_written_to(&self, tree: TreeId) -> bool;
    /// Rewrites the sparse leaves of a committed tree as fewer leaves, beside its readers and writers. No row changes, and a rollback
    /// does not undo the work. The caller must hold a lock that keeps the tree from being dropped. `progress` is given the number of
    /// leaves that each step has passed. Fails with 25006 on a replica and in a read-only transaction.
    fn pack_tree(&self, tree: TreeId, progress: &mut dyn FnMut(u64)) -> Result<()>;
    /// Loads into a tree created by this transaction and still empty. No other statement may write to it before the load is finished.
    fn bulk_load(&self, tree: TreeId) -> Result<Box<dyn BulkLoader>>;
}

/// Estimates of the size of the trees that a transaction sees.
pub trait TreeSizes {
    /// Roughly how many rows a tree has by now, for planning; `None` where that is not known cheaply.
    fn estimated_rows(&self, tree: TreeId) -> Result<Option<f64>>;
    /// An upper bound on the rows of a tree that this transaction has inserted, updated or deleted. The estimates of a permanent
    /// tree do not include these writes.
    fn uncommitted_rows(&self, tree: TreeId) -> u64;
    /// Roughly how many pages a tree has by now; `None` where that is not known cheaply.
    fn estimated_pages(&self, tree: TreeId) -> Result<Option<f64>>;
}

/// Facts about a tree that depend on no snapshot.
pub trait TreeStatus {
    /// The newest committed last row of a permanent tree (its greatest key), for row id counters. Waits as
    /// [`ImmediateRows::get_newest`](super::ImmediateRows::get_newest) does.
    fn last_key(&self, tree: TreeId) -> Result<Option<Bytes>> {
        self.last_key_below(tree, None)
    }
    /// Like [`TreeStatus::last_key`], among the keys that are less than `end`, if that is given.
    fn last_key_below(&self, tree: TreeId, end: Option<&[u8]>) -> Result<Option<Bytes>>;
    /// Whether a tree is known to be dropped, with its pages freed. Its id is never used again.
    fn is_freed(&self, tree: TreeId) -> Result<bool>;
    /// The rows of a tree that commits have inserted, updated or deleted since this store was opened. 0 on a replica.
    fn written_rows(&self, tree: TreeId) -> u64;
}

/// Fills a tree that this transaction has created, bottom-up, without holding it in memory.
pub trait BulkLoader: Send {
    /// Adds one row. Keys must ascend strictly; a key not above the last answers [`BulkPush::OutOfOrder`]
    /// and is not added.
    fn push(&mut self, key: &[u8], value: &[u8]) -> Result<BulkPush>;
    /// Attaches the pushed rows to the tree. They are visible to statements that begin afterwards, and to other
    /// transactions after the commit.
    fn finish(self: Box<Self>) -> Result<()>;
}

/// The result of [`BulkLoader::push`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum BulkPush {
    Added,
    OutOfOrder,
}
