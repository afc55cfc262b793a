//! A log node with its thread: requests queue up while the disk is busy and are then written as one group.
//!
//! Nothing on the way of an append waits for a timer: the thread sleeps until a request arrives, writes everything that
//! has arrived by then, syncs once, and answers. The queue is bounded in bytes; a full one makes clients wait.
//!
//! The thread is a runtime of its own: it also reads and writes the connections on which appends and Raft's messages come
//! ([`crate::stream`]), so that none of them changes threads.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use alluvium_logstore_api::client::{LogClient, LogError, MetadataClient};
use alluvium_objects::ObjectStore;
use alluvium_storage::encryption::DataKeys;
use futures::FutureExt;
use metrics::histogram;
use parking_lot::Mutex;
use raft::eraftpb::{Entry, Message};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, oneshot};

use crate::archive::LogState;
use crate::client::local::LocalClient;
use crate::client::subscription::to_log_error;
use crate::cluster::identity::{MAX_NODE_ID, raft_id};
use crate::cluster::leader_placement::Writers;
use crate::cluster::members::{Member, Members};
use crate::cluster::transport::{NoPeers, Transport};
use crate::core::{CoreConfig, FetchRequest};
use crate::disk::Disk;
use crate::disk::encrypted::with_keys;
use crate::disk::local::LocalDisk;
use crate::disk::unsynced::UnsyncedDisk;
use crate::liveness::standing::Standing;
use crate::node::committed_tail::CommittedTail;
use crate::node::shared::{Running, SharedNode};
use crate::node::{ClusterView, Node, NodeConfig, Read, Reply, SyncRequest};
use crate::segment::{MIN_SEGMENT_BYTES, SegmentSet, Spare, StoreError, read_entries};
use crate::state_machine::command::Command;
use crate::stream::Connection;

/// Queue space is counted in units of this many bytes.
pub(crate) const PERMIT_BYTES: usize = 1024;
/// The size limit of the queue of peer messages. Senders wait when it is full.
const MESSAGE_QUEUE_BYTES: usize = 64 << 20;
/// The overhead charged for each message in addition to its entries.
const MESSAGE_OVERHEAD_BYTES: usize = 1024;
/// The size of the first segment of a new log, unless the configured size is smaller.
const FIRST_SEGMENT_BYTES: u64 = 1 << 20;
/// A write that takes this long is slow, whatever the disk.
const SLOW_WRITE_MS: u64 = 200;
/// The delay after which followers are sent the commit index if no append carries it. It is also the delay of appends
/// to followers that the quorum does not need.
const TELL_FOLLOWERS_AFTER: Duration = Duration::from_millis(5);
/// The factor by which the tick interval grows in an idle single-node cluster.
const TICKS_AT_REST: u32 = 5;
/// The interval between checks of the writers' locations, for leader placement.
const WRITERS_PAUSE: Duration = Duration::from_secs(2);
/// Limit of [`LogStore::resign`]: more than the election timeout, after which Raft gives a transfer up.
const RESIGN_WITHIN: Duration = Duration::from_secs(1);
/// The interval at which a resigning leader polls for the new leader.
const RESIGN_POLL: Duration = Duration::from_millis(5);
/// The upper limit of the setting `max_append_bytes`.
const MAX_APPEND_BYTES: usize = 32 << 20;
/// The maximum number of connections from writers and peers. Further connections are closed.
pub(crate) const MAX_CONNECTIONS: usize = if cfg!(test) { 32 } else { 1024 };
/// The maximum number of queued requests for old entries. Raft retries a request that does not fit.
const MAX_FETCHES: usize = 64;

