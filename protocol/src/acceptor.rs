//! The start of a connection at a gateway: the PROXY header, TLS and the start-up packet. Authentication is left to the compute.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use alluvium_base::connection::TcpSettings;
use alluvium_base::error::{SqlError, SqlState};
use bytes::BytesMut;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;

use crate::errors::tell_fatal;
use crate::gateway::Client;
use crate::keepalive::Keepalive;
use crate::limits;
use crate::proxy::{self, Channel};
use crate::selector::{self, REJECTED, Selector};
use crate::socket::ClientStream;
use crate::startup::{self, Opening, OpeningError};
use crate::stream::Stream;
use crate::tls::Tls;
use crate::trusted_proxies::{TrustedProxies, TrustedProxy};
use crate::web::{Arrival, WebEntrance, WebStream};

/// The branch of a client that names none.
pub const DEFAULT_BRANCH: &str = "main";
/// The start-up option that selects a read pool.
const INSTANCE_OPTION: &str = "alluvium.instance";
/// The room for a usual start-up packet.
const FIRST_READ_BYTES: usize = 512;
/// The probes of a silent connection. They find a vanished peer within two minutes.
const KEEPALIVE: TcpSettings =
    TcpSettings { keepalive_idle_s: 60, keepalive_interval_s: 10, keepalive_count: 6, user_timeout_ms: 0 };

/// The settings of a gateway's ports.
#[derive(Default)]
pub struct AcceptorConfig {
    /// The current certificate. Without one, encryption is declined.
    pub tls: Option<watch::Receiver<Arc<Tls>>>,
    /// Whether clients without TLS are refused.
    pub requires_tls: bool,
    /// Whether every connection must begin with a PROXY header from one of `trusted_proxies`.
    pub proxy_protocol: bool,
    /// The peers whose PROXY header gives the client's address.
    pub trusted_proxies: Vec<TrustedProxy>,
    /// The domain below which a TLS server name selects a branch. It implies `requires_tls`.
    pub domain: Option<String>,
}

/// A new connection that speaks PostgreSQL's protocol.
pub enum Incoming {
    /// A connection to a PostgreSQL port.
    Tcp(TcpStream),
    /// A request or a WebSocket of an HTTP port.
    Web(WebStream),
}

/// The first request of a connection.
pub enum Request {
    /// A request for a session.
    Session {
        /// The facts that the compute needs.
        client: Box<Client>,
        /// The read pool that the client has named.
        instance: Option<String>,
        /// The bytes that have followed the start-up packet.
        input: BytesMut,
    },
    /// A request to cancel another session's statement.
    Cancel {
        /// The address of the sender.
        sender: SocketAddr,
        /// The process number of the session.
        process: u32,
        /// The session's cancel key.
        secret: Vec<u8>,
    },
}

/// The reader of first requests.
pub struct Acceptor {
    config: AcceptorConfig,
    proxies: Arc<TrustedProxies>,
}

impl Acceptor {
    /// Creates an acceptor. Proxies that are given by name are trusted only while [`Acceptor::resolve_proxies`] runs.
    pub fn new(config: AcceptorConfig) -> Acceptor {
        Acceptor { proxies: Arc::new(TrustedProxies::new(&config.trusted_proxies)), config }
    }

    /// Keeps the addresses of trusted proxies current. It never returns.
    pub async fn resolve_proxies(&self) {
        self.proxies.clone().resolve().await;
        std::future::pending().await
    }

    /// Returns an entrance for web clients with the same certificate and proxies, and the receiver of its connections.
    pub fn web_entrance(&self) -> (WebEntrance, mpsc::Receiver<Arrival>) {
        WebEntrance::new(self.proxies.clone(), self.config.proxy_protocol, self.config.tls.clone())
    }

    /// Reads a connection up to its first request. The result is `None` if the client has left, or has been sent a refusal.
    pub async fn accept(
        &self,
        incoming: Incoming,
        is_read_port: bool,
    ) -> io::Result<Option<(impl AsyncRead + AsyncWrite + Unpin + Send + use<>, Request)>> {
        let (peer, reached, mut stream) = match incoming {
            Incoming::Tcp(socket) => {
                tune(&socket)?;
                (socket.peer_addr()?, socket.local_addr()?, Stream::Plain(ClientStream::new(socket)?))
            }
            Incoming::Web(web) => (web.client.origin().client, web.client.reached(), Stream::Web(web)),
        };
        match timeout(limits::AUTHENTICATION_TIMEOUT, self.open(&mut stream, peer, reached, is_read_port)).await? {
            Ok(request) => Ok(request.map(|request| (stream, request))),
            Err(OpeningError::Io(error)) => Err(error),
            Err(OpeningError::Tell(error)) => {
                tracing::debug!(%peer, %error, "refused a connection");
                tell_fatal(&mut stream, &error).await;
                Ok(None)
            }
        }
    }

