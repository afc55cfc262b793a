//! Counters of executed plan nodes, for EXPLAIN ANALYZE.

use alluvium_base::page_reads::PageReads;
use hashbrown::HashMap;

use super::Plan;

/// Counters of one node, over all its loops.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NodeActuals {
    /// Rows put out.
    pub rows: u64,
    /// How often the operator was started.
    pub loops: u64,
    /// Rows that failed a condition of the node.
    pub removed: u64,
    /// Searches of an index join.
    pub lookups: u64,
    /// The rows that the searches of an index join found and that passed the join condition.
    pub found: u64,
    /// Searches of an index, as `pg_stat_all_indexes.idx_scan` counts them.
    pub searches: u64,
    /// Time to the first row of each loop, microseconds.
    pub startup_us: u64,
    /// Time in all calls, the node's inputs included, microseconds.
    pub total_us: u64,
    /// Page reads in all calls, those of the node's inputs included.
    pub reads: PageReads,
    /// The work of a vector scan.
    pub probed: Probed,
}

/// The work of a vector scan.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Probed {
    /// The number of cells (clusters of nearby vectors) whose entries were read.
    pub cells: u64,
    /// The number of postings in the cells that were read.
    pub postings: u64,
    /// The number of pending entries read. These are changed rows that the vector index has not yet assigned to a
    /// cluster.
    pub pending: u64,
    /// The number of row keys that other indexes returned for the vector scan's filter.
    pub filter_keys: u64,
    /// The number of searches that read all rows matching the filter instead of probing the vector index.
    pub exact_searches: u64,
}

impl std::ops::AddAssign for Probed {
    fn add_assign(&mut self, other: Self) {
        self.cells += other.cells;
        self.postings += other.postings;
        self.pending += other.pending;
        self.filter_keys += other.filter_keys;
        self.exact_searches += other.exact_searches;
    }
}

/// Counters of all nodes of a plan.
#[derive(Debug, Default)]
pub struct Actuals {
    /// The counters of each node, keyed by the node's [`identity`].
    pub nodes: HashMap<usize, NodeActuals>,
}

impl Actuals {
    /// A node's counters; none when it was never run. `plan` must be the very node that was compiled.
    pub fn of(&self, plan: &Plan) -> Option<NodeActuals> {
        self.nodes.get(&identity(plan)).copied()
    }
}

/// Names a node by its place in memory, which does not change while its plan lives.
pub fn identity(plan: &Plan) -> usize {
    std::ptr::from_ref(plan) as usize
}