/// Settings of a log node. Begin with [`LogStoreConfig::new`] and change what differs.
#[derive(Clone, Debug)]
pub struct LogStoreConfig {
    /// Directory of the segment files; made if it does not exist.
    pub data_dir: PathBuf,
    /// This node, 1 to 65535.
    pub node_id: u64,
    /// Members of the cluster when it is begun, this node included; none for a node that begins or joins a cluster
    /// together with others (see [`crate::cluster`]). Ignored once the log exists.
    pub peers: Vec<u64>,
    /// The random number that makes this node's Raft ID unique if it starts with an empty directory. The caller
    /// generates it. It is zero if the members are listed in `peers`.
    pub incarnation: u64,
    /// The seed of election timeouts and of the ids of terms (see `history`): drawn at random for each start of each node.
    pub election_seed: u64,
    /// Size of a segment file. At least 16 KiB. The first segments of a log may be smaller.
    pub segment_bytes: u64,
    /// A checkpoint is written this often; a start reads about this much.
    pub checkpoint_every_bytes: u64,
    /// Longest append. At most a quarter of a segment, and 32 MiB: a record and a frame hold 64 MiB.
    pub max_append_bytes: usize,
    /// The size limit of the requests that are queued or being written. Clients wait when it is reached.
    pub queue_bytes: usize,
    /// Recent log kept in memory for subscribers.
    pub recent_bytes: usize,
    /// Never trim, so that a test can read everything again.
    pub retain_all: bool,
    /// The minimum amount of log that trimming keeps.
    pub retention_bytes: u64,
    /// Appends are refused while the segments are larger than this: the log's part of the disk.
    pub budget_bytes: u64,
    /// Length of a Raft tick in milliseconds.
    pub tick_ms: u64,
    /// Ticks without a leader before an election.
    pub election_ticks: usize,
    /// Ticks between heartbeats.
    pub heartbeat_ticks: usize,
    /// The keys of an encrypted log. A log is encrypted from its beginning, or never.
    pub keys: Option<DataKeys>,
}

impl LogStoreConfig {
    /// Returns the configuration of a single-node cluster in `data_dir`.
    pub fn new(data_dir: impl Into<PathBuf>) -> Self {
        LogStoreConfig {
            data_dir: data_dir.into(),
            node_id: 1,
            peers: vec![1],
            incarnation: 0,
            election_seed: 1,
            segment_bytes: 64 << 20,
            checkpoint_every_bytes: 8 << 20,
            max_append_bytes: 8 << 20,
            queue_bytes: 64 << 20,
            recent_bytes: 32 << 20,
            retain_all: false,
            retention_bytes: 0,
            budget_bytes: u64::MAX,
            tick_ms: 50,
            election_ticks: 14,
            heartbeat_ticks: 3,
            keys: None,
        }
    }

    fn check(&self) -> Result<(), OpenError> {
        let invalid = |reason: &str| Err(OpenError::Config { reason: reason.to_owned() });
        if self.node_id == 0 || self.node_id > MAX_NODE_ID {
            return invalid("node_id must be 1 to 65535");
        }
        if !self.peers.is_empty() && (self.incarnation != 0 || !self.peers.contains(&self.node_id)) {
            return invalid("with peers, node_id must be one of them and incarnation must be 0");
        }
        if self.segment_bytes < MIN_SEGMENT_BYTES || !self.segment_bytes.is_multiple_of(4096) {
            return invalid("segment_bytes must be at least 16 KiB and a multiple of 4096");
        }
        if self.max_append_bytes == 0 || self.max_append_bytes as u64 > self.segment_bytes / 4 {
            return invalid("max_append_bytes must be at most a quarter of segment_bytes");
        }
        if self.max_append_bytes > MAX_APPEND_BYTES {
            return invalid("max_append_bytes must be at most 32 MiB");
        }
        if self.queue_bytes < self.max_append_bytes + PERMIT_BYTES || self.queue_bytes > 1 << 40 {
            return invalid("queue_bytes must hold at least one append");
        }
        if self.budget_bytes < 3 * self.segment_bytes {
            return invalid("budget_bytes must hold at least three segments");
        }
        if self.keys.as_ref().is_some_and(|keys| keys.count() == 0) {
            return invalid("the key ring must have been read");
        }
        if self.tick_ms == 0 || self.heartbeat_ticks == 0 || self.election_ticks <= self.heartbeat_ticks {
            return invalid("election_ticks must exceed heartbeat_ticks, and neither may be zero");
        }
        Ok(())
    }

