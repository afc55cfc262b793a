//! Options that a session sets and the planner obeys.

/// The ways in which a plan may read a table. All are enabled by default.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScanMethods {
    /// `enable_seqscan`. A table without a usable index is scanned even if this is off.
    pub sequential: bool,
    /// `enable_indexscan`: ranges and orders of indexes, the primary key included, and scans by `ctid`.
    pub index: bool,
    /// `enable_indexonlyscan`.
    pub index_only: bool,
    /// `enable_bitmapscan`: inverted indexes, and unions and intersections of searches.
    pub bitmap: bool,
    /// `enable_tidscan`.
    pub tid: bool,
    /// `enable_partition_pruning`.
    pub pruning: bool,
}

impl ScanMethods {
    /// The scan methods that allow only unordered scans of whole tables.
    pub const SEQUENTIAL: Self =
        Self { sequential: true, index: false, index_only: false, bitmap: false, tid: false, pruning: true };
}

impl Default for ScanMethods {
    fn default() -> Self {
        Self { sequential: true, index: true, index_only: true, bitmap: true, tid: true, pruning: true }
    }
}

/// The operators that a plan may use above its scans. All are enabled by default. A disabled one is still used where no other will do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OperatorMethods {
    /// `enable_hashagg`.
    pub hash_aggregate: bool,
    /// `enable_hashjoin`.
    pub hash_join: bool,
    /// `enable_incremental_sort`.
    pub incremental_sort: bool,
    /// `enable_material`.
    pub material: bool,
    /// `enable_memoize`.
    pub memoize: bool,
    /// `enable_mergejoin`.
    pub merge_join: bool,
    /// `enable_nestloop`.
    pub nested_loop: bool,
    /// `enable_sort`.
    pub sort: bool,
}

impl Default for OperatorMethods {
    fn default() -> Self {
        Self {
            hash_aggregate: true,
            hash_join: true,
            incremental_sort: true,
            material: true,
            memoize: true,
            merge_join: true,
            nested_loop: true,
            sort: true,
        }
    }
}

/// Which statements another engine may run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EngineUse {
    /// The other engine runs no statements.
    Off,
    /// The other engine runs statements that read much data, once the tables' columns are in memory.
    On,
    /// The other engine runs every statement that it can, even if the columns must be read first. This is meant for
    /// tests and comparisons.
    Force,
}
