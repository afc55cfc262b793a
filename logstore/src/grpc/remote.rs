//! The gRPC client: a remote log service as a [`LogClient`] and [`MetadataClient`]. Appends go by [`crate::stream`].
//!
//! A client knows some nodes' addresses and finds the leader by asking: a follower names the leader. Calls that may
//! be repeated are repeated within a deadline; an append is one of them, because its epoch and start make a second
//! arrival recognizable. A compare-and-swap is repeated only while it cannot have been applied.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use alluvium_logstore_api::client::filter::{Pieces, StreamFilter, StreamPiece};
use alluvium_logstore_api::client::{
    BranchStatus, EpochGrant, LogChunk, LogClient, LogError, MetadataChanges, MetadataClient, MetadataSnapshot,
    MetadataValue, StatusCaller, StreamLengths, SwapOutcome,
};
use alluvium_logstore_api::liveness::{Losses, Primary};
use alluvium_logstore_api::runs::witness_value;
use alluvium_proto::logstore as wire;
use alluvium_storage::{BranchId, Epoch, LogPosition, Lsn};
use alluvium_transport::secret::Secret;
use async_trait::async_trait;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::{BoxStream, StreamExt};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tonic::{Code, Status};

use super::attempts::Attempts;
use super::convert::{from_failure, from_position, from_replica, from_value, status_request, to_position};
use super::endpoints::{Endpoints, NodeClient};
use super::follow::follow;
use super::leader_search::LeaderSearch;
use super::seen::Seen;
use super::watch::watch;
use crate::stream::{Append, AppendStream, Queued, Writer};

/// The default time for which a call looks for a node that can answer it.
const DEFAULT_PATIENCE: Duration = Duration::from_secs(10);
const FIRST_PAUSE: Duration = Duration::from_millis(5);
const LAST_PAUSE: Duration = Duration::from_millis(200);
const LAST_WITNESS_PAUSE: Duration = Duration::from_millis(40);
const REPLACED: &str = "it does not answer, and another node leads";

/// How a log service is reached.
pub struct RemoteConfig {
    /// The addresses (`host:port`) of the log nodes. A subset of the nodes is enough.
    pub addresses: Vec<String>,
    /// How long a call looks for a node that can answer it.
    pub patience: Duration,
    /// The address of the log node on a writer's machine, or empty if there is none. That node becomes the leader if
    /// most writes come from its machine.
    pub near: String,
    /// The cluster's secret.
    pub secret: Secret,
    /// Whether the client rejects a log that lacks a position from an earlier response (see `history`). This is
    /// for processes that keep state derived from the log. Other clients continue with a restored log.
    pub detects_rollback: bool,
    /// The metadata key in which another client accepts a new run of Raft terms ([`witness_value`]). It is used by a
    /// writer that detects rollbacks. In a new run, appends are confirmed only after that acceptance, because the log
    /// may be an old copy that has everything this client has seen. Ordinary elections cause no wait.
    pub witness_key: Option<&'static str>,
}

impl RemoteConfig {
    /// The usual settings.
    pub fn new(addresses: Vec<String>) -> RemoteConfig {
        RemoteConfig {
            addresses,
            patience: DEFAULT_PATIENCE,
            near: String::new(),
            secret: Secret::default(),
            detects_rollback: false,
            witness_key: None,
        }
    }
}

/// A client of a log service over gRPC. Connects when first used and again after a failure.
pub struct RemoteLog {
    shared: Arc<Shared>,
}

struct Shared {
    endpoints: Arc<Endpoints>,
    search: LeaderSearch,
    /// Where the append stream's task runs.
    runtime: Handle,
    patience: Duration,
    witness_key: Option<&'static str>,
    next_request: AtomicU64,
    writer: Writer,
    appends: Mutex<Option<AppendStream>>,
    /// The start positions of the appends whose outcome is not yet known. An append that arrives before its predecessor
    /// waits for it.
    open_appends: Mutex<BTreeSet<(BranchId, Epoch, Lsn)>>,
}

/// May a call be repeated when its outcome is unknown?
#[derive(Clone, Copy, PartialEq, Eq)]
enum Repeat {
    Always,
    /// Retry only if a node has reported that it did nothing.
    IfRefused,
}