    fn node(&self) -> NodeConfig {
        NodeConfig {
            core: CoreConfig {
                node_id: raft_id(self.node_id, self.incarnation),
                election_ticks: self.election_ticks,
                heartbeat_ticks: self.heartbeat_ticks,
                max_message_bytes: 1 << 20,
                max_inflight_messages: 256,
                max_uncommitted_bytes: (2 * self.queue_bytes as u64).max(4 << 20),
                max_committed_bytes_per_ready: 16 << 20,
                election_seed: self.election_seed,
            },
            voters: self.peers.clone(),
            segment_bytes: self.segment_bytes,
            checkpoint_every_bytes: self.checkpoint_every_bytes,
            max_append_bytes: self.max_append_bytes,
            recent_bytes: self.recent_bytes,
            retain_all: self.retain_all,
            retention_bytes: self.retention_bytes,
            budget_bytes: self.budget_bytes,
            slow_write_ms: SLOW_WRITE_MS,
        }
    }
}

/// Why the log did not open.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The settings are invalid and must be changed.
    #[error("invalid log node settings: {reason}")]
    Config {
        /// The rule that is broken.
        reason: String,
    },
    /// Another process is using the directory. Stop that process, or choose another directory.
    #[error("WAL directory {directory} is in use by another process")]
    InUse { directory: PathBuf },
    /// The directory cannot be used.
    #[error("cannot use WAL directory {directory}: {source}")]
    Directory { directory: PathBuf, source: std::io::Error },
    /// The files cannot be used.
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// A request to the log's thread.
pub(crate) enum Request {
    Propose {
        command: Command,
        reply: Reply,
        _permit: OwnedSemaphorePermit,
    },
    Read(Read),
    Message(Box<Message>, OwnedSemaphorePermit),
    Unreachable(u64),
    Fetched(FetchRequest, Result<Vec<Entry>, StoreError>),
    /// A sync has ended, after so many microseconds.
    Synced(SyncRequest, std::io::Result<()>, u64),
    Bootstrap(Members, Option<Box<LogState>>, oneshot::Sender<bool>),
    /// Requests a leadership transfer. The reply says whether the transfer has begun.
    HandOver(oneshot::Sender<bool>),
    /// A follower asks the leader for the leadership.
    TakeOver,
    /// A connection for the log's thread to serve.
    Connection(Connection),
    Shutdown,
}

/// The queue of requests from clients to the log's thread.
pub(crate) struct Inbox {
    queue: Mutex<Queue>,
    arrived: Notify,
    pub(crate) permits: Arc<Semaphore>,
    message_permits: Arc<Semaphore>,
    pub(crate) queue_bytes: usize,
}

#[derive(Default)]
struct Queue {
    requests: VecDeque<Request>,
    /// Whether the queue is closed. New requests are then dropped, from which clients learn that the node has stopped.
    closed: bool,
}

impl Inbox {
    pub(crate) fn new(queue_bytes: usize) -> Inbox {
        Inbox {
            queue: Mutex::default(),
            arrived: Notify::new(),
            permits: Arc::new(Semaphore::new(queue_bytes / PERMIT_BYTES)),
            message_permits: Arc::new(Semaphore::new(MESSAGE_QUEUE_BYTES / PERMIT_BYTES)),
            queue_bytes,
        }
    }

    pub(crate) fn push(&self, request: Request) {
        let mut queue = self.queue.lock();
        if !queue.closed {
            queue.requests.push_back(request);
            drop(queue);
            self.arrived.notify_one();
        }
    }

