//! Raft's messages to the other nodes: one connection and one bounded buffer for each of them.
//!
//! A message is written by the thread that has it to send; a task only connects, and writes what the socket did not take. A
//! buffer that is full drops what comes: Raft repeats it. A peer that cannot be reached is tried again with growing
//! pauses, and Raft is told, so that it probes instead of streaming into the void.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use alluvium_objects::KeyRing;
use alluvium_proto::logstore as wire;
use alluvium_storage::encryption::{Fingerprint, MasterKeys};
use alluvium_transport::frames::{
    CONNECT_TIMEOUT, HELLO_TIMEOUT, MAX_HELLO_BYTES, decode, open, put_frame, put_message,
};
use alluvium_transport::secret::Secret;
use alluvium_transport::tls::{ReadHalf, TierStream, WriteHalf};
use alluvium_transport::versions::{Parties, Versions};
use metrics::{Counter, counter};
use parking_lot::Mutex;
use protobuf::Message as _;
use raft::eraftpb::Message;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::task::JoinHandle;

use super::PREFACE;
use super::frame::{FrameReader, Kind};
use super::handshake_error::HandshakeError;
use super::send_buffer::SendBuffer;
use super::versions::{CLIENT_AND_NODE, CLIENT_VERSIONS, PEER_VERSIONS};
use crate::cluster::identity::node_id;
use crate::cluster::join::PeerError;
use crate::cluster::members::Members;
use crate::cluster::transport::Transport;

/// The size of a peer's send queue at which no more messages are added.
const QUEUE_BYTES: usize = 64 << 20;
/// The name of the peer protocol in error messages.
const PEER_PROTOCOL: &str = "protocol between log nodes";
const FIRST_PAUSE: Duration = Duration::from_millis(20);
const LAST_PAUSE: Duration = Duration::from_secs(1);

/// A callback that receives the Raft id of an unreachable peer.
pub type Unreachable = Arc<dyn Fn(u64) + Send + Sync>;

/// This node's identity, as presented to peers.
#[derive(Clone, Debug)]
pub struct Credentials {
    /// Name of the cluster.
    pub cluster: String,
    /// The cluster's secret.
    pub token: Secret,
    /// This node's number; zero for an operator.
    pub node_id: u64,
    /// The keys of an encrypted log. Nodes with and without keys refuse each other, so entries never reach a disk in plain text.
    pub keys: Option<NodeKeys>,
}

/// The keys of a node whose log is encrypted.
#[derive(Clone, Debug)]
pub struct NodeKeys {
    /// The key ring that is stored next to the node's log. It has already been read.
    pub ring: Arc<KeyRing>,
    /// The keys that the ring was opened with.
    pub masters: MasterKeys,
}

impl Credentials {
    pub(crate) fn introduction(&self) -> wire::Introduction {
        wire::Introduction {
            cluster: self.cluster.clone(),
            token: self.token.text().to_string(),
            node_id: self.node_id,
            version: PEER_VERSIONS.newest,
            lowest_version: PEER_VERSIONS.lowest,
            is_encrypted: self.keys.is_some(),
            has_fixed_cuts: true,
        }
    }

    /// The fingerprint of the master key that wraps this node's ring.
    pub(crate) fn master_key(&self) -> Option<u64> {
        Some(self.keys.as_ref()?.ring.status()?.master.0)
    }

    /// Checks that this node has the [`Credentials::master_key`] of a peer. This is required only of a blank node. A
    /// member has already opened its own ring, and may be one rotation behind.
    pub(crate) fn check_master_key(&self, of_peer: Option<u64>) -> Result<(), PeerError> {
        match self.keys.as_ref().zip(of_peer.map(Fingerprint)) {
            Some((own, needed)) if !own.masters.fingerprints().contains(&needed) => Err(PeerError::WrongKey { needed }),
            _ => Ok(()),
        }
    }