impl RemoteLog {
    /// A client of the service whose nodes listen at `addresses` (`host:port`; some of them are enough). To be called
    /// within a tokio runtime; does not wait for a connection.
    pub fn new(addresses: Vec<String>) -> Result<RemoteLog, LogError> {
        RemoteLog::open(RemoteConfig::new(addresses))
    }

    /// Creates a client with the given settings.
    pub fn open(config: RemoteConfig) -> Result<RemoteLog, LogError> {
        let RemoteConfig { addresses, patience, near, secret, detects_rollback, witness_key } = config;
        let seen = if detects_rollback { Seen::tracking() } else { Seen::default() };
        let shared = Shared {
            endpoints: Arc::new(Endpoints::new(addresses, secret.clone(), seen.clone())?),
            search: LeaderSearch::default(),
            runtime: Handle::current(),
            patience,
            witness_key,
            next_request: AtomicU64::new(1),
            writer: Writer { near, secret, seen },
            appends: Mutex::new(None),
            open_appends: Mutex::default(),
        };
        Ok(RemoteLog { shared: Arc::new(shared) })
    }

    /// Whether the node that answers encrypts its log. After any other call has succeeded, that is the cluster's leader.
    pub async fn is_encrypted(&self) -> Result<bool, LogError> {
        self.call(Repeat::Always, |mut client, seen| async move {
            match client.encryption(wire::EncryptionRequest {}).await {
                Ok(answer) => Ok((answer.into_inner().is_encrypted, None, seen)),
                // A release that lacks this call cannot encrypt.
                Err(status) if status.code() == Code::Unimplemented => Ok((false, None, seen)),
                Err(status) => Err(status),
            }
        })
        .await
    }

    /// Waits until a page server has verified, against the object store, the log that sent the responses so far. See
    /// [`RemoteConfig::witness_key`].
    async fn wait_for_witness(&self) -> Result<(), LogError> {
        let seen = &self.shared.endpoints.seen;
        let Some((key, _)) = self.shared.witness_key.zip(seen.unwitnessed()) else { return Ok(()) };
        let mut attempts = Attempts::new(self.shared.patience, FIRST_PAUSE, LAST_WITNESS_PAUSE);
        while let Some(position) = seen.unwitnessed() {
            if self.get(key).await?.is_some_and(|value| value.bytes == witness_value(position)) {
                seen.witnessed(position);
                break;
            }
            let reason = "the log was restarted, and no page server has accepted it yet".to_owned();
            attempts.pause(LogError::Unavailable { reason }).await?;
        }
        Ok(())
    }

    /// Subscribes to the whole log of a branch.
    async fn chunks(
        &self,
        branch: BranchId,
        from_lsn: Lsn,
        is_prompt: bool,
    ) -> Result<BoxStream<'static, Result<LogChunk, LogError>>, LogError> {
        let pieces =
            follow(self.shared.endpoints.clone(), branch, from_lsn, None, is_prompt, self.shared.patience).await?;
        let whole = |piece| match piece {
            StreamPiece::Whole(chunk) => Ok(chunk),
            StreamPiece::Filtered(_) => {
                Err(LogError::Invalid { reason: "incomplete response from a log node".to_owned() })
            }
        };
        Ok(pieces.map(move |piece| piece.and_then(whole)).boxed())
    }

    /// Makes a call until it has an answer.
    async fn call<T, F>(
        &self,
        repeat: Repeat,
        make: impl Fn(NodeClient, Option<wire::Position>) -> F,
    ) -> Result<T, LogError>
    where
        F: Future<Output = Result<(T, Option<wire::Failure>, Option<wire::Position>), Status>>,
    {
        let endpoints = &self.shared.endpoints;
        let mut attempts = Attempts::new(self.shared.patience, FIRST_PAUSE, LAST_PAUSE);
        loop {
            let (address, client) = endpoints.current();
            let seen = endpoints.seen.get();
            let answered = tokio::select! {
                biased;
                answered = tokio::time::timeout_at(attempts.deadline(), make(client, seen.map(to_position))) => answered,
                () = self.shared.search.replaced(endpoints, &address), if repeat == Repeat::Always => {
                    Ok(Err(Status::unavailable(REPLACED)))
                }
            };
            let error = match answered {
                Ok(Ok((answer, None, position))) => match endpoints.seen.accept(seen, position.map(from_position)) {
                    Err(error) if repeat == Repeat::Always => error,
                    accepted => return accepted.map(|()| answer),
                },
                Ok(Ok((_, Some(failure), _))) => match from_failure(failure) {
                    LogError::NotLeader { leader } => {
                        endpoints.move_on(&address, leader.as_deref());
                        LogError::Unavailable { reason: format!("{address} is not the leader") }
                    }
                    error @ LogError::Unavailable { .. } => {
                        endpoints.move_on(&address, None);
                        if repeat == Repeat::IfRefused {
                            return Err(error);
                        }
                        error
                    }
                    error => return Err(error),
                },
                Ok(Err(status)) if status.code() == Code::Unauthenticated => {
                    return Err(LogError::Invalid { reason: status.message().to_owned() });
                }
                Ok(Err(status)) => {
                    endpoints.move_on(&address, None);
                    let error = LogError::Unavailable { reason: format!("{address}: {}", status.message()) };
                    if repeat == Repeat::IfRefused {
                        return Err(error);
                    }
                    error
                }
                Err(_) => {
                    endpoints.move_on(&address, None);
                    return Err(LogError::Unavailable { reason: format!("{address} does not answer") });
                }
            };
            attempts.pause(error).await?;
        }
    }
}

