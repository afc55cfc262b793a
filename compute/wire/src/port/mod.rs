//! A port: the listener, the life of each connection, and the drain at a stop.

pub(crate) mod admission;
mod link;
mod opening;
mod slots;
mod trunk;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use alluvium_protocol::errors::{send_last, shutting_down, tell_fatal};
use alluvium_protocol::limits::AUTHENTICATION_TIMEOUT;
use alluvium_protocol::openings::Openings;
use alluvium_protocol::random::random_id;
use alluvium_protocol::socket::ClientStream;
use alluvium_protocol::startup::OpeningError;
use alluvium_protocol::stream::Stream;
use alluvium_protocol::trusted_proxies::TrustedProxies;
use alluvium_protocol::web::{Arrival, WebEntrance};
use alluvium_session::Server;
use bytes::BytesMut;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

use self::opening::Admitted;
use self::trunk::Trunked;
use crate::access::{ClearPasswords, Gate};
use crate::client_gone::Watchers;
use crate::config::WireConfig;
use crate::connection::{Connection, End};
use crate::gateway::attachments::{Attachments, Leave};
use crate::logins::{self, Attempt, Entrance, Special};
use crate::session_counts::Counter;
use crate::{limits, watchdog};

/// The interval at which open transactions are polled while the server drains.
const DRAIN_PAUSE: Duration = Duration::from_millis(20);

/// The state that all connections of a port share.
pub(crate) struct Front {
    server: Arc<Server>,
    pub config: WireConfig,
    pub gate: Gate,
    /// The address of the listener, unless it is a [`MemoryListener`](crate::MemoryListener).
    address: Option<SocketAddr>,
    sessions: Counter,
    /// The part of `sessions` that belongs to hosted branches.
    hosted_sessions: Counter,
    opening: Openings,
    attachments: Attachments,
    /// The random number by which gateways know the port.
    id: u64,
    watchers: Arc<Watchers>,
    proxies: Arc<TrustedProxies>,
    stop: watch::Receiver<Option<Duration>>,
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
        // The runtime's budget would make the streams of many departed clients seem empty.
        // UNSUPERVISED: the task watches all sessions.
        tokio::spawn(tokio::task::coop::unconstrained(async move { front.watchers.watch().await }))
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
                connections.spawn(front.clone().web_connection(arrival));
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
pub(crate) async fn asked_to_stop(stop: &mut watch::Receiver<Option<Duration>>) -> Duration {
    stop.wait_for(Option::is_some).await.ok().and_then(|patience| *patience).unwrap_or_default()
}

impl Front {
    pub(crate) fn new(
        server: Arc<Server>,
        config: WireConfig,
        address: Option<SocketAddr>,
        stop: watch::Receiver<Option<Duration>>,
    ) -> Arc<Front> {
        if config.gateways.is_some() {
            server.serve_gateways();
        }
        let gate = Gate {
            server: server.clone(),
            authentication: config.authentication,
            rules: config.rules.clone(),
            login_limit: config.login_limit.clone(),
            secret: config.secret.clone(),
            tls: config.tls.clone(),
            clear_passwords: ClearPasswords::default(),
        };
        Arc::new(Front {
            proxies: Arc::new(TrustedProxies::new(&config.trusted_proxies)),
            server,
            config,
            gate,
            address,
            sessions: Counter::default(),
            hosted_sessions: Counter::default(),
            opening: Openings::default(),
            attachments: Attachments::default(),
            id: random_id(),
            watchers: Arc::default(),
            stop,
        })
    }

    /// Ends all sessions after the port has been closed. Those in a transaction may finish it within `patience`.
    pub(crate) async fn end_connections(&self, mut connections: JoinSet<()>, patience: Duration) {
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

    async fn tcp_connection(self: Arc<Self>, stream: TcpStream, peer: SocketAddr) {
        // Empty when the client is gone already.
        let reached = stream.local_addr().map_or_else(|_| String::new(), |address| address.to_string());
        match ClientStream::new(stream) {
            Ok(stream) => self.connection(Stream::Plain(stream), peer, reached).await,
            Err(error) => tracing::debug!(%peer, %error, "connection lost before startup"),
        }
    }

    async fn web_connection(self: Arc<Self>, arrival: Arrival) {
        let peer = arrival.stream.client.origin().client;
        let reached = arrival.stream.client.reached().to_string();
        self.connection(Stream::Web(arrival.stream), peer, reached).await;
        // There is no receiver if the client has left.
        let _ = arrival.ended.send(());
    }

    /// Serves a connection from its first byte to its end. `reached` is the address to which the client has connected.
    pub(crate) async fn connection(self: &Arc<Self>, mut stream: Stream, peer: SocketAddr, reached: String) {
        let mut input = BytesMut::with_capacity(limits::IDLE_BUFFER_BYTES / 4);
        let mut attempt =
            Attempt { client: peer, names: None, branch: None, entrance: Entrance::Direct, special: None };
        let opening = self.opening.take();
        let mut stop = self.stop.clone();
        let opened = tokio::select! {
            // A cancel request that has arrived is served even if the listener is stopping.
            biased;
            opened = tokio::time::timeout(AUTHENTICATION_TIMEOUT, self.open(&mut stream, &mut input, &mut attempt, reached)) => {
                opened
            }
            () = opening.displaced() => {
                return tracing::debug!(%peer, "closed an unauthenticated connection to free its slot");
            }
            // A promotion waits for the end of all connections, so a slow login must not hold it up. A gateway repeats the login.
            _ = asked_to_stop(&mut stop) => return tell_fatal(&mut stream, &shutting_down()).await,
        };
        drop(opening);
        let direct_peer = peer;
        let peer = attempt.client;
        let (connection_output, session, attached, _place) = match opened {
            // The listener may have ended all sessions just before this one began.
            Ok(Ok(Some(_))) if stop.borrow().is_some() => {
                return tell_fatal(&mut stream, &shutting_down()).await;
            }
            Ok(Ok(Some(Admitted { output, session, attached, place }))) => (output, session, attached, place),
            Ok(Ok(None)) => {
                let gateway = match attempt.special {
                    None => return,
                    Some(Special::Trunk(carrier)) => {
                        return self.serve_trunk(Trunked { stream, input, carrier, peer: direct_peer }).await;
                    }
                    Some(Special::Link(gateway)) => gateway,
                };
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
}
