//! [`LogClient`]: the log service as compute and page servers see it, in process or over gRPC.

pub mod branch_offset;
pub mod change_signal;
pub mod filter;

use std::collections::BTreeMap;
use std::time::Duration;

use alluvium_storage::{BranchId, Epoch, LogPosition, Lsn};
use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::{BoxStream, StreamExt};

use self::filter::{Pieces, StreamFilter, unfiltered};
use crate::liveness::{Losses, Primary};

/// The right to write to a branch's log, with the LSN at which writing starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochGrant {
    /// The granted epoch. It is valid until another writer acquires a higher epoch.
    pub epoch: Epoch,
    /// End of the stream; the first append starts here.
    pub end_lsn: Lsn,
}

/// State of a branch's stream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BranchStatus {
    /// Highest epoch granted; zero before the first.
    pub epoch: Epoch,
    /// First LSN that can still be read.
    pub first_lsn: Lsn,
    /// End of what a majority has on disk.
    pub durable_lsn: Lsn,
    /// The stream's consumers by name, each with the LSN below which it holds everything elsewhere: see
    /// [`LogClient::report_consumer`].
    pub consumers: Vec<(String, Lsn)>,
    /// For how long the log has heard nothing from the holder of the epoch. `None` where that is not observed.
    pub writer_silence: Option<Duration>,
    /// A lower bound on the time since the log last confirmed an epoch below `epoch`. Confirmations to a primary that
    /// has since shut down are not counted.
    pub predecessor_silence: Duration,
    /// The branch's read replicas that have reported recently.
    pub replicas: Vec<ReplicaStatus>,
    /// The addresses of the log nodes that the leader has not heard from recently. A healthy node may be listed
    /// briefly.
    pub silent_nodes: Vec<String>,
    /// Addresses of log nodes whose disks are full.
    pub full_nodes: Vec<String>,
    /// The version of [`NAMES_KEY`], or 0 if that key is absent. `None` if this log does not report it.
    pub names_version: Option<u64>,
    /// The longest lag that the leader's archiver allows the recovery point. `None` without an archiver, or if this log does not
    /// report it.
    pub archive_within: Option<Duration>,
}

/// The metadata key by which a name passes from one branch to another. Every status has its version, so that a replica needs no
/// second request to know that its branch still has its name.
pub const NAMES_KEY: &str = "pages/names";

/// The bytes that were ever appended to each branch's stream.
pub type StreamLengths = BTreeMap<BranchId, u64>;

/// The status that a read replica reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaReport {
    /// The replica's name, which is the address at which it serves clients.
    pub name: String,
    /// The LSN up to which the replica has applied the log.
    pub applied_lsn: Lsn,
    /// The time that the replica takes to apply log after it has become durable.
    pub lag: Duration,
}

/// A read replica as the log knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaStatus {
    /// The replica's last report.
    pub report: ReplicaReport,
    /// The time since the replica's last report.
    pub silence: Duration,
}

/// The caller of a status request. For computes the request is their heartbeat.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum StatusCaller {
    /// A caller that is not a compute.
    #[default]
    Other,
    /// The primary: the holder of an epoch. A busy log tells it only the epoch, the durable LSN and the silence of its predecessors.
    Writer(Epoch),
    /// A primary that shuts down: a standby may take over at once.
    Leaving(Epoch),
    /// A read replica.
    Replica(ReplicaReport),
    /// A read replica that shuts down, by name.
    ReplicaLeaving(String),
}

/// A contiguous piece of a branch's log: one appended group, as it was appended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogChunk {
    /// LSN of the first byte.
    pub start_lsn: Lsn,
    /// The epoch in which the chunk was appended.
    pub epoch: Epoch,
    /// Whole batches (or parts of one that is continued).
    pub bytes: Bytes,
}

