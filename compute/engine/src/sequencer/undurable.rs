//! Snapshots of commits that are applied and not yet durable.
//!
//! Such a snapshot needs a seal of its own. The next commit then copies the pages that it changes, and no version can be evicted
//! before it is durable, so their number is bounded.

use alluvium_storage::Lsn;

use super::Sequencer;

/// The part of the page cache (1/n) that undurable versions may take before only whole groups are sealed.
const UNDURABLE_SHARE: u32 = 8;

impl Sequencer {
    /// A readable LSN that holds the applied commit at `lsn`. `None`: the caller must wait until that is durable.
    pub(crate) fn seal(&self, lsn: Lsn) -> Option<Lsn> {
        self.shipper.check().ok()?;
        if lsn > self.positions.sealed() {
            let _inner = self.enter().ok().filter(|_| self.has_room_for_seal())?;
            self.positions.set_sealed(self.positions.applied());
        }
        Some(self.positions.sealed())
    }

    fn has_room_for_seal(&self) -> bool {
        let (made, durable) = self.cache.versions_made();
        made - durable <= u64::from(self.cache.capacity_pages() / UNDURABLE_SHARE)
    }
}
