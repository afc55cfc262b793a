//! Resources that the shards of one process share: caches of pages and layers, admission control, and time for compaction.

use std::sync::Arc;

use alluvium_layers::layer::{DiskCache, LayerCache};
use alluvium_objects::ObjectStore;
use tokio::sync::Semaphore;

use crate::admission::Admission;
use crate::compaction::ThrottleBudget;
use crate::config::PageServerConfig;
use crate::damage::coverage::CheckedLayers;
use crate::ingest::buffer_budget::BufferBudget;
use crate::ingest::spill::SpillSpace;
use crate::ingest::stream_lengths::SharedLengths;
use crate::read::page_cache::PageCache;
use crate::shard::local_manifests::LocalManifests;

/// The memory of one compaction job: the parts of an upload, and a window of each input run.
const JOB_BYTES: u64 = 32 << 20;

/// Caches, each below its own limit, and admission control. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Caches {
    pub(crate) pages: PageCache,
    pub(crate) layers: LayerCache,
    pub(crate) disk: Option<DiskCache>,
    pub(crate) manifests: Option<Arc<LocalManifests>>,
    pub(crate) spill: Option<SpillSpace>,
    pub(crate) admission: Admission,
    pub(crate) throttle_budget: ThrottleBudget,
    pub(crate) buffer_budget: BufferBudget,
    /// One permit for each compaction job that fits into [`PageServerConfig::job_memory_bytes`].
    pub(crate) job_slots: Arc<Semaphore>,
    pub(crate) stream_lengths: SharedLengths,
    pub(crate) checked_layers: CheckedLayers,
}

impl Caches {
    /// Creates the caches for the layers of `store`, with the limits of `config`. An unusable cache directory only
    /// costs performance.
    pub fn new(config: &PageServerConfig, store: &ObjectStore) -> Caches {
        let disk = config.cache_dir.as_ref().and_then(|directory| {
            DiskCache::open(directory, config.cache_disk_bytes)
                .map(|disk| disk.for_store(store).leaving(config.cache_headroom.clone()))
                .inspect_err(|error| {
                    tracing::warn!(
                        directory = %directory.display(), %error, "this page server runs without a disk cache"
                    );
                })
                .ok()
        });
        // A block of an image holds one page, which the cache of pages has too. An index saves every read of its layer one more read.
        let layers = LayerCache::new(config.block_cache_bytes / 4 * 3, (config.block_cache_bytes / 2).max(4 << 20));
        // Merges and flushes have a sixteenth of the memory in flight in each direction.
        store.limit_transfers(config.block_cache_bytes / 4);
        Caches {
            pages: PageCache::new(config.page_cache_bytes),
            layers,
            manifests: disk.as_ref().and_then(|_| LocalManifests::open(config, store)),
            disk,
            spill: SpillSpace::new(config),
            admission: Admission::new(config.admission),
            throttle_budget: ThrottleBudget::default(),
            buffer_budget: BufferBudget::new(config.buffer_bytes),
            job_slots: Arc::new(Semaphore::new((config.job_memory_bytes / JOB_BYTES).max(1) as usize)),
            stream_lengths: SharedLengths::default(),
            checked_layers: CheckedLayers::default(),
        }
    }
}