/// Why the log refused or could not answer. Named by what the caller must do.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LogError {
    /// Stop writing: another epoch owns the branch.
    #[error(
        "WAL write to branch {branch} refused: this primary (epoch {epoch}) was fenced by a newer one \
         (epoch {current}); the WAL ends at {end_lsn}"
    )]
    Fenced { branch: BranchId, epoch: Epoch, current: Epoch, end_lsn: Lsn },
    /// The append does not start at the end of the stream. Resend from `end_lsn`. If `end_lsn` is past the group and
    /// the caller still holds the epoch, the group is already in the log.
    #[error("cannot write WAL at {start_lsn}: the WAL of branch {branch} ends at {end_lsn}")]
    Gap { branch: BranchId, start_lsn: Lsn, end_lsn: Lsn },
    /// Read from `first_lsn`, or rebuild from pages: what was asked for is no longer in the log.
    #[error("WAL of branch {branch} before {first_lsn} has been trimmed (removed); {asked} was requested")]
    Trimmed { branch: BranchId, asked: Lsn, first_lsn: Lsn },
    /// The append exceeds the size limit. The caller must split it.
    #[error("WAL write of {bytes} bytes to branch {branch} exceeds the limit of {limit_bytes} bytes")]
    TooLarge { branch: BranchId, bytes: usize, limit_bytes: usize },
    /// This node is not the leader, and did nothing. Retry at the leader. Only direct clients of a node see this error,
    /// because `RemoteLog` follows the redirect.
    #[error("this log node is not the leader; leader: {}", leader.as_deref().unwrap_or("none is known"))]
    NotLeader {
        /// Where the leader listens, as far as the node knows.
        leader: Option<String>,
    },
    /// Wait and retry, possibly at another node; the outcome of an append is not known.
    #[error("log service unavailable: {reason}")]
    Unavailable { reason: String },
    /// The log's disk is full; nothing was written.
    #[error("log service is out of space: {reason}")]
    NoSpace { reason: String },
    /// Tell the operator: bytes of the log do not match their checksum. Names the file and the offset.
    #[error("write-ahead log is damaged: {reason}")]
    Corrupt { reason: String },
    /// Stop, and tell the operator: the log lacks a command that it had committed. Nothing was done.
    #[error(
        "the log was rolled back or replaced: {reason}; put the current log back, or start this process again after a restore"
    )]
    RolledBack { reason: String },
    /// A defect of the caller: the request makes no sense or exceeds a limit.
    #[error("invalid request to the log service: {reason}")]
    Invalid { reason: String },
}

/// A value of the metadata map.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetadataValue {
    /// The value's version. Versions increase with every change of any key, and are never reused.
    pub version: u64,
    /// The value.
    pub bytes: Bytes,
}

/// Answer of [`MetadataClient::compare_and_swap`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SwapOutcome {
    /// Done; the key now has this version (`None`: it was removed).
    Swapped { version: Option<u64> },
    /// Not done; this is what the key holds.
    Conflict { current: Option<MetadataValue> },
}

/// The values of all keys with a prefix, at one instant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetadataSnapshot {
    /// Position in the order of all changes.
    pub index: u64,
    /// The keys in order.
    pub values: Vec<(String, MetadataValue)>,
}

/// The answer of [`MetadataClient::changes`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MetadataChanges {
    /// The position of this state, for the next request. `None` if the map has no positions.
    pub cursor: Option<LogPosition>,
    /// The answer has only the keys that have changed. Otherwise `values` has all keys, and replaces the caller's state.
    pub is_incremental: bool,
    /// The keys that have a value, in order.
    pub values: Vec<(String, MetadataValue)>,
    /// The keys that have been removed. The caller may never have seen some of them.
    pub removed: Vec<String>,
}

/// A small replicated map with compare-and-swap: the store of the control plane. Reads are linearizable.
#[async_trait]
pub trait MetadataClient: Send + Sync {
    /// A key's value.
    async fn get(&self, key: &str) -> Result<Option<MetadataValue>, LogError>;

    /// All keys that begin with `prefix`, in order.
    async fn list(&self, prefix: &str) -> Result<Vec<(String, MetadataValue)>, LogError>;

    /// Returns the changes to the keys with `prefix` since the cursor of an earlier response. It is linearizable like
    /// [`MetadataClient::list`], and its cost is proportional to the number of changes. If the map no longer has all
    /// changes since that cursor, it returns all keys.
    async fn changes(&self, prefix: &str, _since: Option<LogPosition>) -> Result<MetadataChanges, LogError> {
        Ok(MetadataChanges { values: self.list(prefix).await?, ..MetadataChanges::default() })
    }

    /// Returns an endless stream of snapshots of the keys with `prefix`: one now, and one after each change. Snapshots
    /// never move backwards, but rapid changes may be coalesced. A snapshot may be older than the result of
    /// [`MetadataClient::get`].
    async fn watch(&self, prefix: &str) -> Result<BoxStream<'static, Result<MetadataSnapshot, LogError>>, LogError>;

    /// The wall clock of a log node in microseconds since 1970 UTC, for callers that must not rely on their own alone. `None` if it
    /// has none, or runs in the caller's process.
    async fn remote_time_us(&self) -> Result<Option<u64>, LogError> {
        Ok(None)
    }

    /// Sets (or with `None` removes) a key if its version is `expected`; `None` expects that it is absent. After
    /// [`LogError::Unavailable`] the outcome is unknown: read the key again.
    async fn compare_and_swap(
        &self,
        key: &str,
        expected: Option<u64>,
        value: Option<Bytes>,
    ) -> Result<SwapOutcome, LogError>;
}

