//! Progress reports of schema changes and maintenance, for `alluvium_schema_changes` and PostgreSQL's progress views.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_catalog::relations::progress::Registration;
use alluvium_catalog::{Oid, Table};
use alluvium_types::functions::system::progress::{MaintenanceSteps, Phase, SchemaChangeEntry};

use crate::transaction::DdlTransaction;

/// Rows or entries between two reports.
const REPORT_EVERY: u64 = 4096;

impl DdlTransaction<'_> {
    /// Registers the statement as an index build. `index` is 0 where several are built.
    pub fn report_build(&self, command: &'static str, table: &Table, index: Oid) -> Result<Registration> {
        self.report_change(command, SchemaChangeEntry::INDEX_BUILD, &[Arc::new(table.clone())], index)
    }

    /// Registers the whole work of a statement, in place of any earlier registration of the session. The views name the first of
    /// `tables`, which must exist, and show the size of all until the first scan.
    pub fn report_change(
        &self,
        command: &'static str,
        method: &'static str,
        tables: &[Arc<Table>],
        index: Oid,
    ) -> Result<Registration> {
        let transaction = self.context.transaction;
        let pages: Result<Option<f64>> = tables.iter().map(|table| transaction.estimated_pages(table.tree)).sum();
        let rows: Result<Option<f64>> = tables.iter().map(|table| transaction.estimated_rows(table.tree)).sum();
        Ok(self.context.manager.schema_changes().register(SchemaChangeEntry {
            process: transaction.interrupt().process(),
            database: self.context.database,
            role: self.context.session_role,
            table: tables[0].oid,
            index,
            command,
            method,
            phase: Phase::Initializing,
            phase_started_us: (self.context.eval.clock)(),
            estimated_pages: pages?.map(|pages| pages as u64),
            estimated_rows: rows?.map(|rows| rows as u64),
            counted_rows: 0,
            steps: MaintenanceSteps::default(),
        }))
    }

    /// Begins the scan of one table. The views show that table and its size until the next scan, since phases count its rows alone.
    pub fn report_scan(&self, table: &Table) -> Result<()> {
        let pages = self.context.transaction.estimated_pages(table.tree)?;
        let rows = self.context.transaction.estimated_rows(table.tree)?;
        self.report_phase(Phase::Scanning);
        self.update_progress(|entry| {
            entry.table = table.oid;
            entry.estimated_pages = pages.map(|pages| pages as u64);
            entry.estimated_rows = rows.map(|rows| rows as u64);
        });
        Ok(())
    }

    /// Begins a phase, if the statement reports its progress.
    pub fn report_phase(&self, phase: Phase) {
        let now_us = (self.context.eval.clock)();
        self.update_progress(|entry| {
            entry.phase = phase;
            entry.phase_started_us = now_us;
            entry.counted_rows = 0;
        });
    }

    /// Counts a row of the present phase in `done`.
    #[inline]
    pub fn report_row(&self, done: &mut u64) {
        *done += 1;
        if done.is_multiple_of(REPORT_EVERY) {
            self.update_progress(|entry| entry.counted_rows += REPORT_EVERY);
        }
    }

    /// Changes the counters of ANALYZE or VACUUM FULL, if the statement reports its progress.
    pub fn report_steps(&self, change: impl FnOnce(&mut MaintenanceSteps)) {
        self.update_progress(|entry| change(&mut entry.steps));
    }

    fn update_progress(&self, change: impl FnOnce(&mut SchemaChangeEntry)) {
        self.context.manager.schema_changes().update(self.context.transaction.interrupt().process(), change);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_left_is_known_only_within_the_estimate() {
        for (phase, counted_rows, now_us, expected) in [
            (Phase::Scanning, 25, 110, Some(30)),
            (Phase::Loading, 100, 110, Some(0)),
            (Phase::Scanning, 25, 90, Some(0)),
            (Phase::Scanning, 0, 110, None),
            (Phase::Loading, 1_000, 110, None),
            (Phase::CatchingUp, 25, 110, None),
        ] {
            let entry = SchemaChangeEntry {
                process: 1,
                database: 1,
                role: 1,
                table: 1,
                index: 0,
                command: "CLUSTER",
                method: SchemaChangeEntry::REWRITE,
                phase,
                phase_started_us: 100,
                estimated_pages: None,
                estimated_rows: Some(100),
                counted_rows,
                steps: MaintenanceSteps::default(),
            };
            assert_eq!(entry.time_left_us(now_us), expected, "{entry:?}");
        }
    }
}
