//! [`OnlineDdl`]: support for DDL that runs while other transactions write.

use alluvium_storage::TreeId;

use crate::error::Result;

/// The control over other transactions that DDL needs in order to run beside writers.
pub trait OnlineDdl {
    /// Makes commits leave out their writes to an index. This lasts until [`OnlineDdl::keep_index_writes`] or the end of this compute.
    fn omit_index_writes(&self, index: OmittedIndex);
    /// Makes commits keep their writes to the index again.
    fn keep_index_writes(&self, index: OmittedIndex);
    /// Runs `lock`, which must end soon, while transactions wait that would begin to write or lock rows of some tables. Those that have
    /// begun with any of them go on. `tables` are ascending lock keys. This only helps `lock` to succeed.
    fn pausing_writers(&self, tables: &[u64], lock: &mut dyn FnMut() -> Result<bool>) -> Result<bool>;
}

/// An index that writers already maintain while its build still owns the tree. A commit that writes to both trees leaves out its
/// writes to the index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OmittedIndex {
    pub table: TreeId,
    pub index: TreeId,
    /// The table lock that a commit which writes to both trees takes first, in ROW EXCLUSIVE mode. Holding the lock in
    /// a stronger mode pauses these commits.
    pub lock: u64,
}
