//! A replica's sequencer: applies the primary's batches instead of commits of its own.

use std::sync::atomic::Ordering;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_storage::Lsn;
use alluvium_storage::batch::{Batch, CatalogKeys};
use alluvium_storage::record::redo::redo;

use super::{Inner, Sequencer};
use crate::cache::{ReplacedVersions, reclamation};

impl Sequencer {
    /// Applies a batch to the pages that are in memory, and notes of the others that they have changed. Readers see
    /// nothing of it before [`Sequencer::publish`].
    ///
    /// New pages of trees that this replica reads are kept, too. The log has their whole content, and during a load a page server
    /// has them later than the replica does.
    pub(crate) fn redo_batch(&self, batch: &Batch) -> Result<()> {
        // The order is checked before any page changes, because a page cannot return to its former version.
        let applied = self.positions.applied();
        assert!(applied <= batch.end_lsn, "a batch that ends at {} is replayed after {applied}", batch.end_lsn);
        let mut replaced = ReplacedVersions::new();
        {
            let mut inner = self.inner.lock();
            let Inner { changes, replaced: made, .. } = &mut *inner;
            let guard = reclamation::pin();
            let residency = self.cache.hold_residency();
            for record in batch.records() {
                let record = record.map_err(|error| damaged(batch.start_lsn, error.0))?;
                let is_kept = record.op.initializes_page_of().is_some_and(|tree| self.cache.admits(tree, &guard));
                // One batch can change every cached page, and nothing is evicted meanwhile. The copies would double the cache.
                let has_room = !self.cache.is_overdrawn() || self.cache.changes_in_place(record.page, &guard);
                // SAFETY: this holds the sequencer, under the guard; no other reference to a page outlives its round.
                let page = has_room
                    .then(|| unsafe { self.cache.change(record.page, is_kept, |_, _| None, changes, &guard) })
                    .flatten();
                match page {
                    Some(page) => redo(page, &record.op).map_err(|error| damaged(batch.start_lsn, error.0))?,
                    // The page is not in memory, or its copy has no room. Its next reader must fetch a version that includes this batch.
                    None => made.extend(self.cache.outdate(record.page, batch.end_lsn)),
                }
            }
            // SAFETY: as above, and the references are gone.
            unsafe { self.cache.stamp(changes, batch.end_lsn, made) };
            changes.clear();
            std::mem::swap(&mut replaced, made);
            if batch.changes_catalog {
                inner.catalog_history.record(batch.end_lsn, batch.catalog_keys.as_ref().map(CatalogKeys::to_vec));
            }
            // Replay returns at once with its next batch, so eviction and readers of the catalog must get the locks first.
            crate::sync::MutexGuard::unlock_fair(residency);
            inner.unlock_fair();
        }
        self.recent_writes.note_upkeep(batch.end_lsn);
        self.positions.set_applied(batch.end_lsn);
        self.commits.fetch_add(1, Ordering::Relaxed);
        self.cache.collect_later(&mut replaced);
        Ok(())
    }

    /// Makes the end of the last batch the newest snapshot. `catalog` is the end of the last batch that changed the
    /// catalog since the previous snapshot. `schema` is the end of the last such batch that changed more than
    /// statistics.
    pub(crate) fn publish(&self, end_lsn: Lsn, catalog: Option<Lsn>, schema: Option<Lsn>) {
        self.positions.set_shipped(end_lsn);
        if let Some(version) = schema {
            self.schema_version.store(version.0, Ordering::Release);
        }
        if let Some(version) = catalog {
            self.catalog_version.store(version.0, Ordering::Release);
        }
        self.shipper.followed(end_lsn, &self.cache);
    }

    /// Publishes `end_lsn` as the end of the log. Any bytes between the last batch and that LSN belong to no complete
    /// batch.
    pub(crate) fn publish_end(&self, end_lsn: Lsn) {
        if end_lsn > self.positions.applied() {
            self.positions.set_applied(end_lsn);
            self.publish(end_lsn, None, None);
        }
    }
}

fn damaged(at: Lsn, reason: &str) -> SqlError {
    SqlError::new(SqlState::DATA_CORRUPTED, format!("cannot replay the WAL at {at} on this replica: {reason}"))
}
