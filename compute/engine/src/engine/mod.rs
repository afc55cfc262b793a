//! [`Engine`]: the shared state of one compute.

mod commit_pauses;
mod omitted_indexes;
pub(crate) mod packing;
mod reclaim_queue;
pub(crate) mod size_limit;
mod write_counts;
pub(crate) mod write_gate;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::Interrupt;
use alluvium_base::supervision::shielded;
use alluvium_storage::Lsn;
use alluvium_storage::page::pending_frees::PendingFree;
use tokio::runtime::Handle;

pub(crate) use self::commit_pauses::CommitPause;
use self::commit_pauses::CommitPauses;
use self::omitted_indexes::OmittedIndexes;
pub(crate) use self::reclaim_queue::{ReclaimQueue, ReclaimWork};
use self::size_limit::SizeLimit;
use self::write_counts::WriteCounts;
use self::write_gate::WriteGate;
use crate::backpressure::Backpressure;
use crate::blocking::block_on;
use crate::cache::PageCache;
use crate::cache::earlier_changes::EarlierChanges;
use crate::config::ComputeConfig;
use crate::dependency::Visibility;
use crate::lock::{KeyUpdates, LockTable, OwnerId, WriterPauses};
use crate::log::contact::Contact;
use crate::log::shipper::{GroupSource, Shipper};
use crate::positions::Positions;
use crate::private::moved_rows::MovedRows;
use crate::private::overlay::reservations::ReservationTable;
use crate::private::spilling::Spilling;
use crate::private::temporary::TemporaryStore;
use crate::sequencer::Sequencer;
use crate::snapshot::Snapshots;
use crate::standby::Standby;
use crate::sync::striped::StripedArc;

/// The shared state of one compute.
pub(crate) struct Engine {
    pub(crate) config: ComputeConfig,
    pub(crate) runtime: Handle,
    pub(crate) positions: Arc<Positions>,
    pub(crate) snapshots: Arc<Snapshots>,
    pub(crate) cache: Arc<PageCache>,
    /// The references to `cache` that cursors hold.
    pub(crate) cache_stripes: StripedArc<PageCache>,
    pub(crate) earlier_changes: EarlierChanges,
    pub(crate) sequencer: Arc<Sequencer>,
    pub(crate) shipper: Arc<Shipper>,
    pub(crate) contact: Arc<Contact>,
    /// The replay state of a read replica. `None` on a primary.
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
    pub(crate) write_gate: WriteGate,
    pub(crate) size_limit: SizeLimit,
    /// The oldest LSN that a transaction may read.
    pub(crate) history_start: AtomicU64,
    pub(crate) spilling: Arc<Spilling>,
    /// The references to `spilling` that transactions hold.
    pub(crate) spilling_stripes: StripedArc<Spilling>,
    pub(crate) temporary: TemporaryStore,
    pub(crate) reclaim: Arc<ReclaimQueue>,
    pub(crate) next_owner: AtomicU64,
    /// The number of requests for the page reads. They are counted only if a test provokes read-ahead.
    pub(crate) page_read_queries: AtomicU64,
    /// The number of inner pages that large commits have reserved for pinning.
    pub(crate) pinned_inner_pages: AtomicUsize,
    /// The number of large commits that have built their inner pages outside the sequencer.
    pub(crate) relinked_commits: AtomicU64,
    /// The number of rounds in which large commits have rebuilt leaves a second time.
    #[cfg(test)]
    pub(crate) rebuilding_rounds: AtomicU64,
}

impl Engine {
    /// Returns the lock owner ID of the transaction to which `interrupt` belongs.
    pub(crate) fn owner_of(&self, interrupt: &Interrupt) -> OwnerId {
        match interrupt.process() {
            0 => OwnerId::without_session(self.next_owner.fetch_add(1, Ordering::Relaxed)),
            process => OwnerId::of_process(process),
        }
    }

    /// Fails with 72000 if the state at `lsn` is [hidden](crate::Compute::hide_history_before).
    pub(crate) fn check_history(&self, lsn: Lsn) -> Result<()> {
        let start = self.history_start();
        if lsn < start {
            return Err(SqlError::new(SqlState::new("72000"), format!("the history of this branch begins at {start}")));
        }
        Ok(())
    }

    pub(crate) fn history_start(&self) -> Lsn {
        Lsn(self.history_start.load(Ordering::Acquire))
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

    /// Resolves when new snapshots include the commit that ends at `lsn`. Implements
    /// [`Durability::wait_visible`](alluvium_base::store::Durability::wait_visible).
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
    pub(crate) fn hurry(&self, lsn: Lsn) {
        self.shipper.group_commit.hurry(lsn);
        if lsn > self.positions.shipped() {
            self.sequencer.ship_more();
        }
    }

    /// Fails with 25006 on a replica.
    pub(crate) fn require_primary(&self) -> Result<()> {
        match self.standby {
            Some(_) => Err(SqlError::new(SqlState::READ_ONLY_SQL_TRANSACTION, "cannot write during recovery")),
            None => Ok(()),
        }
    }

    /// Queues pages for the background thread to free.
    pub(crate) fn reclaim_later(&self, rows: impl IntoIterator<Item = PendingFree>) {
        self.reclaim.push(rows);
    }
}

impl Visibility for Engine {
    fn block_visible(&self, lsn: Lsn) -> Result<()> {
        if lsn <= self.positions.visible() {
            return Ok(());
        }
        let _wait = crate::blocking::waiting(alluvium_base::interrupt::Wait::Log);
        block_on(&self.runtime, self.wait_visible(lsn))?
    }
}
