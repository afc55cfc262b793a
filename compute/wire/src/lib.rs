//! The PostgreSQL wire protocol: listener, start-up, connections.
//!
//! ```text
//! accept → startup → access (rules, authentication) → Server::connect → Connection::run
//! ```
//!
//! The protocol is version 3.0 or 3.2. Frames are decoded by our own `frontend` module (why: see there).
//!
//! # Invariants
//!
//! - Any frame decodes to a message or an error, never to a panic. Every limit is checked before memory is allocated.
//! - A commit is durable before the message that reports it enters the output buffer.
//! - A finished answer of a pipeline is held back only while later statements neither wait nor may run long
//!   (`compute/wire/src/held_answers.rs`).
//! - A statement runs once. It gives its worker of the runtime away before it waits or runs long (`compute/wire/src/placement/mod.rs`).
//!   Point work that runs long without saying so is told to (`compute/wire/src/watchdog.rs`).
//! - A large read-only query continues on a thread of low priority. A transaction that has locked or written rows keeps its
//!   priority, because others may wait for it.
//! - A connection that names a branch reaches that branch or fails (`compute/wire/src/selector/mod.rs`). A client of a branch without
//!   an instance authenticates against `main` before any compute starts, unless the branch is masked (`compute/wire/src/branches.rs`).
//! - Every session has passed the access rules, and is in the audit log before its client
//!   hears of it (`compute/wire/src/access/mod.rs`).
//! - A client that comes by HTTP or WebSocket always needs a password, also through a gateway (`compute/wire/src/web.rs`).
//! - Every commit of a gateway's session has a receipt in the log, and the client sees no answer before the gateway has the state
//!   that the answer implies (`compute/wire/src/gateway/mod.rs`).

// Tests may read clocks, sleep and draw at random.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

mod access;
mod backend;
mod branches;
mod client_gone;
mod connection;
mod frontend;
pub mod gateway;
mod held_answers;
mod hooks;
mod keepalive;
mod limits;
mod logins;
mod memory_listener;
mod openings;
mod placement;
mod proxy;
mod rows;
mod scram;
mod selector;
mod slots;
mod socket;
mod startup;
mod tls;
mod trusted_proxies;
mod watchdog;
mod web;

#[cfg(test)]
mod tests;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use access::ClearPasswords;
pub use access::{LoginLimit, RulesFile};
use alluvium_base::error::{SqlError, SqlState};
use alluvium_catalog::POSTGRES_DATABASE_OID;
use alluvium_monitoring::audit::AuditEvent;
use alluvium_session::{ConnectionRequest, Server};
pub use branches::{Hosted, Logins, OtherBranches};
use bytes::BytesMut;
use client_gone::Watchers;
use connection::{Connection, End};
use gateway::admission::{Attached, Visit};
use gateway::attachments::{Attachments, Leave, Registration};
use gateway::protocol::Report;
use logins::{Attempt, Entrance};
pub use memory_listener::MemoryListener;
pub use openings::{Opened, Openings};
pub use proxy::proxy_header;
use rand::Rng;
use selector::{BRANCH_SETTING, Selector};
pub use slots::ConnectionLimit;
use slots::{Counter, Slots};
use socket::ClientStream;
use startup::{Opening, OpeningError, Startup};
use tls::Stream;
pub use tls::{ClientAuthority, Tls, UnusableCertificate, pinned_connector};
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;
use trusted_proxies::TrustedProxies;
pub use trusted_proxies::{InvalidProxy, TrustedProxy};
pub use web::{Arrival, Interest, WebClient, WebConnection, WebEntrance, WebStream};

/// The policy of a listener without access rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Authentication {
    /// Clients on loopback may log in as any role without a password. Other clients must use SCRAM-SHA-256.
    TrustLoopback,
    /// SCRAM-SHA-256 for all.
    ScramSha256,
}

/// A receiver of cancel requests. It gets the process number and the secret.
pub type Cancel = dyn Fn(u32, &[u8]) + Send + Sync;

