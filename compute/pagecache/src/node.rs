//! [`CacheNode`]: the pages in the memory of one `alluvium cache` process.
//!
//! A node knows neither the log nor the database. It stores what computes offer, and answers by [`Validity::answers`].

use std::sync::atomic::{AtomicU64, Ordering};

use alluvium_pageserver_api::client::{GetPage, PageImage};
use alluvium_storage::local_cache::Replacement;
use alluvium_storage::page::PAGE_SIZE_BYTES;
use alluvium_storage::{Lsn, PageNo};
use async_trait::async_trait;
use bytes::Bytes;
use hashbrown::HashMap;
use parking_lot::{Mutex, MutexGuard};

use crate::client::{CacheClient, CacheUnavailable, Renewal};
use crate::entry::{CachedPage, Keyspace, Validity};

/// Memory that one page is charged with, its index entry included.
pub const ENTRY_BYTES: u64 = PAGE_SIZE_BYTES as u64 + 192;
/// Partitions with a lock each. A renewal holds one at a time.
const PARTITIONS: u64 = 64;
/// Keyspaces whose last renewal is remembered.
const MAX_KEYSPACES: usize = 16_384;

type Partition = Replacement<(Keyspace, PageNo), (Validity, Content)>;

/// The bytes of a cache entry. An encrypted page is slightly longer than a page, so a single allocation would be
/// rounded up by a quarter.
struct Content {
    page: Bytes,
    rest: Box<[u8]>,
}

impl Content {
    /// Copies the bytes, because a slice would keep the whole message in memory.
    fn new(bytes: &[u8]) -> Content {
        let (page, rest) = bytes.split_at(bytes.len().min(PAGE_SIZE_BYTES));
        Content { page: Bytes::copy_from_slice(page), rest: rest.into() }
    }

    fn bytes(&self) -> Bytes {
        if self.rest.is_empty() { self.page.clone() } else { [&self.page[..], &self.rest].concat().into() }
    }
}

/// The pages in the memory of one `alluvium cache` process.
pub struct CacheNode {
    partitions: Vec<Mutex<Partition>>,
    capacity_pages: AtomicU64,
    renewed: Mutex<HashMap<Keyspace, Lsn>>,
    hits: AtomicU64,
    misses: AtomicU64,
}

impl CacheNode {
    /// An empty node that lends `memory_bytes`.
    pub fn new(memory_bytes: u64) -> CacheNode {
        CacheNode {
            partitions: (0..PARTITIONS).map(|_| Mutex::default()).collect(),
            capacity_pages: AtomicU64::new(memory_bytes / ENTRY_BYTES),
            renewed: Mutex::default(),
            hits: AtomicU64::new(0),
            misses: AtomicU64::new(0),
        }
    }

    /// Changes the memory that the node lends, and evicts the pages that no longer fit.
    pub fn resize(&self, memory_bytes: u64) {
        self.capacity_pages.store(memory_bytes / ENTRY_BYTES, Ordering::Relaxed);
        for (number, partition) in (0..).zip(&self.partitions) {
            // The lock is taken for each page, so that readers go on.
            loop {
                let mut partition = partition.lock();
                if partition.count() <= self.capacity_of(number) || partition.evict().is_none() {
                    break;
                }
                MutexGuard::unlock_fair(partition);
            }
            let mut partition = partition.lock();
            if partition.count() == 0 {
                *partition = Partition::default();
            }
        }
    }

    fn capacity_of(&self, partition: u64) -> usize {
        ((self.capacity_pages.load(Ordering::Relaxed) + partition) / PARTITIONS) as usize
    }

    fn partition(&self, page: PageNo) -> &Mutex<Partition> {
        &self.partitions[(page.0 % PARTITIONS) as usize]
    }

    /// Returns the memory used by the cached pages.
    pub fn used_bytes(&self) -> u64 {
        self.partitions.iter().map(|partition| partition.lock().count() as u64 * ENTRY_BYTES).sum()
    }

    /// Returns the numbers of cache hits and misses.
    pub fn hits_and_misses(&self) -> (u64, u64) {
        (self.hits.load(Ordering::Relaxed), self.misses.load(Ordering::Relaxed))
    }

    /// Returns the cached version that answers a request, or `None` for a miss.
    pub fn read(&self, space: Keyspace, request: &GetPage) -> Option<PageImage> {
        let mut partition = self.partition(request.page).lock();
        let found = partition.read(&(space, request.page)).filter(|(validity, _)| validity.answers(request));
        let counter = if found.is_some() { &self.hits } else { &self.misses };
        counter.fetch_add(1, Ordering::Relaxed);
        found.map(|(validity, content)| PageImage { bytes: content.bytes(), page_lsn: validity.page_lsn, seal: None })
    }

    /// Offers a version of a page to the cache.
    pub fn store(&self, space: Keyspace, CachedPage { page, validity, bytes }: CachedPage) {
        let mut partition = self.partition(page).lock();
        let capacity = self.capacity_of(page.0 % PARTITIONS);
        match partition.peek(&(space, page)).map(|(known, _)| known.merge(validity)) {
            Some(true) => {}
            Some(false) => return,
            None if capacity == 0 => return,
            None if partition.count() >= capacity => drop(partition.evict()),
            None => {}
        }
        partition.insert((space, page), (validity, Content::new(&bytes)));
    }

    /// Extends the validity of entries according to a renewal. The time is proportional to the number of entries.
    pub fn extend(&self, space: Keyspace, renewal: &Renewal) {
        let changed: HashMap<PageNo, Lsn> = renewal.changed.iter().copied().collect();
        for partition in &self.partitions {
            for ((of, page), (validity, _)) in partition.lock().iter_mut() {
                if of != space || !renewal.pages.contains(&page.0) {
                    continue;
                }
                let unchanged_since = changed.get(&page).map_or(renewal.since, |lsn| renewal.since.max(*lsn));
                if validity.valid_through >= unchanged_since {
                    validity.valid_through = validity.valid_through.max(renewal.through);
                }
            }
        }
        let mut renewed = self.renewed.lock();
        if renewed.len() >= MAX_KEYSPACES {
            renewed.clear();
        }
        let through = renewed.entry(space).or_insert(renewal.through);
        *through = renewal.through.max(*through);
    }

    /// Returns the LSN up to which a keyspace's entries were last extended, or `None` if they never were.
    pub fn last_renewal(&self, space: Keyspace) -> Option<Lsn> {
        self.renewed.lock().get(&space).copied()
    }
}

#[async_trait]
impl CacheClient for CacheNode {
    async fn get(&self, space: Keyspace, requests: &[GetPage]) -> Result<Vec<Option<PageImage>>, CacheUnavailable> {
        Ok(requests.iter().map(|request| self.read(space, request)).collect())
    }

    async fn put(&self, space: Keyspace, pages: Vec<CachedPage>) -> Result<(), CacheUnavailable> {
        pages.into_iter().for_each(|page| self.store(space, page));
        Ok(())
    }

    async fn renew(&self, space: Keyspace, renewal: Renewal) -> Result<(), CacheUnavailable> {
        self.extend(space, &renewal);
        Ok(())
    }

    async fn renewed_through(&self, space: Keyspace) -> Result<Option<Lsn>, CacheUnavailable> {
        Ok(self.last_renewal(space))
    }
}
