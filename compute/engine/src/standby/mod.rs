//! [`Standby`]: the progress of a read replica's replay.

mod catalog_latch;
mod current_reads;
mod lag;

use std::sync::atomic::{AtomicU64, Ordering};

use alluvium_base::store::ReplayStatus;
use alluvium_storage::Lsn;
use tokio::sync::Notify;

use self::catalog_latch::CatalogLatch;
pub(crate) use self::catalog_latch::LatchHold;
use self::current_reads::CurrentReads;
pub(crate) use self::current_reads::{Answer, not_current};
use self::lag::Lag;
use crate::sequencer::FROM_1970_TO_2000_US;

/// State that only a read replica has.
#[derive(Default)]
pub(crate) struct Standby {
    pub(crate) catalog_latch: CatalogLatch,
    /// The end of the received log, including the start of an incomplete batch.
    fed: AtomicU64,
    has_been_fed: Notify,
    pub(crate) current_reads: CurrentReads,
    /// Whether the log is read from backups, which lack the newest commits.
    pub(crate) is_regional: bool,
    pub(crate) lag: Lag,
    /// Time of the last applied commit, microseconds since 1970; 0 before the first one.
    pub(crate) last_commit_us: AtomicU64,
}

impl Standby {
    /// Returns the replay progress of this read replica. Implements `ReplicationStatus::replay_status`.
    pub(crate) fn status(&self, applied_lsn: Lsn) -> ReplayStatus {
        let end = Lsn(applied_lsn.0 + self.lag.bytes(applied_lsn));
        let commit_us = self.last_commit_us.load(Ordering::Acquire);
        ReplayStatus {
            applied_lsn,
            // The log may end within a batch that its writer never finished.
            log_end_lsn: if self.has_read(end) { applied_lsn } else { end },
            last_commit_us: (commit_us > 0).then(|| commit_us.cast_signed() - FROM_1970_TO_2000_US),
            silence: self.lag.silence(),
        }
    }

    /// Records that the log has been received up to `end`, and that new snapshots include its complete batches.
    pub(crate) fn note_read(&self, end: Lsn) {
        self.fed.fetch_max(end.0, Ordering::AcqRel);
        self.has_been_fed.notify_waiters();
    }

    /// Resolves when [`Standby::has_read`] holds.
    async fn wait_until_read(&self, end: Lsn) {
        loop {
            // The future is woken from its creation on, so no progress after the test is missed.
            let progress = self.has_been_fed.notified();
            if self.has_read(end) {
                return;
            }
            progress.await;
        }
    }

    /// Returns whether all log below `end` has been received, and its complete batches have been applied.
    pub(crate) fn has_read(&self, end: Lsn) -> bool {
        self.fed.load(Ordering::Acquire) >= end.0
    }
}
