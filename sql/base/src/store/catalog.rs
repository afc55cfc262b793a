//! [`CatalogVersions`]: the tree of the SQL catalog, and its changes.

use alluvium_storage::{Lsn, TreeId};
use bytes::Bytes;

/// The tree of the SQL catalog and its versions, by which cached catalogs and plans stay current.
pub trait CatalogVersions {
    /// The tree that holds the SQL catalog; exists from the first start.
    fn catalog_tree(&self) -> TreeId;
    /// Returns the LSN of the newest *applied* commit that wrote to the catalog tree. At startup it may be any LSN at
    /// or above that commit. The value is published before the commit's locks are released, and catalog and plan caches
    /// are keyed by it. A statement that holds a table lock, and whose catalog has this version, can rely on the
    /// table's definition.
    fn catalog_version(&self) -> u64;
    /// Returns the catalog version like [`CatalogVersions::catalog_version`], except that commits that wrote only
    /// statistics need not advance it.
    fn schema_version(&self) -> u64;
    /// Returns the catalog rows that commits after `after` and up to `until` have written. `until` must be durable.
    /// Returns `None` if the changes are unknown, in which case the caller must read the whole catalog tree.
    fn catalog_changes(&self, after: Lsn, until: Lsn) -> Option<CatalogDelta>;
    /// Runs `wait`, which blocks until another thread has read the catalog. The calling thread may be one of those that fetch
    /// pages for that reader, so the store first moves that work to another thread.
    fn wait_for_catalog_reader(&self, wait: &mut dyn FnMut());
}

/// Catalog changes between two LSNs.
#[derive(Debug, PartialEq, Eq)]
pub struct CatalogDelta {
    /// LSN of the last change.
    pub version: Lsn,
    /// Keys of the rows written or deleted, each once, ascending.
    pub keys: Vec<Bytes>,
}

/// The first byte of the keys of statistics in the catalog tree. They affect only the speed of plans.
pub const STATISTICS_KEY_PREFIX: u8 = 5;
