//! The commit path's transport: appends and Raft messages as frames over TCP.
//!
//! gRPC carries everything else. For these, its tasks, queues and threads cost several times what the log itself does: a
//! frame is read, and its answer written, by the thread that owns the log.
//!
//! Both kinds of connection come to the same port ([`incoming`] tells them apart by their first byte):
//!
//! ```text
//!   caller                          node
//!     0xA1 "ALVLOG" version ───────►          who speaks no HTTP/2
//!     hello ───────────────────────►          a node: cluster, secret, number · a writer: secret, log node beside it · versions
//!        ◄──────────────────────────  welcome, or why not
//!     appends or Raft's messages ──►
//!        ◄──────────────────────────  answers to appends
//!     ping ────────────────────────►
//!        ◄──────────────────────────  pong     writers only: Raft has its heartbeats
//! ```

mod append;
mod connection;
mod frame;
mod handshake_error;
mod peers;
mod send_buffer;
#[cfg(test)]
mod tests;
mod versions;

use std::sync::Arc;
use std::time::Duration;

use alluvium_transport::listener::{FRAMES_MARKER, Incoming, sorted};
use alluvium_transport::secret::Secret;
use alluvium_transport::tls::{Protocol, TierStream};
pub(crate) use append::{Append, AppendStream, Queued, Writer};
pub(crate) use connection::Connection;
pub use peers::{Credentials, NodeKeys, PeerTransport};
use socket2::{SockRef, TcpKeepalive};
use tokio::net::{TcpListener, TcpStream};
pub(crate) use versions::NODE_AND_CLIENT;
pub use versions::{CLIENT_VERSIONS, PEER_VERSIONS};

use crate::{LogStore, system};

/// The first bytes of a connection. The first byte distinguishes it from HTTP/2, and the last byte is the version.
const PREFACE: [u8; 8] = [FRAMES_MARKER, b'A', b'L', b'V', b'L', b'O', b'G', 1];
/// The timeout for a connection's preface, and for the hello message and its response.
const HELLO_TIMEOUT: Duration = Duration::from_secs(2);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// The time after which unacknowledged data breaks the connection.
const UNACKNOWLEDGED: Duration = Duration::from_secs(4);
/// An idle connection is probed after this.
const KEEP_ALIVE: Duration = Duration::from_secs(5);

/// Accepts the connections of a log node until the returned stream is dropped. While the store runs, it serves the
/// connections of writers, and of nodes that present `credentials`. Must be called within a tokio runtime.
pub fn incoming(listener: TcpListener, store: &LogStore, credentials: Option<Credentials>) -> Incoming {
    let adopt = store.adopter();
    let secret = credentials.as_ref().map(|own| own.token.clone()).unwrap_or_default();
    let credentials = credentials.map(Arc::new);
    sorted(listener, secret, move |stream, admission| match stream.detach() {
        Ok(stream) => adopt(Connection { stream, admission, credentials: credentials.clone() }),
        Err(error) => tracing::debug!(%error, "this log node cannot serve an incoming connection"),
    })
}

/// Connects to a log node, for frames.
async fn open(address: &str, secret: &Secret) -> std::io::Result<TierStream> {
    let stream = tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await??;
    prepare(&stream)?;
    match secret.tls() {
        None => Ok(TierStream::Plain(stream)),
        Some(tls) => tls.connect(stream, address, Protocol::Frames).await,
    }
}

/// Configures a socket to send small frames immediately, and to detect a dead peer.
fn prepare(stream: &TcpStream) -> std::io::Result<()> {
    stream.set_nodelay(true)?;
    let socket = SockRef::from(stream);
    system::set_user_timeout(&socket, UNACKNOWLEDGED)?;
    let probes = TcpKeepalive::new().with_time(KEEP_ALIVE).with_interval(Duration::from_secs(2));
    socket.set_tcp_keepalive(&probes)
}