    pub(crate) fn close(&self) {
        self.permits.close();
        self.message_permits.close();
        let mut queue = self.queue.lock();
        queue.closed = true;
        queue.requests.clear();
    }

    /// Takes a message from a peer; waits while too much is waiting already.
    pub(crate) async fn deliver(&self, message: Message) {
        let entries: usize = message.entries.iter().map(|entry| entry.data.len() + entry.context.len()).sum();
        let bytes = MESSAGE_OVERHEAD_BYTES + entries + message.get_snapshot().data.len();
        let permits = (bytes.min(MESSAGE_QUEUE_BYTES) / PERMIT_BYTES) as u32;
        if let Ok(permit) = self.message_permits.clone().acquire_many_owned(permits).await {
            self.push(Request::Message(Box::new(message), permit));
        }
    }

    /// Resolves when something has been pushed since the last time.
    pub(crate) async fn arrived(&self) {
        self.arrived.notified().await;
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.queue.lock().requests.is_empty()
    }

    /// Removes and returns all queued requests.
    pub(crate) fn take_all(&self) -> VecDeque<Request> {
        std::mem::take(&mut self.queue.lock().requests)
    }

    /// Waits for requests until `deadline`, and takes what one group may hold.
    async fn take(&self, deadline: Instant, limit_bytes: u64) -> Vec<Request> {
        while self.queue.lock().requests.is_empty() {
            if tokio::time::timeout_at(deadline.into(), self.arrived.notified()).await.is_err() {
                break;
            }
        }
        let mut queue = self.queue.lock();
        let mut taken = Vec::new();
        let mut bytes = 0;
        while let Some(request) = queue.requests.front() {
            bytes += match request {
                Request::Propose { command: Command::Append { bytes, .. }, .. } => bytes.len() as u64 + 256,
                Request::Propose { command: Command::CompareAndSwap { value: Some(value), .. }, .. } => {
                    value.len() as u64 + 2048
                }
                Request::Message(message, _) => {
                    2048 + message.entries.iter().map(|entry| entry.data.len() as u64 + 256).sum::<u64>()
                }
                _ => 2048,
            };
            if bytes > limit_bytes && !taken.is_empty() {
                break;
            }
            taken.extend(queue.requests.pop_front());
        }
        taken
    }
}

/// A running log node. Dropping it shuts the node down gracefully.
pub struct LogStore {
    inbox: Arc<Inbox>,
    committed_tail: Arc<CommittedTail>,
    segments: Arc<SegmentSet>,
    spare: Arc<Spare>,
    disk: Arc<dyn Disk>,
    threads: Mutex<Vec<JoinHandle<()>>>,
    client: Arc<LocalClient>,
    writers: Arc<Writers>,
    raft_id: u64,
}

impl LogStore {
    /// Opens (or begins) the log of a cluster of one, or of a node whose peers are reached otherwise.
    pub fn open(config: LogStoreConfig) -> Result<LogStore, OpenError> {
        Self::open_with_transport(config, Box::new(NoPeers))
    }

    /// Begins a single-node log that is never synced, in an empty directory. See [`UnsyncedDisk`].
    pub fn begin_unsynced(config: LogStoreConfig) -> Result<LogStore, OpenError> {
        let disk = UnsyncedDisk::new(&config.data_dir).map_err(|source| directory_error(&config, source))?;
        Self::open_on(config, Arc::new(disk), Box::new(NoPeers))
    }

    /// Opens a member of a cluster.
    pub fn open_with_transport(config: LogStoreConfig, transport: Box<dyn Transport>) -> Result<LogStore, OpenError> {
        config.check()?;
        let disk = LocalDisk::open(&config.data_dir).map_err(|source| match source.kind() {
            std::io::ErrorKind::WouldBlock => OpenError::InUse { directory: config.data_dir.clone() },
            _ => OpenError::Directory { directory: config.data_dir.clone(), source },
        })?;
        Self::open_on(config, Arc::new(disk), transport)
    }

