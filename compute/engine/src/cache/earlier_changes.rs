//! Pages changed before this compute started, read from the log on demand.
//!
//! The page cache knows of a page that is not in memory only that it has not changed since the compute began, or when it did. For what was
//! made of the pages earlier, and kept, that is not enough.

use std::sync::Arc;
use std::time::Duration;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_logstore_api::client::{LogClient, LogError};
use alluvium_storage::batch::BatchDecoder;
use alluvium_storage::{BranchId, Lsn, PageNo};
use futures::StreamExt;
use hashbrown::HashMap;
use parking_lot::RwLock;
use tokio::time::timeout;

/// The maximum amount of log that is read to find earlier page changes.
const MAX_BYTES: u64 = 1 << 30;
/// The timeout for receiving the next chunk of the log.
const NEXT_WITHIN: Duration = Duration::from_secs(5);

/// The pages that changed before this compute started, read from the log on demand.
pub(crate) struct EarlierChanges {
    /// The end of the log when the compute started.
    until: Lsn,
    read: RwLock<Read>,
}

struct Read {
    since: Lsn,
    /// Pages that have changed after `since` and up to `until`, and when they did last.
    pages: HashMap<PageNo, Lsn>,
}

impl EarlierChanges {
    pub(crate) fn new(until: Lsn) -> EarlierChanges {
        EarlierChanges { until, read: RwLock::new(Read { since: until, pages: HashMap::new() }) }
    }

    /// Returns an LSN after which a page has not changed. It tightens the cache's bound `last_change` for pages that
    /// are unchanged since the compute started.
    pub(crate) fn refine(&self, page: PageNo, last_change: Lsn) -> Lsn {
        if last_change != self.until {
            return last_change;
        }
        let read = self.read.read();
        read.pages.get(&page).copied().unwrap_or(read.since)
    }

    /// The oldest LSN not below `since` from which changes are known, and the pages that have changed after it.
    pub(crate) fn changed_after(&self, since: Lsn) -> (Lsn, Vec<(PageNo, Lsn)>) {
        let read = self.read.read();
        let since = since.max(read.since);
        (since, read.pages.iter().filter(|(_, lsn)| **lsn > since).map(|(page, lsn)| (*page, *lsn)).collect())
    }

    /// Reads the log from `since` onward to find the pages that have changed. `since` must be the end of a batch.
    pub(crate) async fn learn(&self, log: Arc<dyn LogClient>, branch: BranchId, since: Lsn) -> Result<()> {
        if since >= self.read.read().since {
            return Ok(());
        }
        let unknown = |reason: &dyn std::fmt::Display| {
            let message = format!("cannot determine the pages changed since LSN {since}: {reason}");
            SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
        };
        if self.until.0 - since.0 > MAX_BYTES {
            return Err(unknown(&"that LSN is too old"));
        }
        let mut chunks = log.subscribe(branch, since).await.map_err(|error| unknown(&error))?;
        let mut decoder = BatchDecoder::new(since);
        let mut pages = HashMap::new();
        while decoder.fed_lsn() < self.until {
            let next = timeout(NEXT_WITHIN, chunks.next()).await.map_err(|_| unknown(&"the log does not answer"))?;
            let ended = || LogError::Unavailable { reason: "unexpected end of the WAL".to_owned() };
            let chunk = next.unwrap_or_else(|| Err(ended())).map_err(|error| unknown(&error))?;
            decoder.feed(chunk.start_lsn, chunk.epoch, chunk.bytes).map_err(|error| unknown(&error))?;
            while let Some(batch) = decoder.next_batch() {
                for record in batch.records() {
                    let record = record.map_err(|error| unknown(&error.0))?;
                    pages.insert(record.page, batch.end_lsn.min(self.until));
                }
            }
        }
        let mut read = self.read.write();
        if since < read.since {
            *read = Read { since, pages };
        }
        Ok(())
    }
}
