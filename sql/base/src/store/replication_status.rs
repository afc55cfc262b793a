//! [`ReplicationStatus`]: the progress of replicas and of other followers of the log.

use std::pin::Pin;
use std::time::Duration;

use alluvium_storage::Lsn;

use crate::error::Result;

/// The role of a compute, and the progress of the followers of its log.
pub trait ReplicationStatus {
    /// Whether this is a read replica: all transactions are read-only.
    fn is_standby(&self) -> bool;
    /// Returns an upper bound on the age of the data that a read replica shows. Returns zero on a primary.
    fn lag(&self) -> Duration;
    /// Resolves when new snapshots include every synchronous commit that was acknowledged before the call, which is at once on a
    /// primary. Fails with 55000 if that is not certain within `limit`, and with 0A000 on a regional standby.
    fn wait_current(&self, limit: Duration) -> Pin<Box<dyn Future<Output = Result<()>> + Send>>;
    /// Like [`ReplicationStatus::wait_current`], for synchronous code. An interrupt ends the wait.
    fn block_until_current(&self, limit: Duration) -> Result<()>;
    /// The progress of a read replica; `None` on a primary.
    fn replay_status(&self) -> Option<ReplayStatus>;
    /// The read replicas of a primary.
    fn replicas(&self) -> Result<Vec<ReplicaStatus>>;
    /// The limits that throttle writers now.
    fn log_limits(&self) -> Vec<LogLimit>;
}

/// A follower of the log that is so far behind that writers are slowed down, as `alluvium_log_rate` shows it.
#[derive(Clone, Debug, PartialEq)]
pub struct LogLimit {
    pub component: String,
    /// A human-readable description of the work in which the component lags.
    pub reason: String,
    /// The component's lag, in bytes.
    pub lag_bytes: u64,
    /// The maximum intended lag, in bytes. Writers are throttled once the lag reaches a quarter of this limit.
    pub limit_bytes: u64,
    /// The component's recent throughput, if known.
    pub drain_bytes_per_second: Option<u64>,
    /// The recent rate of appends to the log.
    pub append_bytes_per_second: u64,
    /// For how long a writer waits for each KiB that it appends, microseconds.
    pub delay_us_per_kib: f64,
}

/// A read replica, as `pg_stat_replication` shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaStatus {
    /// The address at which the replica serves clients.
    pub name: String,
    /// The LSN up to which the replica has applied the log.
    pub applied_lsn: Lsn,
    /// The delay between a commit becoming durable and the replica applying it.
    pub lag: Duration,
}

/// A read replica's own view of its replay progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplayStatus {
    /// End of the applied log.
    pub applied_lsn: Lsn,
    /// End of the durable log as last reported; `applied_lsn` when no commit is left to apply.
    pub log_end_lsn: Lsn,
    /// Time of the last applied commit, microseconds since 2000-01-01 UTC; `None` before the first one.
    pub last_commit_us: Option<i64>,
    /// Time since the log service last answered.
    pub silence: Duration,
}
