//! Connections that ask for another branch than the port's own, by the start-up option `alluvium.branch`.
//!
//! A branch has the passwords of its time. So a client of a hosted branch authenticates against the port's own branch, before any
//! compute starts: a password that was changed or a role that was dropped there opens no branch. A relayed client authenticates at
//! the branch's own instance, over TLS if it has come with TLS.
//!
//! A masked branch is the exception. Its users must not have a password of `main`, so they authenticate against the branch itself.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use alluvium_base::error::{SqlError, SqlState};
use alluvium_session::Server;
use futures::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::proxy::{Channel, Origin, is_loopback, proxy_header};
use crate::startup::{CANCEL_REQUEST, SSL_REQUEST, Startup};
use crate::tls::Tls;
use crate::{ConnectionLimit, Front};

/// The start-up option that selects a branch. It is also a read-only setting.
pub(crate) const BRANCH_SETTING: &str = "alluvium.branch";
/// The timeout for connecting to another compute.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// The branches that can be reached through a port besides its own.
pub trait OtherBranches: Send + Sync {
    /// The address of the instance that serves the branch `name`; none if it has none, or does not exist. Starts nothing.
    fn instance<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Option<Arc<str>>, SqlError>>;

    /// The roles that may log in to a branch without an instance. An unknown branch has [`Logins::OfPort`]. Starts nothing.
    fn logins<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Logins, SqlError>>;

    /// The server of a branch without an instance. May start a compute.
    fn host<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Arc<Hosted>, SqlError>>;

    /// The destinations that have connections.
    fn in_use(&self) -> Vec<Destination>;
}

/// The roles that may log in to a hosted branch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Logins {
    /// The roles of the port's own branch, with their passwords there.
    OfPort,
    /// Only the superusers of the port's own branch.
    SuperusersOfPort,
    /// The hosted branch's own roles, with their own passwords.
    Own,
}

/// The server against which a client authenticates. Unlike a [`Hosted`], it does not keep a compute running.
pub(crate) struct Authority {
    pub(crate) server: Arc<Server>,
    pub(crate) logins: Logins,
}

impl Front {
    /// Finds the authority for a branch. `others` is `None` for the port's own branch.
    pub(crate) async fn authority(
        &self,
        others: Option<&dyn OtherBranches>,
        branch: &str,
    ) -> Result<Authority, SqlError> {
        let Some(others) = others else { return Ok(Authority { server: self.server.clone(), logins: Logins::OfPort }) };
        let logins = others.logins(branch).await?;
        let server =
            if logins == Logins::Own { others.host(branch).await?.server.clone() } else { self.server.clone() };
        Ok(Authority { server, logins })
    }
}

impl Authority {
    /// Returns the server of a hosted branch for a client that this authority has accepted.
    pub(crate) async fn host(
        &self,
        others: &dyn OtherBranches,
        branch: &str,
        user: &str,
    ) -> Result<Arc<Hosted>, SqlError> {
        if self.logins == Logins::SuperusersOfPort && !self.server.is_superuser(user)? {
            let message = format!("must be superuser to connect to the staging branch {branch:?}");
            return Err(SqlError::new(SqlState::INVALID_AUTHORIZATION_SPECIFICATION, message));
        }
        let hosted = others.host(branch).await?;
        // The name may have passed to another branch while the client authenticated.
        if hosted.logins != self.logins || (self.logins == Logins::Own && !Arc::ptr_eq(&hosted.server, &self.server)) {
            return Err(SqlError::new(SqlState::CANNOT_CONNECT_NOW, "the branch has been replaced: connect again"));
        }
        Ok(hosted)
    }
}

/// The place where a branch is served. A connection holds its `Arc` for as long as it lasts.
#[derive(Clone)]
pub enum Destination {
    /// A compute in this process.
    Hosted(Arc<Hosted>),
    /// The compute at this address, host:port.
    Remote(Arc<str>),
}

/// The SQL server of a branch whose compute runs in this process.
pub struct Hosted {
    /// The branch's sessions and catalogs.
    pub server: Arc<Server>,
    logins: Logins,
    pub(crate) connection_limit: Arc<ConnectionLimit>,
    is_closed: AtomicBool,
}

impl Hosted {
    /// A server that takes connections.
    pub fn new(server: Arc<Server>, logins: Logins, connection_limit: Arc<ConnectionLimit>) -> Hosted {
        Hosted { server, logins, connection_limit, is_closed: AtomicBool::new(false) }
    }

