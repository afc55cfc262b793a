//! SQL over HTTP and WebSocket, in the protocol of the driver `@neondatabase/serverless`.
//!
//! ```text
//! accept → PROXY header, TLS → check of Origin ─┬─ POST /sql: JSON ⇄ messages ──┬→ WebEntrance → an ordinary session
//!                                               └─ GET /v2: frames ⇄ bytes ─────┘
//! ```
//!
//! This crate is a client of PostgreSQL's protocol, and knows no sessions or catalogs. Access rules, limits, the audit log and branches
//! therefore have no second implementation here. The entrance leads either into the listener of a compute, or into that of a gateway,
//! which then carries the session from one compute to the next.
//!
//! # Invariants
//!
//! - No connection is opened to an address that a client names.
//! - A request with an `Origin` that is not listed causes no login attempt (`compute/http/src/origins.rs`).
//! - Each request has a new session, so nothing passes from one caller to the next.
//! - A client that has not logged in has only buffers of a fixed size. A body is read after the login, and frames are never collected.
//! - The commit of a request is sent only when its whole answer is in memory, and the answer leaves only after that commit is durable.
//! - On a compute, a connection belongs to one role. A kept connection thus never reaches a branch that the compute serves later.
//! - The connection string is in no log and in no error message.

mod body;
mod connection;
mod failure;
mod limits;
mod memory;
mod origins;
mod sql;
mod transport;
mod websocket;

use std::sync::Arc;
use std::time::Duration;

use alluvium_protocol::openings::Openings;
use alluvium_protocol::web::WebEntrance;
use futures::future::BoxFuture;
pub use memory::MemoryLimit;
pub use origins::{AllowedOrigin, InvalidOrigin};
pub use sql::login::login_messages;
pub use sql::queries::{Queries, Query};
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, watch};
pub use websocket::frames::{FrameDecoder, Received};

/// The pause after a failed `accept`, which may mean that file descriptors have run out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The configuration of the HTTP port.
#[derive(Clone)]
pub struct HttpConfig {
    /// The origins of the web pages that may use the port.
    pub origins: Vec<AllowedOrigin>,
    /// The maximum number of connections that stay open after a successful login. Others are closed after their answer.
    pub kept_connections: usize,
    /// The time that a client has for the TLS handshake, for the headers of a request, and for its body. It is also the interval between
    /// the pings of a WebSocket.
    pub timeout: Duration,
    /// The longest time for which a stop waits for the last answers to be written.
    pub stop_timeout: Duration,
    /// The limit on the bodies and answers of all requests, in addition to the memory limit of the process.
    pub memory: Option<Arc<MemoryLimit>>,
}

impl HttpConfig {
    /// The configuration for a server with at most `max_connections` sessions.
    pub fn new(origins: Vec<AllowedOrigin>, max_connections: usize) -> HttpConfig {
        HttpConfig {
            origins,
            kept_connections: max_connections * limits::KEPT_PER_SESSION,
            timeout: limits::TIMEOUT,
            stop_timeout: limits::STOP_TIMEOUT,
            memory: None,
        }
    }

    /// The time after which a client counts as gone, if it takes no output or answers no ping.
    fn silence_limit(&self) -> Duration {
        3 * self.timeout
    }
}

/// The state that the connections of one listener share.
struct Endpoint {
    entrance: WebEntrance,
    config: HttpConfig,
    /// The connections on which no login has succeeded.
    openings: Openings,
    /// The permits of [`HttpConfig::kept_connections`].
    kept: Arc<Semaphore>,
    stop: watch::Receiver<Option<Duration>>,
    /// The channel whose receivers are the guards of the type [`Answering`].
    answering: watch::Sender<()>,
}

/// The guard of a connection that may have a session's output to write. A stop waits only for such connections, so that a silent
/// client does not delay a promotion.
struct Answering {
    _counted: watch::Receiver<()>,
}

impl Endpoint {
    fn answering(&self) -> Answering {
        Answering { _counted: self.answering.subscribe() }
    }

    async fn stopped(&self) {
        // A sender that has been dropped also means a stop.
        let _ = self.stop.clone().wait_for(Option::is_some).await;
    }
}

/// Accepts connections until `stop` has a value, and then closes the port. The listener behind `entrance` ends the sessions, so it
/// must have the same `stop`. The future is boxed so that it is compiled in this crate.
pub fn serve(
    listener: TcpListener,
    entrance: WebEntrance,
    config: HttpConfig,
    stop: watch::Receiver<Option<Duration>>,
) -> BoxFuture<'static, Draining> {
    let kept = Arc::new(Semaphore::new(config.kept_connections));
    let answering = watch::Sender::new(());
    let endpoint = Arc::new(Endpoint { entrance, config, openings: Openings::default(), kept, stop, answering });
    Box::pin(async move {
        loop {
            tokio::select! {
                biased;
                () = endpoint.stopped() => return Draining(endpoint.clone()),
                accepted = listener.accept() => match accepted {
                    Ok((socket, _)) => {
                        let opening = endpoint.openings.take();
                        // UNSUPERVISED: the task runs no statement. Those of its sessions run in the tasks of `alluvium-wire`.
                        tokio::spawn(connection::serve(endpoint.clone(), socket, opening));
                    }
                    Err(error) => {
                        tracing::warn!(%error, "cannot accept an HTTP connection");
                        tokio::time::sleep(ACCEPT_PAUSE).await;
                    }
                },
            }
        }
    })
}

/// The connections of a port that has been closed. They take no further request.
pub struct Draining(Arc<Endpoint>);

impl Draining {
    /// Waits briefly for the last answers to be written. Call this when all sessions have ended. Slower clients are served in the
    /// background, within the usual timeouts.
    pub async fn finish(self) {
        let _ = tokio::time::timeout(self.0.config.stop_timeout, self.0.answering.closed()).await;
    }
}