impl Shared {
    /// Queues an append on the running stream to the node believed to lead, or on a new one.
    fn queue(&self, append: &Append) -> Queued {
        let address = self.endpoints.current_address();
        let mut current = self.appends.lock();
        let stream = match &*current {
            Some(stream) if stream.is_open() && stream.address() == address => stream,
            _ => current.insert(AppendStream::open(address, self.writer.clone(), &self.runtime)),
        };
        stream.queue(self.next_request.fetch_add(1, Ordering::Relaxed), append)
    }

    fn has_open_predecessor(&self, append: &Append) -> bool {
        let open = self.open_appends.lock();
        let first = (append.branch, append.epoch, Lsn::ZERO);
        open.range(first..(append.branch, append.epoch, append.start_lsn)).next().is_some()
    }

    /// Repeats an append until its outcome is known.
    async fn append(&self, append: Append, mut queued: Queued) -> Result<Lsn, LogError> {
        let group_end = append.start_lsn.advance(append.bytes.len() as u64);
        let mut attempts = Attempts::new(self.patience, FIRST_PAUSE, LAST_PAUSE);
        let mut may_be_in = false;
        loop {
            let address = queued.address();
            let answered = tokio::select! {
                biased;
                answered = tokio::time::timeout_at(attempts.deadline(), queued.outcome()) => answered,
                () = self.search.replaced(&self.endpoints, &address) => {
                    Ok(Err(LogError::Unavailable { reason: format!("{address}: {REPLACED}") }))
                }
            };
            let error = match answered {
                Ok(Ok(end_lsn)) => return Ok(end_lsn),
                // The epoch is checked before the position: it is still ours, so only this client can have written this.
                Ok(Err(LogError::Gap { end_lsn, .. })) if may_be_in && end_lsn >= group_end => return Ok(group_end),
                Ok(Err(error @ LogError::Gap { end_lsn, .. })) => {
                    if end_lsn >= append.start_lsn || !self.has_open_predecessor(&append) {
                        return Err(error);
                    }
                    error
                }
                Ok(Err(LogError::NotLeader { leader })) => {
                    self.endpoints.move_on(&address, leader.as_deref());
                    LogError::Unavailable { reason: format!("{address} is not the leader") }
                }
                Ok(Err(error @ LogError::Unavailable { .. })) => {
                    may_be_in = true;
                    self.endpoints.move_on(&address, None);
                    error
                }
                Ok(Err(error)) => return Err(error),
                Err(_) => {
                    self.endpoints.move_on(&address, None);
                    return Err(LogError::Unavailable { reason: format!("{address} does not answer") });
                }
            };
            attempts.pause(error).await?;
            queued = self.queue(&append);
        }
    }
}

#[async_trait]
impl LogClient for RemoteLog {
    // A grant whose answer was lost is never used: repeating the call only takes a higher epoch.
    async fn acquire_epoch(&self, branch: BranchId) -> Result<EpochGrant, LogError> {
        self.call(Repeat::Always, |mut client, seen| async move {
            let answer = client.acquire_epoch(wire::AcquireEpochRequest { branch: branch.0, seen }).await?.into_inner();
            Ok((
                EpochGrant { epoch: Epoch(answer.epoch), end_lsn: Lsn(answer.end_lsn) },
                answer.failure,
                answer.position,
            ))
        })
        .await
    }

