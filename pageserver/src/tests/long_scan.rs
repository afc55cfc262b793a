//! The reads of long scans: their pages are those of direct replay, and do not enter the cache of pages.

use alluvium_pageserver_api::client::{GetPage, PageError, Priority};
use alluvium_storage::PageNo;

use super::workload::BRANCH;
use super::{Fixture, config, eventually};
use crate::read::caches::Caches;
use crate::server::PageServer;

#[tokio::test]
async fn a_long_scan_is_answered_from_layers_and_not_cached() {
    let mut fixture = Fixture::new(17, 600);
    let mut config = config();
    // The first part of a request exceeds this limit.
    config.admission.scan_pages = 100;
    config.compaction.hot_page_records = usize::MAX;
    // The cache has room for all pages.
    config.page_cache_bytes = 16 << 20;
    let caches = Caches::new(&config, &fixture.store);
    let server = PageServer::start_beside(config, &caches, fixture.store.clone(), fixture.log.clone()).await.unwrap();
    let client = server.client();
    fixture.workload.run(&fixture.log, 300);
    let end = fixture.workload.end;
    let is_flushed =
        async || client.status(BRANCH).await.is_ok_and(|status| status.layers > 0 && status.ingested_lsn == end);
    eventually("layers", is_flushed).await;
    let pages = || (0..600).map(PageNo);
    let cached = || pages().filter(|page| caches.pages.get(BRANCH, *page, end).is_some()).count();
    let written = pages().filter(|page| fixture.workload.expected(*page, end).is_some()).count();
    let mut counts = vec![cached()];
    for priority in [Priority::Prefetch, Priority::Foreground] {
        let requests: Vec<_> =
            pages().map(|page| GetPage { page, at: end, not_modified_since: end, priority }).collect();
        for (page, answer) in pages().zip(client.get_pages(BRANCH, &requests).await) {
            match (answer, fixture.workload.expected(page, end)) {
                (Ok(image), Some((lsn, bytes))) => {
                    assert!(image.page_lsn == lsn && image.bytes == bytes, "page {page}")
                }
                (answer, expected) => assert!(matches!(answer, Err(PageError::NotFound { .. })) && expected.is_none()),
            }
        }
        counts.push(cached());
    }
    assert!(counts[1] - counts[0] < written / 4 && counts[2] > written / 2, "{counts:?} of {written} pages are cached");
}
