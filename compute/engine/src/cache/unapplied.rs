//! Leaves whose newest version exists only in the log.
//!
//! A large commit may change more leaves than memory holds. It logs their records without applying them, and the next reader gets such a
//! leaf from a page server. That reader must first wait until the commit is durable. No page server has the version earlier, and after
//! a failover its LSN could belong to other records.

use std::sync::atomic::Ordering;
use std::time::Duration;

use alluvium_base::interrupt::Wait;
use alluvium_base::supervision::check_interrupt;
use alluvium_pageserver_api::client::PageError;
use alluvium_storage::{Lsn, PageNo};
use tokio::time::Instant;

use super::fetch::FETCH_DEADLINE;
use super::{CacheError, PageCache, ReplacedVersion};
use crate::blocking::{blocking, waiting};
use crate::threads;

/// The interval at which a reader looks at the durable LSN.
const POLL: Duration = Duration::from_millis(1);

impl PageCache {
    /// Notes that the batch which ends at `lsn` has logged records of a leaf without applying them. The caller must hold the
    /// sequencer lock, and must not have sealed the batch.
    pub(crate) fn note_unapplied(&self, leaf: PageNo, lsn: Lsn) -> Option<ReplacedVersion> {
        self.last_unapplied.store(lsn.0, Ordering::Release);
        self.outdate(leaf, lsn)
    }

    /// Returns the end of the last batch that has left leaves unapplied, or zero if there is none.
    pub(crate) fn last_unapplied(&self) -> Lsn {
        Lsn(self.last_unapplied.load(Ordering::Acquire))
    }

    /// Returns whether a page version that is not in memory may have unapplied records that are not durable.
    pub(super) fn awaits_log(&self, page: PageNo, at: Lsn) -> bool {
        let durable = self.positions.durable();
        at.min(self.last_unapplied()) > durable && self.last_changes.get(page) > durable
    }

    /// Waits until the version of a page at `at` can be fetched.
    pub(super) fn wait_until_fetchable(&self, page: PageNo, at: Lsn) -> Result<(), CacheError> {
        if !self.awaits_log(page, at) {
            return Ok(());
        }
        let _wait = waiting(Wait::Log);
        let deadline = Instant::now() + FETCH_DEADLINE;
        blocking(|| {
            while self.awaits_log(page, at) {
                check_interrupt().and_then(|()| self.positions.check()).map_err(CacheError::Interrupted)?;
                if Instant::now() >= deadline {
                    let reason = format!("the log has not confirmed the last change of page {page}");
                    return Err(PageError::Unavailable { reason }.into());
                }
                threads::sleep(POLL);
            }
            Ok(())
        })
    }
}
