//! Options of automatic ANALYZE, named after PostgreSQL's settings.

use std::time::Duration;

use alluvium_maintenance::AutoAnalyzeSettings;
use alluvium_process::{CommandError, command_error, size};
use clap::Args;

/// The conditions under which tables are analyzed.
#[derive(Args)]
pub struct AutovacuumArguments {
    /// Whether ANALYZE runs automatically as tables change.
    #[arg(long, env = "ALLUVIUM_AUTOVACUUM", default_value = "on", value_parser = ["on", "off"])]
    autovacuum: String,

    /// Number of inserted, updated or deleted rows beyond which a table is analyzed.
    #[arg(long, env = "ALLUVIUM_AUTOVACUUM_ANALYZE_THRESHOLD", default_value_t = 50)]
    autovacuum_analyze_threshold: u32,

    /// Share of a table's rows that is added to --autovacuum-analyze-threshold.
    #[arg(long, env = "ALLUVIUM_AUTOVACUUM_ANALYZE_SCALE_FACTOR", default_value_t = 0.1)]
    autovacuum_analyze_scale_factor: f64,

    /// Time between two runs of ANALYZE on a table that is written to without pause.
    #[arg(long, env = "ALLUVIUM_AUTOVACUUM_NAPTIME", default_value = "1min", value_parser = size::parse_duration)]
    autovacuum_naptime: Duration,
}

impl AutovacuumArguments {
    /// The settings, if they are within PostgreSQL's ranges.
    pub fn settings(&self) -> Result<AutoAnalyzeSettings, CommandError> {
        let threshold_rows = self.autovacuum_analyze_threshold;
        let scale_factor = self.autovacuum_analyze_scale_factor;
        if i32::try_from(threshold_rows).is_err() {
            return Err(command_error!("--autovacuum-analyze-threshold must be at most 2147483647"));
        }
        if !(0.0..=100.0).contains(&scale_factor) {
            return Err(command_error!("--autovacuum-analyze-scale-factor must be between 0 and 100"));
        }
        let Ok(naptime_seconds @ 1..=2_147_483) = u32::try_from(self.autovacuum_naptime.as_secs()) else {
            return Err(command_error!("--autovacuum-naptime must be between 1s and 2147483s"));
        };
        Ok(AutoAnalyzeSettings { is_enabled: self.autovacuum == "on", threshold_rows, scale_factor, naptime_seconds })
    }
}
