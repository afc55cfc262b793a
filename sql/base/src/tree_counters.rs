//! [`TreeCounters`]: an atomic counter for each tree, found without a lock.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use alluvium_storage::TreeId;

use crate::read_mostly::ReadMostly;

/// The number of shards of the counter map. Adding a counter copies one shard. The number is prime, because root pages
/// are often evenly spaced.
const SHARDS: usize = 127;

type Shard = ReadMostly<BTreeMap<TreeId, Arc<AtomicU64>>>;

/// A map with an atomic counter for each tree. Lookups take no lock.
pub struct TreeCounters(Box<[Shard]>);

impl Default for TreeCounters {
    fn default() -> Self {
        Self((0..SHARDS).map(|_| Shard::default()).collect())
    }
}

impl TreeCounters {
    /// Calls `work` with the counter of a tree, if there is one.
    #[inline]
    pub fn with<R>(&self, tree: TreeId, work: impl FnOnce(&Arc<AtomicU64>) -> R) -> Option<R> {
        self.shard(tree).read(|counters| counters.get(&tree).map(work))
    }

    /// The counter of a tree, which begins at `first` if it is new.
    pub fn get_or_insert(&self, tree: TreeId, first: u64) -> Arc<AtomicU64> {
        let new = || Arc::new(AtomicU64::new(first));
        self.with(tree, Arc::clone)
            .unwrap_or_else(|| self.shard(tree).update(|counters| counters.entry(tree).or_insert_with(new).clone()))
    }

    /// Forgets the counter of a tree.
    pub fn remove(&self, tree: TreeId) {
        self.shard(tree).update(|counters| counters.remove(&tree));
    }

    /// The number of counters.
    pub fn count(&self) -> usize {
        self.0.iter().map(|shard| shard.read(BTreeMap::len)).sum()
    }

    /// The trees that have a counter.
    pub fn trees(&self) -> Vec<TreeId> {
        self.0.iter().flat_map(|shard| shard.read(|counters| counters.keys().copied().collect::<Vec<_>>())).collect()
    }

    #[inline]
    fn shard(&self, tree: TreeId) -> &Shard {
        &self.0[tree.0.0 as usize % SHARDS]
    }
}
