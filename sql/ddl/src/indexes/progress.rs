//! Progress reports of index builds.

use alluvium_base::error::Result;
use alluvium_catalog::relations::progress::{Phase, Registration};
use alluvium_catalog::{Oid, Table};
use alluvium_types::functions::system::information::IndexBuildEntry;

use crate::transaction::DdlTransaction;

/// Rows or entries between two reports.
const REPORT_EVERY: u64 = 4096;

impl DdlTransaction<'_> {
    /// Enters the statement in `pg_stat_progress_create_index`. `index` is 0 where several are built.
    pub fn report_build(&self, command: &'static str, table: &Table, index: Oid) -> Result<Registration> {
        let transaction = self.context.transaction;
        Ok(self.context.manager.index_builds().register(IndexBuildEntry {
            process: transaction.interrupt().process(),
            database: self.context.database,
            role: self.context.session_role,
            table: table.oid,
            index,
            command,
            phase: "initializing",
            estimated_pages: transaction.estimated_pages(table.tree)?.unwrap_or(0.0) as u64,
            estimated_rows: transaction.estimated_rows(table.tree)?.unwrap_or(0.0) as u64,
            rows_done: 0,
        }))
    }

    /// Begins a phase, if the statement reports its progress.
    pub fn report_phase(&self, phase: Phase) {
        self.update_progress(|entry| (entry.phase, entry.rows_done) = (phase.name(), 0));
    }

    /// Counts a row of the present phase in `done`.
    #[inline]
    pub fn report_row(&self, done: &mut u64) {
        *done += 1;
        if done.is_multiple_of(REPORT_EVERY) {
            self.update_progress(|entry| entry.rows_done = *done);
        }
    }

    fn update_progress(&self, change: impl FnOnce(&mut IndexBuildEntry)) {
        self.context.manager.index_builds().update(self.context.transaction.interrupt().process(), change);
    }
}
