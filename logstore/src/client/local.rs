//! The clients within the node's process: their requests go straight into the thread's queue.

use std::sync::{Arc, OnceLock, Weak};
use std::time::Instant;

use alluvium_logstore_api::archive::{ArchivedRange, archived_range, range_key};
use alluvium_logstore_api::client::{
    BranchStatus, EpochGrant, LogChunk, LogClient, LogError, MetadataChanges, MetadataClient, MetadataSnapshot,
    MetadataValue, StatusCaller, StreamLengths, SwapOutcome,
};
use alluvium_logstore_api::liveness::group::Group;
use alluvium_objects::ObjectStore;
use alluvium_storage::{BranchId, Epoch, LogPosition, Lsn};
use async_trait::async_trait;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::{BoxStream, StreamExt, unfold};
use metrics::Histogram;
use tokio::sync::{oneshot, watch};

use crate::archive::{ArchiveReader, ArchivedEnd, PeerCuts};
use crate::client::subscription::{subscribe, to_log_error};
use crate::history::MAX_RUNS;
use crate::liveness::leases::Leases;
use crate::liveness::participants::Participants;
use crate::liveness::standing::Verdict;
use crate::node::Read;
use crate::node::committed_tail::CommittedTail;
use crate::node::shared::SharedNode;
use crate::segment::SegmentSet;
use crate::state_machine::Outcome;
use crate::state_machine::command::Command;
use crate::store::{Inbox, PERMIT_BYTES, Request, gone};

/// The time after which the heartbeat of a primary stops waiting for the log's thread alone. It is short beside the read lease, and
/// long enough that an idle cluster sends no additional request.
const READ_IS_LATE_AFTER: std::time::Duration = std::time::Duration::from_millis(10);

/// A [`LogClient`] for a log node in the same process.
#[derive(Clone)]
pub(crate) struct LocalClient {
    pub(crate) inbox: Arc<Inbox>,
    /// The node, which the client may run on its own thread. Absent if the node is driven step by step.
    pub(crate) node: Weak<SharedNode>,
    pub(crate) committed_tail: Arc<CommittedTail>,
    pub(crate) segments: Arc<SegmentSet>,
    pub(crate) stopped: watch::Receiver<Option<LogError>>,
    pub(crate) append_seconds: Histogram,
    pub(crate) archive: Arc<OnceLock<ObjectStore>>,
    /// The longest lag that this node's archiver allows the recovery point, once it has started.
    pub(crate) archive_within: Arc<OnceLock<std::time::Duration>>,
    /// The end of the stored recovery point, until the log is known to have it.
    pub(crate) archived_end: Arc<parking_lot::Mutex<Option<ArchivedEnd>>>,
    /// The time that [`MetadataClient::remote_time_us`] reports. See [`crate::LogStore::hold_clock_at`].
    pub(crate) held_time_us: Arc<parking_lot::Mutex<Option<u64>>>,
    pub(crate) peer_cuts: Arc<PeerCuts>,
    pub(crate) participants: Arc<Participants>,
    pub(crate) leases: Arc<Leases>,
}

impl LocalClient {
    fn gone(&self) -> LogError {
        match &*self.stopped.borrow() {
            Some(LogError::Unavailable { reason }) => LogError::Unavailable { reason: reason.clone() },
            Some(reason) => LogError::Unavailable { reason: format!("the log node has stopped: {reason}") },
            None => gone(),
        }
    }

