//! [`ReplicationStatus`]: the progress of replicas and of other followers of the log.

use std::time::Duration;

use alluvium_storage::Lsn;

use crate::error::Result;

/// The role of a compute, and the progress of the followers of its log.
pub trait ReplicationStatus {
    /// Whether this is a read replica: all transactions are read-only.
    fn is_standby(&self) -> bool;
    /// How old the state is that a read replica shows, at most; zero on a primary.
    fn lag(&self) -> Duration;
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
    /// Of what it is behind, for people.
    pub reason: String,
    /// How far.
    pub lag_bytes: u64,
    /// How far it should be at most; writers are slowed from a quarter of it on.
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
    /// The address at which it serves clients.
    pub name: String,
    /// End of what it has applied.
    pub applied_lsn: Lsn,
    /// How long it takes until what is durable is applied.
    pub lag: Duration,
}

/// The progress of a read replica, as it knows it itself.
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
