//! [`OnlineDdl`]: support for DDL that runs while other transactions write.

use alluvium_storage::TreeId;

use crate::error::Result;

/// The control over other transactions that DDL needs in order to run beside writers.
pub trait OnlineDdl {
    /// Makes commits leave out their writes to an index. This lasts until [`OnlineDdl::keep_index_writes`] or the end of this compute.
    fn omit_index_writes(&self, index: OmittedIndex);
    /// Makes commits keep their writes to the index again.
    fn keep_index_writes(&self, index: OmittedIndex);
    /// Runs `lock` while new writers of `tables` are paused, only to help `lock` succeed. Transactions that have
    /// already written or locked rows of any of these tables continue; others wait before they do so. `lock` must
    /// return soon. `tables` holds lock keys in ascending order.
    fn pausing_writers(&self, tables: &[u64], lock: &mut dyn FnMut() -> Result<bool>) -> Result<bool>;
    /// Delays the commits that write to a tree, in proportion to their rows and after they have released their locks.
    /// Each level doubles the delay, up to a bound. Level 0 ends it, also for commits that are waiting.
    fn slow_writers(&self, tree: TreeId, level: u32);
}

/// An index whose writes are discarded at commit, because its concurrent build still owns the index's tree. Writers
/// already maintain the index, but a commit that writes to both the table and the index leaves out the index writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OmittedIndex {
    pub table: TreeId,
    pub index: TreeId,
    /// The table lock that a commit which writes to both trees takes first, in ROW EXCLUSIVE mode. Holding the lock in
    /// a stronger mode pauses these commits.
    pub lock: u64,
}