    /// Opens a member on any disk.
    pub fn open_on(
        config: LogStoreConfig,
        disk: Arc<dyn Disk>,
        mut transport: Box<dyn Transport>,
    ) -> Result<LogStore, OpenError> {
        config.check()?;
        let disk = with_keys(disk, config.keys.clone());
        // Only encryption keeps users from choosing the old contents of a recycled file.
        let recycles = config.keys.is_some();
        let spare = Spare::growing(disk.clone(), FIRST_SEGMENT_BYTES, config.segment_bytes, true, recycles);
        let maker = {
            let spare = spare.clone();
            spawn("log-segments", move || spare.serve()).map_err(|source| directory_error(&config, source))?
        };
        let opened = Node::open(config.node(), disk.clone(), spare.clone(), &mut *transport);
        let mut node = match opened {
            Ok(node) => node,
            Err(error) => {
                spare.close();
                let _ = maker.join();
                return Err(error.into());
            }
        };
        let committed_tail = node.committed_tail().clone();
        let segments = node.segments().clone();
        let inbox = Arc::new(Inbox::new(config.queue_bytes));
        let tick = Duration::from_millis(config.tick_ms);
        let raft_id = node.raft_id();
        // Old entries are read beside the writing thread: a follower that has fallen behind slows no other.
        let (fetches, to_fetch) = std::sync::mpsc::sync_channel::<FetchRequest>(MAX_FETCHES);
        node.set_reader(fetches);
        let reader = {
            let inbox = inbox.clone();
            let segments = segments.clone();
            let read = move || {
                for request in to_fetch {
                    let entries = read_entries(&segments, request.low, request.high, request.max_bytes);
                    inbox.push(Request::Fetched(request, entries));
                }
            };
            spawn("log-reader", read).map_err(|source| directory_error(&config, source))?
        };
        let writers = Arc::<Writers>::default();
        // A disk that is slow delays what waits for it, and nothing else.
        let (syncs, to_sync) = std::sync::mpsc::sync_channel::<SyncRequest>(1);
        node.set_syncer(syncs);
        let syncer = {
            let inbox = inbox.clone();
            spawn("log-syncer", move || sync_until_closed(&to_sync, &inbox))
                .map_err(|source| directory_error(&config, source))?
        };
        let shared = Arc::<SharedNode>::default();
        let client = Arc::new(LocalClient {
            node: Arc::downgrade(&shared),
            inbox: inbox.clone(),
            committed_tail: committed_tail.clone(),
            segments: segments.clone(),
            stopped: committed_tail.stopped(),
            append_seconds: histogram!("alluvium_log_append_seconds", "node" => config.node_id.to_string()),
            archive: Arc::default(),
            archive_within: Arc::default(),
            archived_end: Arc::default(),
            held_time_us: Arc::default(),
            peer_cuts: Arc::default(),
            participants: Arc::default(),
            leases: Arc::default(),
        });
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|source| directory_error(&config, source))?;
        let thread = {
            let writers = writers.clone();
            let client = client.clone();
            let serving = Serving { node, shared, inbox: inbox.clone(), transport, client, writers, tick };
            spawn("log-writer", move || runtime.block_on(serving.run()))
                .map_err(|source| directory_error(&config, source))?
        };
        let threads = Mutex::new(vec![thread, maker, reader, syncer]);
        Ok(LogStore { inbox, committed_tail, segments, spare, disk, threads, client, writers, raft_id })
    }

    /// A client in this process.
    pub fn client(&self) -> Arc<dyn LogClient> {
        self.local_client()
    }

    /// The metadata map of this cluster.
    pub fn metadata(&self) -> Arc<dyn MetadataClient> {
        self.local_client()
    }

    /// Gives all clients a second clock, which stands at a time in microseconds since 1970 UTC. Nothing that is due
    /// later is then deleted for its age. `None` removes that clock.
    pub fn hold_clock_at(&self, time_us: Option<u64>) {
        *self.local_client().held_time_us.lock() = time_us;
    }

    pub(crate) fn is_encrypted(&self) -> bool {
        self.disk.keys().is_some()
    }

    pub(crate) fn standing(&self) -> &Standing {
        &self.committed_tail.standing
    }

    pub(crate) fn local_client(&self) -> Arc<LocalClient> {
        self.client.clone()
    }

    /// Sets the archive from which subscriptions read log that has been trimmed. Only the first call has an effect.
    pub fn set_archive(&self, archive: ObjectStore) {
        self.client.set_archive(archive);
    }

    /// Returns this node's write volume by the location of the writers.
    pub fn writers(&self) -> &Arc<Writers> {
        &self.writers
    }

    /// This node's ID in Raft: its number and incarnation.
    pub fn raft_id(&self) -> u64 {
        self.raft_id
    }

    /// Returns a function that passes connections to the log's thread, or drops them once that thread has ended.
    pub(crate) fn adopter(&self) -> impl Fn(Connection) + Clone + Send + Sync + 'static {
        let inbox = self.inbox.clone();
        move |connection| inbox.push(Request::Connection(connection))
    }

    /// This node's local view of its cluster.
    pub async fn view(&self) -> Result<ClusterView, LogError> {
        self.local_client().read(Read::View).await
    }

    /// Bootstraps a cluster with these members, if this node is still blank. All members must have reported that they
    /// are blank. The cluster continues from `restored`, if given.
    pub async fn bootstrap(&self, members: Members, restored: Option<LogState>) -> Result<bool, LogError> {
        let (reply, begun) = oneshot::channel();
        self.inbox.push(Request::Bootstrap(members, restored.map(Box::new), reply));
        begun.await.map_err(|_| gone())
    }

    /// Adds a node to the cluster or changes what is known of it, if its incarnation is `expected`. The leader then
    /// brings Raft's membership into line.
    pub async fn set_member(&self, node_id: u64, expected: Option<u64>, member: Member) -> Result<(), LogError> {
        self.local_client().propose(Command::SetMember { node_id, expected, member }, 0).await.map(|_| ())
    }

    /// Removes a node from the cluster.
    pub async fn remove_member(&self, node_id: u64) -> Result<(), LogError> {
        self.local_client().propose(Command::RemoveMember { node_id }, 0).await.map(|_| ())
    }

    /// Transfers leadership before a planned stop, and waits up to a second for the new leader. Returns at once unless this node
    /// leads and a follower is up to date. Without it the followers hold an election, and a split vote stops commits for seconds.
    pub async fn resign(&self) {
        let (reply, begun) = oneshot::channel();
        self.inbox.push(Request::HandOver(reply));
        let replaced = async {
            if begun.await != Ok(true) {
                return;
            }
            // Not only until it has stepped down: the successor may need its vote.
            while self.view().await.is_ok_and(|view| view.is_leader || view.leader.is_none()) {
                tokio::time::sleep(RESIGN_POLL).await;
            }
        };
        if tokio::time::timeout(RESIGN_WITHIN, replaced).await.is_err() {
            tracing::warn!("shutting down although no other log node has taken over as the leader");
        }
    }

    /// Reports that the transport could not reach `peer`.
    pub fn report_unreachable(&self, peer: u64) {
        self.inbox.push(Request::Unreachable(peer));
    }

    /// Resolves when the node has stopped, with the reason. After a failure of the disk the process should end: the
    /// node does not come back.
    pub async fn stopped(&self) -> LogError {
        let mut stopped = self.committed_tail.stopped();
        match stopped.wait_for(Option::is_some).await {
            Ok(reason) => reason.clone().unwrap_or_else(gone),
            Err(_) => gone(),
        }
    }

    /// Bytes of all segment files.
    pub fn disk_bytes(&self) -> u64 {
        self.segments.total_bytes()
    }

    /// Shuts the node down gracefully. Acknowledged writes are already on disk, and waiting requests fail as
    /// unavailable.
    pub fn shutdown(&self) {
        self.inbox.push(Request::Shutdown);
        self.spare.close();
        for thread in self.threads.lock().drain(..) {
            // The thread's panic has been reported where it happened.
            let _ = thread.join();
        }
        // Clients and subscriptions may outlive the store; the directory is free all the same.
        self.disk.close();
    }
}