    /// Queues a command. If the queue has room, this happens immediately, which preserves the order of calls. Otherwise
    /// the command waits for room.
    pub(crate) fn propose(&self, command: Command, bytes: usize) -> BoxFuture<'_, Result<Outcome, LogError>> {
        // An oversize request is refused by the node; here it must only fit into the queue.
        let permits = ((bytes.min(self.inbox.queue_bytes)) / PERMIT_BYTES).max(1) as u32;
        let (reply, outcome) = oneshot::channel();
        let queued = match self.inbox.permits.clone().try_acquire_many_owned(permits) {
            Ok(permit) => {
                self.inbox.push(Request::Propose { command, reply, _permit: permit });
                None
            }
            Err(_) => Some((command, reply)),
        };
        Box::pin(async move {
            if let Some((command, reply)) = queued {
                let permit = self.inbox.permits.clone().acquire_many_owned(permits).await;
                let _permit = permit.map_err(|_| self.gone())?;
                self.inbox.push(Request::Propose { command, reply, _permit });
            }
            outcome.await.unwrap_or_else(|_| Err(self.gone()))
        })
    }

    pub(crate) async fn read<T>(
        &self,
        read: impl FnOnce(oneshot::Sender<Result<T, LogError>>) -> Read,
    ) -> Result<T, LogError> {
        let (reply, answer) = oneshot::channel();
        // The permit bounds how many reads wait.
        let permit = self.inbox.permits.acquire().await;
        let _permit = permit.map_err(|_| self.gone())?;
        self.inbox.push(Request::Read(read(reply)));
        answer.await.unwrap_or_else(|_| Err(self.gone()))
    }
}

/// Rollback detection for clients in other processes, as described in [`crate::history`].
impl LocalClient {
    /// The last command that this node has applied. It covers every answer that was given before the call.
    pub(crate) fn applied(&self) -> Option<LogPosition> {
        self.committed_tail.history().newest()
    }

    /// Whether this node has applied what a client has seen.
    pub(crate) fn has_applied(&self, seen: Option<LogPosition>) -> bool {
        seen.is_none_or(|seen| self.committed_tail.history().contains(seen))
    }

    /// Succeeds if this node has applied the position that a client has seen. Only the leader can distinguish a
    /// rollback from lag, after a linearizable read.
    pub(crate) async fn check_applied(&self, seen: Option<LogPosition>) -> Result<(), LogError> {
        let Some(position) = seen.filter(|_| !self.has_applied(seen)) else { return Ok(()) };
        self.read(|reply| Read::Get(String::new(), reply)).await?;
        if self.has_applied(seen) {
            return Ok(());
        }
        let index = position.index;
        let reason = match self.committed_tail.history().may_have_forgotten(position) {
            true => {
                format!(
                    "Raft entry {index} cannot be checked, because the log was restarted over {MAX_RUNS} times since"
                )
            }
            false => format!("it lacks the command that was committed as Raft entry {index}"),
        };
        Err(LogError::RolledBack { reason })
    }

    /// Returns the last applied position, for a message of a stream. A node that lags within the term of `seen` may
    /// still serve the stream, because it has a prefix of the client's history.
    pub(crate) async fn applied_beside(&self, seen: Option<LogPosition>) -> Result<Option<LogPosition>, LogError> {
        let applied = self.applied();
        if applied.zip(seen).is_some_and(|(applied, seen)| applied.term_id == seen.term_id) {
            return Ok(applied);
        }
        match self.check_applied(seen).await {
            Err(LogError::NotLeader { .. }) => {
                Err(LogError::Unavailable { reason: "this log node is lagging behind the leader".to_owned() })
            }
            checked => checked.map(|()| self.applied()),
        }
    }
}

/// Methods that the archive uses.
impl LocalClient {
    /// Sets the archive from which subscriptions read log that has been trimmed. Only the first call has an effect.
    pub(crate) fn set_archive(&self, archive: ObjectStore) {
        let _ = self.archive.set(archive);
    }

    /// The archived range of a branch, according to this node's applied state.
    pub(crate) async fn archived(&self, branch: BranchId) -> Result<Option<ArchivedRange>, LogError> {
        let prefix = range_key(branch);
        let found = self.read(|reply| Read::Snapshot(prefix, reply)).await?.values;
        archived_range(&found)
    }

    /// Returns the end of each branch's stream at the start of the active segment. All earlier log lies in complete
    /// segments.
    pub(crate) fn sealed(&self) -> Result<Vec<(BranchId, Lsn)>, LogError> {
        let Some(active) = self.segments.all().pop() else { return Ok(Vec::new()) };
        let head = self.segments.head(&active).map_err(|error| to_log_error(&error))?;
        Ok(head.ends().collect())
    }

    /// First LSN of a branch in this node's own log.
    pub(crate) fn first_lsn(&self, branch: BranchId) -> Lsn {
        self.committed_tail.first_lsn(branch)
    }

