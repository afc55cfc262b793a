//! One TCP connection to the HTTP port: its place under the limits on connections, and the routing of its requests.

use std::convert::Infallible;
use std::io;
use std::pin::pin;
use std::sync::{Arc, OnceLock};

use alluvium_base::error::SqlError;
use alluvium_protocol::openings::Opened;
use alluvium_protocol::web::{WebClient, WebConnection};
use http::request::Parts;
use http::{HeaderValue, Method, Request, StatusCode, header};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::timeout;

use crate::body::RequestBody;
use crate::failure::{Failure, Reply, violation};
use crate::memory::Memory;
use crate::transport::Transport;
use crate::websocket::Upgrade;
use crate::{Answering, Endpoint, limits, origins, sql, websocket};

/// The state that the requests of one connection share.
pub(crate) struct Connection<'a> {
    endpoint: &'a Endpoint,
    client: Arc<WebClient>,
    /// The connection's slot among those on which no login has succeeded.
    opening: &'a Opened,
    /// Set by the first successful login: the permit to stay open between requests, if there was one left.
    kept: OnceLock<Option<OwnedSemaphorePermit>>,
    /// Set by the first attempt to log in. It lasts between requests too, because a stop closes an idle connection at once.
    answering: Mutex<Option<Answering>>,
    /// Set by the handshake of a WebSocket.
    upgrade: Mutex<Option<Upgrade>>,
}

/// Serves a connection from its first byte to its end.
pub(crate) async fn serve(endpoint: Arc<Endpoint>, socket: TcpStream, opening: Opened) {
    let _counted = Counted::new(metrics::gauge!("alluvium_http_connections"));
    tokio::select! {
        biased;
        () = opening.displaced() => tracing::debug!("closed an unauthenticated HTTP connection to free its slot"),
        served = converse(&endpoint, socket, &opening) => {
            if let Err(error) = served {
                tracing::debug!(%error, "HTTP connection lost");
            }
        }
    }
}

async fn converse(endpoint: &Endpoint, socket: TcpStream, opening: &Opened) -> io::Result<()> {
    let config = &endpoint.config;
    let (stream, client) = timeout(config.timeout, endpoint.entrance.accept(socket)).await??;
    let connection = &Connection {
        endpoint,
        client,
        opening,
        kept: OnceLock::new(),
        answering: Mutex::default(),
        upgrade: Mutex::default(),
    };
    let service = service_fn(|request| async move { Ok::<_, Infallible>(connection.respond(request).await) });
    let requests = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(config.timeout)
        .max_buf_size(limits::HEAD_BYTES)
        .serve_connection(TokioIo::new(Transport::new(stream, config.silence_limit())), service);
    let mut requests = pin!(requests.with_upgrades());
    let served = tokio::select! {
        served = &mut requests => served,
        () = endpoint.stopped() => {
            requests.as_mut().graceful_shutdown();
            requests.await
        }
    };
    served.map_err(io::Error::other)?;

    let Some(upgrade) = connection.upgrade.lock().take() else { return Ok(()) };
    let stream = TokioIo::new(upgrade.stream.await.map_err(io::Error::other)?);
    let session = connection.connect(upgrade.named_host.as_deref()).await.map_err(io::Error::other)?;
    // From here on, the limits of the PostgreSQL port apply to the connection, also before its login.
    opening.release();
    let _counted = Counted::new(metrics::gauge!("alluvium_http_websockets"));
    let answering = connection.answering.lock().take().expect("a session has been opened");
    websocket::tunnel::run(endpoint, stream, session, answering).await
}

impl Connection<'_> {
    /// Opens a connection to the SQL server for this client, whose connection string has the host `named_host`.
    pub(crate) async fn connect(&self, named_host: Option<&str>) -> Result<WebConnection, SqlError> {
        self.answering.lock().get_or_insert_with(|| self.endpoint.answering());
        self.endpoint.entrance.connect(&self.client, named_host).await
    }

    /// Opens the memory account of a request.
    pub(crate) fn memory(&self) -> Memory {
        Memory::new(self.endpoint.config.memory.clone())
    }

    /// Notes a successful login. A flood of new connections can no longer displace this one.
    pub(crate) fn note_login(&self) {
        self.kept.get_or_init(|| {
            self.opening.release();
            self.endpoint.kept.clone().try_acquire_owned().ok()
        });
    }

    async fn respond(&self, request: Request<Incoming>) -> Reply {
        let config = &self.endpoint.config;
        let (mut head, body) = request.into_parts();
        let mut body = RequestBody::new(body, config.timeout);
        let mut reply = match origins::check(&config.origins, &head.headers) {
            Ok(origin) => {
                let mut reply = self.route(&mut head, &mut body).await.unwrap_or_else(Failure::into_reply);
                reply.headers_mut().extend(origin.map(|origin| (header::ACCESS_CONTROL_ALLOW_ORIGIN, origin)));
                reply
            }
            Err(failure) => failure.into_reply(),
        };
        body.discard().await;
        if matches!(self.kept.get(), Some(None)) {
            reply.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        metrics::counter!("alluvium_http_requests_total", "status" => reply.status().as_str().to_owned()).increment(1);
        reply
    }

    /// Answers a request whose origin is allowed.
    async fn route(&self, head: &mut Parts, body: &mut RequestBody) -> Result<Reply, Failure> {
        match (&head.method, head.uri.path()) {
            (&Method::POST, "/sql") => sql::respond(self, &head.headers, body).await,
            (&Method::OPTIONS, "/sql") => Ok(origins::preflight()),
            (&Method::GET, "/v2") => {
                let (reply, upgrade) = websocket::handshake(head)?;
                *self.upgrade.lock() = Some(upgrade);
                Ok(reply)
            }
            _ => Err(Failure::new(
                StatusCode::NOT_FOUND,
                &violation("this port serves POST /sql, and WebSockets at /v2"),
            )),
        }
    }
}

/// Counts a connection in a gauge until it is dropped.
struct Counted(metrics::Gauge);

impl Counted {
    fn new(gauge: metrics::Gauge) -> Counted {
        gauge.increment(1);
        Counted(gauge)
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.decrement(1);
    }
}