impl Drop for LogStore {
    fn drop(&mut self) {
        self.shutdown();
    }
}

#[expect(clippy::disallowed_methods, reason = "the store joins its threads when it stops")]
fn spawn(name: &str, run: impl FnOnce() + Send + 'static) -> std::io::Result<JoinHandle<()>> {
    std::thread::Builder::new().name(name.to_owned()).spawn(run)
}

fn directory_error(config: &LogStoreConfig, source: std::io::Error) -> OpenError {
    OpenError::Directory { directory: config.data_dir.clone(), source }
}

pub(crate) fn gone() -> LogError {
    LogError::Unavailable { reason: "the log node has stopped".into() }
}

/// Publishes that the node is gone, also when its thread panics.
struct StopGuard<'a> {
    inbox: &'a Inbox,
    committed_tail: Arc<CommittedTail>,
    reason: LogError,
}

impl Drop for StopGuard<'_> {
    fn drop(&mut self) {
        self.committed_tail.stop(self.reason.clone());
        self.inbox.close();
    }
}

/// The thread that syncs.
#[expect(clippy::disallowed_methods, reason = "how long a sync takes tells a slow disk")]
fn sync_until_closed(to_sync: &std::sync::mpsc::Receiver<SyncRequest>, inbox: &Inbox) {
    for request in to_sync {
        let started = Instant::now();
        let outcome = request.unsynced.sync();
        inbox.push(Request::Synced(request, outcome, started.elapsed().as_micros() as u64));
    }
}

