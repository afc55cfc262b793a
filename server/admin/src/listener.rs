//! An admin port with TLS. It answers health checks without TLS too: a load balancer sends many each second, and they carry no secret.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use alluvium_control::admin::ErrorBody;
use alluvium_transport::secret::Secret;
use alluvium_transport::tls::HANDSHAKE;
use axum::Router;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::middleware::{Next, from_fn};
use axum::response::IntoResponse;
use axum::serve::{Listener, ListenerExt};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

use super::connections::{BOUNDS, spawn};

const HEALTH_CHECKS: [&str; 5] = ["/healthz", "/readyz", "/primary", "/replica", "/read-only"];
/// The maximum number of connections that wait for their first byte or their handshake. A further connection closes the
/// oldest, so that silent callers cannot delay health checks.
const MAX_HANDSHAKES: usize = 256;
const HANDSHAKE_WITHIN: Duration = Duration::from_secs(10);
/// The pause after a failed `accept`, which may mean that file descriptors have run out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// A certificate, and each one that replaces it.
pub type Certificate = watch::Receiver<Arc<alluvium_protocol::tls::Tls>>;

/// A listening socket, and the certificate that it presents.
pub enum Port {
    /// No TLS.
    Plain(TcpListener),
    /// The certificate for clients.
    Public(TcpListener, Certificate),
    /// The cluster's certificate. Callers on loopback may do without TLS.
    Internal(TcpListener, alluvium_transport::tls::Tls),
}

impl Port {
    /// The admin port of a tier, which has TLS if the cluster has.
    pub fn of_tier(listener: TcpListener, secret: &Secret) -> Port {
        match secret.tls() {
            Some(tls) => Port::Internal(listener, tls.clone()),
            None => Port::Plain(listener),
        }
    }

    /// Serves `router` until the process ends.
    pub(super) fn serve(self, router: Router) {
        match self {
            // A route must not wait for the acknowledgement of the one before. The option fails only on a closed socket.
            Port::Plain(listener) => spawn(listener.tap_io(|socket| drop(socket.set_nodelay(true))), router, BOUNDS),
            Port::Public(listener, certificate) => {
                sort(listener, router, false, HANDSHAKE_WITHIN, move || certificate.borrow().acceptor())
            }
            Port::Internal(listener, tls) => {
                sort(listener, router, true, HANDSHAKE_WITHIN, move || tls.admin_acceptor())
            }
        }
    }
}

/// Dispatches each connection by its first byte, either to the whole `router` or only to its health checks.
fn sort(
    listener: TcpListener,
    router: Router,
    trusts_loopback: bool,
    handshake_within: Duration,
    acceptor: impl Fn() -> TlsAcceptor + Send + 'static,
) {
    let only_health_checks = async |request: Request, next: Next| match HEALTH_CHECKS.contains(&request.uri().path()) {
        true => next.run(request).await,
        false => ErrorBody::new(StatusCode::BAD_REQUEST, "INVALID_ARGUMENT", "this port requires https".to_owned())
            .into_response(),
    };
    let [limited, full] = [router.clone().layer(from_fn(only_health_checks)), router].map(|router| {
        let (sender, receiver) = mpsc::channel(1);
        spawn(Sorted(receiver), router, BOUNDS);
        sender
    });
    tokio::spawn(async move {
        let mut handshakes: VecDeque<JoinHandle<()>> = VecDeque::new();
        loop {
            let (socket, from) = match listener.accept().await {
                Ok(accepted) => accepted,
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                    continue;
                }
            };
            handshakes.retain(|handshake| !handshake.is_finished());
            if handshakes.len() >= MAX_HANDSHAKES
                && let Some(oldest) = handshakes.pop_front()
            {
                oldest.abort();
            }
            let limited = limited.clone();
            let full = full.clone();
            let acceptor = acceptor();
            handshakes.push_back(tokio::spawn(async move {
                match timeout(handshake_within, open(socket, acceptor)).await {
                    Ok(Ok((stream, is_encrypted))) => {
                        let is_private = is_encrypted || (trusts_loopback && from.ip().to_canonical().is_loopback());
                        drop((if is_private { full } else { limited }).send((stream, from)).await);
                    }
                    Ok(Err(error)) => tracing::debug!(%from, %error, "a TLS handshake failed"),
                    Err(_) => tracing::debug!(%from, "a TLS handshake timed out"),
                }
            }));
        }
    });
}

/// The connection, and whether it is encrypted.
async fn open(socket: TcpStream, acceptor: TlsAcceptor) -> std::io::Result<(Box<dyn Stream>, bool)> {
    socket.set_nodelay(true)?;
    let mut first = [0];
    socket.peek(&mut first).await?;
    if first[0] != HANDSHAKE {
        return Ok((Box::new(socket), false));
    }
    Ok((Box::new(acceptor.accept(socket).await?), true))
}

trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

/// A listener that yields the connections which `sort` has dispatched to one router.
struct Sorted(mpsc::Receiver<(Box<dyn Stream>, SocketAddr)>);

impl Listener for Sorted {
    type Io = Box<dyn Stream>;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Self::Io, Self::Addr) {
        match self.0.recv().await {
            Some(accepted) => accepted,
            None => std::future::pending().await,
        }
    }

    fn local_addr(&self) -> std::io::Result<SocketAddr> {
        Err(std::io::ErrorKind::Unsupported.into())
    }
}

#[cfg(test)]
mod tests {
    use alluvium_transport::tls::{Tls, trial};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[tokio::test]
    async fn silent_connections_give_way_to_a_health_check() {
        let made = trial::make(vec!["localhost".to_owned()]).unwrap();
        let tls = Tls::new(made.authority.as_bytes(), made.certificate.as_bytes(), made.key.as_bytes()).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let router: Router = Router::new().route("/healthz", axum::routing::get(|| async { "ok" }));
        sort(listener, router, false, Duration::from_secs(3600), move || tls.admin_acceptor());
        let mut silent = Vec::new();
        for _ in 0..MAX_HANDSHAKES {
            silent.push(TcpStream::connect(address).await.unwrap());
        }
        let mut check = TcpStream::connect(address).await.unwrap();
        let mut answer = String::new();
        check.write_all(b"GET /healthz HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n").await.unwrap();
        let patience = Duration::from_secs(60);
        timeout(patience, check.read_to_string(&mut answer)).await.unwrap().unwrap();
        assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
        assert!(timeout(patience, silent[0].read_u8()).await.unwrap().is_err(), "the oldest is closed");
    }
}