/// The log service. Implementations are cheap to share behind an `Arc`.
#[async_trait]
pub trait LogClient: Send + Sync {
    /// Takes the next epoch of a branch (created on first use) and fences all earlier writers.
    async fn acquire_epoch(&self, branch: BranchId) -> Result<EpochGrant, LogError>;

    /// Appends one group. Resolves with the new durable end once a majority has it on disk. Calls may be
    /// pipelined: several may be outstanding, in order of their `start_lsn`.
    async fn append(&self, branch: BranchId, epoch: Epoch, start_lsn: Lsn, bytes: Bytes) -> Result<Lsn, LogError>;

    /// Writes and syncs one small group on the calling thread, which only an idle single node in this process can do. True: it is
    /// durable. False: it may or may not be in the log, and must be sent with [`LogClient::append`].
    fn append_now(&self, _branch: BranchId, _epoch: Epoch, _start_lsn: Lsn, _bytes: &Bytes) -> bool {
        false
    }

    /// Returns an endless stream of the committed chunks from `from_lsn` on, including new chunks as they become
    /// durable. If `from_lsn` lies inside a group, the first chunk may begin earlier. Buffering is bounded, and a slow
    /// reader delays only itself.
    async fn subscribe(
        &self,
        branch: BranchId,
        from_lsn: Lsn,
    ) -> Result<BoxStream<'static, Result<LogChunk, LogError>>, LogError>;

    /// Like [`LogClient::subscribe`], for a reader that statements wait for. No chunk is delayed in order to save messages.
    async fn subscribe_promptly(
        &self,
        branch: BranchId,
        from_lsn: Lsn,
    ) -> Result<BoxStream<'static, Result<LogChunk, LogError>>, LogError> {
        self.subscribe(branch, from_lsn).await
    }

    /// Subscribes to the part of a branch's log that passes `filter`. The rest is omitted only where sending it has a
    /// cost, so each piece states whether it was filtered. `from_lsn` must be the start of a batch or of a batch part.
    async fn subscribe_filtered(
        &self,
        branch: BranchId,
        from_lsn: Lsn,
        filter: &StreamFilter,
    ) -> Result<Pieces, LogError> {
        let _ = filter;
        self.subscribe(branch, from_lsn).await.map(unfiltered)
    }

    /// State of a branch; zeros for one that was never written.
    async fn status(&self, branch: BranchId) -> Result<BranchStatus, LogError>;

    /// Returns the state of a branch, and serves as the heartbeat of the calling compute.
    async fn status_for(&self, branch: BranchId, asker: &StatusCaller) -> Result<BranchStatus, LogError> {
        let _ = asker;
        self.status(branch).await
    }

    /// Keeps a connection to every log node until it is dropped, and never resolves: see `logstore/src/liveness/attachments.rs`. A client
    /// in the log's process has no connections.
    async fn attach(&self, _branch: BranchId, _primary: Primary) {
        std::future::pending().await
    }

    /// Returns an endless stream that reports a primary when a majority of the nodes has lost its [`LogClient::attach`]
    /// connections.
    fn losses(&self, _branch: BranchId) -> Losses {
        futures::stream::pending().boxed()
    }

    /// For a log that is read from backups, returns how long ago the real log ended where [`LogClient::status`] says
    /// that it ends.
    fn backup_age(&self, _branch: BranchId) -> Option<Duration> {
        None
    }

    /// The durable lengths of all streams: one request, however many branches the caller follows.
    async fn stream_lengths(&self) -> Result<StreamLengths, LogError>;

    /// Reports that `consumer`, such as a shard or the archiver, has stored everything below `durable_lsn` elsewhere.
    /// The log may be trimmed below the minimum over all consumers. A branch without consumers is never trimmed.
    /// [`Lsn::MAX`] removes the consumer.
    async fn report_consumer(&self, branch: BranchId, consumer: &str, durable_lsn: Lsn) -> Result<(), LogError>;

    /// Removes a deleted branch's stream, with its consumers and its archive. The number cannot be used again. May be repeated.
    async fn drop_branch(&self, branch: BranchId) -> Result<(), LogError>;

    /// Returns a log position at least as new as every response received so far. Returns `None` if this client does not
    /// detect rollbacks of the log, as with an in-process client.
    fn position(&self) -> Option<LogPosition> {
        None
    }

    /// Fails with [`LogError::RolledBack`] if the log lacks a position that any client has seen. Only for a client that has a
    /// [`LogClient::position`].
    async fn check_position(&self, position: LogPosition) -> Result<(), LogError> {
        Err(LogError::Invalid {
            reason: format!("this client cannot check that the log service has position {position:?}"),
        })
    }
}
