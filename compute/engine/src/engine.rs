//! [`Engine`]: the shared state of one compute.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use alluvium_base::error::Result;
use alluvium_base::store::Interrupt;
use alluvium_base::supervision::shielded;
use alluvium_storage::Lsn;
use alluvium_storage::page::pending_frees::PendingFree;
use tokio::runtime::Handle;

use crate::backpressure::Backpressure;
use crate::blocking::block_on;
use crate::cache::PageCache;
use crate::cache::earlier_changes::EarlierChanges;
use crate::config::ComputeConfig;
use crate::lock::{CommitPauses, KeyUpdates, LockTable, OwnerId, WriterPauses};
use crate::log::contact::Contact;
use crate::log::positions::Positions;
use crate::log::shipper::Shipper;
use crate::pages::gc::ReclaimQueue;
use crate::sequencer::Sequencer;
use crate::standby::state::Standby;
use crate::transaction::snapshot::Snapshots;
use crate::transaction::{MovedRows, OmittedIndexes, ReservationTable, Spilling, TemporaryStore, WriteCounts};

/// See the module.
pub(crate) struct Engine {
    pub(crate) config: ComputeConfig,
    pub(crate) runtime: Handle,
    pub(crate) positions: Arc<Positions>,
    pub(crate) snapshots: Arc<Snapshots>,
    pub(crate) cache: Arc<PageCache>,
    pub(crate) earlier_changes: EarlierChanges,
    pub(crate) sequencer: Arc<Sequencer>,
    pub(crate) shipper: Arc<Shipper>,
    pub(crate) contact: Arc<Contact>,
    /// On a read replica.
    pub(crate) standby: Option<Standby>,
    pub(crate) reservations: Arc<ReservationTable>,
    pub(crate) omitted_indexes: OmittedIndexes,
    pub(crate) commit_pauses: CommitPauses,
    pub(crate) writer_pauses: WriterPauses,
    pub(crate) backpressure: Backpressure,
    pub(crate) locks: Arc<LockTable>,
    pub(crate) moved_rows: MovedRows,
    pub(crate) key_updates: KeyUpdates,
    pub(crate) write_counts: WriteCounts,
    pub(crate) spilling: Arc<Spilling>,
    pub(crate) temporary: TemporaryStore,
    pub(crate) reclaim: Arc<ReclaimQueue>,
    pub(crate) next_owner: AtomicU64,
    /// The number of requests for the page reads. They are counted only if a test provokes read-ahead.
    pub(crate) page_read_queries: AtomicU64,
}

impl Engine {
    /// Lock owner of the transaction that this interrupt stops.
    pub(crate) fn owner_of(&self, interrupt: &Interrupt) -> OwnerId {
        match interrupt.process() {
            0 => OwnerId::without_session(self.next_owner.fetch_add(1, Ordering::Relaxed)),
            process => OwnerId::of_process(process),
        }
    }

    /// Waits for durability from synchronous code, until interrupted.
    pub(crate) fn block_durable(&self, lsn: Lsn) -> Result<()> {
        if lsn <= self.positions.durable() {
            return Ok(());
        }
        self.hurry(lsn);
        let _wait = crate::blocking::waiting(alluvium_base::interrupt::Wait::Log);
        block_on(&self.runtime, self.shipper.wait_durable(lsn))?
    }

    /// Waits until the commit at `lsn` is durable, if a test has [asked for that](crate::TestAids::commits_wait_for_log).
    #[inline]
    pub(crate) fn wait_for_log_in_tests(&self, lsn: Lsn) -> Result<()> {
        if !self.config.test_aids.commits_wait_for_log {
            return Ok(());
        }
        // The commit has been applied, so a cancel must not make it look as if it had failed.
        let _shielded = shielded();
        self.block_durable(lsn)
    }

    /// Waits from synchronous code until new snapshots show the commit at `lsn`, on which the caller depends.
    ///
    /// Errors: those of the thread's interrupt, and those of [`Engine::wait_visible`].
    pub(crate) fn block_visible(&self, lsn: Lsn) -> Result<()> {
        if lsn <= self.positions.visible() {
            return Ok(());
        }
        let _wait = crate::blocking::waiting(alluvium_base::interrupt::Wait::Log);
        block_on(&self.runtime, self.wait_visible(lsn))?
    }

    /// Implements [`Store::wait_visible`](alluvium_base::store::Store::wait_visible).
    pub(crate) fn wait_visible(&self, lsn: Lsn) -> impl Future<Output = Result<()>> + Send + use<> {
        let applied = self.positions.applied();
        assert!(lsn <= applied, "a session depends on {lsn} of another store; this one has applied {applied}");
        // An asynchronous commit is visible before it is durable. Any other commit becomes visible by becoming durable.
        let is_visible = lsn <= self.positions.visible();
        if !is_visible {
            self.hurry(lsn);
        }
        let shipper = self.shipper.clone();
        async move {
            if is_visible {
                return Ok(());
            }
            shipper.wait_durable(lsn).await.map_err(|_| shipper.unconfirmed_dependency(lsn))
        }
    }

    /// Ships the commits up to `lsn` without the delay of group commit, because a session that may hold locks waits for them.
    fn hurry(&self, lsn: Lsn) {
        self.shipper.group_commit.hurry(lsn);
        if lsn > self.positions.shipped() {
            self.sequencer.ship_more();
        }
    }

    /// Pages to be given back by the background thread.
    pub(crate) fn reclaim_later(&self, rows: impl IntoIterator<Item = PendingFree>) {
        self.reclaim.push(rows);
    }
}
