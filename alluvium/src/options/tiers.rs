//! Options of a compute's caches below its memory, and the limits of that memory's size.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use alluvium_cachenode::discovery;
use alluvium_cachenode::grpc::GrpcCacheClient;
use alluvium_cluster::memory::{MIN_COMPUTE_BYTES, MemoryDirectory};
use alluvium_compute::{MemoryScale, TierConfig};
use alluvium_frontend::disk_cache::LocalDisk;
use alluvium_pagecache::client::{CacheClient, CacheUnavailable};
use alluvium_pagecache::disk::DiskCacheConfig;
use alluvium_pagecache::encrypted::EncryptedClient;
use alluvium_pagecache::pool::CachePool;
use alluvium_process::cluster::Cluster;
use alluvium_process::disk::free_bytes;
use alluvium_process::{CommandError, command_error, shell, size};
use alluvium_storage::encryption::MasterKeys;
use alluvium_storage::local_cache::Headroom;
use clap::Args;

use crate::options::zone::ZoneArguments;

/// Limit of the default of `--disk-cache`, as a multiple of `--memory`. The index takes up to 0.8 % of the cache's size in memory.
const DISK_CACHE_TIMES: u64 = 32;
/// Default of `--max-memory`, as a multiple of `--memory`.
const MAX_MEMORY_TIMES: u64 = 4;

/// Options of `alluvium compute` for its caches.
#[derive(Args)]
pub struct TierArguments {
    #[command(flatten)]
    pub zone: ZoneArguments,

    /// Size of the page cache on local disk, a file in --temp-dir; 0 disables it. Default: half of the free space, but at
    /// most 32 times --memory.
    #[arg(long, env = "ALLUVIUM_DISK_CACHE", value_parser = size::parse)]
    disk_cache: Option<u64>,

    /// Let the memory for pages and uncommitted writes follow the working set, between this size and --memory. Default: the
    /// size is fixed.
    #[arg(long, env = "ALLUVIUM_MIN_MEMORY", value_parser = size::parse)]
    min_memory: Option<u64>,

    /// Maximum memory to which `alluvium ctl node resize` can grow this compute. Default: 4 times --memory.
    #[arg(long, env = "ALLUVIUM_MAX_MEMORY", value_parser = size::parse)]
    max_memory: Option<u64>,

    /// Time after which a page request to a cache node is also sent to the page server.
    #[arg(long, env = "ALLUVIUM_CACHE_LATENCY_TARGET", default_value = "2ms", value_parser = size::parse_duration)]
    cache_latency_target: Duration,

    /// Disable cache prewarming: neither read nor publish the list of pages in use.
    #[arg(long, env = "ALLUVIUM_NO_WARM_UP")]
    no_warm_up: bool,
}

impl TierArguments {
    /// The least memory of a compute that starts with `memory_bytes`, if its size follows the load.
    pub fn min_memory_bytes(&self, memory_bytes: u64) -> Result<Option<u64>, CommandError> {
        match self.min_memory {
            Some(least) if !(MIN_COMPUTE_BYTES..=memory_bytes).contains(&least) => Err(command_error!(
                "--min-memory must be at least {} MiB, and at most --memory",
                MIN_COMPUTE_BYTES >> 20
            )),
            least => Ok(least),
        }
    }

    /// The largest memory of a compute that starts with `memory_bytes`.
    pub fn max_memory_bytes(&self, memory_bytes: u64) -> Result<u64, CommandError> {
        let most = self.max_memory.unwrap_or(memory_bytes.saturating_mul(MAX_MEMORY_TIMES));
        if most < memory_bytes { Err(command_error!("--max-memory must not be less than --memory")) } else { Ok(most) }
    }

    /// The settings of a compute with `memory_bytes`, whose disk cache is in `directory`. Starts the task that follows the cache nodes.
    pub fn start(
        &self,
        memory_bytes: u64,
        directory: &Path,
        cluster: &Cluster,
        nodes: MemoryDirectory,
        masters: Option<MasterKeys>,
    ) -> Result<TierConfig, CommandError> {
        let headroom = Headroom::measure(directory, free_bytes).filter(|_| self.disk_cache.is_none());
        let by_disk = headroom.as_ref().map_or(u64::MAX, Headroom::cache_bytes);
        let capacity_bytes = self.disk_cache.unwrap_or(by_disk.min(memory_bytes.saturating_mul(DISK_CACHE_TIMES)));
        let disk = Arc::new(LocalDisk::new(directory, headroom));
        if capacity_bytes == 0 {
            disk.remove();
        }
        let secret = cluster.secret.clone();
        let key = masters.map(|masters| masters.first());
        let index_keys = key.as_ref().map(|(_, keys)| keys.clone());
        let connect = move |address: &str| -> Result<Arc<dyn CacheClient>, CacheUnavailable> {
            let endpoint =
                shell::endpoint(address, "a cache node").map_err(|error| CacheUnavailable(error.to_string()))?;
            let node = Arc::new(GrpcCacheClient::new(|| secret.channel(&endpoint), &secret));
            Ok(match key.clone() {
                Some(key) => Arc::new(EncryptedClient::new(node, key)),
                None => node,
            })
        };
        let pool = Arc::new(CachePool::new(self.zone.name(), self.cache_latency_target, connect));
        tokio::spawn(discovery::follow(pool.clone(), nodes));
        Ok(TierConfig {
            disk: (capacity_bytes > 0).then_some(DiskCacheConfig { disk, capacity_bytes, index_keys }),
            cache_nodes: Some(pool),
            warms_up: !self.no_warm_up,
            memory: MemoryScale::up_to(self.max_memory_bytes(memory_bytes)? as f64 / memory_bytes as f64),
            ..TierConfig::default()
        })
    }
}
