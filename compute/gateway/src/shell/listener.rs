//! [`Gateway`]: the ports for clients, their limits, and the shutdown.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use alluvium_base::error::{SqlError, SqlState};
use alluvium_protocol::acceptor::{Acceptor, AcceptorConfig, DEFAULT_BRANCH, Incoming, Request};
use alluvium_protocol::errors::fatal;
use alluvium_protocol::openings::{Opened, Openings};
use alluvium_protocol::web::{Arrival, WebEntrance};
use futures::future::BoxFuture;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, SemaphorePermit, mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::dialer::{self, RouteDialer};
use super::report::HEARTBEAT;
use super::routes::{Routes, Wanted};
use super::trunks::Trunks;
use crate::Sessions;

/// The maximum number of cancel requests that are passed on at once. Others wait among the unauthenticated connections.
pub(super) const MAX_CANCELS: usize = 32;
/// The pause after a failed `accept`, which may mean that file descriptors have run out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The state that the connections of a gateway share.
pub struct Gateway {
    /// The sessions of its clients.
    pub sessions: Arc<Sessions>,
    /// The computes. The caller supplies their reports.
    pub routes: Arc<Routes>,
    pub(super) trunks: Trunks,
    acceptor: Acceptor,
    openings: Openings,
    slots: Semaphore,
    /// The part of `slots` for branches other than `main`. A parked session has no slot of a compute, so only this limit binds it.
    branch_slots: Semaphore,
    cancels: Semaphore,
    is_stopping: watch::Sender<bool>,
}

impl Gateway {
    /// Creates a gateway that knows no compute yet. Branches other than `main` may use `branch_connections` of its connections.
    pub fn new(
        sessions: Arc<Sessions>,
        trunks: Trunks,
        ports: AcceptorConfig,
        max_connections: u32,
        branch_connections: u32,
    ) -> Arc<Gateway> {
        Arc::new(Gateway {
            sessions,
            routes: Arc::default(),
            trunks,
            acceptor: Acceptor::new(ports),
            openings: Openings::default(),
            slots: Semaphore::new(max_connections as usize),
            branch_slots: Semaphore::new(branch_connections as usize),
            cancels: Semaphore::new(MAX_CANCELS),
            is_stopping: watch::Sender::new(false),
        })
    }

    /// Whether the ports have been closed.
    pub fn is_stopping(&self) -> bool {
        *self.is_stopping.borrow()
    }

    /// Returns the entrance for an HTTP port, and its receiver for [`Gateway::serve`].
    pub fn web_entrance(&self) -> (WebEntrance, mpsc::Receiver<Arrival>) {
        self.acceptor.web_entrance()
    }

