//! Options that a session sets and the planner obeys.

/// The ways in which a plan may read a table. All are enabled by default.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScanMethods {
    /// The setting `enable_seqscan`. A table without a usable index is scanned even if this is off.
    pub sequential: bool,
    /// The setting `enable_indexscan`. It covers ranges and orders of indexes, the primary key included, and scans by
    /// `ctid`.
    pub index: bool,
    /// The setting `enable_indexonlyscan`.
    pub index_only: bool,
    /// The setting `enable_bitmapscan`. It covers inverted indexes, and unions and intersections of searches.
    pub bitmap: bool,
    /// The setting `enable_tidscan`.
    pub tid: bool,
    /// The setting `enable_partition_pruning`.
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
    /// The setting `enable_hashagg`.
    pub hash_aggregate: bool,
    /// The setting `enable_hashjoin`.
    pub hash_join: bool,
    /// The setting `enable_incremental_sort`.
    pub incremental_sort: bool,
    /// The setting `enable_material`.
    pub material: bool,
    /// The setting `enable_memoize`.
    pub memoize: bool,
    /// The setting `enable_mergejoin`.
    pub merge_join: bool,
    /// The setting `enable_nestloop`.
    pub nested_loop: bool,
    /// The setting `enable_sort`.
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

/// Which statements an alternative execution engine, such as the columnar engine, may run.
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
