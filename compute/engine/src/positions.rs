//! The log positions that one compute's parts share.

use std::sync::OnceLock;
use std::sync::atomic::Ordering;

use alluvium_base::error::{Result, SqlError};
use alluvium_storage::Lsn;
use crossbeam_utils::CachePadded;

use crate::sync::AtomicU64;

/// The log positions that the parts of a compute share. They never decrease, and durable ≤ shipped ≤ sealed ≤ applied.
/// The durable and shipped positions are group boundaries, and the others are batch boundaries.
#[derive(Debug)]
pub(crate) struct Positions {
    applied: CachePadded<AtomicU64>,
    sealed: CachePadded<AtomicU64>,
    shipped: CachePadded<AtomicU64>,
    durable: CachePadded<AtomicU64>,
    /// End of the newest commit that was acknowledged before it was durable.
    acknowledged: CachePadded<AtomicU64>,
    /// The reason why applied batches will never be durable.
    failure: OnceLock<SqlError>,
}

impl Positions {
    /// Initializes all positions to the current end of the log.
    pub(crate) fn new(end: Lsn) -> Self {
        let at = || CachePadded::new(AtomicU64::new(end.0));
        Self { applied: at(), sealed: at(), shipped: at(), durable: at(), acknowledged: at(), failure: OnceLock::new() }
    }

    /// End of the newest batch whose pages are in the cache.
    pub(crate) fn applied(&self) -> Lsn {
        Lsn(self.applied.load(Ordering::Acquire))
    }

    /// The newest LSN that can be read outside the sequencer: versions up to here never change again.
    pub(crate) fn sealed(&self) -> Lsn {
        Lsn(self.sealed.load(Ordering::Acquire))
    }

    /// Returns the end LSN of the newest commit group that has been closed for sending to the log.
    pub(crate) fn shipped(&self) -> Lsn {
        Lsn(self.shipped.load(Ordering::Acquire))
    }

    /// End of the newest group that a majority has on disk.
    pub(crate) fn durable(&self) -> Lsn {
        Lsn(self.durable.load(Ordering::Acquire))
    }

    /// The LSN of new snapshots. All commits between the durable LSN and this one are asynchronous.
    pub(crate) fn visible(&self) -> Lsn {
        self.durable().max(Lsn(self.acknowledged.load(Ordering::Acquire)))
    }

    /// Sets the applied LSN. For this method and the next, the caller must hold the sequencer lock.
    pub(crate) fn set_applied(&self, lsn: Lsn) {
        let before = self.applied();
        assert!(before <= lsn, "the applied LSN falls from {before} to {lsn}");
        self.applied.store(lsn.0, Ordering::Release);
    }

    pub(crate) fn set_sealed(&self, lsn: Lsn) {
        let applied = self.applied();
        assert!(lsn <= applied, "{lsn} is sealed, but batches are applied only up to {applied}");
        let before = self.sealed();
        assert!(before <= lsn, "the sealed LSN falls from {before} to {lsn}");
        self.sealed.store(lsn.0, Ordering::Release);
    }

    /// Records that a commit group ends with the last applied batch. This also seals the batch, so that its page
    /// versions no longer change.
    pub(crate) fn set_shipped(&self, lsn: Lsn) {
        self.set_sealed(lsn);
        self.shipped.store(lsn.0, Ordering::Release);
    }

    /// Seals the last applied batch and shows it to new snapshots.
    pub(crate) fn set_visible(&self, lsn: Lsn) {
        self.set_sealed(lsn);
        self.acknowledged.store(lsn.0, Ordering::Release);
    }

    /// Records that writing has ended. The pages of undurable batches can then never be evicted.
    pub(crate) fn fail(&self, error: &SqlError) {
        if self.applied() > self.durable() {
            // Without undurable batches, all pages in memory equal those of the log, and readers need no error.
            self.failure.get_or_init(|| error.clone());
        }
    }

    /// Fails if applied batches will never be durable.
    pub(crate) fn check(&self) -> Result<()> {
        self.failure.get().cloned().map_or(Ok(()), Err)
    }

    /// Advances the durable LSN to `lsn`, which must be the end of a sealed group. Only the shipper may call this.
    pub(crate) fn raise_durable(&self, lsn: Lsn) {
        let sealed = self.sealed();
        assert!(lsn <= sealed, "{lsn} is durable, but page versions are sealed only up to {sealed}");
        // The answers to groups can arrive out of order. The log has no gaps, so a later group confirms the earlier ones.
        self.durable.fetch_max(lsn.0, Ordering::AcqRel);
    }
}
