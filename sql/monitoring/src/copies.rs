//! The running COPY statements of all sessions: the source of `pg_stat_progress_copy`.

use std::sync::{Arc, Weak};

use alluvium_executor::copy::CopyProgress;
use alluvium_types::functions::system::information::CopyEntry;
use parking_lot::Mutex;

/// The running COPY statements of all sessions. A statement is listed for as long as its counters exist.
#[derive(Default)]
pub struct RunningCopies(Mutex<Vec<(CopyEntry, Weak<CopyProgress>)>>);

impl RunningCopies {
    /// Returns the running COPY statements with their current progress.
    pub fn list(&self) -> Vec<CopyEntry> {
        self.0.lock().iter().filter_map(|(entry, progress)| Some(current(entry, &*progress.upgrade()?))).collect()
    }

    /// Returns the entry of the statement that has these counters, with their current values.
    pub fn entry_of(&self, progress: &Arc<CopyProgress>) -> Option<CopyEntry> {
        let running = self.0.lock();
        let (entry, _) = running.iter().find(|(_, known)| known.as_ptr() == Arc::as_ptr(progress))?;
        Some(current(entry, progress))
    }

    /// Lists a finished statement again, with its final counts, until the result is dropped.
    #[must_use = "dropping it removes the entry"]
    pub fn enter_again(&self, entry: CopyEntry) -> Arc<CopyProgress> {
        let progress = Arc::default();
        self.enter(entry, &progress);
        progress
    }

    /// Lists a COPY statement in `pg_stat_progress_copy` until its counters are dropped.
    pub fn enter(&self, entry: CopyEntry, progress: &Arc<CopyProgress>) {
        let mut running = self.0.lock();
        running.retain(|(_, progress)| progress.strong_count() > 0);
        running.push((entry, Arc::downgrade(progress)));
    }
}

/// Returns an entry whose counts have advanced by those of `progress`.
fn current(entry: &CopyEntry, progress: &CopyProgress) -> CopyEntry {
    CopyEntry {
        bytes_processed: entry.bytes_processed + progress.bytes_processed.get(),
        bytes_total: entry.bytes_total + progress.bytes_total.get(),
        rows_processed: entry.rows_processed + progress.rows_processed.get(),
        rows_excluded: entry.rows_excluded + progress.rows_excluded.get(),
        rows_skipped: entry.rows_skipped + progress.rows_skipped.get(),
        ..entry.clone()
    }
}