    /// A subscription to this node's own log alone.
    pub(crate) fn subscribe_to_log(
        &self,
        branch: BranchId,
        from_lsn: Lsn,
    ) -> Result<BoxStream<'static, Result<LogChunk, LogError>>, LogError> {
        subscribe(&self.committed_tail, &self.segments, None, branch, from_lsn)
    }
}

/// The two ways to answer a request for the status of a branch.
impl LocalClient {
    /// Returns the status by a linearizable read.
    async fn read_status(&self, branch: BranchId) -> Result<BranchStatus, LogError> {
        let mut status = self.read(|reply| Read::Status(branch, reply)).await?;
        if self.archive.get().is_some()
            && !Group::has_number(branch)
            && let Some(range) = self.archived(branch).await?
            && range.end >= status.first_lsn
        {
            status.first_lsn = status.first_lsn.min(range.begin);
        }
        Ok(status)
    }

    /// Answers the heartbeat of a primary if the linearizable read is late. It never resolves if only that read can answer.
    async fn confirm_epoch(&self, branch: BranchId, epoch: Epoch) -> Result<BranchStatus, LogError> {
        tokio::time::sleep(READ_IS_LATE_AFTER).await;
        match self.committed_tail.standing.confirm(branch, epoch).await {
            Verdict::Confirmed => {
                let durable_lsn = self.committed_tail.end_lsn(branch);
                Ok(BranchStatus { epoch, first_lsn: self.first_lsn(branch), durable_lsn, ..BranchStatus::default() })
            }
            Verdict::Deposed => Err(LogError::NotLeader { leader: None }),
            Verdict::Unknown => std::future::pending().await,
        }
    }
}

fn unexpected(outcome: &Outcome) -> LogError {
    LogError::Unavailable { reason: format!("unexpected result of a request to the log service: {outcome:?}") }
}

#[async_trait]
impl LogClient for LocalClient {
    async fn acquire_epoch(&self, branch: BranchId) -> Result<EpochGrant, LogError> {
        match self.propose(Command::AcquireEpoch { branch }, 0).await? {
            Outcome::Granted(grant) => Ok(grant),
            other => Err(unexpected(&other)),
        }
    }

    // Written out, because the request is queued when the call is made and not when its future is first polled:
    // pipelined appends must arrive in the order of the calls.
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
        #[expect(clippy::disallowed_methods, reason = "a duration for metrics")]
        let started = Instant::now();
        let length = bytes.len();
        let outcome = self.propose(Command::Append { branch, epoch, start_lsn, bytes }, length);
        Box::pin(async move {
            match outcome.await? {
                Outcome::Appended { end_lsn } => {
                    self.append_seconds.record(started.elapsed().as_secs_f64());
                    Ok(end_lsn)
                }
                other => Err(unexpected(&other)),
            }
        })
    }

    fn append_now(&self, branch: BranchId, epoch: Epoch, start_lsn: Lsn, bytes: &Bytes) -> bool {
        let Some(node) = self.node.upgrade().filter(|_| self.inbox.is_empty()) else { return false };
        let took = node.append(&Command::Append { branch, epoch, start_lsn, bytes: bytes.clone() });
        took.inspect(|took| self.append_seconds.record(took.as_secs_f64())).is_some()
    }

    async fn subscribe(
        &self,
        branch: BranchId,
        from_lsn: Lsn,
    ) -> Result<BoxStream<'static, Result<LogChunk, LogError>>, LogError> {
        let archive = self.archive.get().map(|store| ArchiveReader::new(store.clone(), self.clone(), branch));
        if let Some(archive) = &archive
            && from_lsn < self.committed_tail.first_lsn(branch)
        {
            archive.check(from_lsn).await?;
        }
        subscribe(&self.committed_tail, &self.segments, archive, branch, from_lsn)
    }

    async fn status(&self, branch: BranchId) -> Result<BranchStatus, LogError> {
        self.status_for(branch, &StatusCaller::Other).await
    }

    async fn status_for(&self, branch: BranchId, asker: &StatusCaller) -> Result<BranchStatus, LogError> {
        let arrived = tokio::time::Instant::now();
        self.leases.arrived(branch, asker);
        self.participants.arrived(branch, asker);
        let mut status = match asker {
            StatusCaller::Writer(epoch) if self.committed_tail.standing.has_source() => tokio::select! {
                biased;
                status = self.read_status(branch) => status,
                status = self.confirm_epoch(branch, *epoch) => status,
            },
            _ => self.read_status(branch).await,
        }?;
        let term_id = self.applied().map(|position| position.term_id);
        status.predecessor_silence = self.leases.predecessor_silence(branch, status.epoch, term_id);
        status.archive_within = self.archive_within.get().copied();
        self.participants.asked(branch, asker, arrived, &mut status);
        Ok(status)
    }

    async fn report_consumer(&self, branch: BranchId, consumer: &str, durable_lsn: Lsn) -> Result<(), LogError> {
        let consumer = consumer.to_owned();
        self.propose(Command::ReportConsumer { branch, consumer, durable_lsn }, 0).await.map(|_| ())
    }

    async fn stream_lengths(&self) -> Result<StreamLengths, LogError> {
        self.read(Read::Lengths).await
    }

    async fn drop_branch(&self, branch: BranchId) -> Result<(), LogError> {
        self.propose(Command::DropBranch { branch }, 0).await.map(|_| ())
    }
}

