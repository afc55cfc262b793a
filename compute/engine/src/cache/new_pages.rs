//! New pages on a standby. The log has their whole content, so the disk cache gets them without a request to a page server.

use std::collections::BTreeMap;

use alluvium_pagecache::Validity;
use alluvium_pagecache::disk::Demand;
use alluvium_storage::PageNo;
use alluvium_storage::batch::Batch;
use alluvium_storage::page::Page;
use alluvium_storage::record::redo::redo;
use bytes::Bytes;

use super::{PageCache, reclamation};

impl PageCache {
    /// Offers the pages that a replayed batch has initialized to the disk cache, unless they are in memory or the cache is full.
    pub(crate) fn keep_new_pages(&self, batch: &Batch) {
        let Some(disk) = self.lower.disk.as_ref().filter(|disk| !disk.status().is_full) else { return };
        let room_pages = disk.queue_room();
        let mut pages = BTreeMap::<PageNo, Box<Page>>::new();
        for record in batch.records() {
            // Replay has already reported any record that is damaged.
            let Ok(record) = record else { return };
            if record.op.initializes_page_of().is_some()
                && pages.len() < room_pages
                && self.current(record.page, &reclamation::pin()).is_none()
            {
                pages.insert(record.page, Page::unused());
            }
            if pages.get_mut(&record.page).is_some_and(|page| redo(page, &record.op).is_err()) {
                return;
            }
        }
        if pages.is_empty() {
            return;
        }
        let validity = Validity { page_lsn: batch.end_lsn, valid_through: batch.end_lsn };
        for (number, mut page) in pages {
            page.set_lsn(batch.end_lsn);
            disk.offer(number, validity, Demand::Write, || Bytes::copy_from_slice(page.bytes()));
        }
        self.wake_disk_writer();
    }
}
