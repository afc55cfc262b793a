//! The node's side of a connection: a task on the thread that owns the log.

use std::sync::Arc;

use alluvium_logstore_api::client::{LogClient, LogError};
use alluvium_proto::logstore as wire;
use alluvium_storage::{BranchId, Epoch, Lsn};
use alluvium_transport::admission::Admission;
use alluvium_transport::frames::{HELLO_TIMEOUT, MAX_HELLO_BYTES, decode, prepare, put_frame, put_message};
use alluvium_transport::tls::{Detached, ReadHalf, WriteHalf};
use alluvium_transport::versions::Versions;
use futures::FutureExt;
use futures::stream::{FuturesUnordered, StreamExt};
use protobuf::Message as _;
use raft::eraftpb::Message;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::frame::{FrameReader, Kind, MAX_PAYLOAD_BYTES};
use super::handshake_error::HandshakeError;
use super::versions::NODE_AND_CLIENT;
use super::{CLIENT_VERSIONS, Credentials, PEER_VERSIONS, PREFACE};
use crate::client::local::LocalClient;
use crate::cluster::identity::node_id;
use crate::cluster::leader_placement::Writers;
use crate::grpc::{from_position, to_failure, to_position};

/// Appends of one connection that wait for their answer; more wait in the network.
const MAX_APPENDS_IN_FLIGHT: usize = 1024;

/// An incoming connection whose first byte selects the framed protocol rather than gRPC.
pub(crate) struct Connection {
    pub(super) stream: Detached,
    pub(super) admission: Admission,
    /// The credentials that peers must present; `None` without peers.
    pub(super) credentials: Option<Arc<Credentials>>,
}

impl Connection {
    /// Serves the connection until it closes. Must be called on the node's thread.
    pub(crate) async fn serve(self, client: Arc<LocalClient>, writers: Arc<Writers>) {
        if let Err(error) = self.run(&client, &writers).await {
            tracing::debug!(%error, "an incoming connection to this log node was closed");
        }
    }

    async fn run(self, client: &Arc<LocalClient>, writers: &Writers) -> std::io::Result<()> {
        let stream = self.stream.attach()?;
        prepare(stream.socket())?;
        let (mut read, mut write) = stream.into_split();
        let hello = async {
            let mut preface = [0; PREFACE.len()];
            read.read_exact(&mut preface).await?;
            let mut frames = FrameReader::new(read, MAX_HELLO_BYTES);
            let hello = match frames.next().await? {
                Some((Kind::Hello, payload)) => decode::<wire::StreamHello>(payload)?,
                _ => return Err(std::io::Error::other("no handshake received")),
            };
            Ok((preface, hello, frames))
        };
        let (preface, hello, mut frames) = tokio::time::timeout(HELLO_TIMEOUT, hello).await??;
        let (spoken, accepted) = match &hello.introduction {
            _ if preface != PREFACE => {
                let spoken = PREFACE[PREFACE.len() - 1];
                (CLIENT_VERSIONS, Err(HandshakeError::WrongPreface { spoken }))
            }
            Some(shown) => {
                let no_peers = || Err(HandshakeError::NoPeers);
                (PEER_VERSIONS, self.credentials.as_ref().map_or_else(no_peers, |own| own.check(shown)))
            }
            None => {
                let told = Versions::told(hello.version, hello.lowest_version);
                let is_ours = self.credentials.as_ref().is_none_or(|own| own.token.accepts(hello.token.as_bytes()));
                let versions = CLIENT_VERSIONS.check(told, NODE_AND_CLIENT).map_err(HandshakeError::Versions);
                (CLIENT_VERSIONS, if is_ours { versions } else { Err(HandshakeError::WrongSecret) })
            }
        };
        if accepted.is_ok() {
            self.admission.grant();
        }
        let refusal = accepted.err().map(|error| error.to_string()).unwrap_or_default();
        let answer = wire::StreamWelcome { refusal, version: spoken.newest, lowest_version: spoken.lowest };
        let mut welcome = Vec::new();
        put_message(&mut welcome, Kind::Welcome, &answer);
        write.write_all(&welcome).await?;
        write.flush().await?;
        if !answer.refusal.is_empty() {
            return Err(std::io::Error::other(answer.refusal));
        }
        frames.set_limit(MAX_PAYLOAD_BYTES);
        match hello.introduction {
            Some(introduction) => {
                client.peer_cuts.introduce(introduction.node_id, introduction.has_fixed_cuts);
                serve_peer(client, frames, introduction.node_id).await
            }
            None => serve_writer(client, frames, write, writers, &hello.near).await,
        }
    }
}