#[async_trait]
impl MetadataClient for LocalClient {
    async fn remote_time_us(&self) -> Result<Option<u64>, LogError> {
        Ok(*self.held_time_us.lock())
    }

    async fn get(&self, key: &str) -> Result<Option<MetadataValue>, LogError> {
        self.read(|reply| Read::Get(key.to_owned(), reply)).await
    }

    async fn list(&self, prefix: &str) -> Result<Vec<(String, MetadataValue)>, LogError> {
        self.read(|reply| Read::List(prefix.to_owned(), reply)).await
    }

    async fn changes(&self, prefix: &str, since: Option<LogPosition>) -> Result<MetadataChanges, LogError> {
        self.read(|reply| Read::Changes(prefix.to_owned(), since, reply)).await
    }

    async fn watch(&self, prefix: &str) -> Result<BoxStream<'static, Result<MetadataSnapshot, LogError>>, LogError> {
        let mut changes = self.committed_tail.watch_metadata(prefix);
        changes.mark_changed();
        let client = self.clone();
        let watching = Watching { client, changes, prefix: prefix.to_owned(), last: None, ended: false };
        let states = unfold(watching, |mut watching| async move {
            if watching.ended {
                return None;
            }
            let next = watching.next().await;
            watching.ended = next.is_err();
            Some((next, watching))
        });
        Ok(states.boxed())
    }

    async fn compare_and_swap(
        &self,
        key: &str,
        expected: Option<u64>,
        value: Option<Bytes>,
    ) -> Result<SwapOutcome, LogError> {
        let bytes = value.as_ref().map_or(0, Bytes::len);
        let command = Command::CompareAndSwap { key: key.to_owned(), expected, value };
        match self.propose(command, bytes).await? {
            Outcome::Swapped { version } => Ok(SwapOutcome::Swapped { version }),
            Outcome::Conflict { current } => Ok(SwapOutcome::Conflict { current }),
            other => Err(unexpected(&other)),
        }
    }
}

/// A watch within the process: reads the keys anew whenever any has changed.
struct Watching {
    client: LocalClient,
    changes: watch::Receiver<()>,
    prefix: String,
    last: Option<Vec<(String, MetadataValue)>>,
    ended: bool,
}

impl Watching {
    async fn next(&mut self) -> Result<MetadataSnapshot, LogError> {
        loop {
            let running = tokio::select! {
                changed = self.changes.changed() => changed.is_ok(),
                _ = self.client.stopped.wait_for(Option::is_some) => false,
            };
            if !running {
                return Err(self.client.gone());
            }
            let prefix = self.prefix.clone();
            let snapshot = self.client.read(|reply| Read::Snapshot(prefix, reply)).await?;
            if self.last.as_ref() != Some(&snapshot.values) {
                self.last = Some(snapshot.values.clone());
                return Ok(snapshot);
            }
        }
    }
}
