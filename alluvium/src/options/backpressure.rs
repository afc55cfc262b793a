//! Backpressure options: the lag limits of the tiers behind a compute.

use alluvium_compute::BackpressureConfig;
use alluvium_process::size;
use clap::Args;

/// Limits of backpressure.
#[derive(Args)]
pub struct BackpressureArguments {
    /// Maximum amount of log that page servers have not yet read. Writers are throttled from a quarter of it; 0 disables the
    /// limit.
    #[arg(long, env = "ALLUVIUM_INGEST_LAG", default_value = "512MiB", value_parser = size::parse)]
    ingest_lag: u64,

    /// Maximum amount of log that is not yet in layers in the object store, with the same throttling. Keep it below the log
    /// nodes' --log-budget.
    #[arg(long, env = "ALLUVIUM_FLUSH_LAG", default_value = "4GiB", value_parser = size::parse)]
    flush_lag: u64,

    /// Maximum amount of log that is not yet archived, with the same throttling.
    #[arg(long, env = "ALLUVIUM_ARCHIVE_LAG", default_value = "4GiB", value_parser = size::parse)]
    archive_lag: u64,
}

impl BackpressureArguments {
    pub fn config(&self) -> BackpressureConfig {
        BackpressureConfig {
            ingest_lag_bytes: self.ingest_lag,
            flush_lag_bytes: self.flush_lag,
            archive_lag_bytes: self.archive_lag,
        }
    }
}