    async fn open(
        &self,
        stream: &mut Stream,
        peer: SocketAddr,
        reached: SocketAddr,
        is_read_port: bool,
    ) -> Result<Option<Request>, OpeningError> {
        let mut input = BytesMut::with_capacity(FIRST_READ_BYTES);
        let policy =
            proxy::Policy { is_trusted: self.proxies.contains(peer.ip()), is_required: self.config.proxy_protocol };
        let origin = match stream {
            // The PROXY header is outside of HTTP. Inside, the client itself could have written one.
            Stream::Web(web) => Some(web.client.origin().clone()),
            _ => proxy::origin(stream, &mut input, peer, policy).await?,
        };
        let Some(origin) = origin else { return Ok(None) };
        let mut startup = match self.negotiate(stream, &mut input).await? {
            Opening::Startup(startup) => startup,
            Opening::Cancel { process, secret } => {
                return Ok(Some(Request::Cancel { sender: origin.client, process, secret }));
            }
            Opening::Closed => return Ok(None),
            _ => return Err(startup::violation("unexpected request in place of a startup packet").into()),
        };
        origin.channel.check_encryption(stream.is_encrypted())?;
        // With sslmode=prefer, a client that its branch has refused comes again without TLS. It would then reach `main`.
        if (self.config.requires_tls || self.config.domain.is_some()) && !stream.is_encrypted() {
            let message = format!("role \"{}\" must connect with TLS: sslmode=require", startup.user);
            return Err(SqlError::new(SqlState::INVALID_AUTHORIZATION_SPECIFICATION, message).into());
        }
        // As on a compute, a balancer's address admits only the branch in its header, unless that is `main`.
        let proxied = origin.branch.filter(|proxied| proxied != DEFAULT_BRANCH);
        let named = branch_of_server_name(self.config.domain.as_deref(), stream.server_name());
        let has_server_name = stream.server_name().is_some();
        // A web client connects to an endpoint of its own, and not to the host of its connection string. That host must count too.
        let host = if let Stream::Web(web) = stream { web.named_host.as_deref() } else { None };
        let hides_host = self.config.domain.is_some() && !has_server_name && host.is_none();
        let host = branch_of_server_name(self.config.domain.as_deref(), host).map(Selector::ConnectionString);
        let branch = selector::take_branch(&mut startup, named.map(Selector::ServerName).into_iter().chain(host))?;
        // The client may have connected to the host name of a branch.
        if branch.is_none() && hides_host {
            return Err(SqlError::new(REJECTED, "the client has sent no TLS server name, and names no branch")
                .with_hint("Connect to a host name with SNI, or log in as pg_branch.BRANCH.ROLE, such as pg_branch.main.postgres.")
                .into());
        }
        let branch = branch.unwrap_or_else(|| DEFAULT_BRANCH.to_owned());
        if let Some(proxied) = proxied.filter(|proxied| *proxied != branch) {
            let message = format!("the PROXY header names branch {proxied:?}, but the client selects {branch:?}");
            return Err(SqlError::new(REJECTED, message).into());
        }
        let instance = startup.settings.into_iter().rfind(|(name, _)| name.eq_ignore_ascii_case(INSTANCE_OPTION));
        let client = Client {
            address: origin.client,
            reached: reached.to_string(),
            encryption: stream.encryption(),
            binding: stream.binding().map(<[u8]>::to_vec),
            may_be_trusted: matches!(origin.channel, Channel::Native { may_be_trusted: true, .. }),
            is_web: matches!(origin.channel, Channel::Web { .. }),
            branch,
            is_reader: is_read_port || instance.is_some(),
            startup: startup.packet,
        };
        Ok(Some(Request::Session { client: Box::new(client), instance: instance.map(|(_, name)| name), input }))
    }

    /// Encrypts the connection if the client asks for that, and reads the request that follows.
    async fn negotiate(&self, stream: &mut Stream, input: &mut BytesMut) -> Result<Opening, OpeningError> {
        // The TLS of a web client is outside of HTTP.
        let offers_tls = self.config.tls.is_some() && !matches!(stream, Stream::Web(_));
        let opening = startup::open(stream, input, offers_tls).await?;
        let (Opening::Encryption | Opening::DirectEncryption, Some(tls)) = (&opening, &self.config.tls) else {
            return Ok(opening);
        };
        let tls = tls.borrow().clone();
        stream.encrypt(&tls, input.split().to_vec()).await?;
        // Without this check, an attacker could redirect the TLS connection of another protocol's client to this port.
        if matches!(opening, Opening::DirectEncryption) && !stream.has_negotiated_protocol() {
            let message = "received direct SSL connection request without ALPN protocol negotiation extension";
            return Err(startup::violation(message).into());
        }
        startup::open(stream, input, false).await
    }
}

/// Makes a socket of the gateway send without delay, and notice a peer that has vanished.
pub fn tune(socket: &TcpStream) -> io::Result<()> {
    socket.set_nodelay(true)?;
    Keepalive::default().apply(socket, KEEPALIVE)
}

/// Returns the branch that a server name selects. A name outside of `domain` selects none.
fn branch_of_server_name(domain: Option<&str>, server_name: Option<&str>) -> Option<String> {
    let domain = domain?.trim_matches('.').to_ascii_lowercase();
    server_name?.trim_end_matches('.').strip_suffix(&domain)?.strip_suffix('.').map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_name_below_the_domain_selects_a_branch() {
        for (name, expected) in [
            ("trial.db.example", Some("trial")),
            ("x.trial.db.example.", Some("x.trial")),
            ("otherdb.example", None),
            ("db.example", None),
            ("localhost", None),
        ] {
            assert_eq!(branch_of_server_name(Some("DB.example"), Some(name)).as_deref(), expected, "{name}");
        }
        assert_eq!(branch_of_server_name(None, Some("trial.db.example")), None);
    }
}
