//! A compute's settings for the tiers below its memory: cache nodes, warm-up and resizing.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use alluvium_pagecache::disk::DiskCacheConfig;
use alluvium_pagecache::pool::CachePool;
use alluvium_storage::object::StoreHandle;

/// Settings of the tiers below memory. The default has none.
#[derive(Clone, Debug, Default)]
pub struct TierConfig {
    /// The page cache on local disk.
    pub disk: Option<DiskCacheConfig>,
    /// The cluster's cache nodes; see [`crate::Compute::use_cache_nodes`].
    pub cache_nodes: Option<Arc<CachePool>>,
    /// Whether the compute publishes its pages in use, and warms up from those of others.
    pub warms_up: bool,
    /// The object store, for lists of pages in use that are too long for the metadata map.
    pub objects: Option<StoreHandle>,
    /// A replica that may become the primary: its caches follow those of the primary.
    pub is_standby: bool,
    /// The factor that scales the compute's memory while it runs.
    pub memory: MemoryScale,
    /// The number of changed pages whose LSNs are remembered exactly after they have left memory. The default follows the caches.
    pub remembered_changes: Option<usize>,
}

/// A factor on the memory limits of a [`crate::ComputeConfig`], which can change while the compute runs. Clones share it.
#[derive(Clone, Debug)]
pub struct MemoryScale {
    /// The current factor, as the bits of an `f64`.
    factor: Arc<AtomicU64>,
    most: f64,
}

impl Default for MemoryScale {
    fn default() -> Self {
        Self::up_to(1.0)
    }
}

impl MemoryScale {
    /// A factor of 1 that can be raised to `most`. The page cache reserves address space for that.
    pub fn up_to(most: f64) -> Self {
        Self { factor: Arc::new(AtomicU64::new(1f64.to_bits())), most: most.max(1.0) }
    }

    /// Changes the factor. The page cache grows at once, and shrinks by up to 200 MiB a second.
    pub fn set(&self, factor: f64) {
        self.factor.store(factor.min(self.most).to_bits(), Ordering::Relaxed);
    }

    /// Returns a configured limit, scaled by the current factor.
    pub fn of(&self, bytes: usize) -> usize {
        (bytes as f64 * f64::from_bits(self.factor.load(Ordering::Relaxed))) as usize
    }

    pub(crate) fn most_of(&self, bytes: usize) -> usize {
        (bytes as f64 * self.most) as usize
    }
}
