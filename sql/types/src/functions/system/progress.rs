//! The progress of one schema change or maintenance command, and the estimate of its remaining time.

/// The phases of a schema change. A statement repeats them for each table or index, and for each attempt to finish.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum Phase {
    Initializing,
    Scanning,
    Loading,
    CatchingUp,
    WaitingForWriters,
    PackingIndexes,
    ComputingStatistics,
    ComputingExtendedStatistics,
}

impl Phase {
    /// The name in `alluvium_schema_changes` and in the console.
    pub fn name(self) -> &'static str {
        match self {
            Self::Initializing => "initializing",
            Self::Scanning => "scanning table",
            Self::Loading => "loading tree",
            Self::CatchingUp => "catching up",
            Self::WaitingForWriters => "waiting for lock",
            Self::PackingIndexes => "rebuilding index",
            Self::ComputingStatistics => "computing statistics",
            Self::ComputingExtendedStatistics => "computing extended statistics",
        }
    }
}

/// The counters of ANALYZE and VACUUM FULL, which last through all phases.
#[derive(Clone, Copy, Debug, Default)]
pub struct MaintenanceSteps {
    /// The leaves that ANALYZE has chosen in the table that it reads.
    pub pages_total: u64,
    /// The leaves of the table that have been sampled or packed.
    pub pages_done: u64,
    /// The indexes that have been packed.
    pub indexes_done: u64,
    /// The descendants that are sampled for the statistics of a parent.
    pub children_total: u64,
    /// The descendants whose sampling has ended.
    pub children_done: u64,
    /// The OID of the descendant that is being sampled, or 0.
    pub current_child: u32,
    /// The table's extended statistics objects.
    pub statistics_total: u64,
    /// The extended statistics objects that have been computed.
    pub statistics_done: u64,
}

/// A running statement that rewrites, packs or samples a table, builds an index or checks a constraint.
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub struct SchemaChangeEntry {
    pub process: u32,
    pub database: u32,
    pub role: u32,
    pub table: u32,
    /// The OID of the index, or 0 unless the statement concerns exactly one.
    pub index: u32,
    pub command: &'static str,
    /// [`Self::REWRITE`], [`Self::INDEX_BUILD`], [`Self::PACKING`], [`Self::SAMPLING`] or `check`.
    pub method: &'static str,
    pub phase: Phase,
    /// The beginning of the phase, in microseconds since 2000-01-01 UTC.
    pub phase_started_us: i64,
    pub estimated_pages: Option<u64>,
    pub estimated_rows: Option<u64>,
    /// Rows or entries that the phase has processed.
    pub counted_rows: u64,
    pub steps: MaintenanceSteps,
}

impl SchemaChangeEntry {
    /// The method that writes a table and its indexes anew.
    pub const REWRITE: &str = "rewrite";
    /// The method that writes only indexes.
    pub const INDEX_BUILD: &str = "index build";
    /// The method of VACUUM FULL.
    pub const PACKING: &str = "packing";
    /// The method of ANALYZE.
    pub const SAMPLING: &str = "sampling";

    /// Returns whether the statement is a schema change, and not maintenance that leaves the definition as it is.
    pub fn changes_schema(&self) -> bool {
        ![Self::PACKING, Self::SAMPLING].contains(&self.method)
    }

    /// The rows or entries that the phase has processed, if it counts them.
    pub fn rows_done(&self) -> Option<u64> {
        matches!(self.phase, Phase::Scanning | Phase::Loading).then_some(self.counted_rows)
    }

    /// The estimated number of rows, which is never below [`Self::rows_done`].
    pub fn rows_total(&self) -> Option<u64> {
        self.estimated_rows.map(|rows| rows.max(self.counted_rows))
    }

    /// The share of the table's pages that corresponds to the rows done.
    pub fn pages_done(&self) -> Option<u64> {
        Some((self.estimated_pages? as f64 * self.rows_done()? as f64 / self.rows_total()?.max(1) as f64) as u64)
    }

    /// The time that the rest of the phase takes at its speed so far. It is unknown before the first rows, and after more rows
    /// than were estimated.
    pub fn time_left_us(&self, now_us: i64) -> Option<i64> {
        let done = self.rows_done().filter(|done| *done > 0)?;
        let left = self.estimated_rows?.checked_sub(done)?;
        let elapsed_us = now_us.saturating_sub(self.phase_started_us).max(0);
        Some((elapsed_us as f64 * left as f64 / done as f64) as i64)
    }
}
