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

use alluvium_transport::listener::{FRAMES_MARKER, Incoming, sorted};
pub(crate) use append::{Append, AppendStream, Queued, Writer};
pub(crate) use connection::Connection;
pub use peers::{Credentials, NodeKeys, PeerTransport};
use tokio::net::TcpListener;
pub(crate) use versions::NODE_AND_CLIENT;
pub use versions::{CLIENT_VERSIONS, PEER_VERSIONS};

use crate::LogStore;

/// The first bytes of a connection. The first byte distinguishes it from HTTP/2, and the last byte is the version.
const PREFACE: [u8; 8] = [FRAMES_MARKER, b'A', b'L', b'V', b'L', b'O', b'G', 1];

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
