//! Settings of one compute.

use std::path::PathBuf;
use std::time::Duration;

use alluvium_pageserver_api::clock::WallClock;
use alluvium_storage::BranchId;
use alluvium_storage::spill::FreeBytes;

use crate::backpressure::BackpressureConfig;
use crate::cache::tiers::TierConfig;

#[derive(Clone, Debug)]
pub struct ComputeConfig {
    /// The branch to write.
    pub branch: BranchId,
    /// A read replica's name in `pg_stat_replication`: its client address.
    pub name: String,
    /// Memory of the page cache.
    pub memory_bytes: usize,
    /// Uncommitted writes that one transaction may hold in memory; beyond it they go to disk.
    pub transaction_limit_bytes: usize,
    /// The memory for the uncommitted writes of all transactions together. Further writes go to disk.
    pub transactions_limit_bytes: usize,
    /// The directory for uncommitted writes that exceed their memory limit. Without it, such a transaction fails with
    /// SQLSTATE 54000.
    pub spill_directory: Option<PathBuf>,
    /// The limit on the disk space of spilled writes.
    pub spill_bound: SpillBound,
    /// How far consumers of the log may fall behind before writers are slowed.
    pub backpressure: BackpressureConfig,
    /// The time without a response from the log after which a primary holds back reads until the next response. `None`
    /// if the log runs in the same process, and so cannot continue without the primary.
    pub silence_limit: Option<Duration>,
    /// A shorter limit on the time without contact with the log, for a primary that standbys replace quickly.
    /// Statements wait once it is exceeded, but only exceeding `silence_limit` puts the primary's role in doubt.
    pub read_lease: Option<Duration>,
    /// Wall clock, for commit times.
    pub clock: WallClock,
    /// The settings of the caches below the compute's memory.
    pub tiers: TierConfig,
    /// Whether the process's gauges and totals are those of this compute.
    pub publishes_metrics: bool,
    /// Behaviour that only tests ask for.
    pub test_aids: TestAids,
}

/// Settings for the simulator, and for tests that run SQL without a connection. A server leaves all of them off.
#[derive(Clone, Copy, Debug, Default)]
pub struct TestAids {
    /// Whether a commit returns only when it is durable, so that other sessions see it at once. In a server, the connection waits
    /// for that before it answers its client.
    pub commits_wait_for_log: bool,
    /// Whether the compute reports round trips that did not happen, and asks for very small batches of pages. Operators then run both
    /// with and without read-ahead, although the small tables of a test never leave memory.
    pub provokes_read_ahead: bool,
    /// Whether every large commit builds its inner pages outside the sequencer, as otherwise only those of gigabytes do.
    pub provokes_relinking: bool,
}

impl ComputeConfig {
    /// A compute that uses about `memory_bytes`: three quarters for pages, an eighth at most for one
    /// transaction's writes, and as much again for all of them.
    pub fn new(branch: BranchId, memory_bytes: usize) -> Self {
        Self {
            branch,
            name: String::new(),
            memory_bytes: memory_bytes / 4 * 3,
            transaction_limit_bytes: memory_bytes / 8,
            transactions_limit_bytes: memory_bytes / 4,
            spill_directory: None,
            spill_bound: SpillBound::Total(u64::MAX),
            backpressure: BackpressureConfig::default(),
            silence_limit: None,
            read_lease: None,
            clock: WallClock::default(),
            tiers: TierConfig::default(),
            publishes_metrics: true,
            test_aids: TestAids::default(),
        }
    }
}

/// The disk space that uncommitted writes may take.
#[derive(Clone, Copy, Debug)]
pub enum SpillBound {
    /// A limit in bytes for all transactions together. Exceeding it raises SQLSTATE 54000.
    Total(u64),
    /// Each transaction may use as much space as remains free, which the function measures. Exceeding that raises
    /// SQLSTATE 53100, first in the largest transaction.
    Share(FreeBytes),
}