    /// Terminates the server's sessions, and refuses those that are still being opened.
    pub fn close(&self) {
        self.is_closed.store(true, Ordering::SeqCst);
        self.server.activity.terminate_all();
    }

    /// Fails with 57P03 if the server has been closed. Call this after a session has registered, so that either
    /// [`Hosted::close`] sees the session or this check fails.
    pub(crate) fn check_open(&self) -> Result<(), SqlError> {
        match self.is_closed.load(Ordering::SeqCst) {
            true => Err(SqlError::new(SqlState::CANNOT_CONNECT_NOW, "the branch's compute is stopping: connect again")),
            false => Ok(()),
        }
    }
}

/// Removes `alluvium.branch` from a start-up packet, and returns its last value.
pub(crate) fn take_option(startup: &mut Startup) -> Option<String> {
    let options = startup.settings.extract_if(.., |(name, _)| name.eq_ignore_ascii_case(BRANCH_SETTING));
    options.map(|(_, value)| value).reduce(|_, later| later)
}

/// A connection with or without TLS.
trait Upstream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Upstream for S {}

/// A connection that is passed on to another compute.
pub(crate) struct Relay {
    upstream: Box<dyn Upstream>,
    _address: Arc<str>,
}

impl Relay {
    /// Connects, and repeats the start-up packet behind a PROXY header that names the client and the branch.
    ///
    /// The packet is repeated byte for byte, so the instance finds in it the role and the database that have passed the access rules
    /// here. In a packet that is built anew, a setting named `user` would replace the role.
    pub(crate) async fn open(
        address: Arc<str>,
        origin: &Origin,
        branch: &str,
        startup: &Startup,
        tls: Option<Arc<Tls>>,
    ) -> Result<Relay, SqlError> {
        let body = &startup.packet;
        let header = origin.relay_header(branch);
        let connect = async {
            let Some(tls) = &tls else {
                let socket = send(&address, &header, body).await?;
                // The password of a web client follows in clear text, before the instance could refuse it.
                if matches!(origin.channel, Channel::Web { .. }) && !is_loopback(socket.peer_addr()?) {
                    return Err(std::io::Error::other("it is on another machine, so the client must use HTTPS"));
                }
                return Ok(Box::new(socket) as Box<dyn Upstream>);
            };
            let mut socket = send(&address, &header, &SSL_REQUEST.to_be_bytes()).await?;
            if socket.read_u8().await? != b'S' {
                return Err(std::io::Error::other("it does not offer TLS"));
            }
            let mut upstream = tls.connect(socket).await?;
            upstream.write_all(&packet(body)).await?;
            upstream.flush().await?;
            Ok(Box::new(upstream))
        };
        match connect.await {
            Ok(upstream) => Ok(Relay { upstream, _address: address }),
            Err(error) => {
                let message = format!("the compute of branch {branch:?} does not answer: {error}");
                Err(SqlError::new(SqlState::CANNOT_CONNECT_NOW, message))
            }
        }
    }

    /// Copies in both directions until the connection ends. `input` has been read from the client already.
    pub(crate) async fn run(mut self, mut client: impl AsyncRead + AsyncWrite + Unpin, input: &[u8]) {
        if self.upstream.write_all(input).await.is_ok() && self.upstream.flush().await.is_ok() {
            // Either side reports its own errors.
            let _ = tokio::io::copy_bidirectional(&mut client, &mut self.upstream).await;
        }
    }
}

/// Forwards a cancel request to all destinations, because the request names no branch. Only the intended session
/// matches the secret.
pub(crate) async fn cancel(destinations: Vec<Destination>, client: SocketAddr, process: u32, secret: &[u8]) {
    let body = [&CANCEL_REQUEST.to_be_bytes()[..], &process.to_be_bytes(), secret].concat();
    for destination in destinations {
        match destination {
            Destination::Hosted(hosted) => hosted.server.activity.cancel(process, secret),
            // A cancel request has no answer.
            Destination::Remote(address) => drop(send(&address, &proxy_header(client, "", false), &body).await),
        }
    }
}

/// Opens a connection with a PROXY header and a first packet.
async fn send(address: &str, header: &[u8], body: &[u8]) -> std::io::Result<TcpStream> {
    let mut upstream = timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await??;
    upstream.set_nodelay(true)?;
    upstream.write_all(&[header, &packet(body)].concat()).await?;
    Ok(upstream)
}

fn packet(body: &[u8]) -> Vec<u8> {
    [&(body.len() as u32 + 4).to_be_bytes(), body].concat()
}