    // Written out, so that requests are sent in the order of the calls, not of the first polls.
    fn append<'client, 'result>(
        &'client self,
        branch: BranchId,
        epoch: Epoch,
        start_lsn: Lsn,
        bytes: Bytes,
    ) -> BoxFuture<'result, Result<Lsn, LogError>>
    where
        'client: 'result,
        Self: 'result,
    {
        let append = Append { branch, epoch, start_lsn, bytes };
        let open = OpenAppend::new(self.shared.clone(), (branch, epoch, start_lsn));
        let queued = self.shared.queue(&append);
        Box::pin(async move {
            let outcome = open.shared.append(append, queued).await;
            // A gap confirms an append that the caller has sent again.
            if let Ok(_) | Err(LogError::Gap { .. }) = outcome {
                self.wait_for_witness().await?;
            }
            outcome
        })
    }

    async fn subscribe(
        &self,
        branch: BranchId,
        from_lsn: Lsn,
    ) -> Result<BoxStream<'static, Result<LogChunk, LogError>>, LogError> {
        self.chunks(branch, from_lsn, false).await
    }

    async fn subscribe_promptly(
        &self,
        branch: BranchId,
        from_lsn: Lsn,
    ) -> Result<BoxStream<'static, Result<LogChunk, LogError>>, LogError> {
        self.chunks(branch, from_lsn, true).await
    }

    async fn subscribe_filtered(
        &self,
        branch: BranchId,
        from_lsn: Lsn,
        filter: &StreamFilter,
    ) -> Result<Pieces, LogError> {
        let filter = Some(filter.clone());
        follow(self.shared.endpoints.clone(), branch, from_lsn, filter, false, self.shared.patience).await
    }

    async fn status(&self, branch: BranchId) -> Result<BranchStatus, LogError> {
        self.status_for(branch, &StatusCaller::Other).await
    }

    async fn status_for(&self, branch: BranchId, asker: &StatusCaller) -> Result<BranchStatus, LogError> {
        self.call(Repeat::Always, |mut client, seen| async move {
            let request = wire::StatusRequest { seen, ..status_request(branch, asker) };
            let answer = client.status(request).await?.into_inner();
            let status = BranchStatus {
                epoch: Epoch(answer.epoch),
                first_lsn: Lsn(answer.first_lsn),
                durable_lsn: Lsn(answer.durable_lsn),
                consumers: answer.consumers.into_iter().map(|one| (one.name, Lsn(one.durable_lsn))).collect(),
                writer_silence: Some(Duration::from_millis(answer.writer_silence_ms)),
                predecessor_silence: Duration::from_millis(answer.predecessor_silence_ms),
                replicas: answer.replicas.into_iter().map(from_replica).collect(),
                silent_nodes: answer.silent_nodes,
                full_nodes: answer.full_nodes,
                names_version: answer.names_version,
                archive_within: answer.archive_within_ms.map(Duration::from_millis),
            };
            Ok((status, answer.failure, answer.position))
        })
        .await
    }

    async fn report_consumer(&self, branch: BranchId, consumer: &str, durable_lsn: Lsn) -> Result<(), LogError> {
        self.call(Repeat::Always, |mut client, seen| async move {
            let consumer = consumer.to_owned();
            let durable_lsn = durable_lsn.0;
            let request = wire::ReportConsumerRequest { branch: branch.0, consumer, durable_lsn, seen };
            let answer = client.report_consumer(request).await?.into_inner();
            Ok(((), answer.failure, answer.position))
        })
        .await
    }

    async fn attach(&self, branch: BranchId, primary: Primary) {
        super::attach::attach(&self.shared.endpoints, branch, primary).await;
    }

    fn losses(&self, branch: BranchId) -> Losses {
        super::attach::losses(&self.shared.endpoints, branch)
    }

    async fn stream_lengths(&self) -> Result<StreamLengths, LogError> {
        self.call(Repeat::Always, |mut client, seen| async move {
            let answer = client.stream_lengths(wire::StreamLengthsRequest { seen }).await?.into_inner();
            Ok((
                answer.lengths.into_iter().map(|(branch, bytes)| (BranchId(branch), bytes)).collect(),
                answer.failure,
                answer.position,
            ))
        })
        .await
    }

    async fn drop_branch(&self, branch: BranchId) -> Result<(), LogError> {
        self.call(Repeat::Always, |mut client, seen| async move {
            let answer = client.drop_branch(wire::DropBranchRequest { branch: branch.0, seen }).await?.into_inner();
            Ok(((), answer.failure, answer.position))
        })
        .await
    }

    fn position(&self) -> Option<LogPosition> {
        self.shared.endpoints.seen.get()
    }

    async fn check_position(&self, position: LogPosition) -> Result<(), LogError> {
        self.call(Repeat::Always, |mut client, seen| async move {
            let request = wire::CheckPositionRequest { wanted: Some(to_position(position)), seen };
            let answer = client.check_position(request).await?.into_inner();
            Ok(((), answer.failure, answer.position))
        })
        .await
    }
}

