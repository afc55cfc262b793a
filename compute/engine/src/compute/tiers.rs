//! A compute's work for the tiers below its memory: cache nodes and warm-up.

use std::sync::Arc;
use std::time::Duration;

use alluvium_blocking::blocking;
use alluvium_logstore_api::client::LogClient;
use alluvium_pagecache::Keyspace;
use alluvium_pagecache::page_list::PageList;
use alluvium_pagecache::shared::SharedCache;
use alluvium_storage::{Lsn, PageNo};
use tokio::time::{Instant, sleep, timeout};

use crate::compute::Compute;
use crate::engine::Engine;

/// The minimum interval between renewals of the cache nodes' entries.
const RENEW_EVERY: Duration = Duration::from_secs(2);
/// The minimum pause after renewing the cache nodes' entries, as a multiple of the renewal's duration. That duration
/// grows with the database.
const RENEW_PAUSE_TIMES: u32 = 20;
/// Time that reading the log from before this compute's start may take.
const LEARN_WITHIN: Duration = Duration::from_secs(5);

impl Compute {
    /// Begins to use the cache nodes of [`crate::TierConfig::cache_nodes`]. The returned work sends them pages, and must be polled for as
    /// long as the compute serves.
    ///
    /// `database` must have been the identity of the log both before and after this compute opened: a restore uses LSNs again.
    pub async fn use_cache_nodes(&self, database: &str) -> impl Future<Output = ()> + Send + use<> {
        let engine = self.engine().clone();
        let log = self.log().clone();
        let mut renewals = Renewals { ends: [engine.cache.opened_at(); 2] };
        if let Some(pool) = &engine.config.tiers.cache_nodes {
            let space = Keyspace::new(database, engine.config.branch);
            let pages = engine.cache.capacity_pages() as usize;
            let shared = engine.cache.lower.shared.get_or_init(|| SharedCache::new(pool.clone(), space, pages));
            // Without it, no entry would be valid up to this compute's start.
            renewals.round(&engine, &log, shared).await;
        }
        async move {
            let Some(shared) = engine.cache.lower.shared.get() else { return };
            let renew = async {
                let mut took = Duration::ZERO;
                while engine.standby.is_none() {
                    sleep(RENEW_EVERY.max(took * RENEW_PAUSE_TIMES)).await;
                    took = renewals.round(&engine, &log, shared).await;
                }
            };
            tokio::join!(shared.send_offers(), renew);
        }
    }

    /// Returns the pages in the compute's memory and in its disk cache.
    pub async fn pages_in_use(&self) -> PageList {
        let cache = self.engine().cache.clone();
        blocking(move || cache.pages_in_use()).await.unwrap_or_default()
    }

    /// Fetches the listed pages into memory and the disk cache, at low priority. Only in the disk cache of a standby do they
    /// displace other pages. False if the page servers did not answer for ten seconds.
    pub async fn warm_up(&self, list: &PageList) -> bool {
        let engine = self.engine();
        engine.cache.warm_up(list, engine.standby.is_some() && engine.config.tiers.is_standby).await
    }

    /// Brings pages into memory, where they displace others. False if the page servers did not answer for ten seconds.
    pub async fn warm_memory(&self, pages: &[PageNo]) -> bool {
        self.engine().cache.warm_memory(pages).await
    }

    /// Fetches up to `max_fetches` of the pages whose copies in the disk cache are outdated. Returns the number of pages that were
    /// examined, or `None` if the page servers did not answer for ten seconds.
    pub async fn refresh_disk_cache(&self, pages: &[PageNo], max_fetches: usize) -> Option<usize> {
        self.engine().cache.refresh(pages, max_fetches).await
    }

    /// Whether memory and the disk cache are full, so that a warm-up would only displace other pages.
    pub fn caches_are_full(&self) -> bool {
        !self.engine().cache.has_unused_room()
    }
}

/// The state of the periodic renewals, which extend the validity of unchanged pages on the cache nodes
/// ([`alluvium_pagecache::client::Renewal`]).
struct Renewals {
    /// The durable LSNs of the last two renewals, older first. A renewal starts at the older LSN, because a page sent
    /// to a cache node just before a renewal may arrive after it.
    ends: [Lsn; 2],
}

impl Renewals {
    /// Extends the nodes' entries to the durable LSN. Returns the time that it took to find the changed pages.
    async fn round(&mut self, engine: &Engine, log: &Arc<dyn LogClient>, shared: &SharedCache) -> Duration {
        // Read before the changes are: they must be complete up to here.
        let through = engine.positions.durable();
        let own = self.ends[0];
        self.ends = [self.ends[1], through];
        if shared.is_unused() {
            return Duration::ZERO;
        }
        let renewed = shared.renewed_through().await;
        let mut since = renewed.map_or(own, |renewed| renewed.min(own));
        if since >= through && renewed.is_some() {
            return Duration::ZERO;
        }
        let mut earlier = Vec::new();
        if since < engine.cache.opened_at() {
            let _ = timeout(LEARN_WITHIN, engine.earlier_changes.learn(log.clone(), engine.config.branch, since)).await;
            (since, earlier) = engine.earlier_changes.changed_after(since);
        }
        let cache = engine.cache.clone();
        let began = Instant::now();
        let find = move || {
            let mut changed = cache.changed_after(since);
            changed.append(&mut earlier);
            changed.sort_unstable_by_key(|(page, lsn)| (*page, std::cmp::Reverse(*lsn)));
            changed.dedup_by_key(|(page, _)| *page);
            changed
        };
        let Some(changed) = blocking(find).await else { return Duration::ZERO };
        let took = began.elapsed();
        shared.renew(since, through, &changed).await;
        took
    }
}
