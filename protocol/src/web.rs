//! [`WebEntrance`]: the way into a listener for clients that come by HTTP or WebSocket.
//!
//! The HTTP server owns such a client's socket, and speaks PostgreSQL's protocol for it over a stream in memory. The facts that the
//! access rules need are in a [`WebClient`]. Only this file can make one, and its channel is always [`Channel::Web`]. So no caller of the
//! entrance can obtain a session without a password.
//!
//! The listener is either a compute's or a gateway's. A gateway carries such a connection like one over TCP.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Weak};

use alluvium_base::connection::Encryption;
use alluvium_base::error::SqlError;
use bytes::BytesMut;
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream};
use tokio::net::TcpStream;
use tokio::sync::{mpsc, oneshot, watch};

use crate::errors::shutting_down;
use crate::proxy::{self, Channel, Origin};
use crate::socket::{ClientStream, Socket};
use crate::startup::{OpeningError, TLS_HANDSHAKE, fill};
use crate::stream::Stream;
use crate::tls::Tls;
use crate::trusted_proxies::TrustedProxies;

/// The number of new connections that can wait for the listener's task. Further callers wait for room.
const QUEUED_ARRIVALS: usize = 64;
/// The capacity of each direction of a stream in memory. It is the amount of output that a compute writes at once.
const PIPE_BYTES: usize = 64 * 1024;

/// The way into one listener for web clients. It may outlive the listener, and does not keep the SQL server alive.
#[derive(Clone)]
pub struct WebEntrance {
    arrivals: mpsc::Sender<Arrival>,
    proxies: Arc<TrustedProxies>,
    requires_proxy: bool,
    tls: Option<watch::Receiver<Arc<Tls>>>,
    is_read_port: bool,
}

/// The client of one TCP connection to the HTTP port.
pub struct WebClient {
    origin: Origin,
    /// The address to which the client has connected.
    reached: SocketAddr,
    encryption: Option<Encryption>,
    /// The host name in the TLS handshake.
    server_name: Option<String>,
    socket: Arc<Socket>,
}

/// The client's end of a connection that speaks PostgreSQL's protocol, from the start-up packet on.
pub struct WebConnection {
    /// The bytes to and from the server. The server always asks for the password in clear text.
    pub stream: DuplexStream,
    /// The guard that must be kept as long as `stream`.
    pub interest: Interest,
    /// Resolves when the session has ended, and no longer counts against any limit on connections.
    pub ended: oneshot::Receiver<()>,
}

/// The sign that the answers of a [`WebConnection`] are still wanted. Dropping it ends the running statement.
pub struct Interest {
    _counted: Arc<()>,
}

/// The server's end of a [`WebConnection`].
pub struct WebStream {
    pub(crate) bytes: DuplexStream,
    pub(crate) interest: Weak<()>,
    /// The client for which the connection was opened.
    pub client: Arc<WebClient>,
    /// The host of the client's connection string, in lower case, if its request reveals that.
    pub(crate) named_host: Option<String>,
}

/// A connection on its way to the listener's task.
pub struct Arrival {
    /// The connection.
    pub stream: WebStream,
    /// Whether the client has connected to a gateway's address for reads.
    pub is_read_port: bool,
    /// The sender of [`WebConnection::ended`]. It must be kept until the session has ended.
    pub ended: oneshot::Sender<()>,
}

impl WebEntrance {
    /// Creates an entrance, and the receiver of its connections. With `requires_proxy`, each client needs a trusted PROXY header.
    pub fn new(
        proxies: Arc<TrustedProxies>,
        requires_proxy: bool,
        tls: Option<watch::Receiver<Arc<Tls>>>,
    ) -> (WebEntrance, mpsc::Receiver<Arrival>) {
        let (arrivals, receiver) = mpsc::channel(QUEUED_ARRIVALS);
        (WebEntrance { arrivals, proxies, requires_proxy, tls, is_read_port: false }, receiver)
    }

    /// Returns the entrance to the same gateway whose sessions belong on replicas.
    pub fn for_reads(&self) -> WebEntrance {
        WebEntrance { is_read_port: true, ..self.clone() }
    }

    /// Reads the PROXY header and runs the TLS handshake of a new connection, if it begins with them. Returns the stream that
    /// carries HTTP, and its client. The caller must limit the time that this takes.
    pub async fn accept(
        &self,
        socket: TcpStream,
    ) -> io::Result<(impl AsyncRead + AsyncWrite + Unpin + Send + use<>, Arc<WebClient>)> {
        let peer = socket.peer_addr()?;
        let reached = socket.local_addr()?;
        socket.set_nodelay(true)?;
        let mut plain = ClientStream::new(socket)?;
        let mut input = BytesMut::with_capacity(1024);
        let policy = proxy::Policy { is_trusted: self.proxies.contains(peer.ip()), is_required: self.requires_proxy };
        let mut origin = match proxy::origin(&mut plain, &mut input, peer, policy).await {
            Ok(origin) => origin.ok_or(io::ErrorKind::UnexpectedEof)?,
            Err(OpeningError::Io(error)) => return Err(error),
            Err(OpeningError::Tell(error)) => return Err(io::Error::other(error)),
        };
        origin.channel = Channel::web(peer);
        let begins_handshake = fill(&mut plain, &mut input, 1).await? && input[0] == TLS_HANDSHAKE;
        plain.put_back(input.to_vec());
        let socket = plain.socket().clone();
        let acceptor = self.tls.as_ref().filter(|_| begins_handshake).map(|tls| tls.borrow().acceptor());
        let stream = match acceptor {
            Some(acceptor) => Stream::Encrypted(Box::new(acceptor.accept(plain).await?), None),
            None => Stream::Plain(plain),
        };
        let server_name = stream.server_name().map(str::to_owned);
        let client = WebClient { origin, reached, encryption: stream.encryption(), server_name, socket };
        Ok((stream, Arc::new(client)))
    }

    /// Opens a connection for a client. `named_host` is the host of its connection string, which can select a branch at a gateway.
    /// Fails with 57P03 if the listener has stopped.
    pub async fn connect(&self, client: &Arc<WebClient>, named_host: Option<&str>) -> Result<WebConnection, SqlError> {
        let (stream, bytes) = tokio::io::duplex(PIPE_BYTES);
        let (sender, ended) = oneshot::channel();
        let counted = Arc::new(());
        let named_host = named_host.map(str::to_ascii_lowercase);
        let served = WebStream { bytes, interest: Arc::downgrade(&counted), client: client.clone(), named_host };
        let arrival = Arrival { stream: served, is_read_port: self.is_read_port, ended: sender };
        self.arrivals.send(arrival).await.map_err(|_| shutting_down())?;
        Ok(WebConnection { stream, interest: Interest { _counted: counted }, ended })
    }
}

impl WebClient {
    /// The client's address and channel.
    pub fn origin(&self) -> &Origin {
        &self.origin
    }

    pub(crate) fn encryption(&self) -> Option<&Encryption> {
        self.encryption.as_ref()
    }

    /// The address to which the client has connected.
    pub fn reached(&self) -> SocketAddr {
        self.reached
    }

    pub(crate) fn server_name(&self) -> Option<&str> {
        self.server_name.as_deref()
    }

    pub(crate) fn socket(&self) -> &Arc<Socket> {
        &self.socket
    }
}