    /// Checks that a peer belongs to this cluster.
    pub(crate) fn check(&self, shown: &wire::Introduction) -> Result<(), HandshakeError> {
        if !self.token.accepts(shown.token.as_bytes()) {
            return Err(HandshakeError::WrongSecret);
        }
        if shown.cluster != self.cluster {
            return Err(HandshakeError::WrongCluster { cluster: self.cluster.clone() });
        }
        let other = match shown.node_id {
            0 => "the admin client".to_owned(),
            node => format!("log node {node}"),
        };
        let own = format!("log node {}", self.node_id);
        if shown.node_id != 0 && shown.is_encrypted != self.keys.is_some() {
            let (with, without) = if shown.is_encrypted { (other, own) } else { (own, other) };
            return Err(HandshakeError::MixedEncryption { with, without });
        }
        let parties = Parties { own: &own, other: &other, protocol: PEER_PROTOCOL };
        PEER_VERSIONS
            .check(Versions::told(shown.version, shown.lowest_version), parties)
            .map_err(HandshakeError::Versions)
    }
}

/// A [`Transport`] over TCP.
pub struct PeerTransport {
    credentials: Credentials,
    unreachable: Unreachable,
    peers: BTreeMap<u64, Peer>,
    /// Where the peers' tasks run; none before [`Transport::start`].
    runtime: Option<Handle>,
}

struct Peer {
    address: String,
    outgoing: Arc<Outgoing>,
    dropped: Counter,
    task: Option<JoinHandle<()>>,
}

impl Drop for Peer {
    fn drop(&mut self) {
        if let Some(task) = &self.task {
            task.abort();
        }
    }
}

/// The state shared between the senders of messages and a peer's task.
#[derive(Default)]
struct Outgoing {
    queue: Mutex<Queue>,
    /// The signal that wakes the peer's task to connect, to wait for a writable socket, or to diagnose a failure.
    help: Notify,
}

#[derive(Default)]
struct Queue {
    buffer: SendBuffer,
    /// The Raft id of the last message's receiver.
    to: u64,
}

impl PeerTransport {
    /// Reaches the nodes at `addresses`, by number, once it is started.
    pub fn new(credentials: Credentials, addresses: &BTreeMap<u64, String>, unreachable: Unreachable) -> PeerTransport {
        let mut transport = PeerTransport { credentials, unreachable, peers: BTreeMap::new(), runtime: None };
        for (&node, address) in addresses {
            transport.set_address(node, address);
        }
        transport
    }

    fn set_address(&mut self, node: u64, address: &str) {
        if node == self.credentials.node_id || self.peers.get(&node).is_some_and(|peer| peer.address == address) {
            return;
        }
        let dropped = counter!("alluvium_log_peer_messages_dropped_total", "peer" => node.to_string());
        let peer = Peer { address: address.to_owned(), outgoing: Arc::default(), dropped, task: None };
        self.peers.insert(node, peer);
        self.start_peer(node);
    }

    fn start_peer(&mut self, node: u64) {
        let (Some(runtime), Some(peer)) = (&self.runtime, self.peers.get_mut(&node)) else { return };
        let sender = Sender {
            node,
            address: peer.address.clone(),
            credentials: self.credentials.clone(),
            unreachable: self.unreachable.clone(),
            outgoing: peer.outgoing.clone(),
        };
        peer.task = Some(runtime.spawn(sender.run()));
    }
}

impl Transport for PeerTransport {
    fn send(&mut self, message: Message) {
        let Some(peer) = self.peers.get(&node_id(message.to)) else {
            tracing::debug!(
                to = node_id(message.to),
                "dropped a Raft message: the address of the receiving log node is unknown"
            );
            return;
        };
        let mut queue = peer.outgoing.queue.lock();
        queue.to = message.to;
        let put = |frames: &mut Vec<u8>| put_frame(frames, Kind::Raft, |frame| message.write_to_vec(frame).is_ok());
        if queue.buffer.unwritten_bytes() >= QUEUE_BYTES || !queue.buffer.add(&peer.outgoing.help, put) {
            peer.dropped.increment(1);
        }
    }

    fn set_members(&mut self, members: &Members) {
        for (&node, member) in members.nodes() {
            self.set_address(node, &member.address);
        }
        if !members.nodes().is_empty() {
            self.peers.retain(|node, _| members.nodes().contains_key(node));
        }
    }

    fn start(&mut self, runtime: &Handle) {
        self.runtime = Some(runtime.clone());
        let nodes: Vec<u64> = self.peers.keys().copied().collect();
        nodes.into_iter().for_each(|node| self.start_peer(node));
    }
}

