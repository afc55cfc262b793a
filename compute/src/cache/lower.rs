//! The tiers below the page cache.

use std::sync::Arc;

use base::page_reads::Tier;
use pageserver::client::{GetPage, PageClient, PageError, PageImage};
use storage::BranchId;

/// The sources of the pages that are not in memory.
pub(super) struct LowerTiers {
    pub(super) branch: BranchId,
    pub(super) client: Arc<dyn PageClient>,
}

impl LowerTiers {
    /// A page from local disk. A compute without a disk cache has none.
    pub(super) fn read_local(&self, _request: &GetPage) -> Option<PageImage> {
        None
    }

    /// One answer for each request, in order, with the tier that gave it.
    pub(super) async fn get_pages(&self, requests: &[GetPage]) -> Vec<(Result<PageImage, PageError>, Tier)> {
        let answers = self.client.get_pages(self.branch, requests).await;
        answers.into_iter().map(|answer| (answer, Tier::PageServer)).collect()
    }
}
