//! Names of the metrics that a page server reports, in one place.

/// LSN up to which the log has been taken into memory.
pub const INGESTED_LSN: &str = "alluvium_pageserver_ingested_lsn";
/// The bytes of log that shards have received. In a branch with several shards, each receives only its own records.
pub const LOG_RECEIVED_BYTES: &str = "alluvium_pageserver_log_received_bytes_total";
/// LSN up to which layers named by the manifest hold everything.
pub const DURABLE_LSN: &str = "alluvium_pageserver_durable_lsn";
/// Seconds from a request to its page.
pub const GET_PAGE_SECONDS: &str = "alluvium_pageserver_get_page_seconds";
/// The admitted requests that wait for the log or for an execution slot, by priority.
pub const REQUESTS_WAITING: &str = "alluvium_pageserver_requests_waiting";
/// The requests whose page is being reconstructed, by priority.
pub const REQUESTS_WORKING: &str = "alluvium_pageserver_requests_working";
/// Requests turned away because too many waited, by priority.
pub const REQUESTS_REFUSED: &str = "alluvium_pageserver_requests_refused_total";
/// Layers read for a page that was not in the cache.
pub const LAYERS_PER_READ: &str = "alluvium_pageserver_layers_per_read";
/// Pages answered from the cache as they were.
pub const PAGE_CACHE_HITS: &str = "alluvium_pageserver_page_cache_hits_total";
/// The pages that had to be reconstructed.
pub const PAGE_CACHE_MISSES: &str = "alluvium_pageserver_page_cache_misses_total";
/// Memory of records not yet in layers.
pub const BUFFER_BYTES: &str = "alluvium_pageserver_buffer_bytes";
/// The buffers spilled to local disk while the object store rejects writes.
pub const SPILLED_BUFFERS: &str = "alluvium_pageserver_spilled_buffers";
/// The size of the buffers spilled to local disk.
pub const SPILLED_BYTES: &str = "alluvium_pageserver_spilled_bytes";
/// Layers in the manifest.
pub const LAYERS: &str = "alluvium_pageserver_layers";
/// Layers in the manifest of which local disk has no copy.
pub const LAYERS_NOT_LOCAL: &str = "alluvium_pageserver_layers_not_local";
/// The bytes by which the layers of the newest state exceed the room in the cache on local disk.
pub const CACHE_SHORTAGE_BYTES: &str = "alluvium_pageserver_cache_shortage_bytes";
/// Bytes of a shard's layers, by what they are kept for.
pub const STORED_BYTES: &str = "alluvium_pageserver_stored_bytes";
/// Dormant shards that are assigned to this server.
pub const DORMANT_SHARDS: &str = "alluvium_pageserver_dormant_shards";
/// Shards being served.
pub const SHARDS: &str = "alluvium_pageserver_shards";
/// Bytes written to layers, by the work that wrote them.
pub const WRITTEN_BYTES: &str = "alluvium_pageserver_written_bytes_total";
/// The times that a branch has exchanged inherited layers for those that its parent has now.
pub const REBASES: &str = "alluvium_pageserver_rebases_total";
/// Rewrites, by worker and outcome.
pub const COMPACTION_JOBS: &str = "alluvium_pageserver_compaction_jobs_total";
/// Pauses of throttled rewrites, in microseconds.
pub const COMPACTION_THROTTLED: &str = "alluvium_pageserver_compaction_throttled_us_total";
/// The compaction jobs that are offered to compactors or running on one.
pub const COMPACTION_OFFERS: &str = "alluvium_pageserver_compaction_offers";
/// The compactors that were heard from recently.
pub const COMPACTORS: &str = "alluvium_pageserver_compactors";
/// Jobs that a compactor ended, by outcome.
pub const COMPACTOR_JOBS: &str = "alluvium_compactor_jobs_total";
/// Jobs that a compactor is working on.
pub const COMPACTOR_RUNNING: &str = "alluvium_compactor_running";
/// Bytes of layers that a compactor wrote.
pub const COMPACTOR_WRITTEN_BYTES: &str = "alluvium_compactor_written_bytes_total";
/// Bytes that the scrubber has read.
pub const SCRUBBED_BYTES: &str = "alluvium_pageserver_scrubbed_bytes_total";
/// The bytes of unchanged layers that a pass of the scrubber may read.
pub const SCRUB_BUDGET_BYTES: &str = "alluvium_pageserver_scrub_budget_bytes";
/// Damages that the scrubber has found.
pub const SCRUB_DAMAGES: &str = "alluvium_pageserver_scrub_damages_total";
/// Damaged objects, by whether they were found or repaired.
pub const DAMAGED_OBJECTS: &str = "alluvium_pageserver_damaged_objects_total";
/// The corrupt entries of the disk cache that were repaired from the object store.
pub const CACHE_REPAIRS: &str = "alluvium_pageserver_cache_repairs_total";
/// Shards of which this server has a secondary.
pub const SECONDARY_SHARDS: &str = "alluvium_pageserver_secondary_shards";
