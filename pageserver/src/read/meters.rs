//! The metrics that a shard keeps of its reads.

use metrics::{Counter, Histogram};

use crate::metrics as names;

/// Metrics of reads. Looked up once: a lookup costs as much as a page from the cache.
pub(crate) struct ReadMetrics {
    pub(super) seconds: Histogram,
    pub(super) layers: Histogram,
    pub(super) hits: Counter,
    pub(super) misses: Counter,
}

impl ReadMetrics {
    pub fn new() -> ReadMetrics {
        ReadMetrics {
            seconds: metrics::histogram!(names::GET_PAGE_SECONDS),
            layers: metrics::histogram!(names::LAYERS_PER_READ),
            hits: metrics::counter!(names::PAGE_CACHE_HITS),
            misses: metrics::counter!(names::PAGE_CACHE_MISSES),
        }
    }
}

impl std::fmt::Debug for ReadMetrics {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ReadMetrics")
    }
}
