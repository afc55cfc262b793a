//! The tiers below memory: the disk cache, the cache nodes and the page servers.
//!
//! Only durable history enters the caches. After a failover, LSNs above the durable one belong to other records.

use std::sync::{Arc, OnceLock};

use alluvium_base::page_reads::Tier;
use alluvium_pagecache::disk::{Demand, DiskCache};
use alluvium_pagecache::shared::{Answer, SharedCache};
use alluvium_pagecache::{CachedPage, Validity};
use alluvium_pageserver_api::client::{GetPage, PageClient, PageImage};
use alluvium_storage::page::Page;
use alluvium_storage::{BranchId, Lsn, PageNo};
use bytes::Bytes;

use crate::positions::Positions;

/// The tiers that a request goes to.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Route {
    /// Cache nodes, then page servers.
    AnyTier,
    PageServers,
}

/// The tiers below the in-memory page cache: the disk cache, the cache nodes and the page servers.
pub(crate) struct LowerTiers {
    branch: BranchId,
    positions: Arc<Positions>,
    page_servers: Arc<dyn PageClient>,
    pub(crate) disk: Option<DiskCache>,
    /// The client of the cache nodes. It is set once the database's identity is known.
    pub(crate) shared: OnceLock<SharedCache>,
}

impl LowerTiers {
    pub(super) fn new(
        branch: BranchId,
        positions: Arc<Positions>,
        page_servers: Arc<dyn PageClient>,
        disk: Option<DiskCache>,
    ) -> Self {
        Self { branch, positions, page_servers, disk, shared: OnceLock::new() }
    }

    /// The cache nodes, if there are any.
    pub(super) fn nodes(&self) -> Option<&SharedCache> {
        self.shared.get().filter(|shared| !shared.is_unused())
    }

    /// Pages from cache nodes and page servers: one answer for each request, in order, without retries.
    pub(super) async fn get_pages(&self, requests: &[GetPage], route: Route) -> Vec<(Answer, Tier)> {
        let Some(nodes) = self.nodes().filter(|_| route == Route::AnyTier) else {
            let answers = self.page_servers.get_pages(self.branch, requests).await;
            return answers.into_iter().map(|answer| (answer, Tier::PageServer)).collect();
        };
        let page_servers = |part: Vec<GetPage>| async move { self.page_servers.get_pages(self.branch, &part).await };
        let answers = nodes.read(requests, page_servers).await;
        let with_tier = |(request, (answer, is_hit)): (&GetPage, (Answer, bool))| {
            if let (Ok(image), false) = (&answer, is_hit)
                && let Some(validity) = self.validity_of(request, image)
            {
                nodes.offer(CachedPage { page: request.page, validity, bytes: image.bytes.clone() });
            }
            (answer, if is_hit { Tier::CacheNode } else { Tier::PageServer })
        };
        requests.iter().zip(answers).map(with_tier).collect()
    }

    /// Returns the LSN interval in which a fetched page is valid, limited to durable LSNs. Returns `None` if that
    /// interval is empty.
    pub(super) fn validity_of(&self, request: &GetPage, image: &PageImage) -> Option<Validity> {
        let page_lsn = image.page_lsn;
        let valid_through = request.at.min(self.positions.durable());
        (page_lsn <= valid_through).then_some(Validity { page_lsn, valid_through })
    }

    /// Whether a tier takes evicted pages.
    pub(super) fn takes_pages(&self) -> bool {
        self.disk.is_some() || self.nodes().is_some()
    }

    /// Offers an evicted page version to the lower cache tiers. The version was current at the durable LSN
    /// `valid_through`.
    pub(super) fn offer_evicted(&self, page: PageNo, content: &Page, valid_through: Lsn, demand: Demand) {
        let validity = Validity { page_lsn: content.lsn(), valid_through };
        if let Some(disk) = &self.disk {
            disk.offer(page, validity, demand, || Bytes::copy_from_slice(content.bytes()));
        }
        if let Some(nodes) = self.nodes() {
            nodes.offer_evicted(page, validity, || content.seal(self.branch, page));
        }
    }
}
