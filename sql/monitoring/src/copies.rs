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
        let current = |(entry, progress): &(CopyEntry, Weak<CopyProgress>)| {
            let progress = progress.upgrade()?;
            Some(CopyEntry {
                bytes_processed: progress.bytes_processed.get(),
                bytes_total: progress.bytes_total.get(),
                rows_processed: progress.rows_processed.get(),
                rows_excluded: progress.rows_excluded.get(),
                rows_skipped: progress.rows_skipped.get(),
                ..entry.clone()
            })
        };
        self.0.lock().iter().filter_map(current).collect()
    }

    /// Lists a COPY statement in `pg_stat_progress_copy` until its counters are dropped.
    pub fn enter(&self, entry: CopyEntry, progress: &Arc<CopyProgress>) {
        let mut running = self.0.lock();
        running.retain(|(_, progress)| progress.strong_count() > 0);
        running.push((entry, Arc::downgrade(progress)));
    }
}