    /// Serves clients until `stop` gives a grace period. Sessions then end at their next idle point, or after that period.
    /// The future is boxed so that it is compiled in this crate.
    pub fn serve(
        self: Arc<Self>,
        writes: TcpListener,
        reads: Option<TcpListener>,
        arrivals: mpsc::Receiver<Arrival>,
        stop: BoxFuture<'static, Duration>,
    ) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let ticking = async {
                loop {
                    sleep(HEARTBEAT).await;
                    self.routes.tick();
                }
            };
            let listening = async {
                self.listen(writes, reads, arrivals, stop).await;
                // The links tell the computes that the last sessions have ended.
                sleep(HEARTBEAT).await;
            };
            tokio::select! {
                () = listening => {}
                () = super::links::keep(&self.routes, &self.sessions) => {}
                () = self.acceptor.resolve_proxies() => {}
                () = ticking => {}
            }
        })
    }

    async fn listen(
        self: &Arc<Self>,
        writes: TcpListener,
        reads: Option<TcpListener>,
        mut arrivals: mpsc::Receiver<Arrival>,
        mut stop: BoxFuture<'static, Duration>,
    ) {
        let mut connections = JoinSet::new();
        let patience = loop {
            let (accepted, is_read_port) = tokio::select! {
                patience = &mut stop => break patience,
                accepted = writes.accept() => (accepted, false),
                Some(accepted) = async { Some(reads.as_ref()?.accept().await) } => (accepted, true),
                Some(arrival) = arrivals.recv() => {
                    // UNSUPERVISED: a gateway runs no statement.
                    connections.spawn(self.clone().web_connection(arrival));
                    continue;
                }
                Some(_) = connections.join_next() => continue,
            };
            match accepted {
                Ok((socket, peer)) => {
                    let gateway = self.clone();
                    let opened = self.openings.take();
                    // UNSUPERVISED: a gateway runs no statement.
                    connections.spawn(async move {
                        if let Err(error) = gateway.connection(Incoming::Tcp(socket), is_read_port, opened).await {
                            tracing::debug!(%peer, %error, "connection lost before startup");
                        }
                    });
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection");
                    sleep(ACCEPT_PAUSE).await;
                }
            }
        };
        drop((writes, reads, arrivals));
        self.is_stopping.send_replace(true);
        self.sessions.stop();
        if timeout(patience, async { while connections.join_next().await.is_some() {} }).await.is_err() {
            tracing::warn!(
                sessions = connections.len(),
                "closing the sessions that did not end within --drain-timeout"
            );
        }
    }

    async fn web_connection(self: Arc<Self>, Arrival { stream, is_read_port, ended }: Arrival) {
        if let Err(error) = self.connection(Incoming::Web(stream), is_read_port, self.openings.take()).await {
            tracing::debug!(%error, "connection of a web client lost before startup");
        }
        // There is no receiver if the client has left.
        let _ = ended.send(());
    }

    async fn connection(self: &Arc<Self>, incoming: Incoming, is_read_port: bool, opened: Opened) -> io::Result<()> {
        let Some(accepted) = self.while_opening(&opened, || self.acceptor.accept(incoming, is_read_port)).await else {
            return Ok(());
        };
        let Some((mut stream, request)) = accepted? else { return Ok(()) };
        match request {
            Request::Cancel { sender, process, secret } => {
                self.sessions.cancel(process, &secret);
                if let Some(_permit) = self.while_opening(&opened, || self.cancels.acquire()).await {
                    dialer::cancel(&self.routes, sender, process, &secret).await;
                }
                self.while_opening(&opened, || stream.shutdown()).await.unwrap_or(Ok(()))
            }
            Request::Session { client, instance, input } => {
                let Some(_slots) = self.take_slots(&client.branch) else {
                    let error = SqlError::new(SqlState::TOO_MANY_CONNECTIONS, "sorry, too many clients already");
                    let refuse = || async move {
                        stream.write_all(&fatal(&error)).await?;
                        stream.shutdown().await
                    };
                    return self.while_opening(&opened, refuse).await.unwrap_or(Ok(()));
                };
                let dialer = RouteDialer {
                    gateway: self.clone(),
                    wanted: Wanted::new(&client.branch, client.is_reader, instance),
                    client: client.address,
                    may_be_trusted: client.may_be_trusted,
                };
                self.sessions.carry(stream, input, *client, &dialer, Some(opened)).await;
                Ok(())
            }
        }
    }

    fn take_slots(&self, branch: &str) -> Option<(SemaphorePermit<'_>, Option<SemaphorePermit<'_>>)> {
        let of_branches = if branch == DEFAULT_BRANCH { None } else { Some(self.branch_slots.try_acquire().ok()?) };
        Some((self.slots.try_acquire().ok()?, of_branches))
    }

    /// Runs a step of an unauthenticated connection, unless a newer connection displaces it or the gateway stops. The step is
    /// boxed, so that a session does not keep the memory of its TLS handshake.
    async fn while_opening<F: Future>(&self, opened: &Opened, step: impl FnOnce() -> F) -> Option<F::Output> {
        let mut is_stopping = self.is_stopping.subscribe();
        let step = Box::pin(step());
        tokio::select! {
            biased;
            output = step => Some(output),
            () = opened.displaced() => None,
            _ = is_stopping.wait_for(|is_stopping| *is_stopping) => None,
        }
    }
}
