//! [`CacheClient`]: a cache node as computes see it, in process or over gRPC.

use std::ops::Range;

use alluvium_pageserver_api::client::{GetPage, PageImage};
use alluvium_storage::{Lsn, PageNo};
use async_trait::async_trait;

use crate::entry::{CachedPage, Keyspace};

/// Most pages of one [`CacheClient::put`]: 1 MiB.
pub const MAX_PAGES_PER_PUT: usize = 128;
/// Most changed pages of one [`Renewal`]: about 1.5 MiB.
pub const MAX_CHANGES_PER_RENEWAL: usize = 100_000;

/// A cache node did not answer. Go on without it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cache node unavailable: {0}")]
pub struct CacheUnavailable(pub String);

/// The pages that have changed in a range of the durable log. The cache entries of all other pages become valid through
/// the end of that range. A compute knows nothing about changes before its start, so it can only use entries that are
/// valid through its start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Renewal {
    /// The start of the LSN range `(since, through]`.
    pub since: Lsn,
    /// The end of the LSN range. It must be durable.
    pub through: Lsn,
    /// The page numbers that this renewal covers.
    pub pages: Range<u64>,
    /// The covered pages that have a record in the LSN range, in ascending order. Each comes with an upper bound on the
    /// LSN of its last such record.
    pub changed: Vec<(PageNo, Lsn)>,
}

impl Renewal {
    /// Renewals that together cover all pages. `changed` ascends.
    pub fn split(since: Lsn, through: Lsn, changed: &[(PageNo, Lsn)]) -> Vec<Renewal> {
        let mut renewals = Vec::new();
        let mut first = 0;
        let mut rest = changed;
        loop {
            let (part, later) = rest.split_at(rest.len().min(MAX_CHANGES_PER_RENEWAL));
            let end = later.first().map_or(u64::MAX, |(page, _)| page.0);
            renewals.push(Renewal { since, through, pages: first..end, changed: part.to_vec() });
            if later.is_empty() {
                return renewals;
            }
            first = end;
            rest = later;
        }
    }
}

/// One cache node.
#[async_trait]
pub trait CacheClient: Send + Sync {
    /// One answer for each request, in order; `None` is a miss. Never waits for the log.
    async fn get(&self, space: Keyspace, requests: &[GetPage]) -> Result<Vec<Option<PageImage>>, CacheUnavailable>;
    /// Offers at most [`MAX_PAGES_PER_PUT`] pages.
    async fn put(&self, space: Keyspace, pages: Vec<CachedPage>) -> Result<(), CacheUnavailable>;
    /// Extends the validity of the entries of unchanged pages.
    async fn renew(&self, space: Keyspace, renewal: Renewal) -> Result<(), CacheUnavailable>;
    /// Returns the LSN up to which the validity of cached pages was last extended, or `None` if it never was.
    async fn renewed_through(&self, space: Keyspace) -> Result<Option<Lsn>, CacheUnavailable>;
}
