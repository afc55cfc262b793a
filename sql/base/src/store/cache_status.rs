//! [`CacheStatus`]: the page cache, as SQL sees it.

use crate::page_reads::PageReads;

/// The size and the use of the page cache. The planner, read-ahead and statistics ask for them.
pub trait CacheStatus {
    /// The page reads of the calling thread since it began. Only differences between two calls on one thread have a meaning.
    fn page_reads(&self) -> PageReads;
    /// The number of pages that fit into memory.
    fn cache_pages(&self) -> usize;
    /// The number of leaves that one [`Statement::load`](super::Statement::load) should need at most, so that they stay in memory until they are used.
    fn batch_pages(&self) -> usize;
}
