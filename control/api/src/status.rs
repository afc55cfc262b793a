//! Status of the tiers. LSNs are given as text, as everywhere, and lags in bytes beside them, so that
//! no hexadecimal numbers need subtracting.

use alluvium_cluster::health::Problem;
use async_trait::async_trait;
use serde::{Deserialize, Serialize};

/// Every tier that this process runs or talks to.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ClusterStatus {
    /// Version of the program.
    pub version: String,
    /// True when reads and writes are served.
    pub healthy: bool,
    /// The reasons why the cluster is unhealthy, and impending problems, one sentence each. Empty when all is well.
    pub reasons: Vec<String>,
    /// Those of the reasons that concern a branch's tiers, with the kinds and subjects by which another process recognizes them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub problems: Vec<Problem>,
    /// The SQL tier; absent in a process that has none.
    pub compute: Option<ComputeStatus>,
    /// Client activity; absent if no compute is reachable.
    pub activity: Option<ActivityStatus>,
    /// The log service; absent when there is none to ask, or it does not answer.
    pub log: Option<LogStatus>,
    /// The page server; absent when there is none to ask, or it does not answer.
    pub page_server: Option<PageServerStatus>,
    /// The progress of `alluvium standby`; left out by other processes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub regional_standby: Option<RegionalStandbyStatus>,
}

/// The progress of a regional standby in the backups that it follows.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RegionalStandbyStatus {
    /// `starting`, `following`, `stalled` or `promoted`.
    pub state: String,
    /// The number of the newest backup that the standby has read.
    pub backup: Option<u64>,
    /// The commits that were acknowledged before this time have been replayed (RFC 3339).
    pub recovery_time: Option<String>,
    /// The age of the oldest commit that the standby may lack. This age also grows while the first region is idle.
    pub lag_seconds: Option<f64>,
    /// Whether the lag was measured without wall clocks. Otherwise it is an estimate, which `alluvium.max_lag` does not accept.
    pub lag_is_measured: bool,
    /// The log of the newest backup read that has not been replayed yet, in bytes.
    pub replay_bytes: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ComputeStatus {
    /// `PRIMARY` or `READ_POOL`.
    pub role: String,
    /// The branch that the compute serves.
    pub branch: u64,
    /// End of the last commit applied in memory.
    pub applied_lsn: String,
    /// End of the last group handed to the log.
    pub sealed_lsn: String,
    /// The end of the log that is confirmed as durable. New snapshots read at this LSN.
    pub durable_lsn: String,
    /// The log that has been applied but not yet confirmed as durable, in bytes.
    pub unconfirmed_bytes: u64,
    /// Log consumers so far behind that writers are slowed. Empty when there are none.
    pub limits: Vec<LimitStatus>,
    /// Pages read since the compute took its role.
    pub page_reads: PageReadsStatus,
    /// The estimated size of the distinct pages used in the last five minutes.
    pub working_set_bytes: u64,
}

/// Pages read, by the tier that had them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PageReadsStatus {
    /// Pages read from the compute's memory.
    pub memory: u64,
    /// Pages read from the compute's local disk.
    pub disk: u64,
    /// Pages read from cache nodes.
    pub cache_node: u64,
    /// Pages read from page servers.
    pub page_server: u64,
}

/// Client activity on the primary, or on this process's compute.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ActivityStatus {
    /// Connected clients.
    pub clients: usize,
    /// Transactions that have ended since the compute took its role.
    pub transactions: u64,
    /// The number of statements run since the compute took its role. Statements whose statistics were discarded are not
    /// counted.
    pub statements: u64,
    /// The statements that have taken the most time, with literals left out.
    pub slowest: Vec<StatementStatus>,
    /// The tables whose columns take the most memory.
    pub columnar: Vec<ColumnarStatus>,
}

/// A table that queries read by column, from memory.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ColumnarStatus {
    /// The name of the table.
    pub table: String,
    /// Columns that queries have asked for.
    pub columns: usize,
    pub rows: usize,
    /// The memory that the columnar copy takes.
    pub bytes: usize,
}

/// Execution statistics of a statement.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct StatementStatus {
    /// The statement's text, truncated to 200 characters.
    pub text: String,
    /// The number of executions.
    pub calls: u64,
    /// Time of an execution, in milliseconds.
    pub mean_ms: f64,
    /// Time of all executions, in milliseconds.
    pub total_ms: f64,
}

/// A log consumer that slows writers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LimitStatus {
    /// The name of the consumer.
    pub component: String,
    /// The work in which the consumer is behind.
    pub reason: String,
    /// The consumer's lag, in bytes.
    pub lag_bytes: u64,
    /// The lag that the consumer should not exceed, in bytes.
    pub limit_bytes: u64,
    /// For how long a writer waits for each MiB that it appends.
    pub delay_ms_per_mib: u64,
}

/// The log of the branch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogStatus {
    /// The highest writer epoch that has been granted.
    pub epoch: u64,
    /// First LSN that can still be read.
    pub first_lsn: String,
    /// End of what a majority has on disk.
    pub durable_lsn: String,
    /// Log that is kept, in bytes.
    pub kept_bytes: u64,
}

/// The page server of the branch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PageServerStatus {
    /// The end of the log that the page server has read.
    pub ingested_lsn: String,
    /// Everything below is in layers on the object store.
    pub durable_lsn: String,
    /// Oldest LSN that can be read.
    pub horizon_lsn: String,
    /// The durable log that the page server has not read yet, in bytes.
    pub ingest_lag_bytes: u64,
    /// The log that the page server has read but not yet written to the object store, in bytes.
    pub flush_lag_bytes: u64,
    /// Layers that the manifest names.
    pub layers: u64,
}

/// The role of a compute, as clients see it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// The compute serves reads and writes.
    Primary,
    /// The compute serves reads and writes once the log has confirmed that it is still the primary. Statements wait
    /// meanwhile.
    InDoubt {
        /// Statements have begun to give up waiting.
        is_overdue: bool,
    },
    /// The compute serves only reads.
    Replica,
    /// The compute only continues work in progress, and will stop soon.
    Draining,
    /// The compute is suspended. It serves reads and writes once a client has connected.
    Suspended,
    /// There is no compute, or it does not respond.
    None,
}

/// The branch and the instance that a compute serves.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Assignment {
    /// Name of the branch; empty before the compute has had a role.
    pub branch: String,
    /// Name of the instance; empty for a compute with a fixed role.
    pub instance: String,
}

/// Source of the tiers' status. Answers within about a second: a tier that does not answer is left out and named
/// in the reasons.
#[async_trait]
pub trait StatusSource: Send + Sync {
    /// The role of this process's compute and the assignment that it applies to, read together. Asks no other tier.
    fn role(&self) -> (Role, Assignment) {
        (Role::None, Assignment::default())
    }

    /// Bytes of the log that a replica has not applied yet.
    fn lag_bytes(&self) -> u64 {
        0
    }

    /// The state now.
    async fn status(&self) -> ClusterStatus;
}