/// The state of the log's thread.
struct Serving {
    node: Node,
    /// Holds the node while the thread waits for requests.
    shared: Arc<SharedNode>,
    inbox: Arc<Inbox>,
    transport: Box<dyn Transport>,
    client: Arc<LocalClient>,
    writers: Arc<Writers>,
    tick: Duration,
}

impl Serving {
    /// Serves requests until the node stops. It runs as a task on the same thread as the connections, so that they can
    /// queue requests without a system call.
    async fn run(self) {
        if let Err(error) = tokio::spawn(self.serve()).await
            && let Ok(panic) = error.try_into_panic()
        {
            std::panic::resume_unwind(panic);
        }
    }

    #[expect(clippy::disallowed_methods, reason = "the thread is what gives the node its ticks")]
    async fn serve(self) {
        let Serving { node, shared, inbox, mut transport, client, writers, tick } = self;
        let mut guard = StopGuard { inbox: &inbox, committed_tail: node.committed_tail().clone(), reason: gone() };
        transport.start(&tokio::runtime::Handle::current());
        let mut next_tick = Instant::now() + tick;
        let mut next_look = next_tick;
        let mut tell_at = None;
        let connections = Arc::new(Semaphore::new(MAX_CONNECTIONS));
        let mut limit_bytes = node.batch_limit_bytes();
        *shared.0.lock() = Some(Box::new(Running { node, transport, failure: None }));
        loop {
            let until = tell_at.map_or(next_tick, |tell_at| next_tick.min(tell_at));
            let mut requests = inbox.take(until, limit_bytes).await;
            for request in requests.extract_if(.., |request| matches!(request, Request::Connection(_))) {
                if let (Request::Connection(connection), Ok(permit)) =
                    (request, connections.clone().try_acquire_owned())
                {
                    let served = connection.serve(client.clone(), writers.clone());
                    tokio::spawn(served.map(|()| drop(permit)));
                }
            }
            let mut slot = shared.0.lock();
            let Some(mut running) = slot.take() else { return };
            let Running { node, transport, failure } = &mut *running;
            if tell_at.take_if(|tell_at| Instant::now() >= *tell_at).is_some() {
                node.tell_followers(!requests.is_empty());
            }
            let served = match failure.take() {
                Some(error) => Err(error),
                None => serve_batch(node, requests, &mut **transport, &mut next_tick, tick),
            };
            match served {
                Ok(true) if node.owes_followers() => {
                    tell_at = tell_at.or_else(|| Some(Instant::now() + TELL_FOLLOWERS_AFTER));
                }
                Ok(true) => tell_at = None,
                Ok(false) => {
                    guard.reason = LogError::Unavailable { reason: "the log node was shut down".into() };
                    if let Err(error) = node.close() {
                        tracing::error!(%error, "cannot close the WAL cleanly");
                    }
                    return;
                }
                Err(error) => {
                    tracing::error!(%error, "the log node is stopping");
                    guard.reason = to_log_error(&error);
                    let unknown = LogError::Unavailable { reason: format!("the log node has stopped: {error}") };
                    node.fail_pending(&unknown);
                    return;
                }
            }
            if next_tick >= next_look {
                next_look = next_tick + WRITERS_PAUSE;
                if let Some(near) = writers.majority() {
                    node.lead_near(&near);
                }
            }
            limit_bytes = node.batch_limit_bytes();
            *slot = Some(running);
        }
    }
}