/// The configuration of the PostgreSQL front end.
#[derive(Clone)]
pub struct WireConfig {
    /// The maximum number of concurrent connections.
    pub max_connections: usize,
    /// The part of `max_connections` that is reserved for superusers.
    pub reserved_connections: usize,
    /// The part of `max_connections` that all hosted branches together may use. The default is a quarter.
    pub branch_connections: Option<usize>,
    /// The limit of the port's own branch.
    pub connection_limit: Arc<ConnectionLimit>,
    pub authentication: Authentication,
    /// The access rules, which replace `authentication`.
    pub rules: Option<Arc<RulesFile>>,
    /// The limit on failed logins.
    pub login_limit: Option<Arc<LoginLimit>>,
    /// Gives a secret that all computes share, from which unknown roles get their salts. If it is empty, each process has its own.
    pub secret: Arc<dyn Fn() -> Arc<str> + Send + Sync>,
    /// The TLS configuration; replaced when there is a new certificate. Without it encryption is declined.
    pub tls: Option<watch::Receiver<Arc<Tls>>>,
    /// Refuse clients that do not ask for encryption.
    pub requires_tls: bool,
    /// Every connection must begin with a header of the PROXY protocol, from one of `trusted_proxies`.
    pub proxy_protocol: bool,
    /// The peers whose PROXY header gives the client's address.
    pub trusted_proxies: Vec<TrustedProxy>,
    /// Name of the branch that is served. A connection whose PROXY header names another one is refused.
    pub branch: String,
    /// The other branches that a client can ask for. With `None`, such requests are refused.
    pub other_branches: Option<Arc<dyn OtherBranches>>,
    /// The receiver of cancel requests in place of the port's own server. It is needed if several servers share a listener.
    pub cancel: Option<Arc<Cancel>>,
    /// The terms for gateways. With `None`, they are refused.
    pub gateways: Option<gateway::GatewayConfig>,
}

impl Default for WireConfig {
    fn default() -> Self {
        Self {
            max_connections: 500,
            reserved_connections: 3,
            branch_connections: None,
            connection_limit: Arc::default(),
            authentication: Authentication::ScramSha256,
            rules: None,
            login_limit: None,
            secret: Arc::new(|| Arc::from("")),
            tls: None,
            requires_tls: false,
            proxy_protocol: false,
            trusted_proxies: Vec::new(),
            branch: String::new(),
            other_branches: None,
            cancel: None,
            gateways: None,
        }
    }
}

/// The interval at which open transactions are polled while the server drains.
const DRAIN_PAUSE: Duration = Duration::from_millis(20);

struct Front {
    server: Arc<Server>,
    config: WireConfig,
    /// The address of the listener, unless it is a [`MemoryListener`].
    address: Option<SocketAddr>,
    sessions: Counter,
    /// The part of `sessions` that belongs to hosted branches.
    hosted_sessions: Counter,
    opening: Openings,
    attachments: Attachments,
    /// The random number by which gateways know the port.
    id: u64,
    clear_passwords: ClearPasswords,
    watchers: Arc<Watchers>,
    proxies: Arc<TrustedProxies>,
    stop: watch::Receiver<Option<Duration>>,
}

/// An authenticated session, which is the outcome of a start-up.
struct Admitted<'a> {
    /// The first messages to send to the client.
    output: Vec<u8>,
    session: alluvium_session::Session,
    attached: Option<Attached>,
    place: Place<'a>,
}

/// The things that a session holds until it has ended. A login that waits for the registration's end finds the slot free.
struct Place<'a> {
    _slots: Slots,
    _hosted: Option<Arc<Hosted>>,
    _registration: Option<Registration<'a>>,
}

/// Serves connections until `stop` gives a grace period. Transactions in progress may finish within that period, and
/// all other sessions end at once. The future is boxed so that it is compiled in this crate, and not in each caller.
pub fn serve(
    listener: TcpListener,
    server: Arc<Server>,
    config: WireConfig,
    stop: watch::Receiver<Option<Duration>>,
) -> futures::future::BoxFuture<'static, ()> {
    serve_with_entrance(listener, server, config, stop).0
}

