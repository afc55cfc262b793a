//! Snapshots of commits that are applied and not yet durable.
//!
//! Such a snapshot needs a seal of its own. The next commit then copies the pages that it changes, and no version can be evicted
//! before it is durable, so their number is bounded.
//!
//! The next holder of a lock takes one for itself. An asynchronous commit makes one the snapshot of all new statements.

use alluvium_storage::Lsn;

use super::{Commit, CommitMode, Inner, Sequencer};
use crate::dependency::Observed;
use crate::log::shipper::StopOnPanic;

/// The part of the page cache (1/n) that undurable versions may take before only whole groups are sealed.
const UNDURABLE_SHARE: u32 = 8;
/// The maximum amount of log that asynchronous commits may have acknowledged before it is durable.
const ASYNCHRONOUS_TAIL_BYTES: u64 = 1 << 20;

impl Sequencer {
    /// A readable LSN that holds the applied commit at `lsn`, for the next holder of a lock. With `None` the caller must wait until
    /// that commit is durable.
    pub(crate) fn seal(&self, lsn: Lsn) -> Option<Observed<Lsn>> {
        self.shipper.check().ok()?;
        let _stop_on_panic = StopOnPanic::new(&self.shipper);
        if lsn > self.positions.sealed() {
            // The commit is in the open group, whose pages are still changed in place. This is usual for a hot row.
            let _inner = self.enter().ok().filter(|_| self.has_room_for_seal())?;
            self.positions.set_sealed(self.positions.applied());
        }
        let sealed = self.positions.sealed();
        assert!(lsn <= sealed, "the commit at {lsn} has not been applied; the pages end at {sealed}");
        Some(Observed::under_lock(sealed, sealed))
    }

    /// Makes the commit that was just applied visible, if it is asynchronous and the non-durable part of the log is
    /// within its limits. Otherwise the commit becomes visible once it is durable.
    pub(super) fn show_if_asynchronous(&self, inner: &mut Inner, commit: &Commit, lsn: Lsn) {
        if commit.mode != CommitMode::Asynchronous || self.catalog_change(commit).is_some() {
            // A change of the catalog is always synchronous, because the cached catalog holds only durable states.
            inner.last_synchronous = lsn;
            return;
        }
        let durable = self.positions.durable();
        // A snapshot holds all earlier commits, and a synchronous one must not be seen while it can be lost.
        if inner.last_synchronous <= durable
            && lsn.since(durable) <= ASYNCHRONOUS_TAIL_BYTES
            && !self.shipper.is_late()
            && self.has_room_for_seal()
        {
            self.positions.set_visible(lsn);
        }
    }

    fn has_room_for_seal(&self) -> bool {
        let (made, durable) = self.cache.versions_made();
        made - durable <= u64::from(self.cache.capacity_pages() / UNDURABLE_SHARE)
    }
}