/// Processes one batch: accepts the requests, ticks, writes and responds. Returns false if the node must shut down.
fn serve_batch(
    node: &mut Node,
    mut requests: Vec<Request>,
    transport: &mut dyn Transport,
    next_tick: &mut Instant,
    tick: Duration,
) -> Result<bool, StoreError> {
    // Pipelined appends may have been queued by several tasks; in order of their position each finds its predecessor.
    requests.sort_by_key(|request| match request {
        Request::Propose { command: Command::Append { branch, epoch, start_lsn, .. }, .. } => {
            (1, branch.0, epoch.0, start_lsn.0)
        }
        Request::Shutdown => (2, 0, 0, 0),
        _ => (0, 0, 0, 0),
    });
    let mut running = true;
    let mut permits = Vec::new();
    for request in requests {
        match request {
            Request::Propose { command, reply, _permit } => {
                node.propose(&command, reply);
                permits.push(_permit);
            }
            Request::Read(read) => node.read(read),
            Request::Message(message, permit) => {
                node.step(*message);
                permits.push(permit);
            }
            Request::Fetched(request, entries) => node.fetched(request, entries)?,
            Request::Synced(request, outcome, us) => {
                node.synced(&request, outcome, us, transport)?;
            }
            Request::Bootstrap(members, restored, reply) => {
                let _ = reply.send(node.bootstrap_from(members, restored.map(|state| *state), transport)?);
            }
            Request::HandOver(reply) => {
                let _ = reply.send(node.resign());
            }
            Request::TakeOver => node.take_over(),
            Request::Unreachable(peer) => node.report_unreachable(peer),
            Request::Connection(_) => unreachable!("taken out before"),
            Request::Shutdown => running = false,
        }
    }
    #[expect(clippy::disallowed_methods, reason = "the thread is what gives the node its ticks")]
    let now = Instant::now();
    if now >= *next_tick {
        node.tick()?;
        // Ticks missed during a long write are not made up for: they would look like a dead leader.
        *next_tick = now + if node.is_at_rest() { tick * TICKS_AT_REST } else { tick };
    }
    let syncs = node.syncs();
    node.run(transport)?;
    if node.syncs() > syncs {
        node.synced_in(now.elapsed().as_micros() as u64);
    }
    Ok(running)
}