/// Like [`serve`], but also returns the entrance through which web clients reach the same server, under the same rules and limits.
pub fn serve_with_entrance(
    listener: TcpListener,
    server: Arc<Server>,
    config: WireConfig,
    stop: watch::Receiver<Option<Duration>>,
) -> (futures::future::BoxFuture<'static, ()>, WebEntrance) {
    let front = Front::new(server, config, listener.local_addr().ok(), stop);
    let (entrance, arrivals) =
        WebEntrance::new(front.proxies.clone(), front.config.proxy_protocol, front.config.tls.clone());
    (Box::pin(accept(listener, arrivals, front)), entrance)
}

async fn accept(listener: TcpListener, mut arrivals: mpsc::Receiver<Arrival>, front: Arc<Front>) {
    let mut stop = front.stop.clone();
    // UNSUPERVISED: the task resolves the names of proxies for the listener.
    let resolving = tokio::spawn(front.proxies.clone().resolve());
    if let Err(error) = watchdog::start(Arc::downgrade(&front.watchers)) {
        tracing::error!(%error, "cannot start the watchdog thread that monitors sessions");
    }
    let watching = {
        let front = front.clone();
        // UNSUPERVISED: the task watches all sessions.
        tokio::spawn(async move { front.watchers.watch().await })
    };
    let tending = {
        let front = front.clone();
        // UNSUPERVISED: the task keeps the rosters of all servers.
        tokio::spawn(async move { front.tend_rosters().await })
    };
    let mut connections = JoinSet::new();
    let patience = loop {
        tokio::select! {
            patience = asked_to_stop(&mut stop) => break patience,
            accepted = listener.accept() => match accepted {
                Ok((stream, peer)) => {
                    // Answers are written in one piece; waiting for more only delays them.
                    if let Err(error) = stream.set_nodelay(true) {
                        tracing::debug!(%peer, %error, "connection lost before startup");
                        continue;
                    }
                    let front = front.clone();
                    // UNSUPERVISED: the hooks of a connection supervise each of its statements.
                    connections.spawn(async move { front.tcp_connection(stream, peer).await });
                }
                Err(error) => {
                    // Out of file descriptors, most likely: let some connections end.
                    tracing::warn!(%error, "cannot accept a connection");
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
            },
            Some(arrival) = arrivals.recv() => {
                // UNSUPERVISED: the hooks of a connection supervise each of its statements.
                connections.spawn(arrival.serve(front.clone()));
            }
            Some(_) = connections.join_next(), if !connections.is_empty() => {}
        }
    };
    drop(listener);
    drop(arrivals);
    watching.abort();
    // The links close at a stop. If the rosters went on counting silence, a long drain would give up all gateways.
    tending.abort();
    resolving.abort();
    front.end_connections(connections, patience).await;
}

async fn all_ended(connections: &mut JoinSet<()>) {
    while connections.join_next().await.is_some() {}
}

/// Resolves when `stop` gives a grace period, or when its sender is dropped.
async fn asked_to_stop(stop: &mut watch::Receiver<Option<Duration>>) -> Duration {
    stop.wait_for(Option::is_some).await.ok().and_then(|patience| *patience).unwrap_or_default()
}

impl Front {
    fn new(
        server: Arc<Server>,
        config: WireConfig,
        address: Option<SocketAddr>,
        stop: watch::Receiver<Option<Duration>>,
    ) -> Arc<Front> {
        if config.gateways.is_some() {
            server.serve_gateways();
        }
        Arc::new(Front {
            proxies: Arc::new(TrustedProxies::new(&config.trusted_proxies)),
            server,
            config,
            address,
            sessions: Counter::default(),
            hosted_sessions: Counter::default(),
            opening: Openings::default(),
            attachments: Attachments::default(),
            id: gateway::random_id(),
            clear_passwords: ClearPasswords::default(),
            watchers: Arc::default(),
            stop,
        })
    }

    /// Ends all sessions after the port has been closed. Those in a transaction may finish it within `patience`.
    async fn end_connections(&self, mut connections: JoinSet<()>, patience: Duration) {
        let begun = Instant::now();
        // The sessions of gateways leave by themselves.
        while self.server.activity.terminate_idle(&self.attachments.ask_all(Leave::AtIdlePoint)) > 0
            && begun.elapsed() < patience
        {
            if connections.is_empty() {
                tokio::time::sleep(DRAIN_PAUSE).await;
            } else {
                // The end of the last connection cuts the pause short, because all writers wait for the switchover.
                let _ = tokio::time::timeout(DRAIN_PAUSE, all_ended(&mut connections)).await;
            }
        }
        self.attachments.ask_all(Leave::Now);
        self.server.activity.terminate_all();
        if tokio::time::timeout(Duration::from_secs(10), all_ended(&mut connections)).await.is_err() {
            tracing::warn!("sessions did not end in 10 s; closing their connections");
        }
    }

    async fn tcp_connection(&self, stream: TcpStream, peer: SocketAddr) {
        // Empty when the client is gone already.
        let reached = stream.local_addr().map_or_else(|_| String::new(), |address| address.to_string());
        match ClientStream::new(stream) {
            Ok(stream) => self.connection(Stream::Plain(stream), peer, reached).await,
            Err(error) => tracing::debug!(%peer, %error, "connection lost before startup"),
        }
    }

    /// Serves a connection from its first byte to its end. `reached` is the address to which the client has connected.
    async fn connection(&self, mut stream: Stream, peer: SocketAddr, reached: String) {
        let mut input = BytesMut::with_capacity(limits::IDLE_BUFFER_BYTES / 4);
        let mut attempt = Attempt { client: peer, names: None, branch: None, entrance: Entrance::Direct, link: None };
        let opening = self.opening.take();
        let mut stop = self.stop.clone();
        let opened = tokio::select! {
            // A cancel request that has arrived is served even if the listener is stopping.
            biased;
            opened = tokio::time::timeout(limits::AUTHENTICATION_TIMEOUT, self.open(&mut stream, &mut input, &mut attempt, reached)) => {
                opened
            }
            () = opening.displaced() => {
                return tracing::debug!(%peer, "closed an unauthenticated connection to free its slot");
            }
            // A promotion waits for the end of all connections, so a slow login must not hold it up. A gateway repeats the login.
            _ = asked_to_stop(&mut stop) => return tell_fatal(&mut stream, &shutting_down()).await,
        };
        drop(opening);
        let peer = attempt.client;
        let (connection_output, session, attached, _place) = match opened {
            // The listener may have ended all sessions just before this one began.
            Ok(Ok(Some(_))) if stop.borrow().is_some() => {
                return tell_fatal(&mut stream, &shutting_down()).await;
            }
            Ok(Ok(Some(Admitted { output, session, attached, place }))) => (output, session, attached, place),
            Ok(Ok(None)) => {
                let Some(gateway) = attempt.link else { return };
                return tokio::select! {
                    biased;
                    _ = asked_to_stop(&mut stop) => {}
                    () = Box::pin(self.serve_link(gateway, stream, input)) => {}
                };
            }
            Ok(Err(OpeningError::Tell(error))) => {
                if !self.is_retried(attempt.entrance, &error) {
                    attempt.refused(&self.server, &error);
                }
                return send_last(&mut stream, &self.refusal_frames(attempt.entrance, &error)).await;
            }
            Ok(Err(OpeningError::Io(error))) => return tracing::debug!(%peer, %error, "connection lost"),
            Err(_) => return tracing::debug!(%peer, "connection did not authenticate in time"),
        };
        logins::count_accepted();
        let interrupt = &session.context().interrupt;
        let watched = stream.link().map(|link| self.watchers.add(link, interrupt.clone()));
        let mut connection = Connection::new(stream, input, connection_output, session, watched);
        if let Some(attached) = attached {
            connection.attach(attached);
        }
        match connection.run().await {
            End::Closed => tracing::debug!(%peer, "connection closed"),
            End::Io(error) => tracing::debug!(%peer, %error, "connection lost"),
            End::Fatal(error) => tracing::info!(%peer, %error, "connection ended"),
        }
    }

    /// Runs the start-up of a connection, from its first byte to an authenticated session. The result includes the
    /// messages that must be written first.
    async fn open<'a>(
        &'a self,
        stream: &mut Stream,
        input: &mut BytesMut,
        attempt: &mut Attempt,
        server: String,
    ) -> Result<Option<Admitted<'a>>, OpeningError> {
        let peer = attempt.client;
        let policy = proxy::Policy {
            is_trusted: self.proxies.contains(attempt.client.ip()),
            is_required: self.config.proxy_protocol,
        };
        let (origin, offers_tls) = match stream {
            // The PROXY header and TLS are outside of HTTP. Inside, the client itself could have written a header.
            Stream::Web(web) => (Some(web.client.origin().clone()), false),
            _ => (proxy::origin(stream, input, attempt.client, policy).await?, self.config.tls.is_some()),
        };
        let Some(mut origin) = origin else { return Ok(None) };
        attempt.client = origin.client;
        let mut opening = startup::open(stream, input, offers_tls).await?;
        if let (Opening::Encryption | Opening::DirectEncryption, Some(tls)) = (&opening, &self.config.tls) {
            let tls = tls.borrow().clone();
            stream.encrypt(&tls, input.split().to_vec()).await?;
            // Without this check, an attacker could redirect the TLS connection of another protocol's client to this port.
            if opening == Opening::DirectEncryption && !stream.has_negotiated_protocol() {
                let message = "received direct SSL connection request without ALPN protocol negotiation extension";
                return Err(startup::violation(message).into());
            }
            opening = startup::open(stream, input, false).await?;
        }
        let mut visit = None;
        if let Opening::Gateway(token) = &opening {
            origin.check_branch(&self.config.branch)?;
            let Some(greeted) = Box::pin(self.greet_gateway(token, stream, input, attempt)).await? else {
                return Ok(None);
            };
            gateway::admission::check_link(stream, peer)?;
            greeted.describe(&mut origin, peer);
            opening = Opening::Startup(greeted.startup()?);
            visit = Some(greeted);
        }
        let is_resume = visit.as_ref().is_some_and(Visit::is_resume);
        if let Opening::Startup(startup) = &opening {
            attempt.names = Some((startup.user.clone(), startup.database.clone()));
        }
        let mut startup = match opening {
            Opening::Startup(startup) if self.config.requires_tls && !stream.is_encrypted() => {
                let message = format!("role \"{}\" must connect with TLS: sslmode=require", startup.user);
                return Err(SqlError::new(SqlState::INVALID_AUTHORIZATION_SPECIFICATION, message).into());
            }
            Opening::Startup(startup) => startup,
            Opening::Cancel { process, secret } => {
                match &self.config.cancel {
                    Some(cancel) => cancel(process, &secret),
                    None => self.server.activity.cancel(process, &secret),
                }
                // The request names no branch. Only the intended session matches the secret.
                for hosted in self.config.other_branches.iter().flat_map(|others| others.in_use()) {
                    hosted.server.activity.cancel(process, &secret);
                }
                return Ok(None);
            }
            Opening::Closed | Opening::Encryption | Opening::DirectEncryption | Opening::Gateway(_) => return Ok(None),
        };
        origin.check_branch(&self.config.branch)?;
        let routed = visit.as_ref().map(|visit| Selector::Gateway(visit.client.branch.clone()));
        attempt.branch = selector::take_branch(&mut startup, routed)?;
        attempt.names = Some((startup.user.clone(), startup.database.clone()));
        let branch = attempt.branch.clone().unwrap_or_else(|| self.config.branch.clone());
        let demand = self.demand(stream, &origin, &startup)?;
        let ordinary_limit = self.config.max_connections - self.config.reserved_connections;
        let others = self.other_branches(&branch)?;
        if let Some(others) = others
            && others.has_instance(&branch).await?
        {
            return Err(branches::served_elsewhere(&branch).into());
        }
        let minor_version = startup.minor_version.min(startup::NEWEST_MINOR_VERSION);
        if !is_resume && (minor_version != startup.minor_version || !startup.unknown_options.is_empty()) {
            let mut out = Vec::new();
            backend::negotiate_protocol_version(&mut out, minor_version, &startup.unknown_options);
            stream.write_all(&out).await?;
            stream.flush().await?;
        }
        let authority = self.authority(others, &branch).await?;
        // The credential is read first, so that a change during the exchange counts as a later one.
        let credential =
            if visit.is_some() { demand.credential(&authority.server, &startup.user)? } else { Default::default() };
        match &visit {
            Some(visit) if is_resume => visit.check_credential(&credential)?,
            _ => {
                let nonce = visit.as_ref().and_then(Visit::nonce);
                self.authenticate(stream, input, &authority.server, &startup.user, &demand, nonce).await?
            }
        }
        #[expect(clippy::disallowed_methods, reason = "a secret must not repeat, also not in tests")]
        let secret = rand::rng().random_iter().take(startup.cancel_key_bytes()).collect();
        let Startup { user, database, settings, is_replication, .. } = startup;
        let is_checked_in_both = others.is_some() && authority.logins != Logins::Own && !demand.is_unrestricted;
        // A password shows this too, but `trust` and a certificate do not.
        if is_checked_in_both && !self.server.may_log_in(&user)? {
            let message = format!("role \"{user}\" is not permitted to log in");
            return Err(SqlError::new(SqlState::INVALID_AUTHORIZATION_SPECIFICATION, message).into());
        }
        let is_superuser = self.server.is_superuser(&user)?;
        // The reserved connections are for superusers of the port's own branch.
        let limit = if is_superuser && others.is_none() { self.config.max_connections } else { ordinary_limit };
        let hosted = match others {
            Some(others) => Some(authority.host(others, &branch, &user).await?),
            None => None,
        };
        let slots = self.take_slots(&branch, hosted.as_deref(), limit).await?;
        let target = hosted.as_ref().map_or(&self.server, |hosted| &hosted.server);
        // The role may have been demoted since, or be a new one with the name of a dropped superuser.
        if is_checked_in_both && target.reaches_superuser(&user)? && !self.server.reaches_superuser(&user)? {
            let own = &self.config.branch;
            let message = format!("role \"{user}\" can act as a superuser in branch {branch:?}, but not in {own:?}");
            return Err(SqlError::new(SqlState::INVALID_AUTHORIZATION_SPECIFICATION, message).into());
        }
        let client = origin.client.to_string();
        let encryption = stream.encryption();
        let system_user = demand.system_user(&user, encryption.as_ref());
        let request = ConnectionRequest {
            user,
            database,
            settings,
            client,
            server,
            secret,
            encryption,
            system_user,
            process: None,
            ticket: None,
        };
        // A connection of replication is never parked.
        if let Some(visit) = visit.as_mut().filter(|_| !is_replication) {
            visit.enroll(target)?;
        }
        let is_settled = target.activity.roster().is_settled();
        let is_quick = !is_resume && is_settled && has_catalogs_at_hand(target, &request.database);
        let connect = || match &visit {
            Some(visit) => visit.connect(target, request),
            None => target.connect(request),
        };
        let session = match is_quick {
            // A blocking section would wake another thread for each login, and an HTTP client logs in for each request.
            true => connect()?,
            false => tokio::task::block_in_place(connect)?,
        };
        if is_replication {
            tokio::task::block_in_place(|| alluvium_replication::begin_replication(&session))?;
        }
        hosted.as_deref().map(Hosted::check_open).transpose()?;
        if target.audit_log().is_some() {
            let tls = session.context().activity.encryption.as_ref();
            let certificate = tls.and_then(|tls| tls.certificate.as_ref()).map(|found| found.subject.as_str());
            let method = if is_resume { "resume" } else { demand.method() };
            let tls = tls.is_some();
            let replication = is_replication;
            let login = AuditEvent::Login { method, tls, replication, certificate };
            tokio::task::block_in_place(|| session.context().audit(login))?;
        }
        for (name, value) in [
            (BRANCH_SETTING, branch.as_str()),
            ("max_connections", &self.config.max_connections.to_string()),
            ("max_wal_senders", &self.config.max_connections.to_string()),
            ("superuser_reserved_connections", &self.config.reserved_connections.to_string()),
            ("ssl", if self.config.tls.is_some() { "on" } else { "off" }),
        ] {
            session.context().settings().overwrite(name, value);
        }
        if let Some(address) = self.address {
            session.context().settings().overwrite("listen_addresses", &address.ip().to_string());
            session.context().settings().overwrite("port", &address.port().to_string());
        }

        let mut out = Vec::with_capacity(1024);
        let needs_parameters = visit.as_ref().is_none_or(Visit::needs_parameters);
        if visit.take_if(|_| is_replication).is_some() {
            Report::Tunnel.encode(&mut out);
        }
        let attach = |visit: Visit<'a>| visit.attach(self, &session, &credential, hosted.clone(), &mut out);
        let (attached, registration) = visit.map(attach).unzip();
        if !is_resume {
            backend::authentication_ok(&mut out);
        }
        if needs_parameters {
            let encoding = session.context().settings().typed().client_encoding;
            for (name, value) in session.context().settings().reports() {
                backend::parameter_status(&mut out, name, value, encoding);
            }
        }
        if !is_resume {
            let activity = &session.context().activity;
            backend::backend_key_data(&mut out, activity.process, &activity.secret);
        }
        let place = Place { _slots: slots, _hosted: hosted, _registration: registration };
        Ok(Some(Admitted { output: out, session, attached, place }))
    }

    /// Returns the access to the branch that a connection asks for, or `None` if that is the port's own branch.
    fn other_branches(&self, branch: &str) -> Result<Option<&dyn OtherBranches>, SqlError> {
        match &self.config.other_branches {
            _ if branch == self.config.branch => Ok(None),
            Some(others) => Ok(Some(&**others)),
            None => {
                let message = format!("this compute node does not serve branch {branch:?}");
                Err(SqlError::new(SqlState::CANNOT_CONNECT_NOW, message).with_hint(
                    "Other branches are reached through a gateway, or through the primary of the branch main.",
                ))
            }
        }
    }
}

/// Whether a session in this database can begin without reading a catalog.
fn has_catalogs_at_hand(server: &Server, database: &str) -> bool {
    let is_at_hand = |oid| server.catalogs.version_at_hand(oid).is_some();
    let shared = server.catalogs.last_read(POSTGRES_DATABASE_OID).filter(|_| is_at_hand(POSTGRES_DATABASE_OID));
    shared.is_some_and(|shared| shared.database_by_name(database).is_some_and(|database| is_at_hand(database.oid)))
}

fn shutting_down() -> SqlError {
    SqlError::new(SqlState::CANNOT_CONNECT_NOW, "the database system is shutting down")
}

async fn tell_fatal<S: AsyncWrite + Unpin>(stream: &mut S, error: &SqlError) {
    send_last(stream, &gateway::fatal(error)).await;
}

async fn send_last<S: AsyncWrite + Unpin>(stream: &mut S, frames: &[u8]) {
    // Errors are ignored: the client may have disconnected.
    let _ = stream.write_all(frames).await;
    let _ = stream.shutdown().await;
}