/// Receives Raft messages from the node `sender`.
async fn serve_peer(client: &LocalClient, mut frames: FrameReader<ReadHalf>, sender: u64) -> std::io::Result<()> {
    while let Some((kind, payload)) = frames.next().await? {
        if kind != Kind::Raft {
            return Err(std::io::Error::other(format!("unexpected protocol message of kind {kind:?} from a log node")));
        }
        let message = Message::parse_from_bytes(&payload).map_err(std::io::Error::other)?;
        if node_id(message.from) != sender {
            return Err(std::io::Error::other("a message's sender does not match the connected node"));
        }
        client.inbox.deliver(message).await;
    }
    Ok(())
}

fn put_answer(answers: &mut Vec<u8>, client: &LocalClient, request_id: u64, outcome: Result<Lsn, LogError>) {
    let (end_lsn, failure) = match outcome {
        Ok(end) => (end.0, None),
        Err(error) => (0, Some(to_failure(error))),
    };
    let position = client.applied().map(to_position);
    put_message(answers, Kind::Answer, &wire::AppendResponse { request_id, end_lsn, failure, position });
}

/// Accepts appends in order, runs them concurrently, and answers each when it is durable. Returns when the writer
/// disconnects. Appends that were already received still proceed.
async fn serve_writer(
    client: &Arc<LocalClient>,
    mut frames: FrameReader<ReadHalf>,
    mut write: WriteHalf,
    writers: &Writers,
    near: &str,
) -> std::io::Result<()> {
    let writer = writers.register(near);
    let mut running = FuturesUnordered::new();
    let mut answers = Vec::new();
    loop {
        // All frames that have come, before anything else is done: they are written as one.
        while running.len() < MAX_APPENDS_IN_FLIGHT
            && let Some((kind, payload)) = frames.buffered()?
        {
            match kind {
                Kind::Append => {
                    let append = decode::<wire::AppendRequest>(payload)?;
                    let wire::AppendRequest { request_id, branch, epoch, start_lsn, bytes, seen } = append;
                    writer.wrote(bytes.len());
                    let append = move || client.append(BranchId(branch), Epoch(epoch), Lsn(start_lsn), bytes);
                    let seen = seen.map(from_position);
                    let outcome = match client.has_applied(seen) {
                        // Queued by the call itself, so that the order of the frames is kept.
                        true => append(),
                        false => Box::pin(async move {
                            client.check_applied(seen).await?;
                            append().await
                        }),
                    };
                    running.push(outcome.map(move |outcome| (request_id, outcome)));
                }
                Kind::Ping => drop(put_frame(&mut answers, Kind::Pong, |_| true)),
                _ => {
                    return Err(std::io::Error::other(format!(
                        "unexpected protocol message of kind {kind:?} from a primary"
                    )));
                }
            }
        }
        while let Some(Some((request_id, outcome))) = running.next().now_or_never() {
            put_answer(&mut answers, client, request_id, outcome);
        }
        if !answers.is_empty() {
            // A writer that takes no answers is not listened to meanwhile.
            write.write_all(&answers).await?;
            write.flush().await?;
            answers.clear();
        }
        let room = running.len() < MAX_APPENDS_IN_FLIGHT;
        tokio::select! {
            more = frames.fill(), if room => if !more? {
                return Ok(());
            },
            Some((request_id, outcome)) = running.next() => {
                put_answer(&mut answers, client, request_id, outcome);
            }
        }
    }
}