/// The task of one peer.
struct Sender {
    node: u64,
    address: String,
    credentials: Credentials,
    unreachable: Unreachable,
    outgoing: Arc<Outgoing>,
}

impl Sender {
    async fn run(self) {
        let mut pause = FIRST_PAUSE;
        loop {
            // Nothing to send: no connection. What is queued goes first on the new one.
            self.outgoing.help.notified().await;
            let stood = self.stream().await;
            let to = {
                let mut queue = self.outgoing.queue.lock();
                queue.buffer.detach();
                queue.to
            };
            (self.unreachable)(to);
            pause = if stood { FIRST_PAUSE } else { (pause * 2).min(LAST_PAUSE) };
            tokio::time::sleep(pause).await;
            // What has gathered meanwhile is stale; Raft sends what is needed.
            self.outgoing.queue.lock().buffer.clear();
        }
    }

    /// Sends messages until the connection breaks. Returns false if it was never established.
    async fn stream(&self) -> bool {
        let connection = match tokio::time::timeout(CONNECT_TIMEOUT + HELLO_TIMEOUT, self.connect()).await {
            Ok(Ok(connection)) => connection,
            Ok(Err(error)) if error.kind() == std::io::ErrorKind::PermissionDenied => {
                tracing::warn!(
                    node = self.node, reason = %error,
                    "another log node refuses Raft messages from this one"
                );
                return false;
            }
            Ok(Err(error)) => {
                tracing::debug!(node = self.node, %error, "log node cannot be reached");
                return false;
            }
            Err(_) => {
                tracing::debug!(node = self.node, "log node does not answer");
                return false;
            }
        };
        let (read, write) = connection.into_split();
        let write = Arc::new(write);
        self.outgoing.queue.lock().buffer.attach(write.clone());
        let error = tokio::select! {
            () = end(read) => return true,
            Err(error) = self.write(&write) => error,
        };
        tracing::debug!(node = self.node, %error, "the connection to a log node was closed");
        true
    }

    /// Writes the buffered bytes that the socket did not accept immediately. Returns only when the connection fails.
    async fn write(&self, connection: &WriteHalf) -> std::io::Result<()> {
        loop {
            let all_written = self.outgoing.queue.lock().buffer.write()?;
            if all_written {
                self.outgoing.help.notified().await;
            } else {
                connection.writable().await?;
            }
        }
    }

    async fn connect(&self) -> std::io::Result<TierStream> {
        let mut stream = open(&self.address, &self.credentials.token).await?;
        let introduction = Some(self.credentials.introduction());
        let hello = wire::StreamHello { introduction, ..wire::StreamHello::default() };
        greet(&mut stream, &hello).await?;
        Ok(stream)
    }
}

/// Performs the handshake that identifies this side. Fails with [`std::io::ErrorKind::PermissionDenied`] if the other
/// side rejects it.
pub(super) async fn greet(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    hello: &wire::StreamHello,
) -> std::io::Result<()> {
    let mut greeting = PREFACE.to_vec();
    put_message(&mut greeting, Kind::Hello, hello);
    stream.write_all(&greeting).await?;
    stream.flush().await?;
    let welcome = match FrameReader::new(stream, MAX_HELLO_BYTES).next().await? {
        Some((Kind::Welcome, payload)) => decode::<wire::StreamWelcome>(payload)?,
        _ => return Err(std::io::Error::other("no handshake response")),
    };
    if !welcome.refusal.is_empty() {
        return Err(std::io::Error::new(std::io::ErrorKind::PermissionDenied, welcome.refusal));
    }
    // A node that is older than the versions' being told has not checked ours.
    let (own, parties) = match hello.introduction {
        Some(_) => {
            (PEER_VERSIONS, Parties { own: "this log node", other: "the other log node", protocol: PEER_PROTOCOL })
        }
        None => (CLIENT_VERSIONS, CLIENT_AND_NODE),
    };
    own.check(Versions::told(welcome.version, welcome.lowest_version), parties)
        .map_err(|reason| std::io::Error::new(std::io::ErrorKind::PermissionDenied, reason))
}

/// Resolves when the peer, which sends nothing on this connection, has closed it.
async fn end(mut connection: ReadHalf) {
    let _ = connection.read(&mut [0]).await;
}
