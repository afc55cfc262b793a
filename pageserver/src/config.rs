//! Settings of a page server.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use alluvium_directory::branch_history::BranchHistory;
use alluvium_directory::policy::RetentionOptions;
use alluvium_pageserver_api::clock::WallClock;
use alluvium_storage::layout::ShardLayout;
use alluvium_storage::local_cache::Headroom;
use alluvium_storage::{BranchId, Generation, ShardId};

use crate::admission::AdmissionSettings;
use crate::cluster::descendants::Descendants;
use crate::compaction::CompactionSettings;
use crate::compactors::JobQueue;
use crate::damage::LayerCopies;

/// Settings of one page server serving one shard.
#[derive(Clone, Debug)]
pub struct PageServerConfig {
    /// The branch whose log is replayed.
    pub branch: BranchId,
    /// The branch and its ancestors.
    pub branch_history: BranchHistory,
    /// How the branch's pages are distributed.
    pub layout: ShardLayout,
    /// The shard to serve.
    pub shard: ShardId,
    /// The lowest generation of the log's timeline. Manifests of earlier timelines count as absent; those of later ones are not touched.
    pub first_generation: Generation,
    /// Directory for the local cache of layers. May be deleted between runs. `None`: no cache on disk, as when the
    /// object store is a local directory itself.
    pub cache_dir: Option<PathBuf>,
    /// Limit of the cache on disk.
    pub cache_disk_bytes: u64,
    /// The free space that the cache leaves on its disk. With `None`, it grows to its limit in any case.
    pub cache_headroom: Option<Headroom>,
    /// The disk space, in addition to the layer cache, to which all shards of a process may spill buffers while the
    /// object store rejects writes. Zero disables spilling, for example when the store is on the same disk.
    pub spill_disk_bytes: u64,
    /// Records are held in memory up to this size before they become a layer.
    pub buffer_bytes: usize,
    /// The total size of the buffers awaiting a flush above which the shard stops reading the log.
    pub frozen_bytes: usize,
    /// The memory for the compaction jobs that a process runs itself, over all its shards. One job may always run.
    pub job_memory_bytes: u64,
    /// Records are held in memory no longer than this before they become a layer.
    pub buffer_age: Duration,
    /// The amount of log after which a buffer is flushed, even if most of that log belongs to other shards. The log
    /// cannot be trimmed before the flush, and too much of it slows writers.
    pub buffer_log_bytes: u64,
    /// The amount of log per shard, plus freed pages, from which a buffer is flushed as soon as it stops growing.
    pub burst_bytes: u64,
    /// The maximum number of commit timestamps stored in the manifest itself. Beyond it they are written to a layer
    /// file.
    pub recent_commits: usize,
    /// Limit of the cache of materialised pages.
    pub page_cache_bytes: u64,
    /// Limit of the cache of layer blocks.
    pub block_cache_bytes: u64,
    /// How long a request waits for the log to reach it.
    pub wait_timeout: Duration,
    /// The number of parts of one batch that are reconstructed concurrently. A part has up to 64 pages.
    pub read_concurrency: usize,
    /// The limits on admitted requests, over all shards of a process.
    pub admission: AdmissionSettings,
    /// When and how layers are rewritten.
    pub compaction: CompactionSettings,
    /// The retention that this server proposes for a database that has none. Shards never use it: they follow the stored policy.
    pub retention_options: RetentionOptions,
    /// The size of a shard's pages above which its branch is split.
    pub split_bytes: u64,
    /// Wait between the end of a check of the whole shard and the next one.
    pub scrub_pause: Duration,
    /// The rate at which the scrubber reads, in bytes per second.
    pub scrub_bytes_per_second: u64,
    /// Places besides the local disk that may have sound copies of damaged layers.
    pub copies: Vec<Arc<dyn LayerCopies>>,
    /// Whether damaged layers are repaired. A verification must leave them as they are.
    pub repairs_damage: bool,
    /// The wall clock, which gives the age of history. The default is [`WallClock::steady`].
    pub clock: WallClock,
    /// Wait between background retries after a failure.
    pub retry_pause: Duration,
    /// The source of other branches' dependencies on this one. `None`: there are no other branches.
    pub descendants: Option<Arc<dyn Descendants>>,
    /// The queue through which compaction jobs are offered to compactor processes. With `None`, the server runs all
    /// jobs itself.
    pub offers: Option<Arc<JobQueue>>,
    /// Wait between searches for orphaned objects.
    pub sweep_pause: Duration,
    /// The time without requests after which the shards of a branch other than `main` become dormant.
    pub dormant_after: Duration,
}

impl PageServerConfig {
    /// Defaults within a memory limit.
    pub fn new(branch: BranchId, memory_bytes: u64) -> PageServerConfig {
        let share = |parts: u64| memory_bytes / parts;
        // Up to three buffers are in memory. A small server gives them a larger part, because small flushes need more merges.
        let buffer = usize::try_from(share(8).clamp(1 << 20, 64 << 20).max(share(12))).unwrap_or(usize::MAX);
        PageServerConfig {
            branch,
            branch_history: BranchHistory::root(branch),
            layout: ShardLayout::SINGLE,
            shard: ShardId(0),
            first_generation: Generation(0),
            cache_dir: None,
            cache_disk_bytes: 4 << 30,
            cache_headroom: None,
            spill_disk_bytes: 0,
            buffer_bytes: buffer,
            frozen_bytes: buffer * 2,
            job_memory_bytes: share(6),
            buffer_age: Duration::from_secs(60),
            buffer_log_bytes: 256 << 20,
            burst_bytes: 4 << 20,
            recent_commits: 1024,
            page_cache_bytes: share(4),
            block_cache_bytes: share(4),
            wait_timeout: Duration::from_secs(30),
            read_concurrency: 16,
            admission: AdmissionSettings::within(memory_bytes),
            compaction: CompactionSettings::default(),
            retention_options: RetentionOptions::default(),
            split_bytes: 256 << 30,
            scrub_pause: Duration::from_secs(24 * 60 * 60),
            scrub_bytes_per_second: 8 << 20,
            copies: Vec::new(),
            repairs_damage: true,
            clock: WallClock::default().steady(),
            retry_pause: Duration::from_millis(500),
            descendants: None,
            offers: None,
            sweep_pause: Duration::from_secs(600),
            dormant_after: Duration::from_secs(30),
        }
    }
}