#[async_trait]
impl MetadataClient for RemoteLog {
    async fn remote_time_us(&self) -> Result<Option<u64>, LogError> {
        self.call(Repeat::Always, |mut client, seen| async move {
            let answer = client.clock(wire::ClockRequest {}).await?.into_inner();
            Ok((Some(answer.time_us).filter(|time_us| *time_us > 0), answer.failure, seen))
        })
        .await
    }

    async fn get(&self, key: &str) -> Result<Option<MetadataValue>, LogError> {
        self.call(Repeat::Always, |mut client, seen| async move {
            let answer = client
                .list(wire::ListRequest { prefix: key.to_owned(), exact: true, seen, since: None })
                .await?
                .into_inner();
            Ok((answer.values.into_iter().next().map(|value| from_value(value).1), answer.failure, answer.position))
        })
        .await
    }

    async fn list(&self, prefix: &str) -> Result<Vec<(String, MetadataValue)>, LogError> {
        Ok(self.changes(prefix, None).await?.values)
    }

    async fn changes(&self, prefix: &str, since: Option<LogPosition>) -> Result<MetadataChanges, LogError> {
        self.call(Repeat::Always, |mut client, seen| async move {
            let request =
                wire::ListRequest { prefix: prefix.to_owned(), exact: false, seen, since: since.map(to_position) };
            let answer = client.list(request).await?.into_inner();
            let changes = MetadataChanges {
                cursor: answer.cursor.map(from_position),
                is_incremental: answer.is_incremental,
                values: answer.values.into_iter().map(from_value).collect(),
                removed: answer.removed,
            };
            Ok((changes, answer.failure, answer.position))
        })
        .await
    }

    async fn watch(&self, prefix: &str) -> Result<BoxStream<'static, Result<MetadataSnapshot, LogError>>, LogError> {
        Ok(watch(self.shared.endpoints.clone(), prefix.to_owned(), self.shared.patience))
    }

    async fn compare_and_swap(
        &self,
        key: &str,
        expected: Option<u64>,
        value: Option<Bytes>,
    ) -> Result<SwapOutcome, LogError> {
        self.call(Repeat::IfRefused, |mut client, seen| {
            let request = wire::CompareAndSwapRequest { key: key.to_owned(), expected, value: value.clone(), seen };
            async move {
                let answer = client.compare_and_swap(request).await?.into_inner();
                let outcome = if answer.swapped {
                    SwapOutcome::Swapped { version: answer.version }
                } else {
                    SwapOutcome::Conflict { current: answer.current.map(|value| from_value(value).1) }
                };
                Ok((outcome, answer.failure, answer.position))
            }
        })
        .await
    }
}

/// A guard that keeps an append in the set of unresolved appends until its future is dropped.
struct OpenAppend {
    shared: Arc<Shared>,
    position: (BranchId, Epoch, Lsn),
}

impl OpenAppend {
    fn new(shared: Arc<Shared>, position: (BranchId, Epoch, Lsn)) -> OpenAppend {
        shared.open_appends.lock().insert(position);
        OpenAppend { shared, position }
    }
}

impl Drop for OpenAppend {
    fn drop(&mut self) {
        self.shared.open_appends.lock().remove(&self.position);
    }
}
